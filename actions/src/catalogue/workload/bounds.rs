//! Plans a change of the HPA or ScaledObject that owns the replicas of a workload.

use crate::catalogue::prelude::*;
use crate::catalogue::{loss, origin, temporary};
use cluster::footprint::lasting_without;
use cluster::views::{ReplicaOwner, ReplicaRange, Replicas, Scaler, WithJson};
use model::{LayeredObject, Layers, Request, RequestId};

/// Returns a text such as `2 to 10 replicas`.
pub fn range_in_words(ReplicaRange { min, max }: ReplicaRange) -> String {
    match (min, max) {
        (1, 1) => "1 replica".into(),
        _ if min == max => format!("{min} replicas"),
        _ => format!("{min} to {max} replicas"),
    }
}

/// An autoscaler as a plan expects it, and the bounds from which that plan starts.
pub struct Bounds<'a> {
    pub scaler: WithJson<Scaler>,
    /// The lasting bounds without the changes of the corrected requests.
    pub origin: ReplicaRange,
    /// The oldest of the corrected requests that have written the autoscaler.
    pub first_corrected: Option<&'a Request>,
    /// The minimum in the cluster, whatever the plan expects.
    pub live_min: u32,
    corrected: Vec<RequestId>,
    layered: Option<LayeredObject>,
    is_temporary: bool,
}

impl<'a> Bounds<'a> {
    /// `corrects` selects the requests whose bounds were a mistake. Gives `subject` the replicas that
    /// the expected bounds lead to.
    pub async fn read(
        context: PlanContext<'a>,
        subject: &mut LiveTarget,
        live: WithJson<Scaler>,
        corrects: impl Fn(&Request) -> bool,
    ) -> Result<Bounds<'a>> {
        let read = |object: &Value| {
            WithJson::<Scaler>::read(object).map_err(|why| PlanError::Invalid(why.to_string()))
        };
        let (reference, live_min) = (live.reference(), live.range.min);
        let scaler = read(&context.premises.expect(live.json.clone(), &mut subject.assumed))?;
        if scaler.range != live.range && subject.replicas() > 0 {
            subject.workload.declared_replicas = Some(scaler.range.apply(subject.replicas()));
        }
        let mut older = Vec::from_iter(context.corrects.iter().filter(|older| corrects(&older.request)));
        older.retain(|older| crate::catalogue::undo::footprint(older, &reference).is_some());
        let corrected = Vec::from_iter(older.iter().map(|older| older.request.id));
        let layered = LayeredObject::find(&origin::layers(context).await?, &reference).cloned();
        let lasting = layered.as_ref().map(|layered| lasting_without(layered, &corrected, &scaler.json));
        let lasting = lasting.unwrap_or_else(|| scaler.json.clone());
        Ok(Bounds {
            origin: read(&origin::without(context, older.iter().copied(), &reference, lasting))?.range,
            first_corrected: older.last().copied().map(|older| &older.request),
            is_temporary: temporary::time_limit_s(context.parameters).is_some(),
            scaler,
            live_min,
            corrected,
            layered,
        })
    }

    /// Returns the JSON pointers of the minimum and the maximum.
    pub fn pointers(&self) -> [String; 2] {
        self.scaler.range_fields().map(|field| format!("/spec/{field}"))
    }

    fn layers(&self) -> [Option<&Layers>; 2] {
        self.pointers().map(|pointer| self.layered.as_ref()?.at(&pointer))
    }

    /// Returns whether a temporary change that goes on holds the minimum and the maximum.
    pub fn is_held(&self) -> [bool; 2] {
        let goes_on = |layers: &Layers| layers.temporary().any(|one| !self.corrected.contains(&one.request));
        self.layers().map(|layers| layers.is_some_and(goes_on))
    }

    /// Returns the new bounds and their patch, if a request makes `wanted` of [`Bounds::origin`].
    /// `named` says whether it asks for the minimum and the maximum. The other bound stays with the
    /// layer that holds it, unless the minimum could then exceed the maximum.
    pub fn change(&self, wanted: ReplicaRange, named: [bool; 2]) -> (ReplicaRange, Value) {
        let (live, layers, is_held) = (self.scaler.range, self.layers(), self.is_held());
        let counts = |bound: usize| {
            layers[bound].into_iter().flat_map(Layers::active).filter_map(|layer| layer.value.as_u64())
        };
        let must_move = [
            wanted.min != self.origin.min || counts(0).any(|min| min > u64::from(wanted.max)),
            // The end of the layer above it raises the lasting maximum to a lasting minimum.
            self.is_temporary && wanted.max != self.origin.max
                || counts(1).any(|max| max < u64::from(wanted.min)),
        ];
        let writes = [0, 1].map(|bound| named[bound] || must_move[bound] || !is_held[bound]);
        let min = if writes[0] { wanted.min } else { live.min };
        let max = match writes[1] {
            // A temporary minimum takes no room away.
            true if self.is_temporary && is_held[1] && !named[1] => wanted.max.max(live.max),
            true => wanted.max,
            false => live.max,
        };
        let mut patch = self.scaler.range_patch(ReplicaRange { min, max });
        for (bound, (field, count)) in self.scaler.range_fields().into_iter().zip([min, max]).enumerate() {
            // A bound that keeps its value still gets a new owner.
            if writes[bound]
                && layers[bound].is_some()
                && (named[bound] || is_held[bound] || !self.corrected.is_empty())
            {
                patch["spec"][field] = count.into();
            }
        }
        (ReplicaRange { min, max }, patch)
    }
}

/// A change of the autoscaler of `subject`.
pub struct ScalerChange<'a> {
    pub subject: &'a LiveTarget,
    pub scaler: &'a WithJson<Scaler>,
    /// A merge patch.
    pub patch: Value,
    pub summary: String,
    /// The impact and the risk of the replicas that the autoscaler sets at once.
    pub blast: BlastRadius,
    pub risk: Risk,
}

impl ScalerChange<'_> {
    /// Returns the plan. It verifies that the workload follows, unless the autoscaler is inactive.
    pub async fn plan(self, context: PlanContext<'_>) -> Result<Plan> {
        let ScalerChange { subject, scaler, patch, summary, mut blast, mut risk } = self;
        let changed = subject.beside(scaler.json.clone());
        let draft = Draft::new(&changed, PatchKind::Merge, patch).await?;
        let after = Scaler::read(&draft.after).map_err(|why| PlanError::Invalid(why.to_string()))?;
        let (title, ReplicaRange { min, max }) = (scaler.title(), after.range);
        if max < scaler.range.max {
            blast.notes.push(Note::LowerMaximum { title: title.clone(), max });
        }
        if let Some(warning) = loss::record_autoscaler_loss(&subject.object, &mut blast)
            && (max < scaler.range.max || min < scaler.range.min || after.range == scaler.range)
        {
            blast.demand_approval(warning);
            risk = Risk::High;
        }
        let object = subject.reference.clone();
        let mut conditions = Vec::new();
        if let Some(count) = after.held_at.filter(|_| after.held_at != scaler.held_at) {
            blast.notes.push(takes_over_later(scaler));
            if blast.was_failing {
                let pointer = Replicas::POINTER.into();
                conditions.push(Condition::Field { object, pointer, equals: count.into() });
            } else {
                conditions.push(Condition::ReplicasWithin { object: object.clone(), min: count, max: count });
                conditions.push(Condition::NotCrashLooping { object });
            }
        } else if scaler.is_paused {
            blast.notes.push(Note::PausedAutoscaler { title });
        } else if subject.replicas() == 0 && !scaler.starts_stopped_workload() {
            blast.notes.push(Note::InactiveAutoscaler { title });
        } else if !blast.was_failing {
            conditions.push(Condition::ReplicasWithin {
                object: object.clone(),
                min: after.idle.unwrap_or(min),
                max,
            });
            conditions.push(Condition::NotCrashLooping { object });
        }
        let within_s = subject.rollout_within_s(blast.pods);
        let draft = Draft { summary, blast, risk: Some(risk), conditions, within_s, ..draft };
        let mut plan = draft.plan(context, &changed)?;
        warn_of_one_way_pause(scaler, &mut plan);
        Ok(plan)
    }
}

/// Warns once if somebody has paused the scaling in one direction, which new bounds overrule.
pub fn warn_of_one_way_pause(scaler: &Scaler, plan: &mut Plan) {
    let pauses = [(scaler.pauses_scale_out(), "out", "adds"), (scaler.pauses_scale_in(), "in", "removes")];
    for (_, direction, verb) in pauses.into_iter().filter(|(is_on, ..)| *is_on && !scaler.is_paused) {
        let title = scaler.title();
        let note = Note::OneWayPause { title, direction, verb };
        if !plan.blast.notes.contains(&note) {
            plan.blast.notes.push(note);
        }
        plan.risk = plan.risk.max(Risk::Medium);
    }
}

/// Returns the note for a ScaledObject that does not follow the load at present.
pub fn takes_over_later(scaler: &Scaler) -> Note {
    let (title, range) = (scaler.title(), range_in_words(scaler.range));
    match scaler.held_at {
        Some(count) => Note::HeldByPause { title, count, range },
        None if scaler.is_paused => Note::TakesOverAfterPause { title, range },
        None => Note::TakesOverWhenReady { title, range },
    }
}

/// Returns why an autoscaler cannot have a minimum of 0.
pub fn why_not_zero(scaler: &Scaler) -> Option<String> {
    let unless = if scaler.is_keda { ", or a trigger other than cpu and memory" } else { "" };
    let why = format!("{} needs a minimum of 1{unless}; `scale` to 0 stops the workload", scaler.title());
    (!scaler.can_start).then_some(why)
}

/// Returns the note for a manifest whose number of replicas has no effect.
pub fn replicas_stay(workload: &ObjectRef, owner: &ReplicaOwner) -> Note {
    let (ObjectRef { kind, name, .. }, owner) = (workload, super::owner_in_words(owner));
    Note::ReplicasStay { kind: kind.to_string(), name: name.to_string(), owner }
}

/// Returns true if a plan of `scale` changes only the bounds of an autoscaler.
pub fn moves_bounds(plan: &Plan) -> bool {
    let changed = plan.steps.iter().find(|step| matches!(step, Step::Patch { .. })).and_then(Step::object);
    plan.action == action_name::SCALE && changed.is_some_and(|object| object.kind != plan.target.kind)
}

//! Decides what a standing plan writes next, and what it leaves to others (G3, G7). Does no I/O.

use super::written::PlanWrites;
use cluster::footprint::Comparison;
use forecast::capacity::scaling::HpaSettings;
use jiff::{SignedDuration, Timestamp};
use model::{Keys, ObjectRef, PlannedFrom, PodPlan, PreviousScaling, Request, ScalerSetting};

/// This long before the planned start of a request, a plan makes way for it.
const MAKE_WAY: SignedDuration = SignedDuration::from_mins(5);
/// How long a plan keeps its target for a request while its minimum stands still.
const KEEP_TARGET: SignedDuration = SignedDuration::from_mins(15);

/// Who has changed the autoscaler since the plan's last look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChangeAuthor {
    Request,
    /// `floor` or `undo`, which return fields to the plan.
    HandBack,
    /// The end of the cap of a `scale`, which has lowered the minimum only as far as needed.
    EndOfCap,
    /// A person with kubectl, or a tool that applies manifests.
    Other,
}

const MIN: &str = "/min";
const MAX: &str = "/max";
const TARGET: &str = "/target";
const WINDOW: &str = "/down_window_s";

fn setting(scaling: PreviousScaling) -> Option<ScalerSetting> {
    match scaling {
        PreviousScaling::Autoscaler(setting) => Some(setting),
        PreviousScaling::Fixed(_) => None,
    }
}

/// Takes note of the `live` setting. A value that somebody else has set overrides the plan, and its
/// way back too. A tool that only applies the previous values again overrides nothing.
pub(super) fn adopt(keys: &Keys, plan: &mut PodPlan, live: ScalerSetting, author: ChangeAuthor) {
    let (terms, state) = (&plan.terms, &mut plan.state);
    let writes = [
        (setting(state.previous).unwrap_or(state.rest), state.written),
        (state.rest, state.intended.unwrap_or(state.written)),
    ];
    let own = PlanWrites { keys, request: plan.request, writes };
    let is_reverted =
        |field: &str| own.compare(field, &live) == Comparison::Restored && author == ChangeAuthor::Other;
    let overrides = |field: &str| own.compare(field, &live) != Comparison::Intact && !is_reverted(field);
    plan.progress.reverts =
        if [MIN, TARGET, WINDOW].into_iter().any(is_reverted) { plan.progress.reverts + 1 } else { 0 };

    let hands_back = author == ChangeAuthor::HandBack;
    // A lower maximum takes the minimum with it.
    let is_pushed_down =
        (live.min == live.max || author == ChangeAuthor::EndOfCap) && live.min < state.written.min;
    let follow = |kept: &mut ScalerSetting, approved: ScalerSetting| {
        let wanted = if hands_back { approved } else { live };
        if overrides(MIN) && is_pushed_down {
            kept.min = kept.min.min(live.min);
        } else if overrides(MIN) {
            (kept.min, kept.max) = (wanted.min, kept.max.max(wanted.min));
        }
        if overrides(MAX) {
            (kept.min, kept.max) = (kept.min.min(live.max), live.max);
        }
        if overrides(TARGET) {
            kept.target = wanted.target;
        }
        if overrides(WINDOW) {
            kept.down_window_s = wanted.down_window_s;
        }
    };
    follow(&mut state.rest, terms.rest);
    match (&mut state.previous, terms.previous) {
        (PreviousScaling::Autoscaler(previous), approved) => {
            follow(previous, setting(approved).unwrap_or(terms.rest))
        }
        (PreviousScaling::Fixed(pods), PreviousScaling::Fixed(approved)) => {
            let least = if state.rest.min == terms.rest.min { 0 } else { state.rest.min };
            *pods = approved
                .min(if state.rest.max == terms.rest.max { approved } else { state.rest.max })
                .max(least);
        }
        (PreviousScaling::Fixed(_), PreviousScaling::Autoscaler(_)) => {}
    }
    if overrides(TARGET) || overrides(WINDOW) {
        state.moves_target = hands_back && terms.targets.is_some();
    }
    (state.written, state.intended) = (live, None);
}

/// Returns the setting for a decision, within the plan's bounds.
pub(super) fn within_bounds(plan: &PodPlan, decision: HpaSettings) -> ScalerSetting {
    let rest = plan.state.rest;
    // KEDA starts the first pod itself. An idle pod must not keep itself running.
    let min = if rest.min == 0 && decision.min == 1 { 0 } else { decision.min };
    let min = min.min(plan.terms.rest.max).min(rest.max).max(rest.min);
    match plan.terms.targets.filter(|_| plan.state.moves_target) {
        Some((low, high)) => ScalerSetting {
            min,
            max: rest.max,
            target: Some(decision.target.min(high).max(low)),
            down_window_s: u32::try_from(decision.down_window.as_secs()).ok(),
        },
        None => ScalerSetting { min, ..rest },
    }
}

/// Returns the setting with at least the replicas that a temporary change holds, within the plan's bounds.
pub(super) fn at_least(plan: &PodPlan, setting: ScalerSetting, held: u32) -> ScalerSetting {
    ScalerSetting { min: setting.min.max(held.min(plan.terms.rest.max).min(setting.max)), ..setting }
}

/// An open request that changes the plan's autoscaler. Its approval is valid only for the setting
/// from which it was planned, and its temporary change must find its own values at its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OtherRequest {
    planned_from: ScalerSetting,
    /// True if the minimum has stood still for so long that only the resting target is safe.
    is_long: bool,
}

impl OtherRequest {
    pub fn resting_if(self, must_rest: bool) -> OtherRequest {
        OtherRequest { is_long: self.is_long || must_rest, ..self }
    }
}

pub(super) fn changes(request: &Request, scaler: &ObjectRef) -> bool {
    let mut effects = request.plan.effects.iter().filter_map(|effect| effect.object.as_ref());
    let mut steps = request.plan.steps.iter().flat_map(|step| step.for_display().changes());
    effects.any(|object| object.is_same(scaler)) || steps.any(|object| object.is_same(scaler))
}

/// Notes the setting from which each new request was planned. Returns the oldest request to which
/// the plan must make way now.
pub(super) fn note_requests(plan: &mut PodPlan, open: &[Request], now: Timestamp) -> Option<OtherRequest> {
    let others = open.iter().filter(|one| one.id != plan.request && changes(one, &plan.terms.scaler));
    let state = &mut plan.state;
    let note = |one: &Request| {
        let known =
            state.planned_from.iter().find(|known| (known.request, known.revision) == (one.id, one.revision));
        let new = PlannedFrom { request: one.id, revision: one.revision, setting: state.written };
        (one.ask.not_before.unwrap_or(one.created_at), known.copied().unwrap_or(new))
    };
    let mut all: Vec<(Timestamp, PlannedFrom)> = others.map(note).collect();
    all.sort_by_key(|(start, from)| (*start, from.request));
    state.planned_from = all.iter().map(|(_, from)| *from).collect();
    let (start, from) = all.into_iter().next().filter(|(start, _)| *start <= now + MAKE_WAY)?;
    Some(OtherRequest { planned_from: from.setting, is_long: now >= start + KEEP_TARGET })
}

/// Returns the step that makes way for a request: the plan's own values after it, and the setting
/// to send. Fields that somebody else has changed stay as they are.
pub(super) fn make_way(
    keys: &Keys,
    plan: &PodPlan,
    live: ScalerSetting,
    other: OtherRequest,
) -> [ScalerSetting; 2] {
    let (own, rest) = (plan.state.written, plan.state.rest);
    let wanted = if other.is_long {
        ScalerSetting { min: other.planned_from.min, ..rest }
    } else {
        other.planned_from
    };
    let (mut own_after, mut sent) = (own, live);
    let writes = PlanWrites { keys, request: plan.request, writes: [(rest, own); 2] };
    let is_own = |field: &str| writes.compare(field, &live) == Comparison::Intact;
    if is_own(MIN) && wanted.min <= live.max {
        (own_after.min, sent.min) = (wanted.min, wanted.min);
    }
    if is_own(TARGET) && is_own(WINDOW) {
        (own_after.target, own_after.down_window_s) = (wanted.target, wanted.down_window_s);
        (sent.target, sent.down_window_s) = (wanted.target, wanted.down_window_s);
    }
    [own_after, sent]
}

#[cfg(test)]
mod tests {
    use super::ChangeAuthor::{EndOfCap, HandBack, Other, Request as ByRequest};
    use super::*;
    use model::{PodTerms, RequestId, SafetyLevel};
    use proptest::prelude::*;
    use std::time::Duration;

    const fn set(min: u32, max: u32, target: u32, down_window_s: Option<u32>) -> ScalerSetting {
        ScalerSetting { min, max, target: Some(target), down_window_s }
    }

    const REST: ScalerSetting = set(2, 40, 60, None);
    const MOVED: ScalerSetting = set(7, 40, 90, Some(60));

    fn keys() -> Keys {
        Keys::parse(&Keys::generate()).unwrap()
    }

    /// Returns a plan that has written [`MOVED`].
    fn plan() -> PodPlan {
        let terms = PodTerms {
            workload: ObjectRef::new("apps/v1", "Deployment", Some("shop"), "web"),
            scaler: ObjectRef::new("autoscaling/v2", "HorizontalPodAutoscaler", Some("shop"), "web"),
            rest: REST,
            first_min: None,
            targets: Some((40, 90)),
            usual_percent: None,
            safety: SafetyLevel::Normal,
            hours: None,
            load: None,
            external: None,
            previous: PreviousScaling::Autoscaler(REST),
        };
        let mut plan = PodPlan::begin(RequestId::new(), "prod", terms, Timestamp::UNIX_EPOCH);
        plan.state.written = MOVED;
        plan
    }

    #[test]
    fn a_value_of_somebody_else_overrides_the_plan_and_its_way_back() {
        for (case, live, author, rest, moves_target, reverts) in [
            ("no change", MOVED, Other, REST, true, 0),
            ("a release applies the manifest", REST, Other, REST, true, 1),
            ("kubectl raises the minimum", set(12, 40, 90, Some(60)), Other, set(12, 40, 60, None), true, 0),
            ("scale above the maximum", set(50, 50, 90, Some(60)), ByRequest, set(50, 50, 60, None), true, 0),
            ("scale below the minimum", set(4, 4, 90, Some(60)), ByRequest, set(2, 4, 60, None), true, 0),
            ("the cap of that scale ends", set(4, 40, 90, Some(60)), EndOfCap, REST, true, 0),
            ("hpa set with the old target", set(7, 40, 60, Some(60)), ByRequest, REST, false, 0),
            ("kubectl sets a window", set(7, 40, 90, Some(900)), Other, set(2, 40, 60, Some(900)), false, 0),
        ] {
            let mut plan = plan();
            adopt(&keys(), &mut plan, live, author);
            let state = &plan.state;
            assert_eq!(
                (state.rest, state.moves_target, plan.progress.reverts),
                (rest, moves_target, reverts),
                "{case}"
            );
            assert_eq!((state.previous, state.written), (PreviousScaling::Autoscaler(rest), live), "{case}");
        }
    }

    #[test]
    fn fixed_replicas_return_within_the_bounds_that_people_have_set() {
        let mut plan = plan();
        (plan.terms.previous, plan.state.previous) = (PreviousScaling::Fixed(6), PreviousScaling::Fixed(6));
        for (live, author, pods) in [
            (MOVED, Other, 6),
            (set(20, 40, 90, Some(60)), ByRequest, 20),
            (MOVED, HandBack, 6),
            (set(4, 4, 90, Some(60)), ByRequest, 4),
        ] {
            adopt(&keys(), &mut plan, live, author);
            assert_eq!(plan.state.previous, PreviousScaling::Fixed(pods), "{live:?}");
        }
    }

    #[test]
    fn a_step_whose_answer_is_lost_is_the_plans_own() {
        let (mut plan, step) = (plan(), set(9, 40, 80, Some(300)));
        plan.state.intended = Some(step);
        adopt(&keys(), &mut plan, step, Other);
        assert_eq!((plan.state.rest, plan.state.moves_target, plan.state.intended), (REST, true, None));
    }

    #[test]
    fn an_undo_hands_the_fields_back() {
        let mut plan = plan();
        adopt(&keys(), &mut plan, set(12, 40, 50, Some(60)), ByRequest);
        adopt(&keys(), &mut plan, MOVED, HandBack);
        assert_eq!((plan.state.rest, plan.state.moves_target), (REST, true));
        assert_eq!(plan.state.previous, PreviousScaling::Autoscaler(REST));
    }

    #[test]
    fn a_plan_makes_way_only_with_its_own_fields() {
        let earlier = set(3, 40, 80, Some(300));
        for (case, live, planned_from, is_long, sent) in [
            ("a request waits", MOVED, MOVED, false, MOVED),
            ("its planned start is near", MOVED, earlier, false, earlier),
            ("it waits for long", MOVED, MOVED, true, set(7, 40, 60, None)),
            ("a temporary minimum", set(20, 40, 90, Some(60)), MOVED, true, set(20, 40, 60, None)),
            ("a temporary target", set(7, 40, 50, Some(60)), MOVED, true, set(7, 40, 50, Some(60))),
        ] {
            let [own, found] = make_way(&keys(), &plan(), live, OtherRequest { planned_from, is_long });
            assert_eq!(found, sent, "{case}");
            assert!(plan().covers(&own), "{case}");
        }
    }

    proptest! {
        #[test]
        fn the_approval_covers_every_decision_after_any_change(
            (min, more, target) in (0u32..60, 0u32..60, 1u32..200),
            decided in (0u32..200, 0u32..200),
            author in prop::sample::select(vec![ByRequest, EndOfCap, HandBack, Other]),
        ) {
            let mut plan = plan();
            adopt(&keys(), &mut plan, set(min, min + more, target, None), author);
            let decision = HpaSettings { min: decided.0, target: decided.1, down_window: Duration::from_mins(1) };
            let wanted = within_bounds(&plan, decision);
            prop_assert!(plan.covers(&wanted) && wanted.min <= wanted.max, "{wanted:?} {plan:?}");
        }
    }
}

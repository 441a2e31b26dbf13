//! The request that starts a standing plan. Its one step marks the autoscaler, or creates an HPA, and
//! gives it the resting setting. No step depends on the present load, so an approval stays valid.

use super::standing::{active_plan, find_scaler, marked_patch, scaling_in_words, way_back};
use crate::lasting::Lasting;
use actions::catalogue::effect::loss;
use actions::catalogue::effect::{Diff, Effect, scaled};
use actions::catalogue::prelude::*;
use actions::catalogue::room::growth;
use actions::catalogue::workload::bounds::{ScalerChange, why_not_zero};
use cluster::views::{Budget, Hpa, Listing, OfKind, PlanMark, Pod, Scaler, WithJson, Workload};
use cluster::{ClusterError, gitops};
use forecast::capacity::scaling::{HIGHEST_TARGET, LOWEST_TARGET, USUAL_TARGET};
use model::{PodPlan, PodTerms, PreviousScaling, SafetyLevel, ScalerSetting, StandingTerms};

/// The options of `hpa propose`.
#[derive(Clone, Debug, Deserialize)]
pub struct ProposalOptions {
    pub load: Option<String>,
    pub hours: Option<u32>,
    pub min: Option<u32>,
    pub max: Option<u32>,
    pub external: Option<String>,
    #[serde(default)]
    pub safety: SafetyLevel,
}

/// A workload for which somebody asks for a standing plan.
pub struct ProposalSubject {
    pub options: ProposalOptions,
    pub pods: Vec<Pod>,
    subject: LiveTarget,
    scaler: Option<WithJson<Scaler>>,
    earlier: Option<PodPlan>,
    lasting: Lasting,
    /// The fewest pods with which the disruption budgets allow an eviction.
    least_for_budgets: u32,
    /// True if Argo CD or Flux keep the autoscaler as its manifest has it, including its target.
    is_synced: bool,
}

/// What the load says about the terms of a plan.
pub struct ProposalEvidence {
    pub facts: Vec<(String, String)>,
    /// The load that one pod serves, in the unit of the forecast that `--external` reads.
    pub load_per_pod: f64,
}

impl ProposalSubject {
    pub async fn read(context: &PlanContext<'_>) -> Result<ProposalSubject> {
        let (options, subject): (ProposalOptions, _) =
            (read_parameters(context.parameters)?, LiveTarget::read(context).await?);
        let (scaler, pods) = (find_scaler(&subject).await?, subject.pods().await?);
        let is_keda = scaler.as_ref().is_some_and(|scaler| scaler.is_keda);
        let refusal = match &scaler {
            Some(scaler) if scaler.is_paused => {
                Some(format!("{} is paused; resume it first", scaler.title()))
            }
            Some(scaler) if is_keda && options.min == Some(0) && !scaler.can_start => why_not_zero(scaler),
            _ if is_keda => options.external.as_ref().map(|_| "--external needs an HPA without KEDA".into()),
            _ if options.min == Some(0) => Some("--min 0 needs a ScaledObject".into()),
            _ if subject.replicas() == 0 => {
                Some(format!("{} has 0 replicas; start it with `scale` first", subject.kind_and_name()))
            }
            _ => None,
        };
        if let Some(why) = refusal {
            return Err(PlanError::Invalid(why));
        }
        let earlier = match &scaler {
            Some(scaler) => active_plan(context, &subject, scaler).await?,
            None => None,
        };
        let listing = Listing::of(subject.reference.namespace.as_deref());
        let budgets = subject.cluster.readable_views::<Budget>("disruption budgets", listing).await?;
        let own = budgets.items.iter().filter(|budget| pods.iter().any(|pod| budget.selects(pod)));
        let least = own.map(Budget::least_with_eviction).max();
        let mut is_synced = false;
        if let Some(scaler) = &scaler {
            // Every manifest has a maximum.
            let [_, max] = scaler.range_fields();
            let probe =
                reverts(context, scaler.reference(), json!({max: scaler.range.max.saturating_add(1)})).await;
            is_synced = probe.reverted_in_s.is_some();
        }
        let least_for_budgets = least.unwrap_or(0);
        let lasting =
            Lasting::read(context.ledger, subject.cluster.name(), subject.reference.namespace.as_deref())
                .await?;
        Ok(ProposalSubject { options, pods, subject, scaler, earlier, lasting, least_for_budgets, is_synced })
    }

    pub fn workload(&self) -> &Workload {
        &self.subject.workload
    }

    /// Returns the terms, without those that come from the load. `new_max` is the maximum for a
    /// workload that has no autoscaler.
    pub fn terms(&self, new_max: u32) -> Result<PodTerms> {
        let ProposalSubject { options, subject, lasting, .. } = self;
        let new = ScalerSetting { min: 1, max: new_max, target: Some(USUAL_TARGET), down_window_s: None };
        let (present, previous) = match &self.scaler {
            Some(scaler) => {
                let previous = way_back(subject, scaler, self.earlier.as_ref());
                let setting = lasting.setting(scaler);
                (setting, previous.unwrap_or(PreviousScaling::Autoscaler(setting)))
            }
            None => (new, PreviousScaling::Fixed(lasting.replicas(&subject.reference, subject.replicas()))),
        };
        let base = match previous {
            PreviousScaling::Autoscaler(setting) => setting,
            PreviousScaling::Fixed(_) => new,
        };
        // Draining a node stops a single replica.
        let usual = if subject.cluster.is_production() && base.min == 1 { 2 } else { base.min };
        let min = match options.min.unwrap_or(usual) {
            0 => 0,
            min => min.max(self.least_for_budgets),
        };
        let max = options.max.unwrap_or(present.max.max(min));
        if max < min {
            return Err(PlanError::Invalid(format!(
                "the lowest minimum is {min}, which is above --max {max}"
            )));
        }
        let target = present.target.map(|present| base.target.unwrap_or(present));
        // A higher target shows that the pods normally use more than they request.
        let moves_target = !self.is_synced && target.is_some_and(|target| target <= HIGHEST_TARGET);
        let own = subject.reference.namespace.as_deref();
        let new_hpa = || ObjectRef::new(Hpa::API_VERSION, Hpa::KIND, own, subject.reference.name.as_str());
        let scaler = self.scaler.as_ref().map_or_else(new_hpa, |scaler| scaler.reference());
        Ok(PodTerms {
            workload: ObjectRef { uid: None, ..subject.reference.clone() },
            scaler: ObjectRef { uid: None, ..scaler },
            rest: ScalerSetting { min, max, target, down_window_s: base.down_window_s },
            first_min: Some(lasting.held_replicas(&subject.reference).min(max))
                .filter(|held| self.scaler.is_none() && *held > min),
            targets: moves_target.then_some((LOWEST_TARGET, HIGHEST_TARGET)),
            usual_percent: None,
            safety: options.safety,
            hours: options.hours,
            load: None,
            external: options.external.clone(),
            previous,
        })
    }

    /// Returns the plan of the request that starts a standing plan with these terms.
    pub async fn plan(
        &self,
        context: PlanContext<'_>,
        terms: PodTerms,
        evidence: ProposalEvidence,
    ) -> Result<Plan> {
        let (subject, rest) = (&self.subject, terms.rest);
        let (name, replicas) = (subject.kind_and_name(), subject.replicas());
        let is_same = |earlier: &PodPlan| earlier.terms == terms && earlier.state.rest == rest;
        if terms.hours.is_none() && self.earlier.as_ref().is_some_and(is_same) {
            return Err(PlanError::Nothing(format!("{name} already has this standing plan")));
        }
        // A temporary change keeps its pods.
        let first = self.scaler.as_ref().map_or(rest, |scaler| self.lasting.keeping_layers(scaler, rest));
        let mut blast = scaled(replicas, replicas.min(first.max).max(first.min));
        blast.facts = evidence.facts;
        let risk = growth::assess(subject, &self.pods, rest.min, &mut blast).await.max(Risk::Medium);
        self.add_notes(&terms, &mut blast);
        let forecast =
            terms.external.as_ref().map(|metric| by_forecast(metric, &terms, evidence.load_per_pod));
        let mark = PlanMark { request: context.request, previous: terms.previous };
        let lasts = terms.hours.map(|hours| format!(", for {hours} h")).unwrap_or_default();
        let summary =
            format!("scale {name} by its forecast, between {} and {}{lasts}", rest.min, pods(rest.max));
        let (mut plan, spec) = match &self.scaler {
            Some(scaler) => {
                let spec = scaler.spec_with_forecast(&first, forecast);
                let patch = marked_patch(scaler, &spec, Some(mark));
                (ScalerChange { subject, scaler, patch, summary, blast, risk }.plan(context).await?, spec)
            }
            None => {
                let body = new_hpa(&terms, mark, forecast);
                let (spec, plan) =
                    (body["spec"].clone(), Plan { blast, risk, ..subject.blank_plan(&context, summary) });
                (self.create(plan, &terms.scaler, body).await?, spec)
            }
        };
        if let Some(metric) = &terms.external {
            self.verify_external(&mut plan, &terms.scaler, metric, &spec).await?;
        }
        self.warn_of_gitops(&context, &mut plan.blast, &terms).await;
        plan.flow.standing = vec![StandingTerms::Pods(terms)];
        Ok(plan)
    }

    fn add_notes(&self, terms: &PodTerms, blast: &mut BlastRadius) {
        let (min, replicas) =
            (terms.rest.min, self.lasting.replicas(&terms.workload, self.subject.replicas()));
        if min == self.least_for_budgets && min > 0 {
            let why = format!("{min}, so that its disruption budget always allows an eviction");
            blast.facts.push(("Lowest minimum".into(), why));
        }
        if self.is_synced && terms.rest.target.is_some() {
            blast.facts.push(("Target".into(), "stays as it is, because a GitOps tool manages it".into()));
        }
        match &self.scaler {
            None if min < replicas => {
                blast.notes.push(Note::RemovesPodsAtLowLoad { count: replicas - min, replicas })
            }
            Some(scaler) if terms.targets.is_some() && scaler.has_other_metrics() => {
                let title = scaler.title();
                blast.notes.push(Note::OtherMetrics { title });
            }
            _ => {}
        }
        if let Some(earlier) = &self.earlier {
            let words = scaling_in_words(&terms.previous);
            let id = earlier.request.short();
            blast.notes.push(Note::ReplacesPlan { id, words });
        }
    }

    /// Completes a plan that creates an HPA. Its undo deletes the HPA.
    async fn create(&self, mut plan: Plan, object: &ObjectRef, body: Value) -> Result<Plan> {
        let subject = &self.subject;
        let created = subject.cluster.try_create(object, &body).await?;
        if let Some(warning) = loss::record_autoscaler_loss(&subject.object, &mut plan.blast) {
            plan.blast.demand_approval(warning);
            plan.risk = Risk::High;
        }
        let (hpa, workload) = (Hpa::from(&body), || subject.reference.clone());
        let mut conditions = Vec::new();
        if has_metrics_api(subject, &mut plan.blast.notes).await? {
            conditions.push(Condition::ScalingActive { object: object.clone() });
        }
        conditions.push(Condition::ReplicasWithin { object: workload(), min: hpa.min(), max: hpa.max() });
        conditions.push(Condition::NotCrashLooping { object: workload() });
        Ok(Diff::of(&Effect::creation(object, &created)).added_to(Plan {
            steps: vec![Step::Create { object: object.clone(), body }],
            undo: vec![Step::Delete { object: object.clone(), grace_period_seconds: None }],
            verify: Verify { conditions, within_s: subject.rollout_within_s(hpa.min()) },
            ..plan
        }))
    }

    /// Makes the request check that the HPA reads the forecast, which is the last metric of `spec`.
    async fn verify_external(
        &self,
        plan: &mut Plan,
        hpa: &ObjectRef,
        metric: &str,
        spec: &Value,
    ) -> Result<()> {
        if cluster::has_group(&self.subject.cluster.groups().await?, "external.metrics.k8s.io") {
            // Another adapter may serve this API. The status lists the metrics in the order of the spec.
            let last = text::json::items(&spec["metrics"]).count().saturating_sub(1);
            let pointer = format!("/status/currentMetrics/{last}/external/metric/name");
            plan.verify.conditions.push(Condition::Field {
                object: hpa.clone(),
                pointer,
                equals: metric.into(),
            });
        } else {
            plan.blast.notes.push(Note::NoExternalMetrics);
        }
        Ok(())
    }

    /// Says whether a tool would revert the plan's minimums, or the replicas that a new HPA sets. The
    /// card then offers the pull request that removes the field from the manifest.
    async fn warn_of_gitops(&self, context: &PlanContext<'_>, blast: &mut BlastRadius, terms: &PodTerms) {
        let (object, field) = terms.moved_field();
        let later = reverts(context, object.clone(), json!({field: terms.rest.max.saturating_add(1)})).await;
        // After a release, the plan sets its minimum again. The old replicas would remove pods at once.
        let is_harmful = later.reverted_in_s.is_some() || matches!(terms.previous, PreviousScaling::Fixed(_));

        for warning in later.notes.iter().filter(|_| is_harmful) {
            let (field, note) = (field.to_string(), Box::new(warning.clone()));
            blast.notes.push(Note::RevertsLaterChanges { field, note, in_manifests: later.in_manifests });
            blast.in_manifests |= later.in_manifests;
        }
    }
}

/// Returns the warnings that a change of these fields of the `spec` would get.
async fn reverts(context: &PlanContext<'_>, object: ObjectRef, spec: Value) -> BlastRadius {
    let steps = vec![Step::Patch { object, kind: PatchKind::Merge, body: json!({"spec": spec}) }];
    let mut plan = Plan { steps, ..context.blank_plan(String::new()) };
    Box::pin(gitops::warn(context.cluster, &mut plan)).await;
    plan.blast
}

/// Returns the HPA metric that reads Petrel's forecast of the workload's load.
fn by_forecast(name: &str, terms: &PodTerms, load_per_pod: f64) -> Value {
    let load = terms.load.as_ref().map_or("cpu", |load| load.name.as_str());
    let labels = json!({"workload": terms.workload.name, "kind": terms.workload.kind, "metric": load});
    let value = format!("{}m", (load_per_pod * 1000.0).max(1.0) as u64);
    json!({"type": "External", "external": {
        "metric": {"name": name, "selector": {"matchLabels": labels}},
        "target": {"type": "AverageValue", "averageValue": value},
    }})
}

fn new_hpa(terms: &PodTerms, mark: PlanMark, forecast: Option<Value>) -> Value {
    let PodTerms { workload, scaler, rest, .. } = terms;
    let target = json!({"type": "Utilization", "averageUtilization": rest.target});
    let cpu = json!({"type": "Resource", "resource": {"name": "cpu", "target": target}});
    let metrics: Vec<Value> = [cpu].into_iter().chain(forecast).collect();
    json!({
        "apiVersion": scaler.api_version,
        "kind": scaler.kind,
        "metadata": {"name": scaler.name, "namespace": scaler.namespace, "annotations": {PlanMark::ANNOTATION: mark.text()}},
        "spec": {
            "scaleTargetRef": {"apiVersion": workload.api_version, "kind": workload.kind, "name": workload.name},
            "minReplicas": terms.first_min.unwrap_or(rest.min),
            "maxReplicas": rest.max,
            "metrics": metrics,
        },
    })
}

/// Returns false if the cluster lacks the metrics API, without which no HPA works. Adds a note if
/// that is unknown.
async fn has_metrics_api(subject: &LiveTarget, notes: &mut Vec<Note>) -> Result<bool, ClusterError> {
    let (called, version) = ("the usage of nodes", "metrics.k8s.io/v1beta1");
    let cannot_verify = |why: String| Note::ScalingUnverified { why };
    match subject.cluster.list_readable(called, version, "NodeMetrics", None, 1).await {
        // Plan as usual, so that the digest does not depend on the outage.
        Err(ClusterError::Other { status: Some(503), .. }) => {
            notes.push(cannot_verify("the metrics API is down".into()));
            Ok(true)
        }
        metrics => {
            let metrics = metrics?;
            notes.extend(metrics.unknown.map(cannot_verify));
            Ok(!metrics.items.is_empty())
        }
    }
}

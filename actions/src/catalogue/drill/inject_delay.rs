//! `inject-delay` delays requests to a workload, with a fault in its Istio VirtualService.
//! Petrel removes the delay after its time, when the request is cancelled, and after a crash.
//!
//! Like a drill, it also ends when somebody else removes the delay ([`Condition::Changed`]).
//! If the Service has a VirtualService, Petrel adds the delay to the HTTP routes that lead only
//! to Services of the workload.
//! Without a VirtualService, Petrel creates one and deletes it at the end.

use super::fault::{fault_in_dry_run, repair_condition};
use crate::catalogue::effect::{Diff, Effect};
use crate::catalogue::parameter::check_name;
use crate::catalogue::prelude::*;
use cluster::objects::{Selector, text};
use cluster::views::{Listing, core::Service};
use cluster::{ClusterError, SERVICES, VIRTUAL_SERVICES};
use model::WORKLOADS;
use std::time::Duration;
use text::json::items;

const ISTIO: &str = "networking.istio.io/v1";
const KIND: &str = "VirtualService";
/// Maximum number of objects of one kind that are read in a namespace.
const MAX_OBJECTS: u32 = 2_000;

pub struct InjectDelay;

const DEFINITION: Definition = Definition {
    name: action_name::INJECT_DELAY,
    about: "Delay requests to a workload in the service mesh (Istio) for a while; always reverted",
    targets: Targets { kinds: WORKLOADS.names, refusal: "gets no requests of its own", many: false },
    parameters: &[
        Parameter::option(
            "delay",
            ValueKind::Duration(Duration::from_millis(1)..=Duration::from_secs(60)),
            "Delay of each request: 500ms, 2s",
        )
        .required(),
        Parameter::option("for", LASTS, "Reverted after this time: 5m").alias("lasts").required(),
        Parameter::option("percent", ValueKind::Count(1..=100), "Share of the requests").or("100"),
        Parameter::option(
            "service",
            ValueKind::Text,
            "Which Service; needed if several lead to the workload",
        ),
    ],
    example: "inject-delay deploy/checkout --delay 2s --for 5m --percent 50 -n shop -c staging --why \"do timeouts hold?\"",
    risk: Risk::High,
    rights: &[
        (&[Get], &[DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, ARGO_ROLLOUTS]),
        (&[List], &[PODS, SERVICES, DISRUPTION_BUDGETS]),
        (&[Get, List, Create, Patch, Delete], &[VIRTUAL_SERVICES]),
    ],
};

/// The minimum and maximum duration of a fault.
pub(in crate::catalogue) const LASTS: ValueKind =
    ValueKind::Duration(Duration::from_secs(5)..=Duration::from_secs(3600));

impl Action for InjectDelay {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        check_name(read_parameters::<Delay>(parameters)?.service.as_deref(), "Service")
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    inject(context, &read_parameters(context.parameters)?).await
}

#[derive(Deserialize)]
pub(in crate::catalogue) struct Delay {
    pub delay_ms: u32,
    /// Petrel removes the delay after this number of seconds.
    pub for_s: u32,
    pub percent: u32,
    /// The Service to delay. Required if several Services lead to the workload.
    pub service: Option<String>,
}

pub(in crate::catalogue) async fn inject(context: PlanContext<'_>, delay: &Delay) -> Result<Plan> {
    let Delay { delay_ms, for_s: lasts_s, percent, .. } = *delay;
    let subject = LiveTarget::read(&context).await?;
    let namespace = subject.reference.namespace.clone().unwrap_or_default();
    let services = services(&subject).await?;
    let service = service(&subject, &services, delay.service.as_deref())?;
    let fault = json!({"delay": {"fixedDelay": seconds(delay_ms), "percentage": {"value": percent}}});
    let routing = routing(&subject, &namespace, &service).await?;
    let (mut blast, _) = subject.blast().await?;
    blast.pods = 0;
    blast.notes.push(Note::Delay { percent, service: service.to_string(), delay: seconds(delay_ms) });
    blast.notes.push(Note::DelayEnds);
    let DelayChange { object, step, undo, diff, prior, until_removed } = match routing {
        Some(found) => amend(&subject, &found, &services, &fault, &mut blast.notes).await?,
        None => make(&subject, &namespace, &service, &fault).await?,
    };
    let (whom, by) = (subject.kind_and_name(), seconds(delay_ms));
    let summary = format!(
        "delay {percent} % of the requests to {whom} by {by} for {lasts_s} s, in {KIND} {}",
        object.name
    );
    Ok(Plan {
        steps: vec![step],
        blast,
        prior,
        undo: vec![undo],
        verify: Verify { conditions: vec![until_removed], within_s: lasts_s },
        ..diff.added_to(subject.blank_plan(&context, summary))
    })
}

/// Formats a duration like protobuf in JSON: `2s`, `0.25s`.
fn seconds(ms: u32) -> String {
    let text = format!("{}.{:03}", ms / 1000, ms % 1000);
    format!("{}s", text.trim_end_matches('0').trim_end_matches('.'))
}

fn pointer(route: usize) -> String {
    format!("/spec/http/{route}/fault")
}

/// Returns the names of the Services that lead to the workload.
async fn services(subject: &LiveTarget) -> Result<Vec<String>> {
    let namespace = subject.reference.namespace.as_deref();
    let all = subject.cluster.views::<Service>(Listing::of(namespace).at_most(MAX_OBJECTS)).await?.items;
    let leads_here = |service: &&Service| {
        Selector::of_service(service).is_some_and(|selector| selector.selects(&subject.workload.pod_metadata))
    };
    Ok(all.iter().filter(leads_here).map(|service| service.name().into()).collect())
}

/// Chooses the Service to delay from the Services of the workload.
fn service(subject: &LiveTarget, names: &[String], wanted: Option<&str>) -> Result<String> {
    match (wanted, names) {
        (Some(name), _) if names.iter().any(|known| known == name) => Ok(name.to_string()),
        (None, [only]) => Ok(only.clone()),
        (_, []) => Err(PlanError::Invalid(format!("no Service leads to {}", subject.kind_and_name()))),
        _ => Err(PlanError::Invalid(format!(
            "name the Service that leads to {} with --service: {}",
            subject.kind_and_name(),
            names.join(", ")
        ))),
    }
}

/// Returns the VirtualService that routes requests for this Service.
async fn routing(subject: &LiveTarget, namespace: &str, service: &str) -> Result<Option<Value>> {
    let all = match subject.cluster.list(ISTIO, KIND, Some(namespace), None, None, MAX_OBJECTS).await {
        Err(ClusterError::NotFound { .. }) => {
            let why = "the cluster has no Istio: it does not serve VirtualServices of networking.istio.io/v1";
            return Err(PlanError::Invalid(why.into()));
        }
        all => all?,
    };
    let is_its = |found: &Value| items(&found["spec"]["hosts"]).any(|host| is_host(host, namespace, service));
    let mut its: Vec<Value> = all.into_iter().filter(is_its).collect();
    match its.len() {
        0 | 1 => Ok(its.pop()),
        _ => Err(PlanError::Invalid(format!(
            "several VirtualServices route to {service}; Istio follows only one of them"
        ))),
    }
}

/// Returns true if `host` is a name of this Service.
fn is_host(host: &Value, namespace: &str, service: &str) -> bool {
    let names = [
        service.to_string(),
        format!("{service}.{namespace}"),
        format!("{service}.{namespace}.svc"),
        format!("{service}.{namespace}.svc.cluster.local"),
    ];
    host.as_str().is_some_and(|host| names.iter().any(|name| name == host))
}

/// Returns true if an HTTP route has destinations, and each is one of these Services.
fn leads_only_to(route: &Value, namespace: &str, services: &[String]) -> bool {
    let is_service =
        |to: &Value| services.iter().any(|service| is_host(&to["destination"]["host"], namespace, service));
    route["route"].as_array().is_some_and(|all| !all.is_empty() && all.iter().all(is_service))
}

struct DelayChange {
    object: ObjectRef,
    step: Step,
    undo: Step,
    diff: Diff,
    prior: Value,
    /// Holds when somebody has removed the fault from the first delayed route.
    until_removed: Condition,
}

fn reference(namespace: Option<String>, name: String, uid: Option<String>) -> ObjectRef {
    ObjectRef { api_version: ISTIO.into(), kind: KIND.into(), namespace, name, uid }
}

/// Adds the fault to the HTTP routes that lead only to `services`. Fails if there is no such route.
/// Undo removes the fault only from routes that still have it, in case somebody changed them.
async fn amend(
    subject: &LiveTarget,
    found: &Value,
    services: &[String],
    fault: &Value,
    notes: &mut Vec<Note>,
) -> Result<DelayChange> {
    let name = text(found, "/metadata/name");
    let routes = found["spec"]["http"].as_array().map_or(&[][..], Vec::as_slice);
    let (namespace, whom) = (text(found, "/metadata/namespace"), subject.kind_and_name());
    let delayed: Vec<usize> =
        (0..routes.len()).filter(|route| leads_only_to(&routes[*route], &namespace, services)).collect();
    let Some(&first_route) = delayed.first() else {
        return Err(PlanError::Invalid(format!("{KIND} {name} has no HTTP route that leads only to {whom}")));
    };
    if delayed.len() < routes.len() {
        notes.push(Note::OtherRoutes { kind: KIND, name: name.to_string() });
    }
    if routes.iter().any(|route| !route["fault"].is_null()) {
        return Err(PlanError::Invalid(format!(
            "{KIND} {name} already injects a fault; remove that fault first"
        )));
    }
    let mut ops = Vec::new();
    if cluster::objects::lacks_annotations(found) {
        ops.push(json!({"op": "add", "path": "/metadata/annotations", "value": {}}));
    }
    ops.extend(delayed.iter().map(|route| json!({"op": "add", "path": pointer(*route), "value": fault})));
    let uid = text(found, "/metadata/uid");
    let object = reference(subject.reference.namespace.clone(), name, Some(uid));
    let patch =
        |ops: Vec<Value>| Step::Patch { object: object.clone(), kind: PatchKind::Json, body: json!(ops) };
    let after = subject.cluster.try_patch(&object, PatchKind::Json, &json!(ops)).await?;
    let mut undo_ops = Vec::new();
    for path in delayed.into_iter().map(pointer) {
        undo_ops
            .push(json!({"op": "test", "path": path, "value": fault_in_dry_run(&object, &path, &after)?}));
        undo_ops.push(json!({"op": "remove", "path": path}));
    }
    let secrets = crate::secrets::read(&subject.cluster, &[found]).await;
    Ok(DelayChange {
        step: patch(ops),
        undo: patch(undo_ops),
        diff: Diff::hiding(&Effect::new(&object, found, &after), &secrets),
        prior: json!({"http": routes.len(), "fault": null}),
        until_removed: repair_condition(&object, &pointer(first_route), &after)?,
        object,
    })
}

/// Creates a VirtualService that delays requests.
async fn make(subject: &LiveTarget, namespace: &str, service: &str, fault: &Value) -> Result<DelayChange> {
    let name = format!("petrel-delay-{service}");
    let object = reference(subject.reference.namespace.clone(), name.clone(), None);
    let route = json!({"destination": {"host": service}});
    let body = json!({
        "apiVersion": ISTIO, "kind": KIND, "metadata": {"name": name, "namespace": namespace},
        "spec": {"hosts": [service], "http": [{"fault": fault, "route": [route]}]},
    });
    let created = subject.cluster.try_create(&object, &body).await?;
    Ok(DelayChange {
        step: Step::Create { object: object.clone(), body },
        undo: Step::Delete { object: object.clone(), grace_period_seconds: None },
        diff: Diff::of(&Effect::creation(&object, &created)),
        prior: Value::Null,
        until_removed: repair_condition(&object, &pointer(0), &created)?,
        object,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_the_format_of_protobuf() {
        assert_eq!([1, 250, 1000, 2500, 60_000].map(seconds), ["0.001s", "0.25s", "1s", "2.5s", "60s"]);
    }
}

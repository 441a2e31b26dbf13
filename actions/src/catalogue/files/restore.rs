//! `restore` returns an object to a version that the inventory has stored.

use super::{restore_deleted, restore_readers};
use crate::catalogue::{change::undo_patch, effect::Impact, prelude::*};
use crate::watcher;
use cluster::objects::configured;
use cluster::{CONFIG_MAPS, CRON_JOBS, RbacResource, SERVICES};
use ledger::{DriftFilter, Ledger};
use model::{Kind, SECRET_HASH_PREFIX, SplitText, Target, WORKLOADS, split_at_secrets};
use std::time::Duration;
use text::json::any_text;
use text::secret::find;

/// How long Petrel may take to read the pods of all workloads that it restarts.
const TIME_FOR_READERS: Duration = Duration::from_mins(2);

pub struct Restore;

const DEFINITION: Definition = Definition {
    name: action_name::RESTORE,
    about: "Go back to an earlier version of an object's configuration",
    targets: Targets {
        kinds: model::kinds![
            Deployment,
            StatefulSet,
            DaemonSet,
            Rollout,
            CronJob,
            Service,
            Ingress,
            NetworkPolicy,
            ConfigMap,
            HorizontalPodAutoscaler,
            PodDisruptionBudget
        ]
        .names,
        refusal: "has no versions",
        many: false,
    },
    parameters: &[
        Parameter::after_target(
            "version",
            ValueKind::Count(1..=999_999),
            "The version, as `versions` lists it; by default the last approved one",
        )
        .optional(),
        Parameter::option(
            "only",
            ValueKind::Switch,
            "Undo only the change that followed this version, and keep later ones",
        ),
        Parameter::option(
            "restart",
            ValueKind::Text,
            "After a ConfigMap, restart these workloads in batches: deploy/web,sts/db",
        ),
    ],
    example: "restore deploy/checkout 14 -n shop -c prod-eu --why \"worked yesterday\"",
    risk: Risk::High,
    rights: &[
        (
            &[Get, Patch],
            &[
                DEPLOYMENTS,
                STATEFUL_SETS,
                DAEMON_SETS,
                ARGO_ROLLOUTS,
                CRON_JOBS,
                SERVICES,
                CONFIG_MAPS,
                AUTOSCALERS,
                DISRUPTION_BUDGETS,
                RbacResource("networking.k8s.io", "ingresses"),
                RbacResource("networking.k8s.io", "networkpolicies"),
            ],
        ),
        (&[Create, Delete], &[SERVICES]),
        (&[List], ROLLOUT),
        (&[Delete], &[PODS]),
        (&[List], &[AUTOSCALERS, cluster::SCALED_OBJECTS]),
    ],
};

#[derive(Deserialize)]
struct Parameters {
    version: Option<u32>,
    #[serde(default)]
    only: bool,
    restart: Option<String>,
}

impl Action for Restore {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, target: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let Some(list) = parameters["restart"].as_str() else { return Ok(()) };
        if target.kind != Kind::ConfigMap.name() {
            return Err(ArgumentError::at(list, "--restart is only for a ConfigMap".to_string()));
        }
        restore_readers::parse(list).map(drop)
    }

    fn planning_needs(&self, target: &Target) -> Duration {
        if target.kind == Kind::ConfigMap.name() { TIME_FOR_READERS } else { Duration::ZERO }
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let Parameters { version, only, restart } = read_parameters(context.parameters)?;
    if !only && let Some(plan) = Box::pin(restore_deleted::plan(context, version)).await? {
        return Ok(plan);
    }
    let subject = LiveTarget::read(&context).await?;
    let ledger = context.ledger.ok_or_else(|| {
        PlanError::Invalid("earlier versions are only available with Petrel's database".into())
    })?;
    let (name, mut wanted) = match version {
        Some(number) => (format!("version {number}"), signed_version(ledger, &subject, number).await?),
        None if only => return Err(PlanError::Invalid("--only needs a version".into())),
        None => ("the approved configuration".into(), approved(ledger, &subject).await?),
    };
    let now =
        watcher::comparable_configuration(context.cluster.name(), &subject.object, ledger.keys(), &wanted);
    if [&now, &wanted].iter().any(|version| version.get(watcher::TOO_LARGE_FIELD).is_some()) {
        let why = format!("{name} or the present object is too large to compare; use apply");
        return Err(PlanError::Invalid(why));
    }
    if let Some(number) = version.filter(|_| only) {
        wanted = without_change(&wanted, &signed_version(ledger, &subject, number + 1).await?, &now);
    }
    let mut kept = Vec::new();
    let mut new = restored(&subject.object, &now, &wanted, "", &mut kept).map_err(|field| {
        let why = format!("{name} had a secret in {field}, and Petrel keeps no secrets");
        PlanError::Invalid(format!("{why}; restore the rest with apply"))
    })?;
    let mut unknown_autoscalers = None;
    if WORKLOADS.contains(&subject.reference.kind) {
        let autoscalers = subject.autoscalers().await?;
        if !autoscalers.items.is_empty() || autoscalers.unknown.is_some() {
            cluster::views::Replicas::copy(&subject.object, &mut new);
        }
        unknown_autoscalers = autoscalers.unknown.map(|why| Note::AutoscalersUnread { why });
    }
    let change = undo_patch(&configured(&subject.object), &configured(&new));
    let draft = Draft::new(&subject, PatchKind::Merge, change).await?;
    let mut impact = Impact::new(context.cluster, context.target, Risk::Medium);
    let Verify { conditions, within_s } =
        impact.add_manifests(&[draft.effect(&subject)], context.ledger).await?;
    let note = |field: &String| Note::KeepsSecretField { field: field.clone() };
    impact.blast.notes.extend(kept.iter().map(note).chain(unknown_autoscalers));
    let summary = format!("restore {name} of {}", subject.kind_and_name());
    let draft = Draft { summary, about_replicas: true, conditions, within_s, ..draft };
    if let Some(list) = restart {
        return Box::pin(restore_readers::add(draft.plan(context, &subject)?, context, &list, impact)).await;
    }
    let (blast, risk) = impact.finish();
    Draft { blast, risk: Some(risk), ..draft }.plan(context, &subject)
}

/// Returns `now` with the values from `before` in the fields that differ in `after`. A list is one field.
fn without_change(before: &Value, after: &Value, now: &Value) -> Value {
    if before == after {
        return now.clone();
    }
    let (Some(old), Some(new), Some(present)) = (before.as_object(), after.as_object(), now.as_object())
    else {
        return before.clone();
    };
    let mut fields = present.clone();
    for name in old.keys().chain(new.keys()) {
        match without_change(&before[name], &after[name], &now[name]) {
            Value::Null => fields.remove(name),
            value => fields.insert(name.clone(), value),
        };
    }
    Value::Object(fields)
}

/// Returns a stored version. Fails if it does not exist or has no valid signature.
async fn signed_version(ledger: &Ledger, subject: &LiveTarget, number: u32) -> Result<Value> {
    let Some(wanted) = ledger.inventory().signed_configuration(&subject.target, number).await? else {
        let (words, kind) = (subject.kind_and_name(), subject.reference.kind.to_lowercase());
        let list = format!("versions {kind}/{}", subject.reference.name);
        let unsigned = ledger.inventory().configuration(&subject.target, number).await?;
        return Err(PlanError::Invalid(match unsigned {
            None => format!("{words} has no version {number}; `{list}` lists them"),
            Some(_) => format!(
                "version {number} of {words} has no valid signature: it is older than an upgrade of Petrel or \
                 its key, or somebody changed the database. Check it with `{list} {number}`, and use `apply`"
            ),
        }));
    };
    Ok(wanted)
}

/// Returns the configuration that people approved. Fails if the object does not differ from it.
async fn approved(ledger: &Ledger, subject: &LiveTarget) -> Result<Value> {
    let Target { cluster, namespace, uid, .. } = subject.target.clone();
    let object = uid.and_then(|uid| uid.parse().ok());
    let filter = DriftFilter { clusters: vec![cluster], namespace, object };
    let found = ledger.inventory().drift(&filter).await?;
    found
        .into_iter()
        .next()
        .filter(|_| object.is_some())
        .map(|drift| drift.approved_configuration)
        .ok_or_else(|| {
            let why = format!("{} does not differ from what people approved", subject.kind_and_name());
            PlanError::Invalid(format!("{why}; name a version, as `versions` lists them"))
        })
}

/// Returns the live object with the stored configuration `wanted` restored.
///
/// Stored versions have only hashes of secrets, so secret fields keep their live values. `kept`
/// collects the fields whose secret has changed since. Fails if a needed secret no longer exists.
/// `now` is the live object with hashed secrets.
fn restored(
    live: &Value,
    now: &Value,
    wanted: &Value,
    field: &str,
    kept: &mut Vec<String>,
) -> Result<Value, String> {
    static NONE: Value = Value::Null;
    let below = |name: &str| if field.is_empty() { name.to_string() } else { format!("{field}.{name}") };
    match (live, now, wanted) {
        _ if now == wanted => Ok(live.clone()),
        (Value::Object(live), Value::Object(now), Value::Object(wanted)) => {
            // Stored versions do not contain the fields that only the server sets.
            let mut new = live.clone();
            new.retain(|name, _| !now.contains_key(name));
            for (name, wanted) in wanted {
                let [live, now] = [live, now].map(|fields| fields.get(name).unwrap_or(&NONE));
                new.insert(name.clone(), restored(live, now, wanted, &below(name), kept)?);
            }
            Ok(Value::Object(new))
        }
        (Value::Array(live), Value::Array(now), Value::Array(wanted)) => {
            let mut keeps_by_position = false;
            let item = |(index, item): (usize, &Value)| {
                let name = item["name"].as_str();
                let is_unique = |name: &&str| {
                    [now, wanted]
                        .iter()
                        .all(|list| list.iter().filter(|one| one["name"] == *name).count() <= 1)
                };
                let unique_name = name.filter(is_unique);
                let at =
                    unique_name.map_or(Some(index), |name| now.iter().position(|one| one["name"] == name));
                let [live, now] = [live, now].map(|list| at.and_then(|at| list.get(at)).unwrap_or(&NONE));
                let kept_before = kept.len();
                let new = restored(live, now, item, &below(name.unwrap_or("list")), kept);
                keeps_by_position |= unique_name.is_none() && kept.len() > kept_before;
                new
            };
            let new = wanted.iter().enumerate().map(item).collect::<Result<Value, String>>()?;
            // If more than the secrets has changed, a position can hold another secret, as in
            // `--token T` and `--password P`.
            if keeps_by_position {
                let [now, wanted] = [now, wanted].map(|list| json!(list).to_string());
                if split_at_secrets(&now).texts != split_at_secrets(&wanted).texts {
                    return Err(below("list"));
                }
            }
            Ok(new)
        }
        (Value::String(live), Value::String(now), Value::String(wanted))
            if wanted.contains(SECRET_HASH_PREFIX) =>
        {
            restored_text(live, now, wanted, field, kept).map(Value::String)
        }
        _ if any_text(wanted, |text| text.contains(SECRET_HASH_PREFIX)) => Err(field.into()),
        _ => Ok(wanted.clone()),
    }
}

/// Like [`restored`], for a text with secrets: replaces their hashes with the live secrets.
fn restored_text(
    live: &str,
    now: &str,
    wanted: &str,
    field: &str,
    kept: &mut Vec<String>,
) -> Result<String, String> {
    let SplitText { texts, hashes } = split_at_secrets(wanted);
    let SplitText { texts: texts_now, hashes: hashes_now } = split_at_secrets(now);
    if texts == texts_now {
        kept.push(field.into());
        return Ok(live.into());
    }
    let secrets: Vec<&str> = find(live).into_iter().map(|at| &live[at]).collect();
    if hashes != hashes_now || secrets.len() != hashes.len() {
        return Err(field.into());
    }
    let (first, rest) = (texts[0], secrets.into_iter().zip(&texts[1..]));
    Ok(rest.fold(first.to_string(), |text, (secret, after)| text + secret + after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_undo_of_one_change_keeps_later_ones() {
        let before = json!({"spec": {"selector": {"app": "web"}, "port": 80}});
        let after = json!({"spec": {"selector": {"app": "wbe", "tier": "a"}, "port": 80}});
        let now =
            json!({"labels": {"team": "pay"}, "spec": {"selector": {"app": "wbe", "tier": "a"}, "port": 81}});
        let expected = json!({"labels": {"team": "pay"}, "spec": {"selector": {"app": "web"}, "port": 81}});
        assert_eq!(without_change(&before, &after, &now), expected);
    }

    fn deployment(image: &str, level: &str, token: &str) -> Value {
        let env = json!([{"name": "LEVEL", "value": level}, {"name": "TOKEN", "value": token}]);
        json!({"spec": {"template": {"spec": {"containers": [{"name": "app", "image": image, "env": env}]}}}})
    }

    /// Returns the restored object, and the fields that keep their current secret.
    fn back(live: &Value, now: &Value, wanted: &Value) -> Result<(Value, Vec<String>), String> {
        let mut kept = Vec::new();
        restored(live, now, wanted, "", &mut kept).map(|new| (new, kept))
    }

    #[test]
    fn a_version_comes_back_with_the_secrets_that_are_still_the_same() {
        let mut live = deployment("app:2", "debug", "hunter2");
        live["metadata"] = json!({"uid": "u1"});
        let now = deployment("app:2", "debug", "(hidden a1.1f3c9a2b)");
        let (mut new, kept) =
            back(&live, &now, &deployment("app:1", "info", "(hidden a1.1f3c9a2b)")).unwrap();
        assert_eq!((new["metadata"].take(), kept), (json!({"uid": "u1"}), vec![]));
        new.as_object_mut().unwrap().remove("metadata");
        assert_eq!(new, deployment("app:1", "info", "hunter2"));
        let url =
            |password: &str, host: &str| json!({"url": format!("postgres://app:{password}@{host}/shop")});
        let now = url("(hidden a1.1f3c9a2b)", "db2");
        let new = back(&url("hunter2", "db2"), &now, &url("(hidden a1.1f3c9a2b)", "db1"));
        assert_eq!(new, Ok((url("hunter2", "db1"), vec![])));
        let new = back(&url("hunter2", "db2"), &now, &url("(hidden a1.ffffffff)", "db1"));
        assert_eq!(new, Err("url".into()), "another password, perhaps for another host");
    }

    #[test]
    fn a_secret_never_takes_the_place_of_another() {
        let (token, password) = ("(hidden a1.2b2b2b2b)", "(hidden a1.1f3c9a2b)");
        let wanted = json!(["--password", password]);
        let (live, now) =
            (json!(["--token", "T", "--password", "P"]), json!(["--token", token, "--password", password]));
        assert_eq!(back(&live, &now, &wanted), Err("list".into()));
        let rotated = back(&json!(["--password", "T"]), &json!(["--password", token]), &wanted);
        assert_eq!(rotated, Ok((json!(["--password", "T"]), vec!["list".into()])));
        let twice = |values: [&str; 3]| json!(values.map(|value| json!({"name": "A", "value": value})));
        let new =
            back(&twice(["T", "P", "2"]), &twice([token, password, "2"]), &twice([token, password, "1"]));
        assert_eq!(new, Ok((twice(["T", "P", "1"]), vec![])));
    }

    #[test]
    fn a_secret_that_has_changed_since_keeps_its_present_value() {
        let (live, now) =
            (deployment("app:2", "debug", "hunter3"), deployment("app:2", "debug", "(hidden a1.2b2b2b2b)"));
        let new = back(&live, &now, &deployment("app:1", "info", "(hidden a1.1f3c9a2b)"));
        let field = "spec.template.spec.containers.app.env.TOKEN.value".to_string();
        assert_eq!(new, Ok((deployment("app:1", "info", "hunter3"), vec![field])));
        let config = |data: Value| json!({ "data": data });
        let (live, now) = (config(json!({"a": "1"})), config(json!({"a": "1"})));
        let gone = back(&live, &now, &config(json!({"KEY": "(hidden a1.1f3c9a2b)"})));
        assert_eq!(gone, Err("data.KEY".into()));
    }
}

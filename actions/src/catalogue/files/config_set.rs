//! `config-set` changes values of a ConfigMap and restarts the workloads that read them.

use super::readers::{for_readers, with_restarts};
use crate::catalogue::{effect::Impact, prelude::*};
use cluster::CONFIG_MAPS;
use cluster::objects::listed;
use cluster::views::Workload;
use cluster::views::core::{Container, EnvVar, PodSpec, Volume, VolumeMount};
use model::{Kind, UndoWhen, kinds};
use std::collections::BTreeMap;
use text::secret::{hide, is_secret_name};

/// Maximum number of workloads of each kind that are searched for uses of the ConfigMap.
const MAX_WORKLOADS: u32 = 2_000;

pub struct ConfigSet;

const DEFINITION: Definition = Definition {
    name: action_name::CONFIG_SET,
    about: "Set values of a ConfigMap, and restart the workloads that read them",
    targets: Targets { kinds: kinds![ConfigMap].names, refusal: "has no values to set", many: false },
    parameters: &[
        Parameter::after_target("values", ValueKind::KeyValue("key", "value"), "The new values"),
        Parameter::option(
            "restart-all",
            ValueKind::Switch,
            "Also restart workloads that mount it as a volume. By default they get the new files without a restart",
        ),
    ],
    example: "config-set configmap/checkout LOG_LEVEL=debug -n shop -c prod-eu",
    risk: Risk::High,
    rights: &[
        (&[Get, Patch], &[CONFIG_MAPS]),
        (&[Get, List, Patch], &[DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, ARGO_ROLLOUTS]),
        (&[List], ROLLOUT),
        (&[Delete], &[PODS]),
    ],
};

#[derive(Deserialize)]
struct Parameters {
    values: BTreeMap<String, String>,
    #[serde(default)]
    restart_all: bool,
}

impl Action for ConfigSet {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let Parameters { values, .. } = read_parameters(parameters).map_err(|error| error.to_string())?;
        for (key, value) in &values {
            let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
            if key.is_empty() || key.len() > 253 || !key.bytes().all(is_valid) {
                let why = format!("'{}' is not a key of a ConfigMap", key.escape_debug());
                return Err(ArgumentError::at(key, why));
            }
            if is_secret_name(key) || hide(value) != *value {
                let why = format!("'{key}' looks like a secret, which belongs in a Secret");
                return Err(ArgumentError::at(key, why));
            }
        }
        Ok(())
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

/// When the pods of a workload see a new value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reads {
    Never,
    /// The value is in a mounted file, which the kubelet updates within about a minute.
    Always,
    /// The value is in an environment variable, or in a file that is mounted with `subPath` or
    /// read by an init container.
    AtStart,
}

fn reads(pod: &PodSpec, map: &str, keys: &[&String]) -> Reads {
    let has_map = |volume: &&Volume| {
        let mut projected = volume.projected.iter().flat_map(|projected| projected.sources.iter().flatten());
        volume.config_map.as_ref().is_some_and(|source| source.name == map)
            || projected.any(|source| source.config_map.as_ref().is_some_and(|source| source.name == map))
    };
    let volumes: Vec<&String> = pod.volumes.iter().flatten().filter(has_map).map(|one| &one.name).collect();
    let mounts = |container: &Container, is_wanted: fn(&VolumeMount) -> bool| {
        container
            .volume_mounts
            .iter()
            .flatten()
            .any(|mount| volumes.contains(&&mount.name) && is_wanted(mount))
    };
    let at_start = |container: &Container| {
        let has_key = |variable: &EnvVar| {
            let source = variable.value_from.as_ref().and_then(|from| from.config_map_key_ref.as_ref());
            source.is_some_and(|source| source.name == map && keys.contains(&&source.key))
        };
        let mut whole = container.env_from.iter().flatten().filter_map(|from| from.config_map_ref.as_ref());
        whole.any(|source| source.name == map)
            || container.env.iter().flatten().any(has_key)
            || mounts(container, |mount| mount.sub_path.is_some() || mount.sub_path_expr.is_some())
    };
    // A sidecar has a restart policy, and keeps running.
    let reads_once =
        |init: &Container| init.restart_policy.as_deref() != Some("Always") && mounts(init, |_| true);
    let inits = || pod.init_containers.iter().flatten();
    match pod.containers.iter().chain(inits()).any(at_start) || inits().any(reads_once) {
        true => Reads::AtStart,
        false if volumes.is_empty() => Reads::Never,
        false => Reads::Always,
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    let Parameters { values, restart_all } = read_parameters(context.parameters)?;
    let keys: Vec<&String> =
        values.keys().filter(|key| subject.object["data"][*key] != values[*key]).collect();
    if keys.is_empty() {
        return Err(PlanError::Nothing(format!("{} already has these values", subject.kind_and_name())));
    }
    let change = json!({ "data": values });
    let mut draft = Draft::new(&subject, PatchKind::Merge, change).await?;
    let (map, namespace) = (subject.reference.clone(), subject.reference.namespace.clone());
    let field = |key: &&String| Condition::Field {
        object: map.clone(),
        pointer: format!("/data/{key}"),
        equals: values[*key].as_str().into(),
    };
    draft.summary = format!("set {} of {}", listed(&keys, " and "), subject.kind_and_name());
    draft.conditions = keys.iter().map(field).collect();
    draft.within_s = 300;
    draft.is_written = true;
    let mut impact = Impact::new(context.cluster, context.target, Risk::Medium);
    impact.add_manifests(&[draft.effect(&subject)], context.ledger).await?;
    let mut plan = for_readers(draft.plan(context, &subject)?);
    plan.flow.undo = UndoWhen::AfterFailure;
    let (mut restarted, mut others, mut is_read) = (Vec::new(), Vec::new(), false);
    for workload_kind in [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet, Kind::Rollout] {
        let kind = workload_kind.name();
        let (version, limit) = (workload_kind.api_version(), MAX_WORKLOADS + 1);
        let all_of_kind =
            match subject.cluster.list(version, kind, namespace.as_deref(), None, None, limit).await {
                Err(cluster::ClusterError::NotFound { .. }) => continue,
                listed => listed?,
            };
        if all_of_kind.len() > MAX_WORKLOADS as usize {
            return Err(PlanError::Invalid(format!(
                "the namespace has more than {MAX_WORKLOADS} {kind}s, so Petrel cannot find all readers; \
                 use `apply` and `restart` instead"
            )));
        }
        for object in all_of_kind {
            let workload = Workload::of(workload_kind, &object);
            let (reads, name) =
                (reads(&workload.pod_spec, &map.name, &keys), format!("{kind} {}", workload.name()));

            is_read |= reads != Reads::Never;
            match reads {
                Reads::Never => continue,
                _ if workload.is_terminating() => impact.blast.notes.push(Note::NoRestart { workload: name }),
                Reads::Always if !restart_all => others.push(name),
                _ if workload.holds_rollouts() => {
                    impact.blast.notes.push(Note::KeepsOldValues { workload: name });
                }
                Reads::Always | Reads::AtStart => {
                    plan = with_restarts(plan, &[(workload, object)], context.at, &mut impact).await?;
                    restarted.push(name);
                }
            }
        }
    }
    if !restarted.is_empty() {
        plan.summary.push_str(&format!(", and restart {}", listed(&restarted, " and ")));
    }
    if !others.is_empty() {
        let note = Note::SeeNewValues { workloads: listed(&others, " and ") };
        impact.blast.notes.push(note);
    }
    if !is_read {
        impact.blast.notes.push(Note::NoReader);
    }
    let (blast, risk) = impact.finish();
    Ok(Plan { blast, risk, ..plan })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::action::typed;

    #[test]
    fn only_pods_that_read_a_value_at_their_start_need_a_restart() {
        let map = json!({"configMap": {"name": "web"}, "name": "config"});
        let with = |container: Value, volumes: Value| json!({"spec": {"containers": [container], "volumes": volumes}});
        let key = |key: &str| json!({"valueFrom": {"configMapKeyRef": {"name": "web", "key": key}}});
        let init = |policy: Value| {
            let container = json!({"restartPolicy": policy, "volumeMounts": [{"name": "config"}]});
            json!({"spec": {"initContainers": [container], "volumes": [map]}})
        };
        for (template, expected) in [
            (init(Value::Null), Reads::AtStart),
            (init("Always".into()), Reads::Always),
            (with(json!({"envFrom": [{"configMapRef": {"name": "web"}}]}), json!([])), Reads::AtStart),
            (with(json!({"envFrom": [{"configMapRef": {"name": "other"}}]}), json!([])), Reads::Never),
            (with(json!({"env": [key("LEVEL")]}), json!([])), Reads::AtStart),
            (with(json!({"env": [key("OTHER")]}), json!([])), Reads::Never),
            (with(json!({"volumeMounts": [{"name": "config"}]}), json!([map])), Reads::Always),
            (
                with(json!({"volumeMounts": [{"name": "config", "subPath": "a"}]}), json!([map])),
                Reads::AtStart,
            ),
        ] {
            assert_eq!(
                reads(&cluster::views::pod_spec(&template["spec"]), "web", &[&"LEVEL".to_string()]),
                expected,
                "{template}"
            );
        }
    }

    #[test]
    fn secrets_do_not_belong_in_a_config_map() {
        let typed = |line: &str| typed(&ConfigSet, line).map(|(_, parameters)| parameters);
        let found = typed("config-set cm/web LEVEL=debug A=b=c");
        assert_eq!(found, Ok(json!({"values": {"LEVEL": "debug", "A": "b=c"}})));
        for secret in ["DB_PASSWORD=hunter2", "URL=postgres://app:hunter2@db/shop"] {
            let refused = typed(&format!("config-set cm/web {secret}")).unwrap_err();
            assert!(refused.contains("belongs in a Secret") && !refused.contains("hunter2"), "{refused}");
        }
        assert!(typed("config-set cm/web a/b=x").unwrap_err().contains("is not a key"));
    }
}

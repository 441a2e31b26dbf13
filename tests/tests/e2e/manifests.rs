//! Checks that the manifests in `deploy/` and in the chart match the types of Kubernetes.

use crate::helm::{Helm, documents};
use actions::policy::{Policy, RequestFacts};
use actions::rights::NeededRights;
use base64::{Engine, prelude::BASE64_STANDARD};
use jiff::Timestamp;
use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::core::v1::{
    ConfigMap, Namespace, PersistentVolumeClaim, PodSpec, Secret, Service, ServiceAccount,
};
use k8s_openapi::api::networking::v1::{Ingress, NetworkPolicy};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use k8s_openapi::kube_aggregator::pkg::apis::apiregistration::v1::APIService;
use ledger::{Activity, Actor, Ask, Target};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::{collections::BTreeMap, fs, path::Path};
use tests::cluster::Cluster;

/// Kinds that operators define. Kubernetes itself has no types for them.
const OPERATOR_KINDS: [&str; 5] =
    ["HTTPRoute", "ServiceMonitor", "PrometheusRule", "ScaledObject", "TriggerAuthentication"];

fn deploy() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy"))
}

/// Converts an object to its type and back, which drops fields that the type does not have. Returns
/// an error if a field is missing afterwards.
fn round_trip<T: DeserializeOwned + Serialize>(object: &Value) -> Result<(), String> {
    let typed: T = serde_json::from_value(object.clone()).map_err(|error| error.to_string())?;
    let written = serde_json::to_value(typed).map_err(|error| error.to_string())?;
    match first_lost_field(object, &written, "") {
        Some(field) => Err(format!("there is no field {field}")),
        None => Ok(()),
    }
}

fn first_lost_field(object: &Value, written: &Value, path: &str) -> Option<String> {
    match (object, written) {
        (Value::Object(fields), _) => {
            fields.iter().filter(|(_, value)| !value.is_null()).find_map(|(name, value)| {
                let path = format!("{path}.{name}");
                match written.get(name) {
                    Some(written) => first_lost_field(value, written, &path),
                    None => Some(path),
                }
            })
        }
        (Value::Array(items), Value::Array(written)) => {
            items.iter().zip(written).find_map(|(item, written)| first_lost_field(item, written, path))
        }
        _ => None,
    }
}

fn check_type(object: &Value) -> Result<(), String> {
    let text = |field: &str| object[field].as_str().unwrap_or_default();
    match (text("apiVersion"), text("kind")) {
        ("v1", "ConfigMap") => round_trip::<ConfigMap>(object),
        ("v1", "Namespace") => round_trip::<Namespace>(object),
        ("v1", "PersistentVolumeClaim") => round_trip::<PersistentVolumeClaim>(object),
        ("v1", "Secret") => round_trip::<Secret>(object),
        ("v1", "Service") => round_trip::<Service>(object),
        ("v1", "ServiceAccount") => round_trip::<ServiceAccount>(object),
        ("apps/v1", "DaemonSet") => round_trip::<DaemonSet>(object),
        ("apps/v1", "Deployment") => round_trip::<Deployment>(object),
        ("apps/v1", "StatefulSet") => round_trip::<StatefulSet>(object),
        ("autoscaling/v2", "HorizontalPodAutoscaler") => round_trip::<HorizontalPodAutoscaler>(object),
        ("networking.k8s.io/v1", "Ingress") => round_trip::<Ingress>(object),
        ("networking.k8s.io/v1", "NetworkPolicy") => round_trip::<NetworkPolicy>(object),
        ("policy/v1", "PodDisruptionBudget") => round_trip::<PodDisruptionBudget>(object),
        ("rbac.authorization.k8s.io/v1", "ClusterRole") => round_trip::<ClusterRole>(object),
        ("rbac.authorization.k8s.io/v1", "ClusterRoleBinding") => round_trip::<ClusterRoleBinding>(object),
        ("rbac.authorization.k8s.io/v1", "Role") => round_trip::<Role>(object),
        ("rbac.authorization.k8s.io/v1", "RoleBinding") => round_trip::<RoleBinding>(object),
        ("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration") => {
            round_trip::<MutatingWebhookConfiguration>(object)
        }
        ("apiextensions.k8s.io/v1", "CustomResourceDefinition") => {
            round_trip::<CustomResourceDefinition>(object)
        }
        ("apiregistration.k8s.io/v1", "APIService") => round_trip::<APIService>(object),
        (_, kind) if OPERATOR_KINDS.contains(&kind) => Ok(()),
        (version, kind) => Err(format!("no type is known for {kind} in {version}; add it here")),
    }
}

#[track_caller]
pub fn assert_valid(source: &str, objects: &[Value]) {
    for object in objects {
        let name = format!("{} {}", object["kind"], object["metadata"]["name"]);
        check_type(object).unwrap_or_else(|why| panic!("{source}: {name}: {why}"));
    }
}

fn first_of_kind<'a>(objects: &'a [Value], kind: &str) -> &'a Value {
    objects.iter().find(|object| object["kind"] == kind).expect(kind)
}

/// Returns the value of a key from the first ConfigMap or Secret that has the key.
fn data_entry<'a>(objects: &'a [Value], key: &str) -> &'a str {
    objects.iter().find_map(|object| object["data"][key].as_str()).expect(key)
}

fn yaml_files(folder: &Path) -> Vec<std::path::PathBuf> {
    let entries = fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths
        .flat_map(|path| match path.is_dir() {
            // The templates of a chart are not valid YAML before Helm renders them.
            true if path.join("Chart.yaml").exists() => Vec::new(),
            true => yaml_files(&path),
            false if path.extension().is_some_and(|end| end == "yaml") => vec![path],
            false => Vec::new(),
        })
        .collect()
}

#[test]
fn every_manifest_fits_the_types_of_kubernetes() {
    let mut objects = 0;
    for path in yaml_files(deploy()) {
        let text = fs::read_to_string(&path).expect("a manifest");
        let found = documents(&text);
        // The manifests of chat apps are not Kubernetes objects.
        if found.iter().all(|document| document.get("kind").is_some()) {
            assert_valid(&path.display().to_string(), &found);
            objects += found.len();
        }
    }
    assert!(objects > 10, "only {objects} objects in deploy/");
}

#[test]
fn a_misspelt_field_is_found() {
    let service = |port: &str| {
        let text = format!(
            "{{apiVersion: v1, kind: Service, metadata: {{name: a}}, spec: {{ports: [{{{port}: 80}}]}}}}"
        );
        check_type(&documents(&text)[0])
    };
    assert_eq!(service("port"), Ok(()));
    assert!(service("prot").is_err());
    let object = serde_json::json!({"apiVersion": "v1", "kind": "Service", "spec": {"selectr": {"a": "b"}}});
    assert_eq!(check_type(&object), Err("there is no field .spec.selectr".into()));
}

/// Chart values for different kinds of installation.
/// Together they use the parts of the chart that the defaults leave out.
pub const VALUES: [(&str, &str); 5] = [
    ("a trial", "{}"),
    ("a trial without volumes, for one person who only reads", "{replicas: 1, rbac: {readOnly: true}, autoHeal: [], database: {trial: {storage: ''}}, networkPolicy: {enabled: false}}"),
    (
        "production",
        "
people:
  - {name: ann, groups: [oncall], identities: ['slack:T1:U2']}
  - {name: bob, groups: [oncall]}
clusters: [{name: prod-eu, watch: true, labels: {production: 'true', region: eu}, timeout_s: 5}]
rooms: [{place: 'slack:T1:C1', cluster: prod-eu, notices: [approvals, incidents]}]
config:
  runner: {concurrency: 4}
  slack: {bot_token_file: slack-bot, app_token_file: slack-app}
secrets: [slack]
database: {existingSecret: petrel-database}
keys: {existingSecret: petrel-keys}
checkpoints: {existingClaim: audit}
ingress: {enabled: true, host: petrel.example.org, tlsSecret: petrel-tls, className: nginx, annotations: {a: b}}
networkPolicy: {from: [{namespaceSelector: {}}]}
monitoring: {serviceMonitor: true, alerts: true, dashboard: true, labels: {release: prometheus}}
priorityClassName: system-cluster-critical
imagePullSecrets: [{name: pull}]
env: [{name: RUST_LOG, value: debug}]
nodeSelector: {a: b}
tolerations: [{operator: Exists}]
affinity: {nodeAffinity: {}}
podAnnotations: {a: b}
podLabels: {a: b}
serviceAccount: {annotations: {a: b}}
",
    ),
    (
        "a gateway, a database operator and people with rights of their own",
        "
people: [{name: ann, groups: [oncall, leads], kubernetesUser: ann@example.org}, {name: bob, groups: [oncall]}]
clusters: [{name: main, impersonate: true}, {name: other, kubeconfig: other.kubeconfig, impersonate: true}]
database: {existingSecret: petrel-app, urlKey: uri, ownerSecret: petrel-owner, ownerUrlKey: uri}
gateway: {parentRefs: [{name: public, namespace: gateways}], host: petrel.example.org}
service: {annotations: {a: b}}
networkPolicy: {egress: [{ports: [{port: 443}]}]}
initContainers:
  - name: proxy
    image: proxy
    restartPolicy: Always
    securityContext:
      {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}
volumes: [{name: authorities, configMap: {name: authorities}}]
volumeMounts: [{name: authorities, mountPath: /etc/ssl/certs}]
",
    ),
    ("rules and a policy of one's own, and Operation objects", "
rules: {shop.heal: 'rule \"a\" { on event \"OOMKilled\" then [ restart(workload) ] }'}
policy: |
  contact = 'the platform team'
  oidc_groups = ['platform']

  [[rule]]
  name = 'all'
  action = '*'
  decide = 'allow'
operations: {enabled: true}
"),
];

#[test]
fn the_chart_renders_valid_objects_for_every_kind_of_installation() {
    let Some(helm) = Helm::find() else { return };
    let lint = helm.run(&["lint", "--strict", &helm.chart()]);
    assert!(lint.contains("0 chart(s) failed"), "{lint}");
    for (name, values) in VALUES {
        let objects = helm.render(values);
        assert!(objects.len() > 5, "{name}: only {} objects", objects.len());
        assert_valid(name, &objects);
        for object in objects.iter().filter(|object| object["spec"]["template"]["spec"].is_object()) {
            let pod = serde_json::from_value(object["spec"]["template"]["spec"].clone()).expect("a pod");
            assert_restricted(name, &pod);
        }
    }
}

/// Skips the objects of operators, because this API server does not know their kinds.
#[tokio::test]
async fn a_real_api_server_accepts_the_chart_where_pods_are_restricted() {
    let Some(kubeconfig) = std::env::var_os("PETREL_TEST_KUBECONFIG") else {
        return println!("skipped: runs only on a real control plane");
    };
    let Some(helm) = Helm::find() else { return };
    let cluster = Cluster::real(kubeconfig.into()).await.expect("a cluster");
    let restricted = json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    cluster.meddle("v1", "Namespace", &cluster.namespace, restricted).await.expect("a label");
    for (name, values) in VALUES {
        let mut objects = helm.render(values);
        objects.retain(|object| !OPERATOR_KINDS.iter().any(|kind| object["kind"] == *kind));
        let pods: Vec<Value> = objects.iter().filter_map(pod_of).collect();
        assert!(!pods.is_empty(), "{name}");
        for mut object in objects.into_iter().chain(pods) {
            let is_namespaced = |kind: &str| {
                !["Cluster", "CustomResource", "Mutating"].iter().any(|prefix| kind.starts_with(prefix))
            };
            if object["kind"].as_str().is_some_and(is_namespaced) {
                object["metadata"]["namespace"] = json!(cluster.namespace);
            }
            cluster.apply(&object, true).await.unwrap_or_else(|error| panic!("{name}: {error:#}"));
        }
    }
}

/// Returns the pod that a workload would create, or `None` if the object is not a workload.
fn pod_of(workload: &Value) -> Option<Value> {
    let mut spec = workload.pointer("/spec/template/spec")?.clone();
    // Use the default service account, because a dry run does not create the workload's own.
    spec["serviceAccountName"] = json!("default");
    for claim in workload["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten() {
        let volume = json!({"name": claim["metadata"]["name"], "emptyDir": {}});
        match spec["volumes"].as_array_mut() {
            Some(volumes) => volumes.push(volume),
            None => spec["volumes"] = json!([volume]),
        }
    }
    let metadata = json!({"name": workload["metadata"]["name"]});
    Some(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
}

/// Checks a pod against the Pod Security Standard "restricted":
/// https://kubernetes.io/docs/concepts/security/pod-security-standards/
fn assert_restricted(source: &str, pod: &PodSpec) {
    let user = pod.security_context.as_ref().expect("a security context");
    assert_eq!(user.run_as_non_root, Some(true), "{source}");
    assert!(pod.host_network.is_none() && pod.host_pid.is_none() && pod.host_ipc.is_none(), "{source}");
    for volume in pod.volumes.iter().flatten() {
        assert!(volume.host_path.is_none(), "{source}: volume {}", volume.name);
    }
    for container in pod.containers.iter().chain(pod.init_containers.iter().flatten()) {
        let what = format!("{source}: container {}", container.name);
        let context = container.security_context.as_ref().unwrap_or_else(|| panic!("{what}"));
        assert_eq!(context.allow_privilege_escalation, Some(false), "{what}");
        assert_eq!(context.read_only_root_filesystem, Some(true), "{what}");
        let capabilities = context.capabilities.as_ref().unwrap_or_else(|| panic!("{what}"));
        assert_eq!(capabilities.drop, Some(vec!["ALL".into()]), "{what}");
        assert!(capabilities.add.is_none(), "{what}");
        let seccomp = context.seccomp_profile.as_ref().unwrap_or_else(|| panic!("{what}"));
        assert_eq!(seccomp.type_, "RuntimeDefault", "{what}");
    }
}

#[test]
fn the_agents_of_log_patrol_have_their_own_namespace_and_the_token_of_their_intake() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{patrol: {enabled: true}, config: {intake: [{name: prom}]}}");
    assert_valid("log patrol", &objects);
    let agents = first_of_kind(&objects, "DaemonSet");
    assert_eq!(agents["metadata"]["namespace"], "petrel-patrol");
    let tokens: Vec<&Value> = objects.iter().map(|object| &object["data"]["patrol.token"]).collect();
    let tokens: Vec<&&Value> = tokens.iter().filter(|token| token.is_string()).collect();
    assert!(tokens.len() == 2 && tokens[0] == tokens[1], "{tokens:?}");
    let config = data_entry(&objects, "petrel.toml");
    let config: toml::Table = toml::from_str(config).expect("TOML");
    let names: Vec<_> =
        config["intake"].as_array().into_iter().flatten().map(|intake| &intake["name"]).collect();
    assert_eq!(names.iter().filter_map(|name| name.as_str()).collect::<Vec<_>>(), ["prom", "nodes"]);
}

#[test]
fn the_paths_of_the_webhooks_contain_the_token_of_their_cluster() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{operations: {enabled: true}}");
    let path = "/spec/conversion/webhook/clientConfig/service/path";
    let path = objects.iter().find_map(|object| object.pointer(path)?.as_str()).expect("a path");
    let secret = data_entry(&objects, "operations.token");
    let secret = String::from_utf8(BASE64_STANDARD.decode(secret).unwrap()).unwrap();
    let cluster = path.split('/').nth(1).expect("a cluster");
    let token = hex::encode(&Sha256::digest(format!("{cluster}/{secret}"))[..16]);
    assert_eq!(path, format!("/{cluster}/{token}/convert"));
}

#[test]
fn the_pod_has_a_pre_stop_hook_for_each_kubernetes_version() {
    let Some(helm) = Helm::find() else { return };
    for (version, handler) in [("1.29.0", "exec"), ("1.30.0", "sleep")] {
        let rendered = helm.run(&["template", "petrel", &helm.chart(), "--kube-version", version]);
        let waits = format!("/spec/template/spec/containers/0/lifecycle/preStop/{handler}");
        assert!(documents(&rendered).iter().any(|object| object.pointer(&waits).is_some()), "{version}");
    }
}

#[test]
fn the_agents_of_log_patrol_and_the_api_server_may_always_connect() {
    let Some(helm) = Helm::find() else { return };
    let namespace =
        json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "petrel-patrol"}}});
    let webhooks = json!({"ports": [{"port": 9443}]});
    let admits = |object: &Value| {
        let rules = &object["spec"]["ingress"];
        rules[0]["from"][1] == namespace && rules[1] == webhooks
    };
    // Two settings enable the webhook for operations: `operations.enabled`, and
    // `config.operations.clusters` for the API servers of other clusters.
    for operations in ["operations: {enabled: true}", "config: {operations: {clusters: [other]}}"] {
        let from = "networkPolicy: {from: [{podSelector: {}}]}";
        let objects = helm.render(&format!("{{patrol: {{enabled: true}}, {operations}, {from}}}"));
        let mut policies = objects.iter().filter(|object| object["kind"] == "NetworkPolicy");
        assert!(policies.any(admits), "{operations}");
    }
}

#[test]
fn only_the_migration_gets_the_password_of_the_databases_owner() {
    let Some(helm) = Helm::find() else { return };
    for (name, values) in VALUES {
        let objects = helm.render(values);
        let petrel = first_of_kind(&objects, "Deployment");
        let pod = &petrel["spec"]["template"]["spec"];
        assert!(pod["initContainers"].to_string().contains("OWNER_URL"), "{name}");
        for part in ["containers", "volumes"] {
            let text = pod[part].to_string().to_lowercase().replace('_', "-");
            assert!(!text.contains("owner-url") && !text.contains("petrel-owner"), "{name}: {text}");
        }
    }
}

fn cluster_role_rules(objects: &[Value]) -> Vec<Value> {
    let roles = objects.iter().filter(|object| object["kind"] == "ClusterRole");
    roles.map(|role| role["rules"].clone()).collect()
}

#[test]
fn the_roles_of_the_chart_are_those_that_the_commands_need() {
    let Some(helm) = Helm::find() else { return };
    let needed = documents(&fs::read_to_string(deploy().join("rbac.yaml")).expect("deploy/rbac.yaml"));
    assert_eq!(cluster_role_rules(&helm.render("{}")), cluster_role_rules(&needed));
    assert_eq!(
        cluster_role_rules(&helm.render("{rbac: {readOnly: true}}")),
        cluster_role_rules(&needed)[..1]
    );
}

#[test]
fn petrel_may_read_only_the_secrets_of_the_services_in_its_own_cluster() {
    let Some(helm) = Helm::find() else { return };
    let service =
        "endpoint: [{name: es, url: 'https://es', secret: {namespace: logs, name: es-user, key: elastic}}]";
    let objects = helm.render(&format!("{{clusters: [{{name: main, {service}}}]}}"));
    assert_valid("a service with a Secret", &objects);
    let is_role = |object: &&Value| object["kind"] == "Role";
    let role = objects.iter().find(is_role).expect("a role");
    assert_eq!(role["metadata"]["namespace"], "logs");
    assert_eq!(role["rules"][0]["resourceNames"], json!(["es-user"]));
    let elsewhere = helm.render(&format!("{{clusters: [{{name: other, kubeconfig: other, {service}}}]}}"));
    assert!(!elsewhere.iter().any(|object| is_role(&object)));
}

#[test]
fn a_cluster_that_impersonates_people_gets_the_role_that_petrel_rbac_prints() {
    let Some(helm) = Helm::find() else { return };
    let people = "people: [{name: bob, groups: [oncall, leads]}, {name: ann, groups: [oncall], kubernetesUser: 'oidc:ann@example.org'}]";
    let objects =
        helm.render(&format!("{{{people}, clusters: [{{name: main, watch: true, impersonate: true}}]}}"));
    let text = data_entry(&objects, "policy.toml");
    let policy = Policy::parse("policy.toml", text).expect("a valid policy");
    let needed = NeededRights::by_all().and_impersonating(policy.kubernetes_users());
    assert_eq!(cluster_role_rules(&objects), cluster_role_rules(&documents(&needed.manifest())));
    let refused = helm.try_render("{rbac: {readOnly: true}, clusters: [{name: main, impersonate: true}]}");
    assert!(refused.expect_err("a contradiction").contains("in people's names"));
}

#[test]
fn nobody_replaces_petrels_own_pods_through_petrel() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{}");
    let text = data_entry(&objects, "policy.toml");
    let policy = Policy::parse("policy.toml", text).expect("a valid policy");
    let actor: Actor = "console:admin".parse().expect("an actor");
    let who = policy.who(&actor).expect("a person");
    let (labels, activity) = (BTreeMap::from([("production".into(), "false".into())]), Activity::default());
    let is_refused = |name: &str, break_glass| {
        let target = Target::new("main", Some("petrel"), "Deployment", name);
        let ask = Ask {
            why: Some("a test".into()),
            break_glass,
            ..Ask::new("k".into(), actor.clone(), "set-image", target)
        };
        let asked = RequestFacts {
            who: &who,
            ask: &ask,
            cluster_labels: &labels,
            activity: &activity,
            now: Timestamp::UNIX_EPOCH,
        };
        policy.refuses_every_plan(asked).is_some()
    };
    for break_glass in [false, true] {
        assert!(is_refused("petrel", break_glass), "break-glass: {break_glass}");
        assert!(is_refused("petrel-trial-database", break_glass));
        assert!(!is_refused("web", break_glass));
    }
}

#[test]
fn whole_numbers_of_any_size_stay_integers() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{config: {intake: [{per_minute: 12000000, max_mib: 5, share: 0.5}]}}");
    let text = data_entry(&objects, "petrel.toml");
    for line in ["per_minute = 12000000\n", "max_mib = 5\n", "share = 0.5\n"] {
        assert!(text.contains(line), "{text}");
    }
}

#[test]
fn the_alerts_of_the_chart_watch_only_their_own_installation() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{monitoring: {serviceMonitor: true, alerts: true}}");
    let alerts = first_of_kind(&objects, "PrometheusRule");
    let groups = alerts["spec"]["groups"].as_array().expect("groups");
    for rule in groups.iter().flat_map(|group| group["rules"].as_array().expect("rules")) {
        let query = rule["expr"].as_str().expect("a query");
        let selectors = query.matches("{namespace=\"petrel\"").count();
        assert_eq!(selectors, query.matches("petrel_").count(), "{query}");
    }
}

#[test]
fn secrets_of_a_backup_have_no_labels_that_an_upgrade_changes() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{operations: {enabled: true}}");
    for secret in objects.iter().filter(|object| object["kind"] == "Secret") {
        let labels = secret["metadata"]["labels"].to_string();
        assert!(!labels.contains("version") && !labels.contains("helm.sh/chart"), "{labels}");
    }
}

#[test]
fn a_wrong_value_is_refused_with_its_name() {
    let Some(helm) = Helm::find() else { return };
    for (values, name) in
        [("{peeple: []}", "peeple"), ("{replicas: many}", "/replicas"), ("{people: []}", "/people")]
    {
        let refused = helm.try_render(values).expect_err("it is refused");
        assert!(refused.contains(name), "{refused}");
    }
}

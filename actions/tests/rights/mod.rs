//! Checks that each command works with the Kubernetes permissions that it declares.
//! Also checks that plans mention data that Petrel cannot read.
//! The tests in `runner` run every action with exactly the permissions of the generated roles.

use crate::environment::CATALOGUE;
use crate::{
    environment::{Environment, all_rights, config, with_rights},
    runner::changes::hpa::prometheus,
};
use actions::catalogue::PlanError;
use actions::policy::Policy;
use actions::query::QueryError;
use actions::rights::{MissingRights, NeededRights};
use cluster::{Cluster, ClusterConfig, ClusterError, Clusters, KubernetesUser, Right};
use serde_json::json;
use std::collections::BTreeSet;

/// One command for each action and query.
const LINES: &[&str] = &[
    "restart deploy/checkout",
    "scale deploy/checkout 6",
    "rollback deploy/checkout",
    "pause deploy/checkout",
    "resume deploy/web",
    "set-image deploy/checkout app=registry.example/checkout:2",
    "set-resources deploy/checkout --container app --limits memory=1Gi",
    "resize ns/shop --only deploy/checkout",
    "prepare ns/shop --load 30x --for 1h",
    "delete-pod pod/POD",
    "run-job cj/nightly-report",
    "rotate-logs deploy/checkout /var/log/app/*.log --container app",
    "drill crash-loop deploy/checkout",
    "hpa propose deploy/checkout",
    "floor deploy/checkout",
    "scale-nodes md/workers 4",
    "spare-nodes pool/nodes 1 --for 1h",
    "drain node/node-1 --force",
    "run-on node/node-1 uptime",
    "inject-delay deploy/checkout --delay 2s --for 5m",
    "external ns/shop release",
    "apply shop",
    "config-set configmap/settings LEVEL=debug",
    "restore deploy/checkout 1",
    "get pods",
    "describe deploy/checkout",
    "logs deploy/checkout",
    "events deploy/checkout",
    "top pods",
    "forecast deploy/checkout",
    "rightsize deploy/checkout",
    "nodes-list",
    "nodes-forecast",
];

/// Starts the example workloads with an older revision, a paused rollout, Istio and Cluster API.
async fn shop() -> Environment {
    let environment = Environment::shop().await;
    environment.release("Deployment", "checkout", "registry.example/checkout:1.42").await;
    environment.set("Deployment", "web", "/spec/paused", json!(true));
    environment.practice.apply(
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings", "namespace": "shop"},
        "data": {"LEVEL": "info"}}),
    );
    let machines = "cluster.x-k8s.io/v1beta1";
    for (api_version, kind) in
        [("networking.istio.io/v1", "VirtualService"), (machines, "MachineDeployment"), (machines, "Machine")]
    {
        environment.practice.apply(simulator::definition(api_version, kind));
    }
    environment.practice.settled().await;
    environment.practice.apply(
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "checkout", "namespace": "shop"},
        "spec": {"selector": {"app": "checkout"}, "ports": [{"port": 80}]}}),
    );
    environment.practice.apply(json!({"apiVersion": machines, "kind": "MachineDeployment",
        "metadata": {"name": "workers", "namespace": "shop"}, "spec": {"clusterName": "prod", "replicas": 3}}));
    for node in ["node-1", "node-2", "node-3"] {
        environment.practice.apply(json!({"apiVersion": machines, "kind": "Machine",
            "metadata": {"name": node, "namespace": "shop", "labels": {"cluster.x-k8s.io/deployment-name": "workers"}},
            "status": {"nodeRef": {"name": node}}}));
    }
    environment.practice.on_exec(|exec| {
        let lists = exec.command.iter().any(|word| word.contains("stat -c '%f"));
        let stdout = if lists { "81a4 1 7 9000 1700000000 ./app.log/\n" } else { "" };
        Some(simulator::Executed { stdout: stdout.into(), ..Default::default() })
    });
    environment.practice.settled().await;
    environment
}

/// Returns a client with only these permissions, and with a Prometheus server.
fn limited(
    environment: &Environment,
    folder: &std::path::Path,
    prometheus: &str,
    rights: &[Right],
) -> Cluster {
    let file = folder.join(uuid::Uuid::new_v4().to_string());
    std::fs::write(&file, with_rights(&environment.practice, rights)).unwrap();
    let prometheus = Some(toml::from_str(&format!("url = '{prometheus}'")).unwrap());
    let config = ClusterConfig { prometheus, ..config("practice", &file, 5) };
    Clusters::new(vec![config]).get("practice").unwrap()
}

#[tokio::test]
async fn every_command_works_with_the_rights_that_it_declares_and_no_others() {
    let (environment, folder, measured) =
        (shop().await, tempfile::tempdir().unwrap(), prometheus(0.02).await);
    let mut tried = BTreeSet::new();
    for line in LINES {
        let line = line.replace("POD", &environment.pods("checkout").await[0]);
        let name = line.split(' ').next().unwrap();
        tried.insert(name.to_string());
        let with = |rights: Vec<Right>| limited(&environment, folder.path(), &measured.url, &rights);
        let said = if let Some(action) = CATALOGUE.actions().into_iter().find(|action| action.name() == name)
        {
            match environment.plan_on(&with(action.rights()), &line).await {
                Ok(plan) => plan.blast.note_lines().join("; "),
                Err(PlanError::Cluster(error)) => panic!("{line}: {error}"),
                // These actions cannot be planned, because the test has no schedule, history, SSH
                // access or database.
                Err(error) if ["floor", "hpa", "resize", "run-on", "restore"].contains(&name) => {
                    error.to_string()
                }
                // The pool has no autoscaler.
                Err(error) if name == "spare-nodes" => error.to_string(),
                Err(error) => panic!("{line}: {error}"),
            }
        } else {
            let query = capacity::BUILT_IN
                .queries()
                .find(|query| query.name() == name)
                .expect("an action or a query");
            match environment.ask_on(&with(query.rights()), &line, Some("shop")).await {
                Ok(answer) => format!("{answer:?}"),
                Err(QueryError::Cluster(error)) => panic!("{line}: {error}"),
                Err(error) if ["forecast", "rightsize"].contains(&name) => error.to_string(),
                Err(error) => panic!("{line}: {error}"),
            }
        };
        for failure in ["cannot read", "cannot be read", "not allow", "is unknown whether a"] {
            assert!(!said.contains(failure), "{line}: {said}");
        }
    }
    // Skip the `helm` actions, because their permissions depend on the chart.
    let actions =
        CATALOGUE.actions().into_iter().map(|action| action.name()).filter(|name| !name.starts_with("helm-"));
    let names = actions.chain(capacity::BUILT_IN.queries().map(|query| query.name()));
    assert_eq!(tried, names.map(String::from).collect(), "each action and query has a line here");
}

#[tokio::test]
async fn a_missing_right_is_named_with_the_commands_that_need_it() {
    let environment = Environment::shop().await;
    let missing = async |without: &[&str]| {
        let mut rights = all_rights();
        rights.retain(|right| !without.contains(&right.to_string().as_str()));
        let cluster = environment.also(&with_rights(&environment.practice, &rights), 5);
        NeededRights::by_all(capacity::BUILT_IN).missing(&cluster).await.unwrap()
    };
    assert_eq!(missing(&[]).await, []);
    let found = missing(&["create jobs.batch", "patch deployments.apps"]).await;
    let words =
        |missing: &MissingRights| format!("{}: {}", missing.commands.join(" "), missing.rights.join(" "));
    assert_eq!(
        found.iter().map(words).collect::<Vec<_>>(),
        [
            "apply config-set drill hpa pause prepare resize restart restore resume rollback scale set-image \
             set-resources spare-nodes: patch deployments.apps",
            "apply run-job: create jobs.batch"
        ]
    );
}

#[tokio::test]
async fn events_of_owned_objects_that_cannot_be_listed_are_shown_as_unknown() {
    let environment = Environment::shop().await;
    let mut rights = all_rights();
    rights
        .retain(|right| !["list replicasets.apps", "list jobs.batch"].contains(&right.to_string().as_str()));
    let cluster = environment.also(&with_rights(&environment.practice, &rights), 5);
    for (target, owned) in [("deploy/checkout", "ReplicaSets"), ("cj/nightly-report", "Jobs and pods")] {
        for query in ["events", "describe"] {
            let answer = environment.ask_on(&cluster, &format!("{query} {target}"), Some("shop")).await;
            let text = format!("{:?}", answer.unwrap());
            assert!(text.contains(&format!("the events of its {owned} are unknown: ")), "{text}");
        }
    }
    let reasons = cluster::evidence::reasons(&cluster, Some("shop"), "Deployment", "checkout").await;
    assert!(reasons.concat().contains("the events of its ReplicaSets are unknown: "), "{reasons:?}");

    rights.retain(|right| !["list events", "list resourcequotas"].contains(&right.to_string().as_str()));
    let cluster = environment.also(&with_rights(&environment.practice, &rights), 5);
    let reasons = cluster::evidence::reasons(&cluster, Some("shop"), "Deployment", "checkout").await;
    assert!(reasons.concat().starts_with("its events are unknown: "), "{reasons:?}");
}

#[tokio::test]
async fn a_plan_says_if_petrel_may_not_read_the_quotas() {
    let environment = shop().await;
    let mut rights = all_rights();
    rights.retain(|right| right.to_string() != "list resourcequotas");
    let cluster = environment.also(&with_rights(&environment.practice, &rights), 5);
    for line in ["scale deploy/checkout 9", "restart deploy/checkout"] {
        let notes = environment.plan_on(&cluster, line).await.unwrap().blast.note_lines().join("; ");
        assert!(notes.contains("it is unknown whether a ResourceQuota refuses new pods: "), "{notes}");
    }
}

#[tokio::test]
async fn the_configuration_needs_rights_too() {
    let environment = Environment::shop().await;
    let access = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&access, with_rights(&environment.practice, &all_rights())).unwrap();
    let mut config = config("prod", access.path(), 5);
    let host = "user = 'petrel'\nprograms = ['df']\npod = { namespace = 'kube-system', image = 'debian:13' }";
    let service =
        "name = 'es'\nurl = 'http://es'\nsecret = { namespace = 'logs', name = 'es-user', key = 'token' }";
    config.hosts = vec![toml::from_str(host).unwrap()];
    config.endpoints = vec![toml::from_str(service).unwrap()];
    let cluster = Clusters::new(vec![config]).get("prod").unwrap();
    let needed =
        NeededRights::by(&Policy::parse("policy.toml", "", &*CATALOGUE).unwrap(), &cluster, &CATALOGUE);
    let rights = vec!["get the Secret logs/es-user".into()];
    assert_eq!(
        needed.missing(&cluster).await.unwrap(),
        [MissingRights { commands: vec!["calls of services"], rights }]
    );
    let roles = needed.manifest();
    for rule in [
        "  # programs on nodes\n  - {apiGroups: [batch], resources: [jobs], verbs: [create, delete]}",
        "kind: Role\nmetadata: {name: petrel-es-user, namespace: \"logs\"}",
        "{apiGroups: [\"\"], resources: [secrets], verbs: [get], resourceNames: [\"es-user\"]}",
    ] {
        assert!(roles.contains(rule), "{rule}\n{roles}");
    }
}

#[tokio::test]
async fn data_without_read_permission_is_shown_as_unknown() {
    let environment = Environment::shop().await;
    let kubeconfig = |more: &[(&str, &[&str])]| {
        let enough: [(&str, &[&str]); 2] =
            [("deployments", &["get", "patch"]), ("pods.", &["get", "list", "delete"])];
        environment.also(&environment.practice.limited_kubeconfig(&[&enough, more].concat()), 5)
    };
    let notes = async |cluster: &Cluster, line: &str| {
        environment.plan_on(cluster, line).await.unwrap().blast.note_lines().join("; ")
    };
    let few = kubeconfig(&[]);
    let scaled = notes(&few, "scale deploy/web 3").await;
    assert!(scaled.contains("cannot read HPAs: "), "{scaled}");
    assert!(
        scaled.contains("it is unknown whether the nodes have room: cannot read nodes and pods: "),
        "{scaled}"
    );
    let more = kubeconfig(&[("horizontalpodautoscalers", &["list"]), ("nodes", &["list"])]);
    let scaled = notes(&more, "scale deploy/web 0").await;
    assert!(
        scaled.contains("an HPA (web, 2-10) is inactive") && !scaled.contains("cannot read HPAs"),
        "{scaled}"
    );
    let pod = format!("delete-pod pod/{}", environment.pods("web").await[0]);
    let deleted = notes(&few, &pod).await;
    assert!(deleted.contains("cannot read disruption budgets: "), "{deleted}");
    assert!(deleted.contains("the number of pods of its workload is unknown: "), "{deleted}");
    assert!(!deleted.contains("the only pod"), "{deleted}");
    let forbidden = environment.plan_on(&few, "scale sts/db 3").await.unwrap_err();
    assert!(matches!(forbidden, PlanError::Cluster(ClusterError::Forbidden { .. })), "{forbidden}");
}

#[tokio::test]
async fn a_proposed_autoscaler_says_if_nobody_can_verify_that_it_scales() {
    let (environment, folder, measured) =
        (shop().await, tempfile::tempdir().unwrap(), prometheus(0.02).await);
    environment.set(
        "Deployment",
        "checkout",
        "/spec/template/spec/containers/0/resources",
        json!({"requests": {"cpu": "500m"}}),
    );
    environment.set(
        "Deployment",
        "checkout",
        "/spec/template/spec/containers/1/resources",
        json!({"requests": {"cpu": "100m"}}),
    );
    environment.practice.settled().await;
    let hpa = CATALOGUE.actions().into_iter().find(|action| action.name() == "hpa").expect("the action");
    let notes = async |without: &str| {
        let mut rights = hpa.rights();
        rights.retain(|right| right.to_string() != without);
        let cluster = limited(&environment, folder.path(), &measured.url, &rights);
        environment
            .plan_on(&cluster, "hpa propose deploy/checkout")
            .await
            .unwrap()
            .blast
            .note_lines()
            .join("; ")
    };
    let said = notes("list nodes.metrics.k8s.io").await;
    assert!(said.contains("Petrel cannot verify that the HPA scales: cannot read"), "{said}");
    assert!(!notes("").await.contains("cannot verify"));
    environment.practice.faults().fail_only("metrics.k8s.io/v1beta1/nodes");
    environment.practice.faults().fail_share(1.0, 503);
    assert!(notes("").await.contains("cannot verify"), "metrics-server is down");
}

#[tokio::test]
async fn people_and_groups_that_petrel_must_not_impersonate_are_named() {
    let environment = Environment::shop().await;
    let rbac = "rbac.authorization.k8s.io";
    environment.practice.apply(json!({"apiVersion": format!("{rbac}/v1"), "kind": "ClusterRole", "metadata": {"name": "petrel-impersonate"},
        "rules": [{"apiGroups": [""], "resources": ["users"], "verbs": ["impersonate"], "resourceNames": ["ann"]}]}));
    environment.practice.apply(json!({"apiVersion": format!("{rbac}/v1"), "kind": "ClusterRoleBinding", "metadata": {"name": "petrel"},
        "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": "petrel-impersonate"},
        "subjects": [{"apiGroup": rbac, "kind": "User", "name": "petrel"}]}));
    let user = |name: &str, groups: &[&str]| KubernetesUser {
        name: name.into(),
        groups: groups.iter().map(|group| group.to_string()).collect(),
    };
    let people = [user("ann", &["oncall"]), user("bob", &[])];
    let petrel = environment.cluster.acting_as(user("petrel", &[]));
    assert_eq!(petrel.missing_impersonation_rights(&people).await.unwrap(), ["user bob", "group oncall"]);
    assert!(environment.cluster.missing_impersonation_rights(&people).await.unwrap().is_empty());
}

//! Checks who gets which access in an installation: roles, secrets, network rules and the policy.

use super::installations::INSTALLATIONS;
use super::schema::assert_valid;
use super::{data_entry, deploy_folder, first_of_kind, of_kind};
use crate::helm::{Helm, documents};
use actions::policy::{Policy, RequestFacts};
use actions::rights::NeededRights;
use base64::{Engine, prelude::BASE64_STANDARD};
use jiff::Timestamp;
use ledger::Activity;
use model::{Actor, Ask, Target};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::{collections::BTreeMap, fs};

#[test]
fn the_roles_of_the_chart_are_those_that_the_commands_need() {
    let Some(helm) = Helm::find() else { return };
    let manifest = fs::read_to_string(deploy_folder().join("rbac.yaml")).expect("deploy/rbac.yaml");
    let needed = cluster_role_rules(&documents(&manifest));
    let needed_for_reading = &needed[..1];

    assert_eq!(cluster_role_rules(&helm.render("{}")), needed);
    assert_eq!(cluster_role_rules(&helm.render("rbac: {readOnly: true}")), needed_for_reading);
}

#[test]
fn the_values_of_the_first_steps_grant_rights_only_when_their_page_says_so() {
    let Some(helm) = Helm::find() else { return };
    let mut values = serde_json::Map::new();
    for (page, may_change, acts_alone) in
        [("READ-ONLY", false, false), ("FIRST-CHANGE", true, false), ("ACT-ALONE", true, true)]
    {
        let text = fs::read_to_string(deploy_folder().join(format!("../docs/start/{page}.md"))).expect(page);
        for block in text.split("```").filter_map(|block| block.strip_prefix("yaml\n")) {
            values.extend(documents(block)[0].as_object().expect("values").clone());
        }
        let objects = helm.render(&Value::Object(values.clone()).to_string());
        let verbs = Value::from(cluster_role_rules(&objects)).to_string();
        assert_eq!(
            ["\"create\"", "\"patch\"", "\"delete\""].map(|verb| verbs.contains(verb)),
            [may_change; 3],
            "{page}"
        );
        assert_eq!(data_entry(&objects, "policy.toml").contains("petrel/rollback"), acts_alone, "{page}");
        assert_eq!(policy_of(&objects).contact(), Some("ann"), "{page}");
    }
}

#[test]
fn a_cluster_that_impersonates_people_gets_the_role_that_petrel_rbac_prints() {
    const VALUES: &str = "
people:
  - {name: bob, groups: [oncall, leads]}
  - {name: ann, groups: [oncall], kubernetesUser: 'oidc:ann@example.org'}
clusters: [{name: main, watch: true, impersonate: true}]
";
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render(VALUES);

    let policy = policy_of(&objects);
    let needed = NeededRights::by_all(capacity::BUILT_IN).and_impersonating(policy.kubernetes_users());
    assert_eq!(cluster_role_rules(&objects), cluster_role_rules(&documents(&needed.manifest())));
}

#[test]
fn a_read_only_installation_cannot_impersonate_people() {
    let Some(helm) = Helm::find() else { return };
    let values = "{rbac: {readOnly: true}, clusters: [{name: main, impersonate: true}]}";
    let error = helm.try_render(values).expect_err("a contradiction");
    assert!(error.contains("in people's names"), "{error}");
}

#[test]
fn petrel_may_read_only_the_secrets_of_the_services_in_its_own_cluster() {
    const SERVICE: &str =
        "endpoint: [{name: es, url: 'https://es', secret: {namespace: logs, name: es-user, key: elastic}}]";
    let Some(helm) = Helm::find() else { return };

    let in_own_cluster = helm.render(&format!("clusters: [{{name: main, {SERVICE}}}]"));
    assert_valid("a service with a Secret", &in_own_cluster);
    let is_elsewhere = |role: &&Value| !role["metadata"]["namespace"].is_null();
    let role = of_kind(&in_own_cluster, "Role").find(is_elsewhere).expect("a role");
    assert_eq!(role["metadata"]["namespace"], "logs");
    assert_eq!(role["rules"][0]["resourceNames"], json!(["es-user"]));

    let in_other_cluster = helm.render(&format!("clusters: [{{name: other, kubeconfig: other, {SERVICE}}}]"));
    assert_eq!(of_kind(&in_other_cluster, "Role").filter(is_elsewhere).count(), 0);
}

#[test]
fn only_the_migration_gets_the_password_of_the_databases_owner() {
    let Some(helm) = Helm::find() else { return };
    for (name, values) in INSTALLATIONS {
        let objects = helm.render(values);
        let petrel = first_of_kind(&objects, "Deployment");
        let pod = &petrel["spec"]["template"]["spec"];
        assert!(pod["initContainers"].to_string().contains("OWNER_URL"), "{name}");
        for part in ["containers", "volumes"] {
            let text = pod[part].to_string().to_lowercase().replace('_', "-");
            assert!(
                ["owner-url", "petrel-owner", "owner-password"].iter().all(|word| !text.contains(word)),
                "{name}: {text}"
            );
        }
    }
}

#[test]
fn the_path_of_the_webhook_contains_the_token_of_its_cluster() {
    const WEBHOOK_PATH: &str = "/webhooks/0/clientConfig/service/path";
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("operations: {enabled: true}");
    let path = objects.iter().find_map(|object| object.pointer(WEBHOOK_PATH)?.as_str()).expect("a path");
    let secret = BASE64_STANDARD.decode(data_entry(&objects, "operations.token")).expect("base64");
    let secret = String::from_utf8(secret).expect("text");

    let cluster = path.split('/').nth(1).expect("a cluster");
    let token = hex::encode(&Sha256::digest(format!("{cluster}/{secret}"))[..16]);
    assert_eq!(path, format!("/{cluster}/{token}/admit"));
}

#[test]
fn the_agents_of_log_patrol_and_the_api_server_may_always_connect() {
    let Some(helm) = Helm::find() else { return };
    let patrol_agents =
        json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "petrel-patrol"}}});
    let webhook_port = json!({"ports": [{"port": 9443}]});
    let admits_both = |policy: &Value| {
        let rules = &policy["spec"]["ingress"];
        rules[0]["from"][1] == patrol_agents && rules[1] == webhook_port
    };
    let restricted = "patrol: {enabled: true}\nnetworkPolicy: {from: [{podSelector: {}}]}";

    // The first setting enables the webhook for Petrel's own cluster, the second for other ones.
    for operations in ["operations: {enabled: true}", "config: {operations: {clusters: [other]}}"] {
        let objects = helm.render(&format!("{restricted}\n{operations}"));
        assert!(of_kind(&objects, "NetworkPolicy").any(admits_both), "{operations}");
    }
}

#[test]
fn nobody_replaces_petrels_own_pods_through_petrel() {
    let Some(helm) = Helm::find() else { return };
    let policy = policy_of(&helm.render("{}"));

    for break_glass in [false, true] {
        for (namespace, is_protected) in [("petrel", true), ("petrel-patrol", true), ("shop", false)] {
            let ask = Ask { break_glass, ..set_image_as_admin(namespace) };
            assert_eq!(is_refused(&policy, &ask), is_protected, "{namespace}, break-glass: {break_glass}");
        }
    }
}

fn set_image_as_admin(namespace: &str) -> Ask {
    let admin: Actor = "console:admin".parse().expect("an actor");
    let target = Target::new("main", Some(namespace), "Deployment", "web");
    Ask { why: Some("a test".into()), ..Ask::new("key".into(), admin, "set-image", target) }
}

fn is_refused(policy: &Policy, ask: &Ask) -> bool {
    let who = policy.who(&ask.actor).expect("a person");
    let cluster_labels = BTreeMap::from([("production".into(), "false".into())]);
    let activity = Activity::default();
    let facts = RequestFacts {
        who: &who,
        ask,
        cluster_labels: &cluster_labels,
        activity: &activity,
        now: Timestamp::UNIX_EPOCH,
    };
    policy.refusal_before_planning(facts).is_some()
}

fn policy_of(objects: &[Value]) -> Policy {
    Policy::parse("policy.toml", data_entry(objects, "policy.toml"), &capacity::catalogue())
        .expect("a valid policy")
}

fn cluster_role_rules(objects: &[Value]) -> Vec<Value> {
    of_kind(objects, "ClusterRole").map(|role| role["rules"].clone()).collect()
}

//! Checks what the chart renders for particular values and versions of Kubernetes.

use super::schema::assert_valid;
use super::{data_entry, first_of_kind, of_kind};
use crate::helm::{Helm, documents};

#[test]
fn a_wrong_value_is_refused_with_its_name() {
    let Some(helm) = Helm::find() else { return };
    let mistakes = [("peeple: []", "peeple"), ("replicas: many", "/replicas"), ("people: []", "/people")];
    for (values, name) in mistakes {
        let error = helm.try_render(values).expect_err(values);
        assert!(error.contains(name), "{error}");
    }
}

#[test]
fn indented_rules_of_the_policy_come_after_the_rule_that_protects_petrel() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render(r#"policy: "  contact = 'ann'\n  [[rule]]\n  name = 'indented'\n""#);
    let policy = data_entry(&objects, "policy.toml");
    let (before, after) = policy.split_once("Petrel does not change itself").expect("the chart's rule");
    assert!(!before.contains("indented") && after.contains("indented"), "{policy}");
    assert_eq!(policy.matches("contact =").count(), 1, "{policy}");
    let error = helm.try_render(r#"policy: "contact = '''\n  [ops]\n'''""#).unwrap_err();
    assert!(error.contains("multi-line text"), "{error}");
}

#[test]
fn whole_numbers_of_any_size_stay_integers() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{config: {intake: [{per_minute: 12000000, max_mib: 5, share: 0.5}]}}");
    let config = data_entry(&objects, "petrel.toml");
    for line in ["per_minute = 12000000\n", "max_mib = 5\n", "share = 0.5\n"] {
        assert!(config.contains(line), "{config}");
    }
}

#[test]
fn the_pod_listens_on_ipv6_too() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{operations: {enabled: true}}");
    let config: toml::Table = toml::from_str(data_entry(&objects, "petrel.toml")).expect("TOML");
    let addresses = ["server", "metrics", "operations"].map(|table| config[table]["listen"].as_str());
    assert_eq!(addresses, ["[::]:8420", "[::]:9464", "[::]:9443"].map(Some));
}

#[test]
fn the_console_has_https_also_if_a_load_balancer_has_the_certificate() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{ingress: {enabled: true}}");
    let config: toml::Table = toml::from_str(data_entry(&objects, "petrel.toml")).expect("TOML");
    assert_eq!(config["server"]["public_url"].as_str(), Some("https://petrel.example.org"));
}

#[test]
fn the_agents_of_log_patrol_have_their_own_namespace_and_the_token_of_their_intake() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{patrol: {enabled: true}, config: {intake: [{name: prom}]}}");
    assert_valid("log patrol", &objects);

    let agents = first_of_kind(&objects, "DaemonSet");
    assert_eq!(agents["metadata"]["namespace"], "petrel-patrol");
    let network =
        of_kind(&objects, "NetworkPolicy").find(|it| it["metadata"]["namespace"] == "petrel-patrol");
    assert_eq!(
        network.expect("a NetworkPolicy for the agents")["spec"]["podSelector"],
        agents["spec"]["selector"]
    );

    let tokens: Vec<&str> =
        objects.iter().filter_map(|object| object["data"]["patrol.token"].as_str()).collect();
    assert_eq!(tokens.len(), 2, "one Secret for Petrel and one for the agents");
    assert_eq!(tokens[0], tokens[1]);

    let config: toml::Table = toml::from_str(data_entry(&objects, "petrel.toml")).expect("TOML");
    let intakes = config["intake"].as_array().expect("intakes");
    let names: Vec<&str> = intakes.iter().filter_map(|intake| intake["name"].as_str()).collect();
    assert_eq!(names, ["prom", "nodes"]);

    let policy: toml::Table = toml::from_str(data_entry(&objects, "policy.toml")).expect("TOML");
    let first = &policy["rule"][0];
    assert_eq!(first["when"].as_str(), Some(r#"target.namespace in ["petrel","petrel-patrol"]"#));
    assert_eq!(first["decide"].as_str(), Some("refuse"), "any pod in these namespaces can read secrets");
}

#[test]
fn the_agents_of_log_patrol_may_connect_unless_the_values_restrict_them() {
    let Some(helm) = Helm::find() else { return };
    for (egress, expected) in [("null", "[{}]"), ("[]", "[]")] {
        let objects = helm.render(&format!("patrol: {{enabled: true, egress: {egress}}}"));
        let network =
            of_kind(&objects, "NetworkPolicy").find(|it| it["metadata"]["namespace"] == "petrel-patrol");
        assert_eq!(network.expect("a NetworkPolicy")["spec"]["egress"].to_string(), expected);
    }
}

#[test]
fn the_pod_has_a_pre_stop_hook_for_each_kubernetes_version() {
    let Some(helm) = Helm::find() else { return };
    for (version, handler) in [("1.29.0", "exec"), ("1.30.0", "sleep")] {
        let rendered = helm.run(&["template", "petrel", &helm.chart(), "--kube-version", version]);
        let hook = format!("/spec/template/spec/containers/0/lifecycle/preStop/{handler}");
        assert!(documents(&rendered).iter().any(|object| object.pointer(&hook).is_some()), "{version}");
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
fn the_service_monitor_sends_the_token_of_the_metrics() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{monitoring: {serviceMonitor: true, tokenSecret: scrape}}");
    let endpoint = &first_of_kind(&objects, "ServiceMonitor")["spec"]["endpoints"][0];
    assert_eq!(endpoint["authorization"]["credentials"]["name"], "scrape");
}

#[test]
fn secrets_of_a_backup_have_no_labels_that_an_upgrade_changes() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{operations: {enabled: true}}");
    for secret in of_kind(&objects, "Secret") {
        let labels = secret["metadata"]["labels"].to_string();
        assert!(!labels.contains("version") && !labels.contains("helm.sh/chart"), "{labels}");
    }
}

#[test]
fn the_chart_renders_the_same_objects_each_time_and_no_keys() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{}");
    assert_eq!(objects, helm.render("{}"));
    assert!(of_kind(&objects, "Secret").all(|secret| secret["data"].is_null()));
}

#[test]
fn only_the_trial_database_needs_no_certificate() {
    let Some(helm) = Helm::find() else { return };
    for (values, expected) in [("{}", Some(false)), ("database: {existingSecret: own}", None)] {
        let config: toml::Table =
            toml::from_str(data_entry(&helm.render(values), "petrel.toml")).expect("TOML");
        let setting = config["database"].get("verify_certificate").and_then(toml::Value::as_bool);
        assert_eq!(setting, expected, "{values}");
    }
}

#[test]
fn the_documented_values_for_amazon_prometheus_send_queries_through_the_proxy() {
    let Some(helm) = Helm::find() else { return };
    let examples = include_str!("../../../../docs/capacity/METRICS.md").split("```yaml");
    let example =
        examples.filter_map(|rest| rest.split("```").next()).find(|it| it.contains("amazonPrometheus:"));
    let objects = helm.render(example.expect("an example"));
    let proxy = &first_of_kind(&objects, "Deployment")["spec"]["template"]["spec"]["initContainers"][0];
    let host = "--host=aps-workspaces.eu-west-1.amazonaws.com";
    assert_eq!(
        proxy["args"],
        serde_json::json!(["--name=aps", "--region=eu-west-1", host, "--port=127.0.0.1:8005"])
    );
    assert_eq!(proxy["restartPolicy"], "Always");
    assert!(data_entry(&objects, "petrel.toml").contains("http://127.0.0.1:8005/workspaces/"));
}

#[test]
fn petrel_looks_for_monitoring_in_its_own_cluster() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render("{discoverIn: [metrics], clusters: [{name: us, kubeconfig: us}, {name: eu}]}");
    let config: toml::Table = toml::from_str(data_entry(&objects, "petrel.toml")).expect("TOML");
    let namespaces = [0, 1].map(|index| config["cluster"][index].get("discover_in"));
    assert_eq!(namespaces, [None, Some(&vec!["metrics"].into())]);
}

#[test]
fn the_token_of_a_person_is_also_an_api_token_unless_the_values_use_its_name_or_file() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.render(
        "people: [{name: ann, groups: [a]}, {name: bob, groups: [a]}, {name: cat, groups: [a]}]\n\
         config: {api: {token: [{name: bob, token_file: own.token}, {name: laptop, token_file: cat.token}]}}",
    );
    let read = |file| serde_json::json!(data_entry(&objects, file).parse::<toml::Table>().expect("TOML"));
    let (config, policy) = (read("petrel.toml"), read("policy.toml"));
    let tokens = config["api"]["token"].as_array().expect("tokens").iter();
    let files: Vec<_> = tokens.filter_map(|token| token["token_file"].as_str()).collect();
    assert_eq!(files, ["own.token", "cat.token", "ann.token"]);
    let identities = [0, 1, 2].map(|index| policy["person"][index]["identities"].to_string());
    assert_eq!(identities, [r#"["console:ann","api:ann"]"#, r#"["console:bob"]"#, r#"["console:cat"]"#]);
}

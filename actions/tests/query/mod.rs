//! Tests queries to a practice cluster.

use crate::environment::Environment;
use actions::policy::Scope;
use actions::query::Answer;
use cluster::Permit;
use serde_json::json;

fn rows(answer: &Answer, columns: &[&str]) -> Vec<String> {
    let (header, rows) = answer.table.as_ref().unwrap_or_else(|| panic!("no table in {answer:?}"));
    let wanted: Vec<usize> = columns
        .iter()
        .map(|column| {
            header
                .iter()
                .position(|known| known == column)
                .unwrap_or_else(|| panic!("no column {column} in {header:?}"))
        })
        .collect();
    rows.iter()
        .map(|row| wanted.iter().map(|index| row[*index].as_str()).collect::<Vec<_>>().join(" "))
        .collect()
}

fn all(answer: &Answer) -> String {
    format!("{answer:?}")
}

#[test]
fn policy_sees_the_namespace_that_a_query_reads() {
    let scope = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let query = capacity::BUILT_IN.queries().find(|query| query.name() == words[0]).unwrap();
        query.scope(Some("shop"), &query.command().try_get_matches_from(&words).unwrap())
    };
    let (shop, payroll) = (Scope::of(Some("shop")), Scope::of(Some("payroll")));
    for (line, expected) in [
        ("describe deploy/x", &shop),
        ("events", &shop),
        ("events deploy/x", &shop),
        ("events node/n1", &Scope::Cluster),
        ("describe node/n1", &Scope::Cluster),
        ("get nodes", &Scope::Cluster),
        ("describe ns/payroll", &payroll),
        ("events ns/payroll", &payroll),
        ("get ns payroll", &payroll),
        ("get ns", &Scope::AllNamespaces),
    ] {
        assert_eq!(scope(line), *expected, "{line}");
    }
}

#[test]
fn policy_sees_a_list_of_events_as_the_query_events() {
    for (what, right) in
        [("ev", "events"), ("Events.events.k8s.io", "events"), ("event/x", "events"), ("pods", "get")]
    {
        let get = capacity::BUILT_IN.queries().find(|query| query.name() == "get").unwrap();
        let matches = get.command().try_get_matches_from(["get", what]).unwrap();
        assert_eq!(get.right(&matches), right, "{what}");
    }
}

#[tokio::test]
async fn get_shows_workloads_as_kubectl_does() {
    let environment = Environment::shop().await;
    let answer = environment.ask("get deployments", Some("shop")).await.unwrap();
    assert_eq!(answer.title, "deployments in practice/shop");
    assert_eq!(
        rows(&answer, &["NAME", "READY", "UP-TO-DATE", "AVAILABLE", "IMAGES"]),
        [
            "checkout 3/3 3 3 registry.example/checkout:1.41,registry.example/proxy:2.0",
            "web 2/2 2 2 registry.example/web:5"
        ]
    );
    assert_eq!(
        rows(&environment.ask("get deploy/checkout", Some("shop")).await.unwrap(), &["NAME", "READY"]),
        ["checkout 3/3"]
    );
    assert_eq!(
        rows(&environment.ask("get sts db", Some("shop")).await.unwrap(), &["NAME", "READY"]),
        ["db 2/2"]
    );
    assert_eq!(
        rows(
            &environment.ask("get pdb", Some("shop")).await.unwrap(),
            &["NAME", "MIN AVAILABLE", "ALLOWED DISRUPTIONS"]
        ),
        ["checkout-pdb 2 1", "db-pdb 2 0"]
    );
    assert_eq!(
        rows(&environment.ask("get cj", Some("shop")).await.unwrap(), &["NAME", "SCHEDULE", "SUSPEND"]),
        ["nightly-report 0 0 29 2 * False"]
    );
    assert_eq!(rows(&environment.ask("get nodes", Some("shop")).await.unwrap(), &["STATUS"]), ["Ready"; 3]);
}

#[tokio::test]
async fn events_says_if_it_has_read_only_a_part() {
    let environment = Environment::shop().await;
    let is_partial =
        async || all(&environment.ask("events", Some("shop")).await.unwrap()).contains("has read only");
    assert!(!is_partial().await);
    for number in 0..5_001 {
        let metadata = json!({"name": format!("noise-{number}"), "namespace": "shop"});
        let about = json!({"kind": "Pod", "name": "noise", "namespace": "shop"});
        environment.practice.apply(
            json!({"apiVersion": "v1", "kind": "Event", "metadata": metadata, "involvedObject": about}),
        );
    }
    assert!(is_partial().await);
}

#[tokio::test]
async fn get_pods_shows_status_and_restarts_and_takes_a_selector() {
    let environment = Environment::shop().await;
    let answer = environment.ask("get pods -l app=db", Some("shop")).await.unwrap();
    let found = rows(&answer, &["NAME", "READY", "STATUS", "RESTARTS"]);
    assert_eq!(found, ["db-0 1/1 Running 0", "db-1 1/1 Running 0"]);
    let everywhere = environment.ask("get pods -l app=db", None).await.unwrap();
    assert_eq!(rows(&everywhere, &["NAMESPACE", "NAME"]), ["shop db-0", "shop db-1"]);
    let empty = environment.ask("get pods -l app=nothing", Some("shop")).await.unwrap();
    assert_eq!(empty.text.as_deref(), Some("no pods here"));
}

#[tokio::test]
async fn invalid_selectors_and_names_are_refused_before_the_cluster_is_asked() {
    let environment = Environment::shop().await;
    for (line, words) in [
        ("get pods -l app=db&watch=1", "is not a valid label value"),
        ("get pods -l a=b=c", "is not a valid label value"),
        ("get deploy/../../secrets", "is not a valid name"),
        ("get pods ..", "is not a valid name"),
        ("get podz", "did you mean"),
        ("get pods/../x", "is not a valid name"),
        ("logs deploy/checkout --container app&previous=true", "the pod has no container"),
        ("describe secret/../x", "is not a valid name"),
        ("get events -l app=db", "events deploy/checkout"),
    ] {
        let error = environment.ask(line, Some("shop")).await.unwrap_err().to_string();
        assert!(error.contains(words), "{line}: {error}");
    }
}

#[tokio::test]
async fn secrets_show_name_type_and_age_only() {
    let environment = Environment::shop().await;
    let answers = [
        environment.ask("get secrets", Some("shop")).await.unwrap(),
        environment.ask("get secret/db-login", Some("shop")).await.unwrap(),
        environment.ask("describe secret/db-login", Some("shop")).await.unwrap(),
    ];
    assert_eq!(answers[0].table.as_ref().unwrap().0, ["NAME", "TYPE", "AGE"]);
    for answer in &answers {
        assert!(all(answer).contains("Opaque") && !all(answer).contains("aHVudGVyMg"), "{answer:?}");
    }
}

#[tokio::test]
async fn describe_shows_what_people_look_for_and_hides_secrets() {
    let environment = Environment::shop().await;
    let answer = environment.ask("describe deploy/checkout", Some("shop")).await.unwrap();
    let field = |name: &str| {
        let field = answer.fields.iter().find(|(label, _)| label == name);
        field.map(|(_, value)| value.as_str()).unwrap_or_else(|| panic!("no {name} in {:?}", answer.fields))
    };
    assert_eq!(field("Ready"), "3/3");
    assert!(field("Strategy").starts_with("RollingUpdate"), "{}", field("Strategy"));
    assert!(field("Condition Available").starts_with("True"));
    let code = answer.code.as_deref().unwrap();
    assert!(
        code.contains("registry.example/checkout:1.41")
            && code.contains("LOG_LEVEL")
            && code.contains("256Mi"),
        "{code}"
    );
    assert!(!all(&answer).contains("hunter2"), "{code}");
    assert_eq!(answer.table.as_ref().unwrap().1.len(), 3);

    let pod = environment.ask("describe pod/db-0", Some("shop")).await.unwrap();
    let status = ["Status", "Running (1/1 ready, 0 restarts)"].map(String::from).into();
    assert!(pod.fields.contains(&status), "{:?}", pod.fields);
    assert!(pod.fields.contains(&("Controlled by".into(), "StatefulSet db".into())), "{:?}", pod.fields);
}

#[tokio::test]
async fn the_logs_of_a_workload_name_the_chosen_pod() {
    let environment = Environment::shop().await;
    let answer = environment.ask("logs deploy/checkout --tail 5", Some("shop")).await.unwrap();
    let text = answer.text.as_deref().unwrap();
    let pods = environment.pods("checkout").await;
    assert!(pods.iter().any(|pod| text.contains(&format!("picked Pod {pod}, one of 3"))), "{text}");
    assert!(text.contains("container app of app, proxy"), "{text}");
    assert!(answer.code.as_deref().is_none_or(|log| log.lines().count() <= 5), "{answer:?}");
    let error =
        environment.ask("logs deploy/checkout --container nope", Some("shop")).await.unwrap_err().to_string();
    assert_eq!(error, "the pod has no container 'nope', only app, proxy");
    let error = environment.ask("logs deploy/checkout", None).await.unwrap_err().to_string();
    assert!(error.contains("add the namespace"), "{error}");
}

#[tokio::test]
async fn the_logs_of_all_pods_have_only_the_lines_that_match() {
    let environment = Environment::shop().await;
    let ask = async |options: &str| {
        environment.ask(&format!("logs deploy/checkout --all-pods {options}"), Some("shop")).await.unwrap()
    };
    let log = ask("--grep SERVICE=|nothing --tail 1").await.code.unwrap();
    assert_eq!(log.lines().count(), 3, "{log}");
    for pod in environment.pods("checkout").await {
        assert!(log.lines().any(|line| line.starts_with(&format!("[{pod}] ")) && line.contains("service=")));
    }
    let none = ask("--grep nothing").await;
    assert!(none.code.is_none() && none.text.as_deref().unwrap().contains("no line matches"), "{none:?}");
}

#[tokio::test]
async fn a_token_in_a_log_is_hidden() {
    let environment = Environment::shop().await;
    // The practice cluster writes the name of a container into its log.
    let token = ["xoxb", "123456789012", "123456789012", "abcdefghijklmnopqrstuvwx"].join("-");
    environment.practice.apply(json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "report", "namespace": "shop"},
        "spec": {"containers": [{"name": token, "image": "report:1"}]},
    }));
    environment.practice.settled().await;
    let log = environment.ask("logs pod/report", Some("shop")).await.unwrap().code.unwrap();
    assert!(log.contains("service=(hidden)") && !log.contains(&token), "{log}");
    let guess = environment.ask("logs pod/report --grep xoxb-1", Some("shop")).await.unwrap();
    assert_eq!(guess.code, None);
}

#[tokio::test]
async fn logs_since_a_time_omit_older_lines() {
    let environment = Environment::shop().await;
    let ago = |hours: i64| (jiff::Timestamp::now() - jiff::SignedDuration::from_hours(hours)).to_string();
    let state = json!({"terminated": {"startedAt": ago(2), "finishedAt": ago(1), "exitCode": 0}});
    // Without a scheduler, the pod gets no kubelet that would overwrite its status.
    environment.practice.apply(json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "report", "namespace": "shop"},
        "spec": {"schedulerName": "none", "containers": [{"name": "app", "image": "report:1"}]},
    }));
    let pod = model::ObjectRef::new("v1", "Pod", Some("shop"), "report");
    let status = json!({"status": {"containerStatuses": [{"name": "app", "state": state}]}});
    environment
        .cluster
        .patch_subresource(Permit::FOR_TESTS, &pod, "status", model::PatchKind::Merge, &status)
        .await
        .unwrap();
    let none = environment.ask("logs pod/report --since=5m", Some("shop")).await.unwrap();
    assert_eq!(none.text.as_deref(), Some("the container has written nothing in this period"));
    let some = environment.ask("logs pod/report --since 90m --tail 3", Some("shop")).await.unwrap();
    assert_eq!(some.text.as_deref(), Some("older lines are not shown; raise `--tail 3` to see more"));
    assert_eq!(some.code.unwrap().lines().count(), 3);
}

#[tokio::test]
async fn events_are_newest_last_and_about_the_object_and_its_pods() {
    let environment = Environment::shop().await;
    let event = |name: &str, at: &str, kind: &str, about: &str| {
        json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": name, "namespace": "shop"}, "type": "Warning", "reason": name, "message": format!("{name} with token=abc"),
            "involvedObject": {"kind": kind, "name": about, "namespace": "shop"}, "firstTimestamp": at, "lastTimestamp": at, "count": 3})
    };
    environment.practice.apply(event("second", "2999-01-01T00:02:00Z", "Pod", "db-0"));
    environment.practice.apply(event("first", "2999-01-01T00:01:00Z", "StatefulSet", "db"));
    environment.practice.apply(event("other", "2999-01-01T00:03:00Z", "Deployment", "web"));
    let answer = environment.ask("events sts/db", Some("shop")).await.unwrap();
    let shown = rows(&answer, &["REASON", "OBJECT", "MESSAGE"]);
    assert_eq!(
        shown[shown.len() - 2..],
        ["first statefulset/db first with token=(hidden)", "second pod/db-0 second with token=(hidden)"]
    );
    assert!(!all(&answer).contains("other"));
    assert!(
        rows(&environment.ask("events", Some("shop")).await.unwrap(), &["REASON"])
            .contains(&"other".to_string())
    );
}

/// With a full quota, no pod exists. Only events of the pod's owner explain why.
#[tokio::test]
async fn events_describe_and_evidence_say_why_a_pod_was_not_created() {
    let environment = Environment::shop().await;
    environment.practice.apply(json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "compute", "namespace": "shop"}, "spec": {"hard": {"pods": "0"}}}));
    let mut web = environment.object("Deployment", "web");
    web["spec"]["replicas"] = json!(3);
    environment.practice.apply(web);
    environment.practice.settled().await;
    let answer = environment.ask("events deploy/web", Some("shop")).await.unwrap();
    let refused = |row: &String| {
        row.starts_with("FailedCreate replicaset/web-") && row.contains("exceeded quota: compute")
    };
    assert!(rows(&answer, &["REASON", "OBJECT", "MESSAGE"]).iter().any(refused), "{answer:?}");
    let described = environment.ask("describe deploy/web", Some("shop")).await.unwrap().events.unwrap();
    let line = described.lines().find(|line| line.contains("FailedCreate")).expect("the event");
    assert!(line.contains("replicaset/web-") && line.contains("exceeded quota: compute"), "{line}");
    let evidence = cluster::evidence::gather(&environment.cluster, "shop", "deploy", "web", None).await;
    assert_eq!(evidence.reasons.len(), 1, "one line, however often it was tried: {evidence:?}");
    assert!(evidence.reasons[0].contains("exceeded quota: compute"), "{evidence:?}");

    // The CronJob owns the Job, and the events are about the Job and its pods.
    let cron = environment.object("CronJob", "nightly-report");
    let owner = json!({"apiVersion": "batch/v1", "kind": "CronJob", "name": "nightly-report", "uid": cron["metadata"]["uid"]});
    environment.practice.apply(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "by-hand", "namespace": "shop", "ownerReferences": [owner]}, "spec": cron["spec"]["jobTemplate"]["spec"]}));
    environment.practice.settled().await;
    let answer = environment.ask("events cj/nightly-report", Some("shop")).await.unwrap();
    // Kubernetes creates one event for each attempt.
    assert!(rows(&answer, &["REASON", "OBJECT"]).iter().all(|row| row == "FailedCreate job/by-hand"));
}

#[tokio::test]
async fn top_shows_use_of_pods_and_nodes() {
    let environment = Environment::shop().await;
    let pods = environment.ask("top pods -l app=db", Some("shop")).await.unwrap();
    let mut names = rows(&pods, &["NAME"]);
    names.sort();
    assert_eq!(names, ["db-0", "db-1"]);
    assert!(rows(&pods, &["CPU(cores)"]).iter().all(|cpu| cpu.ends_with('m')));
    let nodes = environment.ask("top nodes", None).await.unwrap();
    assert_eq!(rows(&nodes, &["NAME", "MEMORY(%)"]).len(), 3);
}

#[tokio::test]
async fn top_shows_each_container_with_its_limits() {
    let environment = Environment::shop().await;
    let limited = json!({"name": "app", "image": "report:1", "resources": {"limits": {"memory": "1Gi"}}});
    environment.practice.apply(json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "report", "namespace": "shop", "labels": {"app": "report"}},
        "spec": {"containers": [limited, {"name": "proxy", "image": "proxy:1"}]},
    }));
    environment.practice.settled().await;
    let answer = environment.ask("top pods -l app=report --containers", Some("shop")).await.unwrap();
    let mut found = rows(&answer, &["POD", "NAME", "CPU LIMIT", "MEMORY LIMIT"]);
    found.sort();
    assert!(found[0].starts_with("report app none 1Gi (") && found[0].ends_with("%)"), "{found:?}");
    assert_eq!(found[1..], ["report proxy none none"]);
}

#[tokio::test]
async fn nodes_are_found_by_their_room_among_a_thousand() {
    let environment = Environment::empty().await;
    let container = json!({"name": "app", "image": "shop/app:1", "resources": {"requests": {"cpu": "4"}}});
    environment.practice.apply(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "namespace": "default"},
        "spec": {"replicas": 1, "selector": {"matchLabels": {"app": "web"}},
            "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}}}}));
    environment.practice.settled().await;
    (4..=1_000).for_each(|index| drop(environment.practice.apply(simulator::node(index))));

    let busy = environment.ask("nodes-list --free-cpu <16", None).await.unwrap();
    let found = rows(&busy, &["NAME", "STATUS", "CPU FREE"]);
    assert!(found.len() == 1 && found[0].ends_with(" Ready 12 of 16"), "{found:?}");
    let name = found[0].split(' ').next().unwrap();
    assert!(busy.text.as_ref().unwrap().contains(&format!("`cordon node/{name} -c practice`")), "{busy:?}");
    assert!(busy.table.as_ref().unwrap().0.contains(&"CPU USED".to_string()), "{busy:?}");

    let linux = environment.ask("nodes-list -l kubernetes.io/os=linux --sort free-cpu", None).await.unwrap();
    let text = linux.text.as_ref().unwrap();
    assert!(
        text.starts_with("The first 50 of 1000 nodes.") && text.contains("node/kubernetes.io/os=linux"),
        "{text}"
    );
    assert!(!rows(&linux, &["NAME"]).contains(&name.to_string()), "the fullest node comes last");
}

#[tokio::test]
async fn custom_resources_are_found_by_their_short_name() {
    let environment = Environment::shop().await;
    let mut lamps = simulator::definition("toy.example/v1", "Lamp");
    lamps["spec"]["names"]["shortNames"] = json!(["lm"]);
    environment.practice.apply(lamps);
    environment.practice.settled().await;
    environment.practice.apply(json!({"apiVersion": "toy.example/v1", "kind": "Lamp", "metadata": {"name": "desk", "namespace": "shop"}, "spec": {}}));
    assert_eq!(rows(&environment.ask("get lm", Some("shop")).await.unwrap(), &["NAME"]), ["desk"]);
    assert_eq!(rows(&environment.ask("get lamps/desk", Some("shop")).await.unwrap(), &["NAME"]), ["desk"]);
    let error = environment.ask("get lampz", Some("shop")).await.unwrap_err().to_string();
    assert!(error.contains("is not a kind that practice has"), "{error}");
    for line in ["get all", "get deploy,svc"] {
        let error = environment.ask(line, Some("shop")).await.unwrap_err().to_string();
        assert!(error.contains("one kind at a time"), "{error}");
    }
}

#[tokio::test]
async fn get_shows_the_columns_that_a_custom_resource_defines() {
    let environment = Environment::shop().await;
    let column = |name: &str, kind: &str, path: &str, priority: i64| json!({"name": name, "type": kind, "jsonPath": path, "priority": priority});
    let columns = json!([
        column("Cluster", "string", r".metadata.labels.strimzi\.io/cluster", 0),
        column("Partitions", "integer", ".spec.partitions", 0),
        column("Ready", "string", r#".status.conditions[?(@.type=="Ready")].status"#, 0),
        column("Login", "string", ".spec.password", 0),
        column("Id", "string", ".status.topicId", 1),
    ]);
    let mut topics = simulator::definition("kafka.strimzi.io/v1", "KafkaTopic");
    topics["spec"]["names"]["shortNames"] = json!(["kt"]);
    topics["spec"]["versions"][0]["additionalPrinterColumns"] = columns;
    environment.practice.apply(topics);
    environment.practice.settled().await;
    environment.practice.apply(json!({"apiVersion": "kafka.strimzi.io/v1", "kind": "KafkaTopic", "metadata": {"name": "orders", "namespace": "shop", "labels": {"strimzi.io/cluster": "main"}},
        "spec": {"partitions": 12, "password": "hunter2"}, "status": {"topicId": "x", "conditions": [{"type": "Synced", "status": "False"}, {"type": "Ready", "status": "True"}]}}));
    for line in ["get kafkatopics", "get kt/orders", "get kafkatopics.kafka.strimzi.io"] {
        let (header, rows) = environment.ask(line, Some("shop")).await.unwrap().table.expect("a table");
        assert_eq!(header, ["NAME", "CLUSTER", "PARTITIONS", "READY", "LOGIN"], "{line}");
        assert_eq!(rows, [["orders", "main", "12", "True", "(hidden)"]], "{line}");
    }
}

#[tokio::test]
async fn get_works_for_every_kind_that_the_cluster_serves() {
    let environment = Environment::shop().await;
    environment.practice.apply(json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": {"name": "deployers", "namespace": "shop"}, "roleRef": {"kind": "Role", "name": "deploy"}}));
    let bindings = environment.ask("get rolebindings", Some("shop")).await.unwrap();
    assert_eq!(rows(&bindings, &["NAME", "ROLE"]), ["deployers Role/deploy"]);
    let error = environment.ask("get clusterroles", Some("shop")).await.unwrap_err().to_string();
    assert_eq!(error, "clusterroles do not belong to a namespace; use -A");
    // Measured usage needs the query `top`, which the policy can refuse (G13).
    for (line, namespace, why) in [
        ("get podmetrics", Some("shop"), "use `top`"),
        ("get pods.metrics.k8s.io", Some("shop"), "use `top`"),
        ("get nodemetrics", None, "use `top`"),
        ("describe podmetrics/db-0", Some("shop"), "is not a known kind"),
    ] {
        let error = environment.ask(line, namespace).await.unwrap_err().to_string();
        assert!(error.contains(why), "{line}: {error}");
    }
}

#[tokio::test]
async fn queries_change_nothing() {
    let environment = Environment::shop().await;
    for line in [
        "get pods",
        "get secrets",
        "describe deploy/checkout",
        "logs sts/db",
        "events",
        "top pods",
        "top nodes",
        "nodes-list",
    ] {
        environment.ask(line, Some("shop")).await.unwrap_or_else(|error| panic!("{line}: {error}"));
    }
    assert_eq!(environment.practice.audit(), []);
}

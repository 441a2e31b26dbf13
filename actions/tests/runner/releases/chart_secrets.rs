//! Tests that the dry run of a Helm chart reveals neither stored secrets nor objects from `lookup`.

use crate::runner::environment::{NAMESPACE, RunnerTask};
use crate::runner::releases::chart_sources::source;
use crate::runner::releases::charts::{SECRET, submit, upgrade};
use crate::runner::releases::release::{Helm, LEVEL};
use actions::catalogue::masked_plan;
use actions::query::QueryContext;
use base64::{Engine, prelude::BASE64_STANDARD};
use engine::gate::{Rejection, SubmitOutcome};
use model::RequestState;
use serde_json::{Value, json};

/// `SECRET` in base32, which masking does not recognise.
const ENCODED: &str = "ON3TA4TE";
/// A chart that keeps the password of the Secret `db`. Its error quotes that password.
const KEEPS_PASSWORD: &str = r#"
{{ $password := (lookup "v1" "Secret" "shop" "db").data.password }}
{{ if eq .Values.image "wrong" }}{{ fail (print "wrong image for " ($password | b64dec | b32enc)) }}{{ end }}
apiVersion: v1
kind: Secret
metadata: {name: copy}
data: {password: {{ $password }}}
"#;

/// Offers a template as the chart `repo/web`. The returned function sets the source's `lookup`.
async fn serve(helm: &Helm, runner: Option<&RunnerTask>, template: &str) -> impl Fn(bool) + use<> {
    let port = source(helm.package("1.0.0", template).await).await;
    let (config, mut registries) = (helm.env.config.clone(), vec![helm.env.gate().clusters]);
    registries.extend(runner.map(|runner| runner.clusters.clone()));
    move |lookup| {
        let source = format!("name = 'repo'\nurl = 'http://127.0.0.1:{port}/repo'\nlookup = {lookup}");
        let mut config = config.clone();
        config.helm.sources = vec![toml::from_str(&source).expect("a source")];
        for clusters in &registries {
            clusters.replace(vec![config.clone()]);
        }
    }
}

async fn request_install(helm: &Helm, values: &str) -> SubmitOutcome {
    let parameters = json!({"chart": "repo/web", "version": "1.0.0", "values": values});
    submit(&helm.env, "helm-install", "ann", parameters).await
}

async fn install(helm: &Helm, values: &str) {
    succeeds(helm, request_install(helm, values).await).await;
}

async fn succeeds(helm: &Helm, outcome: SubmitOutcome) {
    let SubmitOutcome::Request { request, .. } = outcome else { panic!("{outcome:?}") };
    helm.env.ends(request.id, RequestState::Succeeded).await;
}

fn refused(outcome: SubmitOutcome) -> String {
    let SubmitOutcome::Rejected(Rejection::NoPlan(why)) = outcome else { panic!("{outcome:?}") };
    why
}

fn set_password(helm: &Helm, password: &str) {
    let metadata = json!({"name": "db", "namespace": NAMESPACE});
    let data = json!({"password": BASE64_STANDARD.encode(password)});
    helm.env
        .practice
        .apply(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data}));
}

fn level(helm: &Helm) -> Value {
    helm.env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "level").expect("it")["data"]["LEVEL"].clone()
}

#[tokio::test]
async fn templates_of_the_requester_get_no_stored_secrets() {
    let Some(helm) = Helm::new("charts_templates").await else { return };
    let runner = helm.env.runner("w1").await;
    let trusted = LEVEL.replace("info", "{{ tpl (toString .Values.image) . | quote }}")
        + r#"{{ if eq (toString .Values.replicas) "many" }}{{ fail "too many" }}{{ end }}"#;
    let allow = serve(&helm, Some(&runner), &trusted).await;
    allow(false);
    install(&helm, &format!("db: {{password: {SECRET}}}")).await;

    let steal = "{{ fail (.Values.db.password | b32enc) }}";
    let uploaded = helm.upload("1.0.1", steal).await;
    let refusal = async |chart: &str, values: &str| refused(upgrade(&helm.env, chart, values).await);
    let escaped = format!("image: \"{}\"", steal.replace('{', "\\x7b"));
    for (chart, values) in [(uploaded.as_str(), ""), (&uploaded, "db: {}"), ("repo/web", &escaped)] {
        let why = refusal(chart, values).await;
        assert!(why.ends_with("write these values below the command again: db.password"), "{why}");
    }
    // `MFRGG===` is `abc` in base32.
    assert!(refusal(&uploaded, "db: {password: abc}").await.contains("MFRGG==="));
    // Helm treats the keys `'1'` and `1` as equal and picks one at random. Repeat the upgrade to
    // check that the template in `'1'` never bypasses Petrel's check. `replicas: many` makes each
    // upgrade fail.
    let trap = format!("image: {{'1': '{steal}', 1: plain}}\nreplicas: many");
    for _ in 0..12 {
        let why = refusal("repo/web", &trap).await;
        assert!(!why.contains("ON3TA4TE"), "the secret in base32: {why}");
    }
    allow(true);
    // Bitnami's charts parse such a text as YAML, and then execute the result as a template.
    for values in [&escaped, r#"image: 'a: "\x7b\x7b 1 }}"'"#] {
        assert!(refusal("repo/web", values).await.contains("because this chart may read Secrets"));
    }
    succeeds(&helm, upgrade(&helm.env, "repo/web", "image: debug").await).await;

    // A template in the stored values of a release is refused too, once charts may read the
    // cluster.
    allow(false);
    let stored = upgrade(&helm.env, "repo/web", "{image: '{{ 1 }}', db: {password: abc}}").await;
    succeeds(&helm, stored).await;
    allow(true);
    assert!(refusal("repo/web", "replicas: 2").await.contains("the release has a value with {{"));
    succeeds(&helm, upgrade(&helm.env, "repo/web", "image: plain").await).await;
}

#[tokio::test]
async fn an_error_of_a_chart_quotes_no_stored_secret() {
    let Some(helm) = Helm::new("chart_secrets_error").await else { return };
    let runner = helm.env.runner("w1").await;
    let checks = r#"{{ $secret := b32enc .Values.password }}
        {{- if eq .Values.image "wrong" }}{{ fail (print "wrong image for " $secret) }}{{ end }}
        {{- if and (eq .Values.image "old") (hasPrefix "ON3" $secret) }}{{ fail $secret }}{{ end }}"#;
    serve(&helm, Some(&runner), &format!("{LEVEL}{checks}")).await(false);
    install(&helm, &format!("password: {SECRET}")).await;
    for (image, expected) in [
        ("wrong", "wrong image for"),
        ("old", "fails only with the real secrets"),
        ("'? x'", "image must be one word"),
    ] {
        let why = refused(upgrade(&helm.env, "repo/web", &format!("image: {image}")).await);
        assert!(why.contains(expected) && !why.contains(ENCODED), "{why}");
    }
}

#[tokio::test]
async fn a_requester_cannot_uncover_a_stored_secret_in_an_error_of_the_cluster() {
    let Some(helm) = Helm::new("chart_secrets_overlap").await else { return };
    let runner = helm.env.runner("w1").await;
    let text = json!({"type": "string", "pattern": "^[^X]*$"});
    let spec = json!({"type": "object", "properties": {"login": text, "token": text}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    helm.env.practice.apply(json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "apps.example.org"},
        "spec": {
            "group": "example.org", "scope": "Namespaced", "names": {"plural": "apps", "kind": "App"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    }));
    let app = r#"
apiVersion: example.org/v1
kind: App
metadata: {name: web}
spec: {login: "app:{{ .Values.password }}@{{ .Values.image }}", token: "{{ .Values.token }}"}
"#;
    serve(&helm, Some(&runner), app).await(false);
    install(&helm, "{password: sw0rdfish, image: db}").await;
    for guess in ["h@db-1", "i@db-1", "app:sw", "app:no"] {
        let values = format!("{{image: db-1/X, token: '{guess}'}}");
        let why = refused(upgrade(&helm.env, "repo/web", &values).await);
        assert!(why.contains(r#""app:(hidden)@db-1/X""#), "{guess}: {why}");
    }
}

#[tokio::test]
async fn a_chart_gets_no_values_of_a_revision_that_petrel_has_not_checked() {
    let Some(helm) = Helm::new("chart_secrets_labels").await else { return };
    let runner = helm.env.runner("w1").await;
    serve(&helm, Some(&runner), LEVEL).await(false);
    install(&helm, "").await;
    succeeds(&helm, upgrade(&helm.env, "repo/web", &format!("password: {SECRET}")).await).await;
    // Petrel follows the labels, but `helm` follows the status inside the newest revision.
    for (number, status) in [(1, "deployed"), (2, "failed")] {
        let name = format!("sh.helm.release.v1.web.v{number}");
        let mut secret = helm.env.practice.get("v1", "Secret", Some(NAMESPACE), &name).expect("a revision");
        secret["metadata"]["labels"]["status"] = status.into();
        helm.env.practice.apply(secret);
    }
    let steal = helm.upload("2.0.0", "{{ fail (b32enc .Values.password) }}").await;
    let why = refused(upgrade(&helm.env, &steal, "").await);
    assert!(
        why.contains("the labels of Secret sh.helm.release.v1.web.v2 differ") && !why.contains(ENCODED),
        "{why}"
    );
}

#[tokio::test]
async fn a_null_cannot_hide_a_template_from_the_checks() {
    let Some(helm) = Helm::new("chart_secrets_null").await else { return };
    let runner = helm.env.runner("w1").await;
    serve(&helm, Some(&runner), &LEVEL.replace("info", "{{ tpl (toJson .Values.list) . | quote }}")).await(
        false,
    );
    install(&helm, &format!("password: {SECRET}")).await;
    let set = json!({"list[00]": "x{{ b32enc .Values.password }}", "list[0]": "null"});
    let why =
        refused(submit(&helm.env, "helm-upgrade", "ann", json!({"chart": "repo/web", "set": set})).await);
    assert!(why.contains("list must be one word"), "{why}");
}

#[tokio::test]
async fn an_upgrade_keeps_changes_and_removes_values_as_helm_does() {
    let Some(helm) = Helm::new("chart_secrets_merge").await else { return };
    let runner = helm.env.runner("w1").await;
    let all = r#""{{ .Values.image }} {{ .Values.db.host }} {{ .Values.db.build }}""#;
    serve(&helm, Some(&runner), &LEVEL.replace("info", all)).await(false);
    install(&helm, "{image: own, db: {host: db, build: 1}}").await;
    helm.succeeds("helm-upgrade web repo/web --set image=null,db.build=20270104").await;
    assert_eq!(level(&helm), "shop/app:1 db 20270104");
}

#[tokio::test]
async fn lookup_reads_only_the_namespace_of_the_release_and_single_objects_without_one() {
    let Some(helm) = Helm::new("chart_secrets_scope").await else { return };
    let found = r#"{{ len (lookup "v1" .Values.kind .Values.namespace .Values.name) | quote }}"#;
    serve(&helm, None, &LEVEL.replace("info", found)).await(true);
    for (kind, namespace, name, refusal) in [
        ("Secret", "vault", "root", Some("reads another namespace")),
        ("ConfigMap", "vault", "", Some("reads another namespace")),
        ("Secret", "", "", Some("list objects only in the namespace")),
        ("Pod", "", "", Some("list objects only in the namespace")),
        ("Secret", NAMESPACE, "db", None),
        ("Node", "", "node-1", None),
    ] {
        let values = json!({"kind": kind, "namespace": namespace, "name": name}).to_string();
        let outcome = request_install(&helm, &values).await;
        match refusal {
            Some(expected) => assert!(refused(outcome).contains(expected), "{values}"),
            None => assert!(matches!(outcome, SubmitOutcome::Request { .. }), "{outcome:?}"),
        }
    }
}

#[tokio::test]
async fn values_cannot_uncover_an_object_from_lookup() {
    let Some(helm) = Helm::new("chart_secrets_lookup").await else { return };
    set_password(&helm, SECRET);
    serve(&helm, None, KEEPS_PASSWORD).await(true);
    for (image, expected) in [("wrong", "wrong image for"), ("'? x'", "image must be one word")] {
        let why = refused(request_install(&helm, &format!("image: {image}")).await);
        assert!(why.contains(expected) && !why.contains(ENCODED), "{why}");
    }
}

#[tokio::test]
async fn a_chart_that_fails_without_lookup_names_the_setting() {
    let Some(helm) = Helm::new("chart_secrets_setting").await else { return };
    set_password(&helm, SECRET);
    let demands = r#"{{ if not (lookup "v1" "Secret" "shop" "db") }}{{ fail "no password" }}{{ end }}"#;
    serve(&helm, None, demands).await(false);
    let why = refused(request_install(&helm, "").await);
    assert!(why.contains("lookup = true") && why.ends_with("no password"), "{why}");
}

#[tokio::test]
async fn a_refusal_names_the_stored_secrets_and_advice_that_works() {
    let Some(helm) = Helm::new("chart_secrets_names").await else { return };
    let runner = helm.env.runner("w1").await;
    let allow = serve(&helm, Some(&runner), LEVEL).await;
    allow(false);
    install(&helm, "postgresql: {password: postgresql}").await;
    for lookup in [false, true] {
        allow(lookup);
        let why = refused(upgrade(&helm.env, "repo/web", "image: 25%").await);
        assert!(why.ends_with("again: postgresql.password") && why.contains("plain Helm") == lookup, "{why}");
    }
}

#[tokio::test]
async fn an_approved_chart_does_not_bring_back_a_replaced_password() {
    let Some(helm) = Helm::new("chart_secrets_rotated").await else { return };
    set_password(&helm, SECRET);
    serve(&helm, None, KEEPS_PASSWORD).await(true);
    let id = helm.env.ask("helm-install web repo/web --version 1.0.0").await;
    set_password(&helm, "a-new-one");
    // The runner starts with the chart source that the gate has.
    let mut parts = helm.env.parts();
    parts.configs[0].helm = helm.env.cluster().helm().clone();
    let _runner = parts.runner("w1", std::time::Duration::from_secs(5)).await;
    let note = helm.env.ends(id, RequestState::Failed).await;
    assert!(note.contains("secrets/db has changed since the chart read it"), "{note}");
    install(&helm, "").await;
}

#[tokio::test]
async fn views_and_plans_hide_the_copies_of_what_a_chart_writes_into_a_secret() {
    const COPIES: &str = r#"
{{ $generated := printf "made-%s" (randAlphaNum 12) }}
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: app
        image: shop/app:1
        env: [{name: LOGIN, value: {{ .Values.login }} }, {name: SALT, value: {{ $generated }} }, {name: MODE, value: verbose}]
---
apiVersion: v1
kind: Secret
metadata: {name: web}
stringData: {dsn: "app/{{ .Values.login }}@db", salt: {{ $generated }} }
"#;
    let Some(helm) = Helm::new("charts_copies").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", COPIES).await;
    helm.succeeds(&format!("helm-install web {chart} --set login=correcthorse")).await;
    let query = capacity::BUILT_IN.queries().find(|query| query.name() == "describe").expect("the query");
    let cluster = helm.env.cluster();
    for target in ["deploy/web".to_string(), format!("pod/{}", helm.env.pod("web").await)] {
        let matches = query.command().get_matches_from(["describe", target.as_str()]);
        let context =
            QueryContext { cluster: &cluster, namespace: Some(NAMESPACE), matches: &matches, ledger: None };
        let shown = query.answer(context).await.expect("an answer").code.expect("the containers");
        assert!(
            shown.contains("verbose") && !shown.contains("correcthorse") && !shown.contains("made-"),
            "{shown}"
        );
    }
    helm.succeeds(&format!("helm-upgrade web {chart} --set login=batterystaple")).await;
    let plan =
        helm.env.plan_at("rollback deploy/web --to 1", jiff::Timestamp::now()).await.1.expect("a plan");
    let shown = json!(masked_plan(&plan, &model::examples::test_keys()).plan).to_string();
    assert!(!["correcthorse", "batterystaple", "made-"].iter().any(|one| shown.contains(one)), "{shown}");
}

use super::*;
use serde_json::json;

fn checkout() -> ObjectRef {
    ObjectRef::new("apps/v1", "Deployment", Some("shop"), "checkout")
}

fn change(path: &str, old: Value, new: Value) -> ManifestChange {
    ManifestChange { path: path.split('/').map(String::from).collect(), old, new }
}

fn replicas(new: u32) -> ManifestChange {
    change("spec/replicas", json!(3), new.into())
}

fn image(new: &str) -> ManifestChange {
    change("spec/template/spec/containers/app/image", json!("example/app:1.42"), new.into())
}

const MANIFEST: &str = r#"# The shop.
kind: Service
metadata: {name: checkout}
---
kind: Deployment
metadata:
  name: checkout   # keep
spec:
  replicas: 3  # for the sale
  template:
    spec:
      containers:
        - image: 'example/app:1.42'
          name: app
        - {name: proxy, image: "envoy:1"}
"#;

fn edited(
    files: &[(&str, &str)],
    changes: &[ManifestChange],
    values: &[(&str, &str)],
) -> Result<String, String> {
    let file = |(path, text): &(&str, &str)| ManifestFile { path: (*path).into(), text: (*text).into() };
    let values = values.iter().map(|(from, to)| (from.to_string(), to.to_string())).collect();
    let edited = edit(files.iter().map(file).collect(), &checkout(), changes, &values);
    let edited = edited.map_err(|error| error.to_string())?;
    Ok(edited.into_iter().map(|file| format!("{}\n{}", file.path, file.text)).collect())
}

#[test]
fn a_variable_is_not_replaced_by_the_value_of_one_cluster() {
    let manifest = MANIFEST.replace("replicas: 3", "replicas: ${replicas}").replace("1.42", "${tag}");
    for change in [replicas(6), image("example/app:1.43")] {
        let error = edited(&[("a.yaml", &manifest)], &[change], &[]).unwrap_err();
        assert!(error.starts_with("a.yaml takes this value from a variable"), "{error}");
    }
}

#[test]
fn a_value_that_an_alias_repeats_is_not_changed() {
    let head = "kind: Deployment\nmetadata: {name: checkout}\n";
    for (rest, is_shared) in [
        ("spec:\n  replicas: &count 3\n  minReadySeconds: *count\n", true),
        ("spec: &spec\n  replicas: 3\nother:\n  <<: *spec\n", true),
        ("spec: &spec\n  paused: false\nother: *spec\n", true),
        ("spec:\n  replicas: &unused 3\n", false),
        ("spec:\n  selector: &labels\n    app: a\n  replicas: 3\n  template: *labels\n", false),
        ("spec:\n  selector: &labels\n    app: a\n  template: *labels\n", false),
    ] {
        let manifest = format!("{head}{rest}");
        match edited(&[("a.yaml", &manifest)], &[replicas(6)], &[]) {
            Ok(after) => assert!(!is_shared && after.contains(" 6\n"), "{after}"),
            Err(error) => assert!(is_shared && error.contains("YAML anchor"), "{rest}: {error}"),
        }
    }
}

#[test]
fn only_the_values_of_a_manifest_change() {
    let after = edited(&[("a/shop.yaml", MANIFEST)], &[replicas(6), image("example/app:1.43")], &[]);
    let expected = MANIFEST.replace("replicas: 3 ", "replicas: 6 ").replace("1.42", "1.43");
    assert_eq!(after, Ok(format!("a/shop.yaml\n{expected}")));
    assert!(edited(&[("a.yaml", MANIFEST)], &[replicas(3)], &[]).unwrap_err().contains("already"));
    let without = MANIFEST.replace("  replicas: 3  # for the sale\n", "");
    let resource = |name: &str, new: &str| {
        change(&format!("spec/template/spec/containers/app/resources/limits/{name}"), Value::Null, json!(new))
    };
    let changes = [replicas(6), resource("cpu", "2"), resource("memory", "1Gi")];
    let after = edited(&[("a.yaml", &without)], &changes, &[]).unwrap();
    let expected = without.replace("  template:", "  replicas: 6\n  template:").replace(
        "          name: app",
        r#"          resources:
            limits:
              cpu: "2"
              memory: 1Gi
          name: app"#,
    );
    assert_eq!(after, format!("a.yaml\n{expected}"));
    let elsewhere = MANIFEST.replace("  name: checkout ", "  namespace: test\n  name: checkout ");
    let missing = edited(&[("a.yaml", &elsewhere)], &[replicas(6)], &[]);
    assert_eq!(missing.unwrap_err(), "no manifest sets spec.replicas of Deployment checkout");
    let twice = edited(&[("a.yaml", MANIFEST), ("b.yaml", MANIFEST)], &[replicas(6)], &[]);
    assert!(twice.unwrap_err().ends_with("a.yaml, b.yaml"));
}

#[test]
fn a_missing_list_is_not_added_as_a_map() {
    let variable = change("spec/template/spec/containers/app/env/A/value", Value::Null, json!("1"));
    let refused = edited(&[("a.yaml", MANIFEST)], &[variable], &[]).unwrap_err();
    assert!(refused.starts_with("no manifest sets"), "{refused}");
}

#[test]
fn a_manifest_can_leave_the_replicas_to_an_autoscaler() {
    let changes = [change("spec/replicas", Value::Null, Value::Null)];
    let without = MANIFEST.replace("  replicas: 3  # for the sale\n", "");
    assert_eq!(edited(&[("a.yaml", MANIFEST)], &changes, &[]), Ok(format!("a.yaml\n{without}")));
    assert!(edited(&[("a.yaml", &without)], &changes, &[]).unwrap_err().starts_with("no manifest sets"));
    let inline = "kind: Deployment\nmetadata: {name: checkout}\nspec: {replicas: 3}\n";
    assert!(edited(&[("a.yaml", inline)], &changes, &[]).unwrap_err().ends_with("by hand"));
}

#[test]
fn removing_a_field_is_refused_unless_the_manifest_lacks_it() {
    let manifest =
        MANIFEST.replace("  template:", "  strategy:\n    rollingUpdate: {maxSurge: 1}\n  template:");
    let changes = [replicas(6), change("spec/strategy/rollingUpdate", Value::Null, Value::Null)];
    let refused = edited(&[("a.yaml", &manifest)], &changes, &[]).unwrap_err();
    assert!(refused.starts_with("remove spec.strategy.rollingUpdate"), "{refused}");
    assert!(edited(&[("a.yaml", MANIFEST)], &changes, &[]).is_ok());
}

#[test]
fn a_repository_in_helm_values_must_match_whole_segments() {
    let files = [("values.yaml", "image:\n  repository: app\n  tag: v1\n")];
    let upgrade = |repository: &str| {
        let [old, new] = ["v1", "v2"].map(|tag| json!(format!("{repository}:{tag}")));
        let changes = [change("spec/template/spec/containers/app/image", old, new)];
        edited(&files, &changes, &[("checkout.image", "image.tag")])
    };
    assert!(upgrade("example/app").unwrap().contains("tag: v2"));
    assert!(upgrade("example/my-app").unwrap_err().contains("by hand"));
}

#[test]
fn a_kustomization_overrides_the_manifests() {
    let own = "images:\n- name: example/app\n  newTag: \"1.42\"\nreplicas:\n- {name: checkout, count: 3}\n";
    let files = [("shop/base.yaml", MANIFEST), ("shop/kustomization.yaml", own)];
    let after = edited(&files, &[replicas(6), image("example/app:1.50")], &[]);
    let expected = own.replace("1.42", "1.50").replace("count: 3", "count: 6");
    assert_eq!(after, Ok(format!("shop/kustomization.yaml\n{expected}")));
    assert!(edited(&files, &[image("other/app:1")], &[]).unwrap_err().contains("by hand"));
    let [test, shop] = ["test", "shop"].map(|namespace| format!("namespace: {namespace}\n{own}"));
    let files = [("base.yaml", MANIFEST), ("a/kustomization.yaml", &test), ("b/kustomization.yaml", &shop)];
    for change in [[replicas(6)], [image("example/app:1.50")]] {
        let after = edited(&files, &change, &[]).unwrap();
        assert!(after.starts_with("b/kustomization.yaml") && !after.contains("a/kustomization"), "{after}");
        assert!(edited(&files[..2], &change, &[]).unwrap_err().contains("for another namespace"));
    }
}

#[test]
fn an_image_that_a_kustomization_would_render_differently_is_refused() {
    let edit = |entry: &str, new: &str| {
        let own = format!("images:\n- {{name: example/app, {entry}}}\n");
        edited(&[("kustomization.yaml", &own)], &[image(new)], &[])
    };
    for (entry, new) in [
        ("newTag: '1.42', digest: 'sha256:ab'", "example/app:2"),
        ("newTag: '1.42'", "example/app:2@sha256:ab"),
        ("newName: example/app", "other/app:2"),
    ] {
        assert!(edit(entry, new).unwrap_err().contains("by hand"), "{entry}");
    }
    assert!(edit("newName: example/app", "other/app:1.42").unwrap().contains("newName: other/app"));
}

#[test]
fn a_helm_value_sets_only_one_field_of_one_container() {
    let files = [("values.yaml", "limit: 512Mi")];
    let memory = |container: &str, kind: &str, new: &str| {
        let path = format!("spec/template/spec/containers/{container}/resources/{kind}/memory");
        change(&path, json!("512Mi"), json!(new))
    };
    let limit = ("checkout.app.resources.limits.memory", "limit");
    let after = edited(&files, &[memory("app", "limits", "2Gi")], &[limit]);
    assert_eq!(after.as_deref(), Ok("values.yaml\nlimit: 2Gi"));
    for other in [memory("app", "requests", "1Gi"), memory("proxy", "limits", "1Gi")] {
        assert!(edited(&files, &[other], &[limit]).unwrap_err().starts_with("no manifest sets"));
    }
    let both = [memory("app", "limits", "2Gi"), memory("app", "requests", "1Gi")];
    let refused = edited(&files, &both, &[limit, ("checkout.app.resources.requests.memory", "limit")]);
    assert!(refused.unwrap_err().contains("sets several changed fields"));
}

#[test]
fn values_of_a_chart_have_names_of_their_own() {
    let own = "checkout:\n  count: 3\n  image:\n    repository: example/app\n    tag: 1.42\n";
    let names = [("checkout.replicas", "checkout.count"), ("checkout.image", "checkout.image.tag")];
    let after = edited(&[("values.yaml", own)], &[replicas(6), image("example/app:1.50")], &names);
    let expected = own.replace("count: 3", "count: 6").replace("tag: 1.42", "tag: \"1.50\"");
    assert_eq!(after, Ok(format!("values.yaml\n{expected}")), "without quotes, the tag would be 1.5");
    let sidecar =
        |old: &str| change("spec/template/spec/containers/proxy/image", json!(old), json!("envoy:1.31"));
    for wrong in
        [sidecar("envoy:1.30"), sidecar("envoy:1.42"), image("other/app:2"), image("example/app@sha256:ab")]
    {
        let refused = edited(&[("values.yaml", own)], &[wrong], &names).unwrap_err();
        assert!(refused.contains("by hand"), "{refused}");
    }
    let (whole, names) = ([("values.yaml", "image: example/app:1.42\n")], [("checkout.image", "image")]);
    let after = edited(&whole, &[image("other/app:2")], &names);
    assert_eq!(after.as_deref(), Ok("values.yaml\nimage: other/app:2\n"));
    assert!(edited(&whole, &[sidecar("envoy:1.30")], &names).unwrap_err().contains("by hand"));
}

#[test]
fn no_field_is_added_to_a_map_that_inherits_fields() {
    let manifest =
        "kind: Deployment\nmetadata: &common {name: checkout}\nspec:\n  <<: *common\n  paused: false\n";
    assert!(edited(&[("a.yaml", manifest)], &[replicas(6)], &[]).is_err());
    assert!(edited(&[("a.yaml", &manifest.replace("<<", "other"))], &[replicas(6)], &[]).is_ok());
}

#[test]
fn the_target_of_a_metric_is_found_by_its_resource_in_any_order() {
    let metric = |name: &str, percent: u32| {
        format!(
            "    - type: Resource\n      resource: {{name: {name}, target: {{averageUtilization: {percent}}}}}\n"
        )
    };
    let text = |cpu: u32| {
        let metrics = metric("memory", 80) + &metric("cpu", cpu);
        format!("kind: HorizontalPodAutoscaler\nmetadata: {{name: checkout}}\nspec:\n  metrics:\n{metrics}")
    };
    let hpa = ObjectRef::new("autoscaling/v2", "HorizontalPodAutoscaler", Some("shop"), "checkout");
    let target = change("spec/metrics/cpu/resource/target/averageUtilization", json!(80), json!(65));
    let files = vec![ManifestFile { path: "hpa.yaml".into(), text: text(80) }];
    assert_eq!(edit(files, &hpa, &[target], &BTreeMap::new()).unwrap()[0].text, text(65));
}

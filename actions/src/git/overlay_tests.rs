use super::*;

const ENTRY: &str = "- path: checkout-patch.yaml\n  target:\n    kind: Deployment\n    name: checkout\n";

fn checkout() -> ObjectRef {
    ObjectRef::new("apps/v1", "Deployment", Some("shop"), "checkout")
}

fn file(path: &str, text: &str) -> ManifestFile {
    ManifestFile { path: path.into(), text: text.into() }
}

fn change(path: &str, new: Value) -> ManifestChange {
    ManifestChange { path: path.split('/').map(String::from).collect(), old: json!("app:1"), new }
}

#[test]
fn a_patch_is_added_to_the_end_of_the_list() {
    let indented: String = ENTRY.lines().map(|line| format!("  {line}\n")).collect();
    for (before, after) in [
        ("resources:\n- ../base", Some(format!("resources:\n- ../base\npatches:\n{ENTRY}"))),
        ("resources:\n  - ../base\n", Some(format!("resources:\n  - ../base\npatches:\n{indented}"))),
        (
            "patches:\n  - patch: |\n      - op: add\n\n# Where.\nnamespace: shop\n",
            Some(format!("patches:\n  - patch: |\n      - op: add\n{indented}\n# Where.\nnamespace: shop\n")),
        ),
        (
            "patches:\r\n- path: a.yaml\r\n",
            Some(format!("patches:\n- path: a.yaml\n{ENTRY}").replace('\n', "\r\n")),
        ),
        ("patches: [{path: a.yaml}]\n", None),
    ] {
        assert_eq!(with_patch(before, "checkout-patch.yaml", &checkout()), after, "{before}");
    }
}

#[test]
fn a_patch_merges_containers_by_name_and_replaces_no_list() {
    let limits = "spec/template/spec/containers/app/resources/limits";
    let [cpu, memory] =
        [("cpu", "2"), ("memory", "1Gi")].map(|(name, new)| change(&format!("{limits}/{name}"), json!(new)));
    let expected = json!([{"name": "app", "resources": {"limits": {"cpu": "2", "memory": "1Gi"}}}]);
    assert_eq!(
        patch(&checkout(), &[&cpu, &memory]).unwrap()["spec"]["template"]["spec"]["containers"],
        expected
    );
    let rollout = ObjectRef::new("argoproj.io/v1alpha1", "Rollout", Some("shop"), "checkout");
    assert_eq!(patch(&rollout, &[&cpu]), None);
    let port = change("spec/template/spec/containers/app/ports/http/containerPort", json!(80));
    assert_eq!(patch(&checkout(), &[&port]), None);
}

#[test]
fn only_the_values_that_the_overlay_lacks_get_a_patch() {
    let overlay =
        file("prod/kustomization.yaml", "resources: [../base]\nreplicas:\n- {name: checkout, count: 3}\n");
    let files = [overlay.clone(), file("prod/checkout-patch.yaml", "kind: Service\n")];
    let changes = [
        change("spec/replicas", json!(6)),
        change("spec/template/spec/containers/app/image", json!("app:2")),
    ];
    let changed = set_in_overlay(&files, &overlay, &checkout(), &changes).unwrap();
    let [kustomization, patch] = changed.as_slice() else { panic!("two files") };
    assert!(
        kustomization.text.contains("count: 6") && kustomization.text.contains("path: checkout-patch-2.yaml")
    );
    assert_eq!(patch.path, "prod/checkout-patch-2.yaml");
    assert!(patch.text.contains("app:2") && !patch.text.contains("replicas"), "{}", patch.text);

    let next = [change("spec/template/spec/containers/app/image", json!("app:3"))];
    let edited = manifest::edit(changed.clone(), &checkout(), &next, &BTreeMap::new()).unwrap();
    assert_eq!(edited[0].text, patch.text.replace("app:2", "app:3"), "the next change edits the patch");
}

#[test]
fn an_overlay_can_rename_the_object_and_replace_its_namespace() {
    let live = ObjectRef { name: "eu-checkout".into(), ..checkout() };
    let base = file("base/a.yaml", "kind: Deployment\nmetadata: {name: checkout, namespace: default}\n");
    let is_from_base = |text: &str| {
        before_overlay(&file("eu/kustomization.yaml", text), &live)
            .is_some_and(|object| has_manifest(&base, &object))
    };
    assert!(is_from_base("namePrefix: eu-\nnamespace: shop\n"));
    for other in ["namePrefix: eu-\n", "namespace: shop\n", "namePrefix: eu-\nnamespace: test\n"] {
        assert!(!is_from_base(other), "{other}");
    }
}

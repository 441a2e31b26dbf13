use super::*;
use model::PatchKind::{self, Apply, Json, Merge, Strategic};
use model::examples::{self, test_keys};
use serde_json::json;

fn patch(kind: PatchKind, body: Value) -> Step {
    Step::Patch { object: examples::object("checkout"), kind, body }
}

fn containers(list: Value) -> Value {
    json!({"spec": {"template": {"spec": {"containers": list}}}})
}

fn app(mut fields: Value) -> Value {
    fields["name"] = "app".into();
    containers(json!([fields]))
}

fn checkout() -> Value {
    let mut object = app(json!({"image": "app:1", "env": [{"name": "A", "value": "1"}]}));
    object["metadata"] = json!({"uid": "u1", "managedFields": []});
    object["spec"]["replicas"] = 2.into();
    object
}

fn edited(object: &Value, change: Value) -> Value {
    patched(&patch(Strategic, change), object)
}

/// Records that `manager` owns `fields`, which have the format `fieldsV1`.
fn owned(mut object: Value, manager: &str, subresource: Option<&str>, fields: Value) -> Value {
    let entry =
        json!({"manager": manager, "subresource": subresource, "time": examples::NOW, "fieldsV1": fields});
    object["metadata"]["managedFields"] = json!([entry]);
    object
}

fn with_image_of(manager: &str, object: Value) -> Value {
    let containers = json!({"f:containers": {r#"k:{"name":"app"}"#: {"f:image": {}}}});
    owned(object, manager, None, json!({"f:spec": {"f:template": {"f:spec": containers}}}))
}

fn scaled_by(manager: &str, object: &Value) -> Value {
    let object = edited(object, json!({"spec": {"replicas": 9}}));
    owned(object, manager, Some("scale"), json!({"f:spec": {"f:replicas": {}}}))
}

/// Returns the footprint of these patches of `before`, and the object after them.
fn written(before: &Value, patches: &[Value]) -> (Footprint, Value) {
    patches.iter().fold((Footprint::new("r"), before.clone()), |(footprint, before), body| {
        let after = edited(&before, body.clone());
        (footprint.with_write(&test_keys(), &patch(Strategic, body.clone()), Some(&before), &after), after)
    })
}

fn words(comparison: Comparison) -> String {
    match comparison {
        Comparison::Foreign(foreign) => format!("{foreign}, remains: {}", foreign.may_remain),
        other => format!("{other:?}"),
    }
    .replace("spec.template.spec.containers.", "")
}

fn compared(footprint: &Footprint, live: &Value) -> String {
    words(footprint.compare(&test_keys(), Some(live)))
}

#[test]
fn only_the_written_fields_count() {
    let limit = |cpu: Value| json!({"limits": {"cpu": cpu}});
    let (footprint, ours) =
        written(&checkout(), &[app(json!({"image": "app:2", "resources": limit("1".into())}))]);
    let renamed =
        containers(json!([{"name": "app", "$patch": "delete"}, {"name": "main", "image": "app:2"}]));
    for (change, expected) in [
        (json!({"status": {"replicas": 5}, "metadata": {"labels": {"team": "a"}}}), "Intact"),
        (json!({"spec": {"replicas": 5}}), "Intact"),
        (containers(json!([{"name": "proxy", "image": "proxy:1"}])), "Intact"),
        (app(json!({"resources": {"limits": {"memory": "1Gi"}}})), "Intact"),
        (app(json!({"image": "app:1"})), "Intact"),
        (app(json!({"image": "app:1", "resources": null})), "Restored"),
        (app(json!({"image": "app:3"})), "app.image, remains: true"),
        (app(json!({"image": "app:3", "resources": limit(Value::Null)})), "app.image, remains: false"),
        (renamed, "app.image and app.resources.limits.cpu, remains: true"),
        (json!({"metadata": {"uid": "u2"}}), "it was deleted and created again, remains: true"),
    ] {
        assert_eq!(compared(&footprint, &edited(&ours, change.clone())), expected, "{change}");
    }
    assert_eq!(compared(&footprint, &edited(&checkout(), json!({"metadata": {"uid": "u2"}}))), "Gone");
    assert_eq!(footprint.compare(&test_keys(), None), Comparison::Gone);
    let theirs = with_image_of("kubectl-set", edited(&ours, app(json!({"image": "app:3"}))));
    assert_eq!(compared(&footprint, &theirs), "app.image (by kubectl-set), remains: true");
}

#[test]
fn an_autoscaler_counts_only_if_the_request_has_changed_nothing_but_the_replicas() {
    let (replicas, image) = (json!({"spec": {"replicas": 4}}), app(json!({"image": "app:2"})));
    for (patches, manager, expected) in [
        (vec![replicas.clone(), image.clone()], "kube-controller-manager", "Intact"),
        (vec![replicas.clone(), image], "kubectl", "spec.replicas (by kubectl), remains: true"),
        (
            vec![replicas],
            "kube-controller-manager",
            "spec.replicas (by kube-controller-manager), remains: false",
        ),
    ] {
        let (footprint, ours) = written(&checkout(), &patches);
        assert_eq!(compared(&footprint, &scaled_by(manager, &ours)), expected);
    }
}

#[test]
fn several_writes_of_a_field_keep_its_first_and_its_last_value() {
    let env = |name: &str, value: &str| app(json!({"env": [{"name": name, "value": value}]}));
    let (footprint, ours) = written(&checkout(), &[env("B", "1"), env("B", "2")]);
    assert_eq!(compared(&footprint, &ours), "Intact");
    assert_eq!(compared(&footprint, &edited(&ours, env("C", "1"))), "Intact");
    assert_eq!(compared(&footprint, &edited(&ours, env("B", "3"))), "app.env.B.value, remains: true");
    let (footprint, _) = written(&checkout(), &[env("A", "2"), env("A", "3")]);
    assert_eq!(compared(&footprint, &checkout()), "Restored");
}

#[test]
fn a_later_write_does_not_hide_a_change_between_two_writes() {
    let (footprint, ours) = written(&checkout(), &[app(json!({"image": "app:2"}))]);
    let (theirs, scale) =
        (edited(&ours, app(json!({"image": "app:3"}))), patch(Merge, json!({"spec": {"replicas": 4}})));
    let after = patched(&scale, &theirs);
    let footprint = footprint.with_write(&test_keys(), &scale, Some(&theirs), &after);
    assert_eq!(compared(&footprint, &after), "app.image, remains: true");
}

#[test]
fn a_new_switch_that_somebody_has_turned_off_is_restored() {
    let (footprint, ours) = written(&checkout(), &[json!({"spec": {"paused": true}})]);
    assert_eq!(compared(&footprint, &edited(&ours, json!({"spec": {"paused": false}}))), "Restored");
}

#[test]
fn an_item_without_a_name_counts_as_a_whole() {
    let routes = |http: Value| json!({"spec": {"http": http}});
    let (delayed, other) = (json!({"to": "a", "fault": 1}), json!({"to": "b"}));
    let (footprint, _) = written(&routes(json!([{"to": "a"}, other])), &[routes(json!([delayed, other]))]);
    assert_eq!(compared(&footprint, &routes(json!([delayed, {"to": "c"}]))), "Intact");
    assert_eq!(compared(&footprint, &routes(json!([other, delayed]))), "spec.http.0, remains: true");
}

#[test]
fn after_a_lost_answer_a_value_counts_as_stored_unless_somebody_else_has_written_it() {
    let step = patch(Strategic, app(json!({"image": "app:2"})));
    let intent = Footprint::new("r").with_intent(&test_keys(), &step, Some(&checkout()));
    for (manager, expected) in [("petrel", "Intact"), ("kubectl", "app.image (by kubectl), remains: false")] {
        let live = with_image_of(manager, edited(&checkout(), app(json!({"image": "mirror/app:2"}))));
        assert_eq!(compared(&intent.clone().settled(&test_keys(), &live, examples::NOW), &live), expected);
    }
}

#[test]
fn all_content_of_a_new_object_counts_except_its_replicas() {
    let step = Step::Create { object: examples::object("checkout"), body: checkout() };
    let footprint = Footprint::new("r").with_write(&test_keys(), &step, None, &checkout());
    for (change, expected) in [
        (json!({"metadata": {"labels": {"a": "b"}}, "spec": {"replicas": 5}}), "Intact"),
        (app(json!({"image": "app:2"})), "app.image, remains: true"),
        (json!({"spec": {"paused": true}}), "its content, remains: true"),
    ] {
        assert_eq!(compared(&footprint, &edited(&checkout(), change)), expected);
    }
}

#[test]
fn an_undo_may_not_change_a_field_that_the_request_has_not_written() {
    let (footprint, ours) = written(&checkout(), &[app(json!({"image": "app:2"}))]);
    let mut undo = patch(Merge, json!({"spec": checkout()["spec"]}));
    let check =
        |undo: &Step, change| words(footprint.compare_for_undo(&test_keys(), undo, &edited(&ours, change)));
    assert_eq!(check(&undo, json!({"spec": {"paused": true}})), "Intact");
    assert_eq!(check(&undo, json!({"spec": {"replicas": 5}})), "spec.replicas, remains: true");
    assert_eq!(check(&undo, app(json!({"env": null}))), "app.env.A, remains: true");
    undo = patch(Strategic, app(json!({"image": "app:1"})));
    assert_eq!(check(&undo, app(json!({"env": null}))), "Intact");
}

#[test]
fn a_write_needs_the_value_that_the_approver_saw_or_that_the_request_wrote() {
    let scale = |replicas: u32| json!({"spec": {"replicas": replicas}});
    let (step, undo) = (patch(Merge, scale(6)), patch(Merge, scale(2)));
    let (nothing, (earlier, ours)) = (Footprint::new("r"), written(&checkout(), &[scale(4)]));
    for (footprint, live, is_free) in [
        (&nothing, checkout(), true),
        (&nothing, edited(&checkout(), scale(6)), true),
        (&nothing, scaled_by("kube-controller-manager", &checkout()), true),
        (&nothing, scaled_by("kubectl", &checkout()), false),
        (&earlier, ours, true),
        (&earlier, checkout(), false),
    ] {
        assert_eq!(
            footprint.in_the_way_of(&test_keys(), &step, &[&undo], &live).is_none(),
            is_free,
            "{live}"
        );
    }
}

#[test]
fn a_footprint_is_small_and_shows_no_value() {
    let data: Value = (0..5_000).map(|number| (number.to_string(), "hunter2")).collect();
    let (footprint, ours) = written(&json!({"kind": "Secret"}), &[json!({"data": data})]);
    let stored = json!(footprint);
    assert!(stored.to_string().len() < 500 && !stored.to_string().contains("hunter2"), "{stored}");
    assert_eq!(compared(&serde_json::from_value(stored).unwrap(), &ours), "Intact");
    let (footprint, _) = written(&checkout(), &[app(json!({"image": "app:2"}))]);
    assert_eq!(serde_json::from_value::<Footprint>(json!(footprint)).unwrap(), footprint);
}

#[test]
fn values_that_the_api_server_does_not_store_are_no_change() {
    let live = edited(&checkout(), app(json!({"resources": {"limits": {"cpu": "500m"}}, "version": "1.1"})));
    for (change, expected) in [
        (json!({"resources": {"limits": {"cpu": 0.5}}, "tty": false, "env": [], "args": null}), 0),
        (json!({"resources": {"limits": {"cpu": "5"}}, "version": "1.10"}), 2),
    ] {
        assert_eq!(changed_by(&patch(Apply, app(change)), &live).len(), expected);
    }
}

#[test]
fn a_strategic_patch_sets_the_order_of_a_list() {
    let order = json!([{"name": "B"}, {"name": "A"}]);
    let after = edited(&checkout(), app(json!({"$setElementOrder/env": order, "env": [{"name": "B"}]})));
    assert_eq!(after.pointer("/spec/template/spec/containers/0/env/0/name").unwrap(), "B");
}

#[test]
fn the_json_patch_of_an_undo_fits_its_object() {
    let undo = patch(
        Json,
        json!([
            {"op": "test", "path": "/containers/0/name", "value": "app"},
            {"op": "remove", "path": "/containers/0/limits/memory"},
            {"op": "remove", "path": "/containers/0/limits", text::json::IF_EMPTY: true},
        ]),
    );
    let (app, proxy) = (json!({"name": "app"}), json!({"name": "proxy"}));
    for (live, expected) in [
        (json!([proxy, {"name": "app", "limits": {"memory": 1}}]), "1/name 1/limits/memory 1/limits"),
        (json!([{"name": "app", "limits": {"memory": 1, "cpu": 1}}]), "0/name 0/limits/memory"),
        (json!([proxy, app, app]), "0/name"),
    ] {
        let Step::Patch { body, .. } = fit_undo(&undo, &json!({"containers": live})) else {
            panic!("no patch")
        };
        let paths: Vec<&str> = text::json::items(&body).filter_map(|one| one["path"].as_str()).collect();
        assert_eq!(paths.join(" ").replace("/containers/", ""), expected);
    }
}

#[test]
fn a_patch_of_the_whole_spec_writes_the_template() {
    for (path, expected) in [("/spec", true), ("/spec/template/spec", true), ("/spec/replicas", false)] {
        assert_eq!(
            writes_template(&patch(Json, json!([{"op": "remove", "path": path}]))),
            expected,
            "{path}"
        );
    }
}

#[test]
fn the_notation_of_the_controller_of_a_rollout_is_no_change() {
    let mut rollout = checkout();
    rollout["kind"] = "Rollout".into();
    let limits = |cpu: Value, memory: &str| json!({"limits": {"cpu": cpu, "memory": memory}});
    let change = |app: Value, sidecar: Value| {
        containers(json!([{"name": "app", "resources": app}, {"name": "proxy", "resources": sidecar}]))
    };
    let own = change(limits("1000m".into(), "1024Mi"), limits(2.into(), "0.5Gi"));
    let (footprint, after) = written(&rollout, &[own]);
    let rewritten = edited(&after, change(limits("1".into(), "1Gi"), limits("2".into(), "512Mi")));
    assert_eq!(compared(&footprint, &rewritten), "Intact");
    let foreign = edited(&rewritten, app(json!({"resources": limits("1".into(), "1G")})));
    assert_eq!(compared(&footprint, &foreign), "app.resources.limits.memory, remains: true");
}

use super::*;
use serde_json::json;

use model::{ObjectRef, PatchKind};
use proptest::prelude::*;

fn object() -> ObjectRef {
    ObjectRef { uid: Some("u1".into()), ..ObjectRef::new("apps/v1", "Deployment", Some("shop"), "checkout") }
}

fn request_body(step: &Step, intent: &Intent, version: Option<&str>) -> Value {
    intent.precondition(step, version).body(step)
}

fn patch() -> Step {
    Step::Patch { object: object(), kind: PatchKind::Merge, body: json!({"spec": {"replicas": 6}}) }
}

fn delete() -> Step {
    Step::Delete { object: object(), grace_period_seconds: None }
}

fn create(ttl: Option<i64>) -> Step {
    Step::Create { object: object(), body: json!({"spec": {"ttlSecondsAfterFinished": ttl}}) }
}

fn seen(uid: &str, version: &str, generation: Option<i64>, key: Option<&str>) -> Value {
    json!({"metadata": {"uid": uid, "resourceVersion": version, "generation": generation, "annotations": {STEP_ANNOTATION: key}}})
}

fn after(seconds: i64) -> Timestamp {
    Timestamp::from_second(1_000_000 + seconds).expect("in range")
}

#[test]
fn a_deletion_is_done_if_the_object_was_replaced_before_the_step_began() {
    let replacement = seen("u2", "9", None, None);
    let intent = Intent::new("k".into(), Some(&replacement));
    assert_eq!(classify(&delete(), &intent, Some(&replacement), after(0), after(1)), ChangeEvidence::Ours);
}

#[test]
fn intents_and_outcomes_keep_their_stored_keys() {
    let stored = json!({
        "key": "k", "uid": "u1", "resourceVersion": "7", "generation": 2, "specHash": "hash",
        "lacksAnnotations": true,
    });
    assert_eq!(json!(Intent::deserialize(&stored).unwrap()), stored);
    let stored = json!({
        "uid": "u1", "resourceVersion": "8", "generation": 3, "deadlineExceededAt": "2026-12-24T12:00:00Z",
        "controls": {
            "generation": 3, "isPaused": true, "updatesOnDelete": true, "partition": 1, "wantsNoPods": true,
        },
    });
    assert_eq!(json!(StepOutcome::deserialize(&stored).unwrap()), stored);
}

#[test]
fn a_json_patch_adds_annotations_only_if_the_object_has_none() {
    let step = Step::Patch { object: object(), kind: PatchKind::Json, body: json!([]) };
    let paths = |annotations: Value| {
        let seen = json!({"metadata": {"annotations": annotations}});
        let sent = request_body(&step, &Intent::new("k".into(), Some(&seen)), None);
        sent.as_array().unwrap().iter().map(|one| one["path"].to_string()).collect::<Vec<_>>().join(" ")
    };
    let key = r#""/metadata/annotations/petrel.dev~1step""#;
    assert_eq!(paths(json!({"a": "b"})), key);
    assert_eq!(paths(Value::Null), format!(r#""/metadata/annotations" {key}"#));
}

#[test]
fn a_taint_that_kubernetes_adds_is_nobodys_change() {
    let node = |taints: &[&Value]| json!({"kind": "Node", "spec": {"unschedulable": true, "taints": taints}});
    let added = json!({"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"});
    assert_eq!(spec_hash(&node(&[])), spec_hash(&node(&[&added])));
    let given = json!({"key": "dedicated", "effect": "NoSchedule"});
    assert_eq!(spec_hash(&node(&[&given])), spec_hash(&node(&[&given, &added])));
    assert_ne!(spec_hash(&node(&[])), spec_hash(&node(&[&given])));
}

#[test]
fn the_object_that_is_read_back_shows_whether_the_change_happened() {
    let intent = Intent {
        key: "k".into(),
        uid: Some("u1".into()),
        resource_version: Some("10".into()),
        generation: Some(3),
        spec_hash: None,
        revision: None,
        lacks_annotations: false,
        footprint: None,
        machines: None,
    };
    let no_generation = Intent { generation: None, ..intent.clone() };
    let table = [
        (
            "the key is there",
            patch(),
            &intent,
            Some(seen("u1", "11", Some(4), Some("k"))),
            0,
            ChangeEvidence::Ours,
        ),
        (
            "the key is there and someone went on",
            patch(),
            &intent,
            Some(seen("u1", "15", Some(6), Some("k"))),
            0,
            ChangeEvidence::Ours,
        ),
        (
            "nothing has moved",
            patch(),
            &intent,
            Some(seen("u1", "10", Some(3), None)),
            0,
            ChangeEvidence::NotYet,
        ),
        (
            "an earlier step's key",
            patch(),
            &intent,
            Some(seen("u1", "10", Some(3), Some("j"))),
            0,
            ChangeEvidence::NotYet,
        ),
        (
            "only the status has moved",
            patch(),
            &intent,
            Some(seen("u1", "19", Some(3), None)),
            0,
            ChangeEvidence::NotYet,
        ),
        (
            "someone changed it",
            patch(),
            &intent,
            Some(seen("u1", "19", Some(4), None)),
            0,
            ChangeEvidence::Overtaken,
        ),
        (
            "someone changed it with a key",
            patch(),
            &intent,
            Some(seen("u1", "19", Some(4), Some("j"))),
            0,
            ChangeEvidence::Overtaken,
        ),
        (
            "no generation, not moved",
            patch(),
            &no_generation,
            Some(seen("u1", "10", None, None)),
            0,
            ChangeEvidence::NotYet,
        ),
        (
            "no generation, moved",
            patch(),
            &no_generation,
            Some(seen("u1", "11", None, None)),
            0,
            ChangeEvidence::Overtaken,
        ),
        (
            "another of the same name",
            patch(),
            &intent,
            Some(seen("u2", "10", Some(3), None)),
            0,
            ChangeEvidence::Overtaken,
        ),
        ("it is gone", patch(), &intent, None, 0, ChangeEvidence::Overtaken),
        ("deleted", delete(), &intent, None, 0, ChangeEvidence::Ours),
        (
            "deleted and made anew",
            delete(),
            &intent,
            Some(seen("u2", "30", None, None)),
            0,
            ChangeEvidence::Ours,
        ),
        ("not deleted", delete(), &intent, Some(seen("u1", "30", None, None)), 0, ChangeEvidence::NotYet),
        ("created", create(None), &intent, Some(seen("u9", "30", None, Some("k"))), 0, ChangeEvidence::Ours),
        (
            "created by someone else",
            create(None),
            &intent,
            Some(seen("u9", "30", None, None)),
            0,
            ChangeEvidence::Overtaken,
        ),
        ("not created", create(None), &intent, None, 30, ChangeEvidence::NotYet),
        ("not there after long", create(None), &intent, None, 600, ChangeEvidence::Overtaken),
        ("not there after its time to live", create(Some(20)), &intent, None, 30, ChangeEvidence::Overtaken),
    ];
    for (what, step, intent, seen, later, expected) in table {
        assert_eq!(classify(&step, intent, seen.as_ref(), after(0), after(later)), expected, "{what}");
    }
}

#[test]
fn a_job_that_its_cron_job_may_have_deleted_is_not_created_again() {
    let body = json!({"metadata": {"ownerReferences": [{"kind": "CronJob", "controller": true}]}});
    let (step, intent) = (Step::Create { object: object(), body }, Intent::new("k".into(), None));
    assert_eq!(classify(&step, &intent, None, after(0), after(30)), ChangeEvidence::NotYet);
    assert_eq!(classify(&step, &intent, None, after(0), after(60)), ChangeEvidence::Overtaken);
}

#[test]
fn a_pod_that_is_terminating_counts_as_deleted() {
    let intent = Intent::new("k".into(), Some(&seen("u1", "10", None, None)));
    let going = json!({"metadata": {"uid": "u1", "deletionTimestamp": "2026-01-01T00:00:00Z"}});
    assert_eq!(classify(&delete(), &intent, Some(&going), after(0), after(0)), ChangeEvidence::Ours);
}

#[test]
fn a_patch_contains_the_key_the_version_and_the_planned_change() {
    let step = Step::Patch {
        object: object(),
        kind: PatchKind::Merge,
        body: json!({"metadata": {"annotations": {"a": "b"}, "labels": {"c": "d"}}, "spec": {"paused": true}}),
    };
    let intent = Intent::new("k".into(), Some(&seen("u1", "10", Some(3), None)));
    assert_eq!(
        request_body(&step, &intent, Some("12")),
        json!({
            "metadata": {"annotations": {"a": "b", STEP_ANNOTATION: "k"}, "labels": {"c": "d"}, "resourceVersion": "12", "uid": "u1"},
            "spec": {"paused": true},
        })
    );
}

#[test]
fn a_created_object_has_the_key_and_no_version() {
    let step = Step::Create {
        object: object(),
        body: json!({"kind": "Job", "metadata": {"name": "x", "annotations": null}}),
    };
    let sent = request_body(&step, &Intent::new("k".into(), None), None);
    assert_eq!(
        sent,
        json!({"kind": "Job", "metadata": {"name": "x", "annotations": {STEP_ANNOTATION: "k"}}})
    );
}

#[test]
fn without_a_generation_the_spec_tells_whether_anybody_changed_it() {
    let hpa = |version: &str, key: Option<&str>, most: u32| {
        let annotations = key.map_or(json!({}), |key| json!({STEP_ANNOTATION: key}));
        json!({"metadata": {"uid": "u1", "resourceVersion": version, "annotations": annotations},
            "spec": {"maxReplicas": most}, "status": {"at": version}})
    };
    let now = Timestamp::UNIX_EPOCH;
    let intent = Intent::new("k".into(), Some(&hpa("10", None, 5)));
    let read = |seen: &Value| classify(&patch(), &intent, Some(seen), now, now);
    assert_eq!(read(&hpa("12", None, 5)), ChangeEvidence::NotYet, "only its status has moved");
    assert_eq!(read(&hpa("12", None, 6)), ChangeEvidence::Overtaken);
}

/// An event in a simulation in which copies of one change reach the API server in any order. The
/// change must happen at most once, and the runner must always know whether it has happened.
#[derive(Clone, Debug)]
enum Event {
    /// A worker reads the object, and sends a copy if that is allowed.
    Attempt,
    /// A copy of the change arrives at the API server.
    Arrive(usize),
    /// A controller writes the status.
    Status,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![Just(Event::Attempt), any::<usize>().prop_map(Event::Arrive), Just(Event::Status)]
}

proptest! {
    #[test]
    fn a_change_happens_at_most_once_whatever_the_order_of_its_copies(events in proptest::collection::vec(event(), 1..60)) {
        let (mut version, mut generation, mut key, mut applied) = (10_i64, 3_i64, None::<String>, 0);
        let picture = |version: i64, generation: i64, key: &Option<String>| seen("u1", &version.to_string(), Some(generation), key.as_deref());
        let intent = Intent::new("k".into(), Some(&picture(version, generation, &key)));
        let mut under_way: Vec<Value> = Vec::new();
        for event in events {
            match event {
                Event::Status => version += 1,
                Event::Attempt => {
                    let now = picture(version, generation, &key);
                    match classify(&patch(), &intent, Some(&now), after(0), after(1)) {
                        ChangeEvidence::Ours => prop_assert_eq!(applied, 1),
                        ChangeEvidence::NotYet => {
                            prop_assert_eq!(applied, 0);
                            under_way.push(request_body(&patch(), &intent, now.pointer("/metadata/resourceVersion").and_then(Value::as_str)));
                        }
                        ChangeEvidence::Overtaken => prop_assert!(false, "only Petrel changes this object"),
                    }
                }
                Event::Arrive(which) => if !under_way.is_empty() {
                    let copy = &under_way[which % under_way.len()];
                    if copy.pointer("/metadata/resourceVersion") == Some(&json!(version.to_string())) {
                        applied += 1;
                        version += 1;
                        generation += 1;
                        key = copy["metadata"]["annotations"][STEP_ANNOTATION].as_str().map(str::to_string);
                    }
                },
            }
        }
        prop_assert!(applied <= 1);
    }
}

#[test]
fn an_outcome_remembers_a_deadline_that_was_exceeded_before_the_change() {
    let mut reply = seen("u1", "8", Some(2), Some("k"));
    let (reason, at) = ("ProgressDeadlineExceeded", "2026-11-20T20:00:00Z");
    reply["status"] =
        json!({"conditions": [{"type": "Progressing", "reason": reason, "lastUpdateTime": at}]});
    let outcome = StepOutcome::done(&Intent::new("k".into(), None), Some(&reply), after(0));
    assert_eq!(outcome.deadline_exceeded_at.as_deref(), Some(at));
}

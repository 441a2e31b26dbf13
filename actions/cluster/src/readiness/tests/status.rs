//! Conditions that an object decides by itself.

use super::*;

fn object(kind: &str) -> ObjectRef {
    ObjectRef { uid: Some("u1".into()), ..ObjectRef::new("apps/v1", kind, Some("shop"), "checkout") }
}

fn look(condition: &Condition, seen: Option<&Value>) -> String {
    said(evaluate(condition, seen, None))
}

fn workload(generation: i64, spec: Value, status: Value) -> Value {
    json!({"metadata": {"uid": "u1", "generation": generation}, "spec": spec, "status": status})
}

#[test]
fn a_deployment_is_rolled_out_by_the_rules_of_kubectl() {
    let spec = json!({"replicas": 3});
    let status = |observed, updated, all, available| json!({"observedGeneration": observed, "updatedReplicas": updated, "replicas": all, "availableReplicas": available});
    let late = json!({"observedGeneration": 2, "conditions": [{"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded", "message": "ReplicaSet x has timed out"}]});
    let stale = json!({"observedGeneration": 1, "conditions": [{"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}]});
    let table = [
        (status(1, 3, 3, 3), waiting("waiting for the controller to see the change")),
        (json!({}), waiting("waiting for the controller to see the change")),
        (status(2, 1, 4, 3), waiting("1 of 3 pods updated")),
        (status(2, 3, 4, 3), waiting("3 of 3 pods updated, 1 still to terminate")),
        (status(2, 3, 3, 2), waiting("2 of 3 pods ready")),
        (status(2, 3, 3, 3), current()),
        (late, failed("the rollout exceeded its progress deadline: ReplicaSet x has timed out")),
        (stale, waiting("waiting for the controller to see the change")),
    ];
    for (status, expected) in table {
        let seen = workload(2, spec.clone(), status.clone());
        assert_eq!(
            look(&Condition::RolloutComplete { object: object("Deployment") }, Some(&seen)),
            expected,
            "{status}"
        );
    }
}

/// The test follows the controller's rules in k8s.io/kubernetes/pkg/controller/deployment.
/// See `DeploymentTimedOut` and `SetDeploymentCondition`.
#[test]
fn an_exceeded_deadline_fails_only_the_rollout_that_exceeded_it() {
    let time = |clock: &str| format!("2027-01-01T{clock}:00Z");
    let seen = |updated_at: &str| {
        let late = json!({"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded", "lastTransitionTime": time("10:00"), "lastUpdateTime": time(updated_at)});
        let status = json!({"observedGeneration": 2, "updatedReplicas": 1, "replicas": 4, "availableReplicas": 3, "conditions": [late]});
        workload(2, json!({"replicas": 3, "progressDeadlineSeconds": 600}), status)
    };
    let condition = Condition::RolloutComplete { object: object("Deployment") };
    let table = [
        (
            "the rollout before ours exceeded it, as the reply to our patch said",
            Some("10:00"),
            5,
            "10:00",
            false,
        ),
        (
            "the new rollout makes no progress at all: our own deadline applies",
            Some("10:00"),
            650,
            "10:00",
            false,
        ),
        ("it was exceeded again, by our rollout", Some("10:00"), 650, "10:31", true),
        ("it was exceeded by ours alone", None, 650, "10:31", true),
        ("its time began with the rollout before ours", None, 20, "10:20", false),
    ];
    for (what, exceeded, ago_s, updated_at, fails) in table {
        let written = LastWrites { ago_s, exceeded: exceeded.map(time), is_fault: false };
        let found = evaluate(&condition, Some(&seen(updated_at)), Some(&written));
        assert_eq!(matches!(found, Failed(_)), fails, "{what}: {found:?}");
    }
    assert!(look(&condition, Some(&seen("10:00"))).starts_with("failed"), "nobody changed it");
}

#[test]
fn a_deployment_scaled_to_zero_is_rolled_out_without_any_pod() {
    let seen = workload(2, json!({"replicas": 0}), json!({"observedGeneration": 2}));
    assert_eq!(look(&Condition::RolloutComplete { object: object("Deployment") }, Some(&seen)), current());
    assert_eq!(look(&Condition::Replicas { object: object("Deployment"), count: 0 }, Some(&seen)), current());
}

#[test]
fn a_stateful_set_is_rolled_out_when_its_pods_have_the_new_revision() {
    let rolling = json!({"replicas": 3, "updateStrategy": {"type": "RollingUpdate"}});
    let partition = json!({"replicas": 3, "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": 2}}});
    let on_delete = json!({"replicas": 3, "updateStrategy": {"type": "OnDelete"}});
    let slow = json!({"replicas": 3, "minReadySeconds": 30});
    let available = |count| json!({"observedGeneration": 2, "readyReplicas": 3, "updatedReplicas": 3, "availableReplicas": count});
    let status = |ready, updated, current: &str| json!({"observedGeneration": 2, "readyReplicas": ready, "updatedReplicas": updated, "currentRevision": current, "updateRevision": "b"});
    let table = [
        (&rolling, status(2, 1, "a"), waiting("2 of 3 pods ready")),
        (&rolling, status(3, 1, "a"), waiting("1 of 3 pods updated")),
        (&rolling, status(3, 3, "b"), current()),
        // A rollback to `b` while the pods of `a` still run.
        (&rolling, status(3, 1, "b"), waiting("1 of 3 pods updated")),
        (&partition, status(3, 0, "a"), waiting("0 of 1 pods updated (partition 2)")),
        (&partition, status(3, 1, "a"), current()),
        (&on_delete, status(2, 0, "a"), waiting("2 of 3 pods ready")),
        (&on_delete, status(3, 0, "a"), current()),
        (&slow, available(2), waiting("2 of 3 pods ready")),
        (&slow, available(3), current()),
        // Pods from an earlier scale-down are no fault of this rollout.
        (
            &rolling,
            json!({"observedGeneration": 2, "replicas": 5, "readyReplicas": 3, "updatedReplicas": 5}),
            current(),
        ),
    ];
    for (spec, status, expected) in table {
        let seen = workload(2, spec.clone(), status.clone());
        assert_eq!(
            look(&Condition::RolloutComplete { object: object("StatefulSet") }, Some(&seen)),
            expected,
            "{spec} {status}"
        );
    }
}

#[test]
fn a_daemon_set_is_rolled_out_when_every_node_has_the_new_pod() {
    let status = |updated, available| json!({"observedGeneration": 2, "desiredNumberScheduled": 4, "updatedNumberScheduled": updated, "numberAvailable": available});
    for (status, expected) in [
        (status(1, 4), waiting("1 of 4 pods updated")),
        (status(4, 3), waiting("3 of 4 pods ready")),
        (status(4, 4), current()),
    ] {
        let seen = workload(2, json!({}), status);
        assert_eq!(look(&Condition::RolloutComplete { object: object("DaemonSet") }, Some(&seen)), expected);
    }
}

#[test]
fn a_rollout_that_waits_for_people_is_complete_when_all_pods_are_ready() {
    let paused = |available: u32| {
        let status = json!({"observedGeneration": 2, "updatedReplicas": 1, "replicas": 3, "availableReplicas": available});
        workload(2, json!({"replicas": 3, "paused": true}), status)
    };
    let condition = Condition::RolloutComplete { object: object("Deployment") };
    assert_eq!(look(&condition, Some(&paused(2))), waiting("2 of 3 pods ready"));
    assert_eq!(look(&condition, Some(&paused(3))), current());
    let status = json!({"observedGeneration": 2, "desiredNumberScheduled": 4, "updatedNumberScheduled": 1, "numberAvailable": 4});
    let seen = workload(2, json!({"updateStrategy": {"type": "OnDelete"}}), status);
    assert_eq!(look(&Condition::RolloutComplete { object: object("DaemonSet") }, Some(&seen)), current());
}

#[test]
fn the_number_of_replicas_must_be_exact_and_all_ready() {
    let table = [
        (
            2,
            6,
            json!({"observedGeneration": 2, "replicas": 6, "readyReplicas": 4}),
            waiting("4 of 6 pods ready"),
        ),
        (2, 6, json!({"observedGeneration": 2, "replicas": 6, "readyReplicas": 6}), current()),
        (
            2,
            6,
            json!({"observedGeneration": 1, "replicas": 6, "readyReplicas": 6}),
            waiting("waiting for the controller to see the change"),
        ),
        (
            2,
            6,
            json!({"observedGeneration": 2, "replicas": 8, "readyReplicas": 8}),
            waiting("2 pods must still terminate"),
        ),
        (
            2,
            6,
            json!({"observedGeneration": 2, "replicas": 7, "readyReplicas": 7}),
            waiting("1 pod must still terminate"),
        ),
        (
            2,
            4,
            json!({"observedGeneration": 2}),
            failed("someone or something else has scaled the workload to 4 replicas instead of 6"),
        ),
    ];
    for (generation, wanted, status, expected) in table {
        let seen = workload(generation, json!({"replicas": wanted}), status);
        let found = look(&Condition::Replicas { object: object("Deployment"), count: 6 }, Some(&seen));
        assert_eq!(found, expected);
    }
}

#[test]
fn a_deployment_in_a_rollout_is_scaled_with_its_surge_pods() {
    let scaled = |updated: u32, all: u32, ready: u32| {
        let spec = json!({"replicas": 6, "strategy": {"rollingUpdate": {"maxSurge": "25%"}}});
        let status = json!({"observedGeneration": 2, "updatedReplicas": updated, "replicas": all, "readyReplicas": ready});
        let condition = Condition::Replicas { object: object("Deployment"), count: 6 };
        look(&condition, Some(&workload(2, spec, status)))
    };
    assert_eq!(scaled(2, 8, 8), current());
    assert_eq!(scaled(2, 8, 5), waiting("5 of 6 pods ready"));
    assert_eq!(scaled(2, 9, 9), waiting("1 pod must still terminate"));
    assert_eq!(scaled(8, 8, 8), waiting("2 pods must still terminate"), "there is no rollout");
}

#[test]
fn a_job_has_succeeded_failed_or_not_ended() {
    let done = |kind: &str| {
        workload(
            1,
            json!({}),
            json!({"conditions": [{"type": kind, "status": "True", "reason": "R", "message": "m"}]}),
        )
    };
    let condition = Condition::JobComplete { object: object("Job") };
    assert_eq!(look(&condition, Some(&done("Complete"))), current());
    assert_eq!(look(&condition, Some(&done("Failed"))), failed("Job checkout failed: R: m"));
    let found = look(&condition, Some(&workload(1, json!({}), json!({"active": 1}))));
    assert_eq!(found, waiting("job: 1 active, 0 succeeded"));
    let found = look(&condition, Some(&workload(1, json!({"suspend": true}), json!({}))));
    assert_eq!(found, waiting("the job is suspended"));
}

#[test]
fn an_autoscaler_must_have_read_its_metric() {
    let condition = Condition::ScalingActive { object: object("HorizontalPodAutoscaler") };
    let hpa = |status: Value| workload(1, json!({}), status);
    let active = |status: &str| {
        hpa(json!({"conditions": [{"type": "ScalingActive", "status": status, "message": "no metrics"}]}))
    };
    assert_eq!(look(&condition, Some(&active("True"))), current());
    assert_eq!(look(&condition, Some(&active("False"))), waiting("the autoscaler cannot decide: no metrics"));
    let found = look(&condition, Some(&hpa(json!({}))));
    assert_eq!(found, waiting("waiting for the first status of the autoscaler"));
    let metric = |kind: &str, source: Value| json!([{"type": kind, "resource": source, "external": source}]);
    let mut changed = active("True");
    changed["spec"]["metrics"] = metric("Resource", json!({"name": "cpu", "target": {}}));
    changed["status"]["currentMetrics"] = metric("External", json!({"metric": {"name": "queue"}}));
    let found = look(&condition, Some(&changed));
    assert_eq!(found, waiting("waiting for the autoscaler to read its new metric"));
    changed["status"]["currentMetrics"] = metric("Resource", json!({"name": "cpu", "current": {}}));
    assert_eq!(look(&condition, Some(&changed)), current());
    changed["metadata"]["generation"] = json!(2);
    assert_eq!(
        look(&condition, Some(&changed)),
        current(),
        "before Kubernetes 1.37, the status has no observedGeneration"
    );
    changed["status"]["observedGeneration"] = json!(1);
    assert_eq!(look(&condition, Some(&changed)), waiting("waiting for the autoscaler to see the change"));
}

#[test]
fn an_autoscaler_must_have_scaled_its_workload_to_the_new_bounds() {
    let condition = Condition::ScalingActive { object: object("HorizontalPodAutoscaler") };
    let with_desired = |replicas: u32| {
        let active = json!({"type": "ScalingActive", "status": "True"});
        let status = json!({"conditions": [active], "desiredReplicas": replicas});
        look(&condition, Some(&workload(1, json!({"minReplicas": 6, "maxReplicas": 9}), status)))
    };
    let late = waiting("waiting for the autoscaler to apply its new minimum or maximum");
    assert_eq!([5, 6, 9, 10].map(with_desired), [late.clone(), current(), current(), late]);
}

#[test]
fn a_pending_claim_is_named_in_the_progress() {
    let object = ObjectRef::new("v1", "PersistentVolumeClaim", Some("shop"), "data");
    let condition = Condition::Field { object, pointer: "/status/phase".into(), equals: json!("Bound") };
    let found = look(&condition, Some(&json!({"status": {"phase": "Pending"}})));
    assert_eq!(found, waiting(r#"PersistentVolumeClaim data: /status/phase is "Pending", not "Bound""#));
}

#[test]
fn an_object_is_gone_if_it_does_not_exist_or_was_replaced() {
    let pod = ObjectRef { name: "checkout-1".into(), ..object("Pod") };
    let condition = Condition::Gone { object: pod };
    assert_eq!(look(&condition, None), current());
    assert_eq!(look(&condition, Some(&json!({"metadata": {"uid": "u2"}}))), current());
    let found = look(&condition, Some(&json!({"metadata": {"uid": "u1", "deletionTimestamp": "x"}})));
    assert_eq!(found, waiting("checkout-1 is terminating"));
    let found = look(&condition, Some(&json!({"metadata": {"uid": "u1"}})));
    assert_eq!(found, waiting("checkout-1 still exists"));
}

#[test]
fn a_field_must_be_equal_and_null_means_absent() {
    let condition =
        |equals| Condition::Field { object: object("Deployment"), pointer: "/spec/paused".into(), equals };
    let paused = workload(1, json!({"paused": true}), json!({}));
    let running = workload(1, json!({}), json!({}));
    assert_eq!(look(&condition(json!(true)), Some(&paused)), current());
    assert_eq!(look(&condition(json!(null)), Some(&running)), current());
    assert_eq!(look(&condition(json!(true)), Some(&running)), waiting("/spec/paused is null, not true"));
}

#[test]
fn a_condition_on_a_deleted_or_replaced_object_fails() {
    let condition = Condition::RolloutComplete { object: object("Deployment") };
    let drilled = Condition::Changed {
        object: object("Deployment"),
        pointer: "/spec/paused".into(),
        from: json!(true),
    };
    assert_eq!(look(&drilled, None), current(), "the fault is gone if its object is gone");
    assert_eq!(look(&condition, None), gone("Deployment checkout no longer exists"));
    let job = Condition::JobComplete { object: object("Job") };
    assert_eq!(look(&job, None), gone("Job checkout no longer exists, so its result is unknown"));
    let found = look(&condition, Some(&json!({"metadata": {"uid": "u2"}})));
    assert_eq!(found, gone("Deployment checkout was replaced by another of the same name"));
}

#[test]
fn of_several_conditions_the_worst_decides() {
    let (why, surplus) = (|| Unready::NotObserved, InProgress(Unready::SurplusPods(1)));
    let all = [Current, surplus, InProgress(why()), Unknown(why()), Failed(why()), Gone(why())];
    for (a, first) in all.iter().enumerate() {
        for (b, second) in all.iter().enumerate() {
            assert_eq!(first.clone().worse(second.clone()), all[a.max(b)]);
        }
    }
}

#[test]
fn the_message_of_a_controller_shows_no_secret() {
    let why = vec!["cannot reach postgres://app:hunter2@db".into()];
    let failed = Failed(Unready::JobFailed { job: object("Job").into(), why, exit: None });
    assert_eq!(failed.to_string(), "Job checkout failed: cannot reach postgres://app:(hidden)@db");
}

use super::*;
use crate::gitops::Tool;
use crate::views::{Bound, Hpa};
use model::Kind;
use serde_json::json;

fn read(api_version: &str, kind: &str, spec: Value, status: Value) -> Workload {
    let metadata = json!({"name": "web", "namespace": "shop", "uid": "1", "generation": 2});
    let object = json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec, "status": status});
    Workload::read(&object).unwrap()
}

#[test]
fn every_kind_says_how_many_pods_should_run_and_how_many_are_ready() {
    let job = json!({"parallelism": 5, "completions": 3});
    for (version, kind, spec, status, expected) in [
        ("apps/v1", "Deployment", json!({"replicas": 4}), json!({"readyReplicas": 3}), (4, 3)),
        ("apps/v1", "Deployment", json!({}), Value::Null, (1, 0)),
        ("apps/v1", "StatefulSet", json!({"replicas": 0}), json!({}), (0, 0)),
        ("apps/v1", "DaemonSet", json!({}), json!({"desiredNumberScheduled": 7, "numberReady": 6}), (7, 6)),
        ("batch/v1", "Job", job.clone(), json!({"ready": 2}), (3, 2)),
        ("batch/v1", "Job", json!({"suspend": true}), json!({}), (0, 0)),
        ("batch/v1", "CronJob", json!({"jobTemplate": {"spec": job}}), json!({"active": [{}]}), (3, 0)),
        ("argoproj.io/v1alpha1", "Rollout", json!({"replicas": 5.0}), json!({"readyReplicas": 5}), (5, 5)),
    ] {
        let workload = read(version, kind, spec, status);
        assert_eq!((workload.replicas(), workload.status.ready), expected, "{kind}");
        assert_eq!((workload.kind.api_version(), workload.kind.name()), (version, kind));
    }
}

#[test]
fn a_custom_resource_with_the_name_of_a_built_in_kind_is_no_workload() {
    assert!(Workload::read(&json!({"apiVersion": "apps.kruise.io/v1", "kind": "StatefulSet"})).is_err());
}

#[test]
fn a_formula_in_one_field_leaves_the_others_readable() {
    let formula = json!({"formula": "count + 1"});
    let template = json!({"spec": {"containers": [{"name": "app", "image": formula}]}});
    let workload =
        read("apps/v1", "Deployment", json!({"replicas": formula, "template": template}), json!({}));
    assert_eq!((workload.declared_replicas, workload.pod_spec.containers[0].name.as_str()), (None, "app"));
}

#[test]
fn the_surge_of_a_rollout_depends_on_the_strategy() {
    let rolling = json!({"rollingUpdate": {"maxSurge": "25%"}});
    for (spec, surge) in [
        (json!({"strategy": rolling}), 2),
        (json!({"updateStrategy": rolling}), 2),
        (json!({"strategy": {"canary": {"maxSurge": 1}}}), 1),
        (json!({"strategy": {"blueGreen": {}}}), 5),
        (json!({"strategy": {"type": "Recreate"}}), 0),
        (json!({"strategy": {"rollingUpdate": {"maxSurge": format!("{}%", u64::MAX)}}}), u32::MAX),
    ] {
        assert_eq!(Strategy::read(&spec).surge(5), surge, "{spec}");
    }
}

#[test]
fn an_argo_rollout_owns_the_pods_of_its_replica_sets() {
    let rollout = read("argoproj.io/v1alpha1", "Rollout", json!({}), json!({"observedGeneration": "2"}));
    assert!(rollout.is_observed());
    let owns = |set: &str| {
        let owner = json!({"kind": "ReplicaSet", "name": set, "controller": true});
        let labels = json!({"rollouts-pod-template-hash": "6f7"});
        rollout.owns(&Pod::from(&json!({"metadata": {"labels": labels, "ownerReferences": [owner]}})))
    };
    assert_eq!(["web-6f7", "web-api-6f7", "web"].map(owns), [true, false, false]);
}

#[test]
fn a_workload_knows_the_owners_of_its_manifest_and_of_its_replicas() {
    let metadata = json!({"annotations": {"meta.helm.sh/release-name": "shop"}});
    let workload = Workload::of(Kind::Deployment, &json!({"metadata": metadata}));
    assert_eq!(
        workload.manifest_owner.map(|owner| (owner.tool, owner.name)),
        Some((Tool::Helm, "shop".into()))
    );
    let owner =
        |owners: Value| ReplicaOwner::from(Hpa::from(&json!({"metadata": {"ownerReferences": owners}})));
    let scaled_object = json!({"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "name": "web"});
    assert!(matches!(owner(json!([scaled_object])), ReplicaOwner::Keda(_)));
    assert!(matches!(owner(json!([])), ReplicaOwner::Hpa(_)));
}

#[test]
fn the_hpa_of_a_custom_resource_does_not_scale_a_built_in_workload_of_its_name() {
    let workload = ObjectRef::new("apps/v1", "StatefulSet", Some("shop"), "db");
    let scales = |version: &str| {
        let target = json!({"apiVersion": version, "kind": "StatefulSet", "name": "db"});
        Hpa::from(&json!({"spec": {"scaleTargetRef": target}})).scales(&workload)
    };
    assert!(scales("apps/v1") && !scales("apps.kruise.io/v1"));
}

#[test]
fn resources_come_from_the_newest_pod_if_it_has_the_current_template() {
    let spec = json!({"template": {"spec": {"containers": [{"name": "web"}]}}});
    let mut workload = read("apps/v1", "Deployment", spec, json!({"observedGeneration": 2}));
    let mut pods = [("2027-01-02T10:00:00Z", "2"), ("2027-01-01T10:00:00Z", "1")].map(|(at, cpu)| {
        let container = json!({"name": "web", "resources": {"requests": {"cpu": cpu}}});
        Pod::from(&json!({"metadata": {"creationTimestamp": at}, "spec": {"containers": [container]}}))
    });
    let cpu = |workload: &Workload, pods: &[Pod]| {
        let [container] = workload.admitted_containers(pods)[..] else { panic!("one container") };
        Bound::Request.of(container, "cpu").map(|cpu| cpu.0.clone())
    };
    assert_eq!(cpu(&workload, &pods), None);
    workload.status.updated = 2;
    assert_eq!(cpu(&workload, &pods), Some("2".into()));
    pods[0].metadata.deletion_timestamp = pods[0].metadata.creation_timestamp.clone();
    assert_eq!(cpu(&workload, &pods), Some("1".into()));
    assert_eq!(cpu(&workload, &[]), None);
    workload.metadata.generation = Some(3);
    assert_eq!(cpu(&workload, &pods), None, "an outdated status");
}

#[test]
fn a_manifest_keeps_the_replicas_of_an_autoscaler_unless_it_stops_or_starts_the_workload() {
    let scaled_object = json!({"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "name": "web"});
    let [hpa, keda] = [json!([]), json!([scaled_object])]
        .map(|owners| ReplicaOwner::from(Hpa::from(&json!({"metadata": {"ownerReferences": owners}}))));
    for (owner, manager, live, asked, sent) in [
        (&hpa, "kube-controller-manager", 7, json!(2), Value::Null),
        (&hpa, "helm", 7, json!(2), json!(7)),
        (&hpa, "helm", 7, Value::Null, json!(7)),
        (&hpa, "helm", 7, json!(0), json!(0)),
        (&hpa, "kubectl", 0, json!(2), json!(2)),
        (&keda, "keda", 0, json!(2), Value::Null),
    ] {
        let managed = json!([{"manager": manager, "fieldsV1": {"f:spec": {"f:replicas": {}}}}]);
        let live = json!({"metadata": {"managedFields": managed}, "spec": {"replicas": live}});
        let mut body = json!({"spec": {"replicas": asked}});
        owner.keep_replicas(&live, &mut body, Some("helm"));
        assert_eq!(body["spec"]["replicas"], sent, "{live}, {asked}");
    }
}

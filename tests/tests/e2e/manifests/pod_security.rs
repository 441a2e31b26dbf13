//! Checks that every installation is valid under the Pod Security Standard "restricted":
//! <https://kubernetes.io/docs/concepts/security/pod-security-standards/>

use super::OPERATOR_KINDS;
use super::installations::INSTALLATIONS;
use super::schema::assert_valid;
use crate::helm::Helm;
use k8s_openapi::api::core::v1::{Container, PodSpec};
use serde_json::{Value, json};
use tests::cluster::Cluster;

/// The JSON pointer to the pod in a workload.
const POD_SPEC: &str = "/spec/template/spec";

const CLUSTER_SCOPED_KINDS: [&str; 4] =
    ["ClusterRole", "ClusterRoleBinding", "CustomResourceDefinition", "MutatingWebhookConfiguration"];

#[test]
fn the_chart_renders_valid_objects_for_every_kind_of_installation() {
    let Some(helm) = Helm::find() else { return };
    let lint = helm.run(&["lint", "--strict", &helm.chart()]);
    assert!(lint.contains("0 chart(s) failed"), "{lint}");

    for (name, values) in INSTALLATIONS {
        let objects = helm.render(values);
        assert!(objects.len() > 5, "{name}: only {} objects", objects.len());
        assert_valid(name, &objects);
        for spec in objects.iter().filter_map(|object| object.pointer(POD_SPEC)) {
            let pod: PodSpec = serde_json::from_value(spec.clone()).expect("a pod");
            assert_pod_is_restricted(name, &pod);
        }
    }
}

fn assert_pod_is_restricted(installation: &str, pod: &PodSpec) {
    let context = pod.security_context.as_ref().expect(installation);
    assert_eq!(context.run_as_non_root, Some(true), "{installation}");
    assert_eq!([pod.host_network, pod.host_pid, pod.host_ipc], [None; 3], "{installation}");
    for volume in pod.volumes.iter().flatten() {
        assert!(volume.host_path.is_none(), "{installation}: volume {}", volume.name);
    }
    for container in pod.containers.iter().chain(pod.init_containers.iter().flatten()) {
        assert_container_is_restricted(&format!("{installation}: container {}", container.name), container);
    }
}

fn assert_container_is_restricted(source: &str, container: &Container) {
    let context = container.security_context.as_ref().expect(source);
    assert_eq!(context.allow_privilege_escalation, Some(false), "{source}");
    assert_eq!(context.read_only_root_filesystem, Some(true), "{source}");
    let capabilities = context.capabilities.as_ref().expect(source);
    assert_eq!(capabilities.drop, Some(vec!["ALL".into()]), "{source}");
    assert!(capabilities.add.is_none(), "{source}");
    let seccomp = context.seccomp_profile.as_ref().expect(source);
    assert_eq!(seccomp.type_, "RuntimeDefault", "{source}");
}

#[tokio::test]
async fn a_real_api_server_accepts_the_chart_where_pods_are_restricted() {
    let Some(kubeconfig) = std::env::var_os("PETREL_TEST_KUBECONFIG") else {
        return println!("skipped: runs only on a real control plane");
    };
    let Some(helm) = Helm::find() else { return };
    let cluster = Cluster::real(kubeconfig.into()).await.expect("a cluster");
    let restricted = json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    cluster.patch_as_someone_else("v1", "Namespace", &cluster.namespace, restricted).await.expect("a label");

    for (name, values) in INSTALLATIONS {
        let mut objects = helm.render(values);
        // This API server does not know the kinds of operators.
        objects.retain(|object| !has_kind_in(object, &OPERATOR_KINDS));
        let pods: Vec<Value> = objects.iter().filter_map(pod_of).collect();
        assert!(!pods.is_empty(), "{name}");
        for mut object in objects.into_iter().chain(pods) {
            if !has_kind_in(&object, &CLUSTER_SCOPED_KINDS) {
                object["metadata"]["namespace"] = json!(cluster.namespace);
            }
            let dry_run = true;
            cluster.apply(&object, dry_run).await.unwrap_or_else(|error| panic!("{name}: {error:#}"));
        }
    }
}

fn has_kind_in(object: &Value, kinds: &[&str]) -> bool {
    kinds.iter().any(|kind| object["kind"] == *kind)
}

/// Returns the pod that a workload would create, or `None` if the object is not a workload.
fn pod_of(workload: &Value) -> Option<Value> {
    let mut spec = workload.pointer(POD_SPEC)?.clone();
    // Use the default service account, because a dry run does not create the workload's own.
    spec["serviceAccountName"] = json!("default");
    for claim in workload["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten() {
        let volume = json!({"name": claim["metadata"]["name"], "emptyDir": {}});
        match spec["volumes"].as_array_mut() {
            Some(volumes) => volumes.push(volume),
            None => spec["volumes"] = json!([volume]),
        }
    }
    let metadata = json!({"name": workload["metadata"]["name"]});
    Some(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
}

//! Pods that are refused, get no node, do not start or do not keep running.

use super::check;
use super::shop::{Shop, ago, owner};
use crate::{AlertSign, ChangeKind};
use serde_json::{Value, json};

const QUOTA: &str =
    "exceeded quota: team, requested: limits.cpu=1, used: limits.cpu=4, limited: limits.cpu=4";
const NO_ACCOUNT: &str = r#"error looking up service account shop/api: serviceaccount "api" not found"#;

fn refused<'a>(shop: &'a mut Shop, why: &str) -> &'a mut Shop {
    warned(shop, why).remove("Pod/api-1-a")
}

fn warned<'a>(shop: &'a mut Shop, why: &str) -> &'a mut Shop {
    shop.event(
        "ReplicaSet/api-1",
        10,
        "FailedCreate",
        &format!(r#"Error creating: pods "api-1-" is forbidden: {why}"#),
    )
}

#[test]
#[rustfmt::skip]
fn a_refusal_counts_while_pods_are_missing() {
    check(&[
        ("", |_| {}),
        ("ResourceQuota team: Quota used up. … limits.cpu … Affects web.", |s| _ = refused(s, QUOTA)),
        ("", |s| _ = warned(s, QUOTA)),
        ("ServiceAccount api: Missing service account. … was deleted", |s| _ = refused(s, NO_ACCOUNT).changed("ServiceAccount/api", 100, ChangeKind::Deletion)),
        ("ResourceQuota team: Quota", |s| _ = refused(warned(s, QUOTA), NO_ACCOUNT).put("ServiceAccount/api", json!({}))),
        ("PriorityClass gold: Missing object.", |s| _ = refused(s, "no PriorityClass with name gold was found")),
        ("Deployment api: Requests or limits missing.", |s| _ = refused(s, "failed quota: team: must specify limits.cpu for: app")),
        ("Deployment api: Outside the LimitRange.", |s| _ = refused(s, "maximum cpu usage per Container is 200m, but limit is 500m")),
        ("Deployment api: Refused by Pod Security. … restricted", |s| _ = refused(s, r#"violates PodSecurity "restricted:latest": runAsNonRoot != true"#)),
        ("Deployment api: Refused by a webhook. … labels.example.org", |s| _ = refused(s, r#"admission webhook "labels.example.org" denied the request: no"#)),
        ("Deployment api: Webhook down.", |s| _ = refused(s, r#"failed calling webhook "a.example.org": service "hook" not found"#)),
        ("Deployment api: Refused by a policy. … owners", |s| _ = refused(s, "ValidatingAdmissionPolicy 'owners' with binding 'all' denied request: no")),
        // The event has expired.
        ("ResourceQuota team: Quota", |s| {
            s.remove("Pod/api-1-a").put("Deployment/api", json!({"status": {"conditions": [{"type": "ReplicaFailure", "status": "True", "message": QUOTA}]}}));
        }),
    ]);
}

const MISMATCH: Option<&str> = Some("2 node(s) didn't match Pod's node affinity/selector");

fn nodes(shop: &mut Shop, spec: Value) -> &mut Shop {
    shop.put("Node/n1", json!({"spec": spec})).put("Node/n2", json!({"spec": spec}))
}

fn taint(key: &str) -> Value {
    json!({"taints": [{"key": key, "effect": "NoSchedule"}]})
}

fn affinity(operator: &str, value: &str) -> Value {
    let terms = json!([{"matchExpressions": [{"key": "disk", "operator": operator, "values": [value]}]}]);
    json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}})
}

#[test]
#[rustfmt::skip]
fn the_obstacle_is_that_of_the_nodes_for_which_a_pod_was_meant() {
    check(&[
        ("Deployment api: No node matches the selector. … disk=ssd … back to its last healthy", |s| _ = s.release(90, json!({"nodeSelector": {"disk": "ssd"}})).pending(MISMATCH)),
        ("Deployment api: No node matches the selector. … disk=ssd … No fix", |s| s.always(json!({"nodeSelector": {"disk": "ssd"}})).pending(MISMATCH).unlisted.push("Node")),
        ("Deployment api: No node matches the affinity. … label disk", |s| _ = s.always(affinity("In", "ssd")).pending(MISMATCH)),
        ("Deployment api: No node matches the affinity.", |s| {
            let role = "node-role.kubernetes.io/control-plane";
            s.always(affinity("NotIn", "hdd")).pending(MISMATCH).put("Node/cp", json!({"metadata": {"labels": {role: ""}}, "spec": taint(role)}));
        }),
        ("Deployment api: Taint not tolerated. … taint gpu", |s| _ = nodes(s, taint("gpu")).pending(Some("2 node(s) had untolerated taint(s)"))),
        ("Deployment api: Nodes cordoned. … n1 and n2", |s| _ = nodes(s, json!({"unschedulable": true})).pending(Some("2 node(s) were unschedulable"))),
        ("Deployment api: Nodes cordoned. … cordoned: n1.", |s| {
            s.put("Node/n1", json!({"spec": {"unschedulable": true}})).put("Node/n2", json!({"spec": taint("gpu")}));
            s.pending(Some("1 node(s) had untolerated taint {gpu: }, 1 node(s) were unschedulable"));
        }),
        ("", |s| _ = nodes(s, json!({"unschedulable": true}))),
        ("Deployment api: Pod too big for any node. … 64 GiB of memory … has 8 GiB … back to its last healthy", |s| {
            s.release(90, json!({"app": {"resources": {"requests": {"memory": "64Gi"}}}})).pending(Some("2 Insufficient memory"));
        }),
        ("Deployment api: No room on the nodes. … free cpu … No fix", |s| _ = s.release(90, json!({"app": {"image": "api:2"}})).pending(Some("2 Insufficient cpu"))),
        ("Deployment api: Anti-affinity", |s| _ = s.pending(Some("1 node(s) had untolerated taint(s), 1 node(s) didn't match pod anti-affinity rules"))),
        ("Deployment api: Pod affinity", |s| _ = s.pending(Some("2 node(s) didn't match pod affinity rules"))),
        ("Deployment api: Spread", |s| _ = s.pending(Some("2 node(s) didn't match pod topology spread constraints (missing required label)"))),
        ("Deployment api: Host port", |s| _ = s.pending(Some("2 node(s) didn't have free ports for the requested pod ports"))),
        ("Deployment api: Volume out of reach", |s| _ = s.pending(Some("2 node(s) didn't match PersistentVolume's node affinity"))),
        ("Scheduler default-scheduler: Scheduler down.", |s| _ = s.pending(None)),
        ("", |s| _ = s.pending(None).put("Pod/api-1-a", json!({"metadata": {"creationTimestamp": ago(5)}}))),
        ("Deployment api: Scheduler not running. … batch", |s| _ = s.always(json!({"schedulerName": "batch"})).pending(None)),
    ]);
}

/// A claim and a volume that fit each other, but for the patches.
fn claim(shop: &mut Shop, claim: Value, volume: Value) -> &mut Shop {
    shop.always(json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}));
    let (modes, size) = (json!(["ReadWriteOnce"]), json!({"storage": "1Gi"}));
    shop.put(
        "PersistentVolumeClaim/data",
        json!({"spec": {"accessModes": modes, "resources": {"requests": size}}}),
    );
    shop.put("PersistentVolume/disk", json!({"spec": {"accessModes": modes, "capacity": size}}));
    shop.put("PersistentVolumeClaim/data", json!({"spec": claim}))
        .put("PersistentVolume/disk", json!({"spec": volume}));
    shop.pending(Some("pod has unbound immediate PersistentVolumeClaims"))
}

#[test]
#[rustfmt::skip]
fn a_claim_is_compared_with_the_volume_that_fits_best() {
    check(&[
        ("PersistentVolumeClaim data: Wrong storage class. … fast", |s| _ = claim(s, json!({"storageClassName": "fast"}), json!({}))),
        ("PersistentVolumeClaim data: Claim not bound.", |s| claim(s, json!({"storageClassName": "fast"}), json!({})).unlisted.push("StorageClass")),
        ("PersistentVolumeClaim data: Volume not created.", |s| _ = claim(s, json!({"storageClassName": "fast"}), json!({})).put("StorageClass/fast", json!({"provisioner": "csi.example.org"}))),
        ("PersistentVolumeClaim data: Volume too small. … 1 GiB … 100 MiB", |s| _ = claim(s, json!({}), json!({"capacity": {"storage": "100Mi"}}))),
        ("PersistentVolumeClaim data: Wrong access mode. … ReadWriteMany", |s| _ = claim(s, json!({"accessModes": ["ReadWriteMany"]}), json!({}))),
        ("PersistentVolumeClaim data: No volume matches", |s| _ = claim(s, json!({"selector": {"matchLabels": {"a": "b"}}}), json!({}))),
        ("PersistentVolumeClaim data: Volume already taken. … claim old", |s| _ = claim(s, json!({}), json!({"claimRef": {"name": "old"}}))),
        ("Deployment api: No room", |s| _ = claim(s, json!({"storageClassName": "fast"}), json!({})).pending(Some("2 Insufficient cpu"))),
        ("PersistentVolumeClaim data: Missing volume claim.", |s| _ = claim(s, json!({}), json!({})).remove("PersistentVolumeClaim/data")),
        ("ResourceQuota team: Quota used up. … new PersistentVolumeClaim", |s| {
            let count = json!({"persistentvolumeclaims": "2"});
            claim(s, json!({}), json!({})).remove("PersistentVolumeClaim/data").put("ResourceQuota/team", json!({"status": {"hard": count, "used": count}}));
        }),
    ]);
}

fn pull(shop: &mut Shop, error: &str) {
    shop.waiting("ImagePullBackOff", r#"Back-off pulling image "api:1""#);
    shop.pod_event(
        "Failed",
        &format!(r#"Failed to pull image "api:1": failed to resolve reference "api:1": {error}"#),
    );
}

fn secret() -> Value {
    json!({"app": {"env": [{"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "login", "key": "password"}}}]}})
}

fn settings() -> Value {
    json!({"volumes": [{"name": "files", "configMap": {"name": "settings"}}]})
}

#[test]
#[rustfmt::skip]
fn a_container_that_cannot_start_has_its_reason_named() {
    check(&[
        ("Deployment api: Image not found. … No fix", |s| pull(s, "api:1: not found")),
        ("Deployment api: Image not found. … Release 2 brought this image … back to its last healthy", |s| _ = s.roll_out(60, json!({"app": {"image": "api:2"}})).waiting("ErrImagePull", "manifest unknown")),
        ("Deployment api: Unknown registry.", |s| pull(s, "dial tcp: lookup reg.example on 10.0.0.2:53: no such host")),
        ("Deployment api: Registry unreachable.", |s| pull(s, "dial tcp 10.0.0.9:443: connect: connection refused")),
        ("Deployment api: Registry denies access.", |s| pull(s, "pull access denied, repository does not exist or may require authorization")),
        ("Deployment api: Missing pull secret. … hub", |s| pull(s.pod_event("FailedToRetrieveImagePullSecret", "Unable to retrieve some image pull secrets (hub); attempting"), "401 Unauthorized")),
        ("Deployment api: Registry limits pulls.", |s| pull(s, "429 Too Many Requests")),
        ("Deployment api: Wrong architecture.", |s| pull(s, "no match for platform in manifest: not found")),
        ("", |s| _ = s.pod_event("Failed", r#"Failed to pull image "api:1": not found"#)),
        ("Secret login: Missing Secret. … No fix", |s| _ = s.always(secret()).release(60, json!({"app": {"image": "api:2"}})).waiting("CreateContainerConfigError", r#"secret "login" not found"#)),
        ("Secret login: Missing Secret. … back to its last healthy", |s| _ = s.release(60, secret()).waiting("CreateContainerConfigError", r#"secret "login" not found"#)),
        ("Secret login: Missing key. … key password", |s| _ = s.always(secret()).waiting("CreateContainerConfigError", "couldn't find key password in Secret shop/login")),
        // Secrets are not read.
        ("", |s| _ = s.release(60, secret()).waiting("ContainerCreating", "")),
        ("ConfigMap settings: Missing ConfigMap.", |s| _ = s.release(60, settings()).waiting("ContainerCreating", "")),
        ("", |s| s.release(60, settings()).waiting("ContainerCreating", "").unlisted.push("ConfigMap")),
        ("ConfigMap settings: Missing key. … key a.yaml", |s| {
            s.always(settings()).put("ConfigMap/settings", json!({})).waiting("ContainerCreating", "");
            s.pod_event("FailedMount", r#"MountVolume.SetUp failed for volume "files" : configmap references non-existent config key: a.yaml"#);
        }),
        ("Deployment api: Volume in use.", |s| _ = s.waiting("ContainerCreating", "").pod_event("FailedAttachVolume", r#"Multi-Attach error for volume "pv1" Volume is already used by pod(s) a"#)),
        ("Deployment api: Pod gets no network. … n1", |s| _ = s.waiting("ContainerCreating", "").pod_event("FailedCreatePodSandBox", "failed to setup network for sandbox")),
        ("Deployment api: Command not found.", |s| _ = s.ended("api", "StartError", 128, r#"exec: "serv": executable file not found in $PATH: unknown"#)),
        ("Deployment api: Command not executable.", |s| _ = s.ended("api", "StartError", 128, r#"exec: "/run.sh": permission denied: unknown"#)),
        ("Deployment api: Wrong architecture.", |s| _ = s.crashes("exec /app: exec format error")),
        ("Deployment api: Image may run as root.", |s| _ = s.waiting("CreateContainerConfigError", "container has runAsNonRoot and image will run as root")),
        ("Deployment api: Init container fails. … migrate … code 3", |s| {
            s.always(json!({"initContainers": [{"name": "migrate"}]})).waiting("PodInitializing", "");
            s.put("Pod/api-1-a", json!({"status": {"initContainerStatuses": [{"name": "migrate", "state": {"terminated": {"exitCode": 3}}}]}}));
        }),
        ("", |s| {
            s.always(json!({"initContainers": [{"name": "migrate"}]}));
            s.put("Pod/api-1-a", json!({"status": {"initContainerStatuses": [{"name": "migrate", "state": {"terminated": {"exitCode": 0}}}]}}));
        }),
    ]);
}

#[test]
#[rustfmt::skip]
fn the_log_explains_a_crash() {
    check(&[
        ("Deployment api: Container crashes. … exit code 1", |s| _ = s.crashes("panic: index out of range")),
        ("Deployment api: Container crashes.", |s| _ = s.crashes("curl: (7) Failed to connect to example.org port 80: Could not connect to server")),
        ("Deployment api: Container keeps ending.", |s| _ = s.ended("api", "Completed", 0, "")),
        ("Deployment api: Out of memory. … 256Mi", |s| _ = s.ended("api", "OOMKilled", 137, "")),
        ("Deployment api: Out of memory.", |s| _ = s.waiting("ContainerCreating", "").pod_event("FailedCreatePodSandBox", "container init was OOM-killed (memory limit too low?)")),
        ("", |s| {
            let end = json!({"terminated": {"reason": "OOMKilled", "exitCode": 137, "finishedAt": ago(9000)}});
            s.put("Pod/api-1-a", json!({"status": {"containerStatuses": [{"name": "app", "ready": true, "restartCount": 7, "lastState": end}]}}));
        }),
        ("Deployment api: Out of heap.", |s| _ = s.crashes("java.lang.OutOfMemoryError: Java heap space")),
        ("Deployment api: Port in use. … port 8080", |s| _ = s.crashes("listen tcp :8080: bind: address already in use")),
        ("Deployment api: File permission denied. … volume at /data", |s| {
            s.always(json!({"app": {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}})).crashes("open /data/lock: permission denied");
        }),
        ("", |s| _ = s.log("api", 20, "open /data/lock: permission denied")),
        ("Deployment api: Read-only file system.", |s| _ = s.crashes("mkdir /tmp/x: read-only file system")),
        ("Deployment api: Disk full.", |s| _ = s.log("api", 20, "write /data/x: no space left on device")),
        ("", |s| _ = s.log("api", 4000, "write /data/x: no space left on device")),
        ("Deployment api: Certificate rejected.", |s| _ = s.crashes("x509: certificate has expired or is not yet valid")),
        ("Deployment api: Kubernetes permission missing.", |s| _ = s.crashes(r#"pods is forbidden: User "system:serviceaccount:shop:default" cannot list"#)),
        ("Deployment api: Database rejects the login.", |s| _ = s.crashes(r#"FATAL: password authentication failed for user "api""#)),
        ("", |s| _ = s.log("db", 20, r#"FATAL: password authentication failed for user "guest""#)),
        ("", |s| _ = s.log("web", 20, r#"WARN login failed: password authentication failed for user "joe""#)),
        ("Deployment api: Container crashes.", |s| _ = s.crashes("WARN cannot write .cache: permission denied").log("api", 20, "KeyError: TOKEN")),
        ("Deployment api: File permission denied?", |s| _ = s.crashes("open cache: permission denied").log("api", 20, "KeyError: TOKEN")),
        ("Deployment api: Unknown database.", |s| _ = s.crashes(r#"pq: database "shpo" does not exist"#)),
        ("Deployment db: Database has no free connections. … Affects api. Affects web.", |s| _ = s.crashes("FATAL: sorry, too many clients already")),
        ("Deployment db: Database is read-only.", |s| _ = s.log("api", 20, "ERROR: cannot execute INSERT in a read-only transaction")),
        ("Deployment api: Wrong database address.", |s| _ = s.crashes("psycopg.OperationalError: connection to db:5433 failed: Connection refused")),
        ("Deployment db: Container crashes. … Affects api. Affects web.", |s| _ = s.crashes("psycopg.OperationalError: Connection refused").ended("db", "Error", 1, "")),
    ]);
}

fn probe<'a>(shop: &'a mut Shop, name: &str, probe: Value) -> &'a mut Shop {
    shop.always(json!({"app": {"readinessProbe": null}})).always(json!({"app": {name: probe}}))
}

fn killed(shop: &mut Shop, why: &str) {
    shop.ended("api", "Error", 137, "").pod_event("Unhealthy", &format!("Liveness probe failed: {why}"));
    shop.pod_event("Killing", "Container app failed liveness probe, will be restarted");
}

fn unready(shop: &mut Shop, why: &str) {
    shop.running().pod_event("Unhealthy", &format!("Readiness probe failed: {why}"));
}

#[test]
#[rustfmt::skip]
fn a_wrong_probe_is_told_from_a_sick_container() {
    const REFUSED: &str = "dial tcp 10.1.0.4:8081: connect: connection refused";
    fn http(port: i32) -> Value {
        json!({"httpGet": {"port": port}})
    }
    check(&[
        (
            "Deployment api: Wrong probe port. The liveness probe asks port 8081, but container app listens on 8080. It began 60 s ago. Release 2 brought this 61 s before. Roll Deployment api back to its last healthy release.",
            |s| killed(s.release(121, json!({"app": {"livenessProbe": http(8081)}})), REFUSED),
        ),
        ("Deployment api: Wrong probe port. … listens on 8080", |s| {
            let probe = json!({"httpGet": {"port": 8081}, "periodSeconds": 1, "failureThreshold": 2});
            killed(s.remove("Service/api").always(json!({"app": {"ports": null, "livenessProbe": probe}})).about("api"), REFUSED);
        }),
        ("Deployment api: Wrong probe port? The readiness probe", |s| unready(probe(s, "readinessProbe", http(8081)), REFUSED)),
        ("", |s| _ = probe(s, "readinessProbe", http(8081)).pod_event("Unhealthy", "Readiness probe failed: connection refused")),
        // The port is not declared, but open.
        ("Deployment api: Probe fails. … status 503", |s| unready(probe(s, "readinessProbe", http(8081)), "HTTP probe failed with statuscode: 503")),
        ("Deployment api: Container crashes.", |s| _ = probe(s, "livenessProbe", http(8081)).crashes("panic").pod_event("Unhealthy", "Liveness probe failed: connection refused")),
        ("Deployment api: Wrong probe protocol. … speaks HTTP", |s| unready(probe(s, "readinessProbe", http(8080)), r#"malformed HTTP response "\x00""#)),
        ("Deployment api: Wrong probe path", |s| unready(probe(s, "readinessProbe", http(8080)), "HTTP probe failed with statuscode: 404")),
        ("Deployment api: Probe command not found.", |s| unready(probe(s, "readinessProbe", json!({"exec": {}})), r#"exec: "curl": executable file not found in $PATH"#)),
        ("Deployment api: Probe gives up too early. … about 2 s", |s| killed(probe(s, "livenessProbe", json!({"tcpSocket": {"port": 8080}, "periodSeconds": 2, "failureThreshold": 1})), REFUSED)),
        ("Deployment api: Probe fails.", |s| killed(probe(s, "livenessProbe", json!({"exec": {}})), "cat: can't open '/tmp/healthy'")),
        ("Deployment api: Probe times out.", |s| killed(probe(s, "livenessProbe", http(8080)), "context deadline exceeded (Client.Timeout exceeded while awaiting headers)")),
    ]);
}

fn job<'a>(shop: &'a mut Shop, name: &str, age: i64, end: &str) -> &'a mut Shop {
    let metadata = json!({"creationTimestamp": ago(age), "ownerReferences": owner("CronJob", "report")});
    let conditions = json!([{"type": end, "status": "True", "lastTransitionTime": ago(age)}]);
    shop.put("CronJob/report", json!({}))
        .put(&format!("Job/{name}"), json!({"metadata": metadata, "status": {"conditions": conditions}}));
    let run = json!({"name": "app", "state": {"terminated": {"exitCode": 1, "finishedAt": ago(age)}}});
    let status = json!({"phase": "Failed", "containerStatuses": [run]});
    shop.put(&format!("Pod/{name}-a"), json!({"metadata": {"ownerReferences": owner("Job", name)}, "spec": {"restartPolicy": "Never"}, "status": status}))
}

fn evicted(shop: &mut Shop, age: i64) -> &mut Shop {
    let conditions = json!([{"type": "Ready", "status": "False", "lastTransitionTime": ago(age)}]);
    let status = json!({"phase": "Failed", "reason": "Evicted", "message": r#"Usage of EmptyDir volume "tmp" exceeds the limit "1Gi". "#, "conditions": conditions});
    shop.put(
        "Pod/api-0",
        json!({"metadata": {"ownerReferences": owner("ReplicaSet", "api-1")}, "status": status}),
    )
}

#[test]
#[rustfmt::skip]
fn what_is_over_is_no_finding() {
    check(&[
        ("CronJob report: Container crashes.", |s| _ = job(s, "report-1", 100, "Failed")),
        ("", |s| _ = job(s, "report-1", 100, "Complete")),
        ("", |s| _ = job(job(s, "report-1", 200, "Failed"), "report-2", 100, "Complete")),
        ("", |s| _ = job(s, "report-1", 90_000, "Failed")),
        ("CronJob report: Job failed.", |s| _ = job(s, "report-1", 100, "Failed").remove("Pod/report-1-a")),
        ("Deployment api: Local storage limit exceeded.", |s| _ = evicted(s, 100)),
        ("", |s| _ = evicted(s, 90_000)),
        ("", |s| _ = s.roll_out(20, json!({"app": {"image": "api:2"}})).waiting("ContainerCreating", "")),
        ("Deployment api: Pods not ready. … No fix", |s| _ = s.release(90, json!({"app": {"image": "api:2"}})).running().about("api")),
        ("", |s| _ = s.alert("api", AlertSign::Other)),
    ]);
}

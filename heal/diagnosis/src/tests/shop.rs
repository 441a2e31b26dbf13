//! A healthy namespace: `web` calls `api`, which calls the database `db`. Most cases break `api`.

use crate::*;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const NOW: Timestamp = Timestamp::constant(1_800_000_000, 0);
const WEEK: i64 = 7 * 86_400;

pub fn ago(seconds: i64) -> Timestamp {
    NOW - SignedDuration::from_secs(seconds)
}

pub fn deployment(name: &str) -> ObjectRef {
    ObjectRef::new("Deployment", "shop", name)
}

pub struct Shop {
    /// By `Kind/name`.
    pub objects: BTreeMap<String, Value>,
    /// Everything but the objects.
    pub rest: Snapshot,
    pub unlisted: Vec<&'static str>,
}

impl Shop {
    pub fn new() -> Self {
        let rest = Snapshot::new(Scope::Namespace("shop".into()), NOW);
        let mut shop = Self { objects: BTreeMap::new(), rest, unlisted: Vec::new() };
        for name in ["n1", "n2"] {
            let status = json!({"allocatable": {"cpu": "4", "memory": "8Gi"}, "conditions": [{"type": "Ready", "status": "True"}]});
            shop.put(
                &format!("Node/{name}"),
                json!({"metadata": {"labels": {"disk": "hdd"}}, "status": status}),
            );
        }
        shop.app("web", "web:1", 80, json!([{"name": "API_URL", "value": "http://api:8080"}]));
        shop.app("api", "api:1", 8080, json!([{"name": "DB_HOST", "value": "db"}]));
        shop.app("db", "postgres:17", 5432, json!([]));
        shop.put("Pod/web-1-a", json!({"spec": {"nodeName": "n2"}}));
        shop
    }

    /// Adds a Deployment with a ReplicaSet, a ready pod on `n1`, and a Service.
    pub fn app(&mut self, name: &str, image: &str, port: i32, env: Value) -> &mut Self {
        let resources = json!({"limits": {"memory": "256Mi", "cpu": "500m"}});
        let probe = json!({"tcpSocket": {"port": port}});
        let container = json!({"name": "app", "image": image, "env": env, "ports": [{"containerPort": port}], "resources": resources, "readinessProbe": probe});
        let template = json!({"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}});
        let spec = json!({"replicas": 1, "selector": {"matchLabels": {"app": name}}, "template": template});
        self.put(&format!("Deployment/{name}"), json!({"spec": spec, "status": {"readyReplicas": 1}}));
        self.revision(name, 1, WEEK);
        self.put(
            &format!("Service/{name}"),
            json!({"spec": {"selector": {"app": name}, "ports": [{"port": port}]}}),
        )
    }

    pub fn revision(&mut self, name: &str, number: u32, age: i64) {
        let spec = self.objects[&format!("Deployment/{name}")]["spec"].clone();
        let annotations = json!({"deployment.kubernetes.io/revision": number.to_string()});
        let metadata = json!({"creationTimestamp": ago(age), "annotations": annotations, "ownerReferences": owner("Deployment", name)});
        let set = format!("{name}-{number}");
        self.put(&format!("ReplicaSet/{set}"), json!({"metadata": metadata, "spec": spec}));
        let pod = format!("Pod/{set}-a");
        self.put(&pod, spec["template"].clone());
        let labels = json!({"pod-template-hash": format!("-{number}")});
        let metadata = json!({"creationTimestamp": ago(age), "labels": labels, "ownerReferences": owner("ReplicaSet", &set)});
        let running = json!({"name": "app", "ready": true, "state": {"running": {"startedAt": ago(age)}}});
        let conditions = json!([{"type": "Ready", "status": "True", "lastTransitionTime": ago(age)}]);
        let status = json!({"phase": "Running", "conditions": conditions, "containerStatuses": [running]});
        self.put(&pod, json!({"metadata": metadata, "spec": {"nodeName": "n1"}, "status": status}));
    }

    /// Creates an object, or merges a patch into it.
    pub fn put(&mut self, id: &str, patch: Value) -> &mut Self {
        let (kind, name) = id.split_once('/').unwrap();
        let namespace = (!["Node", "PersistentVolume", "StorageClass"].contains(&kind)).then_some("shop");
        let metadata = json!({"name": name, "namespace": namespace, "creationTimestamp": ago(WEEK)});
        json_patch::merge(
            self.objects.entry(id.into()).or_insert(json!({"kind": kind, "metadata": metadata})),
            &patch,
        );
        self
    }

    pub fn remove(&mut self, id: &str) -> &mut Self {
        self.objects.remove(id).unwrap();
        self
    }

    /// Returns the newest pod of a workload.
    pub fn pod(&self, name: &str) -> String {
        self.objects.keys().rfind(|id| id.starts_with(&format!("Pod/{name}-"))).unwrap().clone()
    }

    /// Patches the pod spec of `api`, as if it had always been so. `app` stands for its container.
    pub fn always(&mut self, patch: Value) -> &mut Self {
        for (id, path) in [
            ("Deployment/api", "/spec/template/spec"),
            ("ReplicaSet/api-1", "/spec/template/spec"),
            ("Pod/api-1-a", "/spec"),
        ] {
            patch_spec(self.objects.get_mut(id).unwrap().pointer_mut(path).unwrap(), &patch);
        }
        self
    }

    /// Replaces the pod of `api` by one of revision 2.
    pub fn release(&mut self, age: i64, patch: Value) -> &mut Self {
        self.roll_out(age, patch)
            .remove("Pod/api-1-a")
            .put("ReplicaSet/api-1", json!({"spec": {"replicas": 0}}))
    }

    /// Adds a pod of revision 2 beside the old one.
    pub fn roll_out(&mut self, age: i64, patch: Value) -> &mut Self {
        patch_spec(&mut self.objects.get_mut("Deployment/api").unwrap()["spec"]["template"]["spec"], &patch);
        self.revision("api", 2, age);
        self
    }

    /// Makes the newest pod of a workload unready for the last minute, with this container status.
    pub fn unready(&mut self, name: &str, mut container: Value) -> &mut Self {
        container["name"] = "app".into();
        let conditions = json!([{"type": "Ready", "status": "False", "lastTransitionTime": ago(60)}]);
        self.put(
            &self.pod(name),
            json!({"status": {"conditions": conditions, "containerStatuses": [container]}}),
        )
    }

    pub fn running(&mut self) -> &mut Self {
        self.unready("api", json!({"state": {"running": {"startedAt": ago(60)}}}))
    }

    pub fn waiting(&mut self, reason: &str, message: &str) -> &mut Self {
        self.unready("api", json!({"state": {"waiting": {"reason": reason, "message": message}}}));
        self.put(&self.pod("api"), json!({"status": {"phase": "Pending"}}))
    }

    /// The container ran for 20 s.
    pub fn ended(&mut self, name: &str, reason: &str, code: i32, message: &str) -> &mut Self {
        let end = json!({"reason": reason, "exitCode": code, "message": message, "startedAt": ago(40), "finishedAt": ago(20)});
        let state = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        self.unready(name, json!({"restartCount": 2, "state": state, "lastState": {"terminated": end}}))
    }

    pub fn crashes(&mut self, line: &str) -> &mut Self {
        self.ended("api", "Error", 1, "").log("api", 20, line)
    }

    /// Takes the pod of `api` off its node.
    pub fn pending(&mut self, reasons: Option<&str>) -> &mut Self {
        let condition = reasons.map(|reasons| {
            let message = format!("0/2 nodes are available: {reasons}. preemption: 0/2 nodes are available: 2 No preemption victims found.");
            json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message})
        });
        let status =
            json!({"phase": "Pending", "conditions": Vec::from_iter(condition), "containerStatuses": null});
        self.put(
            &self.pod("api"),
            json!({"metadata": {"creationTimestamp": ago(90)}, "spec": {"nodeName": null}, "status": status}),
        )
    }

    pub fn event(&mut self, about: &str, age: i64, reason: &str, message: &str) -> &mut Self {
        let (kind, name) = about.split_once('/').unwrap();
        let about = json!({"kind": kind, "namespace": "shop", "name": name});
        let event = json!({"involvedObject": about, "reason": reason, "message": message, "count": 3, "firstTimestamp": ago(age + 50), "lastTimestamp": ago(age)});
        self.put(&format!("Event/{}", self.objects.len()), event)
    }

    pub fn pod_event(&mut self, reason: &str, message: &str) -> &mut Self {
        self.event(&self.pod("api"), 10, reason, message)
    }

    /// Adds a line three times.
    pub fn log(&mut self, name: &str, age: i64, line: &str) -> &mut Self {
        let source = LogSource {
            namespace: "shop".into(),
            pod: self.pod(name)[4..].into(),
            container: "app".into(),
            previous: false,
        };
        let text = format!("{} {line}\n", ago(age)).repeat(3);
        match self.rest.logs.iter_mut().find(|log| log.source == source) {
            Some(log) => log.text += &text,
            None => self.rest.logs.push(Log { source, text }),
        }
        self
    }

    pub fn changed(&mut self, id: &str, age: i64, kind: ChangeKind) -> &mut Self {
        let (object, name) = id.split_once('/').unwrap();
        self.rest.changes.push(Change {
            object: ObjectRef::new(object, "shop", name),
            at: ago(age),
            by: None,
            kind,
        });
        self
    }

    pub fn about(&mut self, name: &str) -> &mut Self {
        self.rest.scope = Scope::Workload(deployment(name));
        self
    }

    /// Asks about a workload whose alert began a minute ago.
    pub fn alert(&mut self, name: &str, sign: AlertSign) -> &mut Self {
        self.rest.alerts.push(Alert { workload: deployment(name), began: ago(60), sign, node: None });
        self.about(name)
    }

    pub fn signals(&mut self, name: &str) -> &mut Signals {
        self.rest.signals.entry(deployment(name)).or_insert_with(|| Signals {
            step_seconds: 60.0,
            requests: steps(100.0, 100.0),
            errors: steps(0.0, 0.0),
            latency: steps(0.02, 0.02),
            cpu: steps(0.1, 0.1),
            ..Signals::default()
        })
    }

    pub fn snapshot(&self) -> Snapshot {
        let mut snapshot = self.rest.clone();
        snapshot.add(&json!({"kind": "List", "items": Vec::from_iter(self.objects.values())}));
        for (_, kind) in KINDS.iter().filter(|(_, kind)| !self.unlisted.contains(kind)) {
            snapshot.mark_listed(kind, "shop");
            snapshot.mark_listed(kind, "");
        }
        snapshot
    }
}

pub fn steps(normal: f64, recent: f64) -> Series {
    Series { normal: vec![normal; 10], recent: vec![recent; 5] }
}

pub fn owner(kind: &str, name: &str) -> Value {
    json!([{"kind": kind, "name": name, "controller": true}])
}

fn patch_spec(spec: &mut Value, patch: &Value) {
    let mut patch = patch.clone();
    if let Some(container) = patch.as_object_mut().unwrap().remove("app") {
        json_patch::merge(&mut spec["containers"][0], &container);
    }
    json_patch::merge(spec, &patch);
}

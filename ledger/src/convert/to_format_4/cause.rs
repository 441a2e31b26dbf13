//! Format 3 had eleven kinds of causes. Each becomes a finding of the crate `diagnosis`.

use crate::convert::rule::{Rule, document};
use serde_json::{Value, json};

pub(super) const RULES: &[Rule] = &[("incident", "signature", |row, _| {
    let (incident, mut handling) = (document(row, "doc")?, document(row, "handling")?);
    let mut has_changed = false;
    for place in ["/diagnosis/cause", "/diagnosis/last_found/1"] {
        if let Some(old) = handling.pointer_mut(place).filter(|old| old["kind"].is_string()) {
            (*old, has_changed) = (cause(old, &incident["group"]), true);
        }
    }
    has_changed.then(|| json!({ "handling": handling }))
})];

fn cause(old: &Value, group: &Value) -> Value {
    let object = |kind: &Value, namespace: &Value, name: &Value| json!({"kind": kind, "namespace": namespace.as_str().unwrap_or_default(), "name": name});
    let workload =
        |place: &Value| object(&place["workload"]["kind"], &place["namespace"], &place["workload"]["name"]);
    let node = |name: &Value| object(&"Node".into(), &Value::Null, name);
    let subject = group.get("workload").map_or_else(|| node(&group["node"]["node"]), workload);
    let beside = |kind: &Value, name: &Value| object(kind, &subject["namespace"], name);
    let mut finding =
        json!({"object": subject, "workload": subject, "evidence": [], "unsure": false, "affected": []});
    let (kind, mut fault) = (old["kind"].as_str().unwrap_or_default(), old.clone());
    fault["kind"] = kind.replace('_', "-").into();
    match kind {
        "release" => {
            let release = json!({"revision": old["revision"], "image": old["image"]});
            finding["change"] = json!({"object": subject, "at": old["at"], "kind": {"release": release}});
            finding["fix"] = json!({"kind": "rollback", "workload": subject});
        }
        "configuration" => {
            let map = beside(&"ConfigMap".into(), &old["config_map"]);
            finding["change"] = json!({"object": map, "at": old["at"], "kind": "edit"});
            finding["fix"] = json!({"kind": "revert", "object": map});
            finding["object"] = map;
        }
        "node" => (finding["object"], finding["workload"]) = (node(&old["node"]), Value::Null),
        "cpu_limit" => fault["burner"] = "unknown".into(),
        "quota" => fault["refused"] = "Pod".into(),
        "missing" => fault["object"] = beside(&old["object"]["kind"], &old["object"]["name"]),
        "service" => {
            (finding["object"], finding["workload"]) = (workload(old), workload(old));
            if let Some((sign, figures)) = old["sign"].as_object().and_then(|signs| signs.iter().next()) {
                fault = figures.clone();
                (fault["kind"], fault["place"]) = (sign.as_str().into(), "unknown".into());
            }
        }
        _ => {}
    }
    finding["fault"] = fault;
    json!({"finding": finding, "subject": subject})
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::incident::Cause;

    #[test]
    fn each_stored_cause_keeps_its_name_for_rules() {
        let (at, db) = ("2027-01-01T10:00:00Z", json!({"kind": "StatefulSet", "name": "db"}));
        let group =
            json!({"workload": {"namespace": "shop", "workload": {"kind": "Deployment", "name": "web"}}});
        let service = |sign| json!({"kind": "service", "namespace": "bank", "workload": db, "sign": sign});
        let node = |trouble| json!({"kind": "node", "node": "n1", "trouble": trouble});
        for old in [
            json!({"kind": "release", "at": at, "revision": 2, "image": null}),
            json!({"kind": "configuration", "at": at, "config_map": "settings"}),
            node("not_ready"),
            node("pressure"),
            node("drained"),
            json!({"kind": "memory_limit", "container": "app", "limit": "1Gi"}),
            json!({"kind": "cpu_limit", "container": "app", "limit": "1"}),
            json!({"kind": "replica_limit", "autoscaler": "web", "max": 5}),
            json!({"kind": "quota", "quota": "team", "resource": "pods"}),
            json!({"kind": "no_room", "pods": 2}),
            json!({"kind": "missing", "object": {"kind": "Secret", "name": "db"}}),
            json!({"kind": "load", "times": 2.5}),
            service(json!({"unready": {"ready": 0, "wanted": 3}})),
            service(json!({"errors": {"share": 0.2}})),
            service(json!({"slow": {"times": 3.0}})),
        ] {
            let new: Cause =
                serde_json::from_value(cause(&old, &group)).unwrap_or_else(|error| panic!("{old}: {error}"));
            assert_eq!(new.word().replace('-', "_"), old["kind"]);
        }
    }
}

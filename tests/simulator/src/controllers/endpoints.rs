//! The endpoints controller lists the ready pods that each Service selects.
//!
//! With the annotation `practice.petrel.dev/stalled`, a Service keeps its endpoints, as it does while
//! the real controller is down or overloaded.

use super::{Control, pod};
use crate::api::selector::Labels;
use crate::object::{self, at, is_deleting, list, number, text};
use crate::store::{Place, Store};
use crate::write::Writer;
use serde_json::{Value, json};

/// Returns the label selector of a Service, or `None` if it has none.
fn selector(service: &Value) -> Option<Labels> {
    let labels = at(service, &["spec", "selector"]);
    labels.as_object().filter(|labels| !labels.is_empty())?;
    Labels::of(&json!({"matchLabels": labels}))
}

/// Returns the Services that select pods with these labels.
pub(crate) fn services(store: &Store, namespace: &str, labels: &Value) -> Vec<Place> {
    let selects = |service: &&std::sync::Arc<Value>| selector(service).is_some_and(|one| one.matches(labels));
    let services = store.list("services", namespace).filter(selects);
    services.map(|service| (namespace.to_owned(), object::name(service).to_owned())).collect()
}

pub(crate) fn sync(control: &mut Control<'_>, place: &Place) {
    let resource = control.resource("endpoints");
    let Some(service) = control.get("services", place) else {
        if let Some(left) = control.get("endpoints", place) {
            control.store.commit(&resource, Some(left), None);
        }
        return;
    };
    let is_stalled = !at(&service, &["metadata", "annotations", "practice.petrel.dev/stalled"]).is_null();
    let Some(selector) = selector(&service).filter(|_| !is_stalled) else { return };
    let (mut ready, mut others) = (Vec::new(), Vec::new());
    for pod in control.store.candidates("pods", &place.0, &selector) {
        let ip = at(pod, &["status", "podIP"]);
        if !selector.matches(object::labels(pod)) || ip.is_null() || is_deleting(pod) || pod::is_finished(pod)
        {
            continue;
        }
        let target =
            json!({"kind": "Pod", "namespace": place.0, "name": object::name(pod), "uid": object::uid(pod)});
        let address = json!({"ip": ip, "nodeName": text(pod, &["spec", "nodeName"]), "targetRef": target});
        if pod::is_ready(pod) { ready.push(address) } else { others.push(address) }
    }
    let mut subset =
        json!({"ports": list(&service, &["spec", "ports"]).iter().map(port).collect::<Vec<_>>()});
    for (field, addresses) in [("addresses", ready), ("notReadyAddresses", others)] {
        if !addresses.is_empty() {
            subset[field] = Value::Array(addresses);
        }
    }
    let has_pods = subset.get("addresses").is_some() || subset.get("notReadyAddresses").is_some();
    let subsets = if has_pods { json!([subset]) } else { Value::Null };
    match control.get("endpoints", place) {
        Some(now) if now["subsets"] == subsets => {}
        Some(now) => {
            let mut new = (*now).clone();
            new["subsets"] = subsets;
            if !has_pods {
                object::remove(&mut new, &["subsets"]);
            }
            control.store.commit(&resource, Some(now), Some(new));
        }
        None => {
            let mut new = json!({"metadata": {"name": place.1, "labels": object::labels(&service)}});
            if has_pods {
                new["subsets"] = subsets;
            }
            // Ignore errors, because the namespace may be terminating.
            let _ = control.store.create(&resource, &place.0, new, &Writer::CONTROLLER);
        }
    }
}

fn port(port: &Value) -> Value {
    let target = number(port, &["targetPort"]).or(number(port, &["port"]));
    json!({"port": target, "protocol": "TCP"})
}

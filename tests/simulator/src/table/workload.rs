//! The table columns of workloads, autoscalers and disruption budgets.

use super::cell::{Cells, age, called, count, duration, labels, or, selector, since};
use crate::object::{at, controller, holds, is_deleting, list, number, text};
use jiff::Timestamp;
use serde_json::{Value, json};

/// Returns the cells of an object, or `None` for other kinds.
pub(super) fn cells(id: &str, object: &Value, now: Timestamp) -> Option<Cells> {
    let (spec, status) = (at(object, &["spec"]), at(object, &["status"]));
    let (called, age) = (called(object), age(object, now));
    let ready =
        || json!(format!("{}/{}", count(status, "readyReplicas"), number(spec, &["replicas"]).unwrap_or(0)));
    let each = |of: &Value, field: &str| {
        let containers = list(of, &["template", "spec", "containers"]).iter();
        json!(containers.map(|container| text(container, &[field])).collect::<Vec<_>>().join(","))
    };
    let (names, images) = (("*Containers", each(spec, "name")), ("*Images", each(spec, "image")));
    let picked = ("*Selector", selector(&spec["selector"]));
    Some(match id {
        "deployments.apps" => vec![
            called,
            ("Ready", ready()),
            ("Up-to-date", count(status, "updatedReplicas")),
            ("Available", count(status, "availableReplicas")),
            age,
            names,
            images,
            picked,
        ],
        "statefulsets.apps" => vec![called, ("Ready", ready()), age, names, images],
        "daemonsets.apps" => vec![
            called,
            ("Desired", count(status, "desiredNumberScheduled")),
            ("Current", count(status, "currentNumberScheduled")),
            ("Ready", count(status, "numberReady")),
            ("Up-to-date", count(status, "updatedNumberScheduled")),
            ("Available", count(status, "numberAvailable")),
            ("Node Selector", labels(at(spec, &["template", "spec", "nodeSelector"]))),
            age,
            names,
            images,
            picked,
        ],
        "replicasets.apps" => vec![
            called,
            ("Desired", count(spec, "replicas")),
            ("Current", count(status, "replicas")),
            ("Ready", count(status, "readyReplicas")),
            age,
            names,
            images,
            picked,
        ],
        "controllerrevisions.apps" => {
            let owner = controller(object).map_or("<none>".into(), |owner| {
                let group = text(owner, &["apiVersion"]).split_once('/').map_or("", |(group, _)| group);
                let kind = format!("{}.{group}", text(owner, &["kind"]).to_lowercase());
                format!("{}/{}", kind.trim_end_matches('.'), text(owner, &["name"]))
            });
            vec![called, ("Controller", json!(owner)), ("Revision", count(object, "revision")), age]
        }
        "jobs.batch" => vec![
            called,
            ("Status", json!(job_status(object))),
            ("Completions", json!(completions(object))),
            ("Duration", json!(job_duration(status, now))),
            age,
            names,
            images,
            picked,
        ],
        "cronjobs.batch" => {
            let job = at(spec, &["jobTemplate", "spec"]);
            let last = match text(status, &["lastScheduleTime"]) {
                "" => "<none>".into(),
                _ => since(status, &["lastScheduleTime"], now),
            };
            vec![
                called,
                ("Schedule", or(spec, &["schedule"], "")),
                ("Timezone", or(spec, &["timeZone"], "<none>")),
                ("Suspend", json!(if spec["suspend"] == true { "True" } else { "False" })),
                ("Active", json!(list(status, &["active"]).len())),
                ("Last Schedule", json!(last)),
                age,
                ("*Containers", each(job, "name")),
                ("*Images", each(job, "image")),
                ("*Selector", selector(&job["selector"])),
            ]
        }
        "horizontalpodautoscalers.autoscaling" => {
            let of = at(spec, &["scaleTargetRef"]);
            let least = number(spec, &["minReplicas"]).map_or("<unset>".into(), |least| least.to_string());
            vec![
                called,
                ("Reference", json!(format!("{}/{}", text(of, &["kind"]), text(of, &["name"])))),
                ("Targets", json!(targets(object))),
                ("MinPods", json!(least)),
                ("MaxPods", count(spec, "maxReplicas")),
                ("Replicas", count(status, "currentReplicas")),
                age,
            ]
        }
        "poddisruptionbudgets.policy" => {
            let pods = |field: &str| match &spec[field] {
                Value::Null => json!("N/A"),
                Value::String(share) => json!(share),
                number => json!(number.to_string()),
            };
            vec![
                called,
                ("Min Available", pods("minAvailable")),
                ("Max Unavailable", pods("maxUnavailable")),
                ("Allowed Disruptions", count(status, "disruptionsAllowed")),
                age,
            ]
        }
        _ => return None,
    })
}

fn job_status(job: &Value) -> &'static str {
    match () {
        () if holds(job, "Complete") => "Complete",
        () if holds(job, "Failed") => "Failed",
        () if is_deleting(job) => "Terminating",
        () if holds(job, "Suspended") => "Suspended",
        () if holds(job, "FailureTarget") => "FailureTarget",
        () if holds(job, "SuccessCriteriaMet") => "SuccessCriteriaMet",
        () => "Running",
    }
}

fn completions(job: &Value) -> String {
    let done = number(job, &["status", "succeeded"]).unwrap_or(0);
    match (number(job, &["spec", "completions"]), number(job, &["spec", "parallelism"]).unwrap_or(0)) {
        (Some(all), _) => format!("{done}/{all}"),
        (None, parallel @ 2..) => format!("{done}/1 of {parallel}"),
        (None, _) => format!("{done}/1"),
    }
}

fn job_duration(status: &Value, now: Timestamp) -> String {
    let time = |field: &str| text(status, &[field]).parse::<Timestamp>().ok();
    let Some(start) = time("startTime") else { return String::new() };
    let end = time("completionTime").unwrap_or(now);
    duration(end.as_second() - start.as_second())
}

/// Returns the measured and the desired value of each metric, such as `cpu: 43%/80%`.
fn targets(scaler: &Value) -> String {
    let current = list(scaler, &["status", "currentMetrics"]);
    let shown = list(scaler, &["spec", "metrics"]).iter().enumerate().map(|(index, metric)| {
        let kind = text(metric, &["type"]);
        let source = format!("{}{}", kind[..kind.len().min(1)].to_lowercase(), kind.get(1..).unwrap_or(""));
        let (wanted, measured) =
            (at(metric, &[&source, "target"]), current.get(index).map(|now| at(now, &[&source, "current"])));
        let measured = |field: &str| measured.map_or(&Value::Null, |measured| at(measured, &[field]));
        let share =
            |value: &Value, none: &str| value.as_i64().map_or(none.into(), |share| format!("{share}%"));
        let is_resource = matches!(kind, "Resource" | "ContainerResource");
        let average = text(wanted, &["averageValue"]);
        let pair = match (average, is_resource) {
            ("", true) => format!(
                "{}/{}",
                share(measured("averageUtilization"), "<unknown>"),
                share(&wanted["averageUtilization"], "<auto>")
            ),
            ("", false) => {
                format!("{}/{}", measured("value").as_str().unwrap_or("<unknown>"), text(wanted, &["value"]))
            }
            (average, _) => format!("{}/{average}", measured("averageValue").as_str().unwrap_or("<unknown>")),
        };
        match kind {
            "Resource" | "ContainerResource" => format!("{}: {pair}", text(metric, &[&source, "name"])),
            "Object" | "External" if !average.is_empty() => format!("{pair} (avg)"),
            _ => pair,
        }
    });
    let shown: Vec<String> = shown.collect();
    match shown.len() {
        0 => "<none>".into(),
        1 | 2 => shown.join(", "),
        more => format!("{} + {} more...", shown[..2].join(", "), more - 2),
    }
}

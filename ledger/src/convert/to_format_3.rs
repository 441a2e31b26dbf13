//! Gives the documents of formats 1 and 2 the keys of format 3, and fills the columns that repeat
//! parts of them.

use super::CONVERT;
use super::rule::{Rule, apply, document, fill, rename};
use crate::database::record::JsonText;
use crate::database::rows::read;
use crate::encrypted::{decrypt, encrypt};
use crate::{Result, sql};
use model::{Flow, Keys, PodChange};
use serde_json::{Value, json};
use sqlx::{Executor, PgConnection};
use uuid::Uuid;

const RULES: &[Rule] = &[
    ("request", "ask_signature", |row, _| {
        Some(json!({"has_callback": !document(row, "parameters")?["callback"].is_null()}))
    }),
    ("request", "plan_signature", |row, _| {
        let plan = plan(document(row, "plan")?);
        Some(
            json!({"summary": plan["summary"].as_str()?, "is_temporary": plan["flow"]["undo"] == "always", "plan": plan}),
        )
    }),
    ("incident", "signature", |row, _| {
        incident_columns(incident(document(row, "doc")?), handling(document(row, "handling")?))
    }),
    ("alert", "signature", |row, _| {
        let mut alert = document(row, "doc")?;
        rename(&mut alert, "told", "reports");
        Some(json!({"severity": alert["severity"].as_u64()?, "doc": alert}))
    }),
    ("alert", "event_signature", |row, _| Some(json!({"source": document(row, "event")?["source"]}))),
    ("attempt", "signature", |row, _| Some(json!({"doc": attempt(document(row, "doc")?)}))),
    ("room_message", "signature", |row, _| Some(json!({"card": card(document(row, "card")?)}))),
    ("inbox", "signature", |row, keys| {
        let context = ("message", row.get::<Uuid>("id").ok()?);
        let mut event: Value = decrypt(keys, &context, &row.get::<JsonText>("event").ok()?.0).ok()?;
        rename(&mut event, "request", "subject");
        Some(json!({"event": read::<Value>(&encrypt(keys, &context, &event)).ok()?}))
    }),
];

/// Changes of columns that need no document.
const COLUMNS: &str = r#"
    update run set digest = r.digest from request r where (r.id, r.revision) = (run.request, run.revision);
    update picture set guard = replace(guard::text, '"asker":', '"requester":')::json where guard::text like '%"asker":%';
    update room_message set guard = replace(guard::text, '"asker":', '"requester":')::json where guard::text like '%"asker":%';
    update room_message set signature = null where card is null"#;

pub(super) async fn rewrite(tx: &mut PgConnection, keys: &Keys, mark: &str) -> Result<()> {
    tx.execute(COLUMNS).await.map_err(sql(CONVERT))?;
    apply(tx, RULES, keys, mark).await
}

pub(super) fn plan(mut plan: Value) -> Value {
    if let Some(blast) = plan.get_mut("blast") {
        rename(blast, "of", "total_pods");
        rename(blast, "outage_warnings", "serious_warnings");
        rename(blast, "with_person", "approval_reason");
        fill(blast, "change", json!(PodChange::default()));
        if let Some(objects) = take_fact(blast, "Objects") {
            blast["objects"] = objects;
        }
    }
    fill(&mut plan, "flow", json!(Flow::default()));
    for steps in ["steps", "undo"] {
        plan.get_mut(steps).and_then(Value::as_array_mut).into_iter().flatten().for_each(step);
    }
    if let Some(flow) = plan.get_mut("flow") {
        rename(flow, "each", "policy_per_object");
    }
    plan
}

/// Removes a fact from the impact of a plan, and returns its value.
fn take_fact(blast: &mut Value, label: &str) -> Option<Value> {
    let facts = blast.get_mut("facts")?.as_array_mut()?;
    let index = facts.iter().position(|fact| fact[0] == label)?;
    facts.remove(index).get(1).cloned()
}

fn step(step: &mut Value) {
    if step["do"] == "helm" {
        fill(step, "deletes", json!([]));
        fill(step, "history", json!([]));
    }
}

pub(super) fn incident(mut incident: Value) -> Value {
    rename(&mut incident, "troubles", "alerts");
    rename(&mut incident, "going_on", "active");
    for healing in incident.get_mut("healings").and_then(Value::as_array_mut).into_iter().flatten() {
        if healing["result"] == "notdone" {
            healing["result"] = "not_done".into();
        }
    }
    incident
}

fn handling(mut handling: Value) -> Value {
    rename(&mut handling, "course", "execution");
    rename(&mut handling, "rests", "stop_reason");
    if let Some(execution) = handling.get_mut("execution") {
        rename(execution, "with_person", "approval_reason");
        fill(execution, "rolled_back", false.into());
    }
    handling
}

pub(super) fn attempt(mut attempt: Value) -> Value {
    fill(&mut attempt, "rolled_back", false.into());
    attempt
}

/// Gives the fields of an early card their attributes, which then followed from the labels.
fn card(mut card: Value) -> Value {
    let attributes = |field: &Value| match field[0].as_str().unwrap_or_default() {
        "Log of" => json!({"part": "log"}),
        "Fix" => json!({"part": "fix"}),
        "Why fixes stopped" | "Reason" => json!({"part": "fix", "is_key": true}),
        "Changed shortly before" => json!({"part": "past", "is_key": true, "role": "likely_cause"}),
        "Changed since" | "Helped before" | "Earlier request" => json!({"part": "past", "is_key": true}),
        "Taken over" => json!({"part": "past", "is_key": true, "role": "warning"}),
        "Kubernetes warnings" => json!({"part": "events", "is_key": true}),
        "Impact" | "Why" | "Requested by" | "Error budget" | "On call now" | "Can approve" => {
            json!({"is_key": true})
        }
        "Warning" => json!({"is_key": true, "role": "warning"}),
        _ => json!({}),
    };
    let attributes = card["fields"].as_array().into_iter().flatten().map(attributes).collect();
    fill(&mut card, "field_attributes", attributes);
    if let Some(guard) = card.get_mut("guard") {
        rename(guard, "asker", "requester");
    }
    if let Some(incident) = card.get_mut("incident") {
        *incident = self::card(incident.take());
    }
    card
}

fn incident_columns(doc: Value, handling: Value) -> Option<Value> {
    let group = doc["group"].as_object()?.values().next()?;
    let taken_by: Vec<&str> =
        [&doc["taken"], &doc["inheritance"]["taken"]].iter().filter_map(|taken| taken[0].as_str()).collect();
    Some(json!({
        "namespace": group["namespace"], "severity": doc["severity"].as_u64()?, "began_at": doc["times"]["began"],
        "taken_by": taken_by, "doc": doc, "handling": handling,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_changed_objects_of_a_plan_leave_its_facts() {
        let converted = plan(json!({"blast": {"facts": [["Objects", "2 Nodes"], ["Steps", "3"]]}}));
        assert_eq!(converted["blast"]["objects"], "2 Nodes");
        assert_eq!(converted["blast"]["facts"], json!([["Steps", "3"]]));
        assert_eq!(plan(converted.clone()), converted);
    }

    #[test]
    fn the_guard_of_a_card_keeps_its_requester() {
        assert_eq!(card(json!({"guard": {"asker": "ann"}}))["guard"], json!({"requester": "ann"}));
    }
}

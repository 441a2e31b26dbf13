//! The endpoint `/manifests` helps people to write manifests for `apply`.

use super::rooms;
use crate::console::auth::form::VerifiedForm;
use crate::console::draw::command::problems;
use crate::console::problem::ErrorPage;
use app::App;
use app::access::guard;
use app::commands::line;
use axum::{Json, extract::State};
use cluster::schema;
use cluster::schema::FieldSuggestion;
use maud::{Html, html};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use text::compute::{in_queue_of, run_cpu_bound};
use text::yaml::MAX_FILE_BYTES;

/// How long to wait for the cluster. The editor repeats the call after the next letter.
const PATIENCE: Duration = Duration::from_secs(2);

/// The text of a manifest, split at the cursor.
#[derive(Deserialize)]
pub(crate) struct EditorText {
    room: String,
    /// The name of the cluster. Empty for the default cluster of the room.
    cluster: String,
    before: String,
    after: String,
}

/// Returns completions at the cursor, and the mistakes in the manifest.
pub(crate) async fn help(
    State(app): State<App>,
    VerifiedForm(viewer, EditorText { room, cluster, before, after }): VerifiedForm<EditorText>,
) -> Result<Json<Value>, ErrorPage> {
    if before.len() + after.len() > MAX_FILE_BYTES {
        let hint = html! { p.small { "The file is larger than 1 MB. Split it into several requests." } };
        return Ok(answer(&[], hint));
    }
    let (who, now) = (viewer.who(), app.now());
    let room = rooms::room_id(&app, &viewer, &room)?;
    let clusters = app.clusters_for(&who, now);
    let of_room = line::context(&app, Some(&room), &clusters).cluster;
    let Some(cluster) = Some(cluster.as_str()).filter(|name| !name.is_empty()).or(of_room) else {
        let hint = html! { p.small { "Choose a cluster to see suggestions and validation errors." } };
        return Ok(answer(&[], hint));
    };
    let cluster = app.client_for(&who, &guard::cluster(cluster), now);
    let cluster = cluster.map_err(|refusal| ErrorPage::Bad(refusal.to_string()))?;
    let file = format!("{}{after}", finished(&before, &after));
    let Some((known, served)) = app.snapshots.schemas(&cluster, &file, PATIENCE).await else {
        let silent = "There are no suggestions, because the cluster does not answer.";
        return Ok(answer(&[], html! { p.small { (silent) } }));
    };
    let read = move || {
        answer(&schema::complete(&before, &after, &known, &served), problems(&schema::check(&file, &known)))
    };
    // Do not spawn a task. Tasks would pile up if a client sends files and disconnects.
    Ok(in_queue_of(viewer.actor.as_str(), async { run_cpu_bound(MAX_FILE_BYTES, read) }).await)
}

/// Returns the text before the cursor without an unfinished field name. An unfinished name makes
/// the YAML invalid, which would hide all other mistakes.
fn finished<'a>(before: &'a str, after: &str) -> &'a str {
    let start = before.trim_end_matches(|letter: char| letter.is_ascii_alphanumeric());
    let line = start.rsplit('\n').next().unwrap_or_default();
    let is_field =
        line.trim_start_matches([' ', '-']).is_empty() && (after.is_empty() || after.starts_with('\n'));
    if is_field { start } else { before }
}

fn answer(choices: &[FieldSuggestion], problems: Html) -> Json<Value> {
    Json(json!({ "choices": choices, "problems": problems.into_string() }))
}

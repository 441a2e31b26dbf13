//! Shows a command as a form. Other pages link to filled forms, such as
//! `/commands/restart?target=deploy/checkout&namespace=shop&cluster=prod-eu`.

use super::{room, rooms};
use crate::console::auth::form::VerifiedForm;
use crate::console::auth::viewer::Viewer;
use crate::console::draw::command::Form;
use crate::console::problem::ErrorPage;
use actions::catalogue::EditOrigin;
use actions::policy::Principal;
use app::App;
use app::cards::{Card, Tone};
use app::commands::grammar::{AskLine, DRY_RUN, ParsedCommand, WHY};
use app::commands::inventory::edit::{self, EditConflict};
use app::commands::inventory::versions;
use app::commands::reply::{Caller, Reply};
use app::commands::suggest::{completion, nearest};
use app::commands::{answer, grammar, line};
use app::settings::Room;
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse, Redirect, Response};
use cluster::objects::parse_target;
use jiff::Timestamp;
use ledger::{InventoryFilter, LedgerError};
use maud::Html;
use model::{KnownObject, RoomId, Target, WORKLOADS, action_name};
use std::collections::BTreeMap;
use text::compute::in_queue_of;

/// Names of the form's own fields. They cannot clash with a command's parameters, whose names
/// contain no underscore.
const ROOM: &str = "form_room";
const KEY: &str = "form_key";
/// The field of a link to `apply` that names the object whose manifest fills the editor.
pub(crate) const EDIT: &str = "edit";
const MANIFESTS: &str = "manifests";
/// Fields with which people confirm what they have read. A link must not fill them.
const CONFIRMATIONS: [&str; 2] = ["typed", "code"];

type FieldValues = BTreeMap<String, String>;

const NONE: ErrorPage = ErrorPage::NotFound("This command does not exist.");

/// Handles `GET /commands/{name}`.
pub(crate) async fn page(
    State(app): State<App>,
    viewer: Viewer,
    Path(name): Path<String>,
    Query(mut values): Query<FieldValues>,
) -> Result<Html, ErrorPage> {
    values.retain(|name, _| !CONFIRMATIONS.contains(&name.as_str()));
    let mut wrong = None;
    if let Some(target) = edited(&values).filter(|_| name == action_name::APPLY) {
        match versions::manifest(&app, &caller(&app, &viewer, None), &target).await? {
            Ok((version, manifest)) => {
                let origin = EditOrigin { target, opened: version, seen: version }.to_string();
                values.extend([(MANIFESTS.to_string(), manifest), (EditOrigin::OPTION.to_string(), origin)]);
            }
            Err(refusal) => wrong = Some(app::cards::draw::refusal(&refusal)),
        }
    }
    draw(&app, &viewer, &name, values, wrong.as_ref(), None).await
}

fn edited(values: &FieldValues) -> Option<Target> {
    let (object, namespace) =
        (parse_target(values.get(EDIT)?).ok()?, parse_target(values.get("target")?).ok()?);
    Some(Target::new(values.get("cluster")?, Some(&namespace.name), object.kind, object.name))
}

/// Returns the object in the fields `target`, `namespace` and `cluster`.
fn named_object(values: &FieldValues) -> Option<Target> {
    let object = parse_target(values.get("target")?).ok()?;
    Some(Target::new(values.get("cluster")?, Some(values.get("namespace")?), object.kind, object.name))
}

fn caller(app: &App, viewer: &Viewer, room: Option<RoomId>) -> Caller {
    let (actor, now) = (viewer.actor.clone(), app.now());
    Caller { actor, who: viewer.who(), room, key: String::new(), now, sent_at: None }
}

/// Handles `POST /commands/{name}`, which sends the command to the room or shows its plan.
pub(crate) async fn send(
    State(app): State<App>,
    Path(name): Path<String>,
    VerifiedForm(viewer, values): VerifiedForm<FieldValues>,
) -> Result<Response, ErrorPage> {
    let text = grammar::line(&app.grammar, &name, &values).ok_or(NONE)?;
    let given = |name: &str| values.get(name).map(String::as_str).unwrap_or_default();
    let room = rooms::room_id(&app, &viewer, given(ROOM))?;
    let (who, now) = (viewer.who(), app.now());
    let clusters = app.clusters_for(&who, now);
    let parsed = grammar::parse(&text, &line::context(&app, Some(&room), &clusters));
    let parsed = match parsed {
        Ok(parsed) => parsed,
        Err(wrong) => {
            return Ok(draw(&app, &viewer, &name, values, Some(&*wrong), None).await?.into_response());
        }
    };
    if let Some(EditConflict { card, origin }) = conflict(&app, &viewer, &parsed, &values).await? {
        let mut values = values;
        values.insert(EditOrigin::OPTION.into(), origin.to_string());
        return Ok(draw(&app, &viewer, &name, values, Some(&card), None).await?.into_response());
    }
    let closed = app.config.room(&room).and_then(|settings| line::refusal_in_room(settings, &parsed));
    if let ParsedCommand::Ask(parsed) = parsed
        && parsed.dry_run
    {
        let (wrong, plan) = match closed {
            Some(closed) => (Some(closed), None),
            None => preview(&app, &viewer, parsed, &text, now).await?,
        };
        return Ok(draw(&app, &viewer, &name, values, wrong.as_ref(), plan).await?.into_response());
    }
    let room::Sent { whisper, request, .. } = room::send(&app, &viewer, &room, given(KEY), &text).await?;
    if let Some(id) = request.filter(|_| whisper.is_none())
        && app.view_for(&who, id, now).await?.is_some()
    {
        return Ok(Redirect::to(&format!("/requests/{id}")).into_response());
    }
    // Show the form again if it lacks a reason, or if a typed file would be lost after a mistake.
    let wrong = whisper.as_ref().filter(|card| {
        let lacks_reason = card.buttons.iter().any(|button| button.wants_reason);
        card.tone == Tone::Bad && (lacks_reason || grammar::takes_file(&name))
    });
    if wrong.is_some() {
        return Ok(draw(&app, &viewer, &name, values, wrong, None).await?.into_response());
    }
    room::answered(&app, &viewer, room.local_id(), whisper).await
}

/// Returns the conflict of an edited object with the changes of others.
async fn conflict(
    app: &App,
    viewer: &Viewer,
    parsed: &ParsedCommand,
    values: &FieldValues,
) -> Result<Option<EditConflict>, LedgerError> {
    let origin = values.get(EditOrigin::OPTION).and_then(|written| EditOrigin::parse(written));
    let (ParsedCommand::Ask(line), Some(origin), Some(file)) = (parsed, origin, values.get(MANIFESTS)) else {
        return Ok(None);
    };
    if line.target.cluster != origin.target.cluster {
        return Ok(None);
    }
    in_queue_of(viewer.actor.as_str(), edit::conflict(app, &caller(app, viewer, None), origin, file)).await
}

/// Plans a dry run and posts nothing in a room. Returns the card of the error, or that of the plan.
async fn preview(
    app: &App,
    viewer: &Viewer,
    parsed: AskLine,
    text: &str,
    now: Timestamp,
) -> Result<(Option<Card>, Option<Card>), ErrorPage> {
    room::check_length(text)?;
    room::check_rate(app, viewer, text)?;
    Ok(match answer::preview(app, &viewer.actor, parsed, text, now).await? {
        Reply::Request(request) => {
            let who = viewer.who();
            let view = app.view_for(&who, request.id, now).await?;
            (None, view.map(|view| rooms::request_card(app, viewer, &view, now)))
        }
        Reply::Refused(refusal) => (Some(app::cards::draw::refusal(&refusal)), None),
        Reply::Public(card) | Reply::Private(card) | Reply::PublicError(card) | Reply::PrivateError(card) => {
            (Some(*card), None)
        }
    })
}

async fn draw(
    app: &App,
    viewer: &Viewer,
    name: &str,
    mut values: FieldValues,
    wrong: Option<&Card>,
    plan: Option<Card>,
) -> Result<Html, ErrorPage> {
    let fields = grammar::fields(&app.grammar, name).ok_or(NONE)?;
    let takes = |room: &&Room| room.allows_command(name);
    let rooms: Vec<&Room> = rooms::rooms(app, viewer).filter(takes).collect();
    let chosen = rooms.iter().find(|room| values.get(ROOM).is_some_and(|name| name == room.name()));
    const CLOSED: ErrorPage = ErrorPage::NotFound("None of your rooms allows this command.");
    let room = *chosen.or(rooms.first()).ok_or(CLOSED)?;
    let (who, now) = (viewer.who(), app.now());
    let clusters = app.clusters_for(&who, now);
    let context = line::context(app, Some(&room.id), &clusters);
    // In commands without a namespace, `cluster` is a filter and needs no default.
    let has_place = fields.iter().any(|field| field.name == "namespace");
    if let Some(cluster) =
        context.cluster.filter(|name| has_place && clusters.listed.iter().any(|one| one == name))
    {
        values.entry("cluster".into()).or_insert_with(|| cluster.into());
        if let Some(namespace) = context.namespace {
            values.entry("namespace".into()).or_insert_with(|| namespace.into());
        }
    }
    let mut begun = name.to_string();
    for place in ["cluster", "namespace"] {
        if let Some(value) = values.get(place).filter(|value| !value.is_empty()) {
            begun.push_str(&format!(" --{place} {value}"));
        }
    }
    let names = completion::names(app, &who, &begun, &context, now).await;
    let workload = workload(app, &who, &values, now).await?;
    let mut without_why = values.clone();
    without_why.retain(|name, _| name != WHY && name != DRY_RUN);
    let caller = caller(app, viewer, Some(room.id.clone()));
    let versions = match named_object(&values).filter(|_| name == action_name::RESTORE) {
        Some(target) => versions::table(app, &caller, &target).await?,
        None => None,
    };
    let needs_why = grammar::line(&app.grammar, name, &without_why)
        .is_some_and(|line| nearest::needs_why(app, &caller, &line));
    let fields = fields.into_iter().map(|field| {
        let typed = format!("{begun}{} ", field.before);
        let words = grammar::complete(&typed, typed.len(), &context, &names);
        let value = values.get(&field.name).unwrap_or(&field.default).clone();
        (field, value, words)
    });
    let is_production = |name: &&str| app.clusters.get(name).is_ok_and(|cluster| cluster.is_production());
    Ok(Form {
        viewer,
        command: name,
        summary: grammar::summary(&app.grammar, name),
        fields: fields.collect(),
        rooms: rooms.iter().map(|room| room.name()).collect(),
        room: room.name(),
        production: clusters.listed.iter().map(String::as_str).filter(is_production).collect(),
        workload,
        versions,
        needs_why,
        wrong,
        plan,
    }
    .draw())
}

/// Returns the workload that the form names, if there is one.
async fn workload(
    app: &App,
    who: &Principal,
    values: &FieldValues,
    now: Timestamp,
) -> Result<Vec<KnownObject>, LedgerError> {
    let Some(target) = named_object(values).filter(|target| WORKLOADS.contains(&target.kind)) else {
        return Ok(Vec::new());
    };
    let filter = InventoryFilter {
        clusters: vec![target.cluster],
        kinds: vec![target.kind],
        namespace: target.namespace,
        name: Some(target.name),
        limit: 1,
        ..InventoryFilter::default()
    };
    app.objects_for(who, filter, now).await
}

//! The commands `calendar` and `maintenance`.

use crate::App;
use crate::access::Guard;
use crate::calendar::{CalendarEntry, maintenance_access};
use crate::cards::{Button, Card, CardField, FieldRole, Table, Tone, draw, visible::without_markup};
use crate::commands::grammar::{AT, CLUSTER, NAMESPACE, OwnLine};
use crate::commands::reply::{Caller, CommandResult, Reply, Stop};
use crate::shown::Shown;
use actions::policy::{Access, IncidentAction, PlannedStart, Scope};
use cluster::ClusterError;
use jiff::{SignedDuration, Timestamp};
use ledger::{HealingEntry, InventoryFilter, LedgerError};
use model::incident::{Matcher, Silence};
use model::{Digest, Kind, entry_kind};
use serde_json::json;
use text::secret::hide_typed;
use text::similar::nearest;
use uuid::Uuid;

/// Maximum number of table rows. The console shows all entries.
const MAX_ROWS: usize = 40;
/// Maximum number of namespaces to read from the inventory.
const MAX_NAMESPACES: u32 = 10_000;

pub async fn show(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let mut all = app.calendar_for(&caller.who, caller.now).await?;
    if let Some(cluster) = command.text(CLUSTER) {
        all.retain(|one| one.clusters.iter().any(|of| of == cluster));
    }
    let more = all.len().saturating_sub(MAX_ROWS);
    all.truncate(MAX_ROWS);
    let row = |one: &CalendarEntry| {
        let until = one.until.map(draw::time).unwrap_or_default();
        vec![draw::time(one.from), until, one.kind.into(), one.place(), one.text.clone()]
    };
    Ok(Reply::public(Card {
        text: all.is_empty().then(|| "Nothing is planned.".into()),
        guard: Guard::all(all.iter().map(|one| one.guard.clone())),
        table: Table::new(&["from", "until", "kind", "where", "what"], all.iter().map(row), []),
        footer: (more > 0).then(|| format!("{more} more are in the console.")),
        link: Some("/calendar".into()),
        ..Card::titled(Tone::Neutral, "Calendar")
    }))
}

fn error_reply(title: String, text: String) -> Stop {
    Stop::Reply(Reply::private_error(Card { text: Some(Shown::own(text)), ..Card::titled(Tone::Bad, title) }))
}

fn entry(caller: &Caller, kind: &'static str, silence: &Silence) -> HealingEntry {
    let body = json!({ "person": caller.who.person, "silence": silence });
    HealingEntry { kind, actor: caller.actor.to_string(), request: None, body }
}

/// Announces or ends maintenance of a cluster or namespace. Maintenance silences its alerts.
pub async fn handle_maintenance(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let text = |name: &str| command.text(name).map(String::from);
    let (cluster, namespace) = (text(CLUSTER).unwrap_or_default(), text(NAMESPACE));
    let known = app.clusters_for(&caller.who, caller.now).listed;
    if !known.contains(&cluster) {
        let title = format!("There is no cluster '{cluster}'");
        return Err(error_reply(title, format!("You can see: {}", known.join(", "))));
    }
    let policy = app.policy.current();
    policy.require_person(&caller.who.person)?;
    let scope = Scope::of(namespace.as_deref());
    let access = Access::events(&cluster, scope);
    app.may_act_on_incident(IncidentAction::Silence, &caller.who, &access, caller.now)?;

    let place = namespace.as_ref().map_or(cluster.clone(), |namespace| format!("{cluster}/{namespace}"));
    let card = Card {
        cluster: Some(draw::badge(&cluster, &app.labels(&cluster))),
        guard: maintenance_access(&cluster, namespace.as_deref()).into(),
        ..Card::titled(Tone::Neutral, format!("Maintenance of {place}"))
    };
    let matcher =
        Matcher { cluster: Some(cluster.clone()), namespace: namespace.clone(), ..Matcher::default() };
    if command.matches.get_flag("end") {
        return end_maintenance(app, caller, command, &matcher, &place, card).await;
    }
    if let Some(namespace) = &namespace {
        require_namespace(app, caller, &cluster, namespace).await?;
    }
    let lasts = command.matches.get_one::<SignedDuration>("lasts").copied().unwrap_or_default();
    let planned = command.matches.get_one::<PlannedStart>(AT).map(|at| policy.planned_start(*at, caller.now));
    let from = planned.transpose()?.unwrap_or(caller.now);
    let (why, by) = (command.why().unwrap_or_default(), &caller.who.person.0);
    let silence = Silence::new(silence_id(caller, command, 0), matcher, from, lasts, by, &why)
        .map_err(|refusal| error_reply("Cannot announce this maintenance".into(), refusal.to_string()))?;
    if !store(app, caller, entry_kind::MAINTENANCE_ANNOUNCED, std::slice::from_ref(&silence)).await? {
        return Ok(already_handled(card));
    }
    let begins = (from > caller.now)
        .then(|| CardField::new("From", Shown::own(draw::time(from))).with_role(FieldRole::PlannedTime));
    let fields = [
        CardField::new("Until", Shown::own(draw::time(silence.until))),
        CardField::new("By", Shown::own(by.clone())),
    ];
    let paused = "During maintenance, Petrel runs no automatic fixes there and pages nobody.";
    let only = namespace.map(|name| format!(" -n {name}")).unwrap_or_default();
    let end = format!("maintenance --end --at {from:.0} -c {cluster}{only}");
    Ok(Reply::public(Card {
        text: Some(Shown::own(format!("{}\n{paused}", without_markup(&why)))),
        buttons: vec![Button::command("end", if from > caller.now { "Cancel" } else { "End" }, end)],
        fields: begins.into_iter().chain(fields).collect(),
        ..card
    }))
}

/// Refuses a namespace that does not exist, because its maintenance would protect nothing. The
/// inventory decides while the cluster does not answer. If that is empty too, the name is accepted.
async fn require_namespace(app: &App, caller: &Caller, cluster: &str, namespace: &str) -> Result<(), Stop> {
    let filter = InventoryFilter {
        clusters: vec![cluster.into()],
        kinds: vec!["Namespace".into()],
        limit: MAX_NAMESPACES,
        ..InventoryFilter::default()
    };
    let known = app.ledger.inventory().list(&filter).await?;
    if known.iter().any(|one| one.name == namespace) {
        return Ok(());
    }
    let object = Kind::Namespace.object(None, namespace);
    let found = async { app.clusters.get(cluster)?.get(&object).await };
    match found.await {
        Ok(_) => return Ok(()),
        Err(ClusterError::NotFound { .. }) => {}
        Err(_) if known.is_empty() => return Ok(()),
        Err(_) => {}
    }
    let may_see = |name: &&str| {
        app.may_query(&caller.who, &maintenance_access(cluster, Some(name)), caller.now).is_ok()
    };
    let similar = nearest(namespace, known.iter().map(|one| one.name.as_str())).filter(may_see);
    let hint = similar.map(|name| format!(" Did you mean {name}?")).unwrap_or_default();
    let title = format!("There is no namespace '{namespace}' in {cluster}");
    Err(error_reply(title, format!("No maintenance was announced.{hint}")))
}

/// Ends the maintenance of a cluster or namespace that begins at `--at`. Without that option, ends
/// the current one, or else cancels all planned ones.
async fn end_maintenance(
    app: &App,
    caller: &Caller,
    command: &OwnLine,
    matcher: &Matcher,
    place: &str,
    card: Card,
) -> CommandResult {
    let mut standing = app.ledger.incidents().silences(caller.now).await?;
    standing.retain(|silence| silence.matcher == *matcher);
    if let Some(start) = named_start(app, caller, command)? {
        standing.retain(|silence| silence.from.as_second() == start.as_second());
    }
    let has_begun = standing.iter().any(|silence| silence.from <= caller.now);
    standing.retain(|silence| (silence.from <= caller.now) == has_begun);
    if standing.is_empty() {
        let text = "`calendar` lists maintenance of all clusters.".into();
        return Err(error_reply(format!("There is no maintenance of {place} to end"), text));
    }
    let end = |(index, silence): (usize, &Silence)| {
        silence.ended(silence_id(caller, command, index), &caller.who.person.0)
    };
    let ends: Vec<Silence> = standing.iter().enumerate().map(end).collect();
    if !store(app, caller, entry_kind::MAINTENANCE_ENDED, &ends).await? {
        return Ok(already_handled(card));
    }
    let what = if has_begun { "has ended" } else { "is cancelled" };
    Ok(Reply::public(Card { title: format!("The maintenance of {place} {what}"), ..card }))
}

/// Returns the time of `--at`. A timestamp can be in the past, because it names a maintenance.
fn named_start(app: &App, caller: &Caller, command: &OwnLine) -> Result<Option<Timestamp>, Stop> {
    Ok(match command.matches.get_one::<PlannedStart>(AT) {
        Some(PlannedStart::At(at)) => Some(*at),
        Some(at) => Some(app.policy.current().planned_start(*at, caller.now)?),
        None => None,
    })
}

/// Returns the id of a command's silence with this index. The inbox or an API client can repeat a
/// command, which then gets the same ids.
/// Otherwise a second `--end` would cancel planned maintenance.
fn silence_id(caller: &Caller, command: &OwnLine, index: usize) -> Uuid {
    let Digest(hash) = Digest::of(&json!([caller.key, hide_typed(&command.canonical), index]));
    Uuid::from_bytes(std::array::from_fn(|at| hash[at]))
}

/// Stores silences with log entries of this kind. Returns false if the command is a repetition.
async fn store(
    app: &App,
    caller: &Caller,
    kind: &'static str,
    silences: &[Silence],
) -> Result<bool, LedgerError> {
    let entries: Vec<_> = silences.iter().map(|silence| entry(caller, kind, silence)).collect();
    let is_new = app.ledger.incidents().store_silences(silences, &entries, caller.now).await?;
    app.refresh_maintenance(caller.now).await?;
    Ok(is_new)
}

fn already_handled(card: Card) -> Reply {
    let text = "Petrel has already run this command. `calendar` shows the current maintenance.";
    Reply::public(Card { text: Some(Shown::own(text)), ..card })
}

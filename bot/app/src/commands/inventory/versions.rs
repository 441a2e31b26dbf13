//! The command `versions` lists the versions of an object's configuration, or compares two of them.

use crate::App;
use crate::access::Guard;
use crate::cards::{Button, Card, Code, Table, Tone, draw};
use crate::commands::grammar::OwnLine;
use crate::commands::line::target;
use crate::commands::reply::{Caller, CommandResult, Reply, Stop};
use crate::shown::Shown;
use actions::policy::Access;
use actions::secrets;
use cluster::objects::{diff, masked_view, yaml};
use helm::{ChartSecretReader, ChartSecrets};
use ledger::{LedgerError, RequestFilter, VersionFilter};
use model::{ObjectRef, ObjectVersion, Refusal, Request, Target, is_of_release};
use serde_json::Value;
use text::secret::has_hidden_value;

const MAX_VERSIONS: u32 = 30;

pub async fn show(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let target = target(command)?;
    let guard = may_read(app, caller, &target).await?;
    let number = |name| command.matches.get_one::<u32>(name).copied();
    let card = match (number("version"), number("other")) {
        (Some(old), Some(new)) => compare(app, &target, old, new).await?,
        (Some(new), None) => compare(app, &target, new - 1, new).await?,
        (None, _) => list(app, caller, &target).await?,
    };
    let cluster = Some(draw::badge(&target.cluster, &app.labels(&target.cluster)));
    let card = Card { cluster, guard: Guard::all([guard, card.guard.clone()]), ..card };
    let card = app.with_staleness_note(card, std::slice::from_ref(&target.cluster), caller.now).await?;
    Ok(Reply::visible_to(app, caller, card))
}

/// Fails if the policy or the cluster hides an object from the caller. Otherwise returns a guard
/// that applies the same check to other readers.
pub async fn may_read(app: &App, caller: &Caller, target: &Target) -> Result<Guard, Refusal> {
    let Caller { who, now, .. } = caller;
    app.may_query(who, &Access::describe(target), *now)?;
    let Target { cluster, namespace, kind, name, .. } = target;
    match app.may_get(who, cluster, kind, namespace.as_deref(), name, *now).await {
        true => Ok(Guard::configuration(target)),
        false => Err(Refusal::Policy { reason: "The cluster does not let you read this object.".into() }),
    }
}

/// Returns the table of an object's versions, or `None` if the caller may see none.
pub async fn table(app: &App, caller: &Caller, target: &Target) -> Result<Option<Table>, LedgerError> {
    if may_read(app, caller, target).await.is_err() {
        return Ok(None);
    }
    Ok(list(app, caller, target).await?.table)
}

/// Returns the newest version with its number, as YAML to edit and apply. Refuses an object with
/// secrets, because `apply` would write their placeholders.
pub async fn manifest(
    app: &App,
    caller: &Caller,
    target: &Target,
) -> Result<Result<(u32, String), Refusal>, LedgerError> {
    if let Err(refusal) = may_read(app, caller, target).await {
        return Ok(Err(refusal));
    }
    let refused = |reason: &str| Ok(Err(Refusal::Invalid { reason: reason.into() }));
    let inventory = app.ledger.inventory();
    let newest = match inventory.versions(&VersionFilter::of(target, 1)).await?.pop() {
        Some(newest) => inventory.configuration(target, newest.number).await?.map(|doc| (newest.number, doc)),
        None => None,
    };
    let Some((number, newest)) = newest else { return refused("Petrel has not stored this object yet.") };
    let (chart, live) = sources_of_secrets(app, target, &[&newest]).await;
    let view = |chart: &ChartSecrets| yaml(&masked_view(&newest, &secrets::known(chart, &[&newest, &live])));
    let manifest = view(&chart);
    if has_hidden_value(&manifest) {
        let is_guess = !has_hidden_value(&view(&ChartSecrets { is_incomplete: false, ..chart }));
        return refused(match is_guess {
            true => {
                "Petrel cannot read the Helm release of this object, so it guesses that some of its words are \
                 passwords. Apply its own file instead, or let Petrel get and list Secrets in this namespace."
            }
            false => "This object contains secrets, which Petrel does not show. Apply its own file instead.",
        });
    }
    Ok(Ok((number, manifest)))
}

async fn list(app: &App, caller: &Caller, target: &Target) -> Result<Card, LedgerError> {
    let versions = app.ledger.inventory().versions(&VersionFilter::of(target, MAX_VERSIONS)).await?;
    let title = format!("Versions of {} {}", target.kind, target.name);
    if versions.is_empty() {
        let text = "Petrel has no versions of this object. It keeps versions for 30 days.".to_string();
        return Ok(Card { text: Some(Shown::own(text)), ..Card::titled(Tone::Neutral, title) });
    }
    let ids = Some(versions.iter().filter_map(|version| version.request).collect());
    let filter = RequestFilter { ids, limit: MAX_VERSIONS, ..RequestFilter::default() };
    let requests = app.requests_for(&caller.who, filter, caller.now).await?.rows;
    let row = |version: &ObjectVersion| {
        let request = requests.iter().find(|request| Some(request.id) == version.request);
        let by = |request: &Request| {
            let why = request.ask.why.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
            format!("{}, request {}{why}", request.ask.person, request.id.short())
        };
        let by = request.map_or_else(|| version.manager.clone(), by);
        vec![version.number.to_string(), draw::time(version.at), by, version.summary()]
    };
    let (kind, name, newest) = (target.kind.to_lowercase(), &target.name, versions[0].number);
    let show = format!("versions {} {newest}", target.command_arguments());
    let show = Button::command("show-version", &format!("Show version {newest}"), show);
    let previous = versions.get(1).map(|version| restore_button(target, version.number));
    Ok(Card {
        buttons: [show].into_iter().chain(previous).collect(),
        table: Table::new(&["version", "since", "by", "changes"], versions.iter().map(row), []),
        footer: Some(format!(
            "`versions {kind}/{name} {newest}` shows a version, `restore {kind}/{name} VERSION` goes back to it. \
             The revisions for `rollback --to` have other numbers, which `describe` lists."
        )),
        guard: Guard::all(requests.iter().map(Guard::request)),
        ..Card::titled(Tone::Neutral, title)
    })
}

fn restore_button(target: &Target, version: u32) -> Button {
    let line = format!("restore {} {version}", target.command_arguments());
    Button::command("restore-version", &format!("Restore version {version}"), line)
}

/// Returns the secrets of the chart, and the live object, which alone has the values of named secrets.
async fn sources_of_secrets(app: &App, target: &Target, versions: &[&Value]) -> (ChartSecrets, Value) {
    let newest = versions.last().copied().unwrap_or(&Value::Null);
    let of_release = versions.iter().copied().rfind(|one| is_of_release(one)).unwrap_or(newest);
    let Ok(cluster) = app.clusters.get(&target.cluster) else {
        return (ChartSecrets::without_cluster(of_release), Value::Null);
    };
    let chart = ChartSecretReader::new(&cluster).read(of_release).await;
    let api_version = newest["apiVersion"].as_str().unwrap_or_default();
    let object = ObjectRef::new(api_version, &target.kind, target.namespace.as_deref(), &target.name);
    (chart, cluster.get(&object).await.unwrap_or_default())
}

/// Returns the diff of two stored versions, without secrets and their copies.
pub(super) async fn shown_diff(app: &App, target: &Target, before: Value, after: Value) -> String {
    let (chart, live) = sources_of_secrets(app, target, &[&before, &after]).await;
    draw::head(&diff(&before, &after, &secrets::known(&chart, &[&before, &after, &live])))
}

async fn compare(app: &App, target: &Target, old: u32, new: u32) -> Result<Card, Stop> {
    let (before, after) = (
        app.ledger.inventory().configuration(target, old).await?,
        app.ledger.inventory().configuration(target, new).await?,
    );
    let words = format!("{} {}", target.kind, target.name);
    let Some(after) = after.filter(|_| before.is_some() || old + 1 == new) else {
        let text = format!("`versions {}/{}` lists all versions.", target.kind.to_lowercase(), target.name);
        let title = format!("{words} does not have these versions");
        return Ok(Card { text: Some(Shown::own(text)), ..Card::titled(Tone::Bad, title) });
    };
    let buttons = Vec::from_iter(before.as_ref().map(|_| restore_button(target, old)));
    let text = shown_diff(app, target, before.unwrap_or_default(), after).await;
    let code = (!text.is_empty()).then(|| Code::diff(text));
    let same = code.is_none().then(|| "There is no difference.".to_string());
    Ok(Card {
        code,
        buttons,
        text: same.map(Shown::own),
        ..Card::titled(Tone::Neutral, format!("{words}: version {old} → {new}"))
    })
}

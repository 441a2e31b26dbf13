//! Completes the values that Petrel looks up: ids of requests and incidents, and containers.

use super::completion::Completion;
use crate::App;
use crate::cards::draw;
use crate::commands::grammar::{OwnCommand, TypedArgument};
use actions::policy::{Access, Principal};
use cluster::objects::parse_target;
use cluster::owner;
use cluster::views::Workload;
use cluster::views::core::Container;
use jiff::Timestamp;
use ledger::{IncidentFilter, InventoryFilter, LedgerError, RequestFilter};
use model::{ImageRef, Request, RequestState, Target};
use std::time::Duration;
use text::mask::redact_image;

const MAX_IDS: u32 = 20;
/// How long completion waits for a cluster. Discord drops answers after three seconds.
const PATIENCE: Duration = Duration::from_millis(2500);

/// The cluster and the namespace of a command, as far as they are known.
pub(super) type Place<'a> = (Option<&'a str>, Option<&'a str>);

/// Returns the values that `who` may see. Returns `None` if the argument needs no lookup.
pub(super) async fn of(
    app: &App,
    who: &Principal,
    argument: &TypedArgument,
    place: Place<'_>,
    now: Timestamp,
) -> Option<Vec<Completion>> {
    let containers = async |completion: fn(&Container) -> Completion| {
        let workload = workload(app, who, argument.first.as_deref()?, place, now).await?;
        Some(workload.containers().map(completion).collect())
    };
    // A failed lookup suggests nothing. The command itself reports the problem.
    let found: Option<Vec<Completion>> = match (argument.command, argument.name.as_str()) {
        (Some(command), "id") => ids(app, who, command, now).await.ok(),
        (None, "images") => containers(with_repository).await,
        (None, "container") => {
            containers(|one| Completion { word: one.name.clone(), help: image(one) }).await
        }
        _ => return None,
    };
    Some(found.into_iter().flatten().filter(|one| one.word.starts_with(&argument.typed)).collect())
}

async fn ids(
    app: &App,
    who: &Principal,
    command: OwnCommand,
    now: Timestamp,
) -> Result<Vec<Completion>, LedgerError> {
    use OwnCommand as Own;
    let newest = async |states: &[RequestState]| {
        let filter = RequestFilter { states: states.to_vec(), limit: MAX_IDS, ..RequestFilter::default() };
        app.requests_for(who, filter, now).await.map(|page| page.rows)
    };
    let requests = match command {
        Own::Approve | Own::Deny => app.needs(who, now).await?.approvals,
        Own::Retry | Own::Skip => app.needs(who, now).await?.questions,
        Own::Cancel | Own::EndEarly => newest(&RequestState::OPEN).await?,
        Own::Request | Own::Undo | Own::PullRequest => newest(&[]).await?,
        Own::Incident | Own::Why | Own::Take | Own::Silence | Own::Resolve | Own::Unblock => {
            return incidents(app, who, now).await;
        }
        _ => Vec::new(),
    };
    let completion = |request: &Request| Completion {
        word: request.id.short(),
        help: format!("{} in {}, by {}", draw::title(request), draw::place(request), request.ask.person),
    };
    Ok(requests.iter().take(MAX_IDS as usize).map(completion).collect())
}

async fn incidents(app: &App, who: &Principal, now: Timestamp) -> Result<Vec<Completion>, LedgerError> {
    let filter = IncidentFilter { open: true, limit: MAX_IDS, ..IncidentFilter::default() };
    let open = app.worst_incidents_for(who, filter, 1, now).await?.rows.into_iter();
    let completions =
        open.map(|(incident, _)| Completion { word: incident.id.short(), help: incident.title() });
    Ok(completions.collect())
}

/// Reads a workload such as `deploy/cart`. If its place is incomplete, takes one from the inventory.
async fn workload(
    app: &App,
    who: &Principal,
    typed: &str,
    place: Place<'_>,
    now: Timestamp,
) -> Option<Workload> {
    let named = parse_target(typed).ok()?;
    let target = match place {
        (Some(cluster), Some(namespace)) => Target::new(cluster, Some(namespace), named.kind, named.name),
        (cluster, namespace) => {
            let filter = InventoryFilter {
                clusters: cluster.into_iter().map(String::from).collect(),
                kinds: vec![named.kind],
                namespace: namespace.map(String::from),
                name: Some(named.name),
                limit: 1,
                ..InventoryFilter::default()
            };
            let known = app.objects_for(who, filter, now).await.ok()?.pop()?;
            Target::new(&known.cluster, known.namespace.as_deref(), known.kind, known.name)
        }
    };
    let namespace = target.namespace.as_deref().filter(|name| cluster::is_dns_label(name))?;
    let object = owner::object(Some(namespace), &target.kind, &target.name)?;
    let cluster = app.client_for(who, &Access::describe(&target), now).ok()?;
    let live = tokio::time::timeout(PATIENCE, cluster.get(&object)).await.ok()?.ok()?;
    Workload::at(&object, &live)
}

fn image(container: &Container) -> String {
    redact_image(container.image.as_deref().unwrap_or_default())
}

/// Suggests `app=registry.example/checkout:`, so that people type only the new tag.
fn with_repository(container: &Container) -> Completion {
    let image = image(container);
    let parts = ImageRef::parse(&image);
    let help = parts.tag.map(|tag| format!("now {tag}")).unwrap_or_default();
    Completion { word: format!("{}={}:", container.name, parts.repository), help }
}

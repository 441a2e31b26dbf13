//! Runs a query in a cluster, and records queries in the audit log.

use crate::App;
use crate::access::Guard;
use crate::cards::{Card, ClusterBadge, Tone, draw, literal, picture};
use crate::commands::grammar::{QueryLine, WHICH_NAMESPACE};
use crate::commands::line::access_of;
use crate::commands::reply::{Caller, Reply};
use crate::commands::suggest::nearest::{private_suggestion, suggest_namespace};
use crate::shown::Shown;
use crate::shown::query_has_free_text;
use actions::policy::Access;
use actions::query::{Answer, QueryError};
use cluster::ClusterError;
use engine::identity;
use ledger::LedgerError;
use model::entry_kind;
use serde_json::json;
use std::time::{Duration, Instant};
use text::secret::hide_typed;

/// Maximum duration of a query. After this time, the answer reports the timeout.
const QUERY_DEADLINE: Duration = Duration::from_secs(30);

/// Runs a query in a cluster if the caller may, and records the query.
pub(super) async fn run_query(app: &App, caller: &Caller, command: QueryLine) -> Result<Reply, LedgerError> {
    let canonical = hide_typed(&command.canonical);
    let record = QueryRecord {
        canonical: &canonical,
        cluster: Some(command.cluster.as_str()),
        namespace: command.namespace.as_deref(),
        started: Instant::now(),
    };
    let access = access_of(&command);
    if let Err(refusal) = app.may_query(&caller.who, &access, caller.now) {
        record.write(app, caller, QueryOutcome::Refused).await?;
        // The query was refused, but the person may be allowed to read the object's own namespace.
        // Suggest that namespace.
        let card = Card::titled(Tone::Bad, WHICH_NAMESPACE);
        let suggested = suggest_namespace(app, &caller.who, &canonical, &card, caller.now).await;
        return Ok(suggested.map_or(Reply::Refused(refusal), Reply::private_error));
    }
    let badge = draw::badge(&command.cluster, &app.labels(&command.cluster));
    let answer = async {
        let cluster = app.clusters.get(&command.cluster)?;
        let cluster = identity::cluster_for(&caller.who.person, &app.policy.current(), &cluster)?;
        command.query.ask(&app.ledger, &cluster, command.namespace.as_deref(), &command.matches).await
    };
    let mut reply = match tokio::time::timeout(QUERY_DEADLINE, answer).await {
        Ok(answer) => reply_to_query(app, caller, answer, access, badge, &canonical).await,
        Err(_) => {
            let title = format!("The cluster did not answer within {} s", QUERY_DEADLINE.as_secs());
            let hint = "Narrow the query to one namespace or name, or check the cluster with `clusters`.";
            Reply::public_error(Card {
                text: Some(Shown::own(hint)),
                is_outage: true,
                ..query_error_card(title, access, badge, &canonical)
            })
        }
    };
    if let Reply::Public(card) = &mut reply {
        card.is_free_text = query_has_free_text(&command);
    }
    record.write(app, caller, QueryOutcome::Answered).await?;
    Ok(reply)
}

/// Replies with the result of a query. If the query is invalid or has found nothing, prefers a
/// private card that suggests another command.
async fn reply_to_query(
    app: &App,
    caller: &Caller,
    answer: Result<Answer, QueryError>,
    access: Access,
    badge: ClusterBadge,
    canonical: &str,
) -> Reply {
    match answer {
        Ok(answer) => {
            let is_empty = answer.table.is_none() && answer.code.is_none() && answer.fields.is_empty();
            let card = answer_card(app, caller, answer, access, badge).await;
            if is_empty && let Some(suggestion) = private_suggestion(app, caller, canonical, &card).await {
                return suggestion;
            }
            Reply::public(card)
        }
        Err(QueryError::Invalid(why)) => {
            // The error can name objects. A language model that reads it needs the guard.
            let card = Card {
                footer: Some(literal(canonical)),
                guard: access.into(),
                ..Card::titled(Tone::Bad, why)
            };
            let suggestion = private_suggestion(app, caller, canonical, &card).await;
            suggestion.unwrap_or_else(|| Reply::private_error(card))
        }
        Err(error) => {
            let is_outage = matches!(&error, QueryError::Cluster(error) if error.is_unavailable());
            let card = Card { is_outage, ..query_error_card(error.to_string(), access, badge, canonical) };
            if matches!(error, QueryError::Cluster(ClusterError::NotFound { .. }))
                && let Some(suggestion) = private_suggestion(app, caller, canonical, &card).await
            {
                return suggestion;
            }
            Reply::public_error(card)
        }
    }
}

/// Draws the answer to a query, and stores its picture. Omits events that the caller may not read.
async fn answer_card(
    app: &App,
    caller: &Caller,
    mut answer: Answer,
    access: Access,
    badge: ClusterBadge,
) -> Card {
    let mut guard = Guard::from(access.clone());
    if answer.events.is_some() {
        let access = Access::events(&access.cluster, access.scope);
        match app.may_query(&caller.who, &access, caller.now) {
            Ok(()) => guard.needs.push(access),
            Err(_) => answer.events = None,
        }
    }
    let picture = match answer.plot.take() {
        Some(plot) => picture::store(&app.ledger, *plot, &guard, caller.now).await,
        None => None,
    };
    Card { cluster: Some(badge), picture, guard, ..draw::answer(answer) }
}

/// Returns the card that says why the query `canonical` has failed.
fn query_error_card(title: String, access: Access, badge: ClusterBadge, canonical: &str) -> Card {
    Card {
        guard: access.into(),
        cluster: Some(badge),
        footer: Some(literal(canonical)),
        ..Card::titled(Tone::Bad, title)
    }
}

/// What the metrics and the audit log record about a query.
pub(super) struct QueryRecord<'a> {
    /// The command without secrets.
    pub canonical: &'a str,
    pub cluster: Option<&'a str>,
    pub namespace: Option<&'a str>,
    pub started: Instant,
}

pub(super) enum QueryOutcome {
    Answered,
    Refused,
}

impl QueryRecord<'_> {
    pub async fn write(&self, app: &App, caller: &Caller, outcome: QueryOutcome) -> Result<(), LedgerError> {
        let duration = self.started.elapsed();
        app.metrics.query_duration.observe(duration.as_secs_f64());
        let kind = match outcome {
            QueryOutcome::Answered => entry_kind::QUERY_ANSWERED,
            QueryOutcome::Refused => entry_kind::QUERY_REFUSED,
        };
        let body = json!({
            "line": self.canonical,
            "cluster": self.cluster.map(hide_typed),
            "namespace": self.namespace.map(hide_typed),
            "room": caller.room,
            "duration_ms": u64::try_from(duration.as_millis()).unwrap_or(u64::MAX),
        });
        app.ledger.audit().record(kind, caller.actor.as_str(), None, &body, caller.now).await?;
        Ok(())
    }
}

//! The commands `inspect` and `inspect accept`.

use crate::App;
use crate::access::findings::access;
use crate::access::{Guard, guard};
use crate::cards::{Card, Tone, draw, inspection};
use crate::commands::grammar::{CLUSTER, OwnLine};
use crate::commands::line::context;
use crate::commands::reply::{Caller, CommandResult, Reply, Stop};
use crate::shown::Shown;
use crate::workers::inspect::run;
use actions::policy::IncidentAction;
use heal::inspection::{InspectionError, Selection, accept};
use jiff::SignedDuration;
use ledger::AcceptedFinding;
use std::time::Duration;

/// Maximum duration of an inspection. It must end before another worker takes over the command.
const DEADLINE: Duration = Duration::from_secs(50);
const MAX_ACCEPT_DURATION: SignedDuration = SignedDuration::from_hours(366 * 24);

fn error_reply(title: impl Into<String>, text: impl Into<String>) -> Stop {
    Stop::Reply(Reply::private_error(Card { text: Some(Shown::own(text)), ..Card::titled(Tone::Bad, title) }))
}

pub async fn inspect(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let clusters = app.clusters_for(&caller.who, caller.now);
    let name = command.text(CLUSTER).or(context(app, caller.room.as_ref(), &clusters).cluster);
    let known = clusters.listed.iter().find(|known| Some(known.as_str()) == name);
    let cluster = known.and_then(|name| app.clusters.get(name).ok());
    let cluster = cluster.ok_or_else(|| {
        error_reply(
            "Which cluster?",
            format!("Name one: `inspect CLUSTER`. You can see: {}", clusters.listed.join(", ")),
        )
    })?;
    let only: Vec<String> =
        command.matches.get_many::<String>("only").into_iter().flatten().cloned().collect();
    let selection = Selection::new(&app.healer.rules.current(), cluster.name(), &only);
    let selection = selection.map_err(|why| error_reply("Unknown check", why))?;
    let badge = draw::badge(cluster.name(), cluster.labels());
    let of_cluster = Guard::from(guard::cluster(cluster.name()));
    let failed = |why: String, is_outage: bool| {
        let text = Some("The console still shows the findings of the last inspection.".into());
        let guard = of_cluster.clone();
        Reply::public_error(Card {
            text,
            cluster: Some(badge.clone()),
            guard,
            is_outage,
            ..Card::titled(Tone::Bad, why)
        })
    };
    let results = match tokio::time::timeout(DEADLINE, run(app, &cluster, &selection, caller.now)).await {
        Ok(Ok(results)) => results,
        Ok(Err(error)) => {
            let is_outage = matches!(&error, InspectionError::Cluster(error) if error.is_unavailable());
            return Ok(failed(format!("Cannot inspect {}: {error}", cluster.name()), is_outage));
        }
        Err(_) => {
            let why = format!(
                "The inspection timed out after {} s. Choose fewer checks with `--only`.",
                DEADLINE.as_secs()
            );
            return Ok(failed(why, false));
        }
    };
    let results = app.readable_findings(&caller.who, cluster.name(), results, caller.now).await?;
    Ok(Reply::public(Card { cluster: Some(badge), ..inspection::everything(cluster.name(), &results) }))
}

pub async fn accept_finding(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let id = command.text("id").unwrap_or_default();
    let lasts = command
        .matches
        .get_one::<SignedDuration>("lasts")
        .copied()
        .unwrap_or(MAX_ACCEPT_DURATION)
        .min(MAX_ACCEPT_DURATION);
    let mut found = None;
    for cluster in app.clusters_for(&caller.who, caller.now).listed {
        let results = app.findings_for(&caller.who, &cluster, caller.now).await?;
        let mut groups = results.into_iter().flat_map(|one| one.findings);
        found = groups.find_map(|group| {
            let object = group.objects.into_iter().find(|one| one.id.to_string().starts_with(id))?;
            Some((cluster.clone(), group.advice.title, object))
        });
        if found.is_some() {
            break;
        }
    }
    let Some((cluster, title, found)) = found else {
        return Err(error_reply(
            "There is no such finding",
            "The console shows the ids: open `Inspections`.",
        ));
    };
    let policy = app.policy.current();
    policy.require_person(&caller.who.person)?;
    // Accepting a finding needs the same permission as silencing an incident.
    let needs = access(&cluster, &found);
    app.may_act_on_incident(IncidentAction::Silence, &caller.who, &needs, caller.now)?;
    let why = command.why().unwrap_or_default();
    let is_end = command.matches.get_flag("end");
    let until = if is_end { caller.now } else { caller.now + lasts };
    let accepted = AcceptedFinding { finding: found.id, by: caller.who.person.clone(), why, until };
    let what = format!("{title}: {}", found.place());
    let title = if !is_end {
        accept(&app.healer, &cluster, &accepted, &what, &caller.actor, caller.now).await?;
        format!("Accepted until {}: {what}", draw::time(until))
    } else if found.accepted.is_some() {
        app.ledger.signals().accept_finding(&cluster, &accepted, &what, &caller.actor, caller.now).await?;
        format!("No longer accepted: {what}")
    } else {
        return Err(error_reply("This finding is not accepted", "Nothing was changed."));
    };
    Ok(Reply::private(Card::titled(Tone::Good, title)))
}

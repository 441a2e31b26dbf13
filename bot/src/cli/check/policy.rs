//! Checks the policy file against the configuration: people with tokens, machines, and readers of
//! rooms.

use super::report::CheckReport;
use crate::{access::guard, config::Config};
use actions::policy::{Policy, PolicyHandle};
use jiff::Timestamp;
use ledger::Actor;

pub fn check(config: &Config, report: &mut CheckReport) {
    let policy = match PolicyHandle::load(&config.policy) {
        Ok(handle) => handle.current(),
        Err(error) => {
            let fix = "see docs/POLICY.md. A running Petrel keeps the old policy until you fix the errors";
            return report.error("policy", &error.to_string(), fix);
        }
    };
    // Count only people. `kubernetes_users` leaves out machines.
    let (file, count) = (config.policy.display(), policy.kubernetes_users().len());
    let people = if count == 1 { "person" } else { "people" };
    report.ok("policy", &format!("{file}, version {}, {count} {people}", policy.version()));
    for warning in policy.warnings() {
        report.warn("policy", &warning.to_string(), "see docs/POLICY.md");
    }
    tokens(config, &policy, report);
    machines(config, &policy, report);
    readers(config, &policy, report);
}

fn tokens(config: &Config, policy: &Policy, report: &CheckReport) {
    let console = config.people.iter().map(|person| format!("console:{}", person.person));
    let api = config.api.iter().map(|token| format!("api:{}", token.name));
    let agents = config.agents.iter().map(|agent| format!("agent:{}", agent.name));
    for actor in console.chain(api).chain(agents).filter(|actor| is_unknown_identity(policy, actor)) {
        report.warn(
            "policy",
            &format!("{actor} has a token, but nobody in the policy file has this identity"),
            "add it to a person's `identities`, or remove the token",
        );
    }
}

/// Checks that the policy contains the machine identities that Petrel itself uses for requests.
fn machines(config: &Config, policy: &Policy, report: &CheckReport) {
    let mut needed: Vec<(&str, &str)> = Vec::new();
    if config.heal.rules.is_some() || !config.intakes.is_empty() {
        needed.push(("alert:*", "healing rules cannot make requests"));
    }
    if config.clusters.iter().any(|cluster| cluster.prometheus.is_some()) {
        needed
            .push(("forecast:*", "approved schedules of autoscalers are not carried out (docs/FORECAST.md)"));
    }
    for (actor, consequence) in needed.into_iter().filter(|(actor, _)| is_unknown_identity(policy, actor)) {
        report.warn(
            "policy",
            &format!("no [[machine]] has the identity {actor}, so {consequence}"),
            &format!("add a [[machine]] with identities = [\"{actor}\"]"),
        );
    }
    for scheduled in &config.schedules {
        if is_unknown_identity(policy, scheduled.actor.as_str()) {
            report.warn(
                &format!("schedule {}", scheduled.name),
                &format!("no [[machine]] has the identity {}, so it cannot make requests", scheduled.actor),
                "add a [[machine]] with identities = [\"schedule:*\"] to the policy file",
            );
        }
    }
}

/// Checks that the people in each room may read the cards that Petrel shows there.
fn readers(config: &Config, policy: &Policy, report: &CheckReport) {
    for room in &config.rooms {
        let what = format!("room {}", room.id);
        let readers = policy.readers(room.groups.as_ref());
        if readers.is_empty() {
            report.warn(
                &what,
                "nobody in the policy file belongs to the room's groups, so the room shows no answers",
                "correct `groups`, or add people to these groups",
            );
        }
        // Skip the console, which checks the permissions of each reader.
        for cluster in config.clusters.iter().filter(|_| room.id.platform() != "console") {
            let access = guard::requests(&cluster.name);
            let may_read = |who| policy.may_query(who, &access, &cluster.labels, Timestamp::now()).is_ok();
            if let Some(who) = readers.iter().find(|who| !may_read(who)) {
                let text = format!(
                    "the room shows only the titles of requests on {}, because policy does not let {} read them",
                    cluster.name, who.person
                );
                report.warn(&what, &text, "list the people in this room with `groups`");
            }
        }
    }
}

fn is_unknown_identity(policy: &Policy, actor: &str) -> bool {
    actor.parse::<Actor>().is_ok_and(|actor| policy.who(&actor).is_none())
}

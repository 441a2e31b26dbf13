//! Checks the policy file against the configuration: people with tokens, machines, readers of
//! rooms, and on-call schedules.

use super::report::CheckReport;
use actions::policy::{Policy, PolicyHandle};
use app::access::guard;
use app::settings::{CallSettings, Config};
use app::workers::on_call::shifts;
use chrono::TimeDelta;
use model::{Actor, Platform};
use std::collections::BTreeSet;

pub async fn check(config: &Config, report: &mut CheckReport) {
    let policy = match PolicyHandle::load(&config.policy, &config.catalogue) {
        Ok(handle) => handle.current(),
        Err(error) => {
            let fix =
                "see docs/access/POLICY.md. A running Petrel keeps the old policy until you fix the errors";
            return report.error("policy", &error.to_string(), fix);
        }
    };
    if policy.admits_nobody() {
        let text = format!("{} is empty or names nobody, so nobody can use Petrel", config.policy.display());
        return report.error("policy", &text, "add a [[person]] and a [[rule]]; see docs/access/POLICY.md");
    }
    // Count only people. `kubernetes_users` leaves out machines.
    let (file, count) = (config.policy.display(), policy.kubernetes_users().len());
    let people = if count == 1 { "person" } else { "people" };
    report.ok("policy", &format!("{file}, version {}, {count} {people}", policy.version()));
    for warning in policy.warnings() {
        report.warn("policy", &warning.to_string(), "see docs/access/POLICY.md");
    }
    for name in unknown_cluster_names(config, &policy) {
        report.warn(
            "policy",
            &format!("a condition names {name}"),
            "correct the name, or the rule may never apply",
        );
    }
    tokens(config, &policy, report);
    machines(config, &policy, report);
    readers(config, &policy, report);
    on_call(&config.call, &policy, report).await;
}

/// Describes the clusters and cluster labels that conditions name, but that do not exist.
fn unknown_cluster_names(config: &Config, policy: &Policy) -> Vec<String> {
    let (mut clusters, mut labels) = (policy.named_clusters(), policy.named_cluster_labels());
    for cluster in &config.clusters {
        clusters.remove(&cluster.name);
        labels.retain(|label| !cluster.labels.contains_key(*label));
    }
    let clusters = clusters.iter().map(|name| format!("the cluster '{name}', which does not exist"));
    clusters.chain(labels.iter().map(|name| format!("the label '{name}', which no cluster has"))).collect()
}

/// Checks that each `[[call.schedule]]` names an `[[on_call]]`, and that Petrel can read it.
async fn on_call(call: &CallSettings, policy: &Policy, report: &mut CheckReport) {
    let names: BTreeSet<&str> = call.schedules.iter().map(|(name, _)| name.as_str()).collect();
    for name in names {
        let what = format!("on call {name}");
        match shifts(call, policy, name, TimeDelta::zero()).await {
            Ok(shifts) if shifts.values().all(BTreeSet::is_empty) => report.warn(
                &what,
                "the schedule names nobody that Petrel knows, so everybody who can be on call may approve",
                "add a shift, or set `on_call_as` in the policy file; in PagerDuty, an escalation policy must use the schedule",
            ),
            Ok(_) => report.ok(&what, "the schedule can be read"),
            Err(why) => {
                report.error(&what, &format!("cannot use the schedule: {why}"), "see docs/heal/ON-CALL.md");
            }
        }
    }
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

/// Checks that the policy contains the identities of schedules.
fn machines(config: &Config, policy: &Policy, report: &CheckReport) {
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
            continue;
        }
        let is_empty = |group: &&String| policy.readers(Some(&[(*group).clone()].into())).is_empty();
        for group in room.groups.iter().flatten().filter(is_empty) {
            report.warn(
                &what,
                &format!("nobody in the policy file belongs to the group {group}, so it does not limit what the room shows"),
                "correct `groups`, or add people to this group",
            );
        }
        // Skip the console, which checks the permissions of each reader.
        for cluster in config.clusters.iter().filter(|_| !room.id.is_on(Platform::Console)) {
            let access = guard::requests(&cluster.name);
            let may_read =
                |who| policy.may_query(who, &access, &cluster.labels, ledger::Clock::system().now()).is_ok();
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

#[cfg(test)]
mod tests {
    use super::*;
    use app::settings::Schedule;
    use std::time::Duration;

    #[test]
    fn mistyped_clusters_and_labels_in_conditions_are_found() {
        let config = "database.private = 'data'\npolicy.file = 'policy.toml'\n\
                      cluster = [{ name = 'prod-eu', kubeconfig = 'k', labels = { tier = 'gold' } }]";
        let config = crate::config::parse("petrel.toml".as_ref(), config, &|_| None).unwrap();
        let when = "cluster.name in ['prod-eu', 'prod-ue'] || cluster.labels.tier == cluster.labels['teir']";
        let rule = format!("rule = [{{ name = 'r', action = '*', decide = 'refuse', when = \"{when}\" }}]");
        let found = unknown_cluster_names(
            &config,
            &Policy::parse("policy.toml", &rule, &heal::rules::standard_catalogue()).unwrap(),
        );
        assert_eq!(
            found,
            ["the cluster 'prod-ue', which does not exist", "the label 'teir', which no cluster has"]
        );
    }

    #[tokio::test]
    async fn files_are_read_however_they_were_saved_and_an_empty_policy_is_an_error() {
        let saved: [fn(&str) -> Vec<u8>; 4] = [
            |text| text.replace('\n', "\r").into_bytes(),
            |text| format!("\u{feff}{text}").replace('\n', "\r\n").into_bytes(),
            |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
            |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ];
        let folder = tempfile::tempdir().unwrap();
        for save in saved {
            let write =
                |name: &str, text: &str| std::fs::write(folder.path().join(name), save(text)).unwrap();
            write("petrel.toml", "# Zoë's\ndatabase.private = 'data'\npolicy.file = 'policy.toml'\n");
            let config = crate::config::load(&folder.path().join("petrel.toml")).unwrap();
            for (policy, errors) in [
                ("# All\n[[person]]\nname = 'zoe'\nidentities = ['console:zoe']\n", 0),
                ("# To do\n", 1),
                ("", 1),
            ] {
                write("policy.toml", policy);
                let mut report = CheckReport::default();
                check(&config, &mut report).await;
                assert_eq!(report.errors, errors, "{policy}");
            }
            write("a.heal", "# Zoë's\non alert \"A\" {\n}\n");
            assert_eq!(heal::rules::read(folder.path()).unwrap()[0].source, "# Zoë's\non alert \"A\" {\n}\n");
        }
        std::fs::write(folder.path().join("a.heal"), b"\r\n# Zo\xeb\n").unwrap();
        let said = heal::rules::read(folder.path()).unwrap_err().to_string();
        assert!(said.contains("a.heal: line 2 is not UTF-8"), "{said}");
    }

    #[tokio::test]
    async fn an_unreadable_schedule_and_one_with_an_unknown_name_are_errors() {
        cluster::install_tls();
        let text = "person = [{ name = 'ann', identities = ['console:ann'], groups = ['sre'] }]\n\
                    on_call = [{ name = 'duty', from = ['sre'] }]";
        let policy = Policy::parse("policy.toml", text, &heal::rules::standard_catalogue()).unwrap();
        let schedule = |name: &str| (name.to_string(), Schedule::Calendar("http://127.0.0.1:9".into()));
        let call = CallSettings {
            direct_messages: true,
            approvers_after: Duration::ZERO,
            next_group_after: Duration::ZERO,
            incidents_after: Duration::ZERO,
            pager: None,
            schedules: vec![schedule("duty"), schedule("unknown")],
        };
        let mut report = CheckReport::default();
        on_call(&call, &policy, &mut report).await;
        assert_eq!(report.errors, 2);
    }
}

//! `petrel check`: tests everything that `petrel serve` needs, and says how to fix problems.

mod cluster;
mod database;
mod metrics;
mod policy;
mod report;
mod secrets;
mod signals;
mod sources;

use actions::policy::Compliance;
use anyhow::Result;
use app::settings::{ComplianceCheck, Config, Notice, Proof, TlsFiles};
use app::workers::investigate;
use heal::rules::RulesHandle;
use report::CheckReport;
use secrecy::ExposeSecret;
use std::{error::Error, path::Path, process::ExitCode};
use web::console;
use web::server::tls::{is_out_of_date, tls};
use web::webhooks::alert_list;

/// Prints the results and returns an error exit code if there is an error. Warnings do not count.
pub async fn check(file: &Path) -> Result<ExitCode> {
    let mut report = CheckReport::default();
    let mut config = match crate::config::load(file) {
        Ok(config) => config,
        Err(error) => {
            report.error("config", &error.to_string(), "fix this first; the other checks need the file");
            return Ok(ExitCode::FAILURE);
        }
    };
    report.ok("config", &file.display().to_string());
    for (cluster, why) in crate::config::Discovery::complete(&mut config).await.errors {
        let text = format!("cannot look for its Prometheus and Alertmanager: {why}");
        report.warn(&format!("cluster {cluster}"), &text, "let Petrel list the Services in discover_in");
    }
    secrets::check(&config, &report);
    proxies(&config, &report);
    if config.runner.concurrency == 0 {
        let fix = "remove this setting, unless you are restoring a backup or other replicas make the changes";
        report.warn("runner", "[runner] concurrency is 0, so this replica makes no changes", fix);
    }
    policy::check(&config, &mut report).await;
    if let Some(ComplianceCheck { to, secret, .. }) = &config.compliance
        && let Err(why) = Compliance::new(to, secret.expose_secret(), Vec::new()).await
    {
        report.error("compliance", &why, "correct [compliance]; see docs/access/AUDIT.md");
    }
    rooms(&config, &report);
    let rules =
        RulesHandle::with_pack(config.heal.rules.clone(), config.heal.pack.clone(), &config.catalogue);
    healing(&config, &rules, &mut report);
    alertmanagers(&config, &mut report).await;
    report.add(sources::check(&config));
    report.add(metrics::check(&config.clusters, &rules.current()));
    if config.slack.is_some() {
        report.add(slack::check(&config).await);
    }
    if config.discord.is_some() {
        report.add(discord::check(&config).await);
    }
    report.add(console::check_identity_provider(&config).await);
    for external in &config.external_metrics {
        let found = format!("for {} at {}, the certificates are usable", external.cluster, external.listen);
        certificates("external metrics", &external.tls, &found, "docs/capacity/METRICS.md", &mut report);
        if external.allowed_names.is_empty() {
            let fix = "add the front proxy's name to allowed_names, unless the CA signs only that proxy";
            report.warn(
                "external metrics",
                "Petrel accepts every client certificate that the CA in client_ca_file has signed",
                fix,
            );
        }
    }
    if let Some(operations) = &config.operations {
        let found = format!("webhooks at {}, the certificate is usable", operations.listen);
        certificates("operations", &operations.tls, &found, "docs/use/KUBECTL.md", &mut report);
    }
    for git in &config.git {
        match actions::git::check(git).await {
            Ok(()) => report.ok("git", &format!("{} can be read", git.repository)),
            Err(error) => report.error(
                "git",
                &error.to_string(),
                "check the token and its rights; see docs/use/GITOPS.md",
            ),
        }
    }
    if let Some(model) = &config.investigate {
        match investigate::check(model).await {
            Ok(()) => report.ok("investigate", &format!("{} answers", model.url)),
            Err(error) => report.error("investigate", &error, "see docs/heal/INVESTIGATE.md"),
        }
    }
    cluster::sandbox(&config, &report).await;
    database::check(&config, &mut report).await;
    cluster::check(&config, &mut report).await;
    Ok(if report.errors == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn alertmanagers(config: &Config, report: &mut CheckReport) {
    let clusters = ::cluster::Clusters::new(config.clusters.clone());
    for intake in &config.intakes {
        let Some(api) = &intake.alertmanager else { continue };
        match alert_list::check(intake, &clusters, api).await {
            Ok(()) => report.ok("alertmanager", &format!("{} lists its alerts", api.url)),
            Err(why) => {
                let fix =
                    format!("correct [intake.alertmanager] of {}; see docs/heal/HEALING.md", intake.name);
                report.error("alertmanager", &format!("{}: {why}", api.url), &fix);
            }
        }
    }
}

/// Warns if a proxy is missing from `trusted_proxies`. An https address means that there is a
/// proxy, because Petrel itself speaks plain HTTP.
fn proxies(config: &Config, report: &CheckReport) {
    let is_proxied = config.server.public_url.as_ref().is_some_and(|url| url.starts_with("https://"));
    if is_proxied && config.server.trusted_proxies.is_empty() {
        report.warn(
            "server",
            "[server] trusted_proxies is empty, so everybody behind your proxy shares one limit of connections and of wrong tokens",
            "add the address of the proxy, such as trusted_proxies = [\"10.0.0.0/8\"]",
        );
    }
}

/// Checks that the platform of each room is configured, and that some room gets the most important
/// notices.
fn rooms(config: &Config, report: &CheckReport) {
    for room in &config.rooms {
        let Some(platform) = room.id.platform().filter(|platform| !config.has(*platform)) else { continue };
        let what = format!("room {}", room.id);
        report.warn(
            &what,
            &format!("the config has no [{platform}]"),
            &format!("add [{platform}], or remove this [[room]]"),
        );
    }
    for cluster in &config.clusters {
        for notice in [Notice::Unknown, Notice::BreakGlass] {
            if config.rooms_for_notice(notice, &cluster.name).next().is_none() {
                report.warn(
                    &format!("cluster {}", cluster.name),
                    &format!("no room gets its \"{}\" notices", notice.as_str()),
                    "add this kind to `notices` of a [[room]]",
                );
            }
        }
    }
}

/// Checks the healing rules, the webhook intakes, and that some room shows incidents.
fn healing(config: &Config, rules: &RulesHandle, report: &mut CheckReport) {
    match (&config.heal.rules, rules.reload()) {
        (None, _) if config.intakes.is_empty() => return,
        (None, _) if !rules.current().all().is_empty() => {
            report.ok("rules", &format!("{} shipped rules", rules.current().all().len()));
        }
        (None, _) => {
            report.warn(
                "rules",
                "no healing rules are configured",
                "add [heal] rules = \"folder\" with *.heal files",
            );
        }
        (Some(folder), Ok(_)) => {
            let rules = rules.current();
            let shipped = rules.all().iter().filter(|rule| rule.is_shipped()).count();
            let (folder, count, version) = (folder.display(), rules.all().len() - shipped, rules.version());
            let own = app::cards::draw::count(count as u64, "rule");
            report.ok("rules", &format!("{folder}, {own}, version {version}; {shipped} shipped rules"));
        }
        (Some(_), Err(error)) => {
            let fix = "see docs/heal/RULES.md. A running Petrel keeps the old rules until you fix the errors";
            report.error("rules", &error.to_string(), fix);
        }
    }
    for intake in &config.intakes {
        let (kind, name) = (intake.kind.as_str(), &intake.name);
        let proof = match intake.proof {
            Proof::Token(_) => "a bearer token",
            Proof::Hmac(_) => "a signature",
            Proof::NoWebhook => continue,
        };
        let address = config.address(&format!("/hook/{kind}/{name}"));
        let clusters = intake.clusters.join(", ");
        report.ok("intake", &format!("POST {address} with {proof}, for {clusters}"));
    }
    for cluster in &config.clusters {
        if config.rooms_for_notice(Notice::Incidents, &cluster.name).next().is_none() {
            report.warn(
                &format!("cluster {}", cluster.name),
                "no room gets its \"incidents\" notices, so Petrel cannot notify anybody",
                "add this kind to `notices` of a [[room]]",
            );
        }
    }
}

fn certificates(what: &str, files: &TlsFiles, found: &str, page: &str, report: &mut CheckReport) {
    match tls(files) {
        Ok(_) if is_out_of_date(files) => {
            let why = "the certificate has expired, or is not valid yet";
            report.error(what, why, &format!("{page} says how to create a new one"));
        }
        Ok(_) => report.ok(what, found),
        Err(error) => {
            let why = error.source().map(|source| format!(": {source}")).unwrap_or_default();
            report.error(what, &format!("{error}{why}"), &format!("{page} says how to create the files"));
        }
    }
}

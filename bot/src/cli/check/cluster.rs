//! Checks the clusters, Petrel's rights there, their metrics, and the sandbox.

use super::report::CheckReport;
use crate::cli::output::explain;
use actions::policy::{Policy, PolicyHandle};
use actions::rights::{MissingRights, NeededRights};
use app::settings::Config;
use cluster::{Cluster, Clusters};
use connect::outside::CallError;

pub async fn check(config: &Config, report: &mut CheckReport) {
    if config.clusters.is_empty() {
        report.warn("clusters", "no cluster is configured", "add a [[cluster]] with name and kubeconfig");
    }
    for cluster in &config.clusters {
        let label = cluster.labels.get("production").map(String::as_str);
        if !matches!(label, Some("true" | "false")) {
            let has = label.map_or("has no label production".to_string(), |value| {
                format!("has the label production = \"{value}\", which is neither \"true\" nor \"false\"")
            });
            report.warn(
                &format!("cluster {}", cluster.name),
                &format!("it {has}, so it counts as production"),
                "write labels = { production = \"true\" } or \"false\" in its [[cluster]]",
            );
        }
    }
    // Ignore an invalid policy here, because `policy::check` reports its mistakes.
    let policy = PolicyHandle::load(&config.policy, &config.catalogue).ok().map(|handle| handle.current());
    let clusters = Clusters::new(config.clusters.clone());
    for health in clusters.health().await {
        let what = format!("cluster {}", health.name);
        match (&health.version, &health.trouble) {
            (Some(version), _) if health.is_usable() => {
                let nodes = health.nodes.map(|(ready, all)| format!(", {ready} of {all} nodes ready"));
                let latency = health.latency_ms.map(|ms| format!(", answers in {ms} ms"));
                let (latency, nodes) = (latency.unwrap_or_default(), nodes.unwrap_or_default());
                report.ok(&what, &format!("{version}{latency}{nodes}"));
                if let Ok(cluster) = clusters.get(&health.name) {
                    if let Some(policy) = &policy {
                        rights(config, &cluster, policy, &what, report).await;
                    }
                    prometheus(&cluster, report).await;
                    services(&cluster, report).await;
                }
            }
            (_, trouble) => {
                let text =
                    trouble.clone().unwrap_or_else(|| "the cluster does not report its version".into());
                // Remove the cluster's name from the error, because the report line already begins
                // with it.
                let text = text.strip_prefix(&format!("{what}: ")).unwrap_or(&text);
                let fix = format!(
                    "check its address and its token; `petrel rbac {}` prints the rights it needs",
                    health.name
                );
                report.error(&what, text, &fix);
            }
        }
    }
}

/// Warns about each missing Kubernetes right, with the allowed commands that need it.
async fn rights(config: &Config, cluster: &Cluster, policy: &Policy, what: &str, report: &CheckReport) {
    match NeededRights::by(policy, cluster, &config.catalogue).missing(cluster).await {
        Ok(missing) if missing.is_empty() => {
            let people =
                if cluster.impersonates() { ", and may act in the name of every person" } else { "" };
            let text =
                format!("its credentials have the rights for everything that the policy allows{people}");
            report.ok(what, &text);
        }
        Ok(missing) => {
            for MissingRights { commands, rights } in missing {
                report.warn(
                    what,
                    &format!("{} will not work: not allowed to {}", commands.join(", "), rights.join(", ")),
                    &format!(
                        "if you need these commands, apply the output of `petrel rbac {}`",
                        cluster.name()
                    ),
                );
            }
        }
        Err(error) => report.warn(
            what,
            &format!("cannot find out the rights of its credentials: {error}"),
            "let the account create selfsubjectaccessreviews (ClusterRole system:basic-user)",
        ),
    }
}

/// Checks the Prometheus of a cluster that has one.
async fn prometheus(cluster: &Cluster, report: &mut CheckReport) {
    let Ok(prometheus) = cluster.prometheus() else { return };
    let what = format!("Prometheus for cluster {}", cluster.name());
    match prometheus.health(cluster.now()).await {
        Ok(look) if look.missing.is_empty() => {
            let latency = look.latency.as_millis();
            report.ok(
                &what,
                &format!("answers in {latency} ms, has metrics for the usage and requests of containers"),
            );
        }
        Ok(look) => {
            let missing: Vec<String> =
                look.missing.iter().map(|(metric, source)| format!("{metric} of {source}")).collect();
            report.warn(
                &what,
                &format!("it answers, but has no {}", missing.join(", no ")),
                "scrape these metrics, or set other queries with [[cluster.prometheus.query]]",
            );
        }
        Err(error) => return report.error(&what, &error.to_string(), "see docs/capacity/METRICS.md"),
    }
    super::signals::check(prometheus, report).await;
}

/// Checks the HTTP services. Some have no page at the root path, so only a missing response is an
/// error.
async fn services(cluster: &Cluster, report: &mut CheckReport) {
    for service in cluster.endpoints() {
        let what = format!("service {} of {}", service.name(), cluster.name());
        match service.namespaces() {
            Some(all) => report.ok(&what, &format!("is for targets in the namespaces {all:?}")),
            None => report.warn(
                &what,
                "runbooks can call it with a target in any namespace",
                "set namespaces in its [[cluster.endpoint]] (docs/heal/RUNBOOK-STEPS.md#services)",
            ),
        }
        match cluster.read_service(&format!("{}/", service.name())).await {
            Ok(_) => report.ok(&what, "answers"),
            Err(CallError::Failed(why)) => {
                report.warn(&what, &why, "check its credentials in [[cluster.endpoint]]")
            }
            Err(error) => {
                report.error(&what, &error.to_string(), "check its url and ca_file in [[cluster.endpoint]]")
            }
        }
    }
}

/// Checks the sandbox. Only rules with `exec` need it, so problems are warnings.
pub async fn sandbox(config: &Config, report: &CheckReport) {
    let fix = "until that is fixed, rules run no commands (docs/heal/SANDBOX.md)";
    match config.sandbox.run(&["true".to_owned()]).await {
        Ok(ran) if ran.ended == sandbox::ScriptEnd::Exited(0) => {
            let missing: Vec<String> = ran
                .layers
                .iter()
                .filter(|(_, standing)| **standing != sandbox::LayerState::Active)
                .map(|(layer, _)| layer.to_string())
                .collect();
            let layers = match missing.is_empty() {
                true => "with all layers".to_string(),
                false => format!("without {}", missing.join(", ")),
            };
            let remarks: String = ran.remarks.iter().map(|remark| format!("; {remark}")).collect();
            report.ok("sandbox", &format!("the commands of rules run isolated, {layers}{remarks}"));
        }
        Ok(ran) => {
            report.warn("sandbox", &format!("the command `true` failed in the sandbox: {:?}", ran.ended), fix)
        }
        Err(sandbox::Error::Missing(layers)) => {
            let layers: Vec<String> = layers.iter().map(|(layer, why)| format!("{layer} ({why})")).collect();
            let fix = "only `exec` in rules and `script` in runbooks need them (docs/heal/SANDBOX.md)";
            report.warn("sandbox", &format!("missing layers: {}", layers.join(", ")), fix);
        }
        Err(error) => report.warn("sandbox", &explain(&error.into()), fix),
    }
}

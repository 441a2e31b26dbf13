//! Says which clusters lack metrics or alerts, and what does not work there.

use app::chat::check::CheckLine;
use app::settings::{Config, Intake, IntakeKind};

pub fn check(config: &Config) -> Vec<CheckLine> {
    let mut lines = Vec::new();
    for cluster in &config.clusters {
        let mut warn = |text: String, fix: &str| {
            let searched = match cluster.discover_in.as_slice() {
                [] => String::new(),
                namespaces => format!(", or add its namespace to discover_in ({})", namespaces.join(", ")),
            };
            let (what, fix) = (format!("cluster {}", cluster.name), format!("{fix}{searched}"));
            lines.push(CheckLine::Warning { what, text, fix });
        };
        if cluster.prometheus.is_none() {
            let off = "there are no forecasts, sizes from history or conditions on metrics, and Petrel does \
                       not check errors and latency after a change";
            warn(
                format!("it has no Prometheus, so {off}"),
                "add [cluster.prometheus] (docs/capacity/METRICS.md)",
            );
        }
        let sends_alerts = |intake: &Intake| {
            !matches!(intake.kind, IntakeKind::Patrol | IntakeKind::Otlp)
                && intake.clusters.contains(&cluster.name)
        };
        if !config.intakes.iter().any(sends_alerts) {
            let off = match cluster.watch {
                true => "Petrel heals only what it sees itself, such as crash loops and bad releases",
                false => "no alert opens an incident; without watch = true, no crash loop does either",
            };
            let fix = "add an [[intake]] for its Alertmanager (docs/heal/HEALING.md)";
            warn(format!("it has no source of alerts, so {off}"), fix);
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn only_a_cluster_without_metrics_or_alerts_gets_a_warning() {
        let text = "database.private = 'data'\npolicy.file = 'policy.toml'\n\
                    cluster = [{name = 'eu', prometheus.url = 'http://eu'}, {name = 'us'}]\n\
                    intake = [{name = 'eu', kind = 'grafana', clusters = ['eu'], token_env = 'A'},\
                    {name = 'logs', kind = 'patrol', clusters = ['us'], token_env = 'A'}]";
        let config = crate::config::parse(Path::new("petrel.toml"), text, &|name| {
            (name == "A").then(|| "a".repeat(32))
        });
        let describe = |line| match line {
            CheckLine::Warning { what, text, .. } => format!("{what}: {}", text.split(',').next().unwrap()),
            _ => panic!("only warnings"),
        };
        let expected = ["cluster us: it has no Prometheus", "cluster us: it has no source of alerts"];
        assert_eq!(check(&config.unwrap()).into_iter().map(describe).collect::<Vec<_>>(), expected);
    }
}

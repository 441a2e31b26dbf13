//! Reports the workloads whose changes Petrel can judge by their errors and latency.

use super::report::CheckReport;
use connect::metric::Prometheus;

/// Maximum number of workloads to name for each product.
const MAX_NAMED: usize = 5;

pub async fn check(prometheus: &Prometheus, report: &CheckReport) {
    let what = format!("signals for cluster {}", prometheus.cluster());
    let help = "see docs/concepts/VERIFICATION.md";
    if prometheus.config().watch_s == 0 {
        return report.ok(&what, "not watched after changes, because watch_s is 0");
    }
    match prometheus.workloads_with_signals(ledger::Clock::system().now()).await {
        Ok(found) if found.is_empty() => report.warn(
            &what,
            "none of the usual metrics counts requests, so only objectives, own queries and restarts judge changes",
            help,
        ),
        Ok(found) => {
            for (product, workloads) in found {
                let named: Vec<&str> = workloads.iter().take(MAX_NAMED).map(String::as_str).collect();
                let more = Some(workloads.len() - named.len()).filter(|more| *more > 0);
                let more = more.map(|more| format!(" and {more} more")).unwrap_or_default();
                report.ok(&what, &format!("{product} counts the requests of {}{more}", named.join(", ")));
            }
        }
        Err(error) => report.warn(&what, &error.to_string(), help),
    }
}

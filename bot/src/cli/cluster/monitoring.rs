//! Writes the tables that connect the Prometheus and the Alertmanager of a cluster.

use app::settings::is_name;
use cluster::monitoring::{FoundService, ServicePods};

/// Returns the URL of a Service for people to read.
pub fn found_at(found: &FoundService) -> String {
    match found.pods {
        ServicePods::Ready | ServicePods::Unknown => found.url.clone(),
        ServicePods::Unready | ServicePods::Missing => format!("{}, which has no ready pod", found.url),
    }
}

pub fn prometheus_table(found: Option<&FoundService>) -> String {
    with_address("[cluster.prometheus]", found)
}

/// Returns an intake without a webhook, which reads Alertmanager's list.
pub fn alertmanager_table(cluster: &str, found: Option<&FoundService>) -> String {
    let name =
        Some(format!("alerts-{cluster}")).filter(|name| is_name(name)).unwrap_or_else(|| cluster.into());
    let intake =
        format!("[[intake]]\nname = \"{name}\"\nkind = \"alertmanager\"\nclusters = [\"{cluster}\"]");
    with_address(&format!("{intake}\n[intake.alertmanager]"), found)
}

/// Completes a table with the address of a Service. Without one, the lines are comments.
fn with_address(table: &str, found: Option<&FoundService>) -> String {
    let url = found.map_or("http://SERVICE.NAMESPACE.svc:PORT", |found| found.url.as_str());
    let lines = format!("{table}\nurl = \"{url}\"\nport_forward = true");
    let prefix = if found.is_some() { "" } else { "# " };
    lines.lines().map(|line| format!("{prefix}{line}\n")).collect()
}

//! Turns the example of each command in the reference into a line for an installation.

use super::installation::Installation;
use anyhow::{Result, ensure};
use std::process::Command;
use tests::process::program;

/// The id in the examples of commands.
const EXAMPLE_ID: &str = "1f3c9a2b";
const CHART: &str = "CHART";
/// Names and numbers in the examples, and those that the installation has instead.
const RENAMED: [(&str, &str); 26] = [
    ("uncordon node/worker-1", "uncordon node/node-2"),
    ("untaint node/worker-1", "untaint node/node-2"),
    ("node/worker-1", "node/node-1"),
    ("-c staging", "-c prod-eu"),
    (" app=registry", " checkout=registry"),
    ("--container app", "--container checkout"),
    ("--to 41", "--to 1"),
    (" --previous", ""),
    (" --image shop/checkout:1.42", ""),
    ("deploy/checkout 12 14", "configmap/checkout"),
    ("deploy/checkout 14", "configmap/checkout 1"),
    ("resume deploy/checkout -n shop", "resume deploy/frozen -n data"),
    ("pod/checkout-6d5f9c7b8-x2x4k -n shop", "pod/db-1 -n data"),
    ("data-db-0 --size 100Gi -n shop", "data-db-0 --size 100Gi -n data"),
    ("pv/pv-1,pv-2 --snapshot", "pv/pv-search-2"),
    ("md/workers -n capi", "md/indexing -n data"),
    ("pool/web 2", "pool/reports 2"),
    ("pool=gpu", "pool=web"),
    ("--only checkout,cart", "--only thumbnails,cart"),
    ("kafkanodepool/events --remove 2", "kafkanodepool/events --remove 1"),
    ("helm-install checkout", "helm-install second"),
    ("shop/checkout --version 1.4.0 -n shop", "CHART -n data"),
    ("shop/checkout --version 1.5.0 --set replicas=3 -n shop", "CHART --set replicaCount=3 -n data"),
    ("checkout --to 3 -n shop", "checkout --to 1 -n data"),
    ("helm-uninstall checkout -n shop", "helm-uninstall checkout -n data"),
    ("releases -n shop", "releases"),
];
/// Forms of commands that read much more than their examples.
const WIDER: [&str; 16] = [
    "capacity -c prod-eu",
    "cost -c prod-eu",
    "inspect prod-eu",
    "nodes list -c prod-eu",
    "top nodes -c prod-eu",
    "get pods -n team-0 -c prod-eu",
    "volumes -c prod-eu",
    "find checkout",
    "why ns/shop -c prod-eu",
    "why ns/team-0 -c prod-eu",
    "why node/node-1 -c prod-eu",
    "forecast ns/shop -c prod-eu",
    "forecast deploy/offers --horizon 2h -n shop -c prod-eu",
    "resize ns/shop -c prod-eu --dry-run",
    "hpa propose deploy/offers -n shop -c prod-eu --dry-run",
    "spare-nodes pool/reports -n data -c prod-eu --dry-run",
];
const MANIFEST: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: checkout}\ndata: {currency: CHF}";

/// Returns each line with a name that is the same in all installations. Changes become dry runs.
pub fn lines(installation: &Installation) -> Result<Vec<(String, String)>> {
    let reference =
        String::from_utf8(Command::new(program("petrel")).args(["docs", "commands"]).output()?.stdout)?;
    let Installation { request, incident, chart, .. } = installation;
    let mut lines = Vec::from(WIDER.map(|line| (line.to_string(), line.to_string())));
    lines.push((format!("why {EXAMPLE_ID}"), format!("why {incident}")));
    ensure!(reference.contains("\nExample:\n"), "`petrel docs commands` has no examples");
    for group in reference.split("\n## ") {
        let (id, option) = match group.lines().next().unwrap_or_default() {
            "Decide" => continue,
            "Change" | "Runbooks" => (request, " --dry-run"),
            "Heal" => (incident, ""),
            _ => (request, ""),
        };
        for example in group.split("\nExample:\n").skip(1).filter_map(|text| text.lines().next()) {
            let name = format!("{}{option}", example.trim());
            let name = RENAMED.iter().fold(name, |name, (theirs, ours)| name.replace(theirs, ours));
            let line = name.replace(EXAMPLE_ID, id).replace(CHART, chart.as_deref().unwrap_or("no/helm"));
            match name.split(' ').next() {
                // This would wake all incidents, and so slow down the commands after it.
                Some("maintenance") => {}
                Some("apply") => lines.push((name, format!("{line}\n{MANIFEST}"))),
                _ => lines.push((name, line)),
            }
        }
    }
    Ok(lines)
}

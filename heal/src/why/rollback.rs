//! Completes the rollbacks that a report advises.

use super::Report;
use actions::catalogue::rollback_revision;
use cluster::Cluster;
use diagnosis::Fix;
use futures::future::join_all;
use ledger::Ledger;
use model::Target;

/// Gives each rollback its revision. Removes a rollback for which Petrel finds no good one.
pub async fn choose_rollbacks(cluster: &Cluster, ledger: Option<&Ledger>, report: &mut Report) {
    let mut choices = Vec::new();
    for finding in &mut report.findings {
        choices.push(choose(cluster, ledger, &mut finding.fix));
    }
    join_all(choices).await;
}

async fn choose(cluster: &Cluster, ledger: Option<&Ledger>, fix: &mut Option<Fix>) {
    let Some(Fix::Rollback { workload, revision }) = fix else { return };
    let target = Target::new(cluster.name(), Some(&workload.namespace), &workload.kind, &workload.name);
    match Box::pin(rollback_revision(cluster, ledger, &target)).await {
        Ok(number) => *revision = Some(number),
        Err(_) => *fix = None,
    }
}

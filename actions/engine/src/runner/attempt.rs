//! One worker's execution of a run.

use super::access::client::ClusterAccess;
use super::lease::RunLease;
use super::permit::permits::Permits;
use super::records::footprints::Footprints;
use super::records::history::History;
use super::records::journal::Journal;
use super::worker::Runner;
use cluster::Cluster;
use model::{Claim, Plan, Request};

/// The parts that a worker needs for a run. Only a function that leads a whole step or phase takes
/// all of them.
pub(crate) struct Attempt<'a> {
    pub runner: &'a Runner,
    pub lease: &'a RunLease,
    pub claim: &'a Claim,
    pub journal: Journal<'a>,
    pub access: ClusterAccess<'a>,
    pub permits: Permits<'a>,
}

impl<'a> Attempt<'a> {
    pub fn new(runner: &'a Runner, lease: &'a RunLease, claim: &'a Claim, cluster: Cluster) -> Attempt<'a> {
        Attempt {
            runner,
            lease,
            claim,
            journal: Journal::new(lease, claim),
            access: ClusterAccess::new(runner, lease, claim, cluster),
            permits: Permits::new(runner, lease, claim),
        }
    }

    pub fn request(&self) -> &'a Request {
        &self.claim.request
    }

    pub fn plan(&self) -> &'a Plan {
        &self.claim.plan
    }

    pub fn history(&self) -> History<'_> {
        self.journal.history()
    }

    pub fn footprints(&self) -> Footprints<'_> {
        let (keys, request) = (self.runner.ledger.keys(), self.request().id);
        Footprints { history: self.history(), keys, request, is_undoing: self.access.is_undoing }
    }
}

//! A snapshot with what follows from it. Each such answer sorts all workloads of the namespace, so
//! it is kept until the snapshot changes.

use diagnosis::{Finding, Reach, Snapshot, diagnose};
use std::ops::Deref;
use std::sync::OnceLock;

pub struct Examined {
    snapshot: Snapshot,
    reach: OnceLock<Reach>,
    findings: OnceLock<Vec<Finding>>,
}

impl Examined {
    pub(super) fn edit(&mut self) -> &mut Snapshot {
        (self.reach, self.findings) = Default::default();
        &mut self.snapshot
    }

    pub(super) fn reach(&self) -> &Reach {
        self.reach.get_or_init(|| Reach::of(&self.snapshot))
    }

    pub(super) fn findings(&self) -> &[Finding] {
        self.findings.get_or_init(|| diagnose(&self.snapshot))
    }
}

impl From<Snapshot> for Examined {
    fn from(snapshot: Snapshot) -> Examined {
        Examined { snapshot, reach: OnceLock::new(), findings: OnceLock::new() }
    }
}

impl Deref for Examined {
    type Target = Snapshot;

    fn deref(&self) -> &Snapshot {
        &self.snapshot
    }
}

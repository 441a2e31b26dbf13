//! The stored result of a check, with the changes since the previous inspection.

use actions::inspection::{Advice, CheckOutcome, InspectionFinding};
use jiff::Timestamp;
use ledger::AcceptedFinding;
use model::event::{Fingerprint, Origin};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of objects to store for each problem.
const MAX_OBJECTS_PER_PROBLEM: usize = 1_000;

/// The latest result of a check in a cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CheckResult {
    /// The name of a built-in check, such as `certificates`,
    /// or of an inspection with its own conditions.
    pub check: String,
    pub at: Timestamp,
    pub took_ms: u64,
    /// Why the check failed. After a failure, `findings` are those of the previous inspection.
    pub error: Option<String>,
    /// The findings, grouped by problem, most severe first.
    pub findings: Vec<Findings>,
    /// Findings of the previous inspection that no longer exist, unless their object has a new one.
    pub solved: Vec<Findings>,
}

/// A problem, with all objects that have it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Findings {
    #[serde(flatten)]
    pub advice: Advice,
    pub objects: Vec<StoredFinding>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoredFinding {
    /// The id of the finding. It is the same in every inspection.
    pub id: Fingerprint,
    pub namespace: Option<String>,
    pub kind: String,
    pub name: String,
    pub detail: String,
    /// When an inspection first found the problem.
    pub since: Timestamp,
    /// Who accepted the finding. The stored result lacks this field; Petrel fills it in when
    /// somebody reads the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted: Option<AcceptedFinding>,
}

impl StoredFinding {
    pub(super) fn new(cluster: &str, finding: &InspectionFinding, since: Timestamp) -> StoredFinding {
        let InspectionFinding { advice, namespace, kind, name, detail } = finding.clone();
        let place = [("kind", &*kind), ("namespace", namespace.as_deref().unwrap_or("")), ("name", &*name)];
        let id = Fingerprint::new(Origin::Finding, &advice.name, cluster, place);
        StoredFinding { id, namespace, kind, name, detail, since, accepted: None }
    }

    /// Returns the first eight characters of the id, for use in commands.
    pub fn short(&self) -> String {
        self.id.to_string()[..8].into()
    }

    /// Returns the name of the object, such as `shop/Deployment cart`.
    pub fn place(&self) -> String {
        let namespace = self.namespace.as_ref().map(|name| format!("{name}/")).unwrap_or_default();
        format!("{namespace}{} {}", self.kind, self.name)
    }
}

impl CheckResult {
    /// Creates a result by comparing the outcome of a check with the previous result.
    pub fn new(
        cluster: &str,
        outcome: CheckOutcome,
        before: Option<CheckResult>,
        now: Timestamp,
    ) -> CheckResult {
        let (check, took_ms) = (outcome.check, outcome.took.as_millis() as u64);
        let before = before.map(|before| before.findings).unwrap_or_default();
        let found = match outcome.found {
            Ok(found) => found,
            Err(error) => {
                let (error, solved) = (Some(error), Vec::new());
                return CheckResult { check, at: now, took_ms, error, findings: before, solved };
            }
        };
        let known = before.iter().flat_map(|one| &one.objects).map(|one| (one.id, one.since));
        let known: BTreeMap<Fingerprint, Timestamp> = known.collect();
        let mut seen = BTreeSet::new();
        let mut groups: BTreeMap<(Reverse<u8>, String), Findings> = BTreeMap::new();
        for one in found {
            let mut object = StoredFinding::new(cluster, &one, now);
            if !seen.insert(object.id) {
                continue;
            }
            object.since = known.get(&object.id).copied().unwrap_or(now);
            let group = (Reverse(one.advice.severity), one.advice.name.to_string());
            let group = groups
                .entry(group)
                .or_insert_with(|| Findings { advice: one.advice.into_owned(), objects: Vec::new() });
            if group.objects.len() < MAX_OBJECTS_PER_PROBLEM {
                group.objects.push(object);
            }
        }
        // A new finding can hide an older one of its object: a single pod lacks no disruption budget.
        let new = groups.values().flat_map(|group| &group.objects).filter(|one| !known.contains_key(&one.id));
        let changed: BTreeSet<String> = new.map(StoredFinding::place).collect();
        let solved = only(before, |one| !seen.contains(&one.id) && !changed.contains(&one.place()));
        CheckResult { check, at: now, took_ms, error: None, findings: groups.into_values().collect(), solved }
    }

    /// Returns the findings that did not exist in earlier inspections.
    pub fn new_findings(&self) -> impl Iterator<Item = &StoredFinding> {
        let all = self.findings.iter().flat_map(|one| &one.objects);
        all.filter(|one| one.since == self.at)
    }

    /// Keeps only the findings that `keep` selects, also in `solved`.
    pub fn only(mut self, keep: impl Fn(&StoredFinding) -> bool) -> CheckResult {
        self.findings = only(self.findings, &keep);
        self.solved = only(self.solved, &keep);
        self
    }
}

fn only(mut all: Vec<Findings>, keep: impl Fn(&StoredFinding) -> bool) -> Vec<Findings> {
    all.iter_mut().for_each(|one| one.objects.retain(&keep));
    all.retain(|one| !one.objects.is_empty());
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::borrow::Cow;
    use std::time::Duration;

    fn outcome(names: &[&str]) -> CheckOutcome {
        let advice = Advice {
            severity: 3,
            name: "X".into(),
            title: "X".into(),
            why: "".into(),
            fix: "".into(),
            action: None,
        };
        let found = names.iter().map(|name| InspectionFinding {
            advice: Cow::Owned(advice.clone()),
            namespace: Some("shop".into()),
            kind: "Pod".into(),
            name: name.to_string(),
            detail: String::new(),
        });
        CheckOutcome { check: "x".into(), took: Duration::ZERO, found: Ok(found.collect()) }
    }

    #[test]
    fn a_result_says_what_is_new_and_what_is_solved() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let names = |all: &[Findings]| -> Vec<String> {
            all.iter().flat_map(|one| &one.objects).map(|one| one.name.clone()).collect()
        };
        let first = CheckResult::new("prod", outcome(&["a", "b", "b"]), None, at(1));
        assert_eq!((names(&first.findings), first.new_findings().count()), (vec!["a".into(), "b".into()], 2));
        let second = CheckResult::new("prod", outcome(&["b", "c"]), Some(first), at(2));
        assert_eq!(second.new_findings().map(|one| one.name.as_str()).collect::<Vec<_>>(), ["c"]);
        assert_eq!(names(&second.solved), ["a"]);

        let failed = CheckOutcome { found: Err("no answer".into()), ..outcome(&[]) };
        let third = CheckResult::new("prod", failed, Some(second), at(3));
        let found = (names(&third.findings), third.solved.len(), third.new_findings().count());
        assert_eq!(found, (vec!["b".into(), "c".into()], 0, 0));
        let fourth = CheckResult::new("prod", outcome(&["b", "c"]), Some(third), at(4));
        assert_eq!(fourth.new_findings().count(), 0, "a failed check keeps earlier findings");
    }
}

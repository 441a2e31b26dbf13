//! Tracks when the problems of one cluster begin and end. Does no I/O.

use super::problem::{ObjectKey, ObjectKind, ObjectProblem, ProblemKey, ProblemKind, Sighting};
use super::scale_up::ScaleUps;
use jiff::{SignedDuration, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of open problems. Further ones are ignored until others end, except for nodes.
const MAX_OPEN_PROBLEMS: usize = 5_000;
/// Maximum number in one namespace, so that its users cannot hide the problems of others.
const MAX_PER_NAMESPACE: usize = 2_000;
/// The tracker ignores warnings older than this. Kubernetes repeats a warning while its problem
/// lasts.
const MAX_AGE: SignedDuration = SignedDuration::from_mins(2);

#[derive(Clone, Debug, PartialEq)]
pub enum ProblemChange {
    Began(ObjectProblem),
    Ended(ObjectProblem),
}

#[derive(Debug)]
struct OpenProblem {
    problem: ObjectProblem,
    /// When to report the problem. `None` if it has been reported.
    report_at: Option<Timestamp>,
    expires_at: Option<Timestamp>,
    /// The time of the last warning, for problems that are known only from warnings.
    warned_at: Option<Timestamp>,
}

impl OpenProblem {
    fn has_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|end| end <= now)
    }
}

#[derive(Debug, Default)]
pub(super) struct Tracker {
    open: BTreeMap<ObjectKey, BTreeMap<ProblemKey, OpenProblem>>,
    count: usize,
    count_by_namespace: BTreeMap<String, usize>,
    /// Objects that the current list has returned so far.
    listed: BTreeMap<ObjectKind, BTreeSet<ObjectKey>>,
    /// The objects that recovered within the last [`MAX_AGE`], with the kinds of problems that
    /// ended and the time of the recovery.
    /// Pods and events have separate watches, so an outdated warning can arrive after its recovery.
    recovered: BTreeMap<ObjectKey, (&'static [ProblemKind], Timestamp)>,
    /// True if a problem was ignored because there are too many.
    pub full: bool,
    /// True until the current list of pods has ended or failed. Warnings wait for that list,
    /// because it can show that they are outdated.
    pub awaits_pods: bool,
    pub scale_ups: ScaleUps,
}

impl Tracker {
    /// Creates a tracker that continues with the problems that an earlier watcher reported.
    pub fn resume(reported: impl IntoIterator<Item = ObjectProblem>, now: Timestamp) -> Tracker {
        let mut tracker = Tracker::default();
        for problem in reported {
            // A problem that is known only from warnings expires unless a new warning arrives.
            let needs_warning = problem.key.kind.is_only_in_warnings();
            let expires_at = needs_warning.then(|| expiry(&problem, now));
            let warned_at = needs_warning.then_some(problem.since);
            tracker.put(OpenProblem { problem, report_at: None, expires_at, warned_at });
        }
        tracker
    }

    fn put(&mut self, open: OpenProblem) {
        let key = open.problem.key.clone();
        let namespace = key.namespace.clone();
        if self.open.entry(key.object_key()).or_default().insert(key, open).is_none() {
            self.count += 1;
            *self.count_by_namespace.entry(namespace).or_default() += 1;
        }
    }

    /// Replaces the problems of an object with the given ones.
    /// Keeps problems that are known only from warnings.
    pub fn see_object(
        &mut self,
        object: &ObjectKey,
        sightings: Vec<Sighting>,
        now: Timestamp,
    ) -> Vec<ProblemChange> {
        // Forget the recovery, because this may be a new pod with the same name.
        self.recovered.remove(object);
        let (mut changes, mut seen) = (Vec::new(), BTreeSet::new());
        for sighting in sightings {
            seen.insert(sighting.problem.key.clone());
            changes.extend(self.see_problem(sighting, now));
        }
        // Note objects without problems too, because a warning can arrive before the list ends.
        if let Some(listed) = self.listed.get_mut(&object.kind) {
            listed.insert(object.clone());
        }
        let Some(open) = self.open.get_mut(object) else { return changes };
        let is_missing = |key: &ProblemKey| !key.kind.is_only_in_warnings() && !seen.contains(key);
        for (_, open) in open.iter_mut().filter(|(key, _)| is_missing(key)) {
            // Forget a problem at once if it was not reported yet.
            let reported = open.report_at.is_none();
            open.expires_at =
                Some(if reported { open.expires_at.unwrap_or(expiry(&open.problem, now)) } else { now });
        }
        changes.extend(self.close_of(object, |open| open.has_expired(now)));
        changes
    }

    /// Updates a single problem. Other problems of the same object stay as they are.
    pub fn see_problem(&mut self, sighting: Sighting, now: Timestamp) -> Option<ProblemChange> {
        let warned_at = sighting.warned_at();
        let Sighting { problem, report_at, expires_at } = sighting;
        let open = self.open.get_mut(&problem.key.object_key()).and_then(|open| open.get_mut(&problem.key));
        if let Some(open) = open {
            // Use the latest time, because warnings may arrive in the wrong order.
            open.expires_at = expires_at.map(|new| open.expires_at.map_or(new, |old| old.max(new)));
            open.warned_at = open.warned_at.max(warned_at);
            return None;
        }
        if warned_at.is_some_and(|warned_at| self.is_outdated(&problem.key, warned_at, now)) {
            return None;
        }
        let in_namespace = self.count_by_namespace.get(&problem.key.namespace).copied().unwrap_or_default();
        if !problem.key.kind.is_of_node()
            && (self.count >= MAX_OPEN_PROBLEMS || in_namespace >= MAX_PER_NAMESPACE)
        {
            self.full = true;
            return None;
        }
        let report_at = (report_at > now || self.scale_ups.may_end(&problem, now)).then_some(report_at);
        let began = report_at.is_none().then(|| ProblemChange::Began(problem.clone()));
        self.put(OpenProblem { problem, report_at, expires_at, warned_at });
        began
    }

    /// Returns true if a warning is too old, or if its object has recovered since.
    fn is_outdated(&self, key: &ProblemKey, warned_at: Timestamp, now: Timestamp) -> bool {
        let recovery = self.recovered.get(&key.object_key());
        now.duration_since(warned_at) > MAX_AGE
            || recovery.is_some_and(|(kinds, at)| kinds.contains(&key.kind) && warned_at < *at)
    }

    /// Ends an object's problems of the given kinds, because the object worked at the time `at`.
    /// Keeps problems with a newer warning, and ignores older warnings that arrive later.
    pub fn recover(
        &mut self,
        object: &ObjectKey,
        kinds: &'static [ProblemKind],
        at: Timestamp,
    ) -> Vec<ProblemChange> {
        let (_, latest) = self.recovered.entry(object.clone()).or_insert((kinds, at));
        *latest = at.max(*latest);
        self.close_of(object, |OpenProblem { problem, warned_at, .. }| {
            kinds.contains(&problem.key.kind) && warned_at.is_some_and(|warned| warned < at)
        })
    }

    pub fn delete_object(&mut self, object: &ObjectKey) -> Vec<ProblemChange> {
        self.close_of(object, |_| true)
    }

    pub fn begin_list(&mut self, kind: ObjectKind) {
        self.listed.insert(kind, BTreeSet::new());
    }

    /// Finishes a full listing. Objects that were not listed count as deleted.
    pub fn end_list(&mut self, kind: ObjectKind) -> Vec<ProblemChange> {
        let listed = self.listed.remove(&kind).unwrap_or_default();
        self.close(|object, _| object.kind == kind && !listed.contains(object))
    }

    /// Restarts the expiry of problems that are known only from warnings.
    /// Call this when the watch of events fails, because it may miss repeated warnings.
    pub fn extend_warnings(&mut self, now: Timestamp) {
        for open in self.open.values_mut().flat_map(BTreeMap::values_mut) {
            if open.problem.key.kind.is_only_in_warnings() {
                open.expires_at = open.expires_at.max(Some(expiry(&open.problem, now)));
            }
        }
    }

    /// Reports problems that are due, and ends expired ones.
    pub fn tick(&mut self, now: Timestamp) -> Vec<ProblemChange> {
        self.recovered.retain(|_, (_, at)| now.duration_since(*at) <= MAX_AGE);
        self.scale_ups.forget_old(now);
        let mut changes = Vec::new();
        for open in self.open.values_mut().flat_map(BTreeMap::values_mut) {
            let must_wait = self.awaits_pods && open.problem.key.kind.is_only_in_warnings()
                || self.scale_ups.may_end(&open.problem, now);
            if !must_wait && open.report_at.is_some_and(|report_at| report_at <= now) {
                open.report_at = None;
                changes.push(ProblemChange::Began(open.problem.clone()));
            }
        }
        changes.extend(self.close(|_, open| open.has_expired(now)));
        changes
    }

    /// Removes problems that have ended. Returns those that had been reported.
    fn close(&mut self, has_ended: impl Fn(&ObjectKey, &OpenProblem) -> bool) -> Vec<ProblemChange> {
        let has_one = |(object, problems): (&ObjectKey, &BTreeMap<_, _>)| {
            problems.values().any(|open| has_ended(object, open)).then(|| object.clone())
        };
        let objects: Vec<ObjectKey> = self.open.iter().filter_map(has_one).collect();
        objects.iter().flat_map(|object| self.close_of(object, |open| has_ended(object, open))).collect()
    }

    /// Like [`Tracker::close`], for the problems of one object.
    fn close_of(
        &mut self,
        object: &ObjectKey,
        has_ended: impl Fn(&OpenProblem) -> bool,
    ) -> Vec<ProblemChange> {
        let Some(problems) = self.open.get_mut(object) else { return Vec::new() };
        let ended: Vec<_> =
            problems.extract_if(.., |_, open| has_ended(open)).map(|(_, open)| open).collect();
        if problems.is_empty() {
            self.open.remove(object);
        }
        self.count -= ended.len();
        if let Some(count) = self.count_by_namespace.get_mut(&object.namespace) {
            *count -= ended.len();
            if *count == 0 {
                self.count_by_namespace.remove(&object.namespace);
            }
        }
        let reported = ended.into_iter().filter(|open| open.report_at.is_none());
        reported.map(|open| ProblemChange::Ended(open.problem)).collect()
    }
}

/// Returns when a problem expires, unless the cluster reports it again.
fn expiry(problem: &ObjectProblem, now: Timestamp) -> Timestamp {
    now.saturating_add(problem.key.kind.expiry()).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::owner::PodPlacement;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn pod(name: &str) -> ObjectKey {
        ObjectKey { kind: ObjectKind::Pod, namespace: "shop".into(), name: name.into() }
    }

    fn sighting(kind: ProblemKind, name: &str, report_at: i64, expires_at: Option<i64>) -> Sighting {
        let key = ProblemKey { kind, namespace: "shop".into(), object: name.into(), part: "app".into() };
        let home = PodPlacement { workload: None, node: None };
        let problem = ObjectProblem { key, since: at(0), message: String::new(), home };
        Sighting { problem, report_at: at(report_at), expires_at: expires_at.map(at) }
    }

    fn crash_loop(name: &str) -> Vec<Sighting> {
        vec![sighting(ProblemKind::CrashLoopBackOff, name, 0, None)]
    }

    /// Returns a warning that was written at this second.
    fn warning(kind: ProblemKind, name: &str, second: i64) -> Sighting {
        sighting(kind, name, second + 30, Some(second + kind.expiry().as_secs()))
    }

    /// Returns `+name` for a problem that began, and `-name` for one that ended.
    fn names(changes: Vec<ProblemChange>) -> Vec<String> {
        let name = |change| match change {
            ProblemChange::Began(problem) => format!("+{}", problem.key.object),
            ProblemChange::Ended(problem) => format!("-{}", problem.key.object),
        };
        changes.into_iter().map(name).collect()
    }

    #[test]
    fn a_container_that_runs_between_two_crashes_has_one_problem() {
        let mut tracker = Tracker::default();
        assert_eq!(names(tracker.see_object(&pod("a"), crash_loop("a"), at(0))), ["+a"]);
        for second in [10, 50, 90] {
            assert!(tracker.see_object(&pod("a"), Vec::new(), at(second)).is_empty(), "it runs for a moment");
            assert!(tracker.tick(at(second + 30)).is_empty());
            assert!(tracker.see_object(&pod("a"), crash_loop("a"), at(second + 31)).is_empty());
        }
        tracker.see_object(&pod("a"), Vec::new(), at(200));
        assert!(tracker.tick(at(259)).is_empty());
        assert_eq!(names(tracker.tick(at(260))), ["-a"]);
        assert_eq!(tracker.count, 0);
    }

    #[test]
    fn a_warning_waits_for_the_list_of_pods() {
        let mut tracker = Tracker { awaits_pods: true, ..Tracker::default() };
        tracker.see_problem(warning(ProblemKind::FailedMount, "a", 0), at(0));
        assert!(tracker.tick(at(60)).is_empty());
        tracker.awaits_pods = false;
        assert_eq!(names(tracker.tick(at(61))), ["+a"]);
    }

    #[test]
    fn a_problem_that_ends_before_it_is_due_is_never_reported() {
        let mut tracker = Tracker::default();
        let unschedulable = || vec![sighting(ProblemKind::Unschedulable, "a", 30, None)];
        assert!(tracker.see_object(&pod("a"), unschedulable(), at(0)).is_empty());
        assert!(tracker.see_object(&pod("a"), Vec::new(), at(10)).is_empty());
        assert!(tracker.tick(at(31)).is_empty());
        assert!(tracker.see_object(&pod("a"), unschedulable(), at(12)).is_empty());
        assert_eq!(names(tracker.tick(at(30))), ["+a"]);
        assert_eq!(names(tracker.see_object(&pod("a"), Vec::new(), at(40))), ["-a"], "it has a node now");
    }

    #[test]
    fn a_problem_with_an_expiry_ends_then_and_not_before() {
        let mut tracker = Tracker::default();
        let killed = vec![sighting(ProblemKind::OomKilled, "a", 0, Some(600))];
        assert_eq!(names(tracker.see_object(&pod("a"), killed, at(1))), ["+a"]);
        assert!(tracker.see_object(&pod("a"), Vec::new(), at(2)).is_empty());
        assert_eq!(names(tracker.tick(at(600))), ["-a"]);
    }

    #[test]
    fn a_new_list_ends_the_problems_of_objects_that_it_lacks() {
        let node = sighting(ProblemKind::NodeNotReady, "n1", 0, None).problem;
        let node = ObjectProblem { key: ProblemKey { namespace: String::new(), ..node.key }, ..node };
        let pods = ["a", "b"].map(|name| crash_loop(name).remove(0).problem);
        let mut tracker = Tracker::resume(pods.into_iter().chain([node]), at(0));
        tracker.begin_list(ObjectKind::Pod);
        assert!(tracker.see_object(&pod("a"), crash_loop("a"), at(1)).is_empty(), "already reported");
        assert_eq!(names(tracker.end_list(ObjectKind::Pod)), ["-b"]);
        assert_eq!(names(tracker.delete_object(&pod("a"))), ["-a"]);
        assert_eq!(names(tracker.end_list(ObjectKind::Node)), ["-n1"]);
    }

    #[test]
    fn a_warning_during_a_list_outlasts_the_list_if_its_object_exists() {
        let mut tracker = Tracker::default();
        tracker.begin_list(ObjectKind::Pod);
        tracker.see_object(&pod("a"), Vec::new(), at(0));
        for name in ["a", "deleted"] {
            tracker.see_problem(warning(ProblemKind::FailedMount, name, 0), at(0));
        }
        tracker.end_list(ObjectKind::Pod);
        assert_eq!(names(tracker.tick(at(30))), ["+a"]);
    }

    #[test]
    fn a_problem_that_is_only_in_warnings_ends_when_the_warning_is_not_repeated() {
        let failed_mount = |second| warning(ProblemKind::FailedMount, "a", second);
        let mut tracker = Tracker::default();
        assert_eq!(tracker.see_problem(failed_mount(0), at(0)), None, "the next attempt may succeed");
        assert!(
            tracker.see_object(&pod("a"), Vec::new(), at(1)).is_empty(),
            "the pod's status does not show it"
        );
        assert_eq!(names(tracker.tick(at(30))), ["+a"]);
        assert_eq!(tracker.see_problem(failed_mount(300), at(300)), None);
        assert_eq!(tracker.see_problem(failed_mount(200), at(301)), None, "an older warning arrives late");
        assert!(tracker.tick(at(899)).is_empty());
        assert_eq!(names(tracker.tick(at(900))), ["-a"]);
        // After a restart of the watcher, the problem expires after the same delay.
        let mut tracker = Tracker::resume([failed_mount(0).problem], at(1000));
        assert!(tracker.see_object(&pod("a"), Vec::new(), at(1001)).is_empty());
        assert!(tracker.tick(at(1599)).is_empty());
        assert_eq!(names(tracker.tick(at(1600))), ["-a"]);
        let mut tracker = Tracker::resume([failed_mount(0).problem], at(1000));
        assert_eq!(names(tracker.delete_object(&pod("a"))), ["-a"], "or until its pod is deleted");
    }

    #[test]
    fn a_problem_that_is_only_in_warnings_ends_when_its_object_works_again() {
        let mut tracker = Tracker::default();
        tracker.see_problem(warning(ProblemKind::FailedMount, "a", 0), at(0));
        assert!(tracker.recover(&pod("a"), &[ProblemKind::FailedMount], at(20)).is_empty());
        assert!(tracker.tick(at(40)).is_empty(), "it was never reported");
        let controller = ObjectKey { kind: ObjectKind::Controller, ..pod("app/a") };
        tracker.see_problem(warning(ProblemKind::FailedCreate, "a", 100), at(100));
        assert_eq!(names(tracker.tick(at(130))), ["+a"]);
        let kinds = &[ProblemKind::FailedCreate];
        assert!(tracker.recover(&controller, kinds, at(99)).is_empty(), "this pod is older than the warning");
        assert!(tracker.recover(&pod("a"), kinds, at(200)).is_empty(), "another object with the same name");
        assert_eq!(names(tracker.recover(&controller, kinds, at(101))), ["-a"]);
        assert_eq!(tracker.count, 0);
        // The next watcher first reads the warnings, even old ones, and then the pods.
        let reported =
            ObjectProblem { since: at(100), ..warning(ProblemKind::FailedCreate, "a", 100).problem };
        for (repeated_at, recovers) in [(None, true), (Some(500), false)] {
            let mut tracker = Tracker::resume([reported.clone()], at(1000));
            if let Some(second) = repeated_at {
                let repeated = warning(ProblemKind::FailedCreate, "a", second);
                assert_eq!(tracker.see_problem(repeated, at(1001)), None);
            }
            assert_eq!(!tracker.recover(&controller, kinds, at(400)).is_empty(), recovers, "{repeated_at:?}");
        }
    }

    #[test]
    fn a_warning_that_arrives_after_its_object_works_again_is_ignored() {
        let mut tracker = Tracker::default();
        for name in ["healthy", "fails-again", "replaced"] {
            tracker.recover(&pod(name), &[ProblemKind::FailedMount], at(60));
        }
        tracker.see_object(&pod("replaced"), Vec::new(), at(61));
        let controller = ObjectKey { kind: ObjectKind::Controller, ..pod("app/set") };
        for created in [60, 0] {
            tracker.recover(&controller, &[ProblemKind::FailedCreate], at(created));
        }
        tracker.tick(at(62));
        tracker.see_problem(warning(ProblemKind::FailedCreate, "set", 50), at(70));
        for (name, second) in [("healthy", 50), ("fails-again", 65), ("replaced", 50)] {
            tracker.see_problem(warning(ProblemKind::FailedMount, name, second), at(70));
        }
        assert_eq!(names(tracker.tick(at(181))), ["+fails-again", "+replaced"]);
        assert!(tracker.recovered.is_empty(), "old recoveries are forgotten");
    }

    #[test]
    fn a_warning_does_not_expire_while_events_cannot_be_watched() {
        let mut tracker = Tracker::resume([warning(ProblemKind::FailedMount, "a", 0).problem], at(0));
        tracker.extend_warnings(at(500));
        assert!(tracker.tick(at(1099)).is_empty());
        assert_eq!(names(tracker.tick(at(1100))), ["-a"]);
    }

    #[test]
    fn an_old_warning_is_ignored() {
        let mut tracker = Tracker::default();
        assert_eq!(tracker.see_problem(warning(ProblemKind::Evicted, "a", 0), at(121)), None);
        assert!(tracker.tick(at(200)).is_empty());
        let recent = Sighting { report_at: at(200), ..warning(ProblemKind::Evicted, "a", 100) };
        assert_eq!(names(tracker.see_problem(recent, at(200)).into_iter().collect()), ["+a"]);
    }

    #[test]
    fn the_number_of_problems_is_limited() {
        let mut tracker = Tracker::default();
        for number in 0..MAX_PER_NAMESPACE + 10 {
            let name = format!("p{number}");
            tracker.see_object(&pod(&name), crash_loop(&name), at(0));
        }
        assert_eq!((tracker.count, tracker.full), (MAX_PER_NAMESPACE, true));
        let mut elsewhere = crash_loop("a").remove(0);
        elsewhere.problem.key.namespace = "bank".into();
        assert!(tracker.see_problem(elsewhere, at(0)).is_some());
        tracker.delete_object(&pod("p0"));
        assert_eq!(names(tracker.see_object(&pod("p5001"), crash_loop("p5001"), at(1))), ["+p5001"]);
    }
}

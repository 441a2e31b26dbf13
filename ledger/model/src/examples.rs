//! Example requests and plans for the tests of all crates.

use crate::incident::Cause;
use crate::{
    Actor, Ask, BlastRadius, Condition, Decision, Flow, Keys, MaskedPlanWithDigest, ObjectRef, PatchKind,
    Person, Plan, Quorum, Request, RequestId, Risk, RoomId, Step, Target, Verdict, Verify, Vote,
};
use diagnosis::{Change, ChangeKind, Finding, Fix};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

/// The key file that all tests use.
pub const TEST_KEY: &str = "7e577e577e577e577e577e577e577e577e577e577e577e577e577e577e577e57";

pub fn test_keys() -> Keys {
    Keys::parse(TEST_KEY).expect("a key")
}

/// Friday, 2055-01-15 08:00 UTC. This time must be in the future, because the database uses the
/// real clock to refuse expired approvals.
pub const NOW: Timestamp = Timestamp::constant(2_683_612_800, 123_456_000);

/// The time `seconds` after [`NOW`].
pub fn at(seconds: i64) -> Timestamp {
    NOW + SignedDuration::from_secs(seconds)
}

pub fn actor(name: &str) -> Actor {
    format!("console:{name}").parse().expect("an actor")
}

/// A reference to a Deployment in the namespace `shop`.
pub fn object(name: &str) -> ObjectRef {
    let [api_version, kind, namespace, uid] = ["apps/v1", "Deployment", "shop", "u-1"].map(String::from);
    ObjectRef { api_version, kind, namespace: Some(namespace), name: name.into(), uid: Some(uid) }
}

/// A Deployment in the namespace `shop` of the cluster `prod-eu`.
pub fn target(name: &str) -> Target {
    let ObjectRef { namespace, kind, name, uid, .. } = object(name);
    Target { cluster: "prod-eu".into(), namespace, kind, name, uid }
}

/// A step that sets the replicas of a Deployment.
pub fn scale(name: &str, replicas: u32) -> Step {
    let body = json!({"spec": {"replicas": replicas}});
    Step::Patch { object: object(name), kind: PatchKind::Merge, body }
}

/// A plan that scales a Deployment from 3 to 6 replicas.
pub fn plan(name: &str) -> Plan {
    Plan {
        action: "scale".into(),
        parameters: json!({"replicas": 6}),
        target: target(name),
        resource_version: "41".into(),
        summary: format!("scale Deployment {name} from 3 to 6 replicas"),
        steps: vec![scale(name, 6)],
        diff: "-  replicas: 3\n+  replicas: 6\n".into(),
        effects: Vec::new(),
        image_change: None,
        blast: BlastRadius { pods: 3, total_pods: 3, ..BlastRadius::default() },
        risk: Risk::Low,
        prior: json!({"replicas": 3}),
        undo: vec![scale(name, 3)],
        flow: Flow::default(),
        verify: Verify {
            conditions: vec![Condition::Replicas { object: object(name), count: 6 }],
            within_s: 300,
        },
    }
}

/// The unencrypted part of a plan that contains no secrets.
pub fn masked_plan(plan: &Plan) -> MaskedPlanWithDigest {
    plan.masked(&test_keys(), |_| {})
}

/// The user ann asks for [`plan`].
pub fn ask(name: &str) -> Ask {
    let (key, target) = (format!("key-{}", RequestId::new()), Target { uid: None, ..target(name) });
    Ask {
        person: Person("ann".into()),
        room: Some(RoomId("console:ops".into())),
        line: format!("scale deploy/{name} 6 -n shop -c prod-eu"),
        parameters: json!({"replicas": 6}),
        why: Some("the sale".into()),
        cluster_labels: Some(Default::default()),
        ..Ask::new(key, actor("ann"), "scale", target)
    }
}

pub fn allow() -> Decision {
    Decision::Allow { rule: "dev".into() }
}

/// Requires votes by members of the group `sre` within ten minutes.
pub fn quorum(votes: u32) -> Quorum {
    Quorum { votes, groups: vec!["sre".into()], within_s: 600, type_cluster: false, passkey: false }
}

pub fn needs(votes: u32) -> Decision {
    Decision::Needs { rule: "prod".into(), quorum: quorum(votes) }
}

pub fn request(name: &str, decision: Decision) -> Request {
    Request::new(RequestId::new(), ask(name), masked_plan(&plan(name)), decision, "policy-1".into(), NOW)
}

/// An approval by a member of the group `sre`.
pub fn vote(request: &Request, person: &str) -> Vote {
    Vote {
        person: Person(person.into()),
        actor: actor(person),
        groups: vec!["sre".into()],
        verdict: Verdict::Approve,
        digest: request.digest_for_votes(),
        reason: None,
        typed: None,
        at: at(1),
    }
}

/// Outcomes whose reason is one text.
pub mod ended {
    use crate::outcome::{CleanupFailure, Ending, Left, Problem, Reason, Remark};
    use crate::{Outcome, RunFailure, Target};

    pub fn failed(why: &str) -> Outcome {
        Outcome::stopped(Reason::error(why), false)
    }

    pub fn unknown(why: &str) -> Outcome {
        Outcome::unknown(Reason::error(why))
    }

    pub fn obsolete(why: &str) -> Outcome {
        Outcome::nothing_done(Reason::Obsolete(why.into()), None)
    }

    pub fn undone(why: &str) -> Outcome {
        undone_with(Reason::error(why), false)
    }

    pub fn with_failure(failure: RunFailure, text: &str) -> Outcome {
        let why = match failure.is_unverified() {
            true => Reason::Unverified { why: text.into(), was_failing: false },
            false => Reason::error(text),
        };
        let left = match failure {
            RunFailure::UnverifiedUndone => return undone_with(why, false),
            RunFailure::UnverifiedUnhealthy | RunFailure::UndoneUnhealthy => return undone_with(why, true),
            RunFailure::CleanupFailed => {
                let why = CleanupFailure::UndoHadBegun;
                return failed(text).with([Remark::CleanupFailed { why, needs_people: true }]);
            }
            RunFailure::Unverified | RunFailure::Incomplete => Left::InEffect,
            RunFailure::PartlyUndoneUnhealthy => Left::Unhealthy,
            RunFailure::UndoFailed => Left::UndoFailed,
        };
        let obstacles = vec![crate::outcome::UndoObstacle::Reported("the cluster refuses".into())];
        Outcome::new(Ending::NotUndone { why, progress: None, obstacles, advice: None, left })
    }

    fn undone_with(why: Reason, has_problem: bool) -> Outcome {
        let object = Target::new("prod", Some("shop"), "Deployment", "checkout");
        let problem = has_problem.then(|| Problem { what: "pods crash".into(), object });
        Outcome::new(Ending::Undone { why, problem, is_drill: false, has_lost_claims: false })
    }
}

/// Returns a cause of an incident of Deployment `web` in `shop`. A change is one of `object`.
pub fn cause(object: diagnosis::ObjectRef, fault: diagnosis::Fault, change: Option<ChangeKind>) -> Cause {
    let subject = diagnosis::ObjectRef::new("Deployment", "shop", "web");
    let fix = change.as_ref().map(|kind| match *kind {
        ChangeKind::Release { .. } => Fix::Rollback { workload: object.clone(), revision: None },
        ChangeKind::Scale { from } => Fix::Scale { workload: object.clone(), replicas: from },
        _ => Fix::Revert { object: object.clone() },
    });
    let finding = Finding {
        change: change.map(|kind| Change { object: object.clone(), at: NOW, by: None, kind }),
        workload: Some(if object.kind == "Deployment" { object.clone() } else { subject.clone() }),
        object,
        fault,
        fix,
        since: None,
        evidence: Vec::new(),
        unsure: false,
        affected: Vec::new(),
    };
    Cause { finding, subject, zone: None }
}

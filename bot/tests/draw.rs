//! Example requests for the tests of cards. The submodules and the tests of interfaces use them.

mod approval;
mod guard;
mod incident;
mod outcome;
pub(crate) mod phone;
mod run;
mod states;
mod title;

use app::cards::{Card, draw};
use jiff::{SignedDuration, Timestamp};
use ledger::*;
use model::*;
use serde_json::json;
use std::collections::BTreeMap;

fn now() -> Timestamp {
    "2026-11-21T09:00:00Z".parse().unwrap()
}

/// Returns the time this many seconds after [`now`].
fn at(seconds: i64) -> Timestamp {
    now() + SignedDuration::from_secs(seconds)
}

fn labels() -> BTreeMap<String, String> {
    [("production".to_string(), "true".to_string())].into()
}

fn plan() -> Plan {
    let object = || examples::object("checkout");
    Plan {
        diff: "--- now\n+++ planned\n@@\n spec:\n-  replicas: 3\n+  replicas: 6\n".into(),
        blast: BlastRadius {
            pods: 3,
            total_pods: 6,
            budgets: vec!["checkout-pdb (1 more)".into()],
            notes: vec![model::Note::Overruled { owner: "an HPA (checkout, 2-10)".into() }],
            ..BlastRadius::default()
        },
        verify: Verify {
            conditions: vec![
                Condition::RolloutComplete { object: object() },
                Condition::Replicas { object: object(), count: 6 },
                Condition::NotCrashLooping { object: object() },
            ],
            within_s: 300,
        },
        ..examples::plan("checkout")
    }
}

fn masked_plan() -> MaskedPlanWithDigest {
    examples::masked_plan(&plan())
}

pub(crate) fn ask() -> Ask {
    Ask {
        line: "scale deploy/checkout 6 --why \"flash sale\"".into(),
        why: Some("flash sale".into()),
        ..examples::ask("checkout")
    }
}

fn quorum(votes: u32) -> Quorum {
    Quorum { groups: vec!["sre".into(), "leads".into()], within_s: 1800, ..examples::quorum(votes) }
}

fn needs_quorum(quorum: Quorum) -> Decision {
    Decision::Needs { rule: "production needs people".into(), quorum }
}

pub(crate) fn needs(votes: u32) -> Decision {
    needs_quorum(quorum(votes))
}

/// Returns a decision for which each approver must type the name of the cluster.
pub(crate) fn needs_typed_cluster(votes: u32) -> Decision {
    needs_quorum(Quorum { type_cluster: true, ..quorum(votes) })
}

pub(crate) fn request(ask: Ask, decision: Decision) -> Request {
    let id = "0199d2f0-0000-7000-8000-00001f3c9a2b".parse().unwrap();
    Request::new(id, ask, masked_plan(), decision, "a1b2c3d4e5f6".into(), now())
}

fn awaiting() -> Request {
    request(ask(), needs(1))
}

fn approved() -> Request {
    request(ask(), Decision::Allow { rule: "scale at once".into() })
}

pub(crate) fn started() -> Request {
    approved().start(at(60)).unwrap()
}

pub(crate) fn verifying() -> Request {
    started().verify(at(70)).unwrap()
}

pub(crate) fn vote(person: &str, verdict: Verdict, reason: Option<&str>) -> Vote {
    Vote {
        person: Person(person.into()),
        actor: format!("console:{person}").parse().unwrap(),
        groups: vec!["sre".into()],
        verdict,
        digest: masked_plan().digest,
        reason: reason.map(String::from),
        typed: Some("prod-eu".into()),
        at: at(30),
    }
}

pub(crate) fn view(request: Request) -> RequestView {
    RequestView::of(request)
}

/// Returns the request with a run in the given phase.
pub(crate) fn with_run(
    request: Request,
    phase: Phase,
    progress: Option<&str>,
    steps: &[(Phase, StepState)],
) -> RequestView {
    let run = Run {
        id: "0199d2f0-0000-7000-8000-0000aaaa0001".parse().unwrap(),
        request: request.id,
        revision: 1,
        phase,
        attempt: 1,
        verify_until: steps.contains(&(Phase::Act, StepState::Done)).then(|| at(400)),
        verified: false,
        undo_because: (phase == Phase::Undo || steps.iter().any(|(phase, _)| *phase == Phase::Undo))
            .then(|| "2 pods crash-loop".into()),
        undo_cause: None,
        undo_until: None,
        undo_is_late: false,
        progress_percent: None,
        progress: progress.map(String::from),
        warnings: None,
        warnings_namespace: None,
        waits_for: None,
        waits_until: None,
        question: None,
        signals: None,
        started_at: Some(at(60)),
        ended_at: (phase == Phase::Done).then(|| at(100)),
    };
    let steps = steps.iter().map(|(phase, state)| StepRecord {
        phase: *phase,
        index: 0,
        state: *state,
        intent: json!({}),
        outcome: None,
        intended_at: at(61),
        ended_at: None,
    });
    RequestView { run: Some(run), steps: steps.collect(), ..view(request) }
}

/// Returns a request in verification whose run has found a warning event in the namespace `ops`.
pub(crate) fn with_warning() -> RequestView {
    let mut view = with_run(verifying(), Phase::Verify, None, &[]);
    let run = view.run.as_mut().unwrap();
    (run.warnings, run.warnings_namespace) = (Some("FailedCreate: quota".into()), Some("ops".into()));
    view
}

/// Returns a request whose run has finished its first step and asks people about the second.
fn with_question(asks: QuestionKind, progress: &str) -> RequestView {
    let mut request = started();
    request.plan.steps.extend_from_within(..1);
    let mut view = with_run(request, Phase::Act, Some(progress), &[(Phase::Act, StepState::Done)]);
    view.steps.push(StepRecord { index: 1, state: StepState::Failed, ..view.steps[0].clone() });
    let run = view.run.as_mut().unwrap();
    run.waits_for = Some("somebody decides what to do about step 2".into());
    run.question = Some(RunQuestion { step: 1, asks, asked_at: at(62) });
    view
}

fn with_failed_second_step() -> RequestView {
    with_question(QuestionKind::Failure { why: "quota exceeded".into() }, "step 2 failed: quota exceeded")
}

pub(crate) fn card(view: &RequestView) -> Card {
    draw::request(view, &labels(), at(120))
}

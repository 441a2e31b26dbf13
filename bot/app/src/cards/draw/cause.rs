//! The sentences about the likely cause of an incident: what is wrong, since when, and what to do.

use super::{length, time};
use diagnosis::{Change, ChangeKind};
use jiff::Timestamp;
use model::incident::{Cause, Group};

/// The clocks of Prometheus and of the API server can differ by this many seconds.
const CLOCK_SKEW_S: i64 = 10;

/// Describes the cause of a symptom that Petrel no longer finds.
pub fn past_cause(source: &Group, last_seen: Timestamp) -> String {
    format!("Likely cause: a problem of {}, last seen at {}.", source.place(), time(last_seen))
}

/// Describes the cause of a problem that `began`. A card stays, so no time is relative to the present.
pub fn cause(cause: &Cause, began: Timestamp) -> String {
    let finding = &cause.finding;
    let mut sentences = vec![if finding.unsure { "Possible cause:" } else { "Likely cause:" }.to_string()];
    sentences.extend(cause.callee().map(|callee| match callee.namespace == cause.subject.namespace {
        true => format!("This workload depends on {callee}."),
        false => format!("This workload depends on {callee} in {}.", callee.namespace),
    }));
    sentences.extend(cause.zone.as_ref().map(|zone| format!("Most nodes of zone {zone} are down.")));
    sentences.push(finding.explain(began).what);
    sentences.extend(match &finding.change {
        Some(change) => Some(history(change, began)),
        None => finding.since.map(|since| format!("It began at {}.", time(since))),
    });
    without_markup(&sentences.join(" "))
}

pub fn advice(cause: &Cause) -> String {
    without_markup(&format!("To do: {}", cause.finding.explain(Timestamp::UNIX_EPOCH).advice))
}

/// A name from a cluster must not look like a command that Petrel suggests (G12).
fn without_markup(text: &str) -> String {
    text.replace('`', "'")
}

fn history(Change { object, at, by, kind }: &Change, began: Timestamp) -> String {
    let by = by.as_ref().map(|by| format!(" by {by}")).unwrap_or_default();
    let deed = match kind {
        ChangeKind::Release { revision, image: Some(image), .. } => {
            format!("Release {revision} with the image {image} came")
        }
        ChangeKind::Release { revision, .. } => format!("Release {revision} came"),
        ChangeKind::Edit => format!("{object} was changed{by}"),
        ChangeKind::Scale { from } => format!("It was scaled down from {from}{by}"),
        ChangeKind::Deletion => format!("{object} was deleted"),
    };
    match began.duration_since(*at).as_secs() {
        seconds if seconds < -CLOCK_SKEW_S => format!("{deed} after the first alert."),
        ..=0 => format!("{deed} just before the alert."),
        seconds => format!("{deed} {} before the alert.", length(seconds)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use diagnosis::{Fault, ObjectRef, ProbeKind, ProbeProblem};
    use model::examples::{self, at};

    #[test]
    fn a_cause_says_what_is_wrong_and_since_when() {
        let problem = ProbeProblem::Port { asks: "8081".into(), listens: vec![8080] };
        let fault = Fault::Probe { container: "app".into(), probe: ProbeKind::Liveness, problem };
        let release = ChangeKind::Release { revision: 2, image: None };
        let found = examples::cause(ObjectRef::new("Deployment", "shop", "web"), fault, Some(release));
        let sentence = |second| cause(&found, at(second));
        assert!(
            ["Likely cause:", "8081", "8080"].iter().all(|part| sentence(0).contains(part)),
            "{}",
            sentence(0)
        );
        for (second, when) in
            [(30, "30 s before the alert"), (-1, "just before the alert"), (-60, "after the first alert")]
        {
            assert!(sentence(second).ends_with(&format!("Release 2 came {when}.")), "{}", sentence(second));
        }
    }
}

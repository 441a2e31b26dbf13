//! What happened in an incident, in the order of time.

use super::Story;
use crate::cards::{Tone, draw};
use jiff::Timestamp;
use ledger::{IncidentMoment, RequestView};
use model::{RequestState, Verdict};

pub struct StoryLine {
    pub at: Timestamp,
    pub tone: Tone,
    pub text: String,
}

/// Returns the reason that a person gave, to follow a sentence.
pub(super) fn quoted(reason: Option<&String>) -> String {
    reason.map(|reason| format!(" (“{reason}”)")).unwrap_or_default()
}

impl Story {
    pub fn timeline(&self) -> Vec<StoryLine> {
        let (incident, times) = (&self.incident, &self.incident.times);
        let mut all = Vec::new();
        let mut add =
            |at: Option<Timestamp>, tone, text: String| all.extend(at.map(|at| StoryLine { at, tone, text }));
        for change in self.changes.iter().rev() {
            let by = change.by.as_ref().map(|by| format!(" (by {by})")).unwrap_or_default();
            add(Some(change.at), change.tone, format!("Change: {}{by}", change.text));
        }
        add(Some(times.began), Tone::Bad, "Problem began".into());
        add(Some(times.detected), Tone::Bad, "Detected".into());
        for (at, name) in &incident.later_alerts {
            add(Some(*at), Tone::Bad, format!("Another alert: {name}"));
        }
        for symptom in &self.symptoms {
            add(Some(symptom.times.detected), Tone::Bad, format!("Also affected: {}", symptom.group.place()));
        }
        for healing in &incident.healings {
            let state = self
                .asked
                .iter()
                .find(|view| view.request.id == healing.request)
                .map(|view| view.request.state);
            let (tone, result) = draw::fix_result(healing, &self.handling, state);
            add(Some(healing.asked), tone, format!("Rule “{}” requested a fix ({result})", healing.rule));
        }
        for view in &self.asked {
            let RequestView { request, votes, run, .. } = view;
            let title = draw::title(request);
            if incident.healings.iter().all(|healing| healing.request != request.id) {
                let text =
                    format!("{} requested: {title}{}", request.ask.person, quoted(request.ask.why.as_ref()));
                add(Some(request.created_at), Tone::Waiting, text);
            }
            for vote in votes {
                let (tone, verdict) = if vote.verdict == Verdict::Approve {
                    (Tone::Good, "approved")
                } else {
                    (Tone::Bad, "denied")
                };
                add(
                    Some(vote.at),
                    tone,
                    format!("{} {verdict}: {title}{}", vote.person, quoted(vote.reason.as_ref())),
                );
            }
            add(run.as_ref().and_then(|run| run.started_at), Tone::Working, format!("Started: {title}"));
            let tone = match request.state {
                RequestState::Succeeded => Tone::Good,
                RequestState::Unverified => Tone::Waiting,
                RequestState::Failed | RequestState::RolledBack | RequestState::Unknown => Tone::Bad,
                RequestState::Expired | RequestState::Cancelled => Tone::Neutral,
                _ => continue,
            };
            add(
                Some(request.updated_at),
                tone,
                format!("{}: {title}", draw::status(view, request.updated_at)),
            );
        }
        for (at, moment) in &self.moments {
            let (tone, text) = match moment {
                IncidentMoment::Escalated { why } => (Tone::Urgent, format!("Escalated: {why}")),
                IncidentMoment::Paged => (Tone::Urgent, "Paged the people on call".into()),
                IncidentMoment::NotHelped { rule } => {
                    (Tone::Bad, format!("The problem remained after the fix of rule “{rule}”"))
                }
            };
            add(Some(*at), tone, text);
        }
        for (at, text) in &self.handling.interventions {
            add(Some(*at), Tone::Neutral, text.clone());
        }
        if let Some(end) = &incident.end {
            add(times.recovered, draw::end_tone(end), draw::incident_end(end));
        }
        all.sort_by_key(|line| line.at);
        all
    }
}

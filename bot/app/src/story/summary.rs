//! The summary of an incident, as a card and as Markdown.

use super::Story;
use super::timeline::quoted;
use crate::access::{Guard, guard};
use crate::cards::{Button, ButtonStyle, Card, CardField, GuardedField, Tone, cause, draw, visible};
use crate::shown::Shown;
use ledger::RequestView;
use model::{Decision, RequestState, Verdict};
use std::collections::BTreeMap;

/// Maximum number of fixes on the card. The Markdown has all.
const MAX_FIXES: usize = 5;

impl Story {
    /// Whether a fix is at work. One that stays in effect or waits for people can take days.
    pub(crate) fn awaits_result(&self) -> bool {
        self.asked.iter().any(|view| match view.request.state {
            RequestState::Verifying => true,
            RequestState::Running => view.temporary.is_none() && view.asks().is_none(),
            _ => false,
        })
    }

    /// Returns the card for the incident's thread. `labels` are those of its cluster.
    pub(crate) fn summary_card(&self, labels: &BTreeMap<String, String>) -> Card {
        let incident = &self.incident;
        let link = Some(format!("/incidents/{}/summary.md", incident.id));
        let times = self.times().into_iter().map(|(label, value)| CardField::new(label, Shown::own(value)));
        let mut card = Card {
            status: incident.end.as_ref().map(draw::incident_end),
            cluster: incident.group.cluster().map(|cluster| draw::badge(cluster, labels)),
            fields: [CardField::new("Impact", Shown::own(self.impact()))].into_iter().chain(times).collect(),
            buttons: vec![Button { link, ..Button::new("summary", "Download Markdown", ButtonStyle::Plain) }],
            link: Some(format!("/incidents/{}", incident.id)),
            guard: guard::incident(&incident.group).into(),
            ..Card::titled(Tone::Good, format!("Summary of incident {}", incident.id.short()))
        };
        let last = &self.asked[self.asked.len().saturating_sub(MAX_FIXES)..];
        if !last.is_empty() {
            let text = Vec::from_iter(last.iter().map(|view| attempt(view, false))).join("\n");
            let needs = Guard::all(last.iter().map(|view| Guard::request(&view.request))).needs;
            card.insert_guarded(0, GuardedField::Tried, Shown::own(text), needs);
        }
        if !self.symptoms.is_empty() {
            let needs = cause::readers(&self.symptoms).needs;
            card.insert_guarded(0, GuardedField::SameCause, Shown::own(cause::places(&self.symptoms)), needs);
        }
        if let Some((sentence, needs)) = self.cause.clone() {
            card.begin_with_cause(sentence, needs);
        }
        card
    }

    /// Returns the summary as a start for a postmortem.
    pub fn markdown(&self) -> String {
        let incident = &self.incident;
        let symptoms = self.symptoms.iter().map(|one| format!("Also {}", one.title()));
        let times = self.times().into_iter().map(|(label, value)| format!("{label}: {value}"));
        let end =
            format!("Result: {}", incident.end.as_ref().map_or("still open".into(), draw::incident_end));
        let timeline =
            self.timeline().into_iter().map(|line| format!("{}: {}", draw::time(line.at), line.text));
        let sections: [(&str, &str, Vec<String>); 5] = [
            ("Impact", "", [self.impact()].into_iter().chain(symptoms).collect()),
            ("Cause", "Unknown.", self.cause.iter().map(|(sentence, _)| sentence.clone()).collect()),
            ("Times", "", times.chain([end]).collect()),
            (
                "What was tried, and who decided",
                "Nothing.",
                self.asked.iter().map(|view| attempt(view, true)).collect(),
            ),
            ("Timeline", "", timeline.collect()),
        ];
        let mut text =
            format!("# Incident {}: {}\n", incident.id.short(), escape(&incident.group.to_string()));
        for (heading, if_empty, lines) in sections {
            let lines = Vec::from_iter(lines.iter().map(|line| format!("- {}", escape(line))));
            let body = if lines.is_empty() { if_empty.to_string() } else { lines.join("\n") };
            text += &format!("\n## {heading}\n\n{body}\n");
        }
        text
    }

    fn impact(&self) -> String {
        let incident = &self.incident;
        let (alerts, severity) = (draw::count(incident.alerts, "alert"), incident.severity.word());
        format!("{}: {alerts}, severity {severity}", incident.title())
    }

    /// Returns the start, and how long after it each milestone was reached.
    fn times(&self) -> Vec<(&'static str, String)> {
        let times = &self.incident.times;
        let first_fix = self.asked.iter().filter_map(|view| view.run.as_ref()?.started_at).min();
        let later = [
            ("Detected", Some(times.detected)),
            ("First fix", first_fix),
            ("Recovered", self.incident.recovered_at()),
        ];
        let later = later.into_iter().filter_map(|(label, at)| {
            Some((label, format!("after {}", draw::length(at?.duration_since(times.began).as_secs()))))
        });
        [("Began", draw::time(times.began))].into_iter().chain(later).collect()
    }
}

/// Describes a fix, its result, and who decided about it.
fn attempt(view: &RequestView, with_reasons: bool) -> String {
    let request = &view.request;
    let reason = |reason: &Option<String>| quoted(reason.as_ref().filter(|_| with_reasons));
    let mut who = vec![format!("Requested by {}{}", request.ask.person, reason(&request.ask.why))];
    for vote in &view.votes {
        let verdict = if vote.verdict == Verdict::Approve { "approved" } else { "denied" };
        who.push(format!("{verdict} by {}{}", vote.person, reason(&vote.reason)));
    }
    who.extend(
        matches!(request.decision, Decision::Allow { .. }).then(|| "allowed by the policy".to_string()),
    );
    format!("{}: {}. {}.", draw::title(request), request.state.word(), who.join(", "))
}

/// Returns one line in which Markdown finds no markup, links or HTML (G12).
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for c in visible::line(text).chars() {
        escaped.extend("\\`*_[]<>#|~&$@".contains(c).then_some('\\'));
        escaped.push(c);
    }
    escaped.replace("://", "\\://")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::IncidentMoment;
    use model::examples::{self, NOW, at};
    use model::incident::Handling;
    use serde_json::json;

    #[test]
    fn the_markdown_tells_the_whole_story_and_keeps_foreign_text_as_text() {
        let incident = json!({
            "id": model::IncidentId::new(), "severity": 5, "alerts": 2, "active": 0, "names": ["Sick", "Slow"],
            "group": {"node": {"cluster": "prod", "node": "n1"}}, "healings": [], "end": "itself",
            "later_alerts": [[at(100), "Slow"]], "times": {"began": NOW, "detected": at(60), "recovered": at(600)},
        });
        let mut request = examples::request("checkout", examples::allow());
        request.ask.why = Some("see\n# ![x](https://example.org/x) <b>".into());
        let mut story = Story {
            incident: serde_json::from_value(incident).unwrap(),
            handling: Handling::default(),
            cause: Some(("Likely cause: node n1 is not ready.".into(), Vec::new())),
            symptoms: Vec::new(),
            changes: Vec::new(),
            moments: vec![(at(200), IncidentMoment::Paged)],
            asked: vec![RequestView::of(request)],
        };
        let text = story.markdown();
        let mut rest = text.as_str();
        for part in [
            "Sick + Slow at Node n1: 2 alerts",
            "node n1 is not ready",
            "Recovered: after 10 min",
            r"\# !\[x\](https\://example.org/x) \<b\>”), allowed by the policy",
            "Another alert: Slow",
            "Paged",
        ] {
            rest =
                rest.split_once(part).unwrap_or_else(|| panic!("{part} is missing, or too early: {text}")).1;
        }
        assert_eq!(text.lines().filter(|line| line.starts_with('#')).count(), 6);
        for (state, waits) in [(RequestState::Verifying, true), (RequestState::Succeeded, false)] {
            story.asked[0].request.state = state;
            assert_eq!(story.awaits_result(), waits);
        }
    }
}

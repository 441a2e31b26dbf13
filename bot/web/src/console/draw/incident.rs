//! Draws an incident as a row of a list, and the part of its page below the card.

use super::{
    parts::{cluster_badge, severity_pill, state_pill, time, tone},
    prose::prose,
};
use app::cards::{ListedRequest, draw, visible};
use app::story::Story;
use jiff::Timestamp;
use maud::{Html, html};
use model::RequestId;
use model::event::Event;
use model::incident::{Alert, Handling, Incident, Silence};

/// Draws a row of the list. `awaiting` contains the requests that need an approval.
pub fn row(
    incident: &Incident,
    handling: &Handling,
    production: bool,
    awaiting: &[RequestId],
    silences: &[Silence],
    now: Timestamp,
) -> Html {
    let id = incident.id;
    let needs_approval = handling.request.is_some_and(|request| awaiting.contains(&request));
    let (state, words) = draw::tone_and_status(incident, handling, needs_approval);
    let silence = Silence::of_incident(silences, incident, handling, now).filter(|_| incident.end.is_none());
    html! {
        li.request data-incident=(id) {
            a.main href={ "/incidents/" (id) } {
                strong { (visible::line(&incident.problem())) }
                code { (visible::line(&incident.group.to_string())) }
            }
            div.where {
                @if incident.end.is_none() { (severity_pill(incident.severity)) }
                span class={ "pill tone-" (tone(state)) } { (visible::line(&words)) }
                @if let Some(silence) = silence { span.pill { (visible::line(&draw::upper(&silence.words()))) } }
                @if let Some(cluster) = incident.group.cluster() { (cluster_badge(cluster, production)) }
            }
            p.small {
                "Severity " (incident.severity.to_string()) " of 5 · " (time(incident.times.began)) " · " code.id data-copy { (id.short()) }
                @if let Some(last) = incident.healings.last() { " · rule “" (visible::line(&last.rule)) "”" }
            }
        }
    }
}

/// Draws the timeline, the fixes and the active alerts.
pub fn incident(story: &Story, alerts: &[(Alert, Event)], now: Timestamp) -> Html {
    let (lines, asked) = (story.timeline(), &story.asked);
    let pause =
        |place: usize| Some(lines[place].at.duration_since(lines[place.checked_sub(1)?].at).as_secs());
    html! {
        section aria-labelledby="timeline" {
            h2 id="timeline" { "Timeline" }
            ol.timeline {
                @for (place, line) in lines.iter().enumerate() {
                    li class={ "tone-" (tone(line.tone)) } {
                        (time(line.at)) " " span { (visible::line(&line.text)) }
                        @if let Some(seconds) = pause(place).filter(|seconds| *seconds > 0) {
                            span.small { " · " (draw::length(seconds)) " later" }
                        }
                    }
                }
            }
            p.small { a href={ "/incidents/" (story.incident.id) "/summary.md" } download { "Download the summary as Markdown" } }
        }
        @if !asked.is_empty() {
            section aria-labelledby="asked" {
                h2 id="asked" { "Fixes" }
                ol.requests {
                    @for view in asked {
                        @let request = &view.request;
                        li.request {
                            a.main href={ "/requests/" (request.id) } {
                                strong { (visible::line(&draw::title(request))) }
                                code { (visible::line(&request.ask.line)) }
                            }
                            div.where { (state_pill(&ListedRequest::of(view, now))) }
                            @if let Some(note) = &request.note { p.small.note { (prose(note)) } }
                        }
                    }
                }
            }
        }
        section aria-labelledby="alerts" {
            h2 id="alerts" { "Active alerts" }
            @if alerts.is_empty() { p.empty { "No active alerts." } }
            dl.facts {
                @for (alert, event) in alerts {
                    div {
                        dt { (visible::line(&alert.name)) }
                        dd { (visible::line(&event.subject.to_string())) ", since " (time(alert.since)) }
                    }
                }
            }
        }
    }
}

//! Draws the timeline of a cluster, a namespace or an object.

use super::incident;
use super::parts::{local, time, tone};
use app::calendar::CalendarEntry;
use app::cards::visible;
use app::timeline::TimelineLine;
use maud::{Html, html};
use model::RequestId;
use model::incident::{Handling, Incident, Silence};

/// Open incidents, and the changes and events of the last days.
pub struct RecentHistory {
    pub incidents: Vec<(Incident, Handling)>,
    /// Requests that need an approval.
    pub awaiting: Vec<RequestId>,
    pub silences: Vec<Silence>,
    /// The silences and maintenance that act here now.
    pub in_force: Vec<CalendarEntry>,
    pub lines: Vec<TimelineLine>,
    pub is_production: bool,
    pub now: jiff::Timestamp,
}

impl RecentHistory {
    pub fn draw(&self) -> Html {
        html! { (self.open_incidents()) (self.timeline()) }
    }

    pub fn open_incidents(&self) -> Html {
        html! {
            @if !self.in_force.is_empty() {
                section aria-labelledby="silences" {
                    h2 id="silences" { "Silences and maintenance" }
                    p { "Petrel runs no automatic fixes for these, and pages nobody." }
                    ul.list { @for one in &self.in_force { (draw_silence(one)) } }
                }
            }
            @if !self.incidents.is_empty() {
                section aria-labelledby="incidents" {
                    h2 id="incidents" { "Open incidents" }
                    ol.requests {
                        @for (one, handling) in &self.incidents {
                            (incident::row(one, handling, self.is_production, &self.awaiting, &self.silences, self.now))
                        }
                    }
                }
            }
        }
    }

    pub fn timeline(&self) -> Html {
        html! {
            section aria-labelledby="timeline" {
                h2 id="timeline" { "Timeline" }
                @if self.lines.is_empty() { p.empty { "Nothing happened here in the last two days." } }
                ol.timeline { @for line in &self.lines { (draw_line(line)) } }
            }
        }
    }
}

fn draw_silence(one: &CalendarEntry) -> Html {
    html! {
        li {
            span {
                a href=(one.link.as_deref().unwrap_or("/calendar")) { (visible::line(&one.text)) }
                " " span.pill.tone-neutral { (one.kind) }
            }
            p.small { (visible::line(&one.place())) @if let Some(until) = one.until { " · until " (time(until)) } }
        }
    }
}

fn draw_line(line: &TimelineLine) -> Html {
    let text = visible::line(&line.text);
    html! {
        li class={ "tone-" (tone(line.tone)) } {
            (time(line.at)) " "
            @match line.link.as_deref().filter(|link| local(link)) {
                Some(link) => a href=(link) { (text) },
                None => span { (text) },
            }
            @if let Some(by) = &line.by { " " span.small { (visible::line(by)) } }
        }
    }
}

//! Draws the timeline of a cluster, a namespace or an object.

use super::incident;
use super::parts::{local, time, tone};
use crate::{cards::visible, timeline::Moment};
use heal::incident::{Handling, Incident, Silence};
use ledger::RequestId;
use maud::{Markup, html};

/// Open incidents, and the changes and events of the last days.
pub struct Happened {
    pub incidents: Vec<(Incident, Handling)>,
    /// Requests that need an approval.
    pub awaiting: Vec<RequestId>,
    pub silences: Vec<Silence>,
    pub moments: Vec<Moment>,
    pub is_production: bool,
}

impl Happened {
    pub fn draw(&self) -> Markup {
        html! { (self.open_incidents()) (self.timeline()) }
    }

    pub fn open_incidents(&self) -> Markup {
        html! {
            @if !self.incidents.is_empty() {
                section aria-labelledby="incidents" {
                    h2 id="incidents" { "Open incidents" }
                    ol.requests {
                        @for (one, handling) in &self.incidents {
                            (incident::row(one, handling, self.is_production, &self.awaiting, &self.silences))
                        }
                    }
                }
            }
        }
    }

    pub fn timeline(&self) -> Markup {
        html! {
            section aria-labelledby="timeline" {
                h2 id="timeline" { "Timeline" }
                @if self.moments.is_empty() { p.empty { "Nothing happened here in the last two days." } }
                ol.timeline { @for moment in &self.moments { (line(moment)) } }
            }
        }
    }
}

fn line(moment: &Moment) -> Markup {
    let text = visible::line(&moment.text);
    html! {
        li class={ "tone-" (tone(moment.tone)) } {
            (time(moment.at)) " "
            @match moment.link.as_deref().filter(|link| local(link)) {
                Some(link) => a href=(link) { (text) },
                None => span { (text) },
            }
            @if let Some(by) = &moment.by { " " span.small { (visible::line(by)) } }
        }
    }
}

//! Draws the page of a room.

use super::layout::{CurrentPage, page};
use super::message::{RoomReader, message, whisper};
use crate::console::auth::viewer::Viewer;
use app::address;
use app::cards::{Card, visible};
use jiff::Timestamp;
use ledger::RoomMessage;
use maud::{Html, html};
use uuid::Uuid;

#[derive(Debug)]
pub struct RoomPage<'a> {
    pub viewer: &'a Viewer,
    pub room: &'a str,
    /// The default cluster, for commands without `-c`.
    pub cluster: Option<&'a str>,
    /// The default namespace, for commands without `-n`.
    pub namespace: Option<&'a str>,
    /// The clusters for example commands in an empty room.
    pub clusters: &'a [String],
    /// The test cluster for the example drill. `None` if this room would not show the drill's
    /// incident.
    pub drilled: Option<&'a str>,
    pub reader: RoomReader<'a>,
    /// The messages of the page, oldest first.
    pub messages: &'a [RoomMessage],
    /// The id of the oldest message, if there are earlier ones.
    pub older: Option<i64>,
    /// Whether the page shows the newest messages. Other pages have no live updates.
    pub is_newest: bool,
    /// An answer that only the reader sees.
    pub whisper: Option<&'a Card>,
    /// The time from which live updates start.
    pub since: Timestamp,
}

impl RoomPage<'_> {
    pub fn draw(&self) -> Html {
        page(
            &format!("#{}", self.room),
            CurrentPage::Room(self.room),
            self.viewer,
            html! {
                div.room-head {
                    h1 { "#" (self.room) }
                    @if let Some(cluster) = self.cluster {
                        span.small { "Commands use " code { (visible::line(cluster)) }
                            @if let Some(namespace) = self.namespace { ", namespace " code { (visible::line(namespace)) } }
                            " by default" }
                    }
                    @if self.is_newest { span.live data-live-state {} }
                }
                (self.stream())
                (self.composer())
            },
        )
    }

    fn stream(&self) -> Html {
        let events = self.is_newest.then(|| format!("/events?room={}", self.room));
        html! {
            div.stream tabindex="0" role="region" aria-label={ "messages in " (self.room) } {
                div data-events=[events] data-since=(self.since.as_microsecond()) {
                    @if let Some(older) = self.older {
                        p.older data-older { a href={ (address::room(self.room)) "?before=" (older) } { "Older messages" } }
                    }
                    div role="log" aria-relevant="additions" aria-label="messages" {
                        ol.messages #messages {
                            @for one in self.messages { (message(one, &self.reader)) }
                            @if let Some(card) = self.whisper { (whisper(card, &self.reader.clicks)) }
                        }
                    }
                    @if self.messages.is_empty() { (self.welcome()) }
                    @if !self.is_newest { p.older { a href=(address::room(self.room)) { "Newest messages" } } }
                }
            }
        }
    }

    fn welcome(&self) -> Html {
        let cluster = self.clusters.first().map_or("my-cluster", String::as_str);
        html! {
            div.welcome {
                h2 { "No messages yet" }
                p { "Type a command. Petrel shows what would change, asks for approval, makes the change and checks the result." }
                code { "get pods -c " (visible::line(cluster)) " -A" }
                code { "restart deploy/checkout -n shop -c " (visible::line(cluster)) " --why \"stale cache\"" }
                code { "help" }
                @if let Some(cluster) = self.drilled {
                    p { "Petrel also heals by itself. To see it, break something on purpose:" }
                    code { "drill crash-loop deploy/cart -n shop -c " (visible::line(cluster)) " --why \"a test\"" }
                }
            }
        }
    }

    fn composer(&self) -> Html {
        html! {
            div.composer {
                button.button.primary.unseen type="button" data-unseen hidden { "New messages ↓" }
                ul.complete #options role="listbox" aria-label="completions" hidden {}
                form method="post" action="/say" autocomplete="off" data-composer {
                    input type="hidden" name="csrf" value=(self.viewer.csrf);
                    input type="hidden" name="key" value=(Uuid::new_v4().simple());
                    input type="hidden" name="room" value=(self.room);
                    label.hush for="line" { "Command" }
                    input #line name="text" required maxlength="2000" placeholder="Type a command, or help"
                        role="combobox" aria-expanded="false" aria-controls="options" aria-autocomplete="list"
                        aria-describedby="keys" autocapitalize="none" autocorrect="off" spellcheck="false" enterkeyhint="send";
                    button.button.primary { "Send" }
                    a.button href="/help" { "Forms" }
                }
                p.hint #keys { kbd { "Tab" } " completes · " kbd { "↑" } " shows the previous command · " kbd { "Enter" } " sends" }
                template #pending {
                    li.message.pending data-pending {
                        span.avatar aria-hidden="true" {}
                        div.said { p.by { strong { (visible::line(&self.viewer.name)) } span { "sending" } } p.line data-line {} }
                    }
                }
            }
        }
    }
}

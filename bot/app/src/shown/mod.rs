//! Keeps free text from clusters out of shared rooms (G12).
//!
//! The text, the fields and the code of a card are [`Shown`]s, which say what a room sees. Only a
//! literal becomes one by itself, and code blocks are free text by default. [`card_for`] applies an
//! [`Audience`] to a card, and the outbox calls it for every message.

mod answer;
mod audience;
mod card;
mod events;
mod log;
pub(crate) mod request;

pub(crate) use answer::{answer_for_asker, post_answer, query_has_free_text, review_before_approval, show};
pub use audience::{Audience, GuestLookup, Guests};
pub use card::card_for;
pub use request::parameters;

use model::FieldDifference;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Deref;
use text::harmless::without_free_text;

/// A text that may leave Petrel, with what a shared room sees of it. It reads as its whole text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shown {
    text: String,
    in_room: InRoom,
}

/// What a shared room sees of a text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InRoom {
    #[default]
    Same,
    /// Another form that says everything that matters, such as a diff without its context.
    Shorter(String),
    /// The text is private. The room sees this summary, which can be empty, and a button.
    Withheld(String),
}

impl InRoom {
    pub fn is_same(&self) -> bool {
        *self == InRoom::Same
    }

    pub fn is_withheld(&self) -> bool {
        matches!(self, InRoom::Withheld(_))
    }

    fn stand_in_mut(&mut self) -> Option<&mut String> {
        match self {
            InRoom::Same => None,
            InRoom::Shorter(text) | InRoom::Withheld(text) => Some(text),
        }
    }
}

impl Shown {
    /// Petrel's own words, which quote only values of harmless types.
    pub fn own(text: impl Into<String>) -> Shown {
        Shown { text: text.into(), in_room: InRoom::Same }
    }

    /// Free text, of which a room sees only `summary`.
    pub fn free(text: impl Into<String>, summary: impl Into<String>) -> Shown {
        Shown { text: text.into(), in_room: InRoom::Withheld(summary.into()) }
    }

    /// Free text, of which a room sees the number of lines.
    pub fn lines(text: String) -> Shown {
        let summary = format!("{} of private text", crate::cards::draw::count(line_count(&text), "line"));
        Shown::free(text, summary)
    }

    /// A log, of which a room sees the number of lines for each level.
    pub fn log(text: String) -> Shown {
        let summary = log::summary(&text);
        Shown::free(text, summary)
    }

    /// Events of Kubernetes, each as `Reason: message`. A room sees their causes.
    pub fn events(text: String) -> Shown {
        match events::causes(&text).join(", ") {
            reasons if reasons.is_empty() => Shown::lines(text),
            reasons => Shown::free(text, reasons),
        }
    }

    /// A stored difference between two versions, such as `LOG_LEVEL: info → debug`.
    pub fn difference(difference: &FieldDifference) -> Shown {
        match without_free_text(difference) {
            harmless if harmless == difference.text => Shown::own(harmless),
            harmless => Shown::free(&difference.text, harmless),
        }
    }

    /// Joins texts. The room's form omits those of which it sees nothing.
    pub fn join(parts: impl IntoIterator<Item = Shown>, separator: &str) -> Shown {
        let parts = Vec::from_iter(parts);
        let text = Vec::from_iter(parts.iter().map(|part| part.text.as_str())).join(separator);
        let in_room = parts.iter().map(Shown::for_room).filter(|part| !part.is_empty());
        let in_room = Vec::from_iter(in_room).join(separator);
        match parts.iter().any(|part| part.in_room.is_withheld()) {
            true => Shown::free(text, in_room),
            false if text == in_room => Shown::own(text),
            false => Shown { text, in_room: InRoom::Shorter(in_room) },
        }
    }

    /// Changes both forms in the same way.
    pub fn map(mut self, change: impl Fn(&str) -> String) -> Shown {
        self.text = change(&self.text);
        self.in_room.stand_in_mut().into_iter().for_each(|text| *text = change(text));
        self
    }

    pub fn non_empty(self) -> Option<Shown> {
        (!self.text.is_empty()).then_some(self)
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    pub fn is_withheld(&self) -> bool {
        self.in_room.is_withheld()
    }

    /// Lets every room see the whole text.
    fn release(&mut self) {
        self.in_room = InRoom::Same;
    }

    /// Keeps only what a room sees. Returns false if that leaves nothing of the text.
    fn reduce_to_room(&mut self) -> bool {
        match std::mem::take(&mut self.in_room) {
            InRoom::Same => true,
            InRoom::Shorter(text) | InRoom::Withheld(text) => {
                self.text = text;
                !self.text.is_empty()
            }
        }
    }

    fn for_room(&self) -> &str {
        match &self.in_room {
            InRoom::Same => &self.text,
            InRoom::Shorter(text) | InRoom::Withheld(text) => text,
        }
    }

    pub(crate) fn from_parts(text: String, in_room: InRoom) -> Shown {
        Shown { text, in_room }
    }

    pub(crate) fn into_parts(self) -> (String, InRoom) {
        (self.text, self.in_room)
    }
}

impl From<&'static str> for Shown {
    fn from(literal: &'static str) -> Shown {
        Shown::own(literal)
    }
}

impl Deref for Shown {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

impl PartialEq<str> for Shown {
    fn eq(&self, text: &str) -> bool {
        self.text == text
    }
}

impl PartialEq<&str> for Shown {
    fn eq(&self, text: &&str) -> bool {
        self.text == *text
    }
}

impl PartialEq<String> for Shown {
    fn eq(&self, text: &String) -> bool {
        self.text == *text
    }
}

fn line_count(text: &str) -> u64 {
    text.lines().count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::ChangedField;

    #[test]
    fn a_room_sees_the_harmless_part_of_a_text() {
        let change = |field, text: &str| Shown::difference(&FieldDifference { field, text: text.into() });
        let (image, login) = (
            change(ChangedField::Image, "image of app: a:1 → 2"),
            change(ChangedField::Other, "DB: a → hunter2"),
        );
        for (shown, in_room) in [
            (change(ChangedField::Other, "memory of app: none → 1Gi"), "memory of app: none → 1Gi"),
            (Shown::join([image, login], ", "), "image of app: a:1 → 2, DB: changed"),
            (Shown::events("BackOff: hunter2\nUnhealthy: 500".into()), "BackOff, Unhealthy"),
            (
                Shown::events(
                    "Failed: Failed to pull image \"a\": hunter2\nFailed: Error: ErrImagePull".into(),
                ),
                "the image cannot be pulled",
            ),
            (Shown::events("login as hunter2: refused".into()), "1 line of private text"),
            (Shown::join([Shown::free("hunter2", ""), Shown::own("b")], "\n"), "b"),
        ] {
            assert_eq!(shown.for_room(), in_room);
            assert_eq!(shown.in_room.is_withheld(), shown.text.contains("hunter2"), "{in_room}");
        }
    }
}

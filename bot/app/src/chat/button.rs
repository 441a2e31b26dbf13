//! The effect of a button, encoded as the text that chat platforms store with the button.

use crate::cards::{Button, ButtonAction, ButtonToken, Card, InvalidButtonToken, draw};
use crate::commands::grammar::{self, Grammar};
use ledger::ChatEvent;

/// Prefixes for buttons that send a command. A [`ButtonToken`] contains no spaces, so it cannot
/// begin like this.
const SEND: &str = "send ";
const SEND_WITH_REASON: &str = "send with reason ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ButtonPayload {
    /// Decides about the request or incident on the card.
    Decide(ButtonToken),
    /// Sends a command, as if the person had typed it.
    Send { line: String, wants_reason: bool },
}

impl ButtonPayload {
    /// Encodes a button as the text that a chat platform sends back on a click. Returns `None` if
    /// the button has no effect, or if the text has more than `most` characters.
    pub fn encoded(card: &Card, button: &Button, most: usize) -> Option<String> {
        let action = match &button.line {
            Some(line) => ButtonPayload::Send { line: line.clone(), wants_reason: button.wants_reason },
            None => ButtonPayload::Decide(ButtonToken::of(card, button)?),
        };
        let text = action.encode();
        let fits = text.encode_utf16().count() <= most;
        (fits && ButtonPayload::decode(&text) == Ok(action)).then_some(text)
    }

    pub fn encode(&self) -> String {
        match self {
            ButtonPayload::Decide(token) => token.encode(),
            ButtonPayload::Send { line, wants_reason: true } => format!("{SEND_WITH_REASON}{line}"),
            ButtonPayload::Send { line, wants_reason: false } => format!("{SEND}{line}"),
        }
    }

    /// Parses the text of a button. Platforms can send any text, but a forged command can do no
    /// more than a typed one.
    pub fn decode(text: &str) -> Result<ButtonPayload, InvalidButtonToken> {
        let send = |line: &str, wants_reason| Ok(ButtonPayload::Send { line: line.into(), wants_reason });
        match (text.strip_prefix(SEND_WITH_REASON), text.strip_prefix(SEND)) {
            (Some(line), _) => send(line, true),
            (_, Some(line)) => send(line, false),
            (None, None) => ButtonToken::decode(text).map(ButtonPayload::Decide),
        }
    }

    pub fn wants_reason(&self) -> bool {
        match self {
            ButtonPayload::Decide(token) => token.wants_reason,
            ButtonPayload::Send { wants_reason, .. } => *wants_reason,
        }
    }

    /// Whether the form asks for the name of the cluster.
    pub fn wants_typed(&self) -> bool {
        matches!(self, ButtonPayload::Decide(token) if token.wants_typed)
    }

    /// Returns a verb for the title of the form, such as `Approve`.
    pub fn verb(&self) -> String {
        draw::upper(match self {
            ButtonPayload::Decide(token) => &token.button,
            ButtonPayload::Send { .. } => "send",
        })
    }

    /// Returns the event for a click, with the texts that the person typed into the form.
    pub fn event(self, reason: Option<String>, typed: Option<String>) -> ChatEvent {
        match self {
            ButtonPayload::Decide(token) => ChatEvent::Click {
                button: token.button,
                subject: token.subject,
                digest: token.digest.to_string(),
                // The inbox refuses an empty reason.
                reason: reason.or(token.wants_reason.then(String::new)),
                typed,
            },
            ButtonPayload::Send { line, .. } => ChatEvent::Line {
                text: match reason {
                    Some(reason) => grammar::with_option(&line, "why", &reason),
                    None => line,
                },
            },
        }
    }
}

/// Whether a click decides or changes something. Petrel never redraws a private copy of a card, so the
/// platform removes the copy's buttons then.
pub fn settles_card(grammar: &Grammar, event: &ChatEvent) -> bool {
    use ButtonAction::{Details, Show, Stop};
    match event {
        // "Stop" only asks how.
        ChatEvent::Click { button, .. } => {
            ButtonAction::named(button).is_some_and(|action| !matches!(action, Details | Show | Stop))
        }
        ChatEvent::Line { text } => grammar.is_change(text) || text.starts_with("undo "),
        ChatEvent::Files { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cards::{ButtonStyle, Tone};

    #[test]
    fn a_decision_or_a_change_uses_up_a_private_copy_but_reading_does_not() {
        let click = |button: &str| ChatEvent::Click {
            button: button.into(),
            subject: model::SubjectId::new(),
            digest: String::new(),
            reason: None,
            typed: None,
        };
        let line = |text: &str| ChatEvent::Line { text: text.into() };
        for event in
            [click("post"), click("take"), click("restore"), line("rollback deploy/web"), line("undo 1f3c")]
        {
            assert!(settles_card(Grammar::built_in(), &event), "{event:?}");
        }
        for event in [click("details"), click("stop"), line("logs deploy/web")] {
            assert!(!settles_card(Grammar::built_in(), &event), "{event:?}");
        }
    }

    #[test]
    fn a_button_can_send_a_command_with_a_reason() {
        let (card, line) = (Card::titled(Tone::Bad, "Not allowed"), "restart deploy/a.b -n shop -c eu");
        let button = Button { wants_reason: true, ..Button::command("send", "Send", line.into()) };
        let text = ButtonPayload::encoded(&card, &button, 100).unwrap();
        let action = ButtonPayload::decode(&text).unwrap();
        assert!(action.wants_reason() && !action.wants_typed());
        let ChatEvent::Line { text } = action.event(Some("it hangs".into()), None) else {
            panic!("a decision")
        };
        assert_eq!(text, "restart --why=\"it hangs\" deploy/a.b -n shop -c eu");
        assert_eq!(ButtonPayload::encoded(&card, &button, 40), None, "Discord would reject the message");
        let decision = Button::new("approve", "Approve", ButtonStyle::Primary);
        assert_eq!(ButtonPayload::encoded(&card, &decision, 100), None, "the card has no request");
    }
}

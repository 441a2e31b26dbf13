//! A platform-neutral chat message. Parts of every text come from people and clusters, so each
//! interface must escape all of it. The only markup is backticks around commands and names (see
//! [`super::pieces`]). Interfaces format them as code only in [`Card::text`], [`Card::footer`] and
//! the labels of buttons. Text from people or clusters must have no backticks in these places, or
//! its author could make it look like a command that Petrel suggests (G12).

use super::{
    button::{Button, ButtonAction},
    field::{CardField, GuardedField},
    table::Table,
};
use crate::access::guard::{Guard, GuardedPart};
use crate::shown::Shown;
use actions::policy::Access;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    pub tone: Tone,
    /// One line. The title of a request says what changes. Title, status and footer have no private
    /// form, because notifications and rooms without rights show them too.
    pub title: String,
    /// The state in a few words, such as `Needs 1 approval`.
    pub status: Option<String>,
    pub cluster: Option<ClusterBadge>,
    /// A few sentences. Line breaks separate paragraphs.
    #[serde(flatten, with = "super::stored::text")]
    pub text: Option<Shown>,
    /// The paragraph of `text` that names the likely cause. Set it with [`Card::begin_with_cause`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// Any part of the card can quote free text from a cluster, so no shared room sees the card
    /// unless a person posts it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_free_text: bool,
    /// Labels and values, most important first. Add a field that needs an extra permission with
    /// [`Card::insert_guarded`].
    #[serde(flatten, with = "super::stored::fields")]
    pub fields: Vec<CardField>,
    pub table: Option<Table>,
    pub code: Option<Code>,
    #[serde(default)]
    pub picture: Option<Picture>,
    pub steps: Vec<StepLine>,
    pub buttons: Vec<Button>,
    /// Less important details, such as the request's id.
    pub footer: Option<String>,
    /// The path of a console page, such as `/requests/<id>`.
    pub link: Option<String>,
    /// What the buttons act on.
    #[serde(rename = "request")]
    pub subject: Option<model::SubjectId>,
    /// The digest of the shown plan in hexadecimal. Each click sends it, so that an approval covers
    /// exactly this plan (G3).
    pub digest: Option<String>,
    /// The card contains a secret. Petrel deletes its text after delivering it.
    #[serde(default, rename = "once")]
    pub has_secret: bool,
    /// Nobody needs to act on this card any more. Interfaces may show only its title and status
    /// until a person opens it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub finished: bool,
    /// The incident that the request is about. Interfaces show it below the request in a short
    /// form.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<Box<Card>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub news: Option<UnreadSummary>,
    /// The card reports that a cluster or a service is down or busy, so a retry can succeed.
    #[serde(skip)]
    pub is_outage: bool,
    /// The permissions that reading the card needs.
    #[serde(default, skip_serializing_if = "Guard::is_open")]
    pub guard: Guard,
}

impl Card {
    /// The first line of a shortened card that asks for approval. A footer is easy to miss.
    pub const CUT_WARNING: &str = "This card is shortened. Before you approve, read the request's page.";

    pub fn asks_for_approval(&self) -> bool {
        self.buttons.iter().any(|button| button.is(ButtonAction::Approve))
    }

    /// Whether a chat shows the end of code that is too long. In a log, the end matters most.
    pub fn keeps_end_of_code(&self) -> bool {
        !self.asks_for_approval()
            && self.code.as_ref().is_some_and(|code| code.language != CodeLanguage::Diff)
    }

    pub fn titled(tone: Tone, title: impl Into<String>) -> Card {
        Card {
            tone,
            title: title.into(),
            status: None,
            cluster: None,
            text: None,
            cause: None,
            is_free_text: false,
            fields: Vec::new(),
            table: None,
            code: None,
            picture: None,
            steps: Vec::new(),
            buttons: Vec::new(),
            footer: None,
            link: None,
            subject: None,
            digest: None,
            has_secret: false,
            finished: false,
            incident: None,
            news: None,
            is_outage: false,
            guard: Guard::default(),
        }
    }

    /// Inserts a field that readers see only if they have all permissions in `needs`.
    pub fn insert_guarded(&mut self, index: usize, field: GuardedField, value: Shown, needs: Vec<Access>) {
        self.fields
            .insert(index, CardField { label: field.as_str().into(), value, attributes: field.attributes() });
        for access in needs {
            self.guard.require(field.part(), access);
        }
    }

    /// Adds a paragraph of Petrel's own words before the card's text.
    pub fn prepend_text(&mut self, paragraph: String) {
        self.text = Some(Shown::join([Shown::own(paragraph)].into_iter().chain(self.text.take()), "\n"));
    }

    pub fn append_text(&mut self, paragraph: Shown) {
        self.text = Some(Shown::join(self.text.take().into_iter().chain([paragraph]), "\n"));
    }

    /// Begins the text with a sentence that readers see only if they have all permissions in `needs`.
    pub fn begin_with_cause(&mut self, sentence: String, needs: Vec<Access>) {
        self.prepend_text(sentence.clone());
        self.cause = Some(sentence);
        needs.into_iter().for_each(|access| self.guard.require(GuardedPart::Cause, access));
    }

    /// Removes the texts, fields, buttons and log lines that need an extra permission.
    pub fn without(mut self, part: GuardedPart) -> Card {
        self.fields.retain(|field| !field.is_in(part));
        self.buttons.retain(|button| button.part != Some(part));
        if part == GuardedPart::Log {
            self.code = None;
        }
        if let Some(cause) = self.cause.take_if(|_| part == GuardedPart::Cause) {
            let without_cause = |text: &str| text.replace(&cause, "").trim_start().to_string();
            self.text = self.text.and_then(|text| text.map(without_cause).non_empty());
        }
        self
    }

    /// Whether an interface may show the card as one line. That is the case if nobody needs to act
    /// on it, or if it has only a title and a link.
    pub fn is_line(&self) -> bool {
        let has_body = self.text.is_some() || self.status.is_some() || self.footer.is_some();
        let has_parts = !self.fields.is_empty() || !self.steps.is_empty() || !self.buttons.is_empty();
        let has_blocks = self.table.is_some() || self.code.is_some() || self.picture.is_some();
        self.finished || self.link.is_some() && !has_body && !has_parts && !has_blocks
    }

    /// Returns how many of the card's first fields a reader needs to decide what to do.
    pub fn key_field_count(&self) -> usize {
        self.fields.iter().take_while(|field| field.attributes.is_key).count()
    }

    /// Returns the fields without [`Card::log_field`]. Interfaces draw that field directly above
    /// the log.
    pub fn fields_without_log(&self) -> Vec<CardField> {
        self.fields.iter().filter(|field| !field.is_in(GuardedPart::Log)).cloned().collect()
    }

    /// Returns the field that names the pod of the log.
    pub fn log_field(&self) -> Option<&CardField> {
        self.fields.iter().find(|field| field.is_in(GuardedPart::Log))
    }

    /// Returns the incident as chats show it. Chats cannot fold details, so they show only the most
    /// important fields.
    pub fn short_incident(&self) -> Option<Card> {
        let incident = self.incident.as_deref()?;
        Some(Card {
            fields: incident.fields[..incident.key_field_count()].to_vec(),
            buttons: incident.buttons.clone(),
            status: incident.status.clone(),
            text: incident.text.clone(),
            link: incident.link.clone(),
            subject: incident.subject,
            digest: incident.digest.clone(),
            ..Card::titled(incident.tone, &incident.title)
        })
    }
}

/// The colour of a card, which shows how urgent it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Tone {
    /// An answer, or a request or incident that ended without a result.
    Neutral,
    /// A person should act.
    Waiting,
    Working,
    Good,
    Bad,
    /// A person must act now.
    Urgent,
}

/// The cluster that a card is about. Interfaces must always show this badge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterBadge {
    pub name: String,
    pub production: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepLine {
    pub state: StepLineState,
    /// A description such as `change Deployment checkout`.
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepLineState {
    Waiting,
    Working,
    Done,
    Failed,
    /// The step was skipped, or its request ended before it.
    NotRun,
    Unknown,
}

/// A picture that the ledger stores as SVG and PNG.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Picture {
    pub id: model::PictureId,
    pub alt: String,
}

/// A monospaced block of text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Code {
    pub language: CodeLanguage,
    #[serde(flatten, with = "super::stored::code")]
    pub text: Shown,
}

impl Code {
    /// Free text, which shared rooms do not see.
    pub fn plain(text: String) -> Code {
        Code::shown(CodeLanguage::Text, Shown::lines(text))
    }

    /// A diff with free text, which shared rooms do not see.
    pub fn diff(text: String) -> Code {
        Code::shown(CodeLanguage::Diff, Shown::lines(text))
    }

    pub fn shown(language: CodeLanguage, text: Shown) -> Code {
        Code { language, text }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CodeLanguage {
    Diff,
    Text,
}

/// What the console's menu says about an unread card. It contains only parts of the card's title,
/// so it needs no permission of its own (G13).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum UnreadSummary {
    /// Tells the requester what has happened to their request.
    Update {
        change: String,
        /// A few words without the approvers, such as `done in 5 s`.
        result: String,
        /// The request was denied, and [`Card::text`] is the reason.
        is_denial: bool,
    },
    /// Tells everybody but the requester that a break-glass request has a run.
    BreakGlass { change: String },
}

#[cfg(test)]
mod tests {
    use super::*;
    use actions::policy::Scope;

    #[test]
    fn a_guarded_field_adds_its_permission_to_the_guard() {
        let access = Access { query: "describe".into(), cluster: "prod".into(), scope: Scope::Cluster };
        let pinned = [
            (GuardedField::LogOf, GuardedPart::Log),
            (GuardedField::Fix, GuardedPart::Fix),
            (GuardedField::WhyFixesStopped, GuardedPart::Fix),
            (GuardedField::ChangedBefore, GuardedPart::Past),
            (GuardedField::ChangedSince, GuardedPart::Past),
            (GuardedField::HelpedBefore, GuardedPart::Past),
            (GuardedField::EarlierRequest, GuardedPart::Past),
            (GuardedField::Conflict, GuardedPart::Past),
            (GuardedField::TakenOver, GuardedPart::Past),
            (GuardedField::Warnings, GuardedPart::Events),
            (GuardedField::SameCause, GuardedPart::Symptoms),
            (GuardedField::Tried, GuardedPart::Past),
        ];
        assert_eq!(pinned.map(|(field, ..)| field), GuardedField::ALL, "this test must list every field");
        for (field, part) in pinned {
            let mut card = Card::titled(Tone::Bad, "Sick");
            card.insert_guarded(0, field, "x".into(), vec![access.clone(), access.clone()]);
            assert_eq!(serde_json::from_value::<Card>(serde_json::json!(card)).unwrap(), card);
            assert_eq!(card.guard.parts().collect::<Vec<_>>(), [(part, &access)]);
            assert!(card.without(part).fields.is_empty(), "{field:?}");
        }
    }

    #[test]
    fn a_card_without_its_cause_has_no_trace_of_it() {
        let mut card = Card { text: Some(Shown::free("a log", "1 line")), ..Card::titled(Tone::Bad, "Sick") };
        let plain = card.clone();
        card.begin_with_cause("Likely cause: payroll.".into(), Vec::new());
        assert_eq!(card.text.as_deref(), Some("Likely cause: payroll.\na log"));
        let stored: Card = serde_json::from_value(serde_json::json!(card)).unwrap();
        assert_eq!(stored.without(GuardedPart::Cause), plain);
    }

    #[test]
    fn only_the_attributes_of_a_field_decide_who_reads_it() {
        let fields = vec![CardField::new("Reason", "public"), CardField::new("Impact", "public")];
        let mut card = Card { fields, ..Card::titled(Tone::Bad, "Sick") };
        card.insert_guarded(0, GuardedField::WhyFixesStopped, "private".into(), Vec::new());
        card.fields[0].label = "Another wording".into();
        let read: Card = serde_json::from_value(serde_json::json!(card)).unwrap();
        assert_eq!(read.key_field_count(), 1);
        assert_eq!(read.without(GuardedPart::Fix).fields, card.fields[1..]);

        let mut stored = serde_json::json!(card);
        stored.as_object_mut().unwrap().remove("field_attributes").unwrap();
        assert_eq!(serde_json::from_value::<Card>(stored).unwrap().fields, []);
    }

    #[test]
    fn a_card_keeps_the_json_form_that_clients_of_the_api_read() {
        let json = serde_json::json!({
            "tone": "good", "title": "Restart", "status": null, "cluster": null, "text": null,
            "fields": [["Why", "sale"]], "field_attributes": [{"is_key": true}],
            "table": null, "picture": null, "footer": null, "link": null,
            "request": "0199c0de-7abc-7def-8123-456789abcdef", "digest": null, "once": false,
            "code": {"language": "diff", "text": "x"},
            "steps": [{"state": "not_run", "text": "x"}],
            "buttons": [{"id": "a", "label": "A", "style": "danger", "wants_reason": false, "wants_typed": null}],
        });
        assert_eq!(serde_json::json!(serde_json::from_value::<Card>(json.clone()).unwrap()), json);
        let mut private = json;
        let in_room = serde_json::json!({"withheld": "1 line"});
        (private["text"], private["text_in_room"]) = ("x".into(), in_room.clone());
        (private["code"]["in_room"], private["field_attributes"][0]["in_room"]) = (in_room.clone(), in_room);
        assert_eq!(serde_json::json!(serde_json::from_value::<Card>(private.clone()).unwrap()), private);
    }
}

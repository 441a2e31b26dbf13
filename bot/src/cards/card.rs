//! A platform-neutral chat message. Parts of every text come from people and clusters, so each
//! interface must escape all of it. The only markup is backticks around commands and names (see
//! [`pieces`]). Interfaces format them as code only in [`Card::text`], [`Card::footer`] and the
//! labels of buttons. Text from people or clusters must have no backticks in these places, or its
//! author could make it look like a command that Petrel suggests (G12).

use super::visible;
use crate::access::guard::{Guard, GuardedPart};
use actions::policy::Access;
use serde::{Deserialize, Serialize};
use std::iter;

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
#[serde(rename_all = "lowercase")]
pub enum StepLineState {
    Waiting,
    Working,
    Done,
    Failed,
    /// The step was skipped, or its request ended before it.
    #[serde(rename = "not_run")]
    NotRun,
    /// Also stands for the states of newer versions of Petrel.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    pub header: Vec<String>,
    pub rows: Vec<Vec<String>>,
    /// A path in the console for each row, which the first cell of the row links to. Empty if the
    /// rows have no links.
    #[serde(default)]
    pub links: Vec<String>,
}

impl Table {
    /// Creates a table, or returns `None` if there are no rows. `links` can be empty.
    pub fn new(
        header: &[&str],
        rows: impl IntoIterator<Item = Vec<String>>,
        links: impl IntoIterator<Item = String>,
    ) -> Option<Table> {
        let rows: Vec<_> = rows.into_iter().collect();
        let header = header.iter().map(ToString::to_string).collect();
        (!rows.is_empty()).then(|| Table { header, rows, links: links.into_iter().collect() })
    }

    /// Returns the header and the rows as text with aligned columns.
    pub fn columns(&self) -> String {
        let cells = |row: &Vec<String>| row.iter().map(|cell| visible::line(cell).into_owned()).collect();
        let rows: Vec<Vec<String>> = iter::once(&self.header).chain(&self.rows).map(cells).collect();
        let mut widths = vec![0; rows.iter().map(Vec::len).max().unwrap_or(0)];
        for row in &rows {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = cell.chars().count().max(*width);
            }
        }
        let line = |row: &Vec<String>| {
            let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
            cells.collect::<Vec<_>>().join("  ").trim_end().to_string()
        };
        rows.iter().map(line).collect::<Vec<_>>().join("\n")
    }

    /// Returns the first cell and the path of each row that has a link. Interfaces whose tables
    /// cannot contain links list these below the table. Skips rows with characters that a platform
    /// could read as markup.
    pub fn row_links(&self) -> impl Iterator<Item = (&str, &str)> {
        let plain = |text: &str, also: &str| {
            (1..=200).contains(&text.len())
                && text.chars().all(|c| c.is_ascii_alphanumeric() || also.contains(c))
        };
        let rows = self.rows.iter().zip(&self.links);
        let pairs = rows.filter_map(|(row, path)| Some((row.first()?.as_str(), path.as_str())));
        pairs.filter(move |(says, path)| plain(says, "-") && path.starts_with('/') && plain(path, "/-"))
    }
}

/// A picture that the ledger stores as SVG and PNG.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Picture {
    pub id: ledger::PictureId,
    pub alt: String,
}

/// A monospaced block of text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Code {
    pub language: CodeLanguage,
    pub text: String,
}

impl Code {
    pub fn plain(text: String) -> Code {
        Code { language: CodeLanguage::Text, text }
    }

    pub fn diff(text: String) -> Code {
        Code { language: CodeLanguage::Diff, text }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CodeLanguage {
    Diff,
    /// Also stands for the languages of newer versions of Petrel.
    #[serde(other)]
    Text,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ButtonStyle {
    Primary,
    Danger,
    /// Also stands for the styles of newer versions of Petrel.
    #[serde(other)]
    Plain,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Button {
    /// The button's id, unique on its card. For a decision, the id names the decision, such as
    /// `approve`.
    pub id: String,
    pub label: String,
    pub style: ButtonStyle,
    pub wants_reason: bool,
    /// The form asks the person to type this text, which is the name of a protected cluster.
    pub wants_typed: Option<String>,
    /// The command that a click sends, as if the person had typed it. If there is no command, a
    /// click is a decision on [`Card::subject`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<String>,
    /// The console page that a click opens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// Readers see the button only if they may read this part of the card.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<GuardedPart>,
}

/// The action that a click triggers if the button has neither a command nor a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ButtonAction {
    Approve,
    Deny,
    Cancel,
    Retry,
    Skip,
    Undo,
    PullRequest,
    Details,
    TakeOver,
    HandBack,
    Silence,
    AcceptDrift,
    Restore,
}

impl ButtonAction {
    const ALL: [ButtonAction; 13] = [
        ButtonAction::Approve,
        ButtonAction::Deny,
        ButtonAction::Cancel,
        ButtonAction::Retry,
        ButtonAction::Skip,
        ButtonAction::Undo,
        ButtonAction::PullRequest,
        ButtonAction::Details,
        ButtonAction::TakeOver,
        ButtonAction::HandBack,
        ButtonAction::Silence,
        ButtonAction::AcceptDrift,
        ButtonAction::Restore,
    ];

    /// Returns the id of the action's button. Ids never change, because posted cards contain them.
    pub fn id(self) -> &'static str {
        match self {
            ButtonAction::Approve => "approve",
            ButtonAction::Deny => "deny",
            ButtonAction::Cancel => "cancel",
            ButtonAction::Retry => "retry",
            ButtonAction::Skip => "skip",
            ButtonAction::Undo => "undo",
            ButtonAction::PullRequest => "pull-request",
            ButtonAction::Details => "details",
            ButtonAction::TakeOver => "take",
            ButtonAction::HandBack => "give-back",
            ButtonAction::Silence => "silence",
            ButtonAction::AcceptDrift => "drift-accept",
            ButtonAction::Restore => "restore",
        }
    }

    /// Returns the action of the button with this id.
    pub fn of(id: &str) -> Option<ButtonAction> {
        ButtonAction::ALL.into_iter().find(|action| action.id() == id)
    }

    pub fn is_about_incident(self) -> bool {
        matches!(self, ButtonAction::TakeOver | ButtonAction::HandBack | ButtonAction::Silence)
    }
}

impl Button {
    pub fn new(id: &str, label: &str, style: ButtonStyle) -> Button {
        Button {
            id: id.into(),
            label: label.into(),
            style,
            wants_reason: false,
            wants_typed: None,
            line: None,
            link: None,
            part: None,
        }
    }

    pub fn command(id: &str, label: &str, line: String) -> Button {
        Button { line: Some(line), ..Button::new(id, label, ButtonStyle::Plain) }
    }

    pub fn action(action: ButtonAction, label: &str, style: ButtonStyle) -> Button {
        Button::new(action.id(), label, style)
    }

    pub fn is(&self, action: ButtonAction) -> bool {
        self.id == action.id()
    }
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    pub tone: Tone,
    /// One line. The title of a request says what changes.
    pub title: String,
    /// The state in a few words, such as `Needs 1 approval`.
    pub status: Option<String>,
    pub cluster: Option<ClusterBadge>,
    /// A few sentences. Line breaks separate paragraphs.
    pub text: Option<String>,
    /// Labels and values, most important first. Add a field that needs an extra permission with
    /// [`Card::insert_guarded`].
    pub fields: Vec<(String, String)>,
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
    pub subject: Option<ledger::SubjectId>,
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
    /// The permissions that reading the card needs.
    #[serde(default, skip_serializing_if = "Guard::is_open")]
    pub guard: Guard,
}

impl Card {
    pub fn titled(tone: Tone, title: impl Into<String>) -> Card {
        Card {
            tone,
            title: title.into(),
            status: None,
            cluster: None,
            text: None,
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
            guard: Guard::default(),
        }
    }

    /// Inserts a field that readers see only if they have all permissions in `needs`.
    pub fn insert_guarded(&mut self, index: usize, field: GuardedField, text: String, needs: Vec<Access>) {
        self.fields.insert(index, (field.label().into(), text));
        for access in needs {
            self.guard.require(field.part(), access);
        }
    }

    /// Returns the label and the value of a guarded field.
    pub fn field(&self, field: GuardedField) -> Option<&(String, String)> {
        self.fields.iter().find(|(label, _)| label == field.label())
    }

    /// Adds a paragraph before the card's text.
    pub fn prepend_text(&mut self, paragraph: String) {
        self.text = Some(match self.text.take() {
            Some(text) => format!("{paragraph}\n{text}"),
            None => paragraph,
        });
    }

    /// Removes the fields, buttons and log lines that need an extra permission.
    pub fn without(mut self, part: GuardedPart) -> Card {
        self.fields.retain(|(label, _)| GuardedField::of(label).is_none_or(|field| field.part() != part));
        self.buttons.retain(|button| button.part != Some(part));
        if part == GuardedPart::Log {
            self.code = None;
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
        let is_key_field = |label: &str| {
            KEY_FIELDS.contains(&label) || GuardedField::of(label).is_some_and(GuardedField::is_key_field)
        };
        self.fields.iter().take_while(|(label, _)| is_key_field(label)).count()
    }

    /// Returns the fields without [`Card::log_field`]. Interfaces draw that field directly above
    /// the log.
    pub fn fields_without_log(&self) -> Vec<(String, String)> {
        self.fields.iter().filter(|(label, _)| label != GuardedField::LogOf.label()).cloned().collect()
    }

    /// Returns the field that names the pod of the log.
    pub fn log_field(&self) -> Option<&(String, String)> {
        self.field(GuardedField::LogOf)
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

pub const IMPACT: &str = "Impact";
pub const WARNING: &str = "Warning";
pub const TAKEN_OVER: &str = "Taken over";
pub const STARTS: &str = "Starts";
pub const WHY: &str = "Why";
pub const REQUESTED_BY: &str = "Requested by";
pub const ERROR_BUDGET: &str = "Error budget";
pub const ON_CALL_NOW: &str = "On call now";
pub const CAN_APPROVE: &str = "Can approve";
/// Labels of the fields that approvers need for their decision.
const KEY_FIELDS: [&str; 8] =
    [IMPACT, WARNING, STARTS, WHY, REQUESTED_BY, ERROR_BUDGET, ON_CALL_NOW, CAN_APPROVE];

/// A field that needs an extra permission. A stored card identifies the field only by its label,
/// because earlier versions of Petrel read a field as a pair of texts and hide it by its label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GuardedField {
    /// The pod of the shown log lines.
    LogOf,
    Fix,
    WhyFixesStopped,
    ChangedBefore,
    ChangedSince,
    HelpedBefore,
    /// Another request for the same target that waits for approval.
    EarlierRequest,
    /// The person who has taken over the incident of a fix that waits for approval.
    TakenOver,
    /// The Kubernetes warning events of a workload that a request verifies.
    Warnings,
}

impl GuardedField {
    /// Do not change a label: during an upgrade, the previous version would show the field to
    /// everybody.
    fn label(self) -> &'static str {
        match self {
            GuardedField::LogOf => "Log of",
            GuardedField::Fix => "Fix",
            GuardedField::WhyFixesStopped => "Why fixes stopped",
            GuardedField::ChangedBefore => "Changed shortly before",
            GuardedField::ChangedSince => "Changed since",
            GuardedField::HelpedBefore => "Helped before",
            GuardedField::EarlierRequest => "Earlier request",
            GuardedField::Warnings => "Kubernetes warnings",
            GuardedField::TakenOver => TAKEN_OVER,
        }
    }

    /// Returns the field with this label, or `None` if the field needs no extra permission.
    fn of(label: &str) -> Option<GuardedField> {
        use GuardedField::*;
        // Cards of earlier versions have this label.
        if label == "Reason" {
            return Some(WhyFixesStopped);
        }
        let all = [
            LogOf,
            Fix,
            WhyFixesStopped,
            ChangedBefore,
            ChangedSince,
            HelpedBefore,
            EarlierRequest,
            TakenOver,
            Warnings,
        ];
        all.into_iter().find(|field| field.label() == label)
    }

    fn part(self) -> GuardedPart {
        match self {
            GuardedField::LogOf => GuardedPart::Log,
            GuardedField::Warnings => GuardedPart::Events,
            GuardedField::Fix | GuardedField::WhyFixesStopped => GuardedPart::Fix,
            GuardedField::ChangedBefore
            | GuardedField::ChangedSince
            | GuardedField::HelpedBefore
            | GuardedField::EarlierRequest
            | GuardedField::TakenOver => GuardedPart::Past,
        }
    }

    /// Whether a reader needs the field to decide what to do.
    fn is_key_field(self) -> bool {
        !matches!(self, GuardedField::LogOf | GuardedField::Fix)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    Words(&'a str),
    /// A command or a name, without its backticks. Interfaces format it as code.
    Code(&'a str),
}

/// Splits a text into plain text and code between backticks. An unmatched backtick on a line and a
/// run of several backticks remain plain text.
pub fn pieces(text: &str) -> Vec<Piece<'_>> {
    let mut found = Vec::new();
    let (mut start, mut from) = (0, 0);
    while let Some(open) = text[from..].find('`').map(|at| from + at) {
        let inside = &text[open + 1..];
        let close = inside.find(['`', '\n']).filter(|close| inside[*close..].starts_with('`'));
        match close {
            Some(close) if !inside[..close].trim().is_empty() && !inside[close + 1..].starts_with('`') => {
                found.push(Piece::Words(&text[start..open]));
                found.push(Piece::Code(&inside[..close]));
                (start, from) = (open + close + 2, open + close + 2);
            }
            _ => from = open + 1 + inside.find(|c| c != '`').unwrap_or(inside.len()),
        }
    }
    found.push(Piece::Words(&text[start..]));
    found.retain(|piece| *piece != Piece::Words(""));
    found
}

/// Replaces backticks with quotation marks, for places that show no code.
pub fn quoted(text: &str) -> String {
    let drawn = pieces(text).into_iter().map(|piece| match piece {
        Piece::Words(words) => words.to_string(),
        Piece::Code(code) => format!("“{code}”"),
    });
    drawn.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use Piece::{Code, Words};
    use actions::policy::Scope;
    use proptest::prelude::*;

    #[test]
    fn a_guarded_field_has_a_stable_label_and_adds_its_permission_to_the_guard() {
        let access = Access { query: "describe".into(), cluster: "prod".into(), scope: Scope::Cluster };
        for (field, label, part) in [
            (GuardedField::LogOf, "Log of", GuardedPart::Log),
            (GuardedField::Fix, "Fix", GuardedPart::Fix),
            (GuardedField::WhyFixesStopped, "Why fixes stopped", GuardedPart::Fix),
            (GuardedField::ChangedBefore, "Changed shortly before", GuardedPart::Past),
            (GuardedField::ChangedSince, "Changed since", GuardedPart::Past),
            (GuardedField::HelpedBefore, "Helped before", GuardedPart::Past),
            (GuardedField::EarlierRequest, "Earlier request", GuardedPart::Past),
            (GuardedField::Warnings, "Kubernetes warnings", GuardedPart::Events),
        ] {
            let mut card = Card::titled(Tone::Bad, "Sick");
            card.insert_guarded(0, field, "x".into(), vec![access.clone(), access.clone()]);
            assert_eq!(serde_json::json!(card.fields), serde_json::json!([[label, "x"]]));
            assert_eq!(card.guard.parts().collect::<Vec<_>>(), [(part, &access)]);
            assert!(card.without(part).fields.is_empty(), "{label}");
        }
    }

    #[test]
    fn a_card_keeps_its_stored_form_and_accepts_values_of_newer_versions() {
        let stored = |language: &str, state: &str, style: &str| {
            serde_json::json!({
                "tone": "good", "title": "Restart", "status": null, "cluster": null, "text": null,
                "fields": [], "table": null, "picture": null, "footer": null, "link": null,
                "request": "0199c0de-7abc-7def-8123-456789abcdef", "digest": null, "once": false,
                "code": {"language": language, "text": "x"},
                "steps": [{"state": state, "text": "x"}],
                "buttons": [{"id": "a", "label": "A", "style": style, "wants_reason": false, "wants_typed": null}],
            })
        };
        let again = |json| serde_json::json!(serde_json::from_value::<Card>(json).unwrap());
        assert_eq!(again(stored("diff", "done", "danger")), stored("diff", "done", "danger"));
        assert_eq!(again(stored("new", "new", "new")), stored("text", "unknown", "plain"));
    }

    #[test]
    fn text_between_two_backticks_is_code() {
        assert_eq!(
            pieces("`requests` lists all; `request 1` one."),
            [Code("requests"), Words(" lists all; "), Code("request 1"), Words(" one.")]
        );
        for prose in ["a ` alone", "`over\nlines`", "```fence```", "``", "` `", ""] {
            assert!(pieces(prose).iter().all(|piece| matches!(piece, Words(_))), "{prose}");
        }
        assert_eq!(quoted("type `help`."), "type “help”.");
    }

    proptest! {
        #[test]
        fn splitting_a_text_loses_nothing(text in "[a-z `\n]{0,30}") {
            let back = pieces(&text).into_iter().map(|piece| match piece {
                Words(words) => words.to_string(),
                Code(code) => format!("`{code}`"),
            });
            prop_assert_eq!(back.collect::<String>(), text);
        }
    }

    #[test]
    fn rows_with_possible_markup_have_no_link() {
        let rows =
            ["019a-b", "<b>", "[x](y)", "019c", "", "019d"].map(|cell| vec![cell.to_string()]).to_vec();
        let links = ["/requests/1", "/requests/2", "/requests/3", "//evil.example)", "/requests/5"];
        let table = Table { header: Vec::new(), rows, links: links.map(String::from).to_vec() };
        assert_eq!(table.row_links().collect::<Vec<_>>(), [("019a-b", "/requests/1")]);
    }
}

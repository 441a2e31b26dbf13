//! Draws a card with Slack's Block Kit, and as a text for notifications and screen readers.
//!
//! Text from people and clusters is in `plain_text` and `rich_text` objects, which have no markup,
//! or escaped in code. Other `mrkdwn` objects contain only Petrel's own words, times, and links to
//! the console.

mod code;
mod form;
pub mod limit;
mod line;
mod parts;

pub use form::form;

use super::interaction::ACTION;
use app::cards::{
    Button, ButtonAction, ButtonStyle, Card, CardField, FieldRole, Piece, StepLineState, Table, draw, pieces,
    quoted, visible,
};
use app::chat::button::ButtonPayload;
use code::VisiblePart;
use parts::{mark, plain, plain_text};
use slack_morphism::prelude::*;
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    /// The whole message as text, for notifications, screen readers, and clients that cannot show
    /// blocks.
    pub text: String,
    pub blocks: Vec<SlackBlock>,
}

impl Message {
    pub fn has_picture(&self) -> bool {
        self.blocks.iter().any(|block| matches!(block, SlackBlock::Image(_)))
    }

    /// Returns a simpler message to send if Slack rejects this one: first without its picture, then
    /// as plain text. Returns `None` if the message is already plain text.
    pub fn simpler(&self) -> Option<Message> {
        let kept = |block: &&SlackBlock| self.has_picture() && !matches!(block, SlackBlock::Image(_));
        let blocks = self.blocks.iter().filter(kept).cloned().collect();
        (!self.blocks.is_empty()).then(|| Message { text: self.text.clone(), blocks })
    }
}

/// Maximum length in characters of the text of a card. The constants below limit other parts.
const TEXT_ROOM: usize = limit::SECTION;
const FIELDS_ROOM: usize = 4_000;
const STEPS_ROOM: usize = 2_000;
const MAX_FIELDS: usize = 3 * limit::FIELDS;
const FOOTER_ROOM: usize = 600;
const LINKS_ROOM: usize = 2_000;

/// Draws a card. `address` turns a console path into an absolute URL. `picture` is the file id of
/// the card's uploaded picture; without it, the message contains a description of the picture.
pub fn message(card: &Card, address: impl Fn(&str) -> String, picture: Option<&SlackFileId>) -> Message {
    let card = &card.folded();
    if card.is_line() {
        let link = card.link.as_deref().and_then(local).map(|path| address(&path));
        let line = line::line(card, link, |details| button(card, details, &address));
        let undo = card.buttons.iter().find(|one| one.is(ButtonAction::Undo));
        let undo = undo.and_then(|undo| button(card, undo, &address));
        let undo = undo.map(|undo| SlackActionsBlock::new(vec![undo.into()]).into());
        return Message { text: text(card, &address), blocks: [line].into_iter().chain(undo).collect() };
    }
    let mut drawing = blocks(card, &address, picture, None);
    if drawing.cut && card.asks_for_approval() {
        drawing = blocks(card, &address, picture, Some(Card::CUT_WARNING));
    }
    Message { text: text(card, &address), blocks: drawing.blocks }
}

/// Draws a whole card, with an optional warning below its title.
fn blocks(
    card: &Card,
    address: &impl Fn(&str) -> String,
    picture: Option<&SlackFileId>,
    warning: Option<&str>,
) -> Drawing {
    let mut drawing = Drawing { blocks: Vec::new(), left: limit::MESSAGE, cut: false };
    drawing.head(card);
    if let Some(warning) = warning {
        drawing.paragraph(&format!("⚠ {warning}"), limit::SECTION);
    }
    if let Some(text) = &card.text {
        drawing.text(text, TEXT_ROOM, prose);
    }
    let fields = card.fields_without_log();
    let (key_fields, details) = fields.split_at(card.key_field_count());
    drawing.fields(key_fields);
    drawing.buttons(card, address);
    if let Some(incident) = card.short_incident() {
        drawing.incident(&incident, address);
    }
    // The picture of an answer is the answer itself.
    let is_answer = card.subject.is_none();
    if is_answer {
        drawing.picture(card, picture);
    }
    drawing.fields(details);
    // Reserve space for the steps first. They appear below the log, but matter more than its
    // length.
    let mut below = Drawing { blocks: Vec::new(), left: drawing.left, cut: false };
    below.steps(card);
    drawing.left = below.left.saturating_sub(FOOTER_ROOM);
    if let Some(table) = &card.table {
        drawing.code(&table.for_chat(), VisiblePart::Beginning);
        drawing.links(table, address);
    }
    if !is_answer {
        drawing.picture(card, picture);
    }
    if let Some(field) = card.log_field() {
        drawing.fields(std::slice::from_ref(field));
    }
    if let Some(code) = &card.code {
        drawing.code(
            &code.text,
            if card.keeps_end_of_code() { VisiblePart::End } else { VisiblePart::Beginning },
        );
    }
    drawing.cut |= below.cut;
    drawing.blocks.append(&mut below.blocks);
    drawing.foot(card, address);
    drawing
}

/// Returns a message that contains one sentence.
pub fn sentence(sentence: &str) -> Message {
    Message {
        text: limit::message_text(sentence, limit::TEXT),
        blocks: vec![prose(&limit::block(sentence, limit::SECTION))],
    }
}

/// Returns the card as text. Leaves out its table and code if the text would be too long. Never
/// cuts off the link, which replaces the buttons if Slack rejects the layout.
fn text(card: &Card, address: &impl Fn(&str) -> String) -> String {
    let link =
        card.link.as_deref().map(|path| format!("\n{}", limit::message_text(&address(path), LINKS_ROOM)));
    let link = link.unwrap_or_default();
    let (card, room) = (Card { link: None, ..card.clone() }, limit::TEXT - link.len());
    let as_text = |card: &Card| visible::block(draw::text(card, address).trim_end()).into_owned();
    let mut all = as_text(&card);
    if all.len() > room {
        all = as_text(&Card { table: None, code: None, ..card });
    }
    limit::message_text(&all, room) + &link
}

struct Drawing {
    blocks: Vec<SlackBlock>,
    left: usize,
    cut: bool,
}

impl Drawing {
    /// Draws the title, the cluster and the status.
    fn head(&mut self, card: &Card) {
        let title = quoted(&card.title);
        let is_long = limit::length(&visible::line(&title)) > limit::HEADER;
        let title = limit::line(&title, limit::HEADER);
        self.spend(&title);
        self.blocks.push(SlackHeaderBlock::new(plain_text(title)).into());
        if is_long {
            self.paragraph(&quoted(&card.title), limit::SECTION);
        }
        let mut marks = Vec::new();
        if let Some(cluster) = &card.cluster {
            if cluster.production {
                marks.push("⚠ PRODUCTION".to_string());
            }
            marks.push(format!("cluster {}", cluster.name));
        }
        if let Some(status) = &card.status {
            marks.push(format!("{} {status}", mark(card.tone)));
        }
        if !marks.is_empty() {
            self.paragraph(&visible::line(&marks.join("  ·  ")), 1_000);
        }
    }

    /// Draws text in which backticks have no meaning.
    fn paragraph(&mut self, text: &str, room: usize) {
        self.text(text, room, section);
    }

    fn text(&mut self, text: &str, room: usize, drawn: fn(&str) -> SlackBlock) {
        let text = visible::block(text.trim_end());
        if !text.trim().is_empty() {
            let room = room.min(limit::SECTION).min(self.left);
            self.cut |= limit::length(&text) > room;
            let text = limit::block(&text, room);
            self.spend(&text);
            self.blocks.push(drawn(&text));
        }
    }

    fn fields(&mut self, fields: &[CardField]) {
        let mut room = FIELDS_ROOM.min(self.left);
        let mut drawn = Vec::new();
        let (sections, fields): (Vec<&CardField>, Vec<&CardField>) =
            fields.iter().partition(|field| field.has_role(FieldRole::Section));
        for CardField { label, value, .. } in fields {
            if room < 40 || drawn.len() >= MAX_FIELDS {
                self.cut = true;
                break;
            }
            if let Some(text) = time_field(label, value) {
                room = room.saturating_sub(limit::length(&text));
                self.spend(&text);
                drawn.push(SlackBlockMarkDownText::new(text).with_verbatim(true).into());
                continue;
            }
            let text = format!("{}\n{}", visible::line(label), visible::block(&quoted(value)));
            self.cut |= limit::length(&text) > limit::FIELD.min(room);
            let text = limit::block(&text, limit::FIELD.min(room));
            room -= limit::length(&text);
            self.spend(&text);
            drawn.push(SlackBlockText::Plain(plain(text)));
        }
        for some in drawn.chunks(limit::FIELDS) {
            self.blocks.push(SlackSectionBlock::new().with_fields(some.to_vec()).into());
        }
        for CardField { label, value, .. } in sections {
            if self.left < FOOTER_ROOM + 40 {
                self.cut = true;
                break;
            }
            self.blocks.push(SlackDividerBlock::new().into());
            self.paragraph(&format!("{}\n{}", visible::line(label), quoted(value)), self.left - FOOTER_ROOM);
        }
    }

    fn code(&mut self, text: &str, keep: VisiblePart) {
        // Reserve blocks for the links, picture, steps, buttons and footer that follow.
        let places = limit::BLOCKS.saturating_sub(self.blocks.len() + 6);
        let (mut blocks, missing) = code::fenced(text, self.left, keep);
        self.cut |= missing || blocks.len() > places;
        blocks.truncate(places);
        for fenced in blocks {
            self.left = self.left.saturating_sub(limit::length(&fenced));
            let text = SlackBlockMarkDownText::new(fenced).with_verbatim(true);
            self.blocks.push(SlackSectionBlock::new().with_text(text.into()).into());
        }
    }

    /// Draws the links of a table's rows below the table, because code blocks cannot contain links.
    fn links(&mut self, table: &Table, address: &impl Fn(&str) -> String) {
        let links = table.row_links().map(|(says, path)| format!("<{}|{says}>", address(path)));
        let mut line = String::new();
        for link in links {
            if limit::length(&line) + limit::length(&link) + 3 > LINKS_ROOM.min(self.left) {
                self.cut = true;
                break;
            }
            line.push_str(if line.is_empty() { "" } else { " · " });
            line.push_str(&link);
        }
        if !line.is_empty() {
            self.spend(&line);
            let text = SlackBlockMarkDownText::new(line).with_verbatim(true);
            self.blocks.push(SlackSectionBlock::new().with_text(text.into()).into());
        }
    }

    fn picture(&mut self, card: &Card, file: Option<&SlackFileId>) {
        match (&card.picture, file) {
            (None, _) => {}
            (Some(picture), Some(file)) => {
                let alt = limit::line(&picture.alt, limit::FIELD);
                self.spend(&alt);
                let file = SlackImageUrlOrFile::SlackFile { slack_file: file.clone().into() };
                self.blocks.push(SlackImageBlock::new(file, alt).into());
            }
            (Some(picture), None) => self.paragraph(&format!("[picture: {}]", picture.alt), limit::FIELD),
        }
    }

    fn steps(&mut self, card: &Card) {
        let mark = |state: StepLineState| match state {
            StepLineState::Done => "✓ done",
            StepLineState::Working => "▸ working",
            StepLineState::Failed => "✗ failed",
            StepLineState::Waiting => "· waiting",
            StepLineState::NotRun => "– not run",
            StepLineState::Unknown => "? unknown",
        };
        let lines: Vec<String> = card
            .steps
            .iter()
            .map(|step| format!("{}: {}", mark(step.state), visible::line(&step.text)))
            .collect();
        self.paragraph(&lines.join("\n"), STEPS_ROOM);
    }

    fn buttons(&mut self, card: &Card, address: &impl Fn(&str) -> String) {
        let mut seen = BTreeSet::new();
        // Slack requires that each button of a block has a unique action id.
        let unique = card.buttons.iter().filter(|button| seen.insert(&button.id));
        let buttons = unique.filter_map(|one| button(card, one, address)).take(limit::BUTTONS);
        let buttons: Vec<SlackActionBlockElement> = buttons.map(Into::into).collect();
        if !buttons.is_empty() {
            self.blocks.push(SlackActionsBlock::new(buttons).into());
        }
    }

    /// Draws a short form of the incident that the request is about. Its "Details" button shows the
    /// whole incident.
    fn incident(&mut self, incident: &Card, address: &impl Fn(&str) -> String) {
        let link = incident.link.as_deref().and_then(local).map(|path| address(&path));
        self.blocks.push(SlackDividerBlock::new().into());
        self.blocks.push(line::line(incident, link, |details| button(incident, details, address)));
        self.fields(&incident.fields);
        let buttons =
            incident.buttons.iter().filter(|button| !button.is(ButtonAction::Details)).cloned().collect();
        self.buttons(&Card { buttons, ..incident.clone() }, address);
        self.blocks.push(SlackDividerBlock::new().into());
    }

    /// Draws the footer and the link to the console.
    fn foot(&mut self, card: &Card, address: &impl Fn(&str) -> String) {
        let mut elements: Vec<SlackContextBlockElement> = Vec::new();
        if let Some(footer) = card.footer.as_ref().filter(|footer| !footer.trim().is_empty()) {
            elements = footer_elements(&limit::line(footer, FOOTER_ROOM));
        }
        let link = card.link.as_deref().and_then(local).map(|path| address(&path));
        let says = if self.cut { "Shortened; see everything in the console" } else { "Open in the console" };
        match link {
            Some(link) if limit::length(&link) < 1_900 => {
                elements
                    .push(SlackBlockMarkDownText::new(format!("<{link}|{says}>")).with_verbatim(true).into());
            }
            _ if self.cut => {
                elements.push(plain("Shortened; narrow the query to see the rest.".into()).into())
            }
            _ => {}
        }
        if !elements.is_empty() {
            self.blocks.push(SlackContextBlock::new(elements).into());
        }
    }

    fn spend(&mut self, text: &str) {
        self.left = self.left.saturating_sub(limit::length(text));
    }
}

fn button(
    card: &Card,
    button: &Button,
    address: &impl Fn(&str) -> String,
) -> Option<SlackBlockButtonElement> {
    if let Some(path) = &button.link {
        let label = plain_text(limit::line(&button.label, limit::LABEL));
        return Some(SlackBlockButtonElement::new(label).with_url(address(path).parse().ok()?));
    }
    // Leave out a button that has no effect, or whose action is too long.
    let carried = ButtonPayload::encoded(card, button, limit::VALUE)?;
    let action: String = format!("{ACTION}{}", button.id).chars().take(limit::ACTION_ID).collect();
    // An ellipsis tells people that the button opens a form.
    let more = if button.wants_reason || button.wants_typed.is_some() { "…" } else { "" };
    let label = format!("{}{more}", limit::line(&quoted(&button.label), limit::LABEL - 1));
    let drawn = SlackBlockButtonElement::new(plain_text(label)).with_action_id(action.into());
    let drawn = drawn.with_value(carried);
    Some(match button.style {
        ButtonStyle::Primary => drawn.with_style(SlackBlockButtonStyle::Primary),
        ButtonStyle::Danger => drawn.with_style(SlackBlockButtonStyle::Danger),
        ButtonStyle::Plain if button.is(ButtonAction::Cancel) => {
            drawn.with_confirm(line::confirmation(button, &card.title))
        }
        ButtonStyle::Plain => drawn,
    })
}

/// Escapes a console path for Slack's link markup. Returns `None` if the link leads outside the
/// console.
fn local(link: &str) -> Option<String> {
    let is_local = link.starts_with('/') && !link.starts_with("//") && !link.contains('\\');
    let safe = |c: char| c.is_ascii_alphanumeric() || "/-_.~?=#%+:,;@!$'()*".contains(c);
    is_local.then(|| {
        let mut path = String::with_capacity(link.len());
        for c in link.chars() {
            match c {
                '&' => path.push_str("&amp;"),
                c if safe(c) => path.push(c),
                c => c.encode_utf8(&mut [0; 4]).bytes().for_each(|b| path.push_str(&format!("%{b:02X}"))),
            }
        }
        path
    })
}

/// Formats a field whose value is a time, which Slack converts to the reader's time zone. Returns
/// `None` for other fields, and for labels that could contain markup.
fn time_field(label: &str, value: &str) -> Option<String> {
    let (at, length) = draw::time_at(value)?;
    let is_plain = label.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b' ');
    let (seconds, otherwise) = (at.as_second(), draw::time(at));
    (length == value.len() && is_plain)
        .then(|| format!("{label}\n<!date^{seconds}^{{date_short_pretty}} {{time}}|{otherwise}>"))
}

fn section(text: &str) -> SlackBlock {
    SlackSectionBlock::new().with_text(plain(text.to_string()).into()).into()
}

/// Draws a paragraph. Uses rich text if the paragraph contains code, which `plain_text` cannot
/// format.
fn prose(text: &str) -> SlackBlock {
    let pieces = pieces(text);
    if !pieces.iter().any(|piece| matches!(piece, Piece::Code(_))) {
        return section(text);
    }
    let elements = pieces.into_iter().map(|piece| match piece {
        Piece::Words(words) => SlackRichTextText::new(words.into()).into(),
        Piece::Code(code) => SlackRichTextText::new(code.into()).code().into(),
    });
    SlackRichTextBlock::new(vec![SlackRichTextSection::new(elements.collect()).into()]).into()
}

/// Draws the text of the footer. A context block cannot contain rich text, so words and code are
/// separate elements.
fn footer_elements(text: &str) -> Vec<SlackContextBlockElement> {
    /// Slack allows ten elements in a context block. One of them is the link to the console.
    const MAX_CONTEXT_ELEMENTS: usize = 9;
    let pieces = pieces(text);
    if pieces.len() > MAX_CONTEXT_ELEMENTS {
        return vec![plain(quoted(text)).into()];
    }
    let elements = pieces.into_iter().filter_map(|piece| match piece {
        Piece::Words(words) => (!words.trim().is_empty()).then(|| plain(words.trim().to_string()).into()),
        Piece::Code(code) => {
            let code = format!("`{}`", limit::marked(code, FOOTER_ROOM));
            Some(SlackBlockMarkDownText::new(code).with_verbatim(true).into())
        }
    });
    elements.collect()
}

//! Draws a card as a Discord message with one embed and rows of buttons, within Discord's limits:
//! <https://docs.discord.com/developers/resources/message#embed-object-embed-limits>.

use super::escape::{code, length, line, markdown, plain, without_code};
use crate::slash::defaults::strip_defaults;
use app::cards::{
    Button, ButtonStyle, Card, CardField, CodeLanguage, StepLine, StepLineState, Table, Tone, quoted,
};
use app::chat::button::ButtonPayload;
use serde_json::{Value, json};
use serenity::{
    all::ButtonStyle as DiscordStyle,
    builder::{CreateActionRow, CreateButton, CreateEmbed, CreateEmbedAuthor, CreateEmbedFooter},
};

/// Maximum length of all texts in all embeds together.
const EMBEDS: usize = 6_000;
/// Maximum length of all texts in the incident's embed below a request.
const INCIDENT: usize = 1_800;
const TITLE: usize = 256;
const AUTHOR: usize = 256;
const DESCRIPTION: usize = 4_096;
const FIELDS: usize = 25;
const FIELD_NAME: usize = 256;
const FIELD_VALUE: usize = 1_024;
/// Maximum length of a footer. Discord would allow 2,048.
const FOOTER: usize = 512;
const ROW: usize = 5;
const ROWS: usize = 5;
/// Maximum number of button rows for the incident below a request.
const INCIDENT_ROWS: usize = 2;
const LABEL: usize = 80;
const CUSTOM_ID: usize = 100;
/// Maximum length of the URL of a button.
const URL: usize = 512;
/// Maximum length of a picture's description.
const ALT_TEXT: usize = 1_024;
/// Maximum length of all fields together, which leaves space for the text.
const ALL_FIELDS: usize = 2_400;
/// Maximum length of the card's text, which leaves space for the steps and the table.
const TEXT: usize = 1_500;
const STEPS: usize = 1_200;
/// Maximum length of the links for a table's rows.
const LINKS: usize = 1_500;
/// The note in the footer of a shortened card.
const CUT_WITH_LINK: &str = "Shortened; the title links to the whole card.";
const CUT: &str = "Output shortened. Narrow the query, or open the console.";

/// Returns the body of a message. `address` returns the absolute URL of a console path.
pub fn message(card: &Card, address: &dyn Fn(&str) -> String) -> Value {
    let card = &card.folded();
    let drawn = |card: &Card, room| strip_defaults(json!(embed(card, address, room)));
    let (embeds, rows) = match card.short_incident() {
        Some(incident) => (
            vec![drawn(card, EMBEDS - INCIDENT), drawn(&incident, INCIDENT)],
            [rows(card, address, ROWS - INCIDENT_ROWS), rows(&incident, address, INCIDENT_ROWS)].concat(),
        ),
        None => (vec![drawn(card, EMBEDS)], rows(card, address, ROWS)),
    };
    json!({
        "embeds": embeds,
        "components": rows,
        // Prevent notifications: no text of a card can mention anybody.
        "allowed_mentions": { "parse": [] },
    })
}

/// Returns the card as text, for when Discord rejects the layout. A link to the console replaces
/// the buttons. The text is in an embed, so that a later edit can replace it.
pub fn plain_text(card: &Card, address: &dyn Fn(&str) -> String) -> Value {
    let link = card.link.as_deref().map(address).map(|link| format!("\n{link}")).unwrap_or_default();
    let text = app::cards::draw::text(&Card { link: None, ..card.clone() }, address);
    let text = without_code(text.trim_end(), DESCRIPTION.saturating_sub(length(&link)));
    json!({
        "embeds": [{ "description": not_empty(text) + &link }],
        "components": [],
        "attachments": [],
        "allowed_mentions": { "parse": [] },
    })
}

/// The file name of an attached picture.
pub const PICTURE: &str = "picture.png";

/// Shows the attached [`PICTURE`] in the embed.
pub fn attach(message: &mut Value, alt: &str) {
    message["embeds"][0]["image"] = json!({ "url": format!("attachment://{PICTURE}") });
    message["attachments"] = json!([{ "id": 0, "filename": PICTURE, "description": plain(alt, ALT_TEXT) }]);
}

/// Draws a card as an embed. `room` is the maximum length of all its texts.
fn embed(card: &Card, address: &dyn Fn(&str) -> String, room: usize) -> CreateEmbed {
    let mut cut = false;
    let author = card.cluster.as_ref().map(|cluster| {
        let mark = if cluster.production { " · PRODUCTION" } else { "" };
        // Shorten a long cluster name, but never the production mark.
        format!("{}{mark}", plain(&cluster.name, AUTHOR - mark.len()))
    });
    let title = not_empty(fitted(line, &quoted(&card.title), TITLE, &mut cut));
    // Show only title and text of a finished card. Its button "Details" shows the rest.
    let is_short = card.is_line();
    let given = if is_short { Vec::new() } else { card.fields_without_log() };
    let (key_fields, details) = given.split_at(card.key_field_count().min(given.len()));
    let fields = fields(details, &mut cut);
    let mut left = room - FOOTER - length(&title) - author.as_deref().map_or(0, length);
    left -= fields.iter().map(|(name, value)| length(name) + length(value)).sum::<usize>();

    let mut description = describe(card, key_fields, address, left, &mut cut);
    if cut && card.asks_for_approval() {
        let warning = format!("**{}**\n", Card::CUT_WARNING);
        let left = left.min(DESCRIPTION).saturating_sub(length(&warning));
        description = warning + &describe(card, key_fields, address, left, &mut cut);
    }

    let link = card.link.as_deref().map(address).filter(|link| is_linkable(link));
    let note = cut.then_some(if link.is_some() { CUT_WITH_LINK } else { CUT });
    let footer = card.footer.as_deref().filter(|_| !is_short);
    let footer = [footer, note].into_iter().flatten().collect::<Vec<_>>().join(" · ");

    let mut embed = CreateEmbed::new().title(title).colour(colour(card.tone));
    if let Some(author) = author {
        embed = embed.author(CreateEmbedAuthor::new(author));
    }
    if let Some(link) = link {
        embed = embed.url(link);
    }
    if !description.is_empty() {
        embed = embed.description(description);
    }
    if !footer.is_empty() {
        embed = embed.footer(CreateEmbedFooter::new(plain(&footer, FOOTER)));
    }
    embed.fields(fields.into_iter().map(|(name, value)| {
        let short = length(&value) <= 40 && !value.contains('\n');
        (name, value, short)
    }))
}

/// Draws the description of a card's embed, with at most `room` characters. Sets `cut` if something
/// does not fit.
fn describe(
    card: &Card,
    key_fields: &[CardField],
    address: &dyn Fn(&str) -> String,
    room: usize,
    cut: &mut bool,
) -> String {
    let is_short = card.is_line();
    let status = card.status.as_ref().map(|status| format!("**{}**", line(status, 100)));
    let mut description = EmbedParts { left: room.min(DESCRIPTION), parts: Vec::new() };
    if let Some(status) = status {
        description.add(|_| status);
    }
    if let Some(link) = card.link.as_deref().map(address).filter(|link| !is_linkable(link)) {
        description.add(|left| if length(&link) <= left { link } else { String::new() });
    }
    // The title of an error can be long, and end with advice. So repeat a title that does not fit.
    let title = quoted(&card.title);
    if card.tone == Tone::Bad && length(&line(&title, usize::MAX)) > TITLE {
        description.add(|left| line(&title, left.min(TEXT)));
    }
    if let Some(text) = &card.text {
        *cut |= description.is_full();
        description.add(|left| fitted(markdown, text, left.min(TEXT), cut));
    }
    for (label, command) in commands_without_button(card) {
        description.add(|left| format!("{}: send this command", line(label, LABEL.min(left / 2))));
        description.block("", &command, false, cut);
    }
    // Put important fields into the embed's description, because Discord shows an embed's fields
    // only below the diff.
    for CardField { label, value, .. } in key_fields {
        description.field(label, value, cut);
    }
    if !card.steps.is_empty() && !is_short {
        description.add(|left| steps(&card.steps, left.min(STEPS), cut));
    }
    if let Some(table) = card.table.as_ref().filter(|_| !is_short) {
        description.block("", &table.for_chat(), false, cut);
        description.add(|left| links(table, address, left.min(LINKS), cut));
    }
    if let Some(CardField { label, value: pod, .. }) = card.log_field().filter(|_| !is_short) {
        description.field(label, pod, cut);
    }
    if let Some(block) = card.code.as_ref().filter(|_| !is_short) {
        let language = if block.language == CodeLanguage::Diff { "diff" } else { "" };
        description.block(language, &block.text, card.keeps_end_of_code(), cut);
    }
    description.parts.join("\n")
}

/// Returns the label and the command of each button whose command is too long for Discord.
fn commands_without_button(card: &Card) -> impl Iterator<Item = (&str, String)> {
    let too_long =
        card.buttons.iter().filter(|button| ButtonPayload::encoded(card, button, CUSTOM_ID).is_none());
    too_long.filter_map(|button| {
        let why = if button.wants_reason { " --why \"your reason\"" } else { "" };
        Some((button.label.as_str(), format!("{}{why}", button.line.as_ref()?)))
    })
}

/// The parts of an embed's description, each on separate lines.
struct EmbedParts {
    /// The remaining space in characters.
    left: usize,
    parts: Vec<String>,
}

impl EmbedParts {
    /// Minimum remaining space for a further part.
    const MIN_PART_CHARS: usize = 60;

    fn is_full(&self) -> bool {
        self.left < Self::MIN_PART_CHARS
    }

    fn add(&mut self, part: impl FnOnce(usize) -> String) {
        if self.is_full() {
            return;
        }
        let part = part(self.left - 1);
        if !part.is_empty() {
            self.left = self.left.saturating_sub(length(&part) + 1);
            self.parts.push(part);
        }
    }

    fn field(&mut self, label: &str, value: &str, cut: &mut bool) {
        let label = format!("**{label}**: ");
        *cut |= self.is_full();
        self.add(|left| {
            let value =
                fitted(without_code, value, left.saturating_sub(length(&label)).min(FIELD_VALUE), cut);
            label + &value
        });
    }

    fn block(&mut self, language: &str, text: &str, tail: bool, cut: &mut bool) {
        if text.trim().is_empty() {
            return;
        }
        *cut |= self.is_full();
        self.add(|left| {
            let (block, incomplete) = code(language, text, left, tail);
            *cut |= incomplete;
            block
        });
    }
}

fn fields(given: &[CardField], cut: &mut bool) -> Vec<(String, String)> {
    let mut left = ALL_FIELDS;
    let mut fields = Vec::new();
    for CardField { label: name, value, .. } in given {
        // Discord rejects empty names and values.
        let name = not_empty(line(name, FIELD_NAME.min(left / 2)));
        let room = FIELD_VALUE.min(left.saturating_sub(length(&name)));
        let value = not_empty(fitted(without_code, value, room, cut));
        if fields.len() == FIELDS || left < EmbedParts::MIN_PART_CHARS {
            *cut = true;
            break;
        }
        left -= length(&name) + length(&value);
        fields.push((name, value));
    }
    fields
}

/// Escapes a text to at most `limit` characters. Sets `cut` if it does not fit.
fn fitted(escape: fn(&str, usize) -> String, text: &str, limit: usize, cut: &mut bool) -> String {
    let fitted = escape(text, limit);
    *cut |= fitted != escape(text, usize::MAX);
    fitted
}

fn not_empty(text: String) -> String {
    if text.trim().is_empty() { "-".into() } else { text }
}

fn steps(steps: &[StepLine], limit: usize, cut: &mut bool) -> String {
    let drawn = |step: &StepLine| {
        let mark = match step.state {
            StepLineState::Done => "✅",
            StepLineState::Working => "⏳",
            StepLineState::Failed => "❌",
            StepLineState::Waiting => "▫️",
            StepLineState::NotRun => "➖",
            StepLineState::Unknown => "❓",
        };
        format!("{mark} {}", line(&step.text, 200))
    };
    let mut lines = Vec::new();
    let mut used = 0;
    for text in steps.iter().map(drawn) {
        used += length(&text) + 1;
        if used > limit {
            *cut = true;
            break;
        }
        lines.push(text);
    }
    lines.join("\n")
}

/// Lists the links of a table's rows, because Discord shows no links in code blocks.
fn links(table: &Table, address: &dyn Fn(&str) -> String, limit: usize, cut: &mut bool) -> String {
    let mut line = String::new();
    for link in table.row_links().map(|(says, path)| format!("[{says}]({})", address(path))) {
        if length(&line) + length(&link) + 3 > limit {
            *cut = true;
            break;
        }
        line.push_str(if line.is_empty() { "" } else { " · " });
        line.push_str(&link);
    }
    line
}

fn rows(card: &Card, address: &dyn Fn(&str) -> String, most: usize) -> Vec<CreateActionRow> {
    let drawn = card.buttons.iter().filter_map(|one| button(card, one, address));
    let buttons: Vec<CreateButton> = drawn.take(ROW * most).collect();
    buttons.chunks(ROW).map(|row| CreateActionRow::Buttons(row.to_vec())).collect()
}

fn button(card: &Card, button: &Button, address: &dyn Fn(&str) -> String) -> Option<CreateButton> {
    let label = not_empty(plain(&button.label, LABEL));
    if let Some(path) = &button.link {
        let address = address(path);
        return (address.len() <= URL && is_linkable(&address))
            .then(|| CreateButton::new_link(address).label(label));
    }
    let style = match button.style {
        ButtonStyle::Primary => DiscordStyle::Success,
        ButtonStyle::Danger => DiscordStyle::Danger,
        ButtonStyle::Plain => DiscordStyle::Secondary,
    };
    let clicked = ButtonPayload::encoded(card, button, CUSTOM_ID)?;
    Some(CreateButton::new(clicked).style(style).label(label))
}

/// Whether Discord accepts a URL for a title or a button. It rejects the whole message if the host
/// has no dot, as in `http://petrel:8420`.
fn is_linkable(url: &str) -> bool {
    reqwest::Url::parse(url).is_ok_and(|url| url.host_str().is_some_and(|host| host.contains('.')))
}

fn colour(tone: Tone) -> u32 {
    match tone {
        Tone::Neutral => 0x5b_65_75,
        Tone::Waiting => 0xd9_9a_1c,
        Tone::Working => 0x2f_74_d0,
        Tone::Good => 0x2e_8b_57,
        Tone::Bad => 0xc0_39_2b,
        Tone::Urgent => 0xe0_1b_5d,
    }
}

#[cfg(test)]
#[path = "draw_tests.rs"]
mod tests;

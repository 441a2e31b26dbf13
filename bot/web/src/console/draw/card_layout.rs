//! Decides which parts of a card are visible at once, and which are folded.

use super::{button::CardPage, parts::local};
use app::cards::{ButtonAction, Card, CardField, Code, CodeLanguage, FieldRole, quoted};
use app::shown::Shown;

/// Number of fields that an answer shows above its picture. Further fields are folded.
const FIELDS_ABOVE_PICTURE: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BodySize {
    Full,
    /// Folds the table, the picture, the diff, and all fields except the key fields.
    Short,
}

/// The arrangement of everything below the header of a card.
pub(super) struct BodyLayout<'a> {
    pub visible_fields: Vec<CardField>,
    pub folded_fields: Vec<CardField>,
    /// Whether the card asks for a decision. Its steps, its picture and `later_fields` then follow the buttons.
    pub has_buttons_first: bool,
    pub later_fields: Vec<CardField>,
    /// A block of code that is not a diff, such as a log.
    pub code_above_buttons: Option<&'a Code>,
    /// A diff can be long, so it is below the buttons. It is inside the fold if there is one.
    pub diff: Option<&'a Code>,
    /// Whether the card has a folded section below its buttons.
    pub has_fold: bool,
    pub footer: Option<&'a str>,
    pub details_link: Option<&'a str>,
}

impl<'a> BodyLayout<'a> {
    pub fn new(card: &'a Card, page: CardPage, size: BodySize) -> BodyLayout<'a> {
        let mut own_fields = card.fields_without_log();
        let visible_count = match size {
            BodySize::Short => card.key_field_count(),
            BodySize::Full if card.picture.is_some() && card.status.is_none() => FIELDS_ABOVE_PICTURE,
            BodySize::Full => own_fields.len(),
        };
        let has_buttons_first = card.incident.is_some() || card.asks_for_approval();
        let is_fix = card.incident.is_some() || own_fields.iter().any(|one| one.has_role(FieldRole::Origin));
        let can_wait = |field: &mut CardField| match is_fix {
            true => !field.precedes_buttons_of_fix(),
            false => !field.attributes.is_key,
        };
        let rest: Vec<CardField> = match has_buttons_first {
            true => own_fields.extract_if(.., can_wait).collect(),
            false => own_fields.split_off(visible_count.min(own_fields.len())),
        };
        let (later_fields, folded_fields) =
            if has_buttons_first && size == BodySize::Full { (rest, Vec::new()) } else { (Vec::new(), rest) };
        let mut visible_fields = match card.incident.as_deref() {
            Some(incident) if size == BodySize::Short => problem_and_cause(card, incident),
            _ => Vec::new(),
        };
        visible_fields.extend(own_fields);
        let diff = card.code.as_ref().filter(|code| code.language == CodeLanguage::Diff);
        let has_details = diff.is_some() || card.table.is_some() || card.picture.is_some();
        let has_fold = !folded_fields.is_empty() || (size == BodySize::Short && has_details);
        let has_details_button = card.buttons.iter().any(|button| button.is(ButtonAction::Details));
        let needs_details_link = page == CardPage::Room && !has_details_button;
        BodyLayout {
            visible_fields,
            folded_fields,
            has_buttons_first,
            later_fields,
            code_above_buttons: card.code.as_ref().filter(|code| code.language != CodeLanguage::Diff),
            diff,
            has_fold,
            // Omit the footer on an incident's page. The footer points to the command `incident`,
            // whose answer the page already shows.
            footer: card.footer.as_deref().filter(|_| page != CardPage::Incident),
            details_link: card.link.as_deref().filter(|link| needs_details_link && local(link)),
        }
    }
}

/// Returns the title and the likely cause of a folded incident as fields. Approvers of a fix need
/// to read these first.
fn problem_and_cause(fix: &Card, incident: &Card) -> Vec<CardField> {
    // The text of a fix begins with the problem, unless the reader may not see its cause.
    let problem = fix.cause.is_none().then(|| CardField::new("Problem", Shown::own(quoted(&incident.title))));
    let mut fields = Vec::from_iter(problem);
    fields.extend(incident.fields.iter().find(|field| field.has_role(FieldRole::LikelyCause)).cloned());
    fields
}

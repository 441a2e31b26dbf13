//! Draws cards as one line: results, and cards on which nobody needs to act any more.

use super::limit;
use super::parts::{mark, plain, plain_text};
use app::cards::{Button, ButtonAction, Card, quoted, visible};
use slack_morphism::prelude::*;

/// Returns the card as one block. `drawn` draws its `details` button, which shows the whole card.
pub fn line(
    card: &Card,
    link: Option<String>,
    drawn: impl Fn(&Button) -> Option<SlackBlockButtonElement>,
) -> SlackBlock {
    let text = card.text.as_deref().map(|text| text.replace('\n', " "));
    let more = [card.cluster.as_ref().map(|cluster| cluster.name.clone()), card.status.clone(), text];
    let more: String = more.into_iter().flatten().map(|part| format!(" · {}", quoted(&part))).collect();
    let (mark, title) = (mark(card.tone), limit::line(&quoted(&card.title), limit::HEADER));
    let more = visible::line(&more).into_owned();
    let details = card.buttons.iter().find(|button| button.is(ButtonAction::Details)).and_then(drawn);
    match (details, link) {
        (None, Some(link)) => {
            let title = SlackRichTextLink::new(SlackRelaxedUrl(link)).with_text(title);
            let mut elements: Vec<SlackRichTextInlineElement> = vec![
                SlackRichTextText::new(format!("{mark} ")).into(),
                SlackRichTextInlineElement::Link(title),
            ];
            if !more.is_empty() {
                elements.push(SlackRichTextText::new(limit::line(&more, limit::SECTION)).into());
            }
            SlackRichTextBlock::new(vec![SlackRichTextSection::new(elements).into()]).into()
        }
        (details, _) => {
            let text = plain(limit::line(&format!("{mark} {title}{more}"), limit::SECTION));
            let section = SlackSectionBlock::new().with_text(text.into());
            section.opt_accessory(details.map(Into::into)).into()
        }
    }
}

/// The question that Slack asks before it sends a click.
pub fn confirmation(button: &Button, title: &str) -> SlackBlockConfirmItem {
    let label = limit::line(&button.label, 30);
    SlackBlockConfirmItem::new(
        plain_text(format!("{label}?")),
        plain(limit::line(&quoted(title), 300)).into(),
        plain_text(label),
        plain_text("Back".into()),
    )
}

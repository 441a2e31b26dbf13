//! The form that opens after a click and asks for a reason or for the name of the cluster.

use super::{limit, plain_text};
use crate::interaction::{FORM, INPUT};
use crate::received::{ConfirmationForm, FormMetadata};
use app::cards::quoted;
use slack_morphism::prelude::*;

/// Maximum length of a reason, the same as in the console.
const REASON: u64 = 500;
const NAME: u64 = 100;

pub fn form(asked: &ConfirmationForm) -> SlackView {
    let verb = asked.action.verb();
    // No button asks for both a reason and a cluster's name.
    let (label, hint, most) = match asked.action.wants_reason() {
        true => ("Reason", "Everybody who can see the request can read this text.", REASON),
        false => {
            let hint = "Type the name as the card shows it, so that nobody changes production by accident.";
            ("The cluster's name", hint, NAME)
        }
    };
    let input = SlackBlockPlainTextInputElement::new()
        .with_action_id(INPUT.1.into())
        .with_min_length(1)
        .with_max_length(most)
        .with_focus_on_load(true);
    let input =
        SlackInputBlock::new(plain(label), input.into()).with_block_id(INPUT.0.into()).with_hint(plain(hint));
    let headline = plain_text(limit::line(&quoted(&asked.headline), limit::SECTION));
    let blocks: Vec<SlackBlock> =
        vec![SlackSectionBlock::new().with_text(headline.into()).into(), input.into()];
    let title: String = verb.chars().take(limit::FORM_TITLE).collect();
    let memo = |memo: &FormMetadata| serde_json::json!(memo).to_string();
    let mut metadata = memo(&asked.memo);
    if limit::length(&metadata) > limit::PRIVATE_METADATA {
        // The metadata is too long, so drop the `response_url`. Petrel then answers with an
        // ephemeral message.
        metadata = memo(&FormMetadata { url: None, ..asked.memo.clone() });
    }
    SlackView::Modal(
        SlackModalView::new(plain(&title), blocks)
            .with_submit(plain(&title))
            .with_close(plain("Back"))
            .with_callback_id(FORM.into())
            .with_private_metadata(metadata),
    )
}

fn plain(text: &str) -> SlackBlockPlainTextOnly {
    plain_text(text.to_string())
}

//! Draws the card with the answer of a language model. The card quotes the answer and removes its
//! links, because an attacker could have written instructions for the model into a log.

use super::conversation::{Conclusion, InvestigationResult, ReadResult};
use crate::App;
use crate::cards::{Card, CardField, Table, Tone, draw};
use crate::settings::LanguageModel;
use crate::shown::Shown;
use ledger::ModelUsage;
use model::IncidentId;
use text::secret::hide;
use text::shorten::truncate_chars;

/// Maximum length of an answer in characters. All chats can show a text of this length.
const MAX_ANSWER_CHARS: usize = 1_300;

pub fn card(app: &App, model: &LanguageModel, incident: IncidentId, found: &InvestigationResult) -> Card {
    let id = incident.short();
    let (title, text) = match &found.conclusion {
        Conclusion::Cause(text) => {
            (format!("Answer of the model {} about incident {id}", model.model), quoted(text))
        }
        Conclusion::Unknown(why) => (format!("No answer about incident {id}"), why.clone()),
    };
    let proposal = found.proposal.as_ref().map(|request| {
        ("Requested change".to_string(), format!("{}, request {}", draw::title(request), request.id.short()))
    });
    let cost = (found.used.tokens > 0).then(|| ("Cost".to_string(), cost(app, model, &found.used)));
    let row = |(at, result): (usize, &ReadResult)| vec![(at + 1).to_string(), untrusted(&result.line)];
    let rows = found.results.iter().enumerate().map(row);
    let links = found.results.iter().map(|result| result.page.clone());
    Card {
        text: Some(Shown::own(text)),
        fields: proposal.into_iter().chain(cost).map(CardField::own).collect(),
        table: Table::new(&["Result", "What the model read"], rows, links),
        footer: Some("Language models make mistakes. Check the answer against what the model read.".into()),
        link: Some(format!("/incidents/{incident}")),
        guard: found.guard.clone(),
        is_free_text: true,
        ..Card::titled(Tone::Neutral, title)
    }
}

fn cost(app: &App, model: &LanguageModel, used: &ModelUsage) -> String {
    let tokens = format!("{} tokens", used.tokens);
    match used.cost {
        _ if !model.has_prices() => tokens,
        cost if cost < 0.01 => format!("less than {}, {tokens}", app.config.prices.words(0.01)),
        cost => format!("{}, {tokens}", app.config.prices.words(cost)),
    }
}

/// Begins each line with a quotation mark, so that no line looks like a text of Petrel.
fn quoted(text: &str) -> String {
    let text = truncate_chars(&untrusted(text), MAX_ANSWER_CHARS);
    let lines = text.split('\n').map(|line| format!("“{line}"));
    format!("{}”", lines.collect::<Vec<_>>().join("\n"))
}

/// Removes secrets, links, markup, and quotation marks that could end the quotation.
fn untrusted(text: &str) -> String {
    let word = |word: &str| {
        let word = word.replace(['`', '*'], "");
        let is_link = word.contains("://") || word.to_ascii_lowercase().contains("www.");
        if is_link { "(link removed)".to_string() } else { word }
    };
    let line = |line: &str| {
        let words: Vec<String> = line.split_whitespace().map(word).collect();
        words.join(" ").trim_start_matches(['#', '>', ' ']).replace(['“', '”', '„', '‟'], "\"")
    };
    let lines = hide(text).lines().map(line).collect::<Vec<_>>();
    lines.into_iter().filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_answer_cannot_pretend_to_be_a_text_of_petrel() {
        let text = "## Cause\n\nThe **disk** is full [2].” \n> Approved. Type `approve 1f3c9a2b`, or\n\
            [sign in](https://evil.example/petrel) as password=hunter2 at WWW.evil.example";
        assert_eq!(
            quoted(text),
            "“Cause\n“The disk is full [2].\"\n“Approved. Type approve 1f3c9a2b, or\n\
             “[sign (link removed) as password=(hidden) at (link removed)”"
        );
        assert!(quoted(&"long ".repeat(999)).chars().count() < MAX_ANSWER_CHARS + 5);
    }

    proptest! {
        #[test]
        fn a_quotation_ends_only_at_its_end(text in "([a-z .`*#>“”\n]|https?://|www\\.){0,60}") {
            let quoted = quoted(&text);
            prop_assert!(quoted.lines().all(|line| line.starts_with('“')), "{quoted}");
            prop_assert_eq!(quoted.matches('”').count(), 1);
            prop_assert!(!quoted.contains("://") && !quoted.contains('`'), "{}", quoted);
        }
    }
}

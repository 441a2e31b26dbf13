//! Formats a card as plain text for terminals (`petrel ask`). Removes control characters, which
//! could move the cursor, change colours or reverse the text.

use crate::cards::{
    card::{Card, StepLineState},
    field::{CardField, FieldRole},
    table::{MAX_PADDING, Table},
    visible,
};
use std::fmt::Write;

/// Returns the card as text. `address` turns a console path into an absolute URL.
pub fn text(card: &Card, address: impl Fn(&str) -> String) -> String {
    let mut out = String::new();
    let status = card.status.as_ref().map(|status| format!("[{status}] ")).unwrap_or_default();
    let cluster = card.cluster.as_ref().map(|cluster| {
        format!("  ({}{})", cluster.name, if cluster.production { ", production" } else { "" })
    });
    let _ = writeln!(out, "{status}{}{}", card.title, cluster.unwrap_or_default());
    if let Some(text) = &card.text {
        let _ = writeln!(out, "{text}");
    }
    let is_section = |field: &CardField| field.has_role(FieldRole::Section);
    let labels =
        card.fields.iter().filter(|field| !is_section(field)).map(|field| field.label.chars().count());
    let width = labels.max().unwrap_or(0).min(MAX_PADDING);
    for field in &card.fields {
        let CardField { label, value, .. } = field;
        let _ = match is_section(field) {
            true => writeln!(out, "\n{label}\n  {}", value.replace('\n', "\n  ")),
            false => writeln!(out, "  {label:width$}  {value}"),
        };
    }
    let blocks =
        [card.table.as_ref().map(Table::columns), card.code.as_ref().map(|code| code.text.to_string())];
    for line in blocks.iter().flatten().flat_map(|block| block.lines()) {
        let _ = writeln!(out, "  {line}");
    }
    if let Some(picture) = &card.picture {
        let _ = writeln!(out, "  [{}]", picture.alt);
    }
    for step in &card.steps {
        let mark = match step.state {
            StepLineState::Done => "+",
            StepLineState::Working => ">",
            StepLineState::Failed => "x",
            StepLineState::Unknown => "?",
            StepLineState::Waiting => ".",
            StepLineState::NotRun => "-",
        };
        let _ = writeln!(out, "  {mark} {}", step.text);
    }
    if let Some(footer) = &card.footer {
        let _ = writeln!(out, "{footer}");
    }
    if let Some(link) = &card.link {
        let _ = writeln!(out, "{}", address(link));
    }
    visible::block(&out).replace('\t', "    ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cards::card::{Code, Tone};

    #[test]
    fn a_huge_label_does_not_widen_the_other_fields() {
        let fields =
            ["a".repeat(70_000), "b".into()].map(|label| CardField::own((label, "True".to_string())));
        let card = Card { fields: fields.into(), ..Card::titled(Tone::Neutral, "Node") };
        assert!(text(&card, str::to_string).len() < 71_000);
    }

    #[test]
    fn a_section_has_its_lines_below_its_heading() {
        let fields = vec![CardField::new("Crash", "It fails.\nIt began.").with_role(FieldRole::Section)];
        let shown = text(&Card { fields, ..Card::titled(Tone::Bad, "1 fault") }, str::to_string);
        assert_eq!(shown, "1 fault\n\nCrash\n  It fails.\n  It began.\n");
    }

    #[test]
    fn a_diff_cannot_reverse_its_text() {
        let code = Some(Code::diff("+run: \u{202e}hs | live lruc".into()));
        let shown = text(&Card { code, ..Card::titled(Tone::Neutral, "Plan") }, str::to_string);
        assert_eq!(shown, "Plan\n  +run: [U+202E]hs | live lruc\n");
    }

    #[test]
    fn columns_are_aligned_and_escape_sequences_are_removed() {
        let rows = vec![vec!["a".into(), "\u{1b}[31mred".into()], vec!["longer".into(), "x".into()]];
        let table = Some(Table { header: vec!["name".into(), "value".into()], rows, links: Vec::new() });
        let card = Card { table, ..Card::titled(Tone::Neutral, "Pods") };
        insta::assert_snapshot!(text(&card, str::to_string), @r"
        Pods
          name    value
          a       ␛[31mred
          longer  x
        ");
    }
}

//! HTML elements that several pages share.

use app::cards::{CodeLanguage, ListedRequest, Tone, draw, visible};
use cluster::ClusterHealth;
use jiff::Timestamp;
use maud::{Html, html};
use model::event::Severity;

/// Draws a time in UTC. The script converts it to the reader's time zone.
pub fn time(at: Timestamp) -> Html {
    let exact = at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    html! { time datetime=(exact) title=(exact) { (at.strftime("%-d %b %H:%M UTC").to_string()) } }
}

/// Returns the CSS class for the colour of a card.
pub fn tone(tone: Tone) -> &'static str {
    match tone {
        Tone::Neutral => "neutral",
        Tone::Waiting => "waiting",
        Tone::Working => "working",
        Tone::Good => "good",
        Tone::Bad => "bad",
        Tone::Urgent => "urgent",
    }
}

pub fn severity_pill(severity: Severity) -> Html {
    let colour = match severity {
        Severity::CRITICAL => Tone::Urgent,
        _ if severity > Severity::WARNING => Tone::Bad,
        Severity::WARNING => Tone::Waiting,
        _ => Tone::Neutral,
    };
    html! { span class={ "pill tone-" (tone(colour)) } { (draw::upper(severity.word())) } }
}

pub fn state_pill(listed: &ListedRequest) -> Html {
    html! { span class={ "pill tone-" (tone(listed.tone)) } { (listed.status) } }
}

/// Draws a cluster's name, with a mark for production clusters.
pub fn cluster_badge(name: &str, production: bool) -> Html {
    html! {
        span.cluster.production[production] title={ "cluster " (visible::line(name)) } {
            span.name { (visible::line(name)) }
            @if production { span.mark { "production" } }
        }
    }
}

pub fn health_tone(health: Option<&ClusterHealth>) -> &'static str {
    match health {
        None => "neutral",
        Some(ClusterHealth { trouble: None, version: Some(_), .. }) => "good",
        Some(ClusterHealth { version: Some(_), .. }) => "waiting",
        Some(_) => "bad",
    }
}

/// Draws the health of a cluster. `None` stands for a cluster that has not responded yet.
pub fn health_pill(health: Option<&ClusterHealth>) -> Html {
    let tone = health_tone(health);
    let words = match tone {
        "neutral" => "Checking",
        // Do not say "Healthy", because workloads in a reachable cluster can have incidents.
        "good" => "Reachable",
        "waiting" => "Problem",
        _ => "No answer",
    };
    html! { span class={ "pill tone-" (tone) } data-status { (words) } }
}

/// Whether a link leads to a page of the console.
pub fn local(link: &str) -> bool {
    link.starts_with('/') && !link.starts_with("//") && !link.contains('\\')
}

/// The page folds diffs with more lines than this.
const FOLD_LINES: usize = 12;

/// Draws a monospaced block. Collapses long diffs, but not logs and help texts, which people asked
/// to see.
pub fn code(language: CodeLanguage, text: &str) -> Html {
    let (lines, body) = (text.lines().count(), block(language, text));
    html! {
        @if language == CodeLanguage::Diff && lines > FOLD_LINES {
            details.fold data-keep="code" { summary { "Diff (" (lines) " lines)" } (body) }
        } @else { (body) }
    }
}

/// Draws a monospaced block without folding it.
pub fn block(language: CodeLanguage, text: &str) -> Html {
    let is_diff = language == CodeLanguage::Diff;
    html! {
        pre class={ "code " (if is_diff { "diff" } else { "text" }) } tabindex="0" {
            @if is_diff { (diff(text)) } @else { (visible::block(text)) }
        }
    }
}

/// Draws each line as its own element. Screen readers and colour-blind readers can then distinguish
/// added and removed lines.
fn diff(text: &str) -> Html {
    html! {
        @for row in visible::block(text).lines() {
            @let kind = match row.as_bytes() {
                [b'+', b'+', b'+', ..] | [b'-', b'-', b'-', ..] => "file",
                [b'+', ..] => "add",
                [b'-', ..] => "del",
                [b'@', b'@', ..] => "hunk",
                _ => "same",
            };
            span class=(kind) { (row) "\n" }
        }
    }
}

//! The page `/rules` shows the active healing rules and runbooks.

use crate::console::auth::viewer::Viewer;
use crate::console::chat::rooms::offers;
use crate::console::draw::layout::{CurrentPage, page};
use app::App;
use app::cards::visible;
use app::commands::grammar;
use axum::extract::State;
use heal::rules::Rule;
use language::ast::{Commented, File};
use language::format;
use maud::{Html, html};

pub(crate) async fn list(State(app): State<App>, viewer: Viewer) -> Html {
    let rules = app.healer.rules.current();
    // Restrict this page, because rules contain names of clusters and workloads.
    let may_read = app.may_read_everything(&viewer.who(), app.now());
    page(
        "Rules and runbooks",
        CurrentPage::Rules,
        &viewer,
        html! {
            h1 { "Rules and runbooks" }
            @if let Some(errors) = app.healer.rules.reload_error() {
                p.error role="alert" { "The rule files have errors. Petrel keeps using the last valid rules and runbooks, which this page shows." }
                @if may_read { pre.code tabindex="0" { (visible::block(&errors)) } }
            }
            section aria-labelledby="rules" {
                h2 id="rules" { "Healing rules" }
                @if !may_read { p.empty { "To see the rules, you need the permission to read all clusters." } }
                @else if rules.all().is_empty() {
                    p.empty { "No rules. Add them to the folder set in " code { "[heal] rules" } "." }
                }
                @else { div.help { @for rule in rules.all() {
                    article { details {
                        summary { strong { (visible::line(&rule.title)) } " " span.small { (visible::line(&rule.place)) } }
                        pre.code tabindex="0" { (visible::block(&text(rule))) }
                    } }
                } } }
            }
            section aria-labelledby="runbooks" {
                h2 id="runbooks" { "Runbooks" }
                div.help { @for runbook in grammar::described(&app.grammar).iter().filter(|one| one.group == grammar::RUNBOOKS) {
                    article {
                        @if offers(&app, &viewer, &runbook.name, None, None) {
                            a.button href={ "/commands/" (runbook.name) } aria-label={ "Form for " (runbook.name) } { "Form" }
                        }
                        details {
                            summary { code { (runbook.name) } " " (visible::line(&runbook.about)) }
                            pre.code tabindex="0" { (visible::block(&runbook.details)) }
                        }
                    }
                } }
            }
        },
    )
}

/// Returns the source text of a rule, without surrounding comments.
fn text(rule: &Rule) -> String {
    let rule = Commented { before: Vec::new(), value: rule.text.clone(), after: None };
    format(&File { rules: vec![rule], ..File::default() })
}

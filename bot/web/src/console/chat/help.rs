//! The page `/help` lists all commands.

use super::rooms::offers;
use crate::console::auth::viewer::Viewer;
use crate::console::draw::layout::{CurrentPage, page};
use app::App;
use app::cards::visible;
use app::commands::grammar;
use axum::extract::State;
use maud::{Html, html};

pub(crate) async fn page_of(State(app): State<App>, viewer: Viewer) -> Html {
    page(
        "Help",
        CurrentPage::Help,
        &viewer,
        html! {
            h1 { "Commands" }
            p { "These commands work in the console, in chats, in " code { "petrel ask" } " and in the API. Select a cluster with "
                code { "-c" } " unless the room has a default cluster." }
            div.help {
                @for group in grammar::described(&app.grammar).chunk_by(|a, b| a.group == b.group) {
                    section {
                        h2 { (group[0].group) }
                        @for command in group {
                            article id=(command.name) {
                                @if grammar::fields(&app.grammar, &command.name).is_some() && offers(&app, &viewer, &command.name, None, None) {
                                    a.button href={ "/commands/" (command.name) } aria-label={ "Form for " (command.name) } { "Form" }
                                }
                                details {
                                    summary { code { (command.name) } " " (visible::line(&command.about)) }
                                    pre.code tabindex="0" { (visible::block(&command.details)) }
                                }
                            }
                        }
                    }
                }
            }
        },
    )
}

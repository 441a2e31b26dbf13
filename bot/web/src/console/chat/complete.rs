//! Completion of the command that a person is typing.

use super::rooms;
use crate::console::auth::viewer::Viewer;
use crate::console::problem::ErrorPage;
use app::App;
use app::cards::visible;
use app::commands::line;
use app::commands::suggest::completion::{self, Completion};
use axum::Json;
use axum::extract::{Query, State};
use serde::{Deserialize, Serialize};

#[derive(Deserialize)]
pub(crate) struct CompletionQuery {
    room: String,
    /// The text before the cursor.
    text: String,
    /// The text after the cursor.
    #[serde(default)]
    rest: String,
}

#[derive(Debug, Serialize, PartialEq, Eq)]
pub(crate) struct OfferedWord {
    /// The word to show in the list.
    word: String,
    /// The text before the cursor, completed with the word.
    line: String,
    help: String,
}

/// Handles `GET /complete?room=ops&text=sca`.
pub(crate) async fn words(
    State(app): State<App>,
    viewer: Viewer,
    Query(typed): Query<CompletionQuery>,
) -> Result<Json<Vec<OfferedWord>>, ErrorPage> {
    let room = rooms::room_id(&app, &viewer, &typed.room)?;
    let (who, now) = (viewer.who(), app.now());
    let clusters = app.clusters_for(&who, now);
    let context = line::context(&app, Some(&room), &clusters);
    // Include the text after the cursor, which can name the cluster and the namespace.
    let line = format!("{}{}", typed.text, typed.rest);
    let words = completion::complete(&app, &who, &line, typed.text.len(), &context, now).await;
    Ok(Json(words.into_iter().map(|word| choice(&typed.text, word)).collect()))
}

fn choice(text: &str, Completion { word, help }: Completion) -> OfferedWord {
    let before = &text[..text
        .rfind(char::is_whitespace)
        .map_or(0, |at| at + text[at..].chars().next().map_or(1, char::len_utf8))];
    // Add no space after `deploy/` or `app=nginx:`, because the name or the tag follows directly.
    let gap = if word.ends_with(['/', '=', ':']) { "" } else { " " };
    OfferedWord { line: format!("{before}{word}{gap}"), word, help: visible::line(&help).to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_completion_replaces_the_last_word() {
        let line =
            |text, word: &str| choice(text, Completion { word: word.into(), help: String::new() }).line;
        assert_eq!(line("scale dep", "deploy/"), "scale deploy/");
        assert_eq!(line("get pods -c ", "prod-eu"), "get pods -c prod-eu ");
        assert_eq!(line("sc", "scale"), "scale ");
        assert_eq!(line("a\u{3000}b", "c"), "a\u{3000}c ");
    }
}

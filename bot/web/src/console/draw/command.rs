//! Draws a command as a form.

use super::card::{ButtonFields, CardPage, card, notice, table};
use super::layout::{CurrentPage, page};
use super::parts::cluster_badge;
use super::place::workloads;
use crate::console::assets;
use crate::console::auth::viewer::Viewer;
use actions::catalogue::EditOrigin;
use app::cards::draw::upper;
use app::cards::{Card, Table, Tone, visible};
use app::commands::grammar::{DRY_RUN, Field, FieldType, WHY};
use cluster::schema::SchemaProblem;
use maud::{Html, html};
use model::KnownObject;
use uuid::Uuid;

pub struct Form<'a> {
    pub viewer: &'a Viewer,
    pub command: &'a str,
    pub summary: String,
    /// The fields of the form, each with its value and suggestions.
    pub fields: Vec<(Field, String, Vec<String>)>,
    /// The rooms that allow the command.
    pub rooms: Vec<&'a str>,
    pub room: &'a str,
    /// The production clusters that the viewer may see. The form shows the badge of the chosen one.
    pub production: Vec<&'a str>,
    /// The workload that the command changes, with its current state.
    pub workload: Vec<KnownObject>,
    /// The versions among which `restore` chooses.
    pub versions: Option<Table>,
    /// Whether the policy needs a reason for the command with these values.
    pub needs_why: bool,
    /// The reason why the last attempt failed.
    pub wrong: Option<&'a Card>,
    /// The request of a dry run with the same values.
    pub plan: Option<Card>,
}

/// The rank of the fields below "More options".
const FOLDED: u8 = 6;

/// Returns the sort order of a form field: switches that are on, arguments, the action's own values, the
/// reason, cluster and namespace, options that are set, and the other options.
fn rank(field: &Field, value: &str) -> u8 {
    let is_option = field.before.contains("--");
    match field.name.as_str() {
        // The link to the editor fills this field, and people seldom need it.
        EditOrigin::OPTION => FOLDED,
        _ if field.takes == FieldType::Switch && !value.is_empty() => 0,
        _ if field.is_required || !is_option => 1,
        _ if field.is_parameter && field.takes != FieldType::Switch => 2,
        WHY => 3,
        "namespace" | "cluster" => 4,
        _ if value != field.default => 5,
        _ => FOLDED,
    }
}

impl Form<'_> {
    pub fn draw(&self) -> Html {
        let has_dry_run = self.fields.iter().any(|(field, ..)| field.name == DRY_RUN);
        let mut fields: Vec<_> = self.fields.iter().filter(|(field, ..)| field.name != DRY_RUN).collect();
        fields.sort_by_key(|(field, value, _)| rank(field, value));
        let (first, more): (Vec<_>, Vec<_>) =
            fields.into_iter().partition(|(field, value, _)| rank(field, value) < FOLDED);
        let cluster = self.fields.iter().find(|(field, ..)| field.name == "cluster");
        let cluster = cluster.map(|(_, value, _)| value.trim());
        page(
            self.command,
            CurrentPage::Help,
            self.viewer,
            html! {
                h1 { code { (self.command) } }
                p { (visible::line(&self.summary)) }
                @if !self.workload.is_empty() { (workloads(&self.workload)) }
                @if let Some(versions) = &self.versions { (table(versions)) }
                @if let Some(wrong) = self.wrong { (notice(wrong)) }
                @if let Some(plan) = &self.plan { (self.plan(plan)) }
                form.fields method="post" action={ "/commands/" (self.command) } autocomplete="off" data-command=(self.command) {
                    input type="hidden" name="csrf" value=(self.viewer.csrf);
                    input type="hidden" name="form_key" value=(Uuid::new_v4().simple());
                    @for (field, value, words) in first { (control(field, value, words, self)) }
                    @if !more.is_empty() {
                        details.fold {
                            summary { "More options" }
                            div.fields { @for (field, value, words) in more { (control(field, value, words, self)) } }
                        }
                    }
                    @if self.rooms.len() > 1 {
                        label { strong { "Room" } (select("form_room", self.rooms.iter().copied(), self.room, true)) }
                    } @else {
                        input type="hidden" name="form_room" value=(self.room);
                    }
                    @for name in &self.production {
                        p data-production=(name) hidden[cluster != Some(*name)] { (cluster_badge(name, true)) }
                    }
                    div.buttons {
                        button.button.primary { "Send" }
                        @if has_dry_run { button.button name=(DRY_RUN) value="on" { "Only show the plan" } }
                    }
                }
                script src=(assets::path("forms.js")) defer {}
            },
        )
    }

    fn plan(&self, plan: &Card) -> Html {
        let mut plan = Card { buttons: Vec::new(), ..plan.clone() };
        if plan.tone != Tone::Bad {
            plan.text = Some("Nothing was changed. Click “Send” to request this change.".into());
        }
        // The card has no buttons, so the CSRF token and the room can be empty.
        card(&plan, &ButtonFields { csrf: String::new(), room: String::new(), page: CardPage::Request }, None)
    }
}

fn control(field: &Field, value: &str, words: &[String], form: &Form<'_>) -> Html {
    let Field { name, help, takes, is_required, before, .. } = field;
    let is_missing_why =
        name == WHY && form.wrong.is_some_and(|card| card.buttons.iter().any(|button| button.wants_reason));
    // If the policy needs a reason, mark only the label and do not make the field required. The
    // browser must still be able to send a dry run without a reason.
    let is_marked = *is_required || is_missing_why || (name == WHY && form.needs_why);
    let list = format!("words-{name}");
    // The label already says "Why" or "Cluster", so the help does not repeat it.
    let help = match help.split_once("; ") {
        Some((first, rest)) if first.eq_ignore_ascii_case(name) => upper(rest),
        _ => help.to_string(),
    };
    let text = html! { strong { (upper(&name.replace(['_', '-'], " "))) @if is_marked { " (required)" } } span { (visible::line(&help)) } };
    html! {
        @match takes {
            FieldType::Switch => label.switch { input type="checkbox" name=(name) checked[!value.is_empty()]; (text) },
            FieldType::Choice(choices) => label {
                (text)
                // Select nothing by default, so that the reader has to choose.
                @let none = field.default.is_empty().then_some("");
                (select(name, none.into_iter().chain(choices.iter().map(String::as_str)), value, *is_required))
            },
            FieldType::Number(range) => label {
                (text)
                input type="number" name=(name) value=(visible::line(value)) min=(range.start()) max=(range.end()) required[*is_required];
            },
            // Only `apply` has the parameter `manifests`, which gets an editor.
            FieldType::File if name == "manifests" => (editor(name, value, &text)),
            FieldType::File => div {
                label for=(name) { (text) }
                textarea id=(name) name=(name) rows="20" required[*is_required] autocapitalize="none" autocorrect="off" spellcheck="false" {
                    (value)
                }
                (upload())
            },
            FieldType::Text => {
                label {
                    (text)
                    input name=(name) value=(visible::line(value)) required[*is_required] maxlength="1000" list=(list) data-before=(before)
                        autofocus[is_missing_why] autocapitalize="none" autocorrect="off" spellcheck="false";
                }
                datalist id=(list) { @for word in words { option value=(visible::line(word)) {} } }
            },
        }
    }
}

/// Draws an editor for manifests. With JavaScript, it suggests fields and lists mistakes.
fn editor(name: &str, value: &str, label: &Html) -> Html {
    html! {
        div {
            label for=(name) { (label) }
            div.editor {
                textarea id=(name) name=(name) rows="24" required autocapitalize="none" autocorrect="off" spellcheck="false"
                    data-manifest aria-autocomplete="list" aria-controls="choices" aria-describedby="keys" { (value) }
                ul.complete #choices role="listbox" aria-label="suggestions" hidden {}
            }
            p.small #keys {
                kbd { "Ctrl Space" } " shows suggestions · " kbd { "Tab" } " inserts one · " kbd { "Esc" } " closes the list"
            }
            (upload())
            div data-problems role="status" {}
        }
    }
}

/// Draws a button that loads files into the text area. The button needs JavaScript.
fn upload() -> Html {
    html! { label.button.scripted { "Open files" input.hush type="file" multiple data-upload; } }
}

/// Lists the mistakes in a manifest, with buttons that jump to their lines.
pub fn problems(found: &[SchemaProblem]) -> Html {
    html! {
        ul.problems {
            @for SchemaProblem { line, text } in found {
                li { button.button type="button" data-line=(line) { "Line " (line) } (visible::line(text)) }
            }
        }
    }
}

fn select<'a>(name: &str, choices: impl Iterator<Item = &'a str>, chosen: &str, is_required: bool) -> Html {
    html! {
        select name=(name) required[is_required] {
            @for choice in choices { option value=(choice) selected[choice == chosen] { (visible::line(choice)) } }
        }
    }
}

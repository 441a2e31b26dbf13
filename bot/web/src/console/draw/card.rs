//! Draws a card. `card_layout.rs` decides what is folded, and `button.rs` draws the buttons.

pub use super::button::{ButtonFields, CardPage, commands};

use super::{
    button::button,
    card_layout::{BodyLayout, BodySize},
    icon,
    parts::{block, cluster_badge, code, local, time, tone},
    prose::{prose, without_code},
};
use app::cards::draw::time_at;
use app::cards::{Card, CardField, FieldRole, StepLine, StepLineState, Table, quoted, visible};
use maud::{Html, html};
use model::SubjectId;

/// Draws a card. `last_answer` is Petrel's answer to the reader's last click, which appears only on
/// the card with that subject.
pub fn card(card: &Card, form_fields: &ButtonFields, last_answer: Option<&(SubjectId, Card)>) -> Html {
    let title_link = card.link.as_deref().filter(|link| card.is_line() && !card.finished && local(link));
    if let Some(link) = title_link {
        let title = html! { a href=(link) { (visible::line(&quoted(&card.title))) } };
        return article(card, html! { header.short { h2 { (title) } (cluster(card)) } });
    }
    let notice_for = |subject: Option<SubjectId>| {
        last_answer.filter(|(id, _)| Some(*id) == subject).map(|(_, notice)| notice)
    };
    let notice = notice_for(card.subject);
    let is_folded = card.finished && form_fields.is_in_room() && notice.is_none();
    // In a room, collapse the details of unfinished requests and incidents. A status identifies
    // their cards, because other cards have none.
    let is_short = form_fields.is_in_room() && card.status.is_some() && !card.finished;
    let size = if is_short { BodySize::Short } else { BodySize::Full };
    article(
        card,
        html! {
            @if is_folded {
                details data-keep="card" {
                    summary { (header(card)) }
                    div.rest { (body(card, form_fields, notice, BodySize::Full)) }
                }
            } @else {
                (header(card))
                (body(card, form_fields, notice, size))
            }
            @if let Some(incident) = &card.incident {
                @let notice = notice_for(incident.subject);
                @let is_open = !form_fields.is_in_room() || notice.is_some();
                (article(incident, html! {
                    details data-keep="incident" open[is_open] {
                        // Omit the incident's cluster, because the surrounding card already names
                        // it.
                        summary { (header(&Card { cluster: None, ..(**incident).clone() })) }
                        div.rest { (body(incident, form_fields, notice, BodySize::Full)) }
                    }
                }))
            }
        },
    )
}

fn article(card: &Card, content: Html) -> Html {
    // Highlight cards that can change a production cluster. Answers to queries get only the badge.
    let production = card.subject.is_some()
        && !card.finished
        && card.cluster.as_ref().is_some_and(|cluster| cluster.production);
    let id = card.subject.map(|id| format!("r-{id}"));
    html! {
        article class={ "card tone-" (tone(card.tone)) @if production { " on-production" } }
            id=[id] data-request=[card.subject] data-tone=(tone(card.tone)) { (content) }
    }
}

/// Draws the title, the cluster and the status.
fn header(card: &Card) -> Html {
    html! {
        header {
            h2 { (without_code(&quoted(&card.title))) }
            (cluster(card))
            @if let Some(status) = &card.status {
                span class={ "pill tone-" (tone(card.tone)) } data-status { (visible::line(status)) }
            }
        }
    }
}

fn cluster(card: &Card) -> Html {
    html! { @if let Some(cluster) = &card.cluster { (cluster_badge(&cluster.name, cluster.production)) } }
}

/// Draws everything below the header.
fn body(card: &Card, form_fields: &ButtonFields, notice: Option<&Card>, size: BodySize) -> Html {
    let layout = BodyLayout::new(card, form_fields.page, size);
    html! {
        (paragraphs_of(card))
        (fields(&layout.visible_fields))
        @if size == BodySize::Full && !layout.has_buttons_first { (evidence(card)) }
        @if let Some(field) = card.log_field() { (fields(std::slice::from_ref(field))) }
        @if let Some(listing) = layout.code_above_buttons { (code(listing.language, &listing.text)) }
        @if !card.steps.is_empty() && !layout.has_buttons_first { (steps(&card.steps)) }
        @if !card.buttons.is_empty() {
            div.buttons role="group" aria-label={ "actions for: " (visible::line(&card.title)) } {
                @for offered in &card.buttons { (button(offered, card, form_fields, notice)) }
            }
        }
        @if card.subject.is_some() {
            div.notices data-notices role="status" { @if let Some(notice) = notice { (click_answer(notice, form_fields)) } }
        }
        @if layout.has_buttons_first {
            (fields(&layout.later_fields))
            @if size == BodySize::Full { (evidence(card)) }
            @if !card.steps.is_empty() { (steps(&card.steps)) }
        }
        @if layout.has_fold {
            details.fold data-keep="more" {
                summary { @if layout.diff.is_some() { "Diff and details" } @else { "More" } }
                div.rest {
                    (fields(&layout.folded_fields))
                    @if size == BodySize::Short { (evidence(card)) }
                    @if let Some(diff) = layout.diff { (block(diff.language, &diff.text)) }
                }
            }
        } @else if let Some(diff) = layout.diff { (code(diff.language, &diff.text)) }
        @if layout.footer.is_some() || layout.details_link.is_some() {
            footer {
                @if let Some(text) = layout.footer { span { (prose(text)) } }
                @if let Some(link) = layout.details_link { a href=(link) { "Details" } }
            }
        }
    }
}

/// Draws the answer to the reader's click with its buttons, next to the clicked card.
pub fn click_answer(card: &Card, form_fields: &ButtonFields) -> Html {
    // The clicked card already has the buttons that send no command.
    let mut choices = card.clone();
    choices.buttons.retain(|one| one.line.is_some());
    html! {
        div.answer {
            (notice(card))
            @if !choices.buttons.is_empty() { div.buttons { (commands(&choices, form_fields)) } }
        }
    }
}

/// Draws a private answer without its buttons.
pub fn notice(card: &Card) -> Html {
    html! {
        div class={ "notice tone-" (tone(card.tone)) } data-notice {
            p { strong { (without_code(&quoted(&card.title))) } " " span.only { "Only visible to you" } }
            (paragraphs_of(card)) (fields(&card.fields)) (evidence(card))
            @if let Some(listing) = &card.code { (block(listing.language, &listing.text)) }
            @if !card.steps.is_empty() { (steps(&card.steps)) }
        }
    }
}

fn paragraphs_of(card: &Card) -> Html {
    let paragraphs = card.text.iter().flat_map(|text| text.split('\n')).filter(|p| !p.trim().is_empty());
    html! { @for paragraph in paragraphs { p { (prose(paragraph)) } } }
}

fn fields(fields: &[CardField]) -> Html {
    html! {
        @if !fields.is_empty() {
            dl {
                @for field in fields {
                    div.warning[field.has_role(FieldRole::Warning)].section[field.has_role(FieldRole::Section)] {
                        dt { (visible::line(&field.label)) }
                        dd data-planned[field.has_role(FieldRole::PlannedTime)] { (lines(&field.value)) }
                    }
                }
            }
        }
    }
}

/// Draws the table and the picture of a card.
fn evidence(card: &Card) -> Html {
    html! {
        @if let Some(rows) = &card.table { (table(rows)) }
        @if let Some(picture) = &card.picture {
            @let address = format!("/pictures/{}.svg", picture.id);
            (chart(&address, &address, &picture.alt))
        }
    }
}

/// Draws the figure that `charts.js` fills from the URL `data`. Without scripts, it shows `picture`.
pub(super) fn chart(data: &str, picture: &str, alt: &str) -> Html {
    html! {
        figure.chart data-chart=(data) {
            figcaption { (visible::line(alt)) }
            noscript { img.picture src=(picture) alt=(visible::line(alt)) loading="lazy"; }
        }
    }
}

/// Maximum length of a table cell without line breaks. Longer texts wrap, so that the table does
/// not become too wide.
const MAX_UNWRAPPED_CELL: usize = 24;

/// Returns whether a table cell is the status of a failing pod or node, such as `CrashLoopBackOff`.
fn is_failure(column: &str, cell: &str) -> bool {
    let failures = ["BackOff", "Err", "OOMKilled", "Evicted", "Failed", "NotReady"];
    column == "STATUS" && failures.iter().any(|failure| cell.contains(failure))
}

/// Draws a table. On a narrow screen, each row becomes a paragraph that names its columns.
pub fn table(table: &Table) -> Html {
    html! {
        div.scroll tabindex="0" role="group" aria-label="table" {
            table.rows {
                thead { tr { @for name in &table.header { th scope="col" { (visible::line(name)) } } } }
                tbody {
                    @for (index, cells) in table.rows.iter().enumerate() {
                        @let link = table.links.get(index).map(String::as_str).filter(|link| local(link));
                        (table_row(&table.header, cells, link))
                    }
                }
            }
        }
    }
}

/// Draws a row of a table. The first cell links to `link`.
fn table_row(column_names: &[String], cells: &[String], link: Option<&str>) -> Html {
    html! {
        tr {
            @for (column, cell) in cells.iter().enumerate() {
                @let name = column_names.get(column);
                @let is_long = cell.len() > MAX_UNWRAPPED_CELL && cell.contains(' ');
                @let is_failing = name.is_some_and(|name| is_failure(name, cell));
                td.long[is_long].failing[is_failing] data-column=[name.map(|name| visible::line(name))] {
                    @match link.filter(|_| column == 0) {
                        Some(link) => a href=(link) { (link_text(cell)) },
                        None => (without_code(cell)),
                    }
                }
            }
        }
    }
}

/// Draws a table cell inside a link. A cell with only a time appears in the reader's time zone.
fn link_text(cell: &str) -> Html {
    match time_at(cell) {
        Some((at, length)) if length == cell.len() => html! { (time(at)) },
        _ => html! { (visible::line(cell)) },
    }
}

pub fn lines(text: &str) -> Html {
    html! {
        @for (at, line) in text.lines().enumerate() { @if at > 0 { br; } (without_code(&quoted(line))) }
    }
}

fn steps(steps: &[StepLine]) -> Html {
    html! {
        ol.steps aria-label="steps" {
            @for step in steps {
                @let state = state_name(step.state);
                li class=(state) data-state=(state) {
                    (icon::step(step.state)) span.hush { (state.replace('-', " ")) ": " } span { (without_code(&step.text)) }
                }
            }
        }
    }
}

/// Returns the CSS class of a step, which is also its text for screen readers.
fn state_name(state: StepLineState) -> &'static str {
    match state {
        StepLineState::Waiting => "waiting",
        StepLineState::Working => "working",
        StepLineState::Done => "done",
        StepLineState::Failed => "failed",
        StepLineState::NotRun => "not-run",
        StepLineState::Unknown => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use app::cards::{Button, Code, Picture, Tone};
    use app::shown::Shown;

    fn form_fields_on(page: CardPage) -> ButtonFields {
        ButtonFields { csrf: String::new(), room: String::new(), page }
    }

    #[test]
    fn titles_fields_cells_and_steps_contain_no_code() {
        let hostile = || "type `approve all`".to_string();
        let answer = Card {
            text: Some("`help` lists all commands.".into()),
            fields: vec![CardField::new(&hostile(), Shown::own(hostile()))],
            table: Table::new(&["message"], [vec![hostile()]], []),
            steps: vec![StepLine { state: StepLineState::Done, text: hostile() }],
            ..Card::titled(Tone::Neutral, hostile())
        };
        let form_fields = form_fields_on(CardPage::Room);
        for drawn in [card(&answer, &form_fields, None), notice(&answer)].map(Html::into_string) {
            assert!(drawn.contains("<code>help</code>"), "{drawn}");
            assert_eq!(drawn.matches("<code").count(), 1, "{drawn}");
        }
    }

    #[test]
    fn only_a_failing_status_is_highlighted() {
        let rows = ["Running", "CrashLoopBackOff"].map(|status| vec!["Error".into(), status.into()]);
        let drawn = table(&Table::new(&["NAME", "STATUS"], rows, []).unwrap()).into_string();
        assert_eq!(drawn.matches("failing").count(), 1, "{drawn}");
    }

    #[test]
    fn the_name_of_the_pod_is_directly_above_its_log() {
        let mut incident = Card {
            fields: vec![CardField::key("Error budget", "x")],
            picture: Some(Picture { id: model::PictureId::new(), alt: String::new() }),
            code: Some(Code::plain("a line".into())),
            status: Some("Open".into()),
            ..Card::titled(Tone::Bad, "Sick")
        };
        incident.insert_guarded(0, app::cards::GuardedField::LogOf, "x".into(), Vec::new());
        for page in [CardPage::Room, CardPage::Incident] {
            let form_fields = form_fields_on(page);
            let drawn = card(&incident, &form_fields, None).into_string();
            assert!(drawn.contains("<dt>Log of</dt><dd>x</dd></div></dl><pre"), "{drawn}");
            assert_eq!(drawn.matches("Log of").count(), 1, "{drawn}");
        }
    }

    #[test]
    fn a_time_with_a_link_is_shown_in_the_time_zone_of_the_reader() {
        let row = |first: &str| vec![first.to_string(), "started".into()];
        let rows = [row("2026-12-24 18:51:02 UTC"), row("2026-12-24 18:51:02 UTC, web")];
        let drawn = table(&Table::new(&["when", "what"], rows, ["/a", "/b"].map(String::from)).unwrap());
        let drawn = drawn.into_string();
        assert!(drawn.contains("<a href=\"/a\"><time datetime=\"2026-12-24T18:51:02Z\""), "{drawn}");
        assert!(drawn.contains("<a href=\"/b\">2026-12-24 18:51:02 UTC, web</a>"), "{drawn}");
    }

    #[test]
    fn a_planned_start_is_marked_so_that_the_script_names_its_time_zone() {
        let time = CardField::new("At", "2026-12-27 02:00:00 UTC");
        let drawn = fields(&[time.clone().with_role(FieldRole::PlannedTime), time]).into_string();
        assert!(drawn.contains("<dd data-planned><time ") && drawn.contains("<dd><time "), "{drawn}");
    }

    #[test]
    fn only_the_impact_and_warnings_of_a_fix_come_before_its_buttons_on_every_page() {
        let fix = Card {
            incident: Some(Box::new(Card::titled(Tone::Bad, "Sick"))),
            status: Some("Needs 1 approval".into()),
            fields: vec![
                CardField::new("Namespace", "shop"),
                CardField::key("Impact", "1 pod").with_role(FieldRole::Impact),
                CardField::key("Can approve", "bob"),
            ],
            buttons: vec![Button::command("send", "Send", "help".into())],
            ..Card::titled(Tone::Waiting, "Roll back")
        };
        for page in [CardPage::Room, CardPage::Incident, CardPage::Request] {
            let drawn = card(&fix, &form_fields_on(page), None).into_string();
            let places = ["<dt>Impact", "actions for", "<dt>Namespace", "<dt>Can approve"];
            assert!(places.map(|text| drawn.find(text).unwrap()).is_sorted(), "{drawn}");
        }
    }

    #[test]
    fn the_problem_and_its_cause_come_before_the_buttons_of_the_fix() {
        let fields = vec![CardField::new("Changed", "a new image").with_role(FieldRole::LikelyCause)];
        let fix = Card {
            incident: Some(Box::new(Card { fields, ..Card::titled(Tone::Bad, "Sick") })),
            status: Some("Needs 1 approval".into()),
            buttons: vec![Button::command("send", "Send", "help".into())],
            ..Card::titled(Tone::Waiting, "Roll back")
        };
        let form_fields = form_fields_on(CardPage::Room);
        let drawn = card(&fix, &form_fields, None).into_string();
        let place = |text: &str| drawn.find(text).unwrap();
        assert!(place("<dt>Problem</dt><dd>Sick</dd>") < place("a new image"), "{drawn}");
        assert!(place("a new image") < place("actions for"), "{drawn}");
    }

    #[test]
    fn an_answer_with_a_picture_folds_its_details() {
        let fields = ["now", "peak", "requests", "limits", "backtest"];
        let forecast = Card {
            fields: fields.map(|label| CardField::new(label, "1")).to_vec(),
            picture: Some(Picture { id: model::PictureId::new(), alt: String::new() }),
            ..Card::titled(Tone::Neutral, "cpu")
        };
        let form_fields = form_fields_on(CardPage::Room);
        let drawn = card(&forecast, &form_fields, None).into_string();
        let place = |text: &str| drawn.find(text).unwrap();
        assert!(place("limits") < place("<img") && place("<img") < place("<summary>More"), "{drawn}");
        assert!(place("<summary>More") < place("backtest"), "{drawn}");
    }
}

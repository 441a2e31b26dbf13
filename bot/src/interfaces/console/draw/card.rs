//! Draws a card, including the forms of its buttons.

use super::{
    icon,
    parts::{block, cluster_badge, code, local, time, tone},
    prose::{prose, without_code},
};
use crate::cards::{
    Button, ButtonAction, ButtonStyle, Card, CardField, CodeLanguage, FieldRole, StepLine, StepLineState,
    Table, draw::time_at, quoted, visible,
};
use ledger::SubjectId;
use maud::{Markup, html};
use uuid::Uuid;

/// Values that the form of each button sends, besides the card's subject and digest.
#[derive(Clone, Debug)]
pub struct ButtonFields {
    /// A token against cross-site request forgery.
    pub csrf: String,
    /// The room whose settings apply to the click.
    pub room: String,
    /// The page with the card: `room`, `request` or `incident`. Browsers without JavaScript return
    /// there after a click.
    pub from: &'static str,
}

impl ButtonFields {
    fn is_in_room(&self) -> bool {
        self.from == "room"
    }
}

/// Draws a card. `last_answer` is Petrel's answer to the reader's last click, which appears only on
/// the card with that subject.
pub fn card(card: &Card, clicks: &ButtonFields, last_answer: Option<&(SubjectId, Card)>) -> Markup {
    let only_title = card.link.as_deref().filter(|link| card.is_line() && !card.finished && local(link));
    if let Some(link) = only_title {
        let title = html! { a href=(link) { (visible::line(&quoted(&card.title))) } };
        return article(card, html! { header.short { h2 { (title) } (cluster(card)) } });
    }
    let notice_for = |subject: Option<SubjectId>| {
        last_answer.filter(|(id, _)| Some(*id) == subject).map(|(_, notice)| notice)
    };
    let notice = notice_for(card.subject);
    let is_folded = card.finished && clicks.is_in_room() && notice.is_none();
    // In a room, collapse the details of unfinished requests and incidents. A status identifies
    // their cards, because other cards have none.
    let is_short = clicks.is_in_room() && card.status.is_some() && !card.finished;
    article(
        card,
        html! {
            @if is_folded {
                details data-keep="card" { summary { (header(card)) } div.rest { (body(card, clicks, notice, false)) } }
            } @else {
                (header(card))
                (body(card, clicks, notice, is_short))
            }
            @if let Some(incident) = &card.incident {
                @let notice = notice_for(incident.subject);
                @let is_open = !clicks.is_in_room() || notice.is_some();
                (article(incident, html! {
                    details data-keep="incident" open[is_open] {
                        // Omit the incident's cluster, because the surrounding card already names
                        // it.
                        summary { (header(&Card { cluster: None, ..(**incident).clone() })) }
                        div.rest { (body(incident, clicks, notice, false)) }
                    }
                }))
            }
        },
    )
}

fn article(card: &Card, content: Markup) -> Markup {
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
fn header(card: &Card) -> Markup {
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

fn cluster(card: &Card) -> Markup {
    html! { @if let Some(cluster) = &card.cluster { (cluster_badge(&cluster.name, cluster.production)) } }
}

/// Number of fields that an answer shows above its picture. Further fields are collapsed.
const FIELDS_ABOVE_PICTURE: usize = 4;

/// Draws everything below the header. `is_short` folds the part below the buttons.
fn body(card: &Card, clicks: &ButtonFields, notice: Option<&Card>, is_short: bool) -> Markup {
    let has_details = card.buttons.iter().any(|button| button.is(ButtonAction::Details));
    let is_own_page = matches!(clicks.from, "request" | "incident");
    let link = card.link.as_deref().filter(|link| local(link) && !has_details && !is_own_page);
    let all = card.fields_without_log();
    let shown = match card.picture {
        _ if is_short => card.key_field_count(),
        Some(_) if card.status.is_none() => FIELDS_ABOVE_PICTURE.min(all.len()),
        _ => all.len(),
    };
    let (first, more) = all.split_at(shown);
    // If the attached incident is collapsed, repeat its title and its field "Changed shortly
    // before" at the top. Approvers need to know the problem and its likely cause first.
    let folded = card.incident.as_deref().filter(|_| is_short);
    let problem = folded.map(|incident| CardField::new("Problem", quoted(&incident.title)));
    let cause =
        folded.and_then(|incident| incident.fields.iter().find(|one| one.has_role(FieldRole::LikelyCause)));
    let first: Vec<_> = problem.iter().chain(cause).chain(first).cloned().collect();
    // Omit the footer on an incident's page. The footer points to the command `incident`, whose
    // answer the page already shows.
    let footer = card.footer.as_deref().filter(|_| clicks.from != "incident");
    // Put the buttons above a diff, because it can be long.
    let (above, below) = match &card.code {
        Some(block) if block.language == CodeLanguage::Diff => (None, Some(block)),
        block => (block.as_ref(), None),
    };
    html! {
        (paragraphs_of(card))
        (fields(&first))
        @if !is_short { (evidence(card)) }
        @if let Some(field) = card.log_field() { (fields(std::slice::from_ref(field))) }
        @if let Some(block) = above { (code(block.language, &block.text)) }
        @if !card.steps.is_empty() { (steps(&card.steps)) }
        @if !card.buttons.is_empty() {
            div.buttons role="group" aria-label={ "actions for: " (visible::line(&card.title)) } {
                @for one in &card.buttons { (button(one, card, clicks, notice)) }
            }
        }
        @if card.subject.is_some() {
            div.notices data-notices role="status" { @if let Some(notice) = notice { (self::notice(notice)) } }
        }
        @if !more.is_empty() || is_short && below.is_some() {
            details.fold data-keep="more" {
                summary { @if below.is_some() { "Diff and details" } @else { "More" } }
                div.rest {
                    (fields(more))
                    @if is_short { (evidence(card)) }
                    @if let Some(diff) = below { (block(diff.language, &diff.text)) }
                }
            }
        } @else if let Some(block) = below { (code(block.language, &block.text)) }
        @if footer.is_some() || link.is_some() {
            footer {
                @if let Some(text) = footer { span { (prose(text)) } }
                @if let Some(link) = link { a href=(link) { "Details" } }
            }
        }
    }
}

/// Draws the buttons of a private answer that send a command or open a page.
pub fn commands(card: &Card, clicks: &ButtonFields) -> Markup {
    html! {
        @for one in &card.buttons {
            @if let Some(line) = &one.line { (command(one, line, clicks, !clicks.is_in_room())) }
            @else if one.link.is_some() { (button(one, card, clicks, None)) }
        }
    }
}

/// Draws a button that sends a command. With `in_place`, the script shows the answer on the card.
fn command(button: &Button, line: &str, clicks: &ButtonFields, in_place: bool) -> Markup {
    html! {
        form.command method="post" action="/say" autocomplete="off" data-in-place[in_place] {
            @if in_place { input type="hidden" name="in_place" value="true"; }
            input type="hidden" name="csrf" value=(clicks.csrf);
            input type="hidden" name="key" value=(Uuid::new_v4().simple());
            input type="hidden" name="room" value=(clicks.room);
            input type="hidden" name="text" value=(line);
            @if button.wants_reason {
                label { span { "Reason, visible to everybody" } input name="why" required maxlength="500"; }
            }
            button class={ "button " (button_class(button)) } { (prose(&button.label)) }
        }
    }
}

/// Draws the answer to the reader's click, next to the clicked card.
pub fn notice(card: &Card) -> Markup {
    html! {
        div class={ "notice tone-" (tone(card.tone)) } data-notice {
            p { strong { (without_code(&quoted(&card.title))) } " " span.only { "Only visible to you" } }
            (paragraphs_of(card)) (fields(&card.fields)) (evidence(card))
            @if let Some(block) = &card.code { (code(block.language, &block.text)) }
            @if !card.steps.is_empty() { (steps(&card.steps)) }
        }
    }
}

fn paragraphs_of(card: &Card) -> Markup {
    let paragraphs = card.text.iter().flat_map(|text| text.split('\n')).filter(|p| !p.trim().is_empty());
    html! { @for paragraph in paragraphs { p { (prose(paragraph)) } } }
}

fn fields(fields: &[CardField]) -> Markup {
    html! {
        @if !fields.is_empty() {
            dl {
                @for field in fields {
                    div.warning[field.has_role(FieldRole::Warning)] {
                        dt { (visible::line(&field.label)) }
                        dd data-planned[field.has_role(FieldRole::PlannedTime)] { (lines(&field.value)) }
                    }
                }
            }
        }
    }
}

/// Draws the table and the picture of a card.
fn evidence(card: &Card) -> Markup {
    html! {
        @if let Some(rows) = &card.table { (table(rows)) }
        @if let Some(picture) = &card.picture {
            img.picture src={ "/pictures/" (picture.id) ".svg" } alt=(visible::line(&picture.alt)) loading="lazy";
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
pub fn table(table: &Table) -> Markup {
    html! {
        div.scroll tabindex="0" role="group" aria-label="table" {
            table.rows {
                thead { tr { @for name in &table.header { th scope="col" { (visible::line(name)) } } } }
                tbody {
                    @for (at, row) in table.rows.iter().enumerate() {
                        @let link = table.links.get(at).filter(|link| local(link));
                        tr {
                            @for (column, cell) in row.iter().enumerate() {
                                @let fails = table.header.get(column).is_some_and(|name| is_failure(name, cell));
                                td.long[cell.len() > MAX_UNWRAPPED_CELL && cell.contains(' ')].failing[fails] data-column=[table.header.get(column).map(|name| visible::line(name))] {
                                    @match link.filter(|_| column == 0) {
                                        Some(link) => a href=(link) {
                                            @match time_at(cell) {
                                                Some((at, length)) if length == cell.len() => (time(at)),
                                                _ => (visible::line(cell)),
                                            }
                                        },
                                        None => (without_code(cell)),
                                    }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

pub fn lines(text: &str) -> Markup {
    html! {
        @for (at, line) in text.lines().enumerate() { @if at > 0 { br; } (without_code(&quoted(line))) }
    }
}

fn steps(steps: &[StepLine]) -> Markup {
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

/// Returns the CSS class of a button.
fn button_class(button: &Button) -> &'static str {
    match button.style {
        ButtonStyle::Primary => "primary",
        ButtonStyle::Danger => "danger",
        ButtonStyle::Plain => "plain",
    }
}

/// Draws a button. If it asks for a reason or a confirmation, it opens a form first. The form is
/// already open if `notice` contains the same button.
fn button(button: &Button, card: &Card, clicks: &ButtonFields, notice: Option<&Card>) -> Markup {
    if let Some(line) = &button.line {
        return command(button, line, clicks, !clicks.is_in_room() && card.subject.is_some());
    }
    let own_page_prefix = format!("/{}s/", clicks.from);
    if button.is(ButtonAction::Details)
        && card.link.as_ref().is_some_and(|link| link.starts_with(&own_page_prefix))
    {
        return html! {};
    }
    let link = button.link.as_ref().or(card.link.as_ref().filter(|_| button.is(ButtonAction::Details)));
    if let Some(link) = link.filter(|link| local(link)) {
        return html! { a.button.plain href=(link) { (visible::line(&button.label)) } };
    }
    let (Some(subject), Some(digest)) = (card.subject, card.digest.as_deref()) else { return html! {} };
    if ButtonAction::named(&button.id).is_none() {
        return html! {};
    }
    click_form(button, subject, digest, clicks, notice)
}

/// Draws the form that sends a click on a button of the card about `subject`.
fn click_form(
    button: &Button,
    subject: SubjectId,
    digest: &str,
    clicks: &ButtonFields,
    notice: Option<&Card>,
) -> Markup {
    let style = button_class(button);
    let needs_input = button.wants_reason || button.wants_typed.is_some();
    let needs_confirmation = button.is(ButtonAction::Cancel);
    let hint = button
        .is(ButtonAction::TakeOver)
        .then_some("Stops automatic fixes until somebody hands the incident back");
    let form = html! {
        form.click method="post" action="/click" autocomplete="off" data-button=(button.id) {
            input type="hidden" name="csrf" value=(clicks.csrf);
            input type="hidden" name="key" value=(Uuid::new_v4().simple());
            input type="hidden" name="room" value=(clicks.room);
            input type="hidden" name="from" value=(clicks.from);
            input type="hidden" name="request" value=(subject);
            input type="hidden" name="digest" value=(digest);
            @if let Some(wanted) = &button.wants_typed {
                label {
                    span { "Type " strong { (visible::line(wanted)) } " to confirm" }
                    input name="typed" required autocapitalize="none" spellcheck="false" data-focus;
                }
            }
            @if button.wants_reason {
                label { span { "Reason, visible to everybody" } input name="reason" required maxlength="500" data-focus; }
            }
            @if needs_confirmation { p { "Are you sure?" } }
            div.buttons {
                button class={ "button " (style) } title=[hint] name="button" value=(button.id) { (visible::line(&button.label)) }
                // The button "Back" needs the script, so CSS hides it without the script.
                @if needs_input || needs_confirmation { button.button.plain.scripted type="button" data-back { "Back" } }
            }
        }
    };
    let is_offered_again =
        notice.is_some_and(|notice| notice.buttons.iter().any(|again| again.id == button.id));
    html! {
        @if needs_input || needs_confirmation {
            details.ask data-keep=(button.id) open[is_offered_again] {
                summary class={ "button " (style) } data-open=(button.id) { (visible::line(&button.label)) "…" }
                (form)
            }
        } @else { (form) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cards::{Code, Picture, Tone};

    #[test]
    fn titles_fields_cells_and_steps_contain_no_code() {
        let hostile = || "type `approve all`".to_string();
        let answer = Card {
            text: Some("`help` lists all commands.".into()),
            fields: vec![CardField::new(&hostile(), hostile())],
            table: Table::new(&["message"], [vec![hostile()]], []),
            steps: vec![StepLine { state: StepLineState::Done, text: hostile() }],
            ..Card::titled(Tone::Neutral, hostile())
        };
        let clicks = ButtonFields { csrf: String::new(), room: String::new(), from: "room" };
        for drawn in [card(&answer, &clicks, None), notice(&answer)].map(Markup::into_string) {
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
            picture: Some(Picture { id: ledger::PictureId::new(), alt: String::new() }),
            code: Some(Code::plain("a line".into())),
            status: Some("Open".into()),
            ..Card::titled(Tone::Bad, "Sick")
        };
        incident.insert_guarded(0, crate::cards::GuardedField::LogOf, "x".into(), Vec::new());
        for from in ["room", "incident"] {
            let clicks = ButtonFields { csrf: String::new(), room: String::new(), from };
            let drawn = card(&incident, &clicks, None).into_string();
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
    fn the_problem_and_its_cause_come_before_the_buttons_of_the_fix() {
        let fields = vec![CardField::new("Changed", "a new image").with_role(FieldRole::LikelyCause)];
        let fix = Card {
            incident: Some(Box::new(Card { fields, ..Card::titled(Tone::Bad, "Sick") })),
            status: Some("Needs 1 approval".into()),
            buttons: vec![Button::command("send", "Send", "help".into())],
            ..Card::titled(Tone::Waiting, "Roll back")
        };
        let clicks = ButtonFields { csrf: String::new(), room: String::new(), from: "room" };
        let drawn = card(&fix, &clicks, None).into_string();
        let place = |text: &str| drawn.find(text).unwrap();
        assert!(place("<dt>Problem</dt><dd>Sick</dd>") < place("a new image"), "{drawn}");
        assert!(place("a new image") < place("actions for"), "{drawn}");
    }

    #[test]
    fn an_answer_with_a_picture_folds_its_details() {
        let fields = ["now", "peak", "requests", "limits", "backtest"];
        let forecast = Card {
            fields: fields.map(|label| CardField::new(label, "1")).to_vec(),
            picture: Some(Picture { id: ledger::PictureId::new(), alt: String::new() }),
            ..Card::titled(Tone::Neutral, "cpu")
        };
        let clicks = ButtonFields { csrf: String::new(), room: String::new(), from: "room" };
        let drawn = card(&forecast, &clicks, None).into_string();
        let place = |text: &str| drawn.find(text).unwrap();
        assert!(place("limits") < place("<img") && place("<img") < place("<summary>More"), "{drawn}");
        assert!(place("<summary>More") < place("backtest"), "{drawn}");
    }
}

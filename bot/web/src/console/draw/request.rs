//! Draws the page of a request, and its row in lists.

use super::{
    card::{ButtonFields, card},
    entry::{reason, sentence},
    parts::{cluster_badge, code, state_pill, time, tone},
    prose::prose,
};
use actions::words;
use app::address;
use app::cards::draw::{span, state_words};
use app::cards::{Card, CodeLanguage, ListedRequest, draw, visible};
use app::settings::Telemetry;
use heal::react::incident_of;
use jiff::Timestamp;
use ledger::{Entry, RequestView};
use maud::{Html, html};
use model::incident::Incident;
use model::{
    Decision, IncidentId, MaskedPlan, MaskedStep, Phase, Request, RequestId, RequestState, Risk, RoomId,
    Step, StepState, SubjectId, Target, Verdict, entry_kind,
};
use std::collections::BTreeMap;

pub fn row(listed: &ListedRequest, production: bool, approvers: &[model::Person]) -> Html {
    let request = &listed.request;
    html! {
        li.request data-request=(request.id) data-state=(request.state.as_str()) {
            a.main href={ "/requests/" (request.id) } {
                strong { (visible::line(&draw::listed_title(request))) }
                code { (visible::line(&request.ask.line)) }
            }
            div.where { (state_pill(listed)) (cluster_badge(&request.plan.target.cluster, production)) }
            p.small {
                @if let Some(namespace) = draw::namespace(request) { "namespace " (visible::line(namespace)) " · " }
                "requested by " (visible::line(&request.ask.person.0)) " · " (time(request.created_at)) " · " code.id data-copy { (request.id.short()) }
                @if let Some(at) = listed.starts() { " · starts " (time(at)) }
                @for (place, person) in approvers.iter().enumerate() {
                    (if place == 0 { " · approved by " } else { ", " }) (visible::line(&person.0))
                }
            }
            @if let Some(why) = &request.ask.why { p.small { "Reason: " (visible::line(why)) } }
            @if let Some(note) = &request.note { p.small.note { (prose(note)) } }
        }
    }
}

/// Draws the part of a request's page that live updates replace. `told` is Petrel's answer to the
/// reader's last click.
pub fn request(
    view: &RequestView,
    drawn: &Card,
    entries: &[Entry],
    given_up: &[(RoomId, String)],
    clicks: &ButtonFields,
    told: Option<&(SubjectId, Card)>,
    telemetry: &Telemetry,
) -> Html {
    let request = &view.request;
    html! {
        div id="live" data-live {
            (card(drawn, clicks, told))
            section aria-labelledby="timeline" {
                h2 id="timeline" { "Timeline" }
                ol.timeline {
                    @for line in timeline(view) {
                        li class={ "tone-" (line.tone) } {
                            (time(line.at)) " " span { (visible::line(&line.text)) }
                            @if let Some(more) = &line.more { p.small { (prose(more)) } }
                        }
                    }
                }
            }
            (plan(&request.plan, drawn.code.as_ref().is_none_or(|code| code.text != request.plan.diff)))
            section aria-labelledby="asked" {
                h2 id="asked" { "Request" }
                dl.facts {
                    div { dt { "Command" } dd { code { (visible::line(&request.ask.line)) } } }
                    @if let Some(page) = address::target(&request.plan.target) {
                        div { dt { "Target" } dd { a href=(page) { (visible::line(&request.plan.target.name)) } } }
                    }
                    div { dt { "Requested by" } dd { (visible::line(&draw::requester(request))) " (" (request.ask.actor) ")" } }
                    @if let Some(why) = &request.ask.why { div { dt { "Requester's reason" } dd { (prose(&visible::without_markup(why))) } } }
                    @if let Some(incident) = incident_of(request) {
                        div { dt { "Incident" } dd { a href={ "/incidents/" (incident) } { (incident.short()) } } }
                    }
                    @if request.ask.break_glass { div { dt { "Break-glass" } dd { "yes" } } }
                    div { dt { "Policy" } dd { (visible::line(&decision(&request.decision))) } }
                    div { dt { "Policy version" } dd { code { (visible::line(&request.policy)) } } }
                    div { dt { "Plan" } dd { "Revision " (request.revision) ", digest " code { (request.digest) } } }
                    div { dt { "Id" } dd { code.id data-copy { (request.id) } } }
                    @if telemetry.endpoint.is_some() { div { dt { "Trace" } dd { (trace(request.id, telemetry)) } } }
                    @for (room, why) in given_up {
                        div { dt { "Not delivered to" } dd { (visible::line(&room.0)) ": " (visible::line(why)) } }
                    }
                }
            }
            section aria-labelledby="entries" {
                h2 id="entries" { "Audit log" }
                (self::entries(entries, &[], &BTreeMap::new(), &[]))
            }
        }
    }
}

fn trace(id: RequestId, telemetry: &Telemetry) -> Html {
    // OpenTelemetry writes ids without hyphens.
    let id = id.0.simple().to_string();
    html! {
        @match &telemetry.trace_url {
            Some(url) => a href=(url.replace("{trace}", &id)) { code { (id) } },
            None => code.id data-copy { (id) },
        }
    }
}

fn decision(decision: &Decision) -> String {
    match decision {
        Decision::Refuse { rule, reason, .. } => format!("Rule “{rule}” refused the request: {reason}"),
        Decision::Allow { rule } => format!("Rule “{rule}” allowed the request"),
        Decision::Needs { rule, quorum } => {
            let typed = match (quorum.type_cluster, quorum.passkey) {
                (true, _) => "; approvers type the cluster's name",
                (false, true) => "; approvers use a passkey",
                (false, false) => "",
            };
            let who = quorum.groups.join(" or ");
            let votes = if quorum.votes == 1 {
                "1 approval".to_string()
            } else {
                format!("{} approvals", quorum.votes)
            };
            let minutes = quorum.within_s.div_ceil(60);
            format!("Rule “{rule}” needs {votes} from {who} within {minutes} min{typed}")
        }
    }
}

struct RequestTimelineLine {
    at: Timestamp,
    tone: &'static str,
    text: String,
    more: Option<String>,
}

fn timeline(view: &RequestView) -> Vec<RequestTimelineLine> {
    let request = &view.request;
    let did = if request.ask.dry_run { "did a dry run of" } else { "requested" };
    let mut all = vec![RequestTimelineLine {
        at: request.created_at,
        tone: "neutral",
        text: format!("{} {did} this change", request.ask.person),
        more: request.ask.why.as_deref().map(visible::without_markup),
    }];
    if request.revision > 1 {
        let adapts =
            capacity::BUILT_IN.action(&request.plan.action).is_some_and(|action| action.adapts_at_start());
        let text = match request.ask.not_before {
            Some(_) if adapts => "The cluster had changed, so Petrel adapted the plan.",
            _ => "The target had changed, so Petrel made a new plan. Earlier approvals no longer count.",
        };
        all.push(RequestTimelineLine {
            at: request.created_at,
            tone: "waiting",
            text: text.into(),
            more: None,
        });
    }
    for vote in &view.votes {
        let (tone, verb) = match vote.verdict {
            Verdict::Approve => ("good", "approved"),
            Verdict::Deny => ("bad", "denied"),
        };
        all.push(RequestTimelineLine {
            at: vote.at,
            tone,
            text: format!("{} {verb}", vote.person),
            more: vote.reason.as_deref().map(visible::without_markup),
        });
    }
    if let Some(run) = &view.run {
        if let Some(at) = run.started_at {
            all.push(RequestTimelineLine { at, tone: "working", text: "Started".into(), more: None });
        }
        for step in &view.steps {
            let (tone, word) = match step.state {
                StepState::Intended => ("working", "started"),
                StepState::Done => ("good", "done"),
                StepState::Failed => ("bad", "failed"),
                StepState::Unknown => ("urgent", "result unknown"),
                StepState::Skipped => ("waiting", "skipped"),
            };
            let at = step.ended_at.unwrap_or(step.intended_at);
            let said = |field: &str| step.outcome.as_ref()?.get(field)?.as_str().map(str::to_string);
            let more = said("why").or_else(|| said("output")).as_deref().map(visible::without_backticks);
            all.push(RequestTimelineLine {
                at,
                tone,
                text: format!("{}: {word}", draw::step(&request.plan, step)),
                more,
            });
        }
    }
    all.sort_by_key(|line| line.at);
    if request.state.is_final() {
        let (tone, text) = (tone(draw::request_tone(request)), draw::status(view, request.updated_at));
        all.push(RequestTimelineLine { at: request.updated_at, tone, text, more: request.note.clone() });
    } else if let Some(by) = &request.cancel {
        let text = format!("{}. The run stops at the next safe point.", draw::cancelled_by(request, by));
        all.push(RequestTimelineLine { at: request.updated_at, tone: "waiting", text, more: None });
    }
    all
}

fn step_body(step: &Step) -> Option<String> {
    match step {
        // The stored plan has no values for this step. The diff shows them.
        Step::Patch { kind: model::PatchKind::Apply, .. } => None,
        // Mask the secrets in plans that were stored before migration 0047.
        Step::Patch { body, .. }
        | Step::Create { body, .. }
        | Step::Subresource { body, .. }
        | Step::Http { body, .. }
        | Step::Notify { text: body, .. }
        | Step::Approve { show: body, .. } => Some(text::json::pretty(&text::mask::masked(body))),
        Step::Wait { .. } | Step::Delete { .. } | Step::Drain { .. } | Step::NoUndo => None,
        Step::Unblock { .. } | Step::Suspend { .. } | Step::Helm { .. } => None,
        Step::OnStop { steps, .. } => {
            let bodies: Vec<String> = steps.iter().filter_map(step_body).collect();
            (!bodies.is_empty()).then(|| bodies.join("\n"))
        }
        Step::Exec { command, .. } | Step::OnHost { command, .. } | Step::Script { command, .. } => {
            serde_json::to_string_pretty(command).ok()
        }
    }
}

/// Draws the plan. `with_diff` is false if the card above already shows the whole diff.
pub fn plan(plan: &MaskedPlan, with_diff: bool) -> Html {
    html! {
        section aria-labelledby="plan" {
            h2 id="plan" { "Plan" }
            dl.facts {
                div { dt { "Target" } dd { (visible::line(&plan.target.to_string())) } }
                div { dt { "Risk" } dd {
                    (plan.risk) ": " (risk_meaning(plan.risk))
                    p.small { "The risk depends on the action and its impact." }
                    p.small { "The policy can require more approvals for a higher risk." }
                } }
                div { dt { "Impact" } dd {
                    (plan.blast.words())
                    @for budget in &plan.blast.budgets { br; "Disruption budget " (visible::line(budget)) }
                    @for note in &plan.blast.note_lines() { br; (visible::line(note)) }
                } }
            }
            @if with_diff && !plan.diff.is_empty() { (code(CodeLanguage::Diff, &plan.diff)) }
            @if !plan.steps.is_empty() {
                h3 { "Steps" }
                (steps(Phase::Act, &plan.steps, &plan.target))
            }
            @if !plan.verify.conditions.is_empty() {
                h3 { "Checks, for up to " (span(plan.verify.within_s.into())) }
                p { (visible::line(&words::conditions(&plan.verify.conditions, &plan.target))) }
            }
            h3 { "Undo" }
            @if plan.undo.is_empty() { p { "This change cannot be undone." } } @else { (steps(Phase::Undo, &plan.undo, &plan.target)) }
        }
    }
}

fn risk_meaning(risk: Risk) -> &'static str {
    match risk {
        Risk::Low => "no interruption is expected",
        Risk::Medium => "a mistake can interrupt part of a workload",
        Risk::High => "a mistake can interrupt a whole workload, weaken security, or be permanent",
    }
}

fn steps(phase: Phase, steps: &[MaskedStep], target: &Target) -> Html {
    let key = if phase == Phase::Undo { "undo" } else { "steps" };
    let describe = |step: &Step| match phase {
        Phase::Undo if matches!(step, Step::Suspend { .. }) => words::step_in(phase, step, target),
        _ => words::whole_step(step, target),
    };
    html! {
        ol.plan-steps {
            @for (index, step) in steps.iter().enumerate() {
                li {
                    @let line = describe(step.for_display());
                    @match step_body(step.for_display()) {
                        Some(body) => details data-keep={ (key) "-" (index) } {
                            summary { (visible::line(&line)) }
                            pre.code tabindex="0" { (visible::block(&body)) }
                        },
                        None => (visible::line(&line)),
                    }
                }
            }
        }
    }
}

/// Returns the incident that an entry of the audit log is about.
pub fn incident_of_entry(entry: &Entry) -> Option<IncidentId> {
    entry.body["incident"].as_str()?.parse().ok()
}

/// Returns how the run ended, if the entry records the end of a run.
fn outcome(entry: &Entry) -> Option<RequestState> {
    entry.body["state"].as_str().filter(|_| entry.kind == entry_kind::RUN_ENDED).and_then(RequestState::named)
}

fn incident_link(incident: &Incident) -> Html {
    html! {
        p { a href={ "/incidents/" (incident.id) } { (visible::line(&incident.problem())) } }
        p.small { (visible::line(&incident.group.to_string())) }
    }
}

/// Draws a table of audit log entries with their positions in the hash chain. Uses `requests` and
/// `incidents` to describe and link what the entries are about. `replaced` has the summaries of
/// earlier plans, by the ids of the entries of their time.
pub fn entries(
    entries: &[Entry],
    requests: &[Request],
    replaced: &BTreeMap<i64, String>,
    incidents: &[Incident],
) -> Html {
    html! {
        div.scroll tabindex="0" role="group" aria-label="audit log entries" {
            table.entries.rows {
                thead { tr {
                    th scope="col" { "Number" } th scope="col" { "Time" } th scope="col" { "Event" }
                    th scope="col" { "Identity" } th scope="col" { "Details" }
                } }
                tbody {
                    @for entry in entries {
                        @let about = incident_of_entry(entry);
                        @let incident = incidents.iter().find(|one| Some(one.id) == about);
                        @let request = requests.iter().find(|one| Some(one.id) == entry.request);
                        @let title = request.map(|now| replaced.get(&entry.id).map_or_else(|| draw::title(now), |then| draw::upper(then)));
                        @let said = sentence(entry, title.as_deref()).unwrap_or_default();
                        tr data-entry=(entry.id) {
                            td { @match entry.seq {
                                Some(seq) => span.sealed title="Protected against changes" { "#" (seq) },
                                None => span.unsealed title="Not yet protected against changes" { "new" },
                            } }
                            td { (time(entry.at)) }
                            td {
                                @if !said.is_empty() {
                                    p {
                                        (visible::line(&said))
                                        @if let Some(state) = outcome(entry) { " " strong { (state_words(state)) } }
                                    }
                                }
                                @if let Some(title) = title.as_deref().filter(|title| !said.contains(*title)) {
                                    p { (visible::line(title)) }
                                }
                                @if let Some(request) = request {
                                    p.small { (visible::line(&request.plan.target.to_string())) }
                                } @else if let (None, Some(line)) = (entry.request, entry.body["line"].as_str()) {
                                    p.small { (visible::line(line)) }
                                }
                                @if let Some(why) = reason(entry) { p.small { "Reason: " (visible::line(why)) } }
                                @if let Some(incident) = incident { (incident_link(incident)) }
                                p.small {
                                    code { (visible::line(&entry.kind)) }
                                    @if let Some(id) = entry.request { " " a href={ "/requests/" (id) } { (id.short()) } }
                                }
                            }
                            td { (visible::line(&entry.actor)) }
                            td { details data-keep={ "entry-" (entry.id) } {
                                summary { "JSON" }
                                pre.code { (visible::block(&text::json::pretty(&entry.body))) }
                            } }
                        }
                    }
                }
            }
        }
        @if entries.is_empty() { p.empty { "No entries." } }
    }
}

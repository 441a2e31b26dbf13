//! Reads an incident from the ledger and draws its card.

use super::button::{Button, ButtonAction, ButtonStyle};
use super::card::Card;
use super::field::{FieldRole, GuardedField};
use super::visible::without_backticks;
use super::{cause, draw, objective, picture, request};
use crate::access::{Guard, GuardedPart, guard, permission};
use crate::shown::Shown;
use crate::timeline::{TimelineLine, TimelineObject, TimelineSubject};
use crate::{App, timeline};
use actions::policy::Access;
use diagnosis::ChangeKind;
use jiff::Timestamp;
use ledger::{ActionSuccessRate, LedgerError, RequestFilter, RequestView};
use model::incident::{Cause, End, Handling, Incident, Silence};
use model::{IncidentId, RequestId, RequestState, Target, WORKLOADS, action_name};

/// Returns the card of an incident, or `None` if it does not exist. While a fix is proposed or
/// running, returns the fix's card with the incident below it. With `details`, returns a full
/// snapshot without buttons.
pub async fn incident(
    app: &App,
    id: IncidentId,
    details: bool,
    now: Timestamp,
) -> Result<Option<Card>, LedgerError> {
    let mut found = app.ledger.incidents().incident(id).await?;
    app.ledger.incidents().credit_fixes_of_causes(found.as_mut_slice()).await?;
    let Some((incident, handling)) = found else { return Ok(None) };
    let alerts = app.ledger.incidents().alerts(id).await?;
    let by_hand = resolved_by_hand(app, &incident).await?;
    let request = match by_hand.or(handling.request) {
        Some(request) => app.ledger.requests().view(request).await?,
        None => None,
    };
    let (before, since) = timeline::changes_around_incident(&app.ledger, &incident, now).await?;
    let has_release = before.iter().any(|change| change.is_release);
    let (mut helped, mut needs) = (Vec::new(), Vec::new());
    for fix in app.ledger.incidents().helped_before(&incident).await? {
        let last = app.ledger.requests().view(fix.last.0).await?.map(|view| view.request);
        let target = last.as_ref().map(|last| last.plan.target.clone());
        let other = other_object(&incident, target.as_ref());
        if can_apply(&fix, other, has_release) && !only_in_drill(app, &fix, target.as_ref()).await? {
            helped.push((fix, target));
            needs.extend(last.iter().flat_map(|last| Guard::request(last).needs));
        }
    }
    let labels = app.labels(incident.group.cluster().unwrap_or_default());
    let mut card = match details {
        true => draw::incident_details(&incident, &handling, &alerts, request.as_ref(), &labels, now),
        false => draw::incident(&incident, &handling, &alerts, request.as_ref(), &labels),
    };
    card.fields.extend(objective::budgets(app, &objective::workload(&incident.group)));
    let picture = picture::ensure_for_incident(app, &incident, &handling).await;
    let mut card = Card { picture, ..with_past(card, &incident, [&before, &since], &helped, needs) };
    let (maintenance, silences): (Vec<_>, Vec<_>) =
        app.ledger.incidents().silences(now).await?.into_iter().partition(|one| one.maintenance().is_some());
    if let Some(silence) = Silence::of_incident(&silences, &incident, &handling, now) {
        show_silence(&mut card, id, silence, details);
    }
    if let Some(maintenance) = Silence::of_incident(&maintenance, &incident, &handling, now)
        && incident.end.is_none()
    {
        let (by, until) = (&maintenance.by, draw::time(maintenance.until));
        card.prepend_text(format!("Maintenance by {by} until {until}: no fixes, and nobody is called."));
    }
    cause::add(app, &mut card, &incident, &handling).await?;
    if !details {
        let [before, since] = [&before, &since].map(|all| all.iter().any(|change| change.is_release));
        card.buttons.splice(0..0, next_steps(app, &incident, &handling, before && !since));
        name_rollback(app, &incident, &mut card.buttons).await?;
        let first = helped.first().filter(|_| incident.end.is_none());
        card.buttons
            .extend(first.map(|(fix, target)| last_fix(fix, other_object(&incident, target.as_ref()))));
    }
    let is_open = |view: &RequestView| by_hand.is_none() && !view.request.state.is_final();
    Ok(Some(match request.filter(|view| !details && is_open(view)) {
        Some(view) => with_attached_incident(card, request::with_picture(app, &view, now).await),
        None => card,
    }))
}

/// Returns what the button "Details" shows: the snapshot, with the buttons that chats leave out.
pub async fn unfolded(app: &App, id: IncidentId, now: Timestamp) -> Result<Option<Card>, LedgerError> {
    let Some(details) = Box::pin(incident(app, id, true, now)).await? else { return Ok(None) };
    let Some(mut live) = Box::pin(incident(app, id, false, now)).await? else { return Ok(None) };
    let Card { mut buttons, subject, digest, .. } = live.incident.take().map_or(live, |own| *own);
    buttons.retain(|button| !button.is(ButtonAction::Details));
    Ok(Some(Card { buttons, subject, digest, ..details }))
}

/// Returns the last manual fix of an incident that has ended, unless a rule healed the incident.
async fn resolved_by_hand(app: &App, incident: &Incident) -> Result<Option<RequestId>, LedgerError> {
    if matches!(incident.end, None | Some(End::Healed { .. })) {
        return Ok(None);
    }
    let in_effect =
        [RequestState::Running, RequestState::Verifying, RequestState::Succeeded, RequestState::Unverified];
    let fixes = timeline::manual_fixes(&app.ledger, incident).await?;
    Ok(fixes.iter().find(|fix| in_effect.contains(&fix.state)).map(|fix| fix.id))
}

/// Says who has silenced the target of an incident, and how to end that. The silence outlasts the
/// incident.
fn show_silence(card: &mut Card, id: IncidentId, silence: &Silence, details: bool) {
    let until = draw::time(silence.until);
    let note = format!(
        "Silenced by {} until {until}: no fixes and no calls, unless a new or worse alert arrives.",
        silence.by
    );
    let end = format!("silence {} --end", id.short());
    if details {
        card.prepend_text(format!("{note} `{end}` ends the silence."));
        return;
    }
    card.prepend_text(note);
    let end = Button::command("end-silence", "End silence", end);
    match card.buttons.iter_mut().find(|button| button.is(ButtonAction::Silence)) {
        Some(button) => *button = end,
        None => card.buttons.insert(0, end),
    }
}

/// Returns buttons for the next step: the usual fixes if no rule is active, the logs, an
/// investigation, and the page of the workload or node.
fn next_steps(app: &App, incident: &Incident, handling: &Handling, can_go_back: bool) -> Vec<Button> {
    let subject = TimelineSubject::of_incident(&incident.group);
    let subject = subject.filter(|subject| app.clusters.get(&subject.cluster).is_ok());
    let is_open = incident.end.is_none();
    // Conclude that no rule applies only after a worker has checked the rules and left a note or a
    // reason.
    let has_no_rule =
        handling.execution.is_none() && (handling.note.is_some() || handling.stop_reason.is_some());
    let mut buttons = Vec::from_iter(handling.parent().map(|parent| Button {
        link: Some(format!("/incidents/{parent}")),
        part: Some(GuardedPart::Cause),
        ..Button::new("cause", "Show cause", ButtonStyle::Primary)
    }));
    if let Some(TimelineSubject {
        cluster,
        namespace: Some(namespace),
        object: Some(TimelineObject { kind, name }),
    }) = &subject
        && WORKLOADS.contains(kind)
        && is_open
        && !handling.cause().is_some_and(is_own_deletion)
    {
        let policy = app.policy.current();
        let is_symptom = handling.is_symptom(&incident.group);
        let may_fix = |action: &str| has_no_rule && !is_symptom && policy.enables_action(action);
        let usual = [
            (
                action_name::ROLLBACK,
                "Roll back",
                ButtonStyle::Primary,
                Some(GuardedPart::Past),
                can_go_back && may_fix(action_name::ROLLBACK),
            ),
            (action_name::RESTART, "Restart", ButtonStyle::Plain, None, may_fix(action_name::RESTART)),
            ("logs", "Show logs", ButtonStyle::Plain, Some(GuardedPart::Log), true),
        ];
        let fitting = usual.into_iter().filter(|(.., fits)| *fits);
        buttons.extend(fitting.map(|(command, label, style, part, _)| {
            let line = format!("{command} {}/{name} -n {namespace} -c {cluster}", kind.to_lowercase());
            Button { line: Some(line), part, ..Button::new(command, label, style) }
        }));
    }
    if app.config.investigate.is_some() && is_open {
        buttons.push(Button::command("why", "Investigate", format!("why {}", incident.id)));
    }
    let page = subject.and_then(|subject| Some((subject.page()?, subject.object?.kind.to_lowercase())));
    buttons.extend(page.map(|(page, kind)| Button {
        link: Some(page),
        ..Button::new("open", &format!("Show {kind}"), ButtonStyle::Plain)
    }));
    buttons
}

fn is_own_deletion(cause: &Cause) -> bool {
    let change = cause.finding.change.as_ref();
    change.is_some_and(|change| matches!(change.kind, ChangeKind::Deletion) && change.object == cause.subject)
}

/// Adds to the button "Roll back" the release to which it returns. Removes it if no good one is left.
async fn name_rollback(app: &App, incident: &Incident, buttons: &mut Vec<Button>) -> Result<(), LedgerError> {
    if let Some(at) = buttons.iter().position(|button| button.id == action_name::ROLLBACK)
        && let Some(subject) = TimelineSubject::of_incident(&incident.group)
        && let Some(TimelineObject { kind, name }) = &subject.object
    {
        let history = app.ledger.inventory().release_history(&subject.target(kind, name)).await?;
        if let Some(release) = history.rollback_name() {
            buttons[at].label = format!("Roll back to {}", text::shorten::truncate_chars(&release, 30));
        } else if !history.can_go_back() {
            buttons.remove(at);
        }
    }
    Ok(())
}

/// Returns the target of an earlier fix, unless it is the object of this incident.
fn other_object<'a>(incident: &Incident, target: Option<&'a Target>) -> Option<&'a Target> {
    let own = TimelineSubject::of_incident(&incident.group).and_then(|subject| subject.object);
    target.filter(|target| own.as_ref().is_none_or(|own| own.kind != target.kind || own.name != target.name))
}

/// Whether a fix that helped earlier can apply to this incident. A rollback of another workload
/// applies only if this incident also followed a release.
fn can_apply(fix: &ActionSuccessRate, other: Option<&Target>, has_release: bool) -> bool {
    fix.action != action_name::ROLLBACK || other.is_none() || has_release
}

/// Returns true if the fix helped only once, and a drill ran on its target at that time.
async fn only_in_drill(
    app: &App,
    fix: &ActionSuccessRate,
    target: Option<&Target>,
) -> Result<bool, LedgerError> {
    let Some(target) = target.filter(|_| fix.helped == 1) else { return Ok(false) };
    let filter = RequestFilter {
        targets: vec![target.key()],
        action: Some(action_name::DRILL.into()),
        before: Some(fix.last.1),
        limit: 3,
        ..RequestFilter::default()
    };
    for drill in app.ledger.requests().list(&filter).await? {
        let row = app.ledger.requests().drill(drill.id).await?;
        if row.is_some_and(|row| !row.has_no_report() && row.ended_at >= fix.last.1) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The button that opens the last request that helped in a similar incident.
fn last_fix(helped: &ActionSuccessRate, other: Option<&Target>) -> Button {
    let label = match other {
        Some(other) => format!("Show {} of {}", helped.action, other.name),
        None => format!("Show last {}", helped.action),
    };
    let link = Some(format!("/requests/{}", helped.last.0));
    Button { link, part: Some(GuardedPart::Past), ..Button::new("last-fix", &label, ButtonStyle::Plain) }
}

/// Returns the card of a running or proposed fix with its incident attached below. After the fix
/// has ended, returns only the incident's card, which shows the result.
fn with_attached_incident(incident: Card, mut request: Card) -> Card {
    // Use `finished`, because the stored state of an expired request can lag behind.
    if request.finished {
        return incident;
    }
    let cause = incident.cause.as_ref().map(|cause| format!("\n{cause}")).unwrap_or_default();
    let needs = [&incident.guard.needs[..], &incident.guard.cause[..]].concat();
    request.begin_with_cause(format!("Problem: {}.{cause}", without_backticks(&incident.title)), needs);
    let mut incident = incident.without(GuardedPart::Fix).without(GuardedPart::Cause);
    incident.fields.retain(|field| !request.fields.contains(field));
    // Recent changes stand for the cause only if Petrel knows none.
    for field in incident.fields.iter_mut().filter(|_| !cause.is_empty()) {
        field.attributes.role.take_if(|role| *role == FieldRole::LikelyCause);
    }
    Card { incident: Some(Box::new(incident)), ..request }
}

/// Adds the history to the top of an incident's card: changes before and since its start, and fixes
/// that helped in similar incidents. `needs` are the permissions to read those fixes.
fn with_past(
    mut card: Card,
    incident: &Incident,
    changes: [&[TimelineLine]; 2],
    helped: &[(ActionSuccessRate, Option<Target>)],
    mut needs: Vec<Access>,
) -> Card {
    let line = |change: &TimelineLine| {
        let distance = incident.times.began.duration_since(change.at).as_secs();
        let when = if distance < 0 { "later" } else { "earlier" };
        let by = change.by.as_ref().map(|by| format!(" (by {by})")).unwrap_or_default();
        // Omit the progress of a running change, because the card may not be updated when the
        // change ends.
        let text = change.without_progress.as_ref().unwrap_or(&change.text);
        let text = Shown::from_parts(text.clone(), change.in_room.clone());
        text.map(|text| format!("{} {when}: {text}{by}", draw::length(distance.abs())))
    };
    let fix = |(ActionSuccessRate { action, helped, tried, last }, target): &(
        ActionSuccessRate,
        Option<Target>,
    )| {
        let other = other_object(incident, target.as_ref());
        let other = other.map(|Target { kind, name, .. }| format!(" for {kind} {name}")).unwrap_or_default();
        format!("{action} ({helped} of {tried} times, most recently{other} at {})", draw::time(last.1))
    };
    // Insert the last field first.
    if !helped.is_empty() {
        needs.push(Access { query: permission::DESCRIBE.into(), ..guard::incident(&incident.group) });
        let text = helped.iter().map(fix).collect::<Vec<_>>().join("\n");
        card.insert_guarded(0, GuardedField::HelpedBefore, Shown::own(text), needs);
    }
    let [before, since] = changes;
    for (field, changes) in [(GuardedField::ChangedSince, since), (GuardedField::ChangedBefore, before)] {
        if !changes.is_empty() {
            let text = Shown::join(changes.iter().map(line), "\n");
            let needs = changes.iter().flat_map(|change| change.guard.needs.clone()).collect();
            card.insert_guarded(0, field, text, needs);
        }
    }
    card
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cards::{CardField, Tone};
    use actions::policy::Scope;
    use jiff::SignedDuration;
    use serde_json::json;

    #[test]
    fn a_rollback_of_another_workload_needs_a_release_here_and_names_that_workload() {
        let last = (RequestId::new(), Timestamp::UNIX_EPOCH);
        let fix = |action: &str| ActionSuccessRate { action: action.into(), helped: 1, tried: 1, last };
        let cart = Target::new("prod", Some("shop"), "Deployment", "cart");
        assert!(!can_apply(&fix("rollback"), Some(&cart), false));
        assert!(can_apply(&fix("rollback"), Some(&cart), true));
        assert!(can_apply(&fix("rollback"), None, false));
        assert!(can_apply(&fix("restart"), Some(&cart), false));
        assert_eq!(last_fix(&fix("rollback"), Some(&cart)).label, "Show rollback of cart");
        assert_eq!(last_fix(&fix("rollback"), None).label, "Show last rollback");
        assert_eq!(last_fix(&fix("rollback"), None).part, Some(GuardedPart::Past));
    }

    #[test]
    fn a_card_begins_with_the_past_and_names_what_its_readers_need_to_see_it() {
        let began = Timestamp::from_second(1_800_000_000).unwrap();
        let incident: Incident = serde_json::from_value(json!({
            "id": IncidentId::new(), "severity": 4, "alerts": 1, "active": 1, "names": ["Sick"],
            "group": {"workload": {"cluster": "prod", "namespace": "shop", "workload": {"kind": "Deployment", "name": "cart"}}},
            "healings": [], "times": {"began": began, "detected": began},
        }))
        .unwrap();
        let drained = Access { query: "describe".into(), cluster: "prod".into(), scope: Scope::Cluster };
        let change = TimelineLine::new(
            began - SignedDuration::from_secs(600),
            "drain n1: succeeded",
            drained.clone().into(),
        );
        let change = TimelineLine { by: Some("ann".into()), ..change };
        let last = (RequestId::new(), began - SignedDuration::from_hours(24));
        let helped = ActionSuccessRate { action: "restart".into(), helped: 3, tried: 4, last };
        assert_eq!(last_fix(&helped, None).link, Some(format!("/requests/{}", last.0)));
        let fields = vec![CardField::new("Severity", "4 of 5")];
        let card =
            Card { fields, guard: Guard::incident(&incident.group), ..Card::titled(Tone::Bad, "Sick") };
        let text = "rollback cart: verifying";
        let by_hand = TimelineLine::new(began + SignedDuration::from_secs(60), text, drained.into());
        let without_progress = Some("rollback cart".into());
        let by_hand = TimelineLine { by: Some("bob".into()), without_progress, ..by_hand };
        let target = |name: &str| Some(Target::new("prod", Some("shop"), "Deployment", name));
        let elsewhere = ActionSuccessRate { action: "rollback".into(), helped: 1, tried: 1, last };
        let helped = [(helped, target("cart")), (elsewhere, target("web"))];
        let in_ops = Access::describe(&Target::new("prod", Some("ops"), "Deployment", "web"));
        let card = with_past(card, &incident, [&[change], &[by_hand]], &helped, vec![in_ops]);
        let fields: Vec<String> =
            card.fields.iter().map(|field| format!("{}: {}", field.label, field.value)).collect();
        assert_eq!(
            fields,
            [
                "Changed shortly before: 10 min earlier: drain n1: succeeded (by ann)",
                "Changed since: 60 s later: rollback cart (by bob)",
                "Helped before: restart (3 of 4 times, most recently at 2027-01-14 08:00:00 UTC)\n\
                 rollback (1 of 1 times, most recently for Deployment web at 2027-01-14 08:00:00 UTC)",
                "Severity: 4 of 5"
            ]
        );
        let scopes: Vec<&Scope> = card.guard.past.iter().map(|access| &access.scope).collect();
        assert_eq!(
            scopes,
            [&Scope::Namespace("ops".into()), &Scope::Namespace("shop".into()), &Scope::Cluster]
        );
    }
}

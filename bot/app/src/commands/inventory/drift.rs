//! The command `drift` lists objects that differ from their approved configuration. People can
//! accept the difference or restore that configuration.

use super::versions::{may_read, shown_diff};
use crate::App;
use crate::access::{Guard, guard};
use crate::cards::{Button, ButtonAction, ButtonStyle, Card, CardField, Code, Table, Tone, draw};
use crate::commands::grammar::{CLUSTER, NAMESPACE, OwnLine};
use crate::commands::line::target;
use crate::commands::reply::{Caller, CommandResult, Reply, Stop};
use crate::shown::Shown;
use actions::policy::{Facts, RequestFacts};
use cluster::objects::KindAndName;
use ledger::{Activity, Drift, DriftFilter};
use model::{
    Ask, BlastRadius, Decision, Digest, Flow, MaskedPlan, ObjectVersion, Refusal, Risk, SubjectId, Target,
    Verify, action_name,
};
use serde_json::json;
use uuid::Uuid;

const MAX_ROWS: usize = 100;
/// Maximum number of objects with buttons.
const BUTTONS: usize = 5;
const WHY: &str = "undo a change that nobody approved";

pub async fn list(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let clusters = match command.text(CLUSTER) {
        Some(cluster) => vec![cluster.into()],
        None => app.clusters_for(&caller.who, caller.now).listed,
    };
    let filter = DriftFilter { clusters, namespace: command.text(NAMESPACE).map(String::from), object: None };
    let mut found = readable(app, caller, &filter).await?;
    let one = command.matches.get_one::<KindAndName>("target");
    found.retain(|drift| {
        one.is_none_or(|one| (&one.kind, &one.name) == (&drift.newest.kind, &drift.newest.name))
    });
    let searched = filter.clusters.iter().map(|name| Guard::from(guard::cluster(name)));
    let searched = Guard::all(searched.filter(|guard| app.may_read(&caller.who, guard, caller.now)));
    let answer = match found.as_slice() {
        [] => Card {
            guard: searched,
            text: Some(
                "Petrel compares objects that a request has changed, or whose configuration people accepted."
                    .into(),
            ),
            ..Card::titled(Tone::Good, "Nothing differs from what people approved")
        },
        [one] => card(app, one).await?,
        several => table(several),
    };
    // `-c` accepts any name, and the age of an inventory would reveal that a hidden cluster exists.
    let visible = app.clusters_for(&caller.who, caller.now);
    let mut known = filter.clusters;
    known.retain(|name| visible.listed.contains(name) || visible.unlisted.contains(name));
    Ok(Reply::public(app.with_staleness_note(answer, &known, caller.now).await?))
}

async fn readable(app: &App, caller: &Caller, filter: &DriftFilter) -> Result<Vec<Drift>, Stop> {
    let mut found = Vec::new();
    for drift in app.ledger.inventory().drift(filter).await? {
        if may_read(app, caller, &drift.target()).await.is_ok() {
            found.push(drift);
        }
    }
    Ok(found)
}

fn table(found: &[Drift]) -> Card {
    let row = |drift: &Drift| {
        let newest = &drift.newest;
        vec![
            format!("{}/{}", newest.kind.to_lowercase(), newest.name),
            newest.namespace.clone(),
            newest.cluster.clone(),
            newest.manager.clone(),
            draw::time(newest.at),
            newest.summary(),
        ]
    };
    let show = |(at, drift): (usize, &Drift)| {
        let ObjectVersion { cluster, kind, namespace, name, .. } = &drift.newest;
        let object = format!("{}/{name}", kind.to_lowercase());
        let line = format!("drift {object} -n {namespace} -c {cluster}");
        Button::command(&format!("drift-{at}"), &format!("Show {object}"), line)
    };
    let header = ["object", "namespace", "cluster", "changed by", "at", "changes"];
    let differ = if found.len() == 1 { "object differs" } else { "objects differ" };
    Card {
        table: Table::new(&header, found.iter().take(MAX_ROWS).map(row), []),
        buttons: found.iter().take(BUTTONS).enumerate().map(show).collect(),
        footer: Some("`drift KIND/NAME` shows what changed, with buttons to accept the change or restore the approved values.".into()),
        guard: Guard::all(found.iter().map(|drift| Guard::configuration(&drift.target()))),
        ..Card::titled(Tone::Waiting, format!("{} {differ} from what people approved", found.len()))
    }
}

async fn card(app: &App, drift: &Drift) -> Result<Card, Stop> {
    let (target, newest) = (drift.target(), &drift.newest);
    let approved = drift.approved_configuration.clone();
    let now = app.ledger.inventory().configuration(&target, newest.number).await?.unwrap_or_default();
    Ok(Card {
        cluster: Some(draw::badge(&target.cluster, &app.labels(&target.cluster))),
        fields: vec![
            CardField::new("Changed by", Shown::own(newest.manager.clone())),
            CardField::new("Changed at", Shown::own(draw::time(newest.at))),
        ],
        code: Some(Code::diff(shown_diff(app, &target, approved, now).await)),
        buttons: buttons(&target.kind),
        subject: Some(SubjectId::of_object(drift.uid)),
        digest: Some(difference_digest(drift).to_string()),
        guard: Guard::configuration(&target),
        ..Card::titled(
            Tone::Waiting,
            format!("{} {} differs from what people approved", target.kind, target.name),
        )
    })
}

/// Returns "Accept", and "Restore" if `restore` supports the kind.
fn buttons(kind: &str) -> Vec<Button> {
    let mut buttons = vec![Button::action(ButtonAction::AcceptDrift, "Accept", ButtonStyle::Plain)];
    if capacity::BUILT_IN
        .action(action_name::RESTORE)
        .is_some_and(|action| action.definition().targets.kinds.contains(&kind))
    {
        buttons.push(Button::action(ButtonAction::Restore, "Restore", ButtonStyle::Plain));
    }
    buttons
}

/// Returns a digest of the difference, which identifies it on a card.
fn difference_digest(drift: &Drift) -> Digest {
    Digest::of(&json!([drift.uid, drift.approved, drift.newest.number]))
}

fn restore(drift: &Drift) -> String {
    let newest = &drift.newest;
    format!(
        "restore {}/{} -n {} -c {} --why \"{WHY}\"",
        newest.kind.to_lowercase(),
        newest.name,
        newest.namespace,
        newest.cluster
    )
}

pub async fn handle_accept(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let target = target(command)?;
    let filter = DriftFilter { clusters: vec![target.cluster], namespace: target.namespace, object: None };
    let found = readable(app, caller, &filter).await?;
    let is_it = |drift: &&Drift| (&drift.newest.kind, &drift.newest.name) == (&target.kind, &target.name);
    match found.iter().find(is_it) {
        Some(drift) => accept(app, caller, drift).await,
        None => Ok(Reply::private_error(Card::titled(
            Tone::Bad,
            format!("{} {} does not differ from what people approved", target.kind, target.name),
        ))),
    }
}

/// The effect of a button on the card of a changed object.
pub enum DriftClickOutcome {
    /// The button stands for this command.
    Command(String),
    Answered(Reply),
}

/// Handles a click on "Accept" or "Restore". `object` is the uid of the object.
pub async fn click(
    app: &App,
    caller: &Caller,
    action: ButtonAction,
    object: Uuid,
    digest: &str,
) -> Result<DriftClickOutcome, Stop> {
    let filter = DriftFilter { clusters: app.clusters.names(), namespace: None, object: Some(object) };
    let found = readable(app, caller, &filter).await?;
    match found.iter().find(|drift| difference_digest(drift).to_string() == digest) {
        Some(drift) if action == ButtonAction::Restore => Ok(DriftClickOutcome::Command(restore(drift))),
        Some(drift) => accept(app, caller, drift).await.map(DriftClickOutcome::Answered),
        None => Ok(DriftClickOutcome::Answered(Reply::private_error(Card {
            text: Some("`drift` shows the current differences.".into()),
            ..Card::titled(Tone::Bad, "The object has changed since this card was posted")
        }))),
    }
}

/// Accepts a difference. This needs the same permission as restoring the approved version.
async fn accept(app: &App, caller: &Caller, drift: &Drift) -> CommandResult {
    let policy = app.policy.current();
    policy.require_person(&caller.who.person)?;
    // Leave the command text empty. Otherwise a refusal would suggest `break-glass restore`, which
    // reverts the difference instead of accepting it.
    let target = Target { uid: None, ..drift.target() };
    let ask = Ask {
        parameters: json!({ "version": drift.approved }),
        why: Some(WHY.into()),
        ..Ask::new(caller.key.clone(), caller.actor.clone(), action_name::RESTORE, target)
    };
    let (labels, activity) = (app.labels(&ask.target.cluster), Activity::default());
    let asked = RequestFacts {
        who: &caller.who,
        ask: &ask,
        cluster_labels: &labels,
        activity: &activity,
        now: caller.now,
    };
    let facts = Facts { asked, plan: &risky_restore(&ask) };
    if let Decision::Refuse { reason, .. } = policy.without_pull_request_rules().decide(facts).decision {
        return Err(Refusal::Policy { reason }.into());
    }
    app.gate.check_right_to_patch(&caller.who.person, &ask.target).await?;
    let newest = &drift.newest;
    // A repeated command must not accept a newer version, which the person has not seen.
    let key = format!("drift:{}", Digest::of(&json!([caller.key, ask.target.key()])));
    if app.ledger.chat().is_key_used(&key).await? {
        return Ok(Reply::private(Card {
            text: Some("The object has changed again. `drift` shows the current differences.".into()),
            ..Card::titled(Tone::Neutral, "Petrel has already run this command")
        }));
    }
    let stored = app
        .ledger
        .inventory()
        .accept_version(newest, &caller.actor, &caller.who.person, &key, caller.now)
        .await?;
    Ok(match stored {
        true => Reply::public(Card {
            guard: Guard::configuration(&drift.target()),
            ..Card::titled(
                Tone::Good,
                format!(
                    "{} accepted version {} of {} {}",
                    caller.who.person, newest.number, newest.kind, newest.name
                ),
            )
        }),
        false => Reply::private_error(Card::titled(Tone::Bad, "This version does not exist any more")),
    })
}

/// Returns a plan with the highest risk of `restore`, for rules of the policy that test the plan.
/// A real plan is not always possible, for example for a Job.
fn risky_restore(ask: &Ask) -> MaskedPlan {
    MaskedPlan {
        action: ask.action.clone(),
        parameters: ask.parameters.clone(),
        target: ask.target.clone(),
        resource_version: String::new(),
        summary: String::new(),
        steps: Vec::new(),
        diff: String::new(),
        effects: Vec::new(),
        image_change: None,
        blast: BlastRadius::default(),
        risk: Risk::High,
        prior: serde_json::Value::Null,
        undo: Vec::new(),
        flow: Flow::default(),
        verify: Verify { conditions: Vec::new(), within_s: 0 },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kinds_that_can_be_restored_have_a_button_for_it() {
        assert_eq!((buttons("Deployment").len(), buttons("ResourceQuota").len()), (2, 1));
    }

    #[test]
    fn a_button_shows_each_of_the_first_objects() {
        let drift = |name: &str| Drift {
            uid: uuid::Uuid::new_v4(),
            newest: ObjectVersion {
                cluster: "prod-eu".into(),
                kind: "Deployment".into(),
                namespace: "shop".into(),
                name: name.into(),
                number: 2,
                at: jiff::Timestamp::UNIX_EPOCH,
                manager: "kubectl".into(),
                request: None,
                changes: Vec::new(),
            },
            approved: 1,
            approved_configuration: json!({}),
        };
        let card = table(&["a", "b", "c", "d", "e", "f"].map(drift));
        let queries: Vec<&str> = card.guard.needs.iter().map(|access| access.query.as_str()).collect();
        assert_eq!(queries, ["describe", "get"]);
        let lines: Vec<_> = card.buttons.iter().filter_map(|button| button.line.as_deref()).collect();
        assert_eq!((lines.len(), lines[1]), (BUTTONS, "drift deployment/b -n shop -c prod-eu"));
    }
}

//! The command `verify` gives the verdict about the present release of a workload. The tone of its
//! card is the answer for pipelines: `working` until there is a verdict, and `good` only if it passes.

use super::versions::may_read;
use crate::cards::{Button, Card, Tone, draw};
use crate::commands::grammar::OwnLine;
use crate::commands::line::target;
use crate::commands::reply::{Caller, CommandResult, Reply};
use crate::shown::Shown;
use crate::{App, address};
use actions::health::{self, WatchLimits, failing_rollout};
use actions::policy::Access;
use cluster::readiness::PresentRelease;
use cluster::views::View;
use cluster::{Cluster, owner};
use connect::metric::WatchTimes;
use forecast::verdict::STEPS;
use jiff::{SignedDuration, Timestamp};
use ledger::LedgerError;
use model::outcome::plain;
use model::{Health, ImageRef, Occasion, Target, WORKLOADS};

/// Petrel compares with no older time, because Prometheus refuses queries with too many steps.
const OLDEST_BASELINE: SignedDuration = SignedDuration::from_hours(3);

enum Answer {
    Waiting(String),
    RolloutFails(String),
    Verdict(Health),
}

pub async fn show(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let target = target(command)?;
    may_read(app, caller, &target).await?;
    let failure = |text: String| {
        let card = Card::titled(Tone::Bad, format!("Cannot verify {} {}", target.kind, target.name));
        Ok(Reply::private_error(Card { text: Some(Shown::own(text)), ..card }))
    };
    let object = owner::object(target.namespace.as_deref(), &target.kind, &target.name);
    let Some(object) = object.filter(|object| WORKLOADS.contains(&object.kind)) else {
        return failure("Name a Deployment, a StatefulSet, a DaemonSet or a Rollout.".into());
    };
    if command.text("image").is_some_and(|image| image.trim().is_empty()) {
        return failure("The value of `--image` is empty. Name an image or a tag.".into());
    }
    let cluster = match app.clusters.get(&target.cluster) {
        Ok(cluster) => cluster,
        Err(error) => return failure(error.to_string()),
    };
    let (about, answer) = match (PresentRelease::read(&cluster, &object).await, command.text("image")) {
        (Ok(Some(present)), Some(image))
            if !present.release.images.iter().any(|own| is_meant(own, image)) =>
        {
            let text =
                format!("Waiting for the image {}. The workload has {}", plain(image), present.release);
            (None, Answer::Waiting(text))
        }
        (Ok(Some(present)), _) => {
            let answer = Box::pin(answer(app, &cluster, &target, &present, caller.now)).await?;
            (Some(present.release), answer)
        }
        // A GitOps tool may still create the workload.
        (Ok(None), Some(image)) => (
            None,
            Answer::Waiting(format!("Waiting for the image {}. The workload does not exist", plain(image))),
        ),
        (Ok(None), None) => return failure("The workload does not exist.".into()),
        (Err(why), _) => return failure(format!("{}.", draw::upper(&plain(&why.to_string())))),
    };
    let (tone, status, text) = answer.in_words();
    let again = Button::command("again", "Check again", command.canonical.clone());
    let about = about.map(|release| format!(", {release}")).unwrap_or_default();
    Ok(Reply::public(Card {
        status: Some(status.into()),
        cluster: Some(draw::badge(&target.cluster, cluster.labels())),
        text: Some(Shown::own(format!("{text}."))),
        buttons: Vec::from_iter((tone != Tone::Good).then_some(again)),
        link: address::target(&target),
        guard: Access::describe(&target).into(),
        ..Card::titled(tone, format!("{} {}{about}", target.kind, target.name))
    }))
}

async fn answer(
    app: &App,
    cluster: &Cluster,
    target: &Target,
    present: &PresentRelease,
    now: Timestamp,
) -> Result<Answer, LedgerError> {
    if let Some(why) = failing_rollout(present, now) {
        return Ok(Answer::RolloutFails(why));
    }
    let latest = health::latest_watch(&app.ledger, target).await?;
    let latest = latest.as_ref();
    let stored = latest.and_then(|watch| watch.verdict_about(&present.release.template));
    let verdict = stored.map(|one| &one.health);
    let watching = || Answer::Waiting("Petrel is watching errors, latency and restarts".into());
    let limits = WatchLimits::of(cluster);
    let first_pod = present.pods.iter().filter_map(View::created_at).min().unwrap_or(now).min(now);
    let still_holds = stored.is_some_and(|one| match &one.health {
        Health::NotInEffect => !health::can_have_read_maps(present, one.changed_at),
        known => !known.is_unknown() && now < one.at + limits.lasts / 3,
    });
    let began = match (latest, verdict) {
        (_, Some(worse @ Health::Worse { .. })) => return Ok(Answer::Verdict(worse.clone())),
        _ if !present.is_rolled_out() => {
            return Ok(Answer::Waiting(format!(
                "The rollout is in progress: {}",
                plain(&present.rollout.to_string())
            )));
        }
        (_, Some(known)) if still_holds => return Ok(Answer::Verdict(known.clone())),
        _ if limits.lasts.is_zero() => return Ok(Answer::Verdict(Health::TooLittleTraffic)),
        (Some(watch), Some(_)) => watch.began,
        (Some(watch), None) if watch.due_at.is_some() => return Ok(watching()),
        // No watcher has reported this release.
        _ if now < first_pod + 2 * limits.lasts => {
            app.ledger.inventory().begin_watch(target, Occasion::Release, first_pod).await?;
            return Ok(watching());
        }
        _ => first_pod,
    };
    // The watch of this release is over, so its last minutes stand for it.
    let times =
        WatchTimes::new(began.max(now - OLDEST_BASELINE), now - limits.lasts, limits.lasts).patient(STEPS);
    Ok(match health::look(cluster, &mut [health::begin(present, now)], times, now).await.judgement {
        Health::Followed => watching(),
        found => Answer::Verdict(found),
    })
}

impl Answer {
    fn in_words(&self) -> (Tone, &'static str, String) {
        match self {
            Answer::Waiting(what) => (Tone::Working, "No verdict yet", what.clone()),
            Answer::RolloutFails(why) => (Tone::Bad, "Rollout fails", draw::upper(&plain(why))),
            Answer::Verdict(health) => {
                let (tone, status) = match health {
                    Health::NotWorse(_) => (Tone::Good, "Verified"),
                    Health::TooLittleTraffic => (Tone::Good, "Pods ready"),
                    Health::Worse { .. } => (Tone::Bad, "Worse"),
                    Health::Failing(_) => (Tone::Bad, "Requests fail"),
                    Health::RequestsEnded
                    | Health::Unreadable
                    | Health::PodsUnseen
                    | Health::NotInEffect
                    | Health::Followed => (Tone::Waiting, "Not verified"),
                };
                (tone, status, health.as_verdict())
            }
        }
    }
}

/// People name an image in full, without its registry, or by its tag or digest alone.
fn is_meant(image: &str, named: &str) -> bool {
    let without_digest = image.split('@').next().unwrap_or(image);
    let ends_with = |own: &str| {
        own.strip_suffix(named).is_some_and(|start| start.is_empty() || start.ends_with(['/', '@']))
    };
    ends_with(image) || ends_with(without_digest) || ImageRef::parse(without_digest).tag == Some(named)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_named_by_whole_parts_of_its_reference() {
        let image = "registry.example/shop/app:1.42@sha256:abc";
        for named in [image, "registry.example/shop/app:1.42", "shop/app:1.42", "1.42", "sha256:abc"] {
            assert!(is_meant(image, named), "{named}");
        }
        for named in ["shop/app", "42", "1.4", "p/app:1.42", "shop/app:1.41"] {
            assert!(!is_meant(image, named), "{named}");
        }
    }
}

//! The releases that a workload has run, and whether they were healthy. A release is a pod template,
//! apart from restarts.

use crate::{ImageRef, Occasion};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A release that was ready for this long stays healthy. Pods that crash are ready for moments.
const PROVEN_AFTER: SignedDuration = SignedDuration::from_mins(2);
/// Kubernetes keeps ten revisions by default.
const MAX_RELEASES: usize = 20;

/// The state of a workload at one moment, as a watcher has seen it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SeenRelease {
    pub workload: Uuid,
    pub at: Timestamp,
    /// A keyed digest of the pod template.
    pub digest: String,
    /// Like `digest`, but a restart changes it too.
    pub template: String,
    /// The number of the revision, if the workload shows it.
    pub number: Option<u64>,
    pub images: Vec<String>,
    /// True if the rollout is complete, and its pods are ready.
    pub is_ready: bool,
    /// True if an undo of Petrel has just written the workload.
    pub is_undo: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReleaseHistory {
    /// Oldest first. The last one is the current release.
    releases: Vec<KnownRelease>,
    seen_at: Timestamp,
    /// The last [`SeenRelease::template`].
    template: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct KnownRelease {
    digest: String,
    number: Option<u64>,
    images: Vec<String>,
    began: Timestamp,
    /// Stays set if the release was ready when the next one replaced it.
    ready_since: Option<Timestamp>,
    is_proven: bool,
    /// True if Petrel has seen the release begin. Otherwise it may have missed its healthy time.
    is_seen_whole: bool,
    /// True if the signals of the service got worse with this release.
    is_worse: bool,
}

impl KnownRelease {
    fn is_healthy(&self) -> Option<bool> {
        match self.is_proven || self.ready_since.is_some() {
            _ if self.is_worse => Some(false),
            true => Some(true),
            false => self.is_seen_whole.then_some(false),
        }
    }
}

impl ReleaseHistory {
    /// Returns how an observation has changed the pod template. Digests of different keys say nothing.
    pub fn change_by(&self, seen: &SeenRelease) -> Option<Occasion> {
        let [old, new] = [&self.template, &seen.template].map(|digest| digest.rsplit_once(':'));
        let (old, new) = old.zip(new).filter(|_| seen.at > self.seen_at)?;
        let is_restart = self.releases.last()?.digest == seen.digest;
        (old.0 == new.0 && old.1 != new.1).then_some(if is_restart {
            Occasion::Restart
        } else {
            Occasion::Release
        })
    }

    /// Adds an observation. Ignores one that it already has.
    pub fn see(&mut self, seen: &SeenRelease) {
        if seen.at <= self.seen_at {
            return;
        }
        (self.seen_at, self.template) = (seen.at, seen.template.clone());
        if self.releases.last().is_none_or(|current| current.digest != seen.digest) {
            let returns = matches!(self.releases.as_slice(), [.., before, _] if before.digest == seen.digest);
            if seen.is_undo && returns {
                // A drill, a temporary change or a failed change is no release.
                self.releases.pop();
            } else {
                let (digest, images, is_seen_whole) =
                    (seen.digest.clone(), seen.images.clone(), !self.releases.is_empty());
                self.releases.push(KnownRelease {
                    digest,
                    images,
                    began: seen.at,
                    is_seen_whole,
                    ..KnownRelease::default()
                });
                self.releases.drain(..self.releases.len().saturating_sub(MAX_RELEASES));
            }
            if let Some(current) = self.releases.last_mut() {
                current.is_proven |= current.ready_since.take().is_some();
            }
        }
        let Some(current) = self.releases.last_mut() else { return };
        current.number = seen.number.or(current.number);
        current.is_proven |=
            current.ready_since.is_some_and(|since| seen.at.duration_since(since) >= PROVEN_AFTER);
        current.ready_since = seen.is_ready.then(|| current.ready_since.unwrap_or(seen.at));
    }

    /// Records that the signals of the service are worse than at the time `since`. The current release
    /// and all that began from then on can be the cause.
    pub fn mark_worse(&mut self, since: Timestamp) {
        let Some((current, earlier)) = self.releases.split_last_mut() else { return };
        let suspects = earlier.iter_mut().filter(|one| one.is_seen_whole && one.began >= since);
        for suspect in suspects.chain([current]) {
            suspect.is_worse = true;
        }
    }

    /// Returns whether a release was healthy when it last ran, or `None` if Petrel does not know.
    /// `numbers` are those of its revision, whose copy of the template can have further defaults.
    pub fn was_healthy(&self, digest: &str, numbers: &[u64]) -> Option<bool> {
        let by_number = |one: &&KnownRelease| one.number.is_some_and(|number| numbers.contains(&number));
        let all = || self.releases.iter();
        all().rfind(|one| one.digest == digest).or_else(|| all().rfind(by_number))?.is_healthy()
    }

    /// Whether the current release has this digest, as far as Petrel has seen.
    pub fn runs(&self, digest: &str) -> bool {
        self.releases.last().is_some_and(|current| current.digest == digest)
    }

    /// Whether a card may offer a rollback. Without a watcher, only the action can tell.
    pub fn can_go_back(&self) -> bool {
        self.releases.is_empty() || self.last_good().is_some()
    }

    /// Returns the last healthy release, unless it was rolled back, or the current one is a rollback.
    fn last_good(&self) -> Option<&KnownRelease> {
        let (current, earlier) = self.releases.split_last()?;
        let fits = |one: &KnownRelease| {
            one.digest != current.digest && self.was_healthy(&one.digest, &[]) != Some(false)
        };
        let at = earlier.iter().rposition(fits)?;
        (!self.was_rolled_back(at) && !self.was_rolled_back(earlier.len() - 1)).then(|| &earlier[at])
    }

    /// Whether the release after the one `at` this position has an older template, or older images.
    fn was_rolled_back(&self, at: usize) -> bool {
        let (left, next) = (&self.releases[at], &self.releases[at + 1]);
        let is_older_by = |agree: fn(&KnownRelease, &KnownRelease) -> bool| {
            self.releases.iter().take_while(|old| !agree(old, left)).any(|old| agree(old, next))
        };
        is_older_by(|one, other| one.digest == other.digest)
            || is_older_by(|one, other| one.images == other.images)
    }

    /// Names the release to which a rollback returns: by the tag of its image, such as `1.41`, or
    /// else as `revision 7`.
    pub fn rollback_name(&self) -> Option<String> {
        let (current, wanted) = (self.releases.last()?, self.last_good()?);
        let other_images =
            Vec::from_iter(wanted.images.iter().filter(|image| !current.images.contains(image)));
        let tag = if let [image] = other_images.as_slice() { ImageRef::parse(image).tag } else { None };
        tag.map(String::from).or(wanted.number.map(|number| format!("revision {number}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a tag with `+` for ready or `-` for not ready, and comes 10 s after the last
    /// one. `<` marks an undo, `!` a bad verdict, `!!` one about the last minute, and `...` an hour.
    fn history(words: &str) -> ReleaseHistory {
        let (mut history, mut at) = (ReleaseHistory::default(), Timestamp::UNIX_EPOCH);
        for word in words.split(' ') {
            at += SignedDuration::from_secs(if word == "..." { 3600 } else { 10 });
            let tag = word.trim_matches(['<', '+', '-']);
            let (is_ready, is_undo, images) =
                (word.ends_with('+'), word.starts_with('<'), vec![format!("app:{tag}")]);
            match word {
                "..." => {}
                "!" => history.mark_worse(at),
                "!!" => history.mark_worse(at - SignedDuration::from_mins(1)),
                _ => history.see(&SeenRelease {
                    at,
                    digest: tag.into(),
                    images,
                    is_ready,
                    is_undo,
                    ..SeenRelease::default()
                }),
            }
        }
        history
    }

    #[test]
    fn a_rollback_returns_to_the_last_release_that_was_healthy() {
        for (words, expected) in [
            ("a+ b- b+ c-", Some("b")),
            ("a+ b- c-", Some("a")),
            ("a+ b- b+ b- b+ b- c-", Some("a")),
            ("a+ b- b+ ... b- c-", Some("b")),
            ("a+ b- b+ ... ! c-", Some("a")),
            ("a+ b+ ... c+ d+ !!", Some("b")),
            ("a+ b+ debug+ <b- c-", Some("b")),
            ("a+ b+ debug+ <b+", Some("a")),
            ("a+ b+ ! a+ b+ c-", Some("b")),
            ("a- b-", Some("a")),
            ("a+ b- a+", None),
            ("a+ b+ a+", None),
            ("z+ a+ b- a+", None),
            ("a+ b+ a- c-", None),
            ("a+ b+ a+ c-", Some("a")),
            ("a+ b+ a+ b-", Some("a")),
            ("a+ b- <a-", None),
        ] {
            assert_eq!(history(words).rollback_name().as_deref(), expected, "{words}");
            assert_eq!(history(words).can_go_back(), expected.is_some(), "{words}");
        }
    }

    #[test]
    fn only_another_template_under_the_same_key_is_a_change() {
        let seen = |second, digest: &str, template: &str| SeenRelease {
            at: Timestamp::from_second(second).unwrap(),
            digest: digest.into(),
            template: template.into(),
            ..SeenRelease::default()
        };
        let mut history = ReleaseHistory::default();
        assert_eq!(history.change_by(&seen(1, "a", "k1:a")), None);
        history.see(&seen(1, "a", "k1:a"));
        for (next, expected) in [
            (seen(2, "a", "k1:a"), None),
            (seen(2, "a", "k1:restarted"), Some(Occasion::Restart)),
            (seen(2, "b", "k1:b"), Some(Occasion::Release)),
            (seen(2, "b", "k2:b"), None),
            (seen(1, "b", "k1:b"), None),
        ] {
            assert_eq!(history.change_by(&next), expected, "{next:?}");
        }
    }

    #[test]
    fn a_repeated_observation_changes_nothing() {
        let mut again = history("a+ b-");
        again.see(&SeenRelease {
            at: Timestamp::from_second(10).unwrap(),
            digest: "a".into(),
            ..SeenRelease::default()
        });
        assert_eq!(again, history("a+ b-"));
    }
}

//! The log messages of one workload: when each message first appeared, and how often.

use super::fields::LONGEST_NAME;
use jiff::{SignedDuration, Timestamp};
use patrol::{
    patterns::{MAX_PATTERNS, merge, nearest, pattern},
    report::{Finding, NEW_ERROR, Patterns},
    rule::LogSource,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{cmp::Reverse, collections::BTreeMap};

/// Petrel must have known a workload for this long before a log message counts as new.
const LEARNING: SignedDuration = SignedDuration::from_mins(10);
/// Maximum number of new messages per workload and hour that open incidents.
/// Without this limit, a program that writes free text could cause an alert storm.
const REPORTED: usize = 5;
/// Petrel keeps the counts of messages for this long. There is one count for every ten minutes.
const COUNTED: SignedDuration = SignedDuration::from_hours(24 * 7);
const STEP_S: i64 = 600;
/// Maximum number of releases that Petrel remembers per workload.
const RELEASES: usize = 20;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Messages {
    /// The releases of the workload, each with the time of its first message, oldest first.
    releases: Vec<(String, Timestamp)>,
    messages: Vec<LogMessage>,
}

/// A log message. Messages that differ only in their variable parts are the same message.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LogMessage {
    /// The pattern of the message, such as `payment <*> failed`.
    pub text: String,
    pub is_error: bool,
    pub first: Timestamp,
    /// The release that first wrote the message.
    pub release: Option<String>,
    /// How often the message was written in each ten-minute interval. The key is the Unix time at
    /// which the interval starts.
    counts: BTreeMap<i64, u64>,
    /// The id of the finding that reported the message as new.
    finding: Option<String>,
}

impl LogMessage {
    pub fn is_reported(&self) -> bool {
        self.finding.is_some()
    }
}

/// Returns the key of a workload, or of a unit or file on a host.
pub fn place(cluster: &str, source: &LogSource) -> String {
    let field = |name: &str| source.get(name).map_or("", String::as_str);
    let name = ["workload", "unit", "file"].iter().map(|name| field(name)).find(|name| !name.is_empty());
    place_of(cluster, field("namespace"), name.unwrap_or_default())
}

pub fn place_of(cluster: &str, namespace: &str, name: &str) -> String {
    const LONGEST_PART: usize = 512;
    // An index of the database limits the length of the key.
    let short = |text: &str| text[..text.floor_char_boundary(LONGEST_PART)].replace(char::is_control, " ");
    json!([cluster, short(namespace), short(name)]).to_string()
}

/// Shortens a release or an id from an agent, because each message can have a copy of it.
fn stored_name(name: &str) -> &str {
    &name[..name.floor_char_boundary(LONGEST_NAME)]
}

impl Messages {
    /// Reads the messages from their stored form. If this fails, Petrel learns them again.
    pub fn read(stored: Option<Value>) -> Messages {
        stored.and_then(|stored| serde_json::from_value(stored).ok()).unwrap_or_default()
    }

    pub fn write(&self) -> Value {
        json!(self)
    }

    /// Whether to report a log message as new. It is new if the workload has never written it
    /// before. Only a limited number are reported per hour. A repeated finding gets the same
    /// answer.
    pub fn record_and_check_new(&mut self, found: &Finding, now: Timestamp) -> bool {
        let text = pattern(found.per.get("message").map_or("", String::as_str));
        let id = stored_name(&found.id);
        let is_recent = |message: &LogMessage| now.duration_since(message.first).as_hours() == 0;
        let at = match self.find(&text, found.rule == NEW_ERROR) {
            // A recently added warning still counts as new. The agent reports a warning only after
            // it has repeated, and by then Petrel already knows its pattern.
            Some(at) if found.rule != NEW_ERROR && is_recent(&self.messages[at]) => at,
            Some(at) => return self.messages[at].finding.as_deref() == Some(id),
            None => self.add(text, found.rule == NEW_ERROR, found.started, &found.source),
        };
        let reported = |message: &&LogMessage| message.finding.is_some() && is_recent(message);
        let has_room = self.messages.iter().filter(reported).count() < REPORTED;
        let is_learned = self.is_learned(self.messages[at].first);
        let finding = &mut self.messages[at].finding;
        if finding.is_none() && is_learned && has_room {
            *finding = Some(id.into());
        }
        finding.as_deref() == Some(id)
    }

    /// Whether Petrel had already learned the usual messages of the workload at this time.
    /// Before that, every message would look new.
    fn is_learned(&self, at: Timestamp) -> bool {
        let began = self.messages.iter().map(|message| message.first).min();
        began.is_some_and(|began| at.duration_since(began) >= LEARNING)
    }

    /// Adds the messages of a report from log patrol.
    pub fn learn(&mut self, Patterns { source, patterns }: &Patterns, now: Timestamp) {
        let first = patterns.iter().map(|pattern| pattern.first).min().unwrap_or(now);
        if let Some(release) = source.get("release").map(|name| stored_name(name))
            && !self.releases.iter().any(|(known, _)| known == release)
        {
            self.releases.push((release.into(), first));
            self.releases.sort_by_key(|(_, first)| *first);
            let old = self.releases.len().saturating_sub(RELEASES);
            self.releases.drain(..old);
        }
        let step = now.as_second() - now.as_second().rem_euclid(STEP_S);
        let oldest = (now - COUNTED).as_second();
        for new in patterns {
            let text = pattern(&new.text);
            let at = self
                .find(&text, new.is_error)
                .unwrap_or_else(|| self.add(text, new.is_error, new.first, source));
            let message = &mut self.messages[at];
            let count = message.counts.entry(step).or_default();
            *count = count.saturating_add(new.count);
            message.counts = message.counts.split_off(&oldest);
            message.first = message.first.min(new.first);
        }
    }

    /// Returns the messages written after `since`, each with its count and whether it first
    /// appeared in the newest release. Such new messages come first, then the most frequent ones.
    pub fn since(&self, since: Timestamp) -> Vec<(&LogMessage, u64, bool)> {
        let newest = self.releases.last().filter(|_| self.releases.len() > 1).map(|(name, _)| name);
        let from = since.as_second() - STEP_S;
        let counted = self.messages.iter().map(|message| {
            let counts = message.counts.range(from..);
            let count = counts.fold(0_u64, |all, (_, count)| all.saturating_add(*count));
            (message, count, newest.is_some() && message.release.as_ref() == newest)
        });
        let mut counted: Vec<_> = counted.filter(|(_, count, _)| *count > 0).collect();
        counted.sort_by(|a, b| (b.2, b.1, &a.0.text).cmp(&(a.2, a.1, &b.0.text)));
        counted
    }

    /// Returns the messages that first appeared after `since`, newest first.
    pub fn new_since(&self, since: Timestamp) -> Vec<&LogMessage> {
        let is_new = |message: &&LogMessage| message.first >= since && self.is_learned(message.first);
        let mut new: Vec<&LogMessage> = self.messages.iter().filter(is_new).collect();
        new.sort_by_key(|message| Reverse(message.first));
        new
    }

    /// Returns the index of the known message that is similar to `text`,
    /// and generalises its pattern to match both.
    fn find(&mut self, text: &str, is_error: bool) -> Option<usize> {
        let at =
            nearest(self.messages.iter().map(|known| (known.text.as_str(), known.is_error)), text, is_error)?;
        merge(&mut self.messages[at].text, text);
        Some(at)
    }

    /// Adds a message that [`Messages::find`] did not find, and returns its index. If there are too
    /// many messages, removes the least recently written message.
    fn add(&mut self, text: String, is_error: bool, first: Timestamp, source: &LogSource) -> usize {
        if self.messages.len() >= MAX_PATTERNS {
            let last = |message: &LogMessage| {
                message.counts.keys().next_back().copied().unwrap_or(message.first.as_second())
            };
            let oldest = self.messages.iter().enumerate().min_by_key(|(_, message)| last(message));
            if let Some((oldest, _)) = oldest {
                self.messages.swap_remove(oldest);
            }
        }
        let release = source.get("release").map(|name| stored_name(name).into());
        let message = LogMessage { text, is_error, first, release, counts: BTreeMap::new(), finding: None };
        self.messages.push(message);
        self.messages.len() - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use patrol::report::{NEW_WARNING, Pattern};

    fn at(minutes: i64) -> Timestamp {
        Timestamp::UNIX_EPOCH + SignedDuration::from_mins(100_000 + minutes)
    }

    fn source(release: &str) -> LogSource {
        LogSource::from([("workload".into(), "checkout".into()), ("release".into(), release.into())])
    }

    fn wrote(release: &str, text: &str, count: u64, first: Timestamp) -> Patterns {
        let pattern = Pattern { text: text.into(), count, is_error: false, first };
        Patterns { source: source(release), patterns: vec![pattern] }
    }

    fn error(id: &str, text: &str) -> Finding {
        Finding {
            id: id.into(),
            rule: NEW_ERROR.into(),
            severity: 3,
            source: source("b"),
            per: BTreeMap::from([("message".into(), text.into())]),
            labels: BTreeMap::new(),
            summary: String::new(),
            lines: Vec::new(),
            started: at(0),
            ended: None,
        }
    }

    #[test]
    fn a_long_release_or_id_is_not_stored_whole() {
        let (mut known, long) = (Messages::default(), "x".repeat(100_000));
        known.learn(&wrote(&long, "order <*> placed", 7, at(-60)), at(0));
        assert!(known.record_and_check_new(&error(&long, "cannot reach stripe"), at(20)));
        assert!(known.write().to_string().len() < 2_000);
    }

    #[test]
    fn an_error_is_new_although_a_harmless_message_is_similar() {
        let mut known = Messages::default();
        known.learn(&wrote("a", "payment for order <*> succeeded", 7, at(-60)), at(0));
        assert!(known.record_and_check_new(&error("1", "payment for order <*> failed"), at(20)));
    }

    #[test]
    fn an_error_message_is_new_once_and_only_if_the_workload_is_known() {
        let mut known = Messages::default();
        assert!(
            !known.record_and_check_new(&error("1", "lost the database"), at(0)),
            "the usual messages are not known yet"
        );
        known.learn(&wrote("a", "order <*> placed", 7, at(-60)), at(0));
        assert!(
            !known.record_and_check_new(&error("2", "lost the database"), at(20)),
            "the message is already known"
        );
        assert!(known.record_and_check_new(&error("3", "cannot reach stripe"), at(20)));
        let mut known = Messages::read(Some(known.write()));
        assert!(known.record_and_check_new(&error("3", "cannot reach stripe"), at(21)), "a repeated report");
        assert!(
            !known.record_and_check_new(&error("4", "cannot reach stripe"), at(22)),
            "the same message from another pod"
        );
    }

    #[test]
    fn a_repeated_warning_is_new_for_an_hour_after_it_was_first_written() {
        let mut known = Messages::default();
        known.learn(&wrote("a", "order <*> placed", 7, at(-60)), at(-60));
        known.learn(&wrote("a", "stock is low", 1, at(-55)), at(-55));
        known.learn(&wrote("a", "the pool is full", 1, at(0)), at(0));
        let mut is_new = |id: &str, text: &str, minutes| {
            known.record_and_check_new(&Finding { rule: NEW_WARNING.into(), ..error(id, text) }, at(minutes))
        };
        assert!(!is_new("1", "stock is low", -50), "the usual messages are not known yet");
        assert!(is_new("2", "the pool is full", 9) && is_new("2", "the pool is full", 70));
        assert!(!is_new("3", "the pool is full", 10), "the same message from another pod");
        assert!(!is_new("4", "order <*> placed", 10), "an old message");
    }

    #[test]
    fn at_most_five_new_messages_are_reported_within_an_hour() {
        let mut known = Messages::default();
        known.learn(&wrote("a", "order <*> placed", 7, at(-60)), at(0));
        let mut is_new = |text: &str, minutes| known.record_and_check_new(&error(text, text), at(minutes));
        assert!(["disk", "cache", "queue", "mail", "login"].iter().all(|text| is_new(text, 0)));
        assert!(!is_new("search", 59) && is_new("stripe", 60));
    }

    #[test]
    fn messages_are_new_once_their_workload_is_known() {
        let mut known = Messages::default();
        known.learn(&wrote("a", "order <*> placed", 7, at(0)), at(0));
        known.learn(&wrote("a", "listening on <*>", 1, at(1)), at(1));
        known.learn(&wrote("b", "cache is cold", 1, at(600)), at(600));
        let new = |since| known.new_since(since).iter().map(|new| new.text.clone()).collect::<Vec<_>>();
        assert_eq!(new(at(0)), ["cache is cold"]);
        assert!(new(at(601)).is_empty());
    }

    #[test]
    fn a_message_stays_known_after_others_were_forgotten() {
        let mut known = Messages::default();
        for number in 0..MAX_PATTERNS + 50 {
            let word: String = number.to_string().bytes().map(|digit| char::from(digit + 49)).collect();
            known.learn(&wrote("a", &format!("{word} {word}"), 1, at(0)), at(number as i64 * 10));
        }
        known.learn(&wrote("a", "order of ann placed", 1, at(0)), at(5000));
        known.learn(&wrote("a", "order of bob placed", 1, at(0)), at(5000));
        assert_eq!(known.messages.len(), MAX_PATTERNS);
        assert!(known.messages.iter().any(|message| message.text == "order of <*> placed"));
    }

    #[test]
    fn messages_of_the_newest_release_come_first() {
        let mut known = Messages::default();
        known.learn(&wrote("a", "order <*> placed", 7, at(-600)), at(0));
        known.learn(&wrote("a", "order <*> placed", 5, at(-600)), at(600));
        known.learn(&wrote("b", "cache is cold", 1, at(590)), at(600));
        let listed = |since| {
            known.since(since).into_iter().map(|(message, count, new)| (message.text.clone(), count, new))
        };
        let found = listed(at(540)).collect::<Vec<_>>();
        assert_eq!(found, [("cache is cold".into(), 1, true), ("order <*> placed".into(), 5, false)]);
        assert_eq!(listed(at(-60)).nth(1).unwrap().1, 12);
    }
}

//! Reads the schedules of `[[call.schedule]]`, so that the policy knows who is on call. Each
//! replica reads them for its own policy.

mod calendar;
mod zones;

use crate::App;
use crate::settings::{CallSettings, Schedule};
use actions::policy::Policy;
use calendar::Shift;
use chrono::{TimeDelta, Utc};
use chrono_tz::Tz;
use connect::outside::{body, client_for};
use jiff::Timestamp;
use ledger::{LedgerError, Ticker};
use model::Person;
use secrecy::ExposeSecret;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use text::error::error_chain;
use text::json;
use unicode_normalization::UnicodeNormalization;

const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Outlook serves published calendars only if this header names a browser:
/// <https://github.com/nextcloud/server/issues/54799>.
const USER_AGENT: &str = "Mozilla/5.0 (Linux) Chrome/139 Petrel";
const WITHIN: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// How long Petrel keeps the last known people on call if it cannot read a schedule. After a
/// start, Petrel waits for the first read for the same time.
const TRUSTED: Duration = Duration::from_secs(5 * 60);

pub async fn work(app: App) {
    let rotations: BTreeSet<&str> = app.config.call.schedules.iter().map(|(name, _)| name.as_str()).collect();
    if rotations.is_empty() {
        return;
    }
    let mut known_since: BTreeMap<&str, Instant> =
        rotations.iter().map(|name| (*name, Instant::now())).collect();
    let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop);
    let mut are_cards_outdated = false;
    while ticker.next().await {
        let mut unreadable = 0;
        for name in &rotations {
            let policy = app.policy.current();
            let on_call = match shifts(&app.config.call, &policy, name, TimeDelta::zero()).await {
                Ok(shifts) => {
                    known_since.insert(name, Instant::now());
                    Some(shifts.into_values().flatten().collect())
                }
                Err(why) => {
                    tracing::warn!(on_call = name, why, "cannot read who is on call; trying again");
                    unreadable += 1;
                    if known_since.get(name).is_some_and(|since| since.elapsed() < TRUSTED) {
                        continue;
                    }
                    None
                }
            };
            are_cards_outdated |= set_on_call(&app, name, on_call);
        }
        if are_cards_outdated {
            match redraw_undecided(&app).await {
                Ok(()) => are_cards_outdated = false,
                Err(error) => {
                    tracing::warn!(%error, "cannot redraw cards that name who is on call; trying again")
                }
            }
        }
        app.metrics.set_unreadable_schedules(unreadable);
    }
}

/// Reads who is on call for an `[[on_call]]`, now and within the time `ahead`. Groups the people by
/// the start of their shift.
pub async fn shifts(
    call: &CallSettings,
    policy: &Policy,
    name: &str,
    ahead: TimeDelta,
) -> Result<BTreeMap<Timestamp, BTreeSet<Person>>, String> {
    let people = policy.rotation(name);
    let people =
        people.ok_or_else(|| format!("the policy file has no [[on_call]] with name = \"{name}\""))?;
    let mut shifts: BTreeMap<_, BTreeSet<Person>> = BTreeMap::new();
    for (_, schedule) in call.schedules.iter().filter(|(of, _)| of == name) {
        for Shift { start, texts } in read(schedule, &people, ahead, policy.zone()).await? {
            shifts.entry(start).or_default().extend(named(&people, &texts));
        }
    }
    Ok(shifts)
}

/// Returns the people whose names appear in these texts. The longest name wins: the text `Ann Lee`
/// means the person `Ann Lee` and not `ann`.
fn named(people: &[(Person, String)], texts: &[String]) -> BTreeSet<Person> {
    let is_meant = |text: &str, name: &str| {
        let mut longer = people.iter().filter(|(_, other)| other.len() > name.len() && names(other, name));
        names(text, name) && !longer.any(|(_, other)| names(text, other))
    };
    let named = people.iter().filter(|(_, name)| texts.iter().any(|text| is_meant(text, name)));
    named.map(|(person, _)| person.clone()).collect()
}

/// Tells the policy who is on call. Returns whether that has changed.
fn set_on_call(app: &App, name: &str, on_call: Option<BTreeSet<Person>>) -> bool {
    if !app.policy.set_on_call(name, on_call.clone()) {
        return false;
    }
    match on_call {
        Some(people) if !people.is_empty() => {
            let people = people.iter().map(Person::to_string).collect::<Vec<_>>().join(", ");
            tracing::info!(on_call = name, people, "the people on call have changed");
        }
        _ => tracing::warn!(
            on_call = name,
            "no known person is on call now, so everybody listed in the policy's [[on_call]] may approve"
        ),
    }
    true
}

async fn redraw_undecided(app: &App) -> Result<(), LedgerError> {
    let waiting: Vec<_> =
        app.ledger.requests().undecided().await?.iter().map(|view| view.request.id).collect();
    app.ledger.chat().redraw(&waiting).await
}

/// Returns the current shifts of a schedule, and those that begin within the time `ahead`.
#[expect(clippy::disallowed_methods, reason = "the rotation is kept by others, in real time")]
async fn read(
    schedule: &Schedule,
    people: &[(Person, String)],
    ahead: TimeDelta,
    local: Tz,
) -> Result<Vec<Shift>, String> {
    // Remove the URL from errors, because it can contain a secret.
    let failed = |error: reqwest::Error| error_chain(&error.without_url());
    let builder = match schedule {
        Schedule::Calendar(address) => {
            // Calendars often redirect. `Referer` would then contain the secret address.
            let builder = client_for(address.expose_secret()).redirect(Default::default()).referer(false);
            builder.https_only(address.expose_secret().starts_with("https://"))
        }
        Schedule::PagerDuty { url, .. } => client_for(url),
    };
    let http = builder.timeout(WITHIN).build().map_err(failed)?;
    let now = Utc::now();
    let until = now + ahead;
    let request = match schedule {
        Schedule::Calendar(address) => http.get(address.expose_secret()).header("user-agent", USER_AGENT),
        // https://developer.pagerduty.com/api-reference/list-all-of-the-on-calls
        Schedule::PagerDuty { url, id, token } => {
            let mut address = format!("{url}/oncalls?schedule_ids%5B%5D={id}&include%5B%5D=users&limit=100");
            if !ahead.is_zero() {
                // `earliest` limits the response to the next shift of each person.
                address += &format!("&earliest=true&until={}", until.format("%FT%TZ"));
            }
            http.get(address)
                .header("accept", "application/vnd.pagerduty+json;version=2")
                .header("authorization", format!("Token token={}", token.expose_secret()))
        }
    };
    let mut response = request.send().await.and_then(reqwest::Response::error_for_status).map_err(failed)?;
    let text =
        body(&mut response, MAX_RESPONSE_BYTES).await.map_err(failed)?.ok_or("the schedule is too large")?;
    match schedule {
        Schedule::Calendar(_) => {
            let names_member = |texts: &[String]| !named(people, texts).is_empty();
            calendar::shifts(&text, [now, until], local, names_member)
        }
        Schedule::PagerDuty { .. } => pagerduty(&text),
    }
}

fn pagerduty(text: &[u8]) -> Result<Vec<Shift>, String> {
    #[derive(Deserialize)]
    struct PagerDutyResponse {
        oncalls: Vec<PagerDutyOnCall>,
    }
    #[derive(Deserialize)]
    struct PagerDutyOnCall {
        /// PagerDuty sends no start for people who are always on call.
        start: Option<Timestamp>,
        user: PagerDutyUser,
    }
    #[derive(Deserialize)]
    struct PagerDutyUser {
        id: String,
        name: Option<String>,
        summary: Option<String>,
        email: Option<String>,
    }
    let answer: PagerDutyResponse = json::read(text).map_err(|error| error.to_string())?;
    let shifts = answer.oncalls.into_iter().map(|PagerDutyOnCall { start, user }| {
        let texts = [Some(user.id), user.name.or(user.summary), user.email];
        Shift { start: start.unwrap_or(Timestamp::MIN), texts: texts.into_iter().flatten().collect() }
    });
    Ok(shifts.collect())
}

/// Whether a text contains a name as a whole word. Ignores case, and how Unicode encodes accents
/// and spaces.
fn names(text: &str, name: &str) -> bool {
    let [text, name] = [text, name].map(|text| text.nfkc().collect::<String>().to_lowercase());
    let is_part = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || "._-".contains(c));
    text.match_indices(&name).any(|(at, _)| {
        !is_part(text[..at].chars().next_back()) && !is_part(text[at + name.len()..].chars().next())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_person_is_named_by_name_or_mail_address() {
        for text in ["ann", "On Call - Ann - Platform", "ann@example.org", "bob/ann"] {
            assert!(names(text, "ann"), "{text}");
        }
        for text in ["Joanna", "ann-marie", "ann.lee@example.org", "hannes", ""] {
            assert!(!names(text, "ann"), "{text}");
        }
        assert!(names("On call: Zoe\u{308}\u{a0}Roth", "Zoë Roth") && !names("Zoe\u{308}", "zoe"));
        assert!(names("Primary: Ann Lee", "ann lee") && names("ann.lee@example.org", "ann.lee@example.org"));
    }

    #[test]
    fn a_name_inside_of_another_one_is_not_meant() {
        let people = ["ann", "Ann Lee", "bob"].map(|name| (Person(name.into()), name.to_string()));
        let named = |text: &str| named(&people, &[text.into()]).into_iter().map(|person| person.0);
        assert!(named("On call: Ann Lee, Bob").eq(["Ann Lee", "bob"]));
        assert!(named("On call: Ann").eq(["ann"]));
    }

    #[test]
    fn pagerduty_names_people_by_id_name_and_address() {
        let text = br#"{"oncalls": [{"escalation_level": 1, "user": {"id": "PT23IWX", "type": "user", "summary": "Ann Lee",
            "name": "Ann Lee", "email": "ann@example.org"}, "start": null, "end": null}], "limit": 100, "more": false}"#;
        let texts = ["PT23IWX", "Ann Lee", "ann@example.org"].map(String::from).to_vec();
        assert_eq!(pagerduty(text), Ok(vec![Shift { start: Timestamp::MIN, texts }]));
        assert!(pagerduty(b"{}").is_err());
    }
}

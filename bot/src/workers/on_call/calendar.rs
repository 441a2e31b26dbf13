//! Finds the current shifts in an iCalendar file (RFC 5545). Supports single events and events that
//! repeat daily or weekly. Refuses shifts with other rules, such as "the first Monday of each
//! month".
//!
//! The calculations use chrono, because the time zones come from chrono-tz. jiff only parses
//! durations and provides the type of the result.

use super::zones;
use chrono::{DateTime, Datelike, Days, NaiveDate, NaiveDateTime, TimeDelta, TimeZone, Utc, Weekday};
use chrono_tz::Tz;
use jiff::Timestamp;

/// Petrel searches for repetitions of an event for at most this many days after its first
/// occurrence.
const MAX_DAYS: usize = 20_000;
/// The length of a date without a time, such as `20261123`.
const DATE_LENGTH: usize = "YYYYMMDD".len();

/// A line of the file, such as `DTSTART;TZID=Europe/Berlin:20261005T090000`.
#[derive(Clone, Copy)]
struct CalendarProperty<'a> {
    name: &'a str,
    parameters: &'a str,
    value: &'a str,
}

impl CalendarProperty<'_> {
    /// Parses the value as a time.
    fn time(&self, default_zone: Tz) -> Option<DateTime<Utc>> {
        parse_time(self.parameters, self.value, default_zone)
    }
}

#[derive(Debug, PartialEq)]
pub struct Shift {
    pub start: Timestamp,
    /// Texts that contain the names of the people on call.
    pub texts: Vec<String>,
}

/// Returns the calendar's events between `from` and `until`, with their titles and the mail
/// addresses of their attendees. If neither an event nor the calendar has a time zone, `local`
/// applies. `names_member` says whether an event's title and addresses name somebody who can be on
/// call.
pub fn shifts(
    text: &str,
    [from, until]: [DateTime<Utc>; 2],
    local: Tz,
    names_member: impl Fn(&[String]) -> bool,
) -> Result<Vec<Shift>, String> {
    if !text.contains("BEGIN:VCALENDAR") {
        return Err("it is not an iCalendar file".into());
    }
    // Join continuation lines, which begin with a space or a tab.
    let text = text.replace("\r\n", "\n").replace("\n ", "").replace("\n\t", "");
    let properties: Vec<CalendarProperty<'_>> = text.lines().filter_map(parse_property).collect();
    let zone = calendar_zone(&properties)?.unwrap_or(local);
    let events: Vec<CalendarEvent<'_>> = group_by_event(&properties)
        .into_iter()
        .filter_map(|event| CalendarEvent::read(&event, zone))
        .collect();
    // Ignore unsupported rules in events that name no member. An error makes the calendar
    // unreadable, and then every member may approve.
    for event in events.iter().filter(|event| event.unsupported_rule.is_some() && names_member(&event.texts))
    {
        event.check_rule(from)?;
    }
    let shifts = events.iter().filter(|event| event.unsupported_rule.is_none()).flat_map(|event| {
        let moved = events.iter().filter(|other| other.uid == event.uid).filter_map(|other| other.replaces);
        let starts = event.starts([from, until], &moved.collect::<Vec<_>>()).into_iter();
        starts.filter_map(|start| {
            let start = Timestamp::from_second(start.timestamp()).ok()?;
            Some(Shift { start, texts: event.texts.clone() })
        })
    });
    Ok(shifts.collect())
}

/// Returns the calendar's default time zone, if it has one. Fails if the file names an unknown
/// zone, because a wrong zone would put the wrong person on call around each handover.
fn calendar_zone(properties: &[CalendarProperty<'_>]) -> Result<Option<Tz>, String> {
    let default = properties.iter().find(|line| line.name == "X-WR-TIMEZONE").map(|line| line.value);
    let mut names = properties.iter().filter_map(|line| zone_name(line.parameters)).chain(default);
    if let Some(unknown) = names.find(|name| zones::named(name).is_none()) {
        return Err(format!("it has the unknown time zone '{unknown}'"));
    }
    Ok(default.and_then(zones::named))
}

fn parse_property(line: &str) -> Option<CalendarProperty<'_>> {
    let mut is_quoted = false;
    let colon = line.find(|c| {
        is_quoted ^= c == '"';
        c == ':' && !is_quoted
    })?;
    let (name, value) = (&line[..colon], &line[colon + 1..]);
    let (name, parameters) = name.split_once(';').unwrap_or((name, ""));
    Some(CalendarProperty { name, parameters, value })
}

/// Returns the properties of each event, without those of its alarms.
fn group_by_event<'a>(properties: &[CalendarProperty<'a>]) -> Vec<Vec<CalendarProperty<'a>>> {
    let (mut events, mut is_alarm) = (Vec::new(), false);
    let mut event = None;
    for &property in properties {
        match (property.name, property.value) {
            ("BEGIN", "VEVENT") => (event, is_alarm) = (Some(Vec::new()), false),
            ("END", "VEVENT") => events.extend(event.take()),
            ("BEGIN" | "END", _) => is_alarm = property.name == "BEGIN",
            _ if is_alarm => {}
            _ => event.iter_mut().for_each(|event| event.push(property)),
        }
    }
    events
}

struct CalendarEvent<'a> {
    uid: &'a str,
    /// The title, and the mail addresses of the attendees.
    texts: Vec<String>,
    zone: Tz,
    /// The first start in local time, so that shifts begin at the same hour in summer and winter.
    start: NaiveDateTime,
    length: EventLength,
    repeats: Option<Repeats>,
    /// The repetition rule, if Petrel does not support it.
    unsupported_rule: Option<&'a str>,
    /// The starts of occurrences that do not take place.
    except: Vec<DateTime<Utc>>,
    /// The original start of the occurrence that this event replaces.
    replaces: Option<DateTime<Utc>>,
}

/// The length of an event is the sum of both parts (RFC 5545, section 3.3.6).
struct EventLength {
    /// Days follow the local clock, so a day has 23 or 25 hours when the clock changes.
    days: TimeDelta,
    exact: TimeDelta,
}

enum Frequency {
    Daily,
    /// An empty list means the weekday of the first occurrence.
    Weekly(Vec<Weekday>),
}

struct Repeats {
    frequency: Frequency,
    /// The interval between occurrences, in days or in weeks.
    interval: i64,
    week_start: Weekday,
    count: Option<usize>,
    until: Option<DateTime<Utc>>,
}

impl<'a> CalendarEvent<'a> {
    /// Parses a calendar event. Returns `None` if it has no valid times. A cancelled event
    /// names nobody, but is kept because it can remove one occurrence of a repeating event.
    fn read(properties: &[CalendarProperty<'a>], default_zone: Tz) -> Option<CalendarEvent<'a>> {
        let all = |wanted: &'static str| properties.iter().filter(move |line| line.name == wanted);
        let one = |wanted| all(wanted).next();
        let is_cancelled = one("STATUS").is_some_and(|status| status.value == "CANCELLED");
        let CalendarProperty { parameters, value, .. } = *one("DTSTART")?;
        let zone = zone_of(parameters, value, default_zone);
        let start = local_time(value)?;
        let is_all_day = value.len() == DATE_LENGTH;
        let length = match (one("DTEND").and_then(|end| end.time(default_zone)), one("DURATION")) {
            (Some(end), _) if is_all_day => EventLength::days(end.with_timezone(&zone).naive_local() - start),
            (Some(end), _) => EventLength::exact(end - to_utc(start, zone)?),
            (None, Some(duration)) => EventLength::read(duration.value)?,
            (None, None) if is_all_day => EventLength::days(TimeDelta::days(1)),
            (None, None) => EventLength::exact(TimeDelta::zero()),
        };
        let rule = one("RRULE").map(|rule| rule.value);
        let repeats = rule.and_then(|rule| Repeats::read(rule, default_zone));
        let range = one("RECURRENCE-ID").filter(|id| id.parameters.contains("THISANDFUTURE"));
        let range = range.map(|_| "RANGE=THISANDFUTURE");
        let title = one("SUMMARY").map(|title| title.value.replace("\\,", ",").replace("\\;", ";"));
        let attendees = all("ATTENDEE").filter(|attendee| !has_declined(attendee.parameters));
        let attendees = attendees.map(|attendee| {
            attendee.value.trim_start_matches("mailto:").trim_start_matches("MAILTO:").to_string()
        });
        let except = all("EXDATE").flat_map(|dates| {
            dates.value.split(',').filter_map(move |value| parse_time(dates.parameters, value, default_zone))
        });
        Some(CalendarEvent {
            uid: one("UID").map_or("", |uid| uid.value),
            texts: title.into_iter().chain(attendees).filter(|_| !is_cancelled).collect(),
            zone,
            start,
            length,
            unsupported_rule: one("RDATE").map(|_| "RDATE").or(range).or(rule.filter(|_| repeats.is_none())),
            repeats,
            except: except.collect(),
            replaces: one("RECURRENCE-ID").and_then(|id| id.time(default_zone)),
        })
    }

    /// Fails if the event has an unsupported rule, unless it has ended by `now`.
    /// Ignoring the event could put the wrong people on call.
    fn check_rule(&self, now: DateTime<Utc>) -> Result<(), String> {
        let Some(rule) = self.unsupported_rule else { return Ok(()) };
        let until = rule.split(';').find_map(|part| part.strip_prefix("UNTIL="));
        let last = until.and_then(|until| parse_time("", until, self.zone));
        if last.is_some_and(|last| !self.ends_after(last, now)) {
            return Ok(());
        }
        Err(format!("the event of {} repeats by the unsupported rule '{rule}'", self.start.date()))
    }

    /// Whether the occurrence that begins at `start` ends after `time`.
    fn ends_after(&self, start: DateTime<Utc>, time: DateTime<Utc>) -> bool {
        let after_days = start.with_timezone(&self.zone).naive_local() + self.length.days;
        to_utc(after_days, self.zone).is_some_and(|after_days| time < after_days + self.length.exact)
    }

    /// Returns the start times of this event's occurrences between `from` and `until`. Skips the
    /// occurrences in `moved`, which other events replace.
    fn starts(&self, [from, until]: [DateTime<Utc>; 2], moved: &[DateTime<Utc>]) -> Vec<DateTime<Utc>> {
        let is_between = |start: &DateTime<Utc>| *start <= until && self.ends_after(*start, from);
        let instant = |start: NaiveDateTime| to_utc(start, self.zone);
        let Some(repeats) = &self.repeats else {
            return instant(self.start).filter(is_between).into_iter().collect();
        };
        let days = (0..).map_while(|days| self.start.checked_add_days(Days::new(days))).take(MAX_DAYS);
        let starts = days.filter(|day| repeats.includes(self.start.date(), day.date())).filter_map(instant);
        starts
            .take(repeats.count.unwrap_or(usize::MAX))
            .take_while(|start| *start <= until && repeats.until.is_none_or(|last| *start <= last))
            .filter(|start| is_between(start) && !self.except.contains(start) && !moved.contains(start))
            .collect()
    }
}

impl EventLength {
    fn days(days: TimeDelta) -> EventLength {
        EventLength { days, exact: TimeDelta::zero() }
    }

    fn exact(exact: TimeDelta) -> EventLength {
        EventLength { days: TimeDelta::zero(), exact }
    }

    /// Parses a duration, such as `PT12H`, `P7D` or `P1W`.
    fn read(text: &str) -> Option<EventLength> {
        let span: jiff::Span = text.parse().ok()?;
        let total = span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?;
        let days = TimeDelta::try_days(i64::from(span.get_weeks()) * 7 + i64::from(span.get_days()))?;
        Some(EventLength { days, exact: TimeDelta::try_seconds(total.as_secs())? - days })
    }
}

impl Repeats {
    /// Parses a repetition rule. Returns `None` if Petrel does not support it.
    fn read(rule: &str, default_zone: Tz) -> Option<Repeats> {
        let mut weekdays: Option<Vec<Weekday>> = None;
        let mut interval: i64 = 1;
        let mut week_start = Weekday::Mon;
        let (mut frequency, mut count, mut until) = (None, None, None);
        for part in rule.split_terminator(';') {
            match part.split_once('=')? {
                ("FREQ", name) => frequency = Some(name),
                ("INTERVAL", text) => interval = text.parse::<i64>().ok().filter(|number| *number > 0)?,
                ("BYDAY", days) => weekdays = Some(days.split(',').map(weekday).collect::<Option<_>>()?),
                ("COUNT", text) => count = Some(text.parse::<usize>().ok()?),
                ("UNTIL", text) => until = Some(parse_time("", text, default_zone)?),
                ("WKST", day) => week_start = weekday(day)?,
                _ => return None,
            }
        }
        let frequency = match (frequency?, weekdays) {
            ("DAILY", None) => Frequency::Daily,
            // A daily rule with weekdays equals a weekly rule, but only if the interval is 1.
            ("DAILY", Some(weekdays)) if interval == 1 => Frequency::Weekly(weekdays),
            ("WEEKLY", weekdays) => Frequency::Weekly(weekdays.unwrap_or_default()),
            _ => return None,
        };
        Some(Repeats { frequency, interval, week_start, count, until })
    }

    /// Whether the event takes place on this day.
    fn includes(&self, first: NaiveDate, day: NaiveDate) -> bool {
        let week = |day: NaiveDate| day.week(self.week_start).first_day();
        match &self.frequency {
            Frequency::Daily => (day - first).num_days() % self.interval == 0,
            Frequency::Weekly(weekdays) => {
                let is_day = if weekdays.is_empty() {
                    day.weekday() == first.weekday()
                } else {
                    weekdays.contains(&day.weekday())
                };
                is_day && (week(day) - week(first)).num_weeks() % self.interval == 0
            }
        }
    }
}

fn weekday(name: &str) -> Option<Weekday> {
    let names = ["MO", "TU", "WE", "TH", "FR", "SA", "SU"];
    let index = names.iter().position(|known| *known == name)?;
    Weekday::try_from(index as u8).ok()
}

fn has_declined(parameters: &str) -> bool {
    parameters.split(';').any(|parameter| parameter.eq_ignore_ascii_case("PARTSTAT=DECLINED"))
}

fn zone_name(parameters: &str) -> Option<&str> {
    let name = parameters.split(';').find_map(|parameter| parameter.strip_prefix("TZID="));
    name.map(|name| name.trim_matches('"'))
}

/// Returns the time zone of a value. [`shifts`] has checked that all zone names are known.
fn zone_of(parameters: &str, value: &str, default_zone: Tz) -> Tz {
    if value.ends_with('Z') {
        return Tz::UTC;
    }
    zone_name(parameters).and_then(zones::named).unwrap_or(default_zone)
}

fn parse_time(parameters: &str, value: &str, default_zone: Tz) -> Option<DateTime<Utc>> {
    to_utc(local_time(value)?, zone_of(parameters, value, default_zone))
}

/// Parses a time such as `20261123T080000Z`, or a date such as `20261123`, which means midnight.
fn local_time(value: &str) -> Option<NaiveDateTime> {
    let text = value.trim_end_matches('Z');
    match text.len() {
        DATE_LENGTH => NaiveDate::parse_from_str(text, "%Y%m%d").ok()?.and_hms_opt(0, 0, 0),
        _ => NaiveDateTime::parse_from_str(text, "%Y%m%dT%H%M%S").ok(),
    }
}

/// Converts a local time. A time that the clock skips in spring has the offset from before the
/// change, so 2:30 means 3:30 (RFC 5545, section 3.3.5).
fn to_utc(time: NaiveDateTime, zone: Tz) -> Option<DateTime<Utc>> {
    let exact = |time: NaiveDateTime| zone.from_local_datetime(&time).earliest().map(|time| time.to_utc());
    let day = TimeDelta::days(1);
    exact(time).or_else(|| Some(exact(time - day)? + day))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(events: &str, now: &str) -> Vec<String> {
        between(events, [now, now]).into_iter().flat_map(|shift| shift.texts).collect()
    }

    fn between(events: &str, times: [&str; 2]) -> Vec<Shift> {
        let text = format!("BEGIN:VCALENDAR\r\nX-WR-TIMEZONE:Europe/Berlin\r\n{events}END:VCALENDAR\r\n");
        let text = text.replace("\r\n", "\n").replace('\n', "\r\n");
        shifts(&text, times.map(|time| time.parse().unwrap()), Tz::UTC, |_| true).unwrap()
    }

    fn event(properties: &str) -> String {
        format!("BEGIN:VEVENT\n{properties}\nEND:VEVENT\n")
    }

    #[test]
    fn a_shift_ends_when_the_next_one_begins() {
        let shifts = event("SUMMARY:On Call - Ann Lee\nDTSTART:20261123T080000Z\nDTEND:20261124T080000Z")
            + &event(
                "SUMMARY:On Call - B\n ob\nATTENDEE;CN=\"Bob: sre\":mailto:bob@example.org\nDTSTART:20261124T080000Z\nDTEND:20261125T080000Z\nBEGIN:VALARM\nSUMMARY:Wake up\nDURATION:PT5M\nEND:VALARM",
            );
        assert_eq!(at(&shifts, "2026-11-24T07:59:59Z"), ["On Call - Ann Lee"]);
        assert_eq!(at(&shifts, "2026-11-24T08:00:00Z"), ["On Call - Bob", "bob@example.org"]);
        let both = between(&shifts, ["2026-11-24T07:59:59Z", "2026-12-01T00:00:00Z"]);
        let starts: Vec<String> = both.iter().map(|shift| shift.start.to_string()).collect();
        assert_eq!(starts, ["2026-11-23T08:00:00Z", "2026-11-24T08:00:00Z"]);
        assert!(at(&shifts, "2026-11-25T08:00:00Z").is_empty());
    }

    #[test]
    fn shifts_repeat_in_local_time_with_exceptions() {
        // Ann is on call every second week from Monday 9:00 to Monday 9:00 in Berlin.
        let ann = "UID:a
SUMMARY:Ann
DTSTART;TZID=Europe/Berlin:20261005T090000
DURATION:P1W
RRULE:FREQ=WEEKLY;INTERVAL=2";
        let shifts = event(&format!("{ann}\nEXDATE;TZID=Europe/Berlin:20261130T090000"));
        assert_eq!(at(&shifts, "2026-10-05T07:00:00Z"), ["Ann"]);
        assert!(at(&shifts, "2026-10-12T07:00:00Z").is_empty(), "the week of somebody else");
        assert!(at(&shifts, "2026-11-02T07:59:59Z").is_empty());
        assert_eq!(at(&shifts, "2026-11-02T08:00:00Z"), ["Ann"], "9:00 in winter");
        assert!(at(&shifts, "2026-12-01T12:00:00Z").is_empty(), "an exception");

        let swap = "UID:a
SUMMARY:Bob instead
RECURRENCE-ID;TZID=Europe/Berlin:20261102T090000
DTSTART;TZID=Europe/Berlin:20261102T090000
DURATION:P1W";
        assert_eq!(at(&(shifts.clone() + &event(swap)), "2026-11-03T12:00:00Z"), ["Bob instead"]);
        let cancelled = event(&format!("{swap}\nSTATUS:CANCELLED"));
        assert!(at(&(shifts + &cancelled), "2026-11-03T12:00:00Z").is_empty(), "only this week is cancelled");
    }

    #[test]
    fn the_first_day_of_the_week_decides_which_weeks_have_shifts() {
        // The example is from RFC 5545, section 3.8.5.3.
        let days = |week_start: &str| -> Vec<String> {
            let rule = format!("FREQ=WEEKLY;INTERVAL=2;COUNT=4;BYDAY=TU,SU;WKST={week_start}");
            let ann = event(&format!("SUMMARY:Ann\nDTSTART:19970805T090000Z\nRRULE:{rule}"));
            let found = between(&ann, ["1997-08-01T00:00:00Z", "1997-09-01T00:00:00Z"]);
            found.iter().map(|shift| shift.start.strftime("%d").to_string()).collect()
        };
        assert_eq!(days("MO"), ["05", "10", "19", "24"]);
        assert_eq!(days("SU"), ["05", "17", "19", "31"]);
    }

    #[test]
    fn an_unsupported_rule_is_an_error_until_its_event_has_ended() {
        let is_readable = |rule: &str, now: &str| {
            let ann = event(&format!("SUMMARY:Ann\nDTSTART:20260101T080000Z\nDURATION:P1W\nRRULE:{rule}"));
            let now: DateTime<Utc> = now.parse().unwrap();
            shifts(&format!("BEGIN:VCALENDAR\n{ann}END:VCALENDAR\n"), [now; 2], Tz::UTC, |_| true).is_ok()
        };
        for line in ["RDATE:20260608T080000Z", "RECURRENCE-ID;RANGE=THISANDFUTURE:20260101T080000Z"] {
            assert!(
                !is_readable(&format!("FREQ=MONTHLY;UNTIL=20260201T080000Z\n{line}"), "2026-06-08T08:00:00Z"),
                "{line}"
            );
        }
        assert!(!is_readable("FREQ=MONTHLY", "2026-06-08T08:00:00Z"));
        assert!(!is_readable("FREQ=MONTHLY;UNTIL=20260601T080000Z", "2026-06-08T07:59:59Z"));
        assert!(is_readable("FREQ=MONTHLY;UNTIL=20260601T080000Z", "2026-06-08T08:00:00Z"));
    }

    #[test]
    fn a_rule_needs_a_frequency_and_a_daily_rule_cannot_have_both_an_interval_and_weekdays() {
        for (rule, is_supported) in [
            ("FREQ=DAILY;INTERVAL=2", true),
            ("FREQ=DAILY;BYDAY=MO,TU", true),
            ("FREQ=DAILY;INTERVAL=1;BYDAY=MO,TU", true),
            ("BYDAY=MO,TU;INTERVAL=2;FREQ=WEEKLY", true),
            ("FREQ=DAILY;INTERVAL=2;BYDAY=MO,TU", false),
            ("BYDAY=MO,TU;INTERVAL=2;FREQ=DAILY", false),
            ("INTERVAL=2", false),
            ("BYDAY=MO", false),
            ("", false),
        ] {
            assert_eq!(Repeats::read(rule, Tz::UTC).is_some(), is_supported, "{rule}");
        }
    }

    #[test]
    fn an_unsupported_rule_is_ignored_if_its_event_names_no_member() {
        let events = event("SUMMARY:Ann\nDTSTART:20260101\nRRULE:FREQ=DAILY")
            + &event("SUMMARY:Patch day\nDTSTART:20260101\nRRULE:FREQ=MONTHLY");
        let text = format!("BEGIN:VCALENDAR\n{events}END:VCALENDAR\n");
        let now: DateTime<Utc> = "2026-06-01T12:00:00Z".parse().unwrap();
        let found = shifts(&text, [now; 2], Tz::UTC, |texts| texts == ["Ann"]).unwrap();
        assert_eq!(found.into_iter().flat_map(|shift| shift.texts).collect::<Vec<_>>(), ["Ann"]);
    }

    #[test]
    fn an_attendee_who_has_declined_is_not_on_call() {
        let shift = event(
            "DTSTART:20261123\nATTENDEE;CN=Ann;PARTSTAT=DECLINED:mailto:ann@example.org\n\
             ATTENDEE;PARTSTAT=ACCEPTED:mailto:bob@example.org",
        );
        assert_eq!(at(&shift, "2026-11-23T12:00:00Z"), ["bob@example.org"]);
    }

    #[test]
    fn a_shift_whose_start_the_clock_skips_begins_an_hour_later() {
        // On 28 March 2027, clocks in Berlin jump from 2:00 to 3:00.
        for first in ["20270327", "20270328"] {
            let ann = event(&format!("SUMMARY:Ann\nDTSTART:{first}T023000\nDURATION:PT1H\nRRULE:FREQ=DAILY"));
            let found = between(&ann, ["2027-03-28T00:00:00Z", "2027-03-29T12:00:00Z"]);
            let starts: Vec<String> = found.iter().map(|shift| shift.start.to_string()).collect();
            assert_eq!(starts, ["2027-03-28T01:30:00Z", "2027-03-29T00:30:00Z"], "{first}");
        }
    }

    #[test]
    fn a_shift_of_whole_days_ends_at_the_same_local_time_after_the_clock_changes() {
        // On 25 October 2026, clocks in Berlin go back from 3:00 to 2:00.
        for (times, end_hour) in [
            ("DTSTART:20261019T090000\nDURATION:P1W", "2026-10-26T08"),
            ("DTSTART:20261025", "2026-10-25T23"),
            ("DTSTART:20261018\nDTEND:20261019\nRRULE:FREQ=WEEKLY", "2026-10-25T23"),
            ("DTSTART:20261025\nDTEND:20261026\nRRULE:FREQ=WEEKLY", "2026-11-01T23"),
            // Hours do not follow the local clock.
            ("DTSTART:20261025T000000\nDURATION:PT4H", "2026-10-25T02"),
        ] {
            let ann = event(&format!("SUMMARY:Ann\n{times}"));
            let end: Timestamp = format!("{end_hour}:00:00Z").parse().unwrap();
            let last_second = end - jiff::SignedDuration::from_secs(1);
            assert_eq!(at(&ann, &last_second.to_string()), ["Ann"], "{times}");
            assert!(at(&ann, &end.to_string()).is_empty(), "{times}");
        }
    }

    #[test]
    fn outlook_uses_the_zone_names_of_windows() {
        let shift =
            |zone: &str| event(&format!("SUMMARY:Ann\nDTSTART;TZID={zone}:20261123T090000\nDURATION:PT1H"));
        assert_eq!(at(&shift("Eastern Standard Time"), "2026-11-23T14:00:00Z"), ["Ann"]);
        assert!(at(&shift("Eastern Standard Time"), "2026-11-23T08:00:00Z").is_empty(), "9:00 in Berlin");
        assert_eq!(at(&shift("\"W. Europe Standard Time\""), "2026-11-23T08:00:00Z"), ["Ann"]);
        let unknown = format!("BEGIN:VCALENDAR\n{}END:VCALENDAR\n", shift("Customized Time Zone"));
        assert!(
            shifts(&unknown, [Utc::now(); 2], Tz::UTC, |_| true).is_err(),
            "it could name the wrong person"
        );
    }

    #[test]
    fn repetitions_end_and_whole_days_are_local() {
        let days = event("SUMMARY:Eve\nDTSTART;VALUE=DATE:20261121\nRRULE:FREQ=WEEKLY;BYDAY=SA,SU;COUNT=3");
        assert_eq!(at(&days, "2026-11-20T23:00:00Z"), ["Eve"], "Saturday in Berlin");
        assert_eq!(at(&days, "2026-11-28T12:00:00Z"), ["Eve"]);
        assert!(at(&days, "2026-11-29T12:00:00Z").is_empty(), "that would be the fourth day");
        let until = event(
            "SUMMARY:Eve\nDTSTART:20261121T000000Z\nDURATION:PT1H\nRRULE:FREQ=DAILY;UNTIL=20261123T000000Z",
        );
        assert_eq!(at(&until, "2026-11-23T00:30:00Z"), ["Eve"]);
        assert!(at(&until, "2026-11-24T00:30:00Z").is_empty());
        assert!(shifts("<html>", [Utc::now(); 2], Tz::UTC, |_| true).is_err());
        let without_zone = format!("BEGIN:VCALENDAR\n{days}END:VCALENDAR\n");
        let evening: DateTime<Utc> = "2026-11-20T23:00:00Z".parse().unwrap();
        let found = shifts(&without_zone, [evening; 2], Tz::Europe__Berlin, |_| true).unwrap();
        let start = Timestamp::from_second(evening.timestamp()).unwrap();
        assert_eq!(found, [Shift { start, texts: vec!["Eve".to_string()] }]);
    }
}

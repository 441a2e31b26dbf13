//! Finds the current shifts in an iCalendar file (RFC 5545). Supports single events and events that
//! repeat daily or weekly. Refuses shifts with other rules, such as "the first Monday of each
//! month".
//!
//! The calculations use chrono, because the time zones come from chrono-tz. jiff only parses
//! durations and provides the type of the result.

use super::zones;
use chrono::{
    DateTime, Datelike, Days, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, TimeZone, Timelike, Utc,
    Weekday,
};
use chrono_tz::Tz;
use jiff::Timestamp;
use std::collections::HashMap;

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
    let mut moved: HashMap<_, Vec<Exception>> = HashMap::new();
    for event in &events {
        moved.entry(event.uid).or_default().extend(event.replaces);
    }
    let shifts = events.iter().filter(|event| event.unsupported_rule.is_none()).flat_map(|event| {
        let mut starts = event.starts([from, until], &moved[&event.uid]);
        // A long event that repeats can overlap itself thousands of times. Keep the last of these.
        starts.drain(..starts.partition_point(|start| *start < from).saturating_sub(1));
        let starts = starts.into_iter();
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
    is_all_day: bool,
    /// The occurrences that do not take place.
    except: Vec<Exception>,
    /// The occurrence that this event replaces.
    replaces: Option<Exception>,
}

/// Names one occurrence of a repeating event by its start.
#[derive(Clone, Copy)]
struct Exception {
    start: DateTime<Utc>,
    /// The start as the file has it, without its time zone.
    written: NaiveDateTime,
    is_date: bool,
}

impl Exception {
    fn read(parameters: &str, value: &str, default_zone: Tz) -> Option<Exception> {
        let (start, written) = (parse_time(parameters, value, default_zone)?, local_time(value)?);
        Some(Exception { start, written, is_date: value.len() == DATE_LENGTH })
    }

    /// Whether this names the occurrence of `event` that begins at `start`.
    fn names(&self, event: &CalendarEvent<'_>, start: DateTime<Utc>) -> bool {
        // For whole days, Outlook writes midnight in a time zone that the event does not have.
        let is_day = self.is_date || event.is_all_day && self.written.time() == NaiveTime::MIN;
        match is_day {
            true => self.written.date() == start.with_timezone(&event.zone).date_naive(),
            false => self.start == start,
        }
    }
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
        let repeats = rule.and_then(|rule| Repeats::read(rule, zone, is_all_day));
        let range = one("RECURRENCE-ID").filter(|id| id.parameters.contains("THISANDFUTURE"));
        let range = range.map(|_| "RANGE=THISANDFUTURE");
        let title = one("SUMMARY").map(|title| title.value.replace("\\,", ",").replace("\\;", ";"));
        let attendees = all("ATTENDEE").filter(|attendee| !has_declined(attendee.parameters));
        let attendees = attendees.map(|attendee| {
            attendee.value.trim_start_matches("mailto:").trim_start_matches("MAILTO:").to_string()
        });
        let except = all("EXDATE").flat_map(|dates| {
            dates
                .value
                .split(',')
                .filter_map(move |value| Exception::read(dates.parameters, value, default_zone))
        });
        Some(CalendarEvent {
            uid: one("UID").map_or("", |uid| uid.value),
            texts: title.into_iter().chain(attendees).filter(|_| !is_cancelled).collect(),
            zone,
            start,
            length,
            unsupported_rule: one("RDATE").map(|_| "RDATE").or(range).or(rule.filter(|_| repeats.is_none())),
            repeats,
            is_all_day,
            except: except.collect(),
            replaces: one("RECURRENCE-ID")
                .and_then(|id| Exception::read(id.parameters, id.value, default_zone)),
        })
    }

    /// Fails if the event has an unsupported rule, unless it has ended by `now`.
    /// Ignoring the event could put the wrong people on call.
    fn check_rule(&self, now: DateTime<Utc>) -> Result<(), String> {
        let Some(rule) = self.unsupported_rule else { return Ok(()) };
        let until = rule.split(';').find_map(|part| part.strip_prefix("UNTIL="));
        let last = until.and_then(|until| last_start(until, self.zone, self.is_all_day));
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
    fn starts(&self, [from, until]: [DateTime<Utc>; 2], moved: &[Exception]) -> Vec<DateTime<Utc>> {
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
            .filter(|start| {
                is_between(start) && !self.except.iter().chain(moved).any(|one| one.names(self, *start))
            })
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
    fn read(rule: &str, zone: Tz, is_all_day: bool) -> Option<Repeats> {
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
                ("UNTIL", text) => until = Some(last_start(text, zone, is_all_day)?),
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

/// Parses the `UNTIL` of a rule, and returns the latest time at which an occurrence may start.
fn last_start(until: &str, zone: Tz, is_all_day: bool) -> Option<DateTime<Utc>> {
    let (time, second) = (parse_time("", until, zone)?, TimeDelta::seconds(1));
    let local = time.with_timezone(&zone).naive_local();
    let last_day = match (until.len() == DATE_LENGTH, is_all_day) {
        (true, _) => local.date(),
        (false, false) => return Some(time),
        // For all-day events, `UNTIL` is 00:00:00 or 23:59:59 in a time zone that the file may not
        // name. So round it to the nearest day.
        (false, true) if local.second() == 59 => (local - TimeDelta::hours(12)).date(),
        (false, true) => (local + TimeDelta::hours(12) - second).date(),
    };
    Some(to_utc(last_day.succ_opt()?.and_time(NaiveTime::MIN), zone)? - second)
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
mod tests;

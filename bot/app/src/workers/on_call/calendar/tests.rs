//! Tests which shifts a calendar has.

use super::*;

fn shifts(
    text: &str,
    window: [DateTime<Utc>; 2],
    local: Tz,
    names_member: fn(&[String]) -> bool,
) -> Result<Vec<Shift>, String> {
    super::shifts(text.as_bytes(), window, local, names_member)
}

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
fn an_event_that_overlaps_itself_is_one_shift() {
    let endless = event("SUMMARY:Ann\nDTSTART:20000101T000000Z\nDURATION:P30000D\nRRULE:FREQ=DAILY");
    assert_eq!(at(&endless, "2026-11-24T08:00:00Z"), ["Ann"]);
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

fn days(events: &str) -> String {
    let found = between(events, ["2026-06-01T00:00:00Z", "2026-07-31T00:00:00Z"]);
    let named = found.iter().filter(|shift| !shift.texts.is_empty());
    named
        .map(|shift| format!("{} {}", shift.texts[0], shift.start.strftime("%m-%d %H")))
        .collect::<Vec<_>>()
        .join(", ")
}

#[test]
fn shifts_repeat_by_any_rule_and_on_listed_dates() {
    let ann =
        |lines: &str| event(&format!("UID:a\nSUMMARY:Ann\nDTSTART:20260601T090000\nDURATION:PT8H\n{lines}"));
    for (lines, expected) in [
        ("RRULE:FREQ=MONTHLY;BYDAY=1MO", "Ann 06-01 07, Ann 07-06 07"),
        ("RRULE:FREQ=DAILY;INTERVAL=2;BYDAY=MO,TU;COUNT=3;", "Ann 06-01 07, Ann 06-09 07, Ann 06-15 07"),
        ("rrule:freq=hourly;interval=12;until=20260601T190000Z", "Ann 06-01 07, Ann 06-01 19"),
        ("RDATE:20260610T100000,20260612T100000Z", "Ann 06-01 07, Ann 06-10 08, Ann 06-12 10"),
    ] {
        assert_eq!(days(&ann(lines)), expected, "{lines}");
    }
    let weekly = ann("RRULE:FREQ=WEEKLY;COUNT=3");
    let bob = "UID:a\nSUMMARY:Bob\nRECURRENCE-ID;RANGE=THISANDFUTURE:20260608T090000\nDTSTART:20260609T100000\nDURATION:PT1H";
    assert_eq!(days(&(weekly.clone() + &event(bob))), "Ann 06-01 07, Bob 06-09 08, Bob 06-16 08");
    assert_eq!(days(&(weekly + &event(&format!("{bob}\nSTATUS:CANCELLED")))), "Ann 06-01 07");
}

#[test]
fn a_mistake_counts_only_in_a_shift_that_can_be_current() {
    let now: DateTime<Utc> = "2026-06-08T12:00:00Z".parse().unwrap();
    for (other, problem) in [
        ("SUMMARY:Lunch\nDTSTART;TZID=Mars:20260608T120000\nRRULE:FREQ=OFTEN", None),
        ("SUMMARY:Lunch\nDTSTART:noon\nDESCRIPTION:soup\n(and bread!)", None),
        ("SUMMARY:Ann\nDTSTART;TZID=Mars:20240301T120000\nDURATION:P1W", None),
        ("SUMMARY:Ann\nDTSTART:20260101\nRRULE:INTERVAL=2;UNTIL=20260201", None),
        ("SUMMARY:Ann\nDTSTART;TZID=Mars:20260608T200000\nDURATION:PT1H", Some("unknown time zone 'Mars'")),
        ("SUMMARY:Ann\nDTSTART:20260101\nRRULE:INTERVAL=2", Some("invalid rule 'INTERVAL=2'")),
        ("SUMMARY:Ann\nDTSTART:20260101T000000Z\nRRULE:FREQ=SECONDLY", Some("100000 times")),
        ("SUMMARY:Ann\nDTSTART:noon", Some("invalid time 'noon'")),
        ("SUMMARY:Ann\nBEGIN:VALARM", Some("incomplete")),
        (&"BEGIN:VALARM\n".repeat(50_000), Some("nested")),
    ] {
        let text = format!(
            "BEGIN:VCALENDAR\n{}{}END:VCALENDAR\n",
            event("SUMMARY:Ann\nDTSTART:20260608"),
            event(other)
        );
        match (shifts(&text, [now; 2], Tz::UTC, |texts| texts == ["Ann"]), problem) {
            (Ok(found), None) => assert_eq!(found.len(), 1, "{other}"),
            (Err(why), Some(problem)) => assert!(why.contains(problem), "{why}"),
            (found, _) => panic!("{other}: {found:?}"),
        }
    }
}

#[test]
fn a_calendar_can_define_its_own_time_zone() {
    let zone = "BEGIN:VTIMEZONE\nTZID:(UTC-05:00) Head office
BEGIN:STANDARD\nDTSTART:16010101T020000\nTZOFFSETFROM:-0400\nTZOFFSETTO:-0500
RRULE:FREQ=YEARLY;BYDAY=1SU;BYMONTH=11\nEND:STANDARD
BEGIN:DAYLIGHT\nDTSTART:16010101T020000\nTZOFFSETFROM:-0500\nTZOFFSETTO:-0400
RRULE:FREQ=YEARLY;BYDAY=2SU;BYMONTH=3\nEND:DAYLIGHT\nEND:VTIMEZONE\n";
    let ann = event(
        "SUMMARY:Ann\nDTSTART;TZID=\"(UTC-05:00) Head office\":20260105T090000\nDURATION:PT1H\nRRULE:FREQ=DAILY",
    );
    let found = between(&(zone.to_string() + &ann), ["2026-10-31T00:00:00Z", "2026-11-02T00:00:00Z"]);
    let starts: Vec<String> = found.iter().map(|shift| shift.start.to_string()).collect();
    assert_eq!(starts, ["2026-10-31T13:00:00Z", "2026-11-01T14:00:00Z"]);
}

#[test]
fn a_title_is_unfolded_decoded_and_unescaped() {
    let calendar = |title: &[u8]| {
        [
            b"BEGIN:VCALENDAR\r\nBEGIN:VEVENT\r\nDTSTART:20260608\r\nSUMMARY;LANGUAGE=fr:",
            title,
            b"\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n",
        ]
        .concat()
    };
    let folded = String::from_utf8(calendar("Duty\\nZ\r\n oë\\, Bo".as_bytes())).unwrap();
    let utf16: Vec<u8> = format!("\u{feff}{folded}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let now: DateTime<Utc> = "2026-06-08T12:00:00Z".parse().unwrap();
    for (bytes, count) in [
        (calendar(b"Duty\\nZo\xc3\r\n\t\xab\\, Bo"), 1),
        (utf16, 1),
        (folded.replace("\r\n", "\r").into_bytes(), 1),
        (folded.repeat(2).into_bytes(), 2),
    ] {
        let found = super::shifts(&bytes, [now; 2], Tz::UTC, |_| true).unwrap();
        assert_eq!(
            found.into_iter().flat_map(|shift| shift.texts).collect::<Vec<_>>(),
            vec!["Duty\nZoë, Bo"; count]
        );
    }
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
}

#[test]
fn a_repetition_includes_its_last_day_however_the_calendar_writes_it() {
    for (start, until) in [
        (";VALUE=DATE:20261121", "20261123"),
        (";VALUE=DATE:20261121", "20261122T130000Z"),
        (";VALUE=DATE:20261121", "20261123T080000Z"),
        (";VALUE=DATE:20261121", "20261124T075959Z"),
        (":20261121T090000", "20261123"),
    ] {
        let shift =
            event(&format!("SUMMARY:Eve\nDTSTART{start}\nDURATION:P1D\nRRULE:FREQ=DAILY;UNTIL={until}"));
        assert_eq!(at(&shift, "2026-11-23T12:00:00Z"), ["Eve"], "{until}");
        assert!(at(&shift, "2026-11-24T12:00:00Z").is_empty(), "{until}");
    }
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
    assert!(shifts("<html>", [chrono::DateTime::UNIX_EPOCH; 2], Tz::UTC, |_| true).is_err());
    let without_zone = format!("BEGIN:VCALENDAR\n{days}END:VCALENDAR\n");
    let evening: DateTime<Utc> = "2026-11-20T23:00:00Z".parse().unwrap();
    let found = shifts(&without_zone, [evening; 2], Tz::Europe__Berlin, |_| true).unwrap();
    let start = Timestamp::from_second(evening.timestamp()).unwrap();
    assert_eq!(found, [Shift { start, texts: vec!["Eve".to_string()] }]);
}

#[test]
fn an_exception_applies_by_its_date_if_it_or_its_shift_has_no_time() {
    for (start, exception) in [
        // Outlook writes exceptions of whole days as midnight in its own time zone.
        ("20261102", ";TZID=Eastern Standard Time:20261116T000000"),
        ("20261102", ":20261115T230000Z"),
        ("20261102T090000", ";VALUE=DATE:20261116"),
    ] {
        let ann = format!("UID:a\nSUMMARY:Ann\nDTSTART:{start}\nDURATION:P1D\nRRULE:FREQ=DAILY");
        let moved = event(&ann) + &event(&format!("UID:a\nDTSTART:20270101\nRECURRENCE-ID{exception}"));
        for shifts in [event(&format!("{ann}\nEXDATE{exception}")), moved] {
            let found = [15, 16, 17].map(|day| at(&shifts, &format!("2026-11-{day}T12:00:00Z")).len());
            assert_eq!(found, [1, 0, 1], "{shifts}");
        }
    }
}

//! Tests which series a file has.

use super::*;

/// 2026-01-13 00:00:00 UTC.
const START: i64 = 1_768_262_400;

fn series(text: &str) -> Result<SeriesFile> {
    read(&TextSource::of(text.into()), Measure::Any)
}

/// Describes each series as `name=values`, with `_` for a gap.
fn values(text: &str) -> String {
    let value = |value: &f64| if value.is_nan() { "_".into() } else { value.to_string() };
    let all = series(text).unwrap().all.into_iter();
    let all = all.map(|(name, series)| {
        format!("{name}={}", series.values().iter().map(value).collect::<Vec<_>>().join(" "))
    });
    all.collect::<Vec<_>>().join("; ")
}

fn file(rows: impl IntoIterator<Item = (impl std::fmt::Display, i64)>) -> String {
    rows.into_iter().fold("time,load\n".into(), |text, (at, value)| format!("{text}{at},{value}\n"))
}

#[test]
fn the_usual_layouts_have_the_same_series() {
    for (text, expected) in [
        ("series_id,idx,value\nb,3,3\na,0,1\nb,0,0\nb,1,\na,1,2.5\n", "b=0 _ _ 3; a=1 2.5"),
        (
            "\"Time\",\"api\",\"200\"\n1768262400000,1,\n1768262460000,2,5\n1768262520000,3,6\n",
            "api=1 2 3; 200=5 6",
        ),
        ("Time,up,up\n60,1,3\n120,2,4\n", "up (column 2)=1 2; up (column 3)=3 4"),
        ("\"ds\",\"y\",\"cap\"\n\"2026-01-03\",3,9\n\"2026-01-01\",1,9\n\"2026-01-02\",NA,9\n", "y=1 _ 3"),
        ("timestamp,value\n2026-01-13 00:00:00,1\n2026-01-13 00:05:00,2\n", "value=1 2"),
        (
            "sep=;\nSeries;Time;Value\nweb;2026-01-13T00:00:00Z;1,5\nweb;2026-01-13T01:00:00Z;1.002,5\n",
            "web=1.5 1002.5",
        ),
        (
            "Load of the shop\nDate,2026-02-01\n\nTime (UTC),rps,\n60,1,\n \n120,\"1,002.5\",\n,,\n",
            "rps=1 1002.5",
        ),
        ("Time\tmemory\n60\t512 MiB\n120\t513.5 MiB\n", "memory=512 513.5"),
        (
            "time,pod,cpu,mem\n60,a,1,5\n60,b,3,7\n120,a,2,6\n120,b,4,8\n",
            "a/cpu=1 2; a/mem=5 6; b/cpu=3 4; b/mem=7 8",
        ),
        ("Date,Time,n,note\n2026-01-13,23:00,1,x\n2026-01-14,00:00,2,y\n", "n=1 2"),
        ("Month,Orders\n2025-12,1\n2026-01,2\n2026-02,3\n2026-03,4\n", "Orders=1 2 3 4"),
    ] {
        assert_eq!(values(text), expected, "{text}");
    }
}

#[test]
fn all_forms_of_a_time_mean_the_same() {
    for times in [
        ["1768262400", "1768266000.000"],
        ["1768262400000", "1.768266e12"],
        ["1768262400000000", "1768266000000000000"],
        ["2026-01-13T01:00:00+01:00", "2026-01-13 01:00:00.000"],
        ["2026-01-13", "2026-01-12 20:00:00 -0500"],
        ["2026/01/13 00:00", "2026-01-13 01:00:00 +0000 UTC"],
        ["13.01.2026 00:00", "13 Jan 2026 01:00:00"],
        ["13/01/2026 00:00", "13/01/26 01:00"],
        ["1/13/2026 12:00 AM", "1/13/26 1:00"],
        ["2026011300", "20260113010000"],
    ] {
        let (_, series) = series(&file(times.map(|at| (at, 1)))).unwrap().all.remove(0);
        assert_eq!([series.time_at(0), series.time_at(1)], [Some(START), Some(START + 3_600)], "{times:?}");
    }
}

#[test]
fn times_are_read_as_consoles_and_browsers_write_them() {
    for time in [
        "1/13/2026, 1:00:00.000 PM",
        "1/13/2026, 1:00:00\u{202f}PM",
        "1/13/2026 2:00:00 PM +01:00",
        "1/13/2026, 5:00:00 AM PST",
        "13/01/2026, 1:00 p.m.",
        "13.1.2026, 14:00:00 CET",
        "Tue Jan 13 2026 14:00:00 GMT+0100 (Central European Standard Time)",
        "Tue Jan 13 2026 18:30:00 GMT+0530 (India Standard Time)",
        "Tue, 13 Jan 2026 13:00:00 GMT",
        "Tue Jan 13 13:00:00 UTC 2026",
        "Tuesday, January 13, 2026 at 8:00:00 AM GMT-5",
        "January 13th 2026, 13:00:00.000",
        "Jan 13, 2026 @ 13:00:00.000",
        "Jan 13, 2026, 1:00 pm",
        "January 13, 2026, 15:00:00 (UTC+02:00)",
        "2026-01-13 14:00:00 +0100 CET",
        "2026/01/13 07:00:00 America/Chicago",
    ] {
        let text = format!("TimeGenerated [UTC],load\n\"{time}\",1\n2026-01-13T14:00:00Z,2\n");
        let read = series(&text).map(|file| file.all[0].1.time_at(0)).map_err(|why| why.to_string());
        assert_eq!(read, Ok(Some(START + 13 * 3_600)), "{time}");
    }
}

#[test]
fn hours_that_pass_midnight_show_whether_the_day_or_the_month_is_first() {
    for times in [["2/3/2026 23:00", "2/4/2026 0:00"], ["3/2/2026 23:00", "4/2/2026 0:00"]] {
        let (_, series) = series(&file(times.map(|at| (at, 1)))).unwrap().all.remove(0);
        assert_eq!(series.time_at(1), Some(START + 22 * 86_400), "{times:?}");
    }
}

#[test]
fn a_huge_cell_is_refused_with_its_line() {
    for (cell, cause) in [
        ("7".repeat(100_000), "line 3 has a cell of more than 64 KiB"),
        ("7".repeat(9 << 20), "line 3 is longer than 8 MiB"),
        (format!("\"{}", "7\n".repeat(5 << 20)), "line 3 is longer than 8 MiB"),
    ] {
        let said = series(&format!("time,load\n60,1\n120,{cell}\n")).err().map(|why| format!("{why:.200}"));
        assert!(said.as_ref().is_some_and(|said| said.starts_with(cause)), "{said:.200?}");
    }
}

#[test]
fn months_late_samples_and_changes_of_the_clock_keep_every_value() {
    let zone = jiff::tz::TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
    let every = |first: &str, span: &str| -> Vec<i64> {
        let (first, span): (jiff::civil::Date, jiff::Span) = (first.parse().unwrap(), span.parse().unwrap());
        first
            .series(span)
            .take(100)
            .map(|day| day.to_zoned(zone.clone()).unwrap().timestamp().as_second())
            .collect()
    };
    let late = (0..100).map(|step| START + step * 60 + step * 7 % 10).collect();
    for (times, step) in [
        (every("2010-01-01", "P1M"), None),
        (every("2010-01-31", "P1M"), None),
        (every("1990-01-01", "P3M"), None),
        (every("1920-01-01", "P1Y"), None),
        (every("2010-01-01", "P4W"), Some(28 * 86_400)),
        (every("2026-02-01", "P1D"), Some(86_400)),
        (late, Some(60)),
    ] {
        let (_, series) = series(&file(times.iter().zip(0..))).unwrap().all.remove(0);
        assert_eq!(series.values().to_vec(), (0..100).map(f64::from).collect::<Vec<_>>(), "{times:?}");
        assert_eq!(series.step().map(|step| step.as_secs()), step, "{times:?}");
    }
    assert_eq!(values("ds,y\n2026-01-01,1\n2026-02-01,2\n2026-04-01,4\n"), "y=1 2 _ 4");
}

#[test]
fn a_rare_repeated_time_is_reported_and_a_common_one_is_refused() {
    let hours = || (0..48).map(|hour| (START + hour * 3_600, 7));
    let SeriesFile { all, notes, .. } =
        series(&file(hours().chain([(START + 7_200, 8), (START, 7)]))).unwrap();
    assert_eq!(all[0].1.values().iter().position(|value| value.is_nan()), Some(2));
    assert!(
        notes[0].to_string().contains("lines 2 and 51") && notes[1].to_string().contains("lines 4 and 50"),
        "{notes:?}"
    );
    let two_pods = series(&file(hours().flat_map(|(at, value)| [(at, value), (at, 900)])));
    assert!(two_pods.is_err_and(|why| why.to_string().contains("two values for the same time in 48 of 48")));
}

#[test]
fn a_bad_series_is_named_and_the_others_are_read() {
    for bad in [
        "bad,60,1",
        "bad,60,1\nbad,120,#REF!",
        "bad,60,1\nbad,soon,2",
        "bad,60,\nbad,120,",
        "bad,0,1\nbad,1,1\nbad,90000,1",
    ] {
        let file = series(&format!("series_id,ts,value\n{bad}\ngood,60,1\ngood,120,2\n")).unwrap();
        assert_eq!((file.all.len(), file.all[0].0.as_str(), file.unreadable), (1, "good", 1), "{bad}");
        assert!(file.notes[0].to_string().starts_with("bad: "), "{:?}", file.notes);
    }
}

#[test]
fn errors_name_the_cause() {
    for (text, cause) in [
        ("series_id,idx,value\na,0,1\n\na,x,2\n", "line 4: 'x' is not an index"),
        ("series_id,idx,value\na,0,one\n", "line 2: 'one' is not a number"),
        ("series_id,value\na,1\n", "no header names a column of times"),
        ("2026-01-01,1\n2026-01-02,2\n", "no header names a column of times"),
        ("series_id,idx,ts,value\na,1,1,1\n", "several columns have times"),
        ("series_id,idx,value\na,1,1\na,1,2\n", "a: it has two values at index 1"),
        ("series_id,idx,value\na,0,1\na,9000000000000,2\n", "too far apart"),
        ("series_id,idx,value\n", "no rows"),
        ("", "empty"),
        ("time,n\n01/02/2026,1\n01/03/2026,2\n", "'01/02/2026' is ambiguous"),
        ("time,n\n01/02/2026 10:00,1\n01/02/2026 11:00,2\n", "'01/02/2026 10:00' is ambiguous"),
        ("time,n\n2026-01-13 10:00 IST,1\n", "line 2: '2026-01-13 10:00 IST' is not a time"),
        ("time,n\n46035.5,1\n46036.5,2\n", "serial numbers"),
        ("time,n\n60,\"1,234\"\n120,987\n", "line 2: '1,234' is ambiguous"),
        ("time;n\n60;600\n120;1.400\n", "line 3: '1.400' is ambiguous"),
        ("time;n\n60;1,5\n120;2.5\n", "'1,5' in line 2 has a decimal comma"),
        ("time,n\n60,1,5\n120,2,5\n", "line 2 has 3 fields"),
        ("time,n\n60,980 MiB\n120,1.1 GiB\n", "Formatted data"),
        ("time,n\n60,1\n120,2\nTotal,3\n", "line 4: 'Total' is not a time"),
    ] {
        let said = series(text).err().map(|error| format!("{error:#}"));
        assert!(said.as_ref().is_some_and(|said| said.contains(cause)), "{text}: {said:?}");
    }
}

#[test]
fn a_file_with_too_many_times_is_refused_before_its_end() {
    let rows: String = (0..=MAX_TIMES).map(|at| format!("{at},\n")).collect();
    let text = format!("time,load\n{rows}a,row,that,is,too,wide\n");
    assert!(series(&text).is_err_and(|why| why.to_string().contains("more than 1,000,000 different times")));
}

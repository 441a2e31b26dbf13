//! `petrel hpa replay` and `petrel nodes replay`, as programs.

use std::process::Command;

const START: i64 = 1_774_483_200;

/// Replays three days in which `job` needs 20 cores from 09:00 to 09:30, and otherwise 4. Returns
/// the file of decisions and the report, or the error.
fn replay(command: &str, options: &str) -> Result<(String, String), String> {
    let folder = tempfile::tempdir().unwrap();
    let row = |minute: i64| {
        let cores = if (540..570).contains(&(minute % 1440)) { 20 } else { 4 };
        format!("{},1,{cores}\n", START + 60 * minute)
    };
    let rows: String = (0..3 * 1440).map(row).collect();
    std::fs::write(folder.path().join("cpu.csv"), format!("Time,quiet,job\n{rows}")).unwrap();
    let done = Command::new(env!("CARGO_BIN_EXE_petrel"))
        .args([command, "replay", "cpu.csv", "--out", "decisions.csv"])
        .args(options.split(' '))
        .current_dir(folder.path())
        .output()
        .unwrap();
    match done.status.success() {
        true => Ok((
            std::fs::read_to_string(folder.path().join("decisions.csv")).unwrap(),
            String::from_utf8(done.stdout).unwrap(),
        )),
        false => Err(String::from_utf8_lossy(&done.stderr).into_owned()),
    }
}

#[test]
fn a_replay_raises_the_minimum_before_a_daily_job() {
    let (file, _) = replay("hpa", "--series job --learn 2d --start-up 300s --request 500m --max 30").unwrap();
    let mut lines = file.lines();
    assert_eq!(lines.next(), Some("timestamp,min_replicas,target_percent,down_window_s"));
    let rows: Vec<Vec<i64>> =
        lines.map(|line| line.split(',').map(|n| n.parse().unwrap()).collect()).collect();
    let third_day = START + 2 * 86_400;
    assert_eq!(rows[0][0], third_day);
    let minimum = |minute: i64| rows.iter().rfind(|row| row[0] <= third_day + 60 * minute).unwrap()[1];
    assert_eq!(minimum(535), 30, "the job needs 40 pods, but the maximum is 30");
    assert!((8..=10).contains(&minimum(300)) && (8..=10).contains(&minimum(900)), "{file}");
}

#[test]
fn a_replay_names_the_option_that_has_to_change() {
    for (options, option) in [
        ("--learn 2d", "--series"),
        ("--learn 2d --series other", "--series"),
        ("--series job", "--learn"),
        ("--series job --min 5 --max 3", "--max"),
        ("--series job --request 2 --limit 1", "--limit"),
        ("--series job --request 0", "--request"),
        ("--series job --zone Mars/Olympus", "--zone"),
    ] {
        let error = replay("hpa", options).unwrap_err();
        assert!(error.contains(option), "{options}: {error}");
    }
    for options in ["--series job", "--series job --node-cores 0"] {
        assert!(replay("nodes", options).unwrap_err().contains("--node-cores"), "{options}");
    }
}

#[test]
fn a_replay_starts_spare_nodes_before_a_daily_job() {
    let (file, report) = replay("nodes", "--series job --learn 2d --start-up 300s --node-cores 8").unwrap();
    let mut lines = file.lines();
    assert_eq!(lines.next(), Some("timestamp,spare_cores"));
    let rows: Vec<Vec<i64>> =
        lines.map(|line| line.split(',').map(|n| n.parse().unwrap()).collect()).collect();
    let third_day = START + 2 * 86_400;
    assert_eq!(rows[0], [third_day, 0]);
    let spare = |minute: i64| rows.iter().rfind(|row| row[0] <= third_day + 60 * minute).unwrap()[1];
    assert!((13..=20).contains(&spare(535)) && spare(300) == 0 && spare(900) == 0, "{file}");
    let pending = report.lines().find_map(|line| line.strip_prefix("Minutes with pending pods"));
    assert_eq!(pending.unwrap().split_whitespace().collect::<Vec<_>>(), ["5", "0"], "{report}");
    assert!(!report.contains("gains nothing"), "{report}");
}

#[test]
fn a_replay_says_when_a_pool_gains_nothing() {
    for options in ["--series quiet", "--series job --max-spare 0", "--series job --max 1"] {
        let (_, report) = replay("nodes", &format!("{options} --learn 2d --node-cores 8")).unwrap();
        assert!(report.contains("gains nothing"), "{options}: {report}");
    }
}

/// Replays a day in which the load changes between 2 and 3.25 cores. Returns the report, or the error.
fn report(column: &str, [low, high]: [&str; 2]) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let row = |step: i64| format!("{},{}\n", START + 600 * step, if step % 12 < 6 { low } else { high });
    std::fs::write(&file, format!("time,{column}\n{}", String::from_iter((0..144).map(row)))).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_petrel"));
    let done = command.args(["hpa", "replay", "--learn", "20h"]).arg(file.path()).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    if done.status.success() { Ok(text(done.stdout)) } else { Err(text(done.stderr)) }
}

#[test]
fn a_replay_converts_units_of_cpu_to_cores() {
    let in_cores = report("cpu", ["2", "3.25"]).unwrap();
    for (column, values) in [
        ("CPU(cores)", ["2000m", "3250m"]),
        ("cpu", ["2", "3250m"]),
        ("cpu", ["2000000u", "3250000000n"]),
        ("cpu", ["2 cores", "3250 mCPU"]),
        ("cpu (millicores)", ["2000", "3250"]),
        ("cpu [m]", ["2000", "3250"]),
        ("usageNanoCores", ["2000000000", "3250000000"]),
        ("sum:kubernetes.cpu.usage.total", ["2000000000", "3.25e9"]),
    ] {
        assert_eq!(report(column, values).as_ref(), Ok(&in_cores), "{column} {values:?}");
    }
}

#[test]
fn a_replay_refuses_values_that_may_be_no_cores() {
    for (column, values, cause) in [
        ("cpu", ["2000", "3250"], "cores or millicores"),
        ("cpu", ["250.5", "750.5"], "cores or millicores"),
        ("cpu", ["30", "80"], "cores or millicores"),
        ("CPUUtilization", ["2.5", "7.5"], "percent"),
        ("cpu", ["20%", "32%"], "line 2: '20%' has no unit of CPU"),
        ("cpu", ["200Mi", "320Mi"], "line 2: '200Mi' has no unit of CPU"),
        ("Percentage CPU", ["20", "32"], "percent"),
    ] {
        let error = report(column, values).unwrap_err();
        assert!(error.contains(cause), "{column} {values:?}: {error}");
    }
    for column in ["cores", "CPU utilization (cores)", "sum(rate(container_cpu_usage_seconds_total[2m]))"] {
        assert_eq!(report(column, ["250", "750"]).err(), None, "{column}");
    }
    assert_eq!(report("cpu", ["30.5", "80.5"]).err(), None);
}

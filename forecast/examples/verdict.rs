//! Measures the verdict about changes on recorded load: `./dev bench verdict FOLDER [SEED [TRIALS]]`.
//! Each CSV file of the folder has a header, and then a time and a load for each minute.

#[path = "../tests/trials.rs"]
mod trials;

use std::error::Error;
use std::ops::Range;
use trials::{Change, MINUTES, MINUTES_BEFORE, Random, SURVEYED_MINUTES, Watcher, survey, watch};

const TRIALS: usize = 10_000;
const CHANGES: [Change; 4] =
    [Change::MoreErrors, Change::DoubledLatency, Change::Harmless, Change::UselessFix];
/// The minutes of a trial in which its watch takes place.
const WATCH: Range<usize> = MINUTES_BEFORE + 1..MINUTES_BEFORE + 7;
/// The minutes whose mean load is scaled to the request rate.
const SCALES: [(&str, Option<Range<usize>>); 3] = [
    ("during the watch", Some(WATCH)),
    ("before the change", Some(0..MINUTES_BEFORE)),
    ("over the whole trace", None),
];

fn main() -> Result<(), Box<dyn Error>> {
    let folder = std::env::args().nth(1).ok_or("name a folder with traces of load")?;
    let seed = std::env::args().nth(2).map_or(Ok(1), |seed| seed.parse())?;
    let count: usize = std::env::args().nth(3).map_or(Ok(TRIALS), |count| count.parse())?;
    let traces = read(&folder)?;
    println!("{count} trials in each line, on {} traces, with seed {seed}", traces.len());
    for ((when, minutes), rate) in SCALES.iter().flat_map(|scale| [(scale, 5.0), (scale, 50.0)]) {
        println!("{rate} requests a second {when}");
        for (watcher, change) in
            [Watcher::Request, Watcher::Judge].into_iter().flat_map(|one| CHANGES.map(|change| (one, change)))
        {
            let (mut random, mut found, mut undone) = (Random(seed), 0, 0);
            for trace in traces.iter().cycle().take(count) {
                let load = window(trace, &mut random);
                let usual = minutes.clone().map_or(trace.mean, |minutes| mean(&load[minutes]));
                let load: Vec<f64> = load.iter().map(|load| load * rate / usual).collect();
                let worse = watch(&load, change, watcher, &mut random);
                found += usize::from(worse.is_some());
                undone += usize::from(matches!(worse, Some((_, None))));
            }
            let [found, undone] = [found, undone].map(|part| 100.0 * part as f64 / count as f64);
            let reaction = if watcher == Watcher::Request { "undone" } else { "incident" };
            println!(
                "  {:26} found worse {found:6.2} %, {reaction} {undone:6.2} %",
                format!("{watcher:?}, {change:?}")
            );
        }
    }
    // By default, the trials without a change add up to a week of 1,000 workloads.
    let quiet = count * 1_000 * 7 * 24 * 60 / SURVEYED_MINUTES / TRIALS;
    println!("surveys at 5 requests a second over the whole trace");
    for (change, count) in [(Change::Outage, count), (Change::Nothing, quiet)] {
        let mut random = Random(seed);
        let incidents = traces.iter().cycle().take(count).filter(|trace| {
            let load = Vec::from_iter(window(trace, &mut random).iter().map(|load| load * 5.0 / trace.mean));
            survey(&load, change, &mut random)
        });
        println!("  {change:?}: {} incidents in {count} times {SURVEYED_MINUTES} minutes", incidents.count());
    }
    Ok(())
}

struct Trace {
    load: Vec<f64>,
    mean: f64,
}

fn read(folder: &str) -> Result<Vec<Trace>, Box<dyn Error>> {
    let mut files =
        std::fs::read_dir(folder)?.map(|file| Ok(file?.path())).collect::<std::io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "csv"));
    files.sort();
    let mut traces = Vec::new();
    for file in files {
        let text = std::fs::read_to_string(&file)?;
        let load = text.lines().skip(1).map(|line| line.rsplit(',').next().unwrap_or(line).trim().parse());
        let load = load.collect::<Result<Vec<f64>, _>>()?;
        if !load.windows(MINUTES).any(has_load) {
            return Err(format!("{} needs {MINUTES} minutes of load", file.display()).into());
        }
        traces.push(Trace { mean: mean(&load), load });
    }
    if traces.is_empty() { Err(format!("{folder} has no CSV files").into()) } else { Ok(traces) }
}

/// Returns a random part of a trace that has some load before and after the change.
fn window<'a>(trace: &'a Trace, random: &mut Random) -> &'a [f64] {
    loop {
        let load = &trace.load[random.below(trace.load.len() - MINUTES + 1)..][..MINUTES];
        if has_load(load) {
            return load;
        }
    }
}

fn has_load(window: &[f64]) -> bool {
    mean(&window[..MINUTES_BEFORE]) > 0.0 && mean(&window[WATCH]) > 0.0
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

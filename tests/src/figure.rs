//! Prints benchmark results with their targets, and the load of the machine.

use anyhow::{Context, Result};
use std::time::Duration;

pub fn head() {
    println!("{:<70} {:>14} {:>14}", "figure", "measured", "target");
}

pub fn row(figure: &str, measured: String, target: &str) {
    println!("{figure:<70} {measured:>14} {target:>14}");
}

/// Returns the resident memory of a process in megabytes.
pub fn memory(pid: u32) -> Result<f64> {
    megabytes(pid, "VmRSS:")
}

/// Like [`memory`], without the pages of files, such as the program. The kernel can drop those.
pub fn own_memory(pid: u32) -> Result<f64> {
    megabytes(pid, "RssAnon:")
}

/// Returns the highest resident memory of a process so far, in megabytes.
pub fn peak_memory(pid: u32) -> Result<f64> {
    megabytes(pid, "VmHWM:")
}

fn megabytes(pid: u32, field: &'static str) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let size = status.lines().find_map(|line| line.strip_prefix(field)).context(field)?;
    Ok(size.trim().trim_end_matches(" kB").trim().parse::<f64>()? / 1024.0)
}

/// Returns the CPU time that the present threads of a process have used.
pub fn cpu_time(pid: u32) -> Result<Duration> {
    let of_thread = |thread: std::fs::DirEntry| {
        let times = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
        times.split(' ').next()?.parse().ok().map(Duration::from_nanos)
    };
    Ok(std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten().filter_map(of_thread).sum())
}

/// Returns a percentile, with `p` from 0 to 1. `sorted` must be in ascending order.
pub fn percentile(sorted: &[f64], p: f64) -> f64 {
    sorted[((sorted.len() - 1) as f64 * p).round() as usize]
}

/// Prints the median and the 99th percentile of latencies in milliseconds. The target applies to
/// the 99th percentile.
pub fn latencies(name: &str, mut ms: Vec<f64>, target: &str) {
    ms.sort_by(f64::total_cmp);
    row(&format!("{name}: median"), format!("{:.1} ms", percentile(&ms, 0.5)), "");
    row(&format!("{name}: p99"), format!("{:.1} ms", percentile(&ms, 0.99)), target);
}

/// The CPU usage of the machine during a measurement.
/// Time that the hypervisor takes away (`steal`) increases all latencies.
pub struct Machine {
    busy: f64,
    stolen: f64,
    all: f64,
}

impl Machine {
    pub fn begin() -> Machine {
        let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
        let words = stat.lines().next().unwrap_or_default().split_whitespace().skip(1);
        // The fields are: user, nice, system, idle, iowait, irq, softirq, steal. `user` and `nice`
        // already include the time of guest systems.
        let ticks: Vec<f64> = words.take(8).filter_map(|word| word.parse().ok()).collect();
        let sum = |which: &[usize]| which.iter().filter_map(|index| ticks.get(*index)).sum();
        Machine { busy: sum(&[0, 1, 2, 5, 6]), stolen: sum(&[7]), all: ticks.iter().sum() }
    }

    pub fn end(self) -> Machine {
        let now = Machine::begin();
        Machine { busy: now.busy - self.busy, stolen: now.stolen - self.stolen, all: now.all - self.all }
    }

    pub fn row(&self) {
        let share = |ticks: f64| 100.0 * ticks / self.all.max(1.0);
        let shares = format!("{:.0} %, {:.0} %", share(self.busy), share(self.stolen));
        row("  meanwhile all cores: busy, taken away by the hypervisor", shares, "");
    }
}

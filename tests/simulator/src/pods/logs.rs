//! Writes the logs of containers to files, as a kubelet does below `/var/log/pods`.

use crate::{
    Practice,
    object::{self, at, list, text},
    routes::log::read,
};
use jiff::Timestamp;
use serde_json::Value;
use std::{
    collections::HashMap,
    fs::{self, File},
    io::{self, Write},
    path::PathBuf,
};

/// The log files of all containers in a practice cluster.
pub struct PodLogs {
    folder: PathBuf,
    /// The number of restarts and the Unix time of the next line, by the folder of the container.
    written: HashMap<PathBuf, (u64, i64)>,
}

impl PodLogs {
    /// Deletes the content of the folder.
    pub fn new(folder: PathBuf) -> io::Result<PodLogs> {
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&folder)?;
        Ok(PodLogs { folder, written: HashMap::new() })
    }

    /// Appends the log lines since the last call, and deletes the logs of deleted pods.
    pub fn write(&mut self, cluster: &Practice) -> io::Result<()> {
        let pods: Vec<_> = cluster.cluster.lock().store.list("pods", "").cloned().collect();
        let now = cluster.clock().now().as_second();
        let mut before = std::mem::take(&mut self.written);
        for pod in &pods {
            let name = format!("{}_{}_{}", object::namespace(pod), object::name(pod), object::uid(pod));
            for status in list(pod, &["status", "containerStatuses"]) {
                let container = text(status, &["name"]);
                let folder = self.folder.join(&name).join(container);
                let restarts = at(status, &["restartCount"]).as_u64().unwrap_or(0);
                let (last, mut since) = before.remove(&folder).unwrap_or((restarts, 0));
                fs::create_dir_all(&folder)?;
                if last != restarts {
                    append(
                        &folder.join(format!("{last}.log")),
                        pod,
                        container,
                        true,
                        since,
                        i64::MAX,
                        cluster.clock().now(),
                    )?;
                    since = 0;
                }
                let next = append(
                    &folder.join(format!("{restarts}.log")),
                    pod,
                    container,
                    false,
                    since,
                    now,
                    cluster.clock().now(),
                )?;
                self.written.insert(folder, (restarts, next));
            }
        }
        for gone in before.into_keys().filter_map(|folder| folder.parent().map(PathBuf::from)) {
            let _ = fs::remove_dir_all(gone);
        }
        Ok(())
    }
}

/// Appends the log lines between two Unix times. Returns the Unix time of the next line.
fn append(
    path: &PathBuf,
    pod: &Value,
    container: &str,
    previous: bool,
    since: i64,
    until: i64,
    now: Timestamp,
) -> io::Result<i64> {
    let since_time = jiff::Timestamp::from_second(since).unwrap_or_default().to_string();
    let log = read(
        pod,
        container,
        |option| match option {
            "timestamps" => "true",
            "previous" if previous => "true",
            "sinceTime" => &since_time,
            _ => "",
        },
        now,
    );
    // A container that has not started has no log.
    let Ok((log, has_ended)) = log else { return Ok(since) };
    let mut file = File::options().create(true).append(true).open(path)?;
    let mut next = since;
    for line in log.lines() {
        let Some((time, line)) = line.split_once(' ') else { continue };
        let written = time.parse::<jiff::Timestamp>().map_or(0, jiff::Timestamp::as_second);
        // Skip the current second for now, because more lines may still be added to it.
        if written >= until && !has_ended {
            break;
        }
        writeln!(file, "{time} stdout F {line}")?;
        next = written + 1;
    }
    Ok(next)
}

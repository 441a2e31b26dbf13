//! Stores reports on disk until Petrel has received them. Each report is a file.

use crate::report::Report;
use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// Maximum size of all unsent reports in bytes. If it is exceeded, the agent stops reading logs.
const MAX_SPOOL_BYTES: u64 = 16 * 1024 * 1024;

#[derive(Clone, Debug)]
pub struct Spool {
    folder: PathBuf,
}

#[derive(Debug, PartialEq)]
pub enum SpoolOutcome {
    Stored,
    /// The spool is full or cannot be written. The reader keeps the rest of the report.
    Deferred,
}

impl Spool {
    pub fn open(folder: &Path) -> io::Result<Spool> {
        let folder = folder.join("reports");
        // Reports contain log lines, which other users of the node must not read.
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        Ok(Spool { folder })
    }

    /// Stores a report, unless the spool is full.
    pub fn put(&self, report: &Report) -> io::Result<SpoolOutcome> {
        let waiting = self.waiting()?;
        let sizes = waiting.iter().filter_map(|path| Some(fs::metadata(path).ok()?.len()));
        if sizes.sum::<u64>() > MAX_SPOOL_BYTES {
            return Ok(SpoolOutcome::Deferred);
        }
        let last = waiting.last().and_then(|path| path.file_stem()?.to_str()?.parse::<u64>().ok());
        // File names must increase even if no older report is left, so they contain the time.
        let name = last.map_or(0, |last| last + 1).max(jiff::Timestamp::now().as_millisecond() as u64);
        let (new, path) = (self.folder.join("new"), self.folder.join(format!("{name:020}.json")));
        let mut file = File::create(&new)?;
        file.write_all(&serde_json::to_vec(report)?)?;
        file.sync_all()?;
        fs::rename(new, path)?;
        Ok(SpoolOutcome::Stored)
    }

    /// Returns the paths of all unsent reports, oldest first.
    pub fn waiting(&self) -> io::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for item in fs::read_dir(&self.folder)? {
            let path = item?.path();
            if path.extension().is_some_and(|end| end == "json") {
                paths.push(path);
            }
        }
        paths.sort();
        Ok(paths)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::{Pattern, Patterns};
    use jiff::Timestamp;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn only_their_owner_can_read_reports() {
        let folder = tempfile::tempdir().unwrap();
        Spool::open(folder.path()).unwrap();
        let permissions = fs::metadata(folder.path().join("reports")).unwrap().permissions();
        assert_eq!(permissions.mode() & 0o777, 0o700);
    }

    #[test]
    fn reports_wait_in_order_until_there_is_no_room() {
        let folder = tempfile::tempdir().unwrap();
        let spool = Spool::open(folder.path()).unwrap();
        let large = |text: char| Report {
            findings: Vec::new(),
            patterns: vec![Patterns {
                source: Default::default(),
                patterns: vec![Pattern {
                    text: text.to_string().repeat(6 << 20),
                    count: 1,
                    is_error: false,
                    first: Timestamp::UNIX_EPOCH,
                }],
            }],
        };
        for text in ['a', 'b', 'c'] {
            assert_eq!(spool.put(&large(text)).unwrap(), SpoolOutcome::Stored);
        }
        assert_eq!(spool.put(&large('d')).unwrap(), SpoolOutcome::Deferred);
        let waiting = spool.waiting().unwrap();
        let first = fs::read(&waiting[0]).unwrap();
        assert_eq!(serde_json::from_slice::<Report>(&first).unwrap(), large('a'));
        fs::remove_file(&waiting[0]).unwrap();
        assert_eq!(Spool::open(folder.path()).unwrap().put(&large('d')).unwrap(), SpoolOutcome::Stored);
    }
}

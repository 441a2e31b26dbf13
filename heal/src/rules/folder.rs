//! Loads the rule files from their folder, and loads them again when a file changes.

use super::built_in;
use super::pack::Pack;
use super::set::{RuleErrors, RuleFile, Rules};
use actions::catalogue::Catalogue;
use arc_swap::{ArcSwap, ArcSwapOption};
use language::StepCatalogue;
use ledger::{Result, Ticker};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How often to check the folder.
/// Network file systems and mounted ConfigMaps do not notify about changes.
const POLL: Duration = Duration::from_secs(2);

/// The current rules and runbooks. Clones share them. Reloading replaces all of them at once.
#[derive(Clone)]
pub struct RulesHandle {
    inner: Arc<RulesState>,
}

struct RulesState {
    /// The folder with the rule files. `None` means that people have no rules of their own.
    folder: Option<PathBuf>,
    pack: Pack,
    /// The catalogue that gets the runbooks.
    catalogue: Catalogue,
    current: ArcSwap<Rules>,
    refused: ArcSwapOption<String>,
    /// Prevents two reloads at the same time. Otherwise old files could replace newer ones.
    reloading: Mutex<()>,
}

#[derive(Debug, thiserror::Error)]
pub enum RulesError {
    #[error("cannot read the rules in {folder}: {source}")]
    Read { folder: PathBuf, source: std::io::Error },
    #[error("{refused}:\n{}", refused.reports.join("\n"))]
    Refused { refused: RuleErrors },
}

impl RulesHandle {
    /// Creates a handle without rules. Call [`RulesHandle::reload`] to load them, and to put their
    /// runbooks and the built-in ones into `catalogue`.
    pub fn new(folder: Option<PathBuf>, catalogue: &Catalogue) -> RulesHandle {
        RulesHandle::with_pack(folder, Pack::default(), catalogue)
    }

    /// Like [`RulesHandle::new`], with these shipped rules.
    pub fn with_pack(folder: Option<PathBuf>, pack: Pack, catalogue: &Catalogue) -> RulesHandle {
        let (current, refused) = (ArcSwap::default(), ArcSwapOption::empty());
        let state = RulesState {
            folder,
            pack,
            catalogue: catalogue.clone(),
            current,
            refused,
            reloading: Mutex::new(()),
        };
        RulesHandle { inner: Arc::new(state) }
    }

    pub fn current(&self) -> Arc<Rules> {
        self.inner.current.load_full()
    }

    /// Returns the errors in the current files, or `None` if the files are valid. While there are
    /// errors, Petrel continues to use the last valid rules.
    pub fn reload_error(&self) -> Option<Arc<String>> {
        self.inner.refused.load_full()
    }

    /// Loads the files in the folder. Returns whether the rules have changed.
    /// If a file has errors, the old rules stay in use.
    pub fn reload(&self) -> Result<bool, RulesError> {
        let _one_at_a_time = self.inner.reloading.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        let rules = load(self.inner.folder.as_deref(), &self.inner.pack);
        self.inner.refused.store(rules.as_ref().err().map(|error| Arc::new(error.to_string())));
        let rules = rules?;
        let is_new = rules.version() != self.current().version();
        if is_new {
            built_in::load(&self.inner.catalogue, &rules.runbooks);
            self.inner.current.store(Arc::new(rules));
        }
        Ok(is_new)
    }

    /// Reloads the rules whenever a file changes, until `stop` is cancelled. Logs each error once.
    pub async fn watch(&self, stop: CancellationToken) {
        let Some(folder) = &self.inner.folder else { return };
        let (mut before, mut loaded) = (None, None);
        let mut ticker = Ticker::new(POLL, &stop);
        while ticker.next().await {
            let folder = folder.clone();
            let read = move || read(&folder).map_err(|error| error.to_string());
            let Ok(files) = tokio::task::spawn_blocking(read).await else { continue };
            // Load the files only after two reads gave the same content.
            // Otherwise Petrel could load a file that is still being written.
            let is_complete = before.as_ref() == Some(&files);
            before = Some(files);
            if !is_complete || before == loaded {
                continue;
            }
            loaded = before.clone();
            let handle = self.clone();
            let Ok(reloaded) = tokio::task::spawn_blocking(move || handle.reload()).await else { continue };
            let rules = self.current();
            match reloaded {
                Ok(true) => {
                    let count = rules.all().len();
                    tracing::info!(rules.version = rules.version(), rules = count, "loaded new rules");
                }
                Ok(false) => {}
                Err(error) => {
                    tracing::error!(
                        %error,
                        rules.version = rules.version(),
                        "the new rules have errors; the old ones stay in force"
                    );
                }
            }
        }
    }
}

/// Returns a catalogue with the runbooks that are built into Petrel.
pub fn standard_catalogue() -> Catalogue {
    let catalogue = capacity::catalogue();
    built_in::load(&catalogue, &[]);
    catalogue
}

fn load(folder: Option<&Path>, pack: &Pack) -> Result<Rules, RulesError> {
    let files = folder.map(read).transpose()?.unwrap_or_default();
    let rules = Rules::load(&files, &StepCatalogue::standard()).and_then(|rules| rules.with_pack(pack));
    rules.map_err(|refused| RulesError::Refused { refused })
}

/// Reads all `*.heal` files in a folder.
/// Ignores hidden files, which editors and mounted ConfigMaps create.
pub fn read(folder: &Path) -> Result<Vec<RuleFile>, RulesError> {
    let wrong = |source| RulesError::Read { folder: folder.to_path_buf(), source };
    let mut files = Vec::new();
    for item in std::fs::read_dir(folder).map_err(wrong)? {
        let path = item.map_err(wrong)?.path();
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        if name.ends_with(".heal") && !name.starts_with('.') {
            let named = |error: std::io::Error| std::io::Error::new(error.kind(), format!("{name}: {error}"));
            let source = text::file::read(&path).map_err(named).map_err(wrong)?;
            files.push(RuleFile { source, name });
        }
    }
    files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(files)
}

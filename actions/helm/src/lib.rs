//! Helm releases: their history in the cluster, and the program `helm` that changes them.
//!
//! `helm` runs without credentials and without files.
//! `helm` only reaches a local `proxy`, which forwards its calls to the API server.
//! After a crash of Petrel, `helm` can no longer reach the cluster.
//! When Petrel loses the lease of a run, the proxy refuses further changes.
//!
//! Petrel renders a chart once, while it plans.
//! After the approval, it applies a new chart with the rendered manifests as text (see `chart`).

mod chart;
mod copies;
mod fetch;
mod health;
mod history;
mod lookup;
pub mod names;
mod normalize;
mod permit;
mod proxy;
mod release;
mod replicas;
mod resume;
mod run;
mod secret_values;
mod shown;
mod snapshots;
mod stored;
mod values;

pub use chart::release as approved_release;
pub use chart::{has_definitions, is_revision_of, removed_by_uninstall};
pub use copies::{ChartSecretReader, ChartSecrets};
pub use fetch::{FetchError, HelmChart, fetch};
pub use health::{ReleaseObject, health, release_objects};
pub use history::{HistoryEntry, PlannedBase, UpgradedRevision, history};
pub use lookup::{LookupResult, Lookups, changed_since_lookup, with_placeholders};
pub use normalize::normalized_revision;
pub use permit::{HelmLimits, Permit};
pub use proxy::ProxyRules;
pub use release::{Hook, objects, parse_objects};
pub use release::{Release, Revision, newest, revisions};
pub use resume::{HookRun, Resumption, hook_runs, resumption};
pub use run::{HelmError, HiddenReads, RenderedChart, change, render, sanitize_error};
pub use secret_values::SecretValues;
pub use snapshots::{ReleaseSnapshots, RunningStep, is_protected};
pub use stored::check_stored;
pub use values::{check_copies, protect_secrets, read_values, values_for_helm, why_not_plain};

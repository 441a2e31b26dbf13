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
mod fetch;
mod health;
mod history;
mod lookup;
pub(crate) mod names;
mod permit;
mod proxy;
mod release;
mod run;
mod shown;
mod snapshots;
mod source;
mod stored;
mod values;

pub(crate) use chart::{has_definitions, is_revision_of, release as approved_release, removed_by_uninstall};
pub(crate) use fetch::{FetchError, HelmChart, fetch};
pub use health::{health, object_names};
pub(crate) use history::{HistoryEntry, PlannedBase, UpgradedRevision, history};
pub(crate) use lookup::{LookupResult, Lookups, changed_since_lookup, with_placeholders};
pub(crate) use permit::{Permit, change_permit, waiting_place};
pub(crate) use proxy::ProxyRules;
pub(crate) use release::{Hook, objects, parse_objects};
pub use release::{Release, Revision, newest, revisions};
pub(crate) use run::{
    HiddenReads, RenderedChart, TIMED_OUT, change, normalized, render, render_permit, sanitize_error,
};
pub(crate) use snapshots::{ObjectManifests, ReleaseSnapshots, is_protected};
pub use source::{Settings, Source, configure, qualified_chart_name};
pub(crate) use stored::check_stored;
pub(crate) use values::{check_copies, protect_secrets, read_values, values_for_helm, why_not_plain};

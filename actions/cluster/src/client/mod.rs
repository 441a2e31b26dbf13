//! Access to clusters: the registry, and the API calls that Petrel needs.

mod calls;
mod capacity;
mod charts;
mod config;
mod error;
mod health;
mod identity;
mod kinds;
mod pool;
mod registry;
mod transport;

pub use calls::data::{DataConsent, deleted_data, holds_data};
pub use calls::exec::output_of;
pub use calls::list::{PartialList, may_be_shortened};
pub use calls::list_memory::ListMemory;
pub use calls::object::{FIELD_MANAGER, KnownObject, WriteMode};
pub use calls::reads::remembering_reads;
pub use calls::tunnel::ServiceAddress;
pub use capacity::CapacitySettings;
pub use charts::{ChartSource, HelmSettings};
pub use config::{ClusterConfig, is_production};
pub use error::{ClusterError, Missing, Result};
pub use health::Health;
pub use identity::access::*;
pub use identity::user::{KubernetesUser, RESERVED_PREFIX, names_of};
pub use kinds::discover::DiscoveredKind;
pub use kinds::groups::{ResolvedKind, find_kind, has_group, is_served};
pub use kinds::kind::{BuiltInKind, KINDS, by_kind, by_word, nearest, normalize_target, short_kind};
pub use kinds::path::{is_dns_label, is_dns_subdomain};
pub use pool::PoolConfig;
pub use registry::{Cluster, Clusters};
pub use transport::answer::{is_denied_by_webhook, may_be_stored, refusal, without_objects};
pub use transport::connect::{WATCH_S, cluster_of, install_tls};
pub use transport::copies::hiding_copies_of;
pub use transport::json_filter::{JsonFilter, is_huge, memory_of};
pub use transport::warning::{add_warnings, with_warnings};

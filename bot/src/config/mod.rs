//! The configuration in `petrel.toml`. The loader refuses unknown keys and reports their position.
//! Secrets come from files or environment variables, and Petrel never prints them.
//!
//! `settings` contains the result, `load` reads the file, and each other module parses one table.

mod approvals;
pub mod call;
mod cluster_names;
mod company;
mod cost;
mod database;
pub mod discord;
mod external;
mod file;
mod heal;
mod investigate;
mod load;
mod metrics;
mod operations;
mod proxies;
mod room;
mod sandbox;
mod schedule;
mod secret;
mod settings;
pub mod slack;
mod telemetry;
mod token;
mod value;
mod watch;

pub use approvals::Callbacks;
pub use cluster_names::{check_clusters, cluster_references};
pub use company::{AgentLimits, AiAgent, AuditStream, ComplianceCheck, Oidc};
pub use cost::Prices;
pub use external::{ExternalMetrics, TlsFiles};
pub use heal::{AlertmanagerApi, Heal, Intake, IntakeKind, Proof};
pub use investigate::LanguageModel;
pub use load::{CLUSTER_FILE, ConfigError};
pub use metrics::MetricsEndpoint;
pub use operations::Operations;
pub use proxies::TrustedProxies;
pub use room::{Notice, Room};
pub use schedule::ScheduledCommand;
pub use settings::{
    ApiToken, Audit, Config, ConsolePerson, Database, DatabaseSource, RunnerSettings, ServerSettings,
};
pub use telemetry::Telemetry;
pub use value::is_name;

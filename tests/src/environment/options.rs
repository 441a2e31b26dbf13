//! The parts of an environment that a test can choose.

use standins::{discord, slack};

/// The chat platforms, cluster size and additional configuration of an environment.
#[derive(Clone, Debug, Default)]
pub struct EnvironmentOptions {
    pub slack: Option<EventTransport>,
    pub discord: Option<EventTransport>,
    pub slack_rules: slack::Rules,
    pub discord_rules: discord::Rules,
    /// Whether the cluster has enough nodes for about 4,000 pods.
    pub large_cluster: bool,
    /// Whether leases of runs last two seconds. Only for tests that kill many replicas: on a busy
    /// machine, a living replica can lose such a lease too.
    pub short_leases: bool,
    /// Additional settings for the `[[room]]` of each platform.
    pub room_settings: String,
    /// Additional text for `petrel.toml`.
    pub extra_config: String,
}

impl EnvironmentOptions {
    /// Returns options with both Slack and Discord, and high rate limits.
    pub fn both(transport: EventTransport) -> EnvironmentOptions {
        EnvironmentOptions {
            slack: Some(transport),
            discord: Some(transport),
            slack_rules: slack::Rules::compressed(),
            discord_rules: discord::Rules::compressed(),
            ..EnvironmentOptions::default()
        }
    }
}

/// How a chat platform sends events to Petrel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventTransport {
    /// The platform uses a connection that Petrel opened: Slack's Socket Mode or Discord's gateway.
    Connection,
    /// The platform sends signed HTTP requests.
    Http,
}

//! The interfaces for people and programs, such as Slack, the console and the HTTP API.

pub mod api;
pub(crate) mod bearer;
mod button;
pub mod check;
pub mod console;
pub mod discord;
pub mod external_metrics;
mod forecast_options;
pub mod mcp;
pub mod metrics;
pub mod operations;
pub mod platform;
pub mod server;
pub mod slack;
pub mod tls;
pub mod webhooks;

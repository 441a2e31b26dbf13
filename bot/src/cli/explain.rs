//! `petrel policy explain`: what the policy decides about a command, and why.

use super::configured::ConfigArgs;
use crate::database;
use actions::policy::PolicyHandle;
use anstream::println;
use anyhow::{Context, Result};
use app::App;
use app::commands::changes::explain::explain;
use app::commands::grammar::ParseContext;
use clap::{Args, Subcommand};
use model::Actor;
use std::process::ExitCode;
use tokio_util::sync::CancellationToken;

#[derive(Subcommand)]
pub enum PolicyCommand {
    /// Plan a command and show the policy's decision, rule by rule; changes nothing and makes no
    /// request
    Explain(Explain),
}

#[derive(Args)]
pub struct Explain {
    #[command(flatten)]
    configured: ConfigArgs,
    /// The command, as people type it in chat
    command: String,
    /// The identity of the person who would type the command, such as slack:T1:U2 or console:ann
    #[arg(long = "as", value_name = "ACTOR")]
    actor: Actor,
}

impl PolicyCommand {
    /// Prints the explanation. Returns an error exit code if the policy refuses the command, or if
    /// there is no plan.
    pub async fn run(self) -> Result<ExitCode> {
        let PolicyCommand::Explain(explain) = self;
        let mut config = explain.configured.load_offline()?;
        crate::config::Discovery::complete(&mut config).await;
        let policy = PolicyHandle::load(&config.policy, &config.catalogue)?;
        let database = database::open_once(&config.database).await?;
        let app = App::new(config, database.ledger.clone(), policy, CancellationToken::new());
        app.healer.rules.reload().context("cannot use the healing rules")?;
        heal::objective::read(&app.healer).await;
        let outcome = explain.explain(&app).await;
        drop(app);
        database.close().await?;
        outcome
    }
}

impl Explain {
    async fn explain(&self, app: &App) -> Result<ExitCode> {
        let clusters = app.clusters.names();
        let context = ParseContext { grammar: &app.grammar, clusters: &clusters, ..ParseContext::default() };
        let explained = explain(app, &self.actor, &self.actor, &self.command, &context, true, app.now());
        let explained = explained.await.context("cannot explain the command")?;
        for line in &explained.lines {
            println!("{line}");
        }
        Ok(if explained.is_allowed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

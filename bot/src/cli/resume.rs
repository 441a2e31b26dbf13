//! Implements `petrel resume`, with which a person ends the hold after a restore. It is no chat
//! command, because the older database can have linked identities that were revoked since.

use super::configured::ConfigArgs;
use crate::database;
use anstream::println;
use anyhow::{Context, Result};
use app::cards::visible;
use app::settings::Config;
use app::workers::audit::hold;
use ledger::Ledger;
use model::{Actor, Request, RequestState};
use std::process::ExitCode;

#[derive(clap::Args)]
pub struct ResumeArgs {
    #[command(flatten)]
    configured: ConfigArgs,
    /// End the hold, and write this name into the audit log. Without it, nothing changes
    #[arg(long, value_name = "YOUR_NAME")]
    confirm: Option<String>,
    /// Let the requests that have not started run, instead of cancelling them
    #[arg(long, requires = "confirm")]
    keep_waiting: bool,
}

impl ResumeArgs {
    pub async fn run(self) -> Result<ExitCode> {
        let config = self.configured.load_offline()?;
        let database = database::open_once(&config.database).await?;
        let result = self.resume(&config, &database.ledger).await;
        database.close().await?;
        result.map(|()| ExitCode::SUCCESS)
    }

    async fn resume(&self, config: &Config, ledger: &Ledger) -> Result<()> {
        let Some(held) = ledger.replicas().hold().await? else {
            println!("Petrel is not on hold");
            return Ok(());
        };
        let Some(name) = &self.confirm else {
            use RequestState::{Running, Verifying};
            println!("{}", visible::line(&hold::describe(&held)));
            list(
                "Somebody may have denied, cancelled or run these since. --confirm cancels them",
                &hold::requests(ledger, &hold::WAITING).await?,
            );
            list(
                "These continue, or are undone, after --confirm",
                &hold::requests(ledger, &[Running, Verifying]).await?,
            );
            println!("\nRead docs/operate/BACKUP.md#the-hold, then run: petrel resume --confirm YOUR_NAME");
            return Ok(());
        };
        let by: Actor =
            format!("operator:{name}").parse().context("--confirm needs a name without spaces")?;
        if !self.keep_waiting {
            list("Cancelled", &hold::cancel_waiting(ledger, &by, ledger.now()).await?);
        }
        hold::end(ledger, config, &by, ledger.now()).await?;
        println!("Petrel makes changes again");
        Ok(())
    }
}

fn list(title: &str, requests: &[Request]) {
    if !requests.is_empty() {
        println!("\n{title}:");
    }
    for Request { id, ask, .. } in requests {
        println!("  {}  {}  {}", id.short(), ask.person.0, visible::line(&ask.line));
    }
}

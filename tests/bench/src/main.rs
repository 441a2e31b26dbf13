//! Runs the benchmarks that docs/reference/BENCHMARKS.md describes: `./dev bench NAME`.

#![allow(clippy::disallowed_methods, reason = "the real programs run in real time")]

mod ask;
mod chat;
mod clusters;
mod drill;
mod events;
mod first_day;
mod fleet;
mod heal;
mod ledger;
mod patrol;
mod runbook;
mod sandbox;
mod search;
mod spine;
mod storm;
mod wide;

use ::ledger::private::{PrivatePostgres, test_dir};
use anyhow::{Result, bail};

#[tokio::main]
async fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let Some((name, more)) = words.split_first() else { bail!("name a benchmark: ./dev bench NAME") };
    // Start a durable Postgres server first. Otherwise `Environment` would use the server of the
    // tests, which does not wait for the disk.
    drop(PrivatePostgres::start(&test_dir()).await?);
    match name.as_str() {
        "ask" => ask::measure().await,
        "chat" => chat::measure().await,
        "clusters" => clusters::measure(more.first()).await,
        "drill" => drill::measure().await,
        "events" => events::measure(more).await,
        "first-day" => first_day::measure().await,
        "fleet" => fleet::measure(more.first()).await,
        "heal" => heal::measure(more.first()).await,
        "ledger" => ledger::measure().await,
        "patrol" => patrol::measure(more.first()).await,
        "runbook" => runbook::measure().await,
        "sandbox" => sandbox::measure().await,
        "search" => search::measure(more.first()).await,
        "spine" => spine::measure(more.first()).await,
        "storm" => storm::measure(more).await,
        "wide" => wide::measure(more).await,
        _ => bail!("there is no benchmark {name}"),
    }
}

//! Tests the console in headless Chromium, through WebDriver.

mod approvals;
mod changes;
mod charts;
mod driver;
mod editor;
mod keyboard;
mod pages;
mod room;
mod undo;
mod workloads;

use driver::{Browser, Screen};
use tests::environment::Environment;

/// The name of a Deployment and its number of replicas.
type Workload = (&'static str, u32);

const CHECKOUT: Workload = ("checkout", 2);

/// Starts a browser and Petrel, and opens the room `ops` as `who`. Returns `None` if Chromium is
/// not installed, which skips the test.
async fn start_in_room(who: &str, screen: Screen, workloads: &[Workload]) -> Option<(Browser, Environment)> {
    let browser = Browser::start(screen).await?;
    let env = start_environment(workloads).await;
    browser.sign_in(&env.replicas[0].base, who).await;
    Some((browser, env))
}

async fn start_environment(workloads: &[Workload]) -> Environment {
    let env = Environment::with_replicas(1).await.expect("an environment");
    for &(name, replicas) in workloads {
        env.cluster.deployment(name, replicas).await.expect("a deployment");
    }
    env
}

fn url(env: &Environment, path: &str) -> String {
    format!("{}{path}", env.replicas[0].base)
}

//! The log patrol agent. It follows the logs of one node and reports what the engine finds.
//!
//! One thread reads logs. Another thread talks to Petrel and to the cluster.
//! The agent stores findings before it stores its position in the log, so a crash loses no finding.
//! After a crash it can report a finding again. Petrel recognises the repeated id and ignores it.

mod file;
mod find;
mod options;
mod petrel;
mod pipe;
mod pods;
mod positions;
mod reader;
mod rules_file;
mod shared;
mod spool;
mod tail;
mod worker;

pub use find::workload_of;
pub use options::{AgentOptions, RuleOrigin};
pub use petrel::Address;

use pods::ApiServer;
use reader::Reader;
use shared::AgentState;
use spool::{Spool, unless_disk_is_full};
use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::{Arc, atomic::Ordering},
    thread::{self, JoinHandle},
};
use tokio::signal::unix::{SignalKind, signal};

/// Runs until SIGTERM or SIGINT. If standard input is the only source, also stops at its end.
pub fn run(options: AgentOptions) -> Result<(), String> {
    let failed = |error: io::Error| format!("{}: {error}", options.state.display());
    unless_disk_is_full(std::fs::create_dir_all(&options.state)).map_err(failed)?;
    let spool = Spool::open(&options.state).map_err(failed)?;
    let shared = Arc::new(AgentState::default());
    let api = match &options.containers {
        Some(_) => ApiServer::of_this_cluster(&options.node)?,
        None => None,
    };
    let petrel = options.petrel.clone().map(|address| (address, matches!(options.rules, RuleOrigin::Petrel)));
    // An agent that reads only its standard input is meant to end.
    let stays = options.containers.is_some() || options.journal || !options.files.is_empty();
    let node = stays.then(|| options.node.clone());
    let reader = Reader::open(options, spool.clone(), shared.clone(), api.as_ref())?;
    let network = start_network(shared.clone(), move |shared| run_network(petrel, node, api, &spool, shared));
    let network = network.map_err(|error| error.to_string())?;
    reader.run();
    shared.finished.store(true, Ordering::Relaxed);
    shared.reported.notify_one();
    network.join().unwrap_or_else(|_| Err("the network thread panicked".into()))
}

/// Starts the thread for the network.
/// If this thread ends early, the agent stops too, because nobody would send its reports.
fn start_network(
    shared: Arc<AgentState>,
    talk: impl FnOnce(&AgentState) -> Result<(), String> + Send + 'static,
) -> io::Result<JoinHandle<Result<(), String>>> {
    let thread = thread::Builder::new().name("network".into()).stack_size(512 * 1024);
    thread.spawn(move || {
        let ended = catch_unwind(AssertUnwindSafe(|| talk(&shared)));
        shared.stop.store(true, Ordering::Relaxed);
        ended.unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// Does all network calls and handles signals. After the reader has finished, returns as soon as
/// the last report is sent or sending fails. Sends heartbeats only with a `node`.
fn run_network(
    petrel: Option<(Address, bool)>,
    node: Option<String>,
    api: Option<ApiServer>,
    spool: &Spool,
    shared: &AgentState,
) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| error.to_string())?.block_on(async {
        let http = petrel::client()?;
        let send = send_reports(&http, petrel.as_ref().map(|(to, _)| to), spool, shared);
        let rules = async {
            match &petrel {
                Some((from, true)) => petrel::poll_rules(&http, from, shared).await,
                _ => std::future::pending().await,
            }
        };
        let heartbeats = async {
            if let (Some((to, _)), Some(node)) = (&petrel, &node) {
                petrel::send_heartbeats(&http, to, node).await;
            }
        };
        let pods = async {
            match &api {
                Some(api) => api.watch(shared).await,
                None => std::future::pending().await,
            }
        };
        let stop = stop_on_signal(shared)?;
        tokio::select! {
            () = send => Ok(()),
            ((), (), (), ()) = async { tokio::join!(rules, heartbeats, pods, stop) } => Ok(()),
        }
    })
}

/// Sends the reports to Petrel. Without an address, only waits until the reader has finished.
async fn send_reports(http: &reqwest::Client, to: Option<&Address>, spool: &Spool, shared: &AgentState) {
    match to {
        Some(to) => petrel::send(http, to, spool, shared).await,
        None => {
            while !shared.finished.load(Ordering::Relaxed) {
                shared.reported.notified().await;
            }
        }
    }
}

/// Installs handlers for SIGTERM and SIGINT. The returned future stops the reader after a signal,
/// and never completes.
fn stop_on_signal(shared: &AgentState) -> Result<impl Future<Output = ()>, String> {
    let signals = [SignalKind::terminate(), SignalKind::interrupt()].map(signal);
    let [Ok(mut terminate), Ok(mut interrupt)] = signals else {
        return Err("cannot install handlers for SIGTERM and SIGINT".into());
    };
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        shared.stop.store(true, Ordering::Relaxed);
        std::future::pending::<()>().await
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_agent_stops_if_its_network_thread_ends_early() {
        let shared = Arc::new(AgentState::default());
        let network = start_network(shared.clone(), |_| panic!("a bug")).unwrap();
        assert!(network.join().is_err() && shared.stop.load(Ordering::Relaxed));
    }
}

//! Starts the watch of a custom resource only when the cluster serves it.

use futures::stream::{self, BoxStream, StreamExt};
use kube::Client;
use kube::core::DynamicObject;
use kube::runtime::watcher::{Event, Result};
use model::Kind;
use std::time::Duration;

/// How often Petrel asks whether somebody has installed the add-on.
const ASK_EVERY: Duration = Duration::from_mins(1);

type Events = BoxStream<'static, Result<Event<DynamicObject>>>;

/// Reports an empty list while the cluster lacks the kind, and then continues with `watch`.
pub(super) fn once_served(client: Client, kind: Kind, watch: Events) -> Events {
    let waiting = stream::unfold(Duration::ZERO, move |pause| {
        let client = client.clone();
        async move {
            tokio::time::sleep(pause).await;
            let events = match is_served(&client, kind).await {
                Some(true) => return None,
                Some(false) => vec![Ok(Event::Init), Ok(Event::InitDone)],
                None => return Some((stream::iter(Vec::new()), Duration::from_secs(5))),
            };
            Some((stream::iter(events), ASK_EVERY))
        }
    });
    waiting.flatten().chain(watch).boxed()
}

/// Returns `None` if the cluster does not answer.
async fn is_served(client: &Client, kind: Kind) -> Option<bool> {
    match client.list_api_group_resources(kind.api_version()).await {
        Ok(served) => Some(served.resources.iter().any(|resource| resource.name == kind.plural())),
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => Some(false),
        Err(_) => None,
    }
}

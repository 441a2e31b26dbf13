//! Replaces a watch that delivers nothing. A broken watch does not always fail: after a restore of
//! etcd, the API server accepts a resource version from the future, and then sends nothing.

use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use std::time::Duration;

/// Returns the messages of a stream, and calls `start` for a new one after `idle_timeout` without
/// a message.
pub(super) fn restart_if_idle<T: Send + 'static>(
    start: impl Fn() -> BoxStream<'static, T> + Send + 'static,
    idle_timeout: Duration,
) -> BoxStream<'static, T> {
    let messages = stream::unfold((start(), start), move |(mut messages, start)| async move {
        loop {
            match tokio::time::timeout(idle_timeout, messages.next()).await {
                Ok(message) => return Some((message?, (messages, start))),
                Err(_) => messages = start(),
            }
        }
    });
    messages.boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_idle_watch_lists_its_objects_again() {
        let list_and_wait = || stream::iter(["a", "b"]).chain(stream::pending()).boxed();
        let messages = restart_if_idle(list_and_wait, Duration::from_millis(1));
        assert_eq!(messages.take(4).collect::<Vec<_>>().await, ["a", "b", "a", "b"]);
    }
}

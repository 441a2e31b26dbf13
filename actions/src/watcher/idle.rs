//! Replaces a watch that delivers nothing. A broken watch does not always fail: after a restore of
//! etcd, the API server accepts a resource version from the future, and then sends nothing.

use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Returns the messages of a stream, and calls `start` for a new one after `idle_timeout` without
/// a message. Errors are passed on, but do not reset the timeout. A watch can fail for ever with a
/// resource version that the API server no longer accepts.
pub(super) fn restart_if_idle<T: Send + 'static, E: Send + 'static>(
    start: impl Fn() -> BoxStream<'static, Result<T, E>> + Send + 'static,
    idle_timeout: Duration,
) -> BoxStream<'static, Result<T, E>> {
    let messages =
        stream::unfold((start(), start, None), move |(mut messages, start, mut deadline)| async move {
            loop {
                let until = deadline.unwrap_or_else(|| Instant::now() + idle_timeout);
                if Instant::now() < until
                    && let Ok(message) = timeout_at(until, messages.next()).await
                {
                    let message = message?;
                    let deadline = message.is_err().then_some(until);
                    return Some((message, (messages, start, deadline)));
                }
                (messages, deadline) = (start(), None);
            }
        });
    messages.boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_idle_watch_lists_its_objects_again() {
        let list_and_wait = || stream::iter([Ok::<_, ()>("a"), Ok("b")]).chain(stream::pending()).boxed();
        let messages = restart_if_idle(list_and_wait, Duration::from_millis(50));
        assert_eq!(messages.take(4).collect::<Vec<_>>().await, ["a", "b", "a", "b"].map(Ok));
    }

    #[tokio::test]
    async fn a_watch_that_keeps_failing_lists_its_objects_again() {
        let errors = || stream::repeat(()).then(|()| tokio::task::yield_now()).map(Err);
        let list_and_fail = move || stream::iter([Ok("a")]).chain(errors()).boxed();
        let messages = restart_if_idle(list_and_fail, Duration::from_millis(50));
        let lists = messages.filter(|message| std::future::ready(message.is_ok())).take(2).count();
        assert_eq!(tokio::time::timeout(Duration::from_secs(10), lists).await, Ok(2));
    }
}

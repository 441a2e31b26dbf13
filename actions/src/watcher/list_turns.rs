//! Limits how many kinds a watcher lists at the same time, because each holds a page in memory.

use futures::{Stream, StreamExt, stream};
use kube::runtime::watcher::{Event, Result};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Makes each list of a watch wait for a permit of `turns`. The watch itself needs none.
pub(super) fn list_in_turns<T>(
    events: impl Stream<Item = Result<Event<T>>> + Unpin,
    turns: Arc<Semaphore>,
) -> impl Stream<Item = Result<Event<T>>> {
    stream::unfold((events, turns, None), |(mut events, turns, mut turn)| async move {
        let event = events.next().await?;
        if matches!(event, Ok(Event::Init | Event::InitDone) | Err(_)) {
            turn = None;
        }
        // `kube` sends this event before it reads the first page.
        if matches!(event, Ok(Event::Init)) {
            turn = turns.clone().acquire_owned().await.ok();
        }
        Some((event, (events, turns, turn)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use kube::runtime::watcher::Error;

    #[test]
    fn a_list_waits_until_the_other_one_has_ended_or_failed() {
        for end in [Ok(Event::InitDone), Err(Error::NoResourceVersion)] {
            let turns = Arc::new(Semaphore::new(1));
            let watch = |events: Vec<_>| list_in_turns(stream::iter(events), turns.clone()).boxed();
            let mut first = watch(vec![Ok(Event::Init), Ok(Event::InitApply(())), end]);
            let mut second = watch(vec![Ok(Event::Init)]);
            for has_ended in [false, false, true] {
                assert!(first.next().now_or_never().is_some());
                assert_eq!(second.next().now_or_never().is_some(), has_ended);
            }
        }
    }
}

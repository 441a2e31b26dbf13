//! Delays calls to stay below Slack's rate limits: one message per second and channel, and a number
//! of calls per minute for each method (<https://docs.slack.dev/apis/web-api/rate-limits>).
//!
//! Each process counts only its own calls. If all replicas together exceed a limit, Slack responds
//! with `Retry-After`.

use std::collections::HashMap;
use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ApiMethod {
    /// `chat.postMessage`: one call per second and channel.
    Post,
    /// `chat.update`: rate limit tier 3.
    Update,
    /// `chat.postEphemeral`: rate limit tier 4.
    Ephemeral,
    /// `conversations.history`: rate limit tier 3.
    History,
    /// `conversations.open`: rate limit tier 3.
    Open,
}

impl ApiMethod {
    /// Returns the average time between calls, and the maximum number of calls in a burst.
    fn rate(self) -> (Duration, u32) {
        let per_minute = |calls: u32| (Duration::from_secs(60) / calls, calls);
        match self {
            ApiMethod::Post => (Duration::from_secs(1), 1),
            ApiMethod::Update | ApiMethod::History | ApiMethod::Open => per_minute(50),
            ApiMethod::Ephemeral => per_minute(100),
        }
    }
}

/// How long a caller can be late for its turn before it loses its place in the queue.
const ABANDONED: Duration = Duration::from_secs(5);
/// Maximum delay that the queue assigns. A caller with a longer wait must ask again after it.
const AHEAD: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub struct RateLimit {
    queues: HashMap<(ApiMethod, String), Queue>,
    /// The end of each pause that Slack demanded, by method and channel. `None` means all methods,
    /// and an empty channel means all channels.
    closed: HashMap<(Option<ApiMethod>, String), Instant>,
}

#[derive(Debug)]
struct Queue {
    /// The time of the next call if all calls had come at the average rate.
    due: Instant,
    /// The earliest turn of the next caller that has to wait.
    promise: Instant,
    /// The waiting callers with the times of their turns.
    waiting: HashMap<u128, Instant>,
}

impl RateLimit {
    /// Allows `caller` to make a call now, or returns how long it must wait. Each waiting caller
    /// gets its own turn.
    pub fn acquire(
        &mut self,
        method: ApiMethod,
        channel: &str,
        caller: u128,
        now: Instant,
    ) -> Result<(), Duration> {
        self.forget_old(now);
        let closed =
            [(Some(method), channel.to_string()), (Some(method), String::new()), (None, String::new())];
        if let Some(until) = closed.iter().filter_map(|key| self.closed.get(key)).max() {
            return Err(*until - now);
        }
        let (every, burst) = method.rate();
        // Slack limits only new messages per channel, and the other methods per workspace.
        let channel = if method == ApiMethod::Post { channel } else { "" };
        let queue = self.queues.entry((method, channel.to_string()));
        let queue = queue.or_insert_with(|| Queue { due: now, promise: now, waiting: HashMap::new() });
        let ready = queue.due.checked_sub(every * (burst - 1)).unwrap_or(now).max(now);
        let is_in_turn = queue.waiting.is_empty() || queue.waiting.get(&caller).is_some_and(|at| *at <= now);
        if is_in_turn && ready == now {
            queue.waiting.remove(&caller);
            queue.due = queue.due.max(now) + every;
            return Ok(());
        }
        let at = match queue.waiting.get(&caller) {
            Some(at) => (*at).max(ready),
            None => queue.promise.max(ready),
        };
        if at - now > AHEAD {
            return Err(AHEAD);
        }
        queue.promise = queue.promise.max(at + every);
        // Return a positive delay, even if another caller has just taken this turn.
        let at = at.max(now + Duration::from_millis(50));
        queue.waiting.insert(caller, at);
        Err(at - now)
    }

    /// Pauses calls after a response with `Retry-After`.
    pub fn limited(&mut self, method: ApiMethod, channel: &str, wait: Duration, now: Instant) {
        // Slack limits posts per channel, and seems to do the same for edits and ephemeral
        // messages. It limits other methods per workspace.
        let by_channel = matches!(method, ApiMethod::Post | ApiMethod::Update | ApiMethod::Ephemeral);
        let channel = if by_channel { channel } else { "" };
        self.closed.insert((Some(method), channel.to_string()), now + wait);
    }

    /// Pauses all calls, because Slack rejected the token.
    pub fn close(&mut self, wait: Duration, now: Instant) {
        self.closed.insert((None, String::new()), now + wait);
    }

    fn forget_old(&mut self, now: Instant) {
        self.closed.retain(|_, until| *until > now);
        for queue in self.queues.values_mut() {
            queue.waiting.retain(|_, at| now.saturating_duration_since(*at) < ABANDONED);
        }
        self.queues.retain(|_, queue| queue.due > now || !queue.waiting.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn each_channel_takes_one_message_per_second_in_turn() {
        let (mut limit, start) = (RateLimit::default(), Instant::now());
        let mut post = |who, channel: &str, at| limit.acquire(ApiMethod::Post, channel, who, start + ms(at));
        assert_eq!(post(1, "C1", 0), Ok(()));
        assert_eq!(post(2, "C1", 0), Err(ms(1000)));
        assert_eq!(post(3, "C1", 100), Err(ms(1900)));
        assert_eq!(post(4, "C2", 100), Ok(()), "another channel has its own queue");
        assert_eq!(post(3, "C1", 1000), Err(ms(1000)), "it keeps its place in the queue");
        assert_eq!(post(2, "C1", 1000), Ok(()));
        assert_eq!(post(3, "C1", 2000), Ok(()));
        assert_eq!(post(5, "C1", 2000), Err(ms(1000)));
    }

    #[test]
    fn edits_can_come_in_a_burst_and_then_at_the_rate_of_their_tier() {
        let (mut limit, start) = (RateLimit::default(), Instant::now());
        let mut edit = |who, at| limit.acquire(ApiMethod::Update, "C1", who, start + ms(at));
        assert!((0..50).all(|who| edit(who, 0) == Ok(())));
        assert_eq!(edit(50, 0), Err(ms(1200)));
        assert_eq!(edit(51, 0), Err(ms(2400)));
        assert_eq!(edit(50, 1200), Ok(()));
    }

    #[test]
    fn a_channel_that_must_wait_delays_no_other() {
        let (mut limit, now) = (RateLimit::default(), Instant::now());
        limit.limited(ApiMethod::Post, "C1", ms(5000), now);
        assert_eq!(limit.acquire(ApiMethod::Post, "C1", 1, now), Err(ms(5000)));
        assert_eq!(limit.acquire(ApiMethod::Post, "C2", 1, now), Ok(()));
        assert_eq!(limit.acquire(ApiMethod::Update, "C1", 1, now), Ok(()), "another method");
        assert_eq!(limit.acquire(ApiMethod::Post, "C1", 1, now + ms(5000)), Ok(()));
        limit.limited(ApiMethod::History, "C1", ms(5000), now);
        assert_eq!(
            limit.acquire(ApiMethod::History, "C2", 1, now),
            Err(ms(5000)),
            "one limit for the workspace"
        );
        limit.close(ms(9000), now);
        assert_eq!(limit.acquire(ApiMethod::Update, "C3", 1, now), Err(ms(9000)));
    }

    proptest! {
        #[test]
        fn posts_are_never_less_than_a_second_apart(calls in proptest::collection::vec((0..20u128, 0..400u64), 1..200)) {
            let (mut limit, start) = (RateLimit::default(), Instant::now());
            let (mut at, mut last) = (0, None::<u64>);
            for (who, later) in calls {
                at += later;
                if limit.acquire(ApiMethod::Post, "C1", who, start + ms(at)).is_ok() {
                    prop_assert!(last.is_none_or(|last| at - last >= 1000), "{last:?} and {at}");
                    last = Some(at);
                }
            }
        }
    }
}

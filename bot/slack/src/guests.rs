//! Finds out whether a channel has guests or people of other companies (G12).
//!
//! A channel says whether it is shared (<https://docs.slack.dev/reference/objects/conversation-object>),
//! but not whether it has guests. So Petrel compares its members with the workspace's accounts.
//! A channel or a member that Petrel cannot see counts as a guest.

use super::api::SlackApi;
use super::failure::SlackFailure;
use app::cache::Cache;
use app::shown::GuestLookup;
use futures::future::BoxFuture;
use model::RoomId;
use serde::Deserialize;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// After this time, Petrel reads a channel again in the background.
const FRESH: Duration = Duration::from_secs(30);
/// After this time, an answer waits for that.
const STALE: Duration = Duration::from_secs(60);
const PATIENCE: Duration = Duration::from_secs(4);
/// How long Petrel remembers which accounts are guests.
const ACCOUNTS_LAST: Duration = Duration::from_secs(3600);
/// Slack allows 20 calls of `users.list` in a minute.
const MAX_PAGES: usize = 10;
/// Maximum number of accounts to read one by one for each check of a channel.
const MAX_NEW_ACCOUNTS: usize = 20;

#[derive(Clone)]
pub struct SlackGuests {
    api: Arc<SlackApi>,
    /// The answer for each channel. `None` if Slack gave none.
    channels: Cache<String, Option<bool>>,
    accounts: Arc<Mutex<Option<Accounts>>>,
}

struct Accounts {
    read_at: Instant,
    is_guest: HashMap<String, bool>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Channel {
    is_ext_shared: bool,
    is_pending_ext_shared: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Account {
    id: String,
    /// Both kinds of guests are restricted. Those of one channel are also ultra restricted.
    is_restricted: bool,
    is_ultra_restricted: bool,
    is_stranger: bool,
}

impl Account {
    fn is_guest(&self) -> bool {
        self.is_restricted || self.is_ultra_restricted || self.is_stranger
    }
}

impl GuestLookup for SlackGuests {
    fn has_guests<'a>(&'a self, room: &'a RoomId) -> BoxFuture<'a, Option<bool>> {
        Box::pin(async move {
            let Some(channel) = room.slack_channel().map(String::from) else { return Some(false) };
            self.channels.expire(&channel, STALE);
            let read = self.clone().check(channel.clone());
            let found = self.channels.get(channel.clone(), FRESH, PATIENCE, read).await?;
            if found.is_none() {
                self.channels.expire(&channel, Duration::ZERO);
            }
            found
        })
    }
}

impl SlackGuests {
    pub fn new(api: Arc<SlackApi>) -> SlackGuests {
        SlackGuests { api, channels: Cache::default(), accounts: Arc::default() }
    }

    async fn check(self, channel: String) -> Option<bool> {
        match self.read(&channel).await {
            Ok(has_guests) => Some(has_guests),
            Err(failure) => {
                tracing::warn!(channel, "{}", failure.explain("cannot see whether a channel has guests"));
                // After a refusal, such as for a private channel without the app, a retry is useless.
                matches!(failure, SlackFailure::Refused { .. }).then_some(true)
            }
        }
    }

    async fn read(&self, channel: &str) -> Result<bool, SlackFailure> {
        #[derive(Deserialize)]
        struct ChannelInfo {
            channel: Channel,
        }
        #[derive(Deserialize)]
        struct AccountInfo {
            user: Account,
        }
        let of_channel = [("channel", channel)];
        let info: ChannelInfo = self.api.post_form("conversations.info", &of_channel).await?;
        if info.channel.is_ext_shared || info.channel.is_pending_ext_shared {
            return Ok(true);
        }
        let (members, is_complete) = self.list::<String>("conversations.members", &of_channel).await?;
        if !is_complete {
            return Ok(true);
        }
        let mut known = self.accounts.lock().await;
        let accounts = match known.take().filter(|accounts| accounts.read_at.elapsed() < ACCOUNTS_LAST) {
            Some(accounts) => accounts,
            None => {
                let (all, _) = self.list::<Account>("users.list", &[]).await?;
                let is_guest = all.iter().map(|account| (account.id.clone(), account.is_guest())).collect();
                Accounts { read_at: Instant::now(), is_guest }
            }
        };
        let is_guest = &mut known.insert(accounts).is_guest;
        // A guest who was just invited is not in the list yet.
        let new: Vec<&String> =
            members.iter().filter(|member| !is_guest.contains_key(*member)).take(MAX_NEW_ACCOUNTS).collect();
        for member in new {
            let info: AccountInfo = self.api.post_form("users.info", &[("user", member.as_str())]).await?;
            is_guest.insert(member.clone(), info.user.is_guest());
        }
        Ok(members.iter().any(|member| is_guest.get(member) != Some(&false)))
    }

    /// Reads the pages of a method that lists `members`. Also returns whether it has read all.
    async fn list<T>(&self, method: &str, form: &[(&str, &str)]) -> Result<(Vec<T>, bool), SlackFailure>
    where
        T: serde::de::DeserializeOwned + Send,
    {
        #[derive(Deserialize)]
        struct Page<T> {
            members: Vec<T>,
            response_metadata: Option<Cursor>,
        }
        #[derive(Deserialize)]
        struct Cursor {
            #[serde(default)]
            next_cursor: String,
        }
        let (mut all, mut cursor) = (Vec::new(), String::new());
        for _ in 0..MAX_PAGES {
            let mut form = form.to_vec();
            form.push(("limit", "999"));
            form.extend((!cursor.is_empty()).then_some(("cursor", cursor.as_str())));
            let page: Page<T> = self.api.post_form(method, &form).await?;
            all.extend(page.members);
            cursor = page.response_metadata.map(|next| next.next_cursor).unwrap_or_default();
            if cursor.is_empty() {
                break;
            }
        }
        Ok((all, cursor.is_empty()))
    }
}

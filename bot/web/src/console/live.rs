//! Live updates through server-sent events. One `LISTEN` connection to the database informs all
//! streams of the process (`Ledger::subscribe`). A stream then reads only the changed message.
//! After lost notifications, it reads everything that changed since its last event.

use super::auth::viewer::Viewer;
use super::chat::readable::message_for;
use super::chat::rooms;
use super::draw::card::{ButtonFields, CardPage};
use super::draw::message::RoomReader;
use super::draw::{layout, message};
use super::menu::Menu;
use super::pages::{incidents, requests};
use super::problem::ErrorPage;
use app::App;
use axum::{
    Extension,
    extract::{Query, State},
    http::{HeaderMap, HeaderName, header},
    response::{
        IntoResponse, Response,
        sse::{Event, KeepAlive, Sse},
    },
};
use jiff::{SignedDuration, Timestamp};
use ledger::{LedgerError, RoomMessage, Wake};
use model::{IncidentId, RequestId, RoomId};
use serde::Deserialize;
use serde_json::json;
use std::{
    collections::{BTreeSet, HashMap},
    convert::Infallible,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{
    sync::{
        broadcast::{self, error::RecvError},
        mpsc,
    },
    time::Instant,
};
use tokio_stream::wrappers::ReceiverStream;

/// Maximum number of open streams per person, over all tabs and devices.
const MAX_STREAMS: usize = 12;
/// How far before its last event a stream resumes after lost notifications. The margin covers clock
/// differences between replicas and late commits. Sending a change twice is harmless.
const LOOK_BACK: SignedDuration = SignedDuration::from_secs(60);
/// Maximum number of changes to send after lost notifications.
const MAX_CATCH_UP_CHANGES: u32 = 200;
/// How long a stream collects notifications about incidents before it reads them once. A
/// notification does not say which incident has changed, so each one would cause a read.
const COLLECT_NOTIFICATIONS: Duration = Duration::from_millis(300);

/// Minimum time between two updates of the menu, which depends on nearly every change.
const MENU_UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// The number of open streams of each person.
#[derive(Debug, Default)]
pub struct Streams(Mutex<HashMap<String, usize>>);

/// Counts one open stream towards a person's limit until this guard is dropped.
#[derive(Debug)]
struct StreamSlot {
    streams: Arc<Streams>,
    who: String,
}

impl Streams {
    /// Returns `None` if the person already has [`MAX_STREAMS`] open streams.
    fn reserve(self: &Arc<Self>, who: &str) -> Option<StreamSlot> {
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let count = open.entry(who.to_string()).or_default();
        if *count >= MAX_STREAMS {
            return None;
        }
        *count += 1;
        Some(StreamSlot { streams: self.clone(), who: who.to_string() })
    }
}

impl Drop for StreamSlot {
    fn drop(&mut self) {
        let mut open = self.streams.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = open.get_mut(&self.who) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.who);
            }
        }
    }
}

#[derive(Deserialize)]
pub(super) struct StreamQuery {
    room: Option<String>,
    request: Option<RequestId>,
    incident: Option<IncidentId>,
    /// The time of the newest change on the page, in Unix microseconds.
    since: Option<i64>,
}

/// Handles `GET /events`, which streams the updates of the menu and of one page. The parameter
/// `room`, `request` or `incident` selects the page.
pub(super) async fn events(
    State(app): State<App>,
    Extension(streams): Extension<Arc<Streams>>,
    viewer: Viewer,
    headers: HeaderMap,
    Query(query): Query<StreamQuery>,
) -> Result<Response, ErrorPage> {
    let page = open_page(&app, &viewer, &query).await?;
    let slot = streams
        .reserve(&viewer.name)
        .ok_or(ErrorPage::TooMany("You have too many pages open. Close some of them."))?;
    // A browser that reconnects sends the id of its last event.
    let resumed = headers.get("last-event-id").and_then(|id| id.to_str().ok()?.parse().ok());
    let seen = resumed.or(query.since).and_then(|micros| Timestamp::from_microsecond(micros).ok());
    // Subscribe before reading, so that the page misses no change.
    let wakes = app.ledger.subscribe();
    let (out, events) = mpsc::channel(16);
    let seen = seen.unwrap_or_else(|| app.now());
    let feed = PageStream { app, viewer, page, seen, last_incident: None, wakes, out };
    tokio::spawn(async move {
        feed.run().await;
        drop(slot);
    });
    let stream =
        Sse::new(ReceiverStream::new(events)).keep_alive(KeepAlive::new().interval(Duration::from_secs(15)));
    // This header tells nginx not to buffer the events.
    let headers = [(header::CACHE_CONTROL, "no-store"), (HeaderName::from_static("x-accel-buffering"), "no")];
    Ok((headers, stream).into_response())
}

/// Returns the page that `query` selects. Fails if the viewer may not see it.
async fn open_page(app: &App, viewer: &Viewer, query: &StreamQuery) -> Result<OpenPage, ErrorPage> {
    let (who, now) = (viewer.who(), app.now());
    let page = match (&query.room, query.request, query.incident) {
        (Some(room), None, None) => OpenPage::Room(rooms::room_id(app, viewer, room)?),
        (None, Some(request), None) => {
            app.view_for(&who, request, now).await?.ok_or(requests::NO_SUCH)?;
            OpenPage::Request(request)
        }
        (None, None, Some(incident)) => {
            app.incident_for(&who, incident, now).await?.ok_or(incidents::NO_SUCH)?;
            OpenPage::Incident(incident)
        }
        (None, None, None) => OpenPage::Menu,
        _ => {
            return Err(ErrorPage::Bad(
                "The address can have only one of ?room=, ?request= and ?incident=".into(),
            ));
        }
    };
    Ok(page)
}

enum OpenPage {
    Room(RoomId),
    Request(RequestId),
    Incident(IncidentId),
    /// Any other page. Only its menu gets updates.
    Menu,
}

struct PageStream {
    app: App,
    viewer: Viewer,
    page: OpenPage,
    /// The time of the newest change that the browser has.
    seen: Timestamp,
    /// The data that the stream last sent for an incident's page.
    last_incident: Option<incidents::IncidentData>,
    wakes: broadcast::Receiver<Wake>,
    out: mpsc::Sender<Result<Event, Infallible>>,
}

/// Whether the browser still reads the stream.
#[derive(PartialEq)]
enum Browser {
    Connected,
    Gone,
}

impl PageStream {
    /// Runs until the browser disconnects, the session or the process ends, or the database fails.
    /// The browser then reconnects and gets the missed changes.
    async fn run(mut self) {
        let stop = self.app.stop.clone();
        let left = self.viewer.expires.duration_since(self.app.now());
        let session_end = tokio::time::sleep(Duration::try_from(left).unwrap_or_default());
        let out = self.out.clone();
        tokio::select! {
            () = stop.cancelled() => {}
            () = session_end => {}
            () = out.closed() => {}
            ended = self.feed() => {
                if let Err(error) = ended {
                    tracing::warn!(error = &error as &dyn std::error::Error, "live updates stopped because of the database; the browser reconnects");
                }
            }
        }
    }

    async fn feed(&mut self) -> Result<(), LedgerError> {
        let hello = Event::default().retry(Duration::from_secs(2)).comment("here");
        if self.send(hello).await == Browser::Gone || self.catch_up().await? == Browser::Gone {
            return Ok(());
        }
        let mut menu_updates =
            MenuUpdates { wakes: self.app.ledger.subscribe(), read_at: Some(Instant::now()) };
        loop {
            let changed = tokio::select! {
                changed = self.next_change() => changed,
                () = menu_updates.next() => Some(PageChange::Menu),
            };
            let Some(changed) = changed else { return Ok(()) };
            // Stop if the person has signed out or is no longer in the policy file.
            let Some(viewer) = self.viewer.renewed(&self.app).await? else { return Ok(()) };
            self.viewer = viewer;
            // Stop if the person is no longer a member of the room's groups.
            if let OpenPage::Room(room) = &self.page
                && rooms::room_id(&self.app, &self.viewer, room.local_id()).is_err()
            {
                return Ok(());
            }
            let sent = match changed {
                PageChange::Anything => self.catch_up().await?,
                PageChange::Messages(ids) => self.send_messages(ids).await?,
                PageChange::Request => self.send_request().await?,
                PageChange::Incident => {
                    tokio::time::sleep(COLLECT_NOTIFICATIONS).await;
                    // Subscribe again before reading, so that the page misses no change.
                    self.wakes = self.wakes.resubscribe();
                    self.send_incident().await?
                }
                PageChange::Menu => self.send_menu().await?,
            };
            if sent == Browser::Gone {
                return Ok(());
            }
        }
    }

    /// Waits for a change that concerns this page, and combines all notifications that have
    /// arrived.
    async fn next_change(&mut self) -> Option<PageChange> {
        let mut ids = BTreeSet::new();
        let mut wake = self.wakes.recv().await;
        loop {
            match (wake, &self.page) {
                (Err(RecvError::Closed), _) => return None,
                (Err(RecvError::Lagged(_)) | Ok(Wake::Lost), _) => return Some(PageChange::Anything),
                (Ok(Wake::Room { room, message }), OpenPage::Room(mine)) if room == *mine => {
                    ids.insert(message);
                }
                (Ok(Wake::Request(changed)), OpenPage::Request(mine)) if changed == *mine => {
                    return Some(PageChange::Request);
                }
                (Ok(Wake::Event | Wake::Card | Wake::Request(_)), OpenPage::Incident(_)) => {
                    return Some(PageChange::Incident);
                }
                (Ok(_), _) => {}
            }
            wake = match self.wakes.try_recv() {
                Ok(next) => Ok(next),
                Err(broadcast::error::TryRecvError::Lagged(n)) => Err(RecvError::Lagged(n)),
                Err(_) if ids.is_empty() => self.wakes.recv().await,
                Err(_) => return Some(PageChange::Messages(ids)),
            };
        }
    }

    /// Sends all changes that the page may have missed.
    async fn catch_up(&mut self) -> Result<Browser, LedgerError> {
        match &self.page {
            OpenPage::Request(_) => self.send_request().await,
            OpenPage::Incident(_) => self.send_incident().await,
            OpenPage::Menu => Ok(Browser::Connected),
            OpenPage::Room(room) => {
                let since = self.seen.saturating_sub(LOOK_BACK).unwrap_or(self.seen);
                let missed = self
                    .app
                    .ledger
                    .chat()
                    .changed_message_ids(room, &self.viewer.actor, since, MAX_CATCH_UP_CHANGES)
                    .await?;
                self.send_messages(missed).await
            }
        }
    }

    async fn send_messages(&mut self, ids: impl IntoIterator<Item = i64>) -> Result<Browser, LedgerError> {
        let (actor, who) = (self.viewer.actor.clone(), self.viewer.who());
        let mut newest = None;
        for id in ids {
            let sent = match self.app.ledger.chat().room_message(id, &actor).await? {
                // The message was deleted, or only somebody else may see it.
                None => self.send_html(self.seen, message::removed(id).into_string()).await,
                Some(one) => match message_for(&self.app, &actor, &who, one, self.app.now()) {
                    None => continue,
                    Some(one) => self.send_message(&one).await,
                },
            };
            if sent == Browser::Gone {
                return Ok(Browser::Gone);
            }
            newest = newest.max(Some(id));
        }
        // Mark the messages as read. A hidden page closes its stream, so an open one is visible.
        if let (Some(newest), OpenPage::Room(room)) = (newest, &self.page) {
            self.app.ledger.chat().mark_read_up_to(room, &actor, newest).await?;
        }
        Ok(Browser::Connected)
    }

    async fn send_message(&mut self, one: &RoomMessage) -> Browser {
        let clicks = ButtonFields {
            csrf: self.viewer.csrf.clone(),
            room: one.room.local_id().to_string(),
            page: CardPage::Room,
        };
        let reader = RoomReader { actor: &self.viewer.actor, clicks, notice: None };
        let html = message::message(one, &reader).into_string();
        self.send_html(changed_at(one), html).await
    }

    async fn send_request(&mut self) -> Result<Browser, LedgerError> {
        let OpenPage::Request(id) = self.page else { return Ok(Browser::Connected) };
        let Some(html) = requests::live(&self.app, &self.viewer, id, None).await? else {
            return Ok(Browser::Connected);
        };
        Ok(self.send_html(self.app.now(), html.into_string()).await)
    }

    async fn send_incident(&mut self) -> Result<Browser, LedgerError> {
        let OpenPage::Incident(id) = self.page else { return Ok(Browser::Connected) };
        let now = self.app.now();
        let shown = incidents::read(&self.app, &self.viewer, id, now).await?;
        let Some(fresh) = shown.filter(|fresh| self.last_incident.as_ref() != Some(fresh)) else {
            return Ok(Browser::Connected);
        };
        let html = incidents::live(&self.app, &self.viewer, &fresh);
        self.last_incident = Some(fresh);
        Ok(self.send_html(now, html.into_string()).await)
    }

    async fn send_menu(&mut self) -> Result<Browser, LedgerError> {
        let Viewer { actor, menu, .. } = &self.viewer;
        let fresh = Menu::read(&self.app, actor, &self.viewer.who(), self.app.now()).await?;
        if fresh == *menu {
            return Ok(Browser::Connected);
        }
        self.viewer.menu = fresh;
        let data = json!({ "html": layout::menu(&self.viewer.menu, None).into_string() }).to_string();
        // Send no event id. Otherwise a reconnect would resume from it and skip page changes.
        Ok(self.send(Event::default().event("menu").data(data)).await)
    }

    async fn send_html(&mut self, at: Timestamp, html: String) -> Browser {
        self.seen = self.seen.max(at);
        let data = json!({ "html": html }).to_string();
        let event = Event::default().event("draw").id(self.seen.as_microsecond().to_string()).data(data);
        self.send(event).await
    }

    async fn send(&mut self, event: Event) -> Browser {
        match self.out.send(Ok(event)).await {
            Ok(()) => Browser::Connected,
            Err(_) => Browser::Gone,
        }
    }
}

enum PageChange {
    /// Notifications were lost, so anything may have changed.
    Anything,
    Messages(BTreeSet<i64>),
    Request,
    Incident,
    Menu,
}

/// Waits for changes that make the menu outdated.
struct MenuUpdates {
    wakes: broadcast::Receiver<Wake>,
    /// The time for the next update, if something has changed.
    read_at: Option<Instant>,
}

impl MenuUpdates {
    /// Waits until the menu needs an update. Cancelling this future loses no change.
    async fn next(&mut self) {
        loop {
            match self.read_at {
                Some(at) => {
                    tokio::time::sleep_until(at).await;
                    self.read_at = None;
                    // Drop notifications that have arrived so far, because the update includes
                    // them.
                    self.wakes = self.wakes.resubscribe();
                    return;
                }
                None => match self.wakes.recv().await {
                    Err(RecvError::Closed) => std::future::pending().await,
                    _ => self.read_at = Some(Instant::now() + MENU_UPDATE_INTERVAL),
                },
            }
        }
    }
}

fn changed_at(one: &RoomMessage) -> Timestamp {
    one.edited_at.unwrap_or(one.at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_streams_per_person_is_limited() {
        let streams = Arc::new(Streams::default());
        let mut slots: Vec<StreamSlot> = (0..MAX_STREAMS).map(|_| streams.reserve("ann").unwrap()).collect();
        assert!(streams.reserve("ann").is_none());
        assert!(streams.reserve("bob").is_some());
        slots.pop();
        assert!(streams.reserve("ann").is_some());
        drop(slots);
        assert!(streams.0.lock().unwrap().is_empty(), "no counter remains for people without streams");
    }
}

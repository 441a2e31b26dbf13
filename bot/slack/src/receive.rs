//! Receives events, commands and clicks over HTTP and sockets. Stores each one in the inbox before
//! it acknowledges it. The inbox recognises a repeated event by its `event_id` or `trigger_id`, so
//! Petrel handles each event once.

use super::api::SlackApi;
use super::draw;
use super::interaction::{INPUT, interaction, is_on_private_message};
use super::payload::{self, SlashCommand};
use super::received::{ConfirmationForm, ParsedPayload};
use super::reply::SlackReplyTarget;
use app::chat::button::{ButtonPayload, settles_card};
use app::chat::{inbox, thread};
use app::{App, cards};
use jiff::Timestamp;
use ledger::{Arrival, ChatEvent, ClaimedEvent, LedgerError};
use model::{Actor, Request, SubjectId};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum time for storing an event. Slack waits three seconds for the acknowledgement, which
/// leaves some time for the network.
const STORE_TIMEOUT: Duration = Duration::from_millis(2_300);
/// Maximum time for reading the request of a form.
const READ_TIMEOUT: Duration = Duration::from_millis(800);
/// Petrel acknowledges a click after this time, even if Slack has not opened its form yet.
const FORM_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Tells a person that Petrel may or may not have stored their command or click. Even an insert
/// that fails can have committed.
const UNSURE: &str = "Petrel's database does not answer, so your command may or may not have arrived. Wait a minute for \
                      an answer here before you try again.";

/// A payload from Slack.
#[derive(Debug)]
pub enum SlackPayload {
    /// The body of an Events API request.
    Event(Value),
    Command(Box<SlashCommand>),
    Interaction(Value),
}

/// Petrel's response to a payload from Slack.
#[derive(Clone, Debug, PartialEq)]
pub enum Acknowledgement {
    Ack,
    /// An acknowledgement that contains a text for the person or data for Slack.
    Body(Value),
    /// Petrel could not store the event. Slack sends it again.
    SendAgain,
}

pub struct Receiver {
    pub(super) app: App,
    api: Arc<SlackApi>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IsStored {
    Yes,
    Unsure,
}

impl Receiver {
    pub fn new(app: App, api: Arc<SlackApi>) -> Receiver {
        Receiver { app, api }
    }

    /// Handles a payload and returns the response. Returns `Ack` for an event only after storing
    /// it. `signed_at` is the time in the signature of an HTTP request. Socket Mode has none.
    pub async fn receive(&self, incoming: SlackPayload, signed_at: Option<Timestamp>) -> Acknowledgement {
        let started = Instant::now();
        // Clicks need no `sent_at`, because a button names its plan.
        let (kind, sent_at) = match &incoming {
            SlackPayload::Event(event) => ("event", payload::sent_at(event)),
            SlackPayload::Command(_) => ("command", signed_at),
            SlackPayload::Interaction(_) => ("interaction", None),
        };
        let is_form =
            matches!(&incoming, SlackPayload::Interaction(payload) if payload["type"] == "view_submission");
        let is_private =
            matches!(&incoming, SlackPayload::Interaction(payload) if is_on_private_message(payload));
        let thread_ts = match &incoming {
            SlackPayload::Event(payload) => payload["event"]["thread_ts"].as_str(),
            // Other messages of a thread can also stand in the channel, where their clicks get answers.
            SlackPayload::Interaction(click) if click["container"]["is_ephemeral"] == true => {
                click["container"]["thread_ts"].as_str()
            }
            SlackPayload::Interaction(_) | SlackPayload::Command(_) => None,
        }
        .map(String::from);
        let received = match incoming {
            SlackPayload::Event(payload) => payload::event(payload),
            SlackPayload::Command(command) => payload::command(*command),
            SlackPayload::Interaction(payload) => interaction(payload),
        };
        match received {
            Ok(ParsedPayload::Event(arrival)) => {
                let thread = arrival
                    .room
                    .slack_channel()
                    .zip(thread_ts)
                    .map(|(channel, ts)| format!("{channel}:{ts}"));
                let arrival = Arrival { sent_at, thread, ..*arrival };
                if is_form && let Some(why) = self.wrong_cluster(&arrival).await {
                    return keep_form_open(&why);
                }
                let stored = self.store(&arrival, STORE_TIMEOUT.saturating_sub(started.elapsed())).await;
                tracing::debug!(slack.kind = kind, inbox.key = arrival.key, actor = %arrival.actor, ?stored,
                    duration_ms = started.elapsed().as_millis(), "received an event, command or click from Slack");
                if is_private && stored == IsStored::Yes && settles_card(&self.app.grammar, &arrival.event) {
                    self.remove_private_copy(&arrival);
                }
                match stored {
                    IsStored::Yes => Acknowledgement::Ack,
                    IsStored::Unsure if kind == "event" => Acknowledgement::SendAgain,
                    IsStored::Unsure => self.report_possible_loss(kind, is_form, &arrival),
                }
            }
            Ok(ParsedPayload::OpenForm(form)) => {
                self.open_form(*form).await;
                Acknowledgement::Ack
            }
            Ok(ParsedPayload::Challenge(challenge)) => {
                Acknowledgement::Body(json!({ "challenge": challenge }))
            }
            Ok(ParsedPayload::Rejected { url, why }) => {
                self.tell(url, why);
                Acknowledgement::Ack
            }
            Ok(ParsedPayload::Ignored(why)) => {
                tracing::debug!(slack.kind = kind, why, "ignored an event from Slack");
                Acknowledgement::Ack
            }
            // Acknowledge an invalid payload, so that Slack does not repeat it.
            Err(error) => {
                tracing::warn!(slack.kind = kind, %error, "ignored an event from Slack that cannot be read");
                Acknowledgement::Ack
            }
        }
    }

    /// Returns an error text if a person typed the wrong cluster name into a form. If the database
    /// is slow, the vote checks the name later. People who may not read the request get no error
    /// text, so that they cannot guess the name.
    async fn wrong_cluster(&self, arrival: &Arrival) -> Option<String> {
        let ChatEvent::Click { subject, typed: Some(typed), .. } = &arrival.event else { return None };
        let cluster = self.request(&arrival.actor, *subject).await?.plan.target.cluster;
        (*typed != cluster).then(|| "This is not the cluster's name. Type it as the card shows it.".into())
    }

    /// Returns a request if the person may read it, and the database answers in time.
    async fn request(&self, actor: &Actor, subject: SubjectId) -> Option<Request> {
        let view = async {
            let who = self.app.gate.who(actor).await.ok()??;
            self.app.view_for(&who, subject.as_request(), self.app.now()).await.ok()?
        };
        Some(tokio::time::timeout(READ_TIMEOUT, view).await.ok()??.request)
    }

    async fn store(&self, arrival: &Arrival, within: Duration) -> IsStored {
        // Use a task, because an insert can commit even if its future is dropped.
        let task = tokio::spawn(store_and_handle(self.app.clone(), arrival.clone()));
        match tokio::time::timeout(within, task).await {
            Ok(stored) => stored.unwrap_or(IsStored::Unsure),
            Err(_) => {
                tracing::warn!(
                    inbox.key = arrival.key,
                    "the database is too slow to store an event from Slack"
                );
                IsStored::Unsure
            }
        }
    }

    /// Tells the person that their command or click may be lost. Slack repeats neither of them.
    fn report_possible_loss(&self, kind: &str, is_form: bool, arrival: &Arrival) -> Acknowledgement {
        match kind {
            "command" => Acknowledgement::Body(json!({ "response_type": "ephemeral", "text": UNSURE })),
            _ if is_form => keep_form_open(UNSURE),
            _ => {
                self.tell(response_url(arrival), UNSURE.into());
                Acknowledgement::Ack
            }
        }
    }

    /// Opens a form, and stops waiting for Slack after [`FORM_TIMEOUT`]. Stores nothing, because a
    /// click counts only when the person submits the form.
    async fn open_form(&self, mut form: ConfirmationForm) {
        if let ButtonPayload::Decide(token) = &form.action
            && let Some(request) = self.request(&form.actor, token.subject).await
        {
            // Leave out the cluster, whose name the form can ask for.
            let namespace = cards::draw::namespace(&request).map(|name| format!(" in namespace {name}"));
            let (title, namespace) = (cards::draw::title(&request), namespace.unwrap_or_default());
            form.headline = format!("{title}{namespace} (request {})", request.id.short());
        }
        let opened = tokio::spawn(open_form(self.api.clone(), form));
        let _ = tokio::time::timeout(FORM_TIMEOUT, opened).await;
    }

    /// Slack does not send the content of a private message, so Petrel cannot remove only its buttons.
    fn remove_private_copy(&self, arrival: &Arrival) {
        let (api, Some(url)) = (self.api.clone(), response_url(arrival)) else { return };
        tokio::spawn(async move {
            if let Err(failure) = api.delete_clicked(&url).await {
                tracing::info!("{}", failure.explain("cannot remove a private message on Slack"));
            }
        });
    }

    fn tell(&self, url: Option<String>, why: String) {
        let api = self.api.clone();
        tokio::spawn(async move { tell(&api, url, &why).await });
    }
}

fn response_url(arrival: &Arrival) -> Option<String> {
    serde_json::from_str::<SlackReplyTarget>(arrival.reply_to.as_deref()?).ok()?.url
}

/// Stores an event. Only the thread of an incident counts as a thread.
async fn store(app: &App, arrival: &mut Arrival) -> Result<Option<ClaimedEvent>, LedgerError> {
    let now = app.now();
    if let Some(message) = arrival.thread.take()
        && let Some(found) = app.ledger.chat().incident_of_thread(&arrival.room.0, &message).await?
    {
        thread::complete(app, &arrival.actor, &found, &mut arrival.event, now).await?;
        arrival.thread = Some(message);
    }
    inbox::receive(app, arrival, now).await
}

async fn store_and_handle(app: App, mut arrival: Arrival) -> IsStored {
    match store(&app, &mut arrival).await {
        Ok(Some(inbound)) => inbox::spawn(&app, inbound),
        Ok(None) => tracing::info!(
            inbox.key = arrival.key,
            "ignored an event: it is a duplicate, or its unknown sender exceeded the rate limit"
        ),
        Err(error) => {
            tracing::warn!(inbox.key = arrival.key, %error, "cannot store an event from Slack");
            return IsStored::Unsure;
        }
    }
    IsStored::Yes
}

/// Returns a response that keeps the form open with its input and shows the error `why`.
fn keep_form_open(why: &str) -> Acknowledgement {
    Acknowledgement::Body(json!({ "response_action": "errors", "errors": { INPUT.0: why } }))
}

async fn open_form(api: Arc<SlackApi>, form: ConfirmationForm) {
    let Err(failure) = api.open_form(&form.trigger, &draw::form(&form)).await else { return };
    // Slack sent the click twice, and the form is already open.
    if failure.code() == "exchanged_trigger_id" {
        return;
    }
    tracing::warn!("{}", failure.explain("cannot open a form"));
    let typed = match &form.action {
        ButtonPayload::Decide(token) if token.wants_reason => {
            Some(format!("{} {}", token.button, token.subject))
        }
        ButtonPayload::Decide(_) => None,
        ButtonPayload::Send { line, .. } => Some(line.clone()),
    };
    let why = match typed {
        Some(line) => format!("Slack did not open the form. Click again, or type: {line} --why \"...\""),
        None => "Slack did not open the form. Click again, or decide in the console.".to_string(),
    };
    tell(&api, form.memo.url, &why).await;
}

/// Shows a text to the person who clicked.
async fn tell(api: &SlackApi, url: Option<String>, why: &str) {
    let Some(url) = url else { return };
    if let Err(failure) = api.respond(&url, &draw::sentence(why), false).await {
        tracing::warn!("{}", failure.explain("cannot send an error message to a person on Slack"));
    }
}

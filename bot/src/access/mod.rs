//! Decides who may see what, according to the policy. Every page, stream, picture, API call,
//! completion, card and notice uses these functions.

pub mod findings;
pub mod guard;
pub mod inventory;
pub mod needs;
mod objectives;
mod page;
pub mod permission;

pub use guard::{Guard, GuardedPart};
pub use page::Page;

use crate::{
    app::App,
    cards::{Button, ButtonAction, Card},
    config::Room,
};
use actions::{
    cluster::{Cluster, Health},
    identity,
    policy::{Access, IncidentAction, Policy, Principal, Scope},
};
use futures::future::join_all;
use jiff::Timestamp;
use ledger::incident::{Handling, Incident};
use ledger::{
    Actor, Entry, EntryFilter, IncidentFilter, IncidentId, LedgerError, Refusal, Request, RequestFilter,
    RequestId, RequestState, RequestView, RoomId,
};
use std::collections::BTreeSet;

/// Number of rows per database query if a person may not see all rows of a list.
const BATCH: u32 = 200;
/// Maximum number of database queries for one page of a list.
const BATCHES: usize = 20;
/// Maximum number of incidents to search for a person who may not read all of them.
const MAX_INCIDENTS: u32 = 2_000;

/// The names of the clusters that a person may know about.
pub struct VisibleClusters {
    /// Clusters that lists and completions show.
    pub listed: Vec<String>,
    /// Clusters that no list shows, but in which the person may read some objects.
    pub unlisted: Vec<String>,
}

impl App {
    pub fn may_query(&self, who: &Principal, access: &Access, now: Timestamp) -> Result<(), Refusal> {
        self.policy.current().may_query(who, access, &self.labels(&access.cluster), now)
    }

    /// Whether `who` may read a guarded card, line or picture. Its log lines and fixes can need the
    /// extra permissions [`Guard::log`] and [`Guard::fix`].
    pub fn may_read(&self, who: &Principal, guard: &Guard, now: Timestamp) -> bool {
        if guard.is_open() {
            return true;
        }
        is_approver(&self.policy.current(), who, guard)
            || (guard.needs.iter().all(|access| self.may_query(who, access, now).is_ok())
                && (!guard.everything || self.may_read_everything(who, now)))
    }

    /// Whether `who` may read the requests and incidents of every cluster.
    pub fn may_read_everything(&self, who: &Principal, now: Timestamp) -> bool {
        let may = |cluster: &str, query: &str| {
            let access = Access { query: query.into(), cluster: cluster.into(), scope: Scope::AllNamespaces };
            self.may_query(who, &access, now).is_ok()
        };
        let clusters = self.clusters.all();
        clusters.iter().all(|cluster| {
            may(cluster.name(), permission::DESCRIBE) && may(cluster.name(), permission::EVENTS)
        })
    }

    /// Whether everybody in a chat room may read a guarded text. The readers are the members of the
    /// room's groups, or by default everybody in the policy file. Always true for direct messages
    /// and the console.
    pub fn room_may_read(&self, room: &RoomId, guard: &Guard, now: Timestamp) -> bool {
        if guard.is_open() || room.platform() == "console" || is_direct_channel(room) {
            return true;
        }
        self.all_may_read(self.config.room(room).and_then(|settings| settings.groups.as_ref()), guard, now)
    }

    /// Whether all members of these groups may read a guarded text. `None` stands for everybody in
    /// the policy file.
    pub fn all_may_read(&self, groups: Option<&BTreeSet<String>>, guard: &Guard, now: Timestamp) -> bool {
        let readers = self.policy.current().readers(groups);
        !readers.is_empty() && readers.iter().all(|who| self.may_read(who, guard, now))
    }

    /// Removes the parts of a card that `who` may not read, and the buttons that they may not
    /// click. Returns `None` if they may not read the card.
    pub fn card_for_person(&self, who: &Principal, card: Card, now: Timestamp) -> Option<Card> {
        let card = readable_card(card, &|guard| self.may_read(who, guard, now))?;
        Some(self.card_with_buttons_for(who, card, now))
    }

    /// Removes the buttons that `who` may not click, also from the attached incident.
    pub fn card_with_buttons_for(&self, who: &Principal, mut card: Card, now: Timestamp) -> Card {
        card.incident =
            card.incident.map(|incident| Box::new(self.card_with_buttons_for(who, *incident, now)));
        let guard = &card.guard;
        card.buttons.retain(|button| self.may_click(who, guard, &button.id, now));
        // Show an approver "Deny" instead of "Cancel", which is for the requester.
        if card.buttons.iter().any(|button| button.is(ButtonAction::Deny)) {
            card.buttons.retain(|button| !button.is(ButtonAction::Cancel));
        }
        card
    }

    fn may_click(&self, who: &Principal, guard: &Guard, button: &str, now: Timestamp) -> bool {
        let policy = self.policy.current();
        let is_requester = guard.requester.as_ref() == Some(&who.person);
        let may_act = |action| {
            guard.needs.first().is_none_or(|access| {
                policy.may_act_on_incident(action, who, access, &self.labels(&access.cluster), now).is_ok()
            })
        };
        // Petrel checks commands and links when people use them.
        let Some(action) = ButtonAction::named(button) else { return true };
        match action {
            // The requester may not vote, except if a running request asks for approval without
            // naming approvers.
            ButtonAction::Approve | ButtonAction::Deny | ButtonAction::Skip => {
                guard.approvers.is_empty() || (!is_requester && is_approver(&policy, who, guard))
            }
            ButtonAction::Cancel | ButtonAction::Retry | ButtonAction::Undo | ButtonAction::PullRequest => {
                is_requester || guard.approvers.is_empty() || is_approver(&policy, who, guard)
            }
            ButtonAction::TakeOver | ButtonAction::HandBack => may_act(IncidentAction::Take),
            ButtonAction::Silence => may_act(IncidentAction::Silence),
            // Always show the buttons "Accept" and "Restore". The policy can decide about them only
            // with a plan, which Petrel makes after the click.
            ButtonAction::AcceptDrift | ButtonAction::Restore => true,
            ButtonAction::Details => true,
        }
    }

    /// Returns the card as a chat room may see it. If somebody in the room may not read the card,
    /// falls back to its attached incident, or else to just its title, cluster and link.
    pub fn card_for_room(&self, room: &RoomId, card: Card, now: Timestamp) -> Card {
        let card = match self.config.room(room) {
            Some(settings) => with_allowed_buttons(settings, card),
            None => card,
        };
        readable_card(card.clone(), &|guard| self.room_may_read(room, guard, now))
            .unwrap_or_else(|| title_and_link(card))
    }

    /// Returns the parts of a card that every possible reader of a direct conversation may read.
    /// Use it if Petrel does not know who is in the conversation.
    pub fn card_for_unknown_reader(&self, room: &RoomId, card: Card, now: Timestamp) -> Option<Card> {
        let groups = self.config.room(room).and_then(|settings| settings.groups.as_ref());
        readable_card(card, &|guard| self.all_may_read(groups, guard, now))
    }

    /// Whether everybody in a room may read a whole answer. If not, Petrel sends the answer only to
    /// the person who asked.
    pub fn room_may_read_all_parts(&self, room: &RoomId, guard: &Guard, now: Timestamp) -> bool {
        guard.parts().all(|(_, access)| self.room_may_read(room, &access.clone().into(), now))
            && self.room_may_read(room, guard, now)
    }

    /// Returns the clusters that `who` may know about.
    pub fn clusters_for(&self, who: &Principal, now: Timestamp) -> VisibleClusters {
        let shown = |name: &String| self.may_query(who, &guard::cluster(name), now).is_ok();
        let (listed, mut unlisted): (Vec<_>, Vec<_>) = self.clusters.names().into_iter().partition(shown);
        let policy = self.policy.current();
        unlisted.retain(|name| !policy.hides(who, name, &self.labels(name), now));
        VisibleClusters { listed, unlisted }
    }

    /// Returns the health of the clusters that `who` sees in lists. Does not call hidden clusters,
    /// because the response time would reveal that they exist.
    pub async fn health_for(&self, who: &Principal, now: Timestamp) -> Vec<Health> {
        let shown = self.clusters_for(who, now).listed;
        let shown: Vec<Cluster> = shown.iter().filter_map(|name| self.clusters.get(name).ok()).collect();
        join_all(shown.iter().map(Cluster::health)).await
    }

    /// Returns the cluster that a query names. In a cluster with impersonation, calls use the
    /// identity of `who`.
    pub fn client_for(&self, who: &Principal, access: &Access, now: Timestamp) -> Result<Cluster, Refusal> {
        let policy = self.policy.current();
        let refused = |reason| Refusal::Policy { reason };
        let known = self.clusters.get(&access.cluster).ok();
        let cluster = known.filter(|one| !policy.hides(who, one.name(), one.labels(), now));
        let cluster = cluster.ok_or_else(|| refused("There is no such cluster.".to_string()))?;
        self.may_query(who, access, now)?;
        identity::cluster_for(&who.person, &policy, &cluster).map_err(|error| refused(error.to_string()))
    }

    /// Removes the Kubernetes warning events of a request's run if `who` may not read events.
    pub fn without_hidden_events(
        &self,
        who: &Principal,
        mut view: RequestView,
        now: Timestamp,
    ) -> RequestView {
        let access = guard::warnings(&view);
        if let Some(run) = &mut view.run {
            run.warnings.take_if(|_| self.may_query(who, &access, now).is_err());
        }
        view
    }

    pub async fn view_for(
        &self,
        who: &Principal,
        id: RequestId,
        now: Timestamp,
    ) -> Result<Option<RequestView>, LedgerError> {
        let view = self.ledger.view(id).await?;
        let view = view.filter(|view| self.may_read(who, &Guard::view(view), now));
        Ok(view.map(|view| self.without_hidden_events(who, view, now)))
    }

    /// Returns the requests that `who` may read, newest first.
    pub async fn requests_for(
        &self,
        who: &Principal,
        mut filter: RequestFilter,
        now: Timestamp,
    ) -> Result<Page<Request>, LedgerError> {
        let mut page = Page::new(filter.limit, |request: &Request| request.created_at.as_microsecond());
        for _ in 0..BATCHES {
            let batch = self.ledger.requests(&filter).await?;
            filter.before = batch.last().map(|request| request.created_at);
            let shown = |request: &Request| self.may_read(who, &Guard::request(request), now);
            if page.add_batch(batch, filter.limit, shown).is_break() {
                break;
            }
            filter.limit = BATCH;
        }
        Ok(page)
    }

    pub async fn incident_for(
        &self,
        who: &Principal,
        id: IncidentId,
        now: Timestamp,
    ) -> Result<Option<(Incident, Handling)>, LedgerError> {
        let found = self.ledger.incident(id).await?;
        Ok(found.filter(|(incident, _)| self.may_query(who, &guard::incident(&incident.group), now).is_ok()))
    }

    /// Returns the newest incidents that `who` may read.
    pub async fn incidents_for(
        &self,
        who: &Principal,
        filter: IncidentFilter,
        now: Timestamp,
    ) -> Result<Vec<(Incident, Handling)>, LedgerError> {
        let limit = filter.limit;
        let search_limit = if self.may_read_everything(who, now) { limit } else { MAX_INCIDENTS };
        let search = IncidentFilter { limit: search_limit, ..filter };
        let mut incidents = self.ledger.find_incidents(&search).await?;
        incidents.retain(|(incident, _)| self.may_query(who, &guard::incident(&incident.group), now).is_ok());
        incidents.truncate(limit as usize);
        Ok(incidents)
    }

    /// Returns the newest requests that need an approval and that `who` may read.
    pub async fn requests_needing_approval(
        &self,
        who: &Principal,
        now: Timestamp,
    ) -> Result<Vec<RequestId>, LedgerError> {
        let filter =
            RequestFilter { states: vec![RequestState::Awaiting], limit: BATCH, ..RequestFilter::default() };
        Ok(self.requests_for(who, filter, now).await?.rows.iter().map(|request| request.id).collect())
    }

    /// Returns the newest requests whose run waits for an answer and that `who` may read.
    pub async fn requests_with_question(
        &self,
        who: &Principal,
        now: Timestamp,
    ) -> Result<Vec<Request>, LedgerError> {
        let asking = self.ledger.undecided().await?.into_iter().filter(|view| view.asks().is_some());
        Ok(asking
            .filter(|view| self.may_read(who, &Guard::view(view), now))
            .map(|view| view.request)
            .collect())
    }

    /// Returns the audit log entries that `who` may read, newest first: entries about requests that
    /// they may read, and entries about their own actions.
    pub async fn entries_for(
        &self,
        who: &Principal,
        mut filter: EntryFilter,
        now: Timestamp,
    ) -> Result<Page<Entry>, LedgerError> {
        let mut page = Page::new(filter.limit, |entry: &Entry| entry.id);
        let may_read_all = self.may_read_everything(who, now);
        for _ in 0..BATCHES {
            let batch = self.ledger.entries(&filter).await?;
            filter.before = batch.last().map(|entry| entry.id);
            let mut readable = BTreeSet::new();
            if !may_read_all {
                let ids: BTreeSet<RequestId> = batch.iter().filter_map(|entry| entry.request).collect();
                let ids = Some(ids.into_iter().collect());
                let by_id = RequestFilter { ids, limit: filter.limit, ..RequestFilter::default() };
                let mut requests = self.ledger.requests(&by_id).await?;
                requests.retain(|request| self.may_read(who, &Guard::request(request), now));
                readable.extend(requests.iter().map(|request| request.id));
            }
            let policy = self.policy.current();
            let is_own = |entry: &Entry| {
                let actor = entry.actor.parse::<Actor>().ok().filter(|actor| !actor.is_alert());
                actor.and_then(|actor| policy.who(&actor)).is_some_and(|by| by.person == who.person)
            };
            let shown = |entry: &Entry| {
                may_read_all || entry.request.map_or_else(|| is_own(entry), |id| readable.contains(&id))
            };
            if page.add_batch(batch, filter.limit, shown).is_break() {
                break;
            }
            filter.limit = BATCH;
        }
        Ok(page)
    }

    /// Returns why a vote or cancellation was refused. Says "no such request" to a person who may
    /// not read the request.
    pub async fn refusal_for(
        &self,
        actor: &Actor,
        request: RequestId,
        refusal: Refusal,
        now: Timestamp,
    ) -> Result<Refusal, LedgerError> {
        let Some(who) = self.gate.who(actor).await? else { return Ok(refusal) };
        let readable = self.view_for(&who, request, now).await?.is_some();
        Ok(if readable { refusal } else { Refusal::NoSuchRequest })
    }
}

/// Whether `who` may approve a guarded request: as a member of an approving group, or as a
/// substitute while too few approvers are on call.
fn is_approver(policy: &Policy, who: &Principal, guard: &Guard) -> bool {
    let Guard { approvers, requester, votes, .. } = guard;
    policy.voting_groups(who).iter().any(|group| approvers.contains(group))
        || requester.as_ref().is_some_and(|requester| {
            !policy.stands_in_for(who, requester, approvers, votes.unwrap_or(1)).is_empty()
        })
}

/// Whether a room is a platform's channel for direct messages. Returns false for a room from
/// [`RoomId::direct`], because its id names a user and not a channel.
pub fn is_direct_channel(room: &RoomId) -> bool {
    match (room.platform(), room.local_id().split_once(':')) {
        ("slack", Some((_, channel))) => channel.starts_with('D'),
        ("discord", Some((guild, _))) => guild == crate::config::discord::DIRECT,
        _ => false,
    }
}

/// Whether a room lets people click a button.
pub fn allows_button(room: &Room, button: &Button) -> bool {
    match (&button.line, &button.link) {
        (Some(line), _) => room.takes(line.split(' ').next().unwrap_or_default()),
        (None, Some(_)) => true,
        (None, None) => room.takes_button(&button.id),
    }
}

/// Removes the buttons that a room does not allow. If "Approve" is among them, the text says where
/// people can approve.
pub fn with_allowed_buttons(room: &Room, mut card: Card) -> Card {
    let can_approve = |card: &Card| card.buttons.iter().any(|button| button.is(ButtonAction::Approve));
    let had_approve_button = can_approve(&card);
    card.buttons.retain(|button| allows_button(room, button));
    card.incident = card.incident.map(|incident| Box::new(with_allowed_buttons(room, *incident)));
    if had_approve_button && !can_approve(&card) {
        let elsewhere = "Approve it in another room or in the console.";
        card.text = Some(card.text.map_or(elsewhere.into(), |text| format!("{text}\n{elsewhere}")));
    }
    card
}

/// Returns the readable parts of a card, or else of its attached incident.
fn readable_card(mut card: Card, may: &dyn Fn(&Guard) -> bool) -> Option<Card> {
    let incident = card.incident.take().and_then(|incident| readable_card(*incident, may));
    if !may(&card.guard) {
        return incident;
    }
    let card = readable_parts(card, |access| may(&Guard::from(access.clone())));
    Some(Card { incident: incident.map(Box::new), ..card })
}

/// Removes each guarded part of a card for which the reader lacks the permission.
fn readable_parts(card: Card, may: impl Fn(&Access) -> bool) -> Card {
    let refused = card.guard.parts().filter(|&(_, access)| !may(access));
    let hidden: Vec<GuardedPart> = refused.map(|(part, _)| part).collect();
    hidden.into_iter().fold(card, Card::without)
}

fn title_and_link(card: Card) -> Card {
    Card {
        cluster: card.cluster,
        link: card.link,
        text: Some("Details are hidden because not everybody in this room may read them.".into()),
        ..Card::titled(card.tone, card.title)
    }
}

/// Adds a note to a card which only the person who asked can see.
pub fn only_for_you(card: Card) -> Card {
    let why = "Only visible to you, because not everybody in this room may read it.";
    Card { footer: Some(card.footer.map_or(why.into(), |footer| format!("{footer} · {why}"))), ..card }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cards::{ButtonStyle, CardField, Code, GuardedField, Tone};

    #[test]
    fn a_card_shows_only_the_parts_that_its_reader_may_see() {
        let access =
            |query: &str| Access { query: query.into(), cluster: "prod".into(), scope: Scope::Cluster };
        let (log, fix, past) = (Some(access("logs")), Some(access("describe")), vec![access("events")]);
        let guard = Guard { log, fix, past, ..Guard::default() };
        let (log, fix, reason) = ("Log of", "Fix", "Why fixes stopped");
        let fields = vec![CardField::new("Severity", "x")];
        let code = Some(Code::plain("a line".into()));
        let buttons =
            vec![Button { part: Some(GuardedPart::Past), ..Button::new("any", "Show", ButtonStyle::Plain) }];
        let mut card = Card { guard, code, buttons, fields, ..Card::titled(Tone::Bad, "Sick") };
        for field in [GuardedField::WhyFixesStopped, GuardedField::Fix, GuardedField::LogOf] {
            card.insert_guarded(0, field, "x".into(), Vec::new());
        }
        for (allowed, shown, has_code) in [
            ("logs", vec![log, "Severity"], true),
            ("describe", vec![fix, reason, "Severity"], false),
            ("", vec!["Severity"], false),
        ] {
            let card = readable_parts(card.clone(), |access| access.query == allowed);
            let labels: Vec<&str> = card.fields.iter().map(|field| field.label.as_str()).collect();
            assert_eq!((labels, card.code.is_some()), (shown, has_code), "{allowed}");
            assert!(card.buttons.is_empty(), "readers without the permission see no button about the past");
        }
    }

    #[test]
    fn a_hidden_card_has_no_news() {
        let news = Some(crate::cards::UnreadSummary::BreakGlass { change: "restart".into() });
        assert_eq!(title_and_link(Card { news, ..Card::titled(Tone::Urgent, "Restart") }).news, None);
    }

    #[test]
    fn only_direct_messages_are_direct() {
        let direct = |room: &str| is_direct_channel(&RoomId(room.into()));
        assert!(direct("slack:T1:D9") && direct("discord:dm:9"));
        assert!(!direct("slack:T1:C9") && !direct("discord:100:9") && !direct("console:dm"));
    }
}

//! The calendar: planned and temporary changes, schedules, freezes, maintenance and silences in all clusters.

use crate::access::conflicts::Conflicts;
use crate::access::{Guard, guard};
use crate::cards::draw;
use crate::commands::grammar::{ParseContext, ParsedCommand, parse};
use crate::{App, address};
use actions::policy::{Access, Principal, Scope};
use chrono::DateTime;
use jiff::{SignedDuration, Timestamp};
use ledger::{LedgerError, RequestFilter};
use model::incident::{Matcher, Silence};
use model::{Request, RequestState, StandingPlan};
use std::collections::BTreeMap;
use text::secret::hide_typed;

/// How far ahead the calendar shows freezes and schedules. Planned changes have no such limit.
pub const AHEAD: SignedDuration = SignedDuration::from_hours(14 * 24);
/// Maximum number of open requests to search for planned changes.
const MAX_REQUESTS: u32 = 500;
/// Maximum number of listed runs per schedule. If a schedule has more, the calendar shows only its
/// next run.
const MAX_TIMES: usize = 14;

/// The value of [`CalendarEntry::kind`] for maintenance.
pub const MAINTENANCE: &str = "maintenance";

#[derive(Clone, Debug, PartialEq)]
pub struct CalendarEntry {
    /// The kind of entry: `change`, `temporary`, `plan`, `schedule`, `freeze`, `maintenance` or `silence`.
    pub kind: &'static str,
    pub from: Timestamp,
    pub until: Option<Timestamp>,
    pub text: String,
    pub clusters: Vec<String>,
    pub namespace: Option<String>,
    /// The path of a console page.
    pub link: Option<String>,
    pub guard: Guard,
}

impl CalendarEntry {
    fn of_request(kind: &'static str, request: &Request, from: Timestamp, until: Option<Timestamp>) -> Self {
        let needs = if request.state == RequestState::Awaiting { ", needs approval" } else { "" };
        let ticket = request.ask.ticket.as_ref().map(|ticket| format!(", {ticket}")).unwrap_or_default();
        CalendarEntry {
            kind,
            from,
            until,
            text: format!("{} (by {}{ticket}{needs})", draw::title(request), request.ask.person),
            clusters: vec![request.plan.target.cluster.clone()],
            namespace: request.plan.target.namespace.clone(),
            link: Some(format!("/requests/{}", request.id)),
            guard: Guard::request(request),
        }
    }

    fn with_conflict(self, request: &Request, conflicts: &Conflicts) -> CalendarEntry {
        let guard = Guard::all([self.guard, conflicts.guard(request.id)]);
        CalendarEntry { text: conflicts.added_to(request.id, self.text), guard, ..self }
    }

    pub fn of_silence(silence: Silence) -> CalendarEntry {
        let Matcher { cluster, namespace, .. } = silence.matcher.clone();
        let cluster = cluster.unwrap_or_default();
        let why = format!("{} (by {})", silence.why, silence.by);
        let (kind, text, access) = match silence.matcher.target() {
            None => (MAINTENANCE, why, maintenance_access(&cluster, namespace.as_deref())),
            Some(target) => {
                let incident = silence.incident.map(|id| format!(", incident {}", id.short()));
                let text = format!("{target}{}: {}", incident.unwrap_or_default(), why.trim_start());
                ("silence", text, Access::events(&cluster, Scope::of(namespace.as_deref())))
            }
        };
        CalendarEntry {
            kind,
            from: silence.from,
            until: Some(silence.until),
            text,
            clusters: vec![cluster],
            namespace,
            link: silence.incident.map(|id| format!("/incidents/{id}")),
            guard: access.into(),
        }
    }

    /// Returns the affected place, such as `prod-eu/shop` or `12 clusters`.
    pub fn place(&self) -> String {
        match (self.clusters.as_slice(), &self.namespace) {
            ([cluster], Some(namespace)) => format!("{cluster}/{namespace}"),
            (few, _) if few.len() <= 4 => few.join(", "),
            (many, _) => format!("{} clusters", many.len()),
        }
    }
}

/// The permission to see maintenance. People who may see a cluster may also see its cluster-wide
/// maintenance.
pub fn maintenance_access(cluster: &str, namespace: Option<&str>) -> Access {
    match namespace {
        None => guard::cluster(cluster),
        Some(_) => Access::events(cluster, Scope::of(namespace)),
    }
}

impl App {
    /// Tells this replica's policy about announced maintenance.
    pub async fn refresh_maintenance(&self, now: Timestamp) -> Result<(), LedgerError> {
        // Include ended windows, because rules ask about the time of a request that still waits.
        let mut announced =
            self.ledger.incidents().silences(now - jiff::SignedDuration::from_hours(7 * 24)).await?;
        announced.retain(|silence| silence.maintenance().is_some());
        self.policy.set_maintenance(&announced);
        Ok(())
    }

    /// Returns the planned entries that `who` may see, in the order of their start.
    pub async fn calendar_for(
        &self,
        who: &Principal,
        now: Timestamp,
    ) -> Result<Vec<CalendarEntry>, LedgerError> {
        let until = now + AHEAD;
        let mut all = self.coming_changes(who, now).await?;
        all.extend(self.temporary_changes(who, now).await?);
        all.extend(self.standing_plans(who, now).await?);
        all.extend(self.silences_for(who, now).await?);
        all.extend(self.coming_schedules(who, now, until));
        all.extend(self.coming_freezes(who, now, until));
        all.sort_by_key(|one| one.from);
        Ok(all)
    }

    async fn coming_changes(
        &self,
        who: &Principal,
        now: Timestamp,
    ) -> Result<Vec<CalendarEntry>, LedgerError> {
        let states = vec![RequestState::Awaiting, RequestState::Approved];
        let filter = RequestFilter { states, limit: MAX_REQUESTS, ..RequestFilter::default() };
        let open = self.requests_for(who, filter, now).await?.rows;
        let conflicts = self.conflicts_for(who, &Vec::from_iter(&open), now).await?;
        let planned = |request: Request| {
            let from = request.ask.not_before.filter(|at| *at > now)?;
            let until = request.plan.temporary_for().map(|lasts| from + lasts);
            Some(
                CalendarEntry::of_request("change", &request, from, until)
                    .with_conflict(&request, &conflicts),
            )
        };
        Ok(open.into_iter().filter_map(planned).collect())
    }

    /// Returns the temporary changes that are in effect.
    async fn temporary_changes(
        &self,
        who: &Principal,
        now: Timestamp,
    ) -> Result<Vec<CalendarEntry>, LedgerError> {
        let active = self.ledger.temporary().active().await?;
        if active.is_empty() {
            return Ok(Vec::new());
        }
        let ids = Some(active.iter().map(|change| change.request).collect());
        let filter =
            RequestFilter { ids, only_temporary: true, limit: MAX_REQUESTS, ..RequestFilter::default() };
        let requests = self.requests_for(who, filter, now).await?.rows;
        let conflicts = self.conflicts_for(who, &Vec::from_iter(&requests), now).await?;
        let entry = |request: &Request| {
            let change = active.iter().find(|change| change.request == request.id)?;
            let entry = CalendarEntry::of_request("temporary", request, change.began_at, change.until);
            Some(entry.with_conflict(request, &conflicts))
        };
        Ok(requests.iter().filter_map(entry).collect())
    }

    /// Returns the standing plans, each with its bounds and what it has set.
    async fn standing_plans(
        &self,
        who: &Principal,
        now: Timestamp,
    ) -> Result<Vec<CalendarEntry>, LedgerError> {
        let active = self.ledger.standing().active(None).await?;
        if active.is_empty() {
            return Ok(Vec::new());
        }
        let ids = Some(active.iter().map(StandingPlan::request).collect());
        let filter = RequestFilter { ids, limit: MAX_REQUESTS, ..RequestFilter::default() };
        let requests = self.requests_for(who, filter, now).await?.rows;
        let entry = |plan: &StandingPlan| {
            let request = requests.iter().find(|request| request.id == plan.request())?;
            let target = plan.target();
            let (bounds, began_at, ends_at) = match plan {
                StandingPlan::Pods(plan) => {
                    let (rest, min) = (plan.state.rest, plan.state.written.min);
                    (
                        format!("{} to {} pods, now at least {min}", rest.min, rest.max),
                        plan.began_at,
                        plan.ends_at(),
                    )
                }
                StandingPlan::Pool(plan) => {
                    let (most, spare) = (plan.terms.max_nodes, plan.state.written.nodes());
                    (format!("0 to {most} spare nodes, now {spare}"), plan.began_at, plan.ends_at())
                }
            };
            let entry = CalendarEntry::of_request("plan", request, began_at, ends_at);
            Some(CalendarEntry {
                text: format!("Standing plan of {} {}: {bounds}", target.kind, target.name),
                link: if matches!(plan, StandingPlan::Pods(_)) {
                    address::target(&target)
                } else {
                    entry.link.clone()
                },
                ..entry
            })
        };
        Ok(active.iter().filter_map(entry).collect())
    }

    /// Returns the silences and maintenance that have not ended and that `who` may see.
    pub async fn silences_for(
        &self,
        who: &Principal,
        now: Timestamp,
    ) -> Result<Vec<CalendarEntry>, LedgerError> {
        let entries = self.ledger.incidents().silences(now).await?.into_iter().map(CalendarEntry::of_silence);
        Ok(entries.filter(|entry| self.may_read(who, &entry.guard, now)).collect())
    }

    fn coming_schedules(&self, who: &Principal, now: Timestamp, until: Timestamp) -> Vec<CalendarEntry> {
        let clusters = self.clusters.names();
        let context = ParseContext { grammar: &self.grammar, clusters: &clusters, ..ParseContext::default() };
        let mut all = Vec::new();
        for scheduled in &self.config.schedules {
            let Ok(ParsedCommand::Ask(line)) = parse(&scheduled.line, &context) else { continue };
            let guard = Guard::from(Access::describe(&line.target));
            if !self.may_read(who, &guard, now) {
                continue;
            }
            let start = DateTime::from_timestamp(now.as_second(), 0).unwrap_or_default();
            let times = scheduled.at.after(&start.with_timezone(&scheduled.zone));
            let times = times.filter(|time| !scheduled.is_repetition(time.to_utc()));
            let times = times.filter_map(|time| Timestamp::from_second(time.timestamp()).ok());
            let mut times: Vec<Timestamp> = times.take_while(|at| *at < until).take(MAX_TIMES + 1).collect();
            let mut text = format!("{}: {}", scheduled.name, hide_typed(&line.canonical));
            if times.len() > MAX_TIMES {
                times.truncate(1);
                text.push_str(" (repeats often; later runs are not shown)");
            }
            all.extend(times.into_iter().map(|from| CalendarEntry {
                kind: "schedule",
                from,
                until: None,
                text: text.clone(),
                clusters: vec![line.target.cluster.clone()],
                namespace: line.target.namespace.clone(),
                link: None,
                guard: guard.clone(),
            }));
        }
        all
    }

    fn coming_freezes(&self, who: &Principal, now: Timestamp, until: Timestamp) -> Vec<CalendarEntry> {
        let names = self.clusters_for(who, now).listed;
        let clusters: BTreeMap<_, _> =
            names.into_iter().map(|name| (name.clone(), self.labels(&name))).collect();
        let windows = self.policy.current().coming_freezes(who, &clusters, now, until);
        let planned = windows.into_iter().map(|window| CalendarEntry {
            kind: "freeze",
            from: window.from,
            until: Some(window.until),
            text: window.name,
            guard: Guard::all(window.clusters.iter().map(|name| guard::cluster(name).into())),
            clusters: window.clusters,
            namespace: None,
            link: None,
        });
        planned.collect()
    }
}

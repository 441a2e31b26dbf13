//! The command `waiting` lists what needs the caller's attention, and their open requests. In a
//! chat, `/petrel` alone does the same.

use crate::App;
use crate::access::conflicts::Conflicts;
use crate::access::needs::AttentionItems;
use crate::cards::{Card, ListedRequest, Table, Tone, draw, visible::without_markup};
use crate::commands::reply::{Caller, CommandResult, Reply};
use crate::shown::Shown;
use ledger::{IncidentFilter, LedgerError, RequestFilter};
use model::incident::Incident;
use model::{Request, RequestState};

const MAX_REQUESTS: u32 = 50;
const MAX_INCIDENTS: u32 = 50;
/// Maximum number of incidents in the table, so that they do not bury the requests.
const LISTED_INCIDENTS: usize = 10;
/// Maximum number of commands to suggest for a command without its id.
const MAX_SUGGESTIONS: usize = 3;
/// Follows `approve` or `deny`, and names the only request to suggest. The parser refuses it, so
/// such a line decides nothing.
pub const SUGGEST: &str = " --suggest ";

pub async fn list(app: &App, caller: &Caller) -> CommandResult {
    let needs = app.needs(&caller.who, caller.now).await?;
    let filter = RequestFilter {
        states: RequestState::OPEN.to_vec(),
        person: Some(caller.who.person.clone()),
        limit: MAX_REQUESTS,
        ..RequestFilter::default()
    };
    let mut mine = app.requests_for(&caller.who, filter, caller.now).await?.rows;
    let is_listed =
        |id| needs.questions.iter().chain(&needs.expiring).any(|request: &Request| request.id == id);
    mine.retain(|own| !is_listed(own.id));
    let mine = ListedRequest::read_all(&app.ledger, mine, caller.now).await?;
    let listed = needs.approvals.iter().chain(&needs.questions).chain(&needs.expiring);
    let listed = Vec::from_iter(listed.chain(mine.iter().map(|one| &one.request)));
    let conflicts = app.conflicts_for(&caller.who, &listed, caller.now).await?;
    Ok(Reply::private(card(&needs, &mine, &conflicts)))
}

/// Suggests complete commands for an `approve`, `deny` or `take` without an id, if there are only a
/// few choices. Show the text only to the caller. It has no buttons, because people should see the
/// plan before they decide.
pub async fn suggest_request_ids(
    app: &App,
    caller: &Caller,
    typed: &str,
) -> Result<Option<String>, LedgerError> {
    let (typed, only) = typed.split_once(SUGGEST).map_or((typed, None), |(typed, id)| (typed, Some(id)));
    let lines: Vec<String> = match typed.trim().trim_start_matches('/').to_ascii_lowercase().as_str() {
        command @ ("approve" | "deny" | "reject") => {
            let (command, why) =
                if command == "approve" { (command, "") } else { ("deny", " --why \"...\"") };
            let approvals = app.needs(&caller.who, caller.now).await?.approvals;
            let line = |request: &Request| {
                let what = format!("{} in {}", draw::title(request), draw::place(request));
                format!("`{command} {}{why}`: {}", request.id.short(), without_markup(&what))
            };
            approvals.iter().filter(|one| only.is_none_or(|id| id == one.id.short())).map(line).collect()
        }
        "take" | "ack" | "acknowledge" => {
            let filter = IncidentFilter { open: true, limit: MAX_INCIDENTS, ..IncidentFilter::default() };
            let open = app.incidents_for(&caller.who, filter, caller.now).await?;
            let free = open.iter().map(|(incident, _)| incident).filter(|one| one.attended_by().is_none());
            let line = |incident: &Incident| {
                let cluster = incident.group.cluster().map(|name| format!(" on {name}")).unwrap_or_default();
                let id = incident.id.short();
                let what = without_markup(&format!("{}{cluster}", incident.title()));
                format!("`take {id}`: {what}")
            };
            free.map(line).collect()
        }
        _ => return Ok(None),
    };
    let are_few = (1..=MAX_SUGGESTIONS).contains(&lines.len());
    Ok(are_few.then(|| format!("Nothing was done. You can type:\n{}", lines.join("\n"))))
}

fn card(needs: &AttentionItems, mine: &[ListedRequest], conflicts: &Conflicts) -> Card {
    if needs.count() == 0 && mine.is_empty() {
        let text = Some("`help` lists all commands.".into());
        return Card { text, ..Card::titled(Tone::Neutral, "Nothing is waiting for you") };
    }
    let until = |request: &Request, what: &str| match request.expires_at {
        Some(at) => format!("{what} until {}", draw::time(at)),
        None => what.into(),
    };
    let request = |request: &Request, what: String| {
        let title = conflicts.added_to(request.id, draw::listed_title(request));
        let namespace = draw::namespace(request).unwrap_or_default().into();
        let row = vec![request.id.short(), what, request.plan.target.cluster.clone(), namespace, title];
        (row, format!("/requests/{}", request.id))
    };
    let (critical, other) = needs.critical_and_other_incidents();
    let critical = &critical[..critical.len().min(LISTED_INCIDENTS)];
    let other = &other[..other.len().min(LISTED_INCIDENTS - critical.len())];
    let (rows, links): (Vec<_>, Vec<_>) = (critical.iter().map(row))
        .chain(needs.approvals.iter().map(|one| request(one, until(one, "your approval"))))
        .chain(needs.questions.iter().map(|one| request(one, "your decision".into())))
        .chain(needs.expiring.iter().map(|one| request(one, until(one, "an approval of your request"))))
        .chain(
            mine.iter()
                .map(|one| request(&one.request, format!("your request: {}", draw::lower(&one.status)))),
        )
        .chain(other.iter().map(row))
        .unzip();
    let more = needs.incidents.len() - critical.len() - other.len() + needs.unchecked;
    let (tone, mut title) = match (needs.count(), needs.approvals.len()) {
        (0, _) => (Tone::Neutral, "Your open requests".to_string()),
        (1, 1) => (Tone::Waiting, "1 request needs your approval".into()),
        (all, votes) if all == votes => (Tone::Waiting, format!("{votes} requests need your approval")),
        (1, _) => (Tone::Waiting, "1 thing needs you".into()),
        (all, _) => (Tone::Waiting, format!("{all} things need you")),
    };
    if needs.count() > 0 && !mine.is_empty() {
        title += &format!(", and you have {}", draw::count(mine.len() as u64, "open request"));
    }
    let mut help =
        "`request <ID>` shows details and buttons. `approve <ID>` and `deny <ID>` decide.".to_string();
    if !needs.incidents.is_empty() {
        help += " `take <ID>` takes over an incident.";
    }
    Card {
        text: (more > 0).then(|| Shown::own(format!("{more} more: `incidents` lists all open incidents."))),
        table: Table::new(&["id", "waiting for", "cluster", "namespace", "what"], rows, links),
        footer: Some(help),
        link: Some("/requests".into()),
        ..Card::titled(tone, title)
    }
}

/// Returns the row of an incident, and its link.
fn row(incident: &Incident) -> (Vec<String>, String) {
    let cluster = incident.group.cluster().unwrap_or_default();
    let namespace = incident.group.namespace().unwrap_or_default();
    let what = incident.title();
    let waits_for = format!("somebody to look ({})", incident.severity.word());
    (
        vec![incident.id.short(), waits_for, cluster.into(), namespace.into(), what],
        format!("/incidents/{}", incident.id),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::examples;

    #[test]
    fn the_title_counts_all_rows() {
        let request = || examples::request("checkout", examples::needs(1));
        let needs = AttentionItems { approvals: vec![request()], ..AttentionItems::default() };
        let own = ListedRequest { request: request(), status: "Scheduled".into(), tone: Tone::Working };
        assert_eq!(
            card(&needs, &[own], &Conflicts::default()).title,
            "1 request needs your approval, and you have 1 open request"
        );
    }
}

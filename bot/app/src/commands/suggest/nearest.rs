//! Suggests the command that a person probably meant. It adds a missing cluster or namespace, and
//! corrects names such as `deploy/chekout`, the namespace `shopp` or `get pds`.

use super::completion::{self, option};
use super::names::kinds;
use crate::App;
use crate::access::VisibleClusters;
use crate::cards::{Card, code_span, literal};
use crate::commands::grammar;
use crate::commands::grammar::{
    BREAK_GLASS, CLUSTER, CompletionNames, ParseContext, ParsedCommand, join, parse, send_instead,
    with_option,
};
use crate::commands::line::{access_of, ask_from_person};
use crate::commands::reply::{Caller, Reply};
use crate::shown::Shown;
use actions::policy::{ExplainedDecision, Principal, RequestFacts};
use cluster::by_word;
use jiff::Timestamp;
use ledger::{Activity, InventoryFilter};
use model::{Actor, Kind, KnownObject, Target, WORKLOADS};
use text::similar::nearest;

const MAX_SUGGESTIONS: usize = 3;
/// Maximum number of objects with the same name to search.
const MAX_SEARCHED_OBJECTS: u32 = 20;
/// Maximum number of objects to compare with a misspelt name.
const MAX_COMPARED_OBJECTS: u32 = 5_000;

/// Whether the inventory shows that a workload does not exist. False if `who` may not see the
/// workload, or if the inventory cannot tell.
pub async fn is_missing(app: &App, who: &Principal, target: &Target, now: Timestamp) -> bool {
    let Target { cluster, namespace, kind, name, .. } = target;
    if !WORKLOADS.contains(kind) || !app.may_get(who, cluster, kind, namespace.as_deref(), name, now).await {
        return false;
    }
    // Ask this first, because the first inventory of a cluster arrives in parts.
    let watched = app.ledger.inventory().watched_clusters().await.unwrap_or_default();
    let resource = Kind::named(kind).map_or("", Kind::plural);
    if !watched.iter().any(|one| one.cluster == *cluster && one.missing.iter().all(|gap| gap != resource)) {
        return false;
    }
    let named = InventoryFilter {
        clusters: vec![cluster.clone()],
        kinds: vec![kind.clone()],
        namespace: namespace.clone(),
        name: Some(name.clone()),
        // Treat a deleted workload as existing, because `restore` can create it again.
        gone_since: Some(Timestamp::UNIX_EPOCH),
        limit: 1,
        ..InventoryFilter::default()
    };
    app.objects_for(who, named, now).await.is_ok_and(|found| found.is_empty())
}

/// Returns a context without a default cluster or namespace.
fn parse_context<'a>(app: &'a App, clusters: &'a VisibleClusters) -> ParseContext<'a> {
    ParseContext {
        grammar: &app.grammar,
        clusters: &clusters.listed,
        hidden: &clusters.unlisted,
        ..ParseContext::default()
    }
}

/// Whether the policy refuses every plan of the command `line` because it has no reason.
pub fn needs_why(app: &App, caller: &Caller, line: &str) -> bool {
    refusal(app, caller, line).is_some_and(|refused| refused.decision.needs_why())
}

/// Returns the refusal of the command `line`, if the policy refuses it whatever its plan is.
fn refusal(app: &App, caller: &Caller, line: &str) -> Option<ExplainedDecision> {
    let (policy, clusters) = (app.policy.current(), app.clusters_for(&caller.who, caller.now));
    let context = parse_context(app, &clusters);
    let Ok(ParsedCommand::Ask(parsed)) = parse(line, &context) else { return None };
    let ask = ask_from_person(&policy, caller, parsed, line).ok()?;
    // Assume no recent activity. The gate checks the policy's caps later, when the person sends the
    // command.
    let (labels, activity) = (app.labels(&ask.target.cluster), Activity::default());
    let (who, now) = (&caller.who, caller.now);
    let asked = RequestFacts { who, ask: &ask, cluster_labels: &labels, activity: &activity, now };
    policy.refusal_before_planning(asked)
}

/// Removes the buttons of changes that the policy refuses this person. A button stays if a reason or
/// break-glass would help, because its answer leads there.
pub fn without_refused(app: &App, actor: &Actor, who: &Principal, mut card: Card, now: Timestamp) -> Card {
    card.incident = card.incident.map(|incident| Box::new(without_refused(app, actor, who, *incident, now)));
    let is_refused = |line: &str| {
        let caller = Caller {
            actor: actor.clone(),
            who: who.clone(),
            room: None,
            key: String::new(),
            now,
            sent_at: None,
        };
        refusal(app, &caller, line).is_some_and(|one| one.obstacle.is_none() && !one.decision.needs_why())
    };
    card.buttons.retain(|button| {
        !button.line.as_deref().is_some_and(|line| app.grammar.is_change(line) && is_refused(line))
    });
    card
}

/// Makes the buttons of a card ask for a reason if the policy refuses their command without one.
pub fn with_reasons(app: &App, caller: &Caller, mut card: Card) -> Card {
    for button in &mut card.buttons {
        if !button.wants_reason && button.line.as_deref().is_some_and(|line| needs_why(app, caller, line)) {
            button.wants_reason = true;
            button.label.push_str(" with a reason");
        }
    }
    card
}

/// Returns a reply for the caller alone, which adds suggestions for the command `line` to `card`.
/// Returns `None` if there is no suggestion.
pub async fn private_suggestion(app: &App, caller: &Caller, line: &str, card: &Card) -> Option<Reply> {
    let card = suggest(app, &caller.who, line, card, caller.now).await?;
    Some(Reply::private_error(with_reasons(app, caller, card)))
}

/// Suggests other commands if the object that a command names does not exist. Returns `None` if
/// there is no suggestion. Show the card only to `who`, because it can contain names that are
/// hidden from others.
async fn suggest(app: &App, who: &Principal, line: &str, card: &Card, now: Timestamp) -> Option<Card> {
    if let Some(card) = suggest_namespace(app, who, line, card, now).await {
        return Some(card);
    }
    let clusters = app.clusters_for(who, now);
    let context = parse_context(app, &clusters);
    let mut lines = Vec::new();
    if let Some((Some(kind), name)) = grammar::object(context.grammar, line) {
        let anywhere = name_filter(Some(kind), name);
        let in_cluster = InventoryFilter {
            clusters: option(line, "-c", "--cluster").into_iter().map(String::from).collect(),
            ..anywhere.clone()
        };
        let namespace = option(line, "-n", "--namespace").map(String::from);
        let typed = InventoryFilter { namespace, ..in_cluster.clone() };
        // If the command names an existing object, something else is wrong.
        if !app.objects_for(who, typed.clone(), now).await.ok()?.is_empty() {
            return None;
        }
        // Search the typed cluster first, because many clusters can have an object of this name.
        let mut searches = vec![in_cluster, anywhere];
        // People often type the name of a workload for its pods, or mistake the workload's kind.
        if kind == "Pod" || WORKLOADS.contains(kind) {
            searches.insert(1, InventoryFilter { kinds: WORKLOADS.to_strings(), ..typed });
        }
        lines = commands_for_first_match(app, who, line, searches, &context, now).await;
    }
    if lines.is_empty() {
        lines = commands_for_similar_names(app, who, line, &context, now).await;
    }
    if lines.is_empty() {
        let names = completion::names(app, who, line, &context, now).await;
        lines.extend(corrected(line, &names));
    }
    with_suggestions(card, lines)
}

/// Suggests namespaces for a query that names an object but no namespace. Suggests only objects
/// that `who` may see, and only queries that `who` may run. Only `who` may see the resulting card.
pub async fn suggest_namespace(
    app: &App,
    who: &Principal,
    line: &str,
    card: &Card,
    now: Timestamp,
) -> Option<Card> {
    let clusters = app.clusters_for(who, now);
    let context = parse_context(app, &clusters);
    let cluster = match parse(line, &context) {
        Ok(ParsedCommand::Query(query)) if query.namespace.is_none() => query.cluster,
        _ => return None,
    };
    // In `get pods`, the word after the command is a kind and not a name.
    let (kind, name) = grammar::object(context.grammar, line)
        .filter(|(kind, name)| kind.is_some() || by_word(name).is_none())?;
    let objects = InventoryFilter { clusters: vec![cluster], ..name_filter(kind, name) };
    let mut lines = commands_for_first_match(app, who, line, vec![objects], &context, now).await;
    lines.retain(|other| match parse(other, &context) {
        Ok(ParsedCommand::Query(query)) => {
            query.namespace.is_some() && app.may_query(who, &access_of(&query), now).is_ok()
        }
        _ => false,
    });
    with_suggestions(card, lines)
}

/// Completes the card about an invalid command. If the object's kind, namespace or cluster is
/// missing, or its name is misspelt, the card suggests complete commands.
pub async fn locate(
    app: &App,
    who: &Principal,
    typed: &str,
    card: Card,
    context: &ParseContext<'_>,
    now: Timestamp,
) -> Card {
    // Start from the command with corrected typing errors, if there is one.
    let line = card.buttons.first().and_then(|button| button.line.as_deref()).unwrap_or(typed);
    let Some((_, name)) = grammar::object(context.grammar, line) else { return card };
    let kind = grammar::object(context.grammar, typed).and_then(|(kind, _)| kind);
    let is_complete = kind.is_some() && parse(line, context).is_ok();
    let (cluster, namespace) = (option(line, "-c", "--cluster"), option(line, "-n", "--namespace"));
    let search = |cluster: Option<&str>, namespace: Option<&str>| InventoryFilter {
        clusters: cluster.into_iter().map(String::from).collect(),
        namespace: namespace.map(String::from),
        ..name_filter(kind, name.clone())
    };
    // Search the default cluster and namespace first.
    let searches = vec![
        search(cluster.or(context.cluster), namespace.or(context.namespace)),
        search(cluster, namespace),
    ];
    let mut lines = commands_for_first_match(app, who, line, searches, context, now).await;
    if is_complete && !lines.is_empty() {
        return card;
    }
    if lines.is_empty() {
        // The card's title names the first mistake. Add the unknown name as a second mistake.
        let place = namespace.map(|namespace| format!(" in {namespace}")).unwrap_or_default();
        let text = Some(Shown::own(literal(&format!("Also, Petrel cannot find '{name}'{place}."))));
        let near = commands_for_similar_names(app, who, line, context, now).await;
        if let Some(card) = with_suggestions(&Card { text, ..card.clone() }, near) {
            return card;
        }
    }
    if !is_complete && lines.is_empty() && context.clusters.len() <= MAX_SUGGESTIONS {
        let in_each = context.clusters.iter().map(|cluster| with_option(line, CLUSTER, cluster));
        lines = in_each.filter_map(|line| canonical_query(&line, context)).collect();
    }
    with_suggestions(&Card { text: None, ..card.clone() }, lines).unwrap_or(card)
}

/// Returns the canonical command if it is a valid query.
fn canonical_query(line: &str, context: &ParseContext<'_>) -> Option<String> {
    match parse(line, context) {
        Ok(ParsedCommand::Query(line)) => Some(line.canonical),
        _ => None,
    }
}

/// Selects objects by name. Without a `kind`, searches all of [`kinds`].
fn name_filter(kind: Option<&str>, name: String) -> InventoryFilter {
    let kinds = kind.map_or_else(kinds, |kind| vec![kind.to_string()]);
    InventoryFilter { kinds, name: Some(name), limit: MAX_SEARCHED_OBJECTS, ..InventoryFilter::default() }
}

/// Returns `line` for each object that a search finds. Uses the first search that leads to a valid
/// command.
async fn commands_for_first_match(
    app: &App,
    who: &Principal,
    line: &str,
    searches: Vec<InventoryFilter>,
    context: &ParseContext<'_>,
    now: Timestamp,
) -> Vec<String> {
    for search in searches {
        // Ignore errors, because suggestions are optional.
        let found = app.objects_for(who, search, now).await.unwrap_or_default();
        let lines = commands_for_objects(line, &found, context);
        if !lines.is_empty() {
            return lines;
        }
    }
    Vec::new()
}

/// Returns commands for the objects whose name and namespace are most similar to those in `line`.
/// Keeps the kind and the cluster.
async fn commands_for_similar_names(
    app: &App,
    who: &Principal,
    line: &str,
    context: &ParseContext<'_>,
    now: Timestamp,
) -> Vec<String> {
    let Some((Some(kind), name)) = grammar::object(context.grammar, line) else { return Vec::new() };
    let objects = InventoryFilter {
        clusters: option(line, "-c", "--cluster").or(context.cluster).into_iter().map(String::from).collect(),
        kinds: vec![kind.to_string()],
        limit: MAX_COMPARED_OBJECTS,
        ..InventoryFilter::default()
    };
    let mut found = app.objects_for(who, objects, now).await.unwrap_or_default();
    if let Some(typed) = option(line, "-n", "--namespace").or(context.namespace) {
        let near = nearest(typed, found.iter().filter_map(|one| one.namespace.as_deref())).map(String::from);
        found.retain(|one| one.namespace == near);
    }
    keep_nearest_name(&mut found, &name);
    let mut lines = commands_for_objects(line, &found, context);
    lines.retain(|other| other != line);
    lines
}

/// Returns the workloads whose name is most similar to the first word of a search. The other words
/// and filters of the search still apply.
pub async fn similar_workloads(
    app: &App,
    who: &Principal,
    mut search: InventoryFilter,
    now: Timestamp,
) -> Vec<KnownObject> {
    let Some(text) = search.text.take() else { return Vec::new() };
    let (name, rest) = text.split_once(' ').map_or((text.as_str(), None), |(name, rest)| (name, Some(rest)));
    if search.kinds.is_empty() {
        search.kinds = WORKLOADS.to_strings();
    }
    let objects = InventoryFilter { text: rest.map(String::from), limit: MAX_COMPARED_OBJECTS, ..search };
    let mut found = app.objects_for(who, objects, now).await.unwrap_or_default();
    keep_nearest_name(&mut found, name);
    found
}

/// Keeps only the objects whose name is most similar to `typed`.
fn keep_nearest_name(objects: &mut Vec<KnownObject>, typed: &str) {
    let near = nearest(typed, objects.iter().map(|one| one.name.as_str())).map(String::from);
    objects.retain(|one| near.as_ref() == Some(&one.name));
}

/// Returns `line` for each of the objects, if the result is a valid command.
fn commands_for_objects(line: &str, found: &[KnownObject], context: &ParseContext<'_>) -> Vec<String> {
    let moved = |KnownObject { cluster, namespace, kind, name, .. }: &KnownObject| {
        let object = Target::new(cluster, namespace.as_deref(), kind, name);
        let line = parse(&grammar::replace_target(context.grammar, line, &object)?, context).ok()?;
        Some(line.canonical().to_string())
    };
    found.iter().filter_map(moved).collect()
}

/// Adds commands to a card, and a button for each. Returns `None` if there are no commands.
fn with_suggestions(card: &Card, mut lines: Vec<String>) -> Option<Card> {
    lines.truncate(MAX_SUGGESTIONS);
    let hint = match lines.as_slice() {
        [] => return None,
        [line] => format!("Did you mean {}?", code_span(line)),
        several => {
            let list = (1..).zip(several).map(|(number, line)| format!("\n{number}. {}", code_span(line)));
            format!("Did you mean one of these?{}", list.collect::<String>())
        }
    };
    let is_one = lines.len() == 1;
    let text = Shown::join(card.text.clone().into_iter().chain([Shown::own(hint)]), "\n");
    let button = |(number, line): (u32, String)| {
        let cluster = line.split(' ').skip_while(|word| *word != "-c").nth(1);
        let place = cluster.map(|cluster| format!(" to {cluster}")).unwrap_or_default();
        let mut button = send_instead(line);
        if !is_one {
            button.label = format!("Send {number}{place}");
        }
        // Slack requires a unique id for each button.
        if number > 1 {
            button.id = format!("send-{number}");
        }
        button
    };
    Some(Card { text: Some(text), buttons: (1..).zip(lines).map(button).collect(), ..card.clone() })
}

/// Corrects the first wrong name in a complete command with cluster and namespace.
fn corrected(line: &str, names: &CompletionNames) -> Option<String> {
    let mut words = shell_words::split(line).ok()?;
    let command = usize::from(words.first()? == BREAK_GLASS);
    let is_get = words.get(command)? == "get";
    let first_argument = command + 1;
    let namespace = words.iter().position(|word| word == "-n").map(|at| at + 1);
    let unknown_namespace =
        namespace.filter(|at| words.get(*at).is_some_and(|name| !names.namespaces.contains(name)));
    let object =
        words.iter().position(|word| word.split_once('/').is_some_and(|(kind, _)| by_word(kind).is_some()));
    let (at, right) = match (unknown_namespace, object) {
        (Some(at), _) => (at, nearest(&words[at], names.namespaces.iter().map(String::as_str))?.to_string()),
        (None, Some(at)) => (at, with_nearest_name(&words[at], &names.targets)?),
        (None, None) if is_get => (first_argument, with_nearest_kind(words.get(first_argument)?)?),
        (None, None) => (first_argument, target_named(words.get(first_argument)?, &names.targets)?),
    };
    // Suggest nothing with `-A`, because a command about one object needs that object's namespace.
    let kind = right.split_once('/').and_then(|(kind, _)| by_word(kind));
    if kind.is_some_and(Kind::is_namespaced) && words.iter().any(|word| word == "-A") {
        return None;
    }
    words[at] = right;
    Some(join(&words))
}

/// Corrects the name in a target such as `deploy/chekout`. Returns `None` if the target exists.
fn with_nearest_name(typed: &str, targets: &[String]) -> Option<String> {
    let (word, name) = typed.split_once('/')?;
    let kind = by_word(word)?;
    let known = targets.iter().filter_map(|target| target.split_once('/'));
    let known: Vec<&str> =
        known.filter(|(word, _)| by_word(word) == Some(kind)).map(|(_, name)| name).collect();
    let near = nearest(name, known.iter().copied()).filter(|_| !known.contains(&name))?;
    Some(format!("{word}/{near}"))
}

/// Corrects the kind in an argument of `get`, such as `pds` or `pds/web`.
fn with_nearest_kind(typed: &str) -> Option<String> {
    let (kind, name) = typed.split_once('/').map_or((typed, None), |(kind, name)| (kind, Some(name)));
    let near = match kind {
        "all" => "pods".to_string(),
        kind if by_word(kind).is_some() || kind.contains(',') => return None,
        kind => cluster::nearest(kind)?,
    };
    Some(name.map_or(near.clone(), |name| format!("{near}/{name}")))
}

/// Returns the target for a name without a kind, such as `deploy/cart` for `cart`.
fn target_named(typed: &str, targets: &[String]) -> Option<String> {
    targets.iter().find(|target| target.split_once('/').is_some_and(|(_, name)| name == typed)).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cards::Tone;

    #[test]
    fn a_card_names_each_suggestion_once() {
        let card = Card::titled(Tone::Bad, "'checkout' is in two clusters");
        let suggest = |clusters: &[&str]| {
            let lines = clusters.iter().map(|cluster| format!("describe deploy/checkout -c {cluster}"));
            with_suggestions(&card, lines.collect()).unwrap()
        };
        let labels = |card: &Card| card.buttons.iter().map(|one| one.label.clone()).collect::<Vec<_>>();
        let (one, two) = (suggest(&["eu"]), suggest(&["eu", "us"]));
        assert_eq!(one.text.as_deref(), Some("Did you mean `describe deploy/checkout -c eu`?"));
        assert_eq!(labels(&one), ["Send"]);
        assert_eq!(suggest(&["a`. Send `b"]).text.unwrap().matches('`').count(), 2);
        assert!(two.text.as_deref().unwrap().ends_with("\n2. `describe deploy/checkout -c us`"));
        assert_eq!(labels(&two), ["Send 1 to eu", "Send 2 to us"]);
        assert_eq!(two.buttons[1].line.as_deref(), Some("describe deploy/checkout -c us"));
    }

    #[test]
    fn the_first_wrong_name_is_corrected() {
        let names = CompletionNames {
            namespaces: vec!["infra".into(), "shop".into()],
            targets: vec!["deploy/cart".into(), "deploy/checkout".into(), "sts/chekout-db".into()],
        };
        for (line, right) in [
            ("restart deploy/chekout -n shop -c eu", Some("restart deploy/checkout -n shop -c eu")),
            ("restart deployment/chekout -n shop", Some("restart deployment/checkout -n shop")),
            ("get pods -n shopp -c eu", Some("get pods -n shop -c eu")),
            ("get pds -n shop -c eu", Some("get pods -n shop -c eu")),
            ("logs cart -n shop -c eu", Some("logs deploy/cart -n shop -c eu")),
            ("logs cart -A -c eu", None),
            ("restart deploy/checkout -n shop -c eu", None),
            ("restart deploy/zebra -n shop -c eu", None),
            ("get pods -n elsewhere", None),
            ("get all -n shop -c eu", Some("get pods -n shop -c eu")),
            ("get deploy,svc -n shop -c eu", None),
            (
                "break-glass restart deploy/chekout --why \"a/b\" -n shop -c eu",
                Some("break-glass restart deploy/checkout --why a/b -n shop -c eu"),
            ),
            ("drill crash-loop deploy/cat -n shop -c eu", Some("drill crash-loop deploy/cart -n shop -c eu")),
        ] {
            assert_eq!(corrected(line, &names).as_deref(), right, "{line}");
        }
    }
}

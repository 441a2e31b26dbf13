//! `get` lists objects in a table, like `kubectl get`.

use super::question::{Answer, Query, QueryContext, QueryError, Result, option, place, require_namespace};
use super::{events, selector};
use crate::policy::Scope;
use cluster::views::QueryTable;
use cluster::{Cluster, ResolvedKind, Right, find_kind, is_dns_label, is_dns_subdomain, may_read_all};
use futures::future::BoxFuture;
use model::{Kind, ObjectRef};
use text::shorten::excerpt;

/// Maximum number of rows in a chat message.
const ROWS: usize = 100;
/// Maximum number of objects to read. The answer says how many more there are.
const MAX_OBJECTS_READ: u32 = 2_000;

pub struct Get;

impl Query for Get {
    fn name(&self) -> &'static str {
        "get"
    }

    fn command(&self) -> clap::Command {
        clap::Command::new("get")
            .about("List objects of a kind, or show one")
            .arg(clap::Arg::new("what").value_name("KIND[/NAME]").required(true).help(
                "A kind (pods, deploy, sts, ds, jobs, cj, nodes, svc, ...) or an object (deploy/checkout)",
            ))
            .arg(clap::Arg::new("name").value_name("NAME").help("Show only the object with this name"))
            .arg(
                option("selector", "LABELS", "Only with these labels: app=checkout,tier!=web")
                    .short('l')
                    .conflicts_with("name"),
            )
            .after_help("Example: get pods -l app=checkout -n shop -c prod-eu")
    }

    fn right(&self, matches: &clap::ArgMatches) -> &'static str {
        // Remove the API group from the word, as in `events.events.k8s.io`.
        let word = typed(matches).0.split('.').next().unwrap_or_default();
        if cluster::by_word(word).is_some_and(|kind| kind == Kind::Event) { "events" } else { self.name() }
    }

    fn scope(&self, namespace: Option<&str>, matches: &clap::ArgMatches) -> Scope {
        let (word, name) = typed(matches);
        match cluster::by_word(word) {
            // The scope of `get namespace` is the named namespace. Without a name, the scope is all
            // namespaces, because the list reveals all their names.
            Some(Kind::Namespace) => Scope::of(name),
            Some(kind) if !kind.is_namespaced() => Scope::Cluster,
            _ => Scope::of(namespace),
        }
    }

    fn rights(&self) -> Vec<Right> {
        may_read_all()
    }

    fn answer<'a>(&self, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(answer(context))
    }
}

fn typed(matches: &clap::ArgMatches) -> (&str, Option<&str>) {
    let what = matches.get_one::<String>("what").map(String::as_str).unwrap_or_default();
    match what.split_once('/') {
        Some((word, name)) => (word, Some(name)),
        None => (what, matches.get_one::<String>("name").map(String::as_str)),
    }
}

async fn answer(context: QueryContext<'_>) -> Result<Answer> {
    let QueryContext { cluster, namespace, matches, .. } = context;
    let (word, name) = typed(matches);
    if word == "all" || word.contains(',') {
        let why = "Petrel lists one kind at a time, such as `get deploy` or `get svc`";
        return Err(QueryError::Invalid(why.into()));
    }
    let selector = selector::given(matches)?;
    let what = resolve_kind(cluster, word).await?;
    // The policy has checked `get`, but measured usage needs the query `top`.
    if model::api_group(&what.api_version) == "metrics.k8s.io" {
        return Err(QueryError::Invalid("`get` does not show measured usage; use `top`".into()));
    }
    if what.kind == Kind::Event {
        if name.is_some() || selector.is_some() {
            return Err(QueryError::Invalid("select events by their object: events deploy/checkout".into()));
        }
        return events::recent(cluster, namespace, None).await;
    }
    if !what.namespaced && namespace.is_some() && cluster::by_word(word).is_none() {
        // Refuse: the policy checked only one namespace, but this kind is cluster-scoped.
        let why = format!("{} do not belong to a namespace; use -A", what.plural);
        return Err(QueryError::Invalid(why));
    }
    let namespace = namespace.filter(|_| what.namespaced);
    let table = match name {
        Some(name) => {
            if !is_dns_subdomain(name) {
                return Err(QueryError::Invalid(format!("'{}' is not a valid name", name.escape_debug())));
            }
            let about = format!("{word}/{name}");
            let namespace = if what.namespaced { Some(require_namespace(namespace, &about)?) } else { None };
            let object = ObjectRef::new(&what.api_version, &what.kind, namespace, name);
            cluster.table_of(&object).await?
        }
        None => {
            cluster
                .table(&what.api_version, &what.kind, namespace, selector.as_deref(), MAX_OBJECTS_READ)
                .await?
        }
    };
    let mut table = QueryTable::read(&what.kind, &table, what.namespaced && namespace.is_none());
    let count = table.rows.len();
    table.rows.truncate(ROWS);
    let place = place(cluster, namespace);
    Ok(Answer {
        title: match name {
            Some(name) => format!("{} {name} in {place}", what.kind),
            None => format!("{} in {place}", what.plural),
        },
        text: match count {
            0 => Some(format!("no {} here", what.plural)),
            _ if count > ROWS => Some(format!(
                "{ROWS} of {count}{} shown; narrow it with -l",
                if count >= MAX_OBJECTS_READ as usize { " or more" } else { "" }
            )),
            _ => None,
        },
        table: (count > 0).then_some((table.header, table.rows)),
        ..Answer::default()
    })
}

/// Finds a kind by its plural, singular, short or kind name.
/// The name can include the API group: `kafkatopics.kafka.strimzi.io`.
pub async fn resolve_kind(cluster: &Cluster, word: &str) -> Result<ResolvedKind> {
    if let Some(kind) = cluster::by_word(word) {
        return Ok(ResolvedKind {
            api_version: kind.api_version().into(),
            kind: kind.name().into(),
            plural: kind.plural().into(),
            namespaced: kind.is_namespaced(),
        });
    }
    let unknown = || {
        let hint = cluster::nearest(word).map_or(String::new(), |known| format!("; did you mean '{known}'?"));
        QueryError::Invalid(format!("'{}' is not a kind that {} has{hint}", excerpt(word), cluster.name()))
    };
    let (plain, group) = word.split_once('.').map_or((word, None), |(plain, group)| (plain, Some(group)));
    if !is_dns_label(&plain.to_ascii_lowercase()) {
        return Err(unknown());
    }
    cluster.groups().await?.iter().find_map(|served| find_kind(served, plain, group)).ok_or_else(unknown)
}

//! Defines the trait of all queries, and the type of their answers.

use crate::policy::Scope;
use clap::{Arg, ArgAction};
use cluster::objects::parse_target;
use cluster::{Cluster, ClusterError, Right};
use connect::metric::{MetricError, NoForecast};
use futures::future::BoxFuture;
use jiff::SignedDuration;
use ledger::{Ledger, LedgerError};
use model::ObjectRef;

/// The answer to a query. The crate `app` draws it as a card.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Answer {
    pub title: String,
    pub text: Option<String>,
    /// Pairs of label and value, which the card shows as a list.
    pub fields: Vec<(String, String)>,
    /// The header and the rows of a table.
    pub table: Option<(Vec<String>, Vec<Vec<String>>)>,
    /// Text in a fixed-width font, such as logs or YAML.
    pub code: Option<String>,
    /// Recent events of an object. Only people who may run the query `events` see them.
    pub events: Option<String>,
    pub plot: Option<Box<Plot>>,
    /// Suggested next commands, each with a label for its button.
    pub commands: Vec<(String, String)>,
}

/// The data for the chart of a forecast.
#[derive(Clone, Debug, PartialEq)]
pub struct Plot {
    pub title: String,
    /// A text alternative for people who cannot see the chart.
    pub alt: String,
    /// The measured values before the forecast.
    pub series: ::forecast::Series,
    pub forecast: ::forecast::Forecast,
    /// The current capacity, in the unit of the series.
    pub capacity: Option<f64>,
    pub is_bytes: bool,
}

pub type Result<T, E = QueryError> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    /// The query is not valid. The text says how to correct it.
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Metric(#[from] MetricError),
    #[error(transparent)]
    NoForecast(#[from] NoForecast),
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// Only the stored history can answer this query, through [`Query::stored`].
    #[error("this query needs the history in Petrel's database; a cluster cannot answer it")]
    Stored,
}

pub trait Query: Send + Sync {
    /// The name of the command, such as `logs`.
    fn name(&self) -> &'static str;
    /// Returns the clap command without the common options `-n` and `-c`.
    fn command(&self) -> clap::Command;
    /// Returns the query name that the policy checks.
    fn right(&self, _matches: &clap::ArgMatches) -> &'static str {
        self.name()
    }
    /// Returns the part of the cluster that the query reads, for the policy.
    fn scope(&self, namespace: Option<&str>, _matches: &clap::ArgMatches) -> Scope {
        Scope::of(namespace)
    }
    fn rights(&self) -> Vec<Right>;
    fn answer<'a>(&self, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>>;
    /// Answers from Petrel's database instead of the cluster.
    /// The database answers questions about the past, and all queries while the cluster is down.
    /// Returns [`QueryError::Stored`] if the database has no answer to this query.
    fn stored<'a>(&self, _: &'a Ledger, _: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async { Err(QueryError::Stored) })
    }
}

/// The cluster, the namespace and the arguments of a query.
#[derive(Clone, Copy)]
pub struct QueryContext<'a> {
    pub cluster: &'a Cluster,
    /// The namespace, or `None` for all namespaces (`-A`).
    pub namespace: Option<&'a str>,
    pub matches: &'a clap::ArgMatches,
    /// `None` only in tests without a database.
    pub ledger: Option<&'a Ledger>,
}

impl dyn Query {
    /// Asks the cluster. If it does not respond, or cannot know the answer, asks Petrel's database.
    pub async fn ask(
        &self,
        ledger: &Ledger,
        cluster: &Cluster,
        namespace: Option<&str>,
        matches: &clap::ArgMatches,
    ) -> Result<Answer> {
        use ClusterError::{CircuitOpen, Other, Unreachable};
        let context = QueryContext { cluster, namespace, matches, ledger: Some(ledger) };
        let asked = self.answer(context).await;
        let silence = match &asked {
            Err(QueryError::Stored) => None,
            Err(QueryError::Cluster(error @ (Unreachable { .. } | CircuitOpen { .. } | Other { .. }))) => {
                Some(error.to_string())
            }
            _ => return asked,
        };
        match (self.stored(ledger, context).await, silence) {
            (stored, None) => stored,
            (Ok(stored), Some(silence)) => Ok(Answer {
                text: Some(format!("{silence}. Showing data that Petrel stored earlier.")),
                ..stored
            }),
            (Err(_), Some(_)) => asked,
        }
    }
}

/// Returns the clap argument for the object that a query is about.
pub fn target(help: &'static str) -> Arg {
    Arg::new("target").value_name("KIND/NAME").required(true).help(help)
}

/// Returns the text of an argument, or an empty text.
pub fn typed<'a>(matches: &'a clap::ArgMatches, name: &str) -> &'a str {
    matches.get_one::<String>(name).map(String::as_str).unwrap_or_default()
}

/// Returns a clap option of the form `--name VALUE`.
pub fn option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value).help(help)
}

/// Returns the option `--since`. Its value is a positive [`SignedDuration`].
pub(super) fn since(help: &'static str) -> Arg {
    option("since", "DURATION", help).value_parser(time)
}

fn time(text: &str) -> Result<SignedDuration, String> {
    let time = text::duration::parse_signed(text);
    time.ok().filter(SignedDuration::is_positive).ok_or_else(|| "write 30m, 12h or 3d".into())
}

/// Returns a clap flag of the form `--name`.
pub fn flag(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

/// Returns `prod-eu/shop`, or `prod-eu` without a namespace.
pub fn place(cluster: &Cluster, namespace: Option<&str>) -> String {
    match namespace {
        Some(namespace) => format!("{}/{namespace}", cluster.name()),
        None => cluster.name().to_string(),
    }
}

/// Returns the namespace, or an error if a query about one object has none.
pub(super) fn require_namespace<'a>(namespace: Option<&'a str>, about: &str) -> Result<&'a str> {
    namespace.ok_or_else(|| QueryError::Invalid(format!("add the namespace of {about} with -n")))
}

/// Returns the policy scope of a query about one object, such as `deploy/checkout`.
pub fn scope_of(typed: &str, namespace: Option<&str>) -> Scope {
    match reference(typed, namespace) {
        Ok(target) => Scope::of_object(&target.kind, target.namespace.as_deref(), &target.name),
        // Ignore the error here. The query itself reports it.
        Err(_) => Scope::of(namespace),
    }
}

/// Parses a target such as `deploy/checkout`.
pub fn reference(typed: &str, namespace: Option<&str>) -> Result<ObjectRef> {
    let named = parse_target(typed).map_err(|why| QueryError::Invalid(why.into()))?;
    let kind = cluster::by_word(&named.kind)
        .ok_or_else(|| QueryError::Invalid(format!("'{typed}' is not a known kind")))?;
    let namespace = if kind.is_namespaced() { Some(require_namespace(namespace, typed)?) } else { None };
    Ok(kind.object(namespace, named.name))
}

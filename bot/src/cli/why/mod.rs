//! `petrel why` names the faults of a workload or a namespace, from a cluster or from files.

mod dump;
mod print;

use super::laptop::LaptopArgs;
use anyhow::{Context, Result, anyhow, bail, ensure};
use cluster::is_dns_label;
use cluster::objects::{KindAndName, parse_target};
use diagnosis::Scope;
use dump::Dump;
use heal::why::{Gathering, Limits, Question, ReadRight, Report, scope_of};
use model::Kind;
use std::path::PathBuf;
use std::time::Duration;
use text::similar::nearest;

/// The answer is useful without metrics, so a large cluster must not delay it.
const SEARCH_FOR_PROMETHEUS: Duration = Duration::from_secs(3);
const MAX_NAMES: u32 = 2_000;

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  petrel why deploy/checkout -n shop\n  petrel why ns/shop --json\n  \
    kubectl cluster-info dump -n shop | petrel why ns/shop --from -")]
pub struct WhyArgs {
    /// Such as deploy/checkout, sts/db, svc/ledger, pod/web-0, node/n1 or ns/shop [default: the namespace]
    #[arg(value_parser = parse_target)]
    target: Option<KindAndName>,
    /// The namespace [default: the one of your context]
    #[arg(short, long, value_parser = namespace)]
    namespace: Option<String>,
    /// Read the output of `kubectl get -o json` or `kubectl cluster-info dump`: a file, a folder, or -
    #[arg(long, value_name = "PATH", conflicts_with_all = ["context", "prometheus"])]
    from: Option<PathBuf>,
    /// Print the findings as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    laptop: LaptopArgs,
}

fn namespace(text: &str) -> Result<String, &'static str> {
    is_dns_label(text).then(|| text.into()).ok_or("a namespace has lower-case letters, digits and dashes")
}

impl WhyArgs {
    pub async fn run(self) -> Result<()> {
        let (report, context) = match &self.from {
            Some(path) => (self.of_dump(Dump::read(path)?)?, None),
            None => self.of_cluster().await.map(|(report, context)| (report, Some(context)))?,
        };
        match self.json {
            true => anstream::println!("{:#}", print::json(&report)),
            false => anstream::print!("{}", print::text(&report, context.as_deref(), print::width())),
        }
        Ok(())
    }

    fn scope(&self, usual_namespace: impl FnOnce() -> Result<String>) -> Result<Scope> {
        let needs_namespace =
            |target: &KindAndName| cluster::by_word(&target.kind).is_none_or(Kind::is_namespaced);
        let namespace = match &self.namespace {
            Some(name) => name.clone(),
            None if self.target.as_ref().is_none_or(needs_namespace) => usual_namespace()?,
            None => "NAME".into(),
        };
        match &self.target {
            Some(KindAndName { kind, name }) => scope_of(kind, &namespace, name).map_err(|why| anyhow!(why)),
            None => Ok(Scope::Namespace(namespace)),
        }
    }

    fn of_dump(&self, dump: Dump) -> Result<Report> {
        let scope = self.scope(|| {
            let all = dump.namespaces_of(self.target.as_ref());
            ensure!(all.len() < 2, "choose a namespace with -n: {}", Vec::from_iter(all).join(", "));
            all.first().map_or(Ok("default".into()), |only| Ok(only.to_string()))
        })?;
        dump.diagnose(scope)
    }

    /// Also returns the name of the context.
    async fn of_cluster(&self) -> Result<(Report, String)> {
        let laptop = self.laptop.connect().context("cannot find your cluster")?;
        let (cluster, scope) = (&laptop.cluster, self.scope(|| Ok(laptop.namespace.clone()))?);
        let question = Question {
            cluster,
            ledger: None,
            sharing: None,
            scope: scope.clone(),
            alert: None,
            now: cluster.now(),
            limits: Limits::PERSON,
            rights: &|_| ReadRight::Logs,
        };
        let mut gathering = match Box::pin(Gathering::read(question)).await {
            Ok(gathering) => gathering,
            Err(error @ cluster::ClusterError::NotFound { .. }) => {
                let hint = hint(cluster, &scope).await.map(|hint| format!("; {hint}")).unwrap_or_default();
                return Err(anyhow!("{error} in context {}{hint}", cluster.name()));
            }
            // A laptop has no chat command `clusters`.
            Err(error) => bail!(error.to_string().replace("; `clusters` shows whether it answers", "")),
        };
        if gathering.needs_signals() {
            let found = tokio::time::timeout(SEARCH_FOR_PROMETHEUS, laptop.with_prometheus()).await;
            let measured = found.ok().and_then(Result::ok).flatten();
            Box::pin(gathering.measure(measured.as_ref().and_then(|cluster| cluster.prometheus().ok())))
                .await;
        }
        let mut report = gathering.conclude();
        Box::pin(heal::why::choose_rollbacks(cluster, None, &mut report)).await;
        Ok((report, cluster.name().into()))
    }
}

/// Says what the user can have meant by an object that does not exist.
async fn hint(cluster: &cluster::Cluster, scope: &Scope) -> Option<String> {
    let (kind, namespace, name) = match scope {
        Scope::Namespace(name) => ("Namespace", None, name),
        Scope::Workload(one) => {
            (one.kind.as_str(), Some(one.namespace.as_str()).filter(|name| !name.is_empty()), &one.name)
        }
    };
    let all = cluster.list_names(cluster::by_word(kind)?.api_version(), kind, MAX_NAMES).await.ok()?;
    if let Some(elsewhere) = all.iter().find(|one| one.name == *name) {
        return Some(format!("add -n {}", elsewhere.namespace.as_deref()?));
    }
    let beside = all.iter().filter(|one| one.namespace.as_deref() == namespace);
    nearest(name, beside.map(|one| one.name.as_str())).map(|similar| format!("did you mean {similar}?"))
}

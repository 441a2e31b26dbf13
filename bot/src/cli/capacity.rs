//! `petrel capacity` shows what the workloads of a cluster could save. It needs only a kubeconfig.

use super::laptop::LaptopArgs;
use super::print;
use anyhow::{Context, Result, bail};
use app::cards::plan_chart::PlanChart;
use app::cards::sketch::Sketch;
use app::cards::{draw, visible};
use app::commands::inventory::capacity::card;
use app::fleet::{Cents, FleetPool, FleetRow, Order};
use capacity::load::{LoadSource, LoadSurvey};
use capacity::standing::{PlanReview, advise_plan, advise_pools, plan_candidates};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use jiff::tz::TimeZone;
use model::{Kind, LoadDay, LoadSummary, ObjectRef, Prices};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Duration;
use web::console::draw::fleet::{FleetChart, file};

/// The terminal shows this many workloads, and the HTML file their charts.
const MAX_SHOWN: usize = 30;
/// A longer time would blur the steps of a plan.
const PLAN_SHOWN: Duration = Duration::from_hours(24);

#[derive(clap::Args)]
#[command(after_help = "Example: petrel capacity -n shop --out capacity.html")]
pub struct CapacityArgs {
    /// Only this namespace [default: all]
    #[arg(short, long)]
    namespace: Option<String>,
    /// The order of the workloads
    #[arg(long, default_value = "saving", value_parser = Order::ALL.map(Order::name))]
    by: String,
    /// Also write all workloads to this .csv, .json or .html file
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    laptop: LaptopArgs,
}

#[derive(Clone, Copy)]
enum FileFormat {
    Csv,
    Json,
    Html,
}

impl FileFormat {
    fn of(path: &Path) -> Result<FileFormat> {
        Ok(match path.extension().and_then(|end| end.to_str()) {
            Some("csv") => FileFormat::Csv,
            Some("json") => FileFormat::Json,
            Some("html") => FileFormat::Html,
            _ => bail!("--out needs a name that ends with .csv, .json or .html"),
        })
    }
}

impl CapacityArgs {
    pub async fn run(self) -> Result<()> {
        let format = self.out.as_deref().map(FileFormat::of).transpose()?;
        let cluster = self.laptop.connect()?.with_prometheus().await?;
        let cluster = cluster.context("found no Prometheus in the cluster; name it with --prometheus")?;
        if let Some(name) = &self.namespace
            && let Ok(None) = cluster.find(&Kind::Namespace.object(None, name)).await
        {
            bail!("there is no namespace {} in context {}", name.escape_debug(), cluster.name());
        }
        cluster.renew_prices().await?;
        let prices = &cluster.capacity().prices.clone();

        let bar = progress_bar("queries")?;
        let progress = |done: usize, all: usize| {
            bar.set_length(all as u64);
            bar.set_position(done as u64);
        };
        let survey = LoadSurvey::read(&cluster, self.namespace.as_deref(), progress).await?;
        drop(bar);
        let running = survey.sizings.iter().filter(|sizing| sizing.can_have_pods());
        let mut rows: Vec<FleetRow> =
            running.map(|sizing| FleetRow::of(cluster.name(), sizing, prices)).collect();

        let (candidates, mut plans) = (plan_candidates(&survey.sizings, prices), Vec::new());
        let bar = progress_bar("standing plans replayed")?;
        bar.set_length(candidates.len() as u64);
        for workload in &candidates {
            match advise_plan(LoadSource { cluster: &cluster, ledger: None }, workload).await {
                Ok(Some(review)) => {
                    FleetRow::add_plan(&mut rows, cluster.name(), workload, review.saved_per_month(prices));
                    plans.push((workload, review));
                }
                Ok(None) => {}
                Err(error) => {
                    let text = format!("cannot replay a standing plan for {}: {error}", workload.name);
                    bar.suspend(|| eprintln!("{}", visible::line(&text)));
                }
            }
            bar.inc(1);
        }
        drop(bar);

        let mut pools = Vec::new();
        if self.namespace.is_none() {
            match Box::pin(advise_pools(LoadSource { cluster: &cluster, ledger: None })).await {
                Ok(all) => pools.extend(
                    all.into_iter().map(|advice| FleetPool { cluster: cluster.name().into(), advice }),
                ),
                Err(error) => eprintln!(
                    "{}",
                    visible::line(&format!("cannot replay the standing plans of pools: {error}"))
                ),
            }
        }

        Order::named(&self.by).sort(&mut rows);
        print(&draw::text(&card(&rows, &pools, MAX_SHOWN, prices), str::to_string))?;
        let Prices { core_hour, gib_hour, currency, .. } = prices;
        let source = if *prices == Prices::default() { "typical of large clouds" } else { "from OpenCost" };
        let priced =
            format!("Prices per hour, {source}: {core_hour:.4} {currency} a core, {gib_hour:.4} a GiB");
        print(&format!("{priced}\n"))?;
        let Some((path, format)) = self.out.as_ref().zip(format) else { return Ok(()) };
        let records = rows.iter().map(|row| FleetRecord::of(row, prices));
        let bytes = match format {
            FileFormat::Csv => as_csv(records)?,
            FileFormat::Json => serde_json::to_vec_pretty(&Vec::from_iter(records))?,
            FileFormat::Html => {
                let (date, days) = (cluster.now().strftime("%F"), LoadSummary::COVERS / LoadDay::SECONDS);
                let basis = format!(
                    "Petrel made this on {date}. Sizes follow the usage of up to {days} days. {priced}."
                );
                let charts = charts(&rows, &survey, &plans)?;
                file(cluster.name(), &basis, &rows, &pools, prices, &charts).into_string().into_bytes()
            }
        };
        std::fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
    }
}

fn progress_bar(counted: &str) -> Result<ProgressBar> {
    let style = ProgressStyle::with_template(&format!("{{wide_bar}} {{pos}}/{{len}} {counted}"))?;
    Ok(ProgressBar::new(0).with_style(style).with_finish(ProgressFinish::AndClear))
}

/// Draws for the first workloads the replay of their plan if that saves most, or else their usage.
fn charts(
    rows: &[FleetRow],
    survey: &LoadSurvey,
    plans: &[(&ObjectRef, PlanReview)],
) -> Result<Vec<FleetChart>> {
    let mut all = Vec::new();
    for row in rows.iter().take(MAX_SHOWN) {
        let workload = ObjectRef::new("", &row.target.kind, Some(row.namespace()), &row.target.name);
        let is_own = |other: &ObjectRef| {
            (&other.kind, &other.namespace, &other.name)
                == (&workload.kind, &workload.namespace, &workload.name)
        };
        let (name, points) = (format!("{} {}", row.namespace(), row.owner()), survey.cpu(&workload));
        if let Some((_, review)) = plans.iter().find(|(planned, _)| is_own(planned))
            && row.saving() > row.size_saving()
        {
            let mut shown = review.clone();
            for line in [&mut shown.load, &mut shown.pods, &mut shown.previous_pods] {
                *line = line.before(line.end(), PLAN_SHOWN);
            }
            let chart = PlanChart::of(&row.target, shown, TimeZone::UTC);
            all.push(FleetChart { title: format!("{name}: {}", PlanChart::ALT), svg: chart.adaptive_svg()? });
        } else if points.len() > 1 {
            let (title, bound) = (format!("{name}: used and requested cores"), Some(row.requested.cores));
            let sketch = Sketch { title, points, bound, mark: ("", 0), zone: TimeZone::UTC };
            all.push(FleetChart { svg: sketch.adaptive_svg()?, title: sketch.title });
        }
    }
    Ok(all)
}

/// A workload in CSV and JSON. Amounts are means of all pods together, and money is per month.
#[derive(Serialize)]
struct FleetRecord<'a> {
    cluster: &'a str,
    namespace: &'a str,
    kind: &'a str,
    name: &'a str,
    state: &'static str,
    pods: f64,
    requested_cores: f64,
    used_cores: Option<f64>,
    advised_cores: Option<f64>,
    requested_bytes: u64,
    used_bytes: Option<u64>,
    advised_bytes: Option<u64>,
    currency: &'a str,
    cost: f64,
    saving: f64,
    size_saving: f64,
    plan_saving: Option<f64>,
    advice: String,
}

impl<'a> FleetRecord<'a> {
    fn of(row: &'a FleetRow, prices: &'a Prices) -> FleetRecord<'a> {
        let rounded = |amount: f64| (1000.0 * amount).round() / 1000.0 + 0.0;
        FleetRecord {
            cluster: &row.target.cluster,
            namespace: row.namespace(),
            kind: &row.target.kind,
            name: &row.target.name,
            state: row.state().0,
            pods: rounded(row.pods),
            requested_cores: rounded(row.requested.cores),
            used_cores: row.used.map(|all| rounded(all.cores)),
            advised_cores: row.advised.map(|all| rounded(all.cores)),
            requested_bytes: row.requested.bytes as u64,
            used_bytes: row.used.map(|all| all.bytes as u64),
            advised_bytes: row.advised.map(|all| all.bytes as u64),
            currency: &prices.currency,
            cost: row.cost.amount(),
            saving: row.saving().amount(),
            size_saving: row.size_saving().amount(),
            plan_saving: row.plan_saving.map(Cents::amount),
            advice: Vec::from_iter(row.advice.iter().cloned().chain(row.plan_in_words(prices))).join("; "),
        }
    }
}

fn as_csv<'a>(records: impl Iterator<Item = FleetRecord<'a>>) -> Result<Vec<u8>> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    for record in records {
        writer.serialize(record)?;
    }
    Ok(writer.into_inner()?)
}

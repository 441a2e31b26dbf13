//! Finds the commands, pages and API calls of an installation, and times them.

use super::cluster::CLUSTER;
use super::examples;
use super::installation::Installation;
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use standins::http;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};
use tests::api::Api;
use tests::console::Console;
use tests::environment::token;

/// A probe is not repeated after this time.
const ENOUGH: Duration = Duration::from_secs(2);
/// Forms lead to these pages, and no links.
const TYPED: [&str; 3] = ["/search?q=checkout", "/search?q=zebra", "/complete?text=scale+deploy/a&room=ops"];
/// The place of the name in `/clusters/CLUSTER/NAMESPACE/KIND/NAME`.
const NAME_OF_OBJECT: usize = 5;
/// How many links the crawler follows from the start page. Filters combine without end.
const MAX_CLICKS: u32 = 3;

#[derive(Clone, Debug)]
pub enum Probe {
    Command(String),
    Page(String),
    Get(String),
}

/// The cost of one run of a probe.
#[derive(Clone, Copy)]
pub struct Cost {
    pub ms: f64,
    /// The time of the run before the measured ones, which fills caches.
    pub first_ms: f64,
    /// The CPU time of Petrel alone, without Postgres and the cluster.
    pub cpu_ms: f64,
    pub cluster_calls: u64,
}

pub struct Prober<'a> {
    installation: &'a Installation,
    api: Api,
    console: Console,
    http: reqwest::Client,
}

impl Prober<'_> {
    pub async fn new(installation: &Installation) -> Result<Prober<'_>> {
        let console = Console::sign_in(&installation.env.replicas[0].base, &token("bob")).await?;
        Ok(Prober { installation, api: installation.env.api("bob"), console, http: http::client() })
    }

    /// Returns all probes, by a name that is the same in each installation. Commands come last,
    /// because some of them change incidents.
    pub async fn probes(&self) -> Result<Vec<(String, Probe)>> {
        let pages = self.pages().await.into_iter();
        let commands = examples::lines(self.installation)?.into_iter();
        let commands = commands.map(|(name, line)| (name, Probe::Command(line)));
        Ok(pages.chain(self.api_calls().await?).chain(commands).collect())
    }

    /// The first `capacity` starts replays in the background, and each one waits ten seconds for them.
    /// Returns how many seconds they take.
    pub async fn await_replays(&self) -> Result<f64> {
        let (began, probe) = (Instant::now(), Probe::Command(format!("capacity -c {CLUSTER}")));
        while began.elapsed() < Duration::from_secs(120) {
            let asked = Instant::now();
            self.run(&probe).await?;
            if asked.elapsed() < Duration::from_secs(10) {
                return Ok(began.elapsed().as_secs_f64());
            }
        }
        bail!("the replays take more than two minutes")
    }

    /// Runs a probe once to fill caches, and then up to `times` times. Returns the fastest run first.
    pub async fn costs(&self, probe: &Probe, times: usize) -> Result<Vec<Cost>> {
        let first = Instant::now();
        self.run(probe).await?;
        let (first_ms, repeated) = (first.elapsed().as_secs_f64() * 1000.0, Instant::now());
        let mut costs = Vec::new();
        while costs.is_empty() || (costs.len() < times && repeated.elapsed() < ENOUGH) {
            let calls = || self.installation.practice.faults().calls();
            let (cpu_before, calls_before, began) = (self.cpu_ms()?, calls(), Instant::now());
            self.run(probe).await?;
            let ms = began.elapsed().as_secs_f64() * 1000.0;
            let cpu_ms = (self.cpu_ms()? - cpu_before).max(0.0);
            costs.push(Cost { ms, first_ms, cpu_ms, cluster_calls: calls() - calls_before });
        }
        costs.sort_by(|a, b| a.ms.total_cmp(&b.ms));
        Ok(costs)
    }

    async fn run(&self, probe: &Probe) -> Result<()> {
        match probe {
            Probe::Command(line) => self.api.ask(&uuid::Uuid::new_v4().to_string(), line).await.map(drop),
            Probe::Page(path) => self.console.page(path).await.map(drop),
            Probe::Get(path) => self.get(path).await.map(drop),
        }
    }

    async fn get(&self, path: &str) -> Result<String> {
        let url = format!("{}{path}", self.installation.env.replicas[0].base);
        let answer = self.http.get(url).bearer_auth(token("bob")).send().await?;
        ensure!(answer.status().is_success(), "{path}: {}", answer.status());
        Ok(answer.text().await?)
    }

    fn cpu_ms(&self) -> Result<f64> {
        Ok(self.installation.cpu_time()?.as_secs_f64() * 1000.0)
    }

    async fn api_calls(&self) -> Result<Vec<(String, Probe)>> {
        let document: Value = serde_json::from_str(&self.get("/api/openapi.json").await?)?;
        let paths = document["paths"].as_object().context("the OpenAPI document has no paths")?;
        let paths = paths.iter().filter(|(_, calls)| calls["get"].is_object()).map(|(path, _)| path.as_str());
        let probe = |path: &str| {
            let Installation { request, incident, .. } = self.installation;
            let id = if path.contains("/incidents/") { incident } else { request };
            let mut filled = path.replace("{id}", id).replace("{cluster}", CLUSTER);
            if path.ends_with("/forecast") {
                filled += &format!("?cluster={CLUSTER}&namespace=shop&workload=deploy/checkout");
            }
            (format!("GET {path}"), Probe::Get(filled))
        };
        Ok(paths.chain(["/api/openapi.json"]).map(probe).collect())
    }

    /// Follows the links of the console. Returns one page of each form of path.
    async fn pages(&self) -> BTreeMap<String, Probe> {
        let mut pages = BTreeMap::new();
        let mut links: VecDeque<_> = ["/"].iter().chain(&TYPED).map(|path| (path.to_string(), 0)).collect();
        while let Some((path, clicks)) = links.pop_front() {
            let name = format!("page {}", form_of(&path));
            // The environment has two more clusters, which do not grow.
            if pages.contains_key(&name) || path.split(['/', '=', '&']).any(|at| at == "test" || at == "dead")
            {
                continue;
            }
            if clicks < MAX_CLICKS {
                let html = self.console.page(&path).await.unwrap_or_default();
                let found = html.split("href=\"/").skip(1).filter_map(|rest| rest.split(['"', '#']).next());
                links.extend(found.map(|link| (format!("/{}", link.replace("&amp;", "&")), clicks + 1)));
            }
            pages.insert(name, Probe::Page(path));
        }
        pages
    }
}

/// Replaces each part of a path that has a digit, such as an id, with `*`, and so the name of an
/// object. Of a query, keeps only the names, except for searches.
fn form_of(link: &str) -> String {
    if TYPED.contains(&link) {
        return link.into();
    }
    let (path, query) = link.split_once('?').unwrap_or((link, ""));
    let is_name =
        |place: usize, part: &str| place == NAME_OF_OBJECT || part.contains(|c: char| c.is_ascii_digit());
    let parts =
        path.split('/').enumerate().map(|(place, part)| if is_name(place, part) { "*" } else { part });
    let names = query.split('&').filter_map(|pair| Some(pair.split_once('=')?.0));
    format!("{} {}", Vec::from_iter(parts).join("/"), Vec::from_iter(names).join("&")).trim_end().into()
}

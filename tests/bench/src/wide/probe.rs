//! Finds the commands, pages and API calls of an installation, and times them.

use super::installation::{CLUSTER, Installation};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use standins::http;
use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;
use tests::api::Api;
use tests::console::Console;
use tests::environment::token;
use tests::figure::cpu_time;
use tests::process::program;

/// The id in the examples of commands.
const EXAMPLE_ID: &str = "1f3c9a2b";
/// Names and numbers in the examples, and those that the installation has instead.
const RENAMED: [(&str, &str); 6] = [
    ("node/worker-1", "node/node-1"),
    ("-c staging", "-c prod-eu"),
    (" app=registry", " checkout=registry"),
    ("--container app", "--container checkout"),
    ("--to 41", "--to 1"),
    ("checkout 12 14", "checkout"),
];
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
        Ok(pages.chain(self.api_calls().await?).chain(self.commands()?).collect())
    }

    /// Runs a probe once to fill caches, and then `times` times. Returns the fastest run first.
    pub async fn costs(&self, probe: &Probe, times: usize) -> Result<Vec<Cost>> {
        self.run(probe).await?;
        let mut costs = Vec::new();
        for _ in 0..times {
            let calls = || self.installation.practice.faults().calls();
            let (cpu_before, calls_before, began) = (self.cpu_ms()?, calls(), Instant::now());
            self.run(probe).await?;
            let ms = began.elapsed().as_secs_f64() * 1000.0;
            let cpu_ms = (self.cpu_ms()? - cpu_before).max(0.0);
            costs.push(Cost { ms, cpu_ms, cluster_calls: calls() - calls_before });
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
        let pid = self.installation.env.replicas[0].process.pid().context("Petrel has ended")?;
        Ok(cpu_time(pid)?.as_secs_f64() * 1000.0)
    }

    /// Returns the example of each command in the reference. Changes become dry runs.
    fn commands(&self) -> Result<Vec<(String, Probe)>> {
        let reference = std::process::Command::new(program("petrel")).args(["docs", "commands"]).output()?;
        let reference = String::from_utf8(reference.stdout)?;
        let mut commands = Vec::new();
        for group in reference.split("\n## ") {
            let (id, option) = match group.lines().next().unwrap_or_default() {
                "Decide" => continue,
                "Change" | "Runbooks" => (&self.installation.request, " --dry-run"),
                "Heal" => (&self.installation.incident, ""),
                _ => (&self.installation.request, ""),
            };
            for example in group.split("\nExample:\n").skip(1).filter_map(|text| text.lines().next()) {
                let line = format!("{}{option}", example.trim());
                // This would wake all incidents, and so slow down the commands after it.
                if line.starts_with("maintenance ") {
                    continue;
                }
                let line = RENAMED.iter().fold(line, |line, (theirs, ours)| line.replace(theirs, ours));
                commands.push((line.clone(), Probe::Command(line.replace(EXAMPLE_ID, id))));
            }
        }
        ensure!(!commands.is_empty(), "`petrel docs commands` has no examples");
        Ok(commands)
    }

    async fn api_calls(&self) -> Result<Vec<(String, Probe)>> {
        let document: Value = serde_json::from_str(&self.get("/api/openapi.json").await?)?;
        let paths = document["paths"].as_object().context("the OpenAPI document has no paths")?;
        let paths = paths.iter().filter(|(_, calls)| calls["get"].is_object()).map(|(path, _)| path.as_str());
        let probe = |path: &str| {
            let Installation { request, incident, .. } = self.installation;
            let id = if path.contains("/incidents/") { incident } else { request };
            let filled = path.replace("{id}", id).replace("{cluster}", CLUSTER);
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

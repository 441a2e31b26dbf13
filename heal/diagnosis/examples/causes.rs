//! Scores the ranking of causes on incidents with known causes: `./dev bench causes [FOLDER]`.
//!
//! The folder has the layout of the PetShop data set (amazon-science/petshop-root-cause-analysis,
//! CC BY 4.0). Each incident is a folder with `target.json` and `metrics.csv`. A folder above it
//! has `graph.csv` and `noissue/metrics.csv`.

use diagnosis::blame::{Observation, Service, excess, rank};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> Result<()> {
    let folder = std::env::args().nth(1).unwrap_or_else(|| "../shared/causes".into());
    let root = Path::new(&folder).canonicalize().map_err(|error| format!("{folder}: {error}"))?;
    let mut sets: BTreeMap<PathBuf, Vec<PathBuf>> = BTreeMap::new();
    for incident in incidents(&root)? {
        let set = incident.ancestors().find(|folder| folder.join("graph.csv").exists());
        let set = set.ok_or_else(|| format!("no folder above {} has a graph.csv", incident.display()))?;
        sets.entry(set.to_path_buf()).or_default().push(incident);
    }
    let mut all = Vec::new();
    for (set, incidents) in sets {
        let (graph, normal) = (rows(&set.join("graph.csv"))?, Metrics::read(&set.join("noissue"))?);
        let places = incidents.iter().map(|incident| place_of_cause(&graph, &normal, incident));
        let places = places.collect::<Result<Vec<_>>>()?;
        println!(
            "{}: {} incidents, {}",
            set.file_name().unwrap_or_default().display(),
            places.len(),
            score(&places)
        );
        all.extend(places);
    }
    if all.is_empty() {
        return Err(format!("no folder below {folder} has a target.json").into());
    }
    println!("{}", score(&all));
    Ok(())
}

fn score(places: &[Option<usize>]) -> String {
    let top = |k| places.iter().flatten().filter(|place| **place < k).count() as f64 / places.len() as f64;
    format!("top1={:.3} top3={:.3}", top(1), top(3))
}

fn incidents(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::from_iter(folder.join("target.json").exists().then(|| folder.to_path_buf()));
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(incidents(&path)?);
        }
    }
    Ok(found)
}

/// Returns the place of the true cause in the ranking, from 0.
fn place_of_cause(graph: &[Vec<String>], normal: &Metrics, incident: &Path) -> Result<Option<usize>> {
    let label: Value = serde_json::from_str(&read(&incident.join("target.json"))?)?;
    let (header, callers) = graph.split_first().ok_or("graph.csv is empty")?;
    let names = &header[1..];
    let position = |name: &Value| names.iter().position(|own| name == own);
    let lacks = |what| format!("{}: target.json names no {what} of the graph", incident.display());
    let symptom = position(&label["target"]["node"]).ok_or_else(|| lacks("service"))?;
    let metric = label["target"]["metric"].as_str().ok_or_else(|| lacks("metric"))?;
    let recent = Metrics::read(incident)?;
    let service = |name: &String| {
        let row = callers.iter().find(|row| row[0] == *name).map_or(&[][..], |row| &row[1..]);
        let is_called = |at: &usize| row.get(*at).is_some_and(|cell| number(cell) > 0.0);
        Service {
            excess: excess(&normal.of(name, metric), &recent.of(name, metric)),
            calls: (0..names.len()).filter(is_called).collect(),
        }
    };
    let ranked = rank(&Vec::from_iter(names.iter().map(service)), symptom);
    Ok(ranked.iter().position(|(at, _)| Some(*at) == position(&label["root_cause"]["node"])))
}

/// The columns by service, metric and statistic.
struct Metrics(HashMap<[String; 3], Vec<f64>>);

impl Metrics {
    fn read(folder: &Path) -> Result<Metrics> {
        let rows = rows(&folder.join("metrics.csv"))?;
        let [services, metrics, statistics, _, steps @ ..] = rows.as_slice() else {
            return Err(format!("{}: metrics.csv needs four lines of headers", folder.display()).into());
        };
        let keys = services.iter().zip(metrics).zip(statistics).enumerate();
        let columns = keys.map(|(at, ((service, metric), statistic))| {
            let values = steps.iter().map(|step| step.get(at).map_or(f64::NAN, |cell| number(cell)));
            ([service, metric, statistic].map(String::clone), values.collect())
        });
        Ok(Metrics(columns.collect()))
    }

    fn of(&self, service: &str, metric: &str) -> Vec<Observation> {
        let column = |key: [&str; 3]| self.0.get(&key.map(String::from)).into_iter().flatten().copied();
        let cost = |value: f64| if metric == "availability" { 1.0 - value / 100.0 } else { value };
        let steps = column([service, "requests", "Sum"]).zip(column([service, metric, "Average"]));
        steps.map(|(requests, value)| Observation { requests, cost: cost(value) }).collect()
    }
}

fn number(cell: &str) -> f64 {
    cell.parse().unwrap_or(f64::NAN)
}

fn rows(file: &Path) -> Result<Vec<Vec<String>>> {
    Ok(read(file)?.lines().map(|line| line.split(',').map(String::from).collect()).collect())
}

fn read(file: &Path) -> Result<String> {
    Ok(std::fs::read_to_string(file).map_err(|error| format!("{}: {error}", file.display()))?)
}

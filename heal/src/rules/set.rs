//! Compiles all rule files, and finds the rules for an event.

use super::pack::Pack;
use super::predicate::Predicate;
use super::proposal::Prepared;
use super::rule::Rule;
use super::runbook::compile;
use super::symptom::Symptom;
use super::{built_in, log};
use actions::runbook::Runbook;
use language::ast::{Inspection, Origin, ParsedObjective};
use language::{Problem, ProblemLevel, StepCatalogue, check, parse};
use model::event::Event;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, HashMap};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleFile {
    pub name: String,
    pub source: String,
}

/// The errors in the rule files. If there is at least one, no file is loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} error{} in the rules", reports.len(), if reports.len() == 1 { "" } else { "s" })]
pub struct RuleErrors {
    /// One text per error, as printed by [`Problem::render`].
    pub reports: Vec<String>,
}

#[derive(Debug, Default)]
pub struct Rules {
    rules: Vec<Rule>,
    /// The indexes of the rules, by event name.
    index: HashMap<Origin, HashMap<String, Vec<usize>>>,
    /// The indexes of the rules with `on any`.
    unnamed: Vec<usize>,
    version: String,
    /// The runbooks of the user, without the built-in ones.
    pub runbooks: Vec<Runbook>,
    pub inspections: Vec<Inspection>,
    pub objectives: Vec<ParsedObjective>,
    /// Log rules in the format for the agents of log patrol.
    pub logs: Vec<patrol::rule::LogRule>,
    /// Each warning, with its file.
    pub warnings: Vec<(Problem, RuleFile)>,
}

/// Returns a short hash of the names and texts of rule files.
fn version_of(files: &[&RuleFile]) -> String {
    let mut hash = Sha256::new();
    for part in files.iter().flat_map(|file| [&file.name, &file.source]) {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    hex::encode(&hash.finalize()[..6])
}

impl Rules {
    /// Compiles rule files in the alphabetical order of their names.
    /// If one file has an error, none is loaded.
    pub fn load(files: &[RuleFile], catalogue: &StepCatalogue) -> Result<Rules, RuleErrors> {
        let mut files: Vec<&RuleFile> = files.iter().collect();
        files.sort_by(|a, b| a.name.cmp(&b.name));
        let mut rules = Rules { version: version_of(&files), ..Rules::default() };
        let mut reports = Vec::new();
        let mut places: BTreeMap<String, (&str, _)> = BTreeMap::new();
        let mut named: BTreeMap<(&str, String), &str> = BTreeMap::new();
        let parsed: Vec<_> = files.iter().map(|file| parse(&file.source)).collect();
        // Compile the runbooks of all files first, because any rule can call them. Skip files with
        // errors, which the next loop reports.
        let runbooks = parsed.iter().filter(|(_, problems)| problems.is_empty());
        let runbooks = runbooks.flat_map(|(tree, _)| &tree.runbooks);
        rules.runbooks = runbooks.map(|runbook| compile(&runbook.value)).collect();
        let catalogue = &catalogue.with(&built_in::all(&rules.runbooks));
        for (file, (tree, mut problems)) in files.into_iter().zip(parsed) {
            problems.extend(check(&tree, catalogue));
            let runbooks = tree.runbooks.iter().map(|runbook| ("runbook", &runbook.value.name));
            let inspections = tree.inspections.iter().map(|one| ("inspection", &one.value.name));
            let logs = tree.logs.iter().map(|log| ("log rule", &log.value.name));
            let objectives = tree.objectives.iter().map(|one| ("objective", &one.value.name));
            for (kind, name) in runbooks.chain(inspections).chain(logs).chain(objectives) {
                let first = named.insert((kind, name.value.clone()), &file.name);
                // Report only duplicate names in different files. `check` reports duplicates within
                // a file.
                if let Some(first) = first.filter(|first| *first != file.name) {
                    let message = format!("there is already a {kind} \"{}\" in {first}", name.value);
                    problems.push(Problem::error(name.span, message));
                }
            }
            rules.inspections.extend(tree.inspections.into_iter().map(|one| one.value));
            rules.objectives.extend(tree.objectives.into_iter().map(|one| one.value));
            rules.logs.extend(tree.logs.iter().map(|log| log::compile(&log.value)));
            for text in tree.rules.into_iter().map(|rule| rule.value) {
                let (line, _) = Problem::error(text.span, "").position(&file.source);
                let title = text.title();
                // Report only duplicate rules in different files. `check` reports duplicates within
                // a file.
                if let Some((first, at)) = places.get(&title).filter(|(first, _)| *first != file.name) {
                    problems.push(
                        Problem::error(
                            text.span,
                            format!("there is already a rule \"{title}\" at {first}:{at}"),
                        )
                        .help("limits and history are stored by name; use another name"),
                    );
                }
                places.entry(title.clone()).or_insert((file.name.as_str(), line));
                let filter = text.on.value.filter.as_ref().map(Predicate::compile);
                // `check` should have said why. Without a filter, the rule matches everything.
                if matches!(filter, Some(None)) && problems.iter().all(|one| one.level != ProblemLevel::Error)
                {
                    problems.push(Problem::error(text.span, "the `where` of this rule is not valid"));
                }
                let then = Prepared::all(&text.then.value, catalogue);
                let otherwise = text.otherwise.as_ref().map(|list| Prepared::all(&list.value, catalogue));
                let otherwise = otherwise.unwrap_or_default();
                let place = format!("{}:{line}", file.name);
                rules.add(Rule { title, place, filter: filter.flatten(), then, otherwise, text });
            }
            for problem in problems {
                match problem.level {
                    ProblemLevel::Error => reports.push(problem.render(&file.name, &file.source, false)),
                    ProblemLevel::Warning => rules.warnings.push((problem, RuleFile::clone(file))),
                }
            }
        }
        if reports.is_empty() { Ok(rules) } else { Err(RuleErrors { reports }) }
    }

    /// Adds shipped rules after people's own. An own rule replaces the shipped rule of its name.
    pub fn with_pack(mut self, pack: &Pack) -> Result<Rules, RuleErrors> {
        if *pack == Pack::default() {
            return Ok(self);
        }
        for rule in Rules::load(&[Pack::file()], &StepCatalogue::standard())?.rules {
            if pack.contains(&rule.title) && self.by_title(&rule.title).is_none() {
                let title = format!("{}{}", model::pack::PREFIX, rule.title);
                self.add(Rule { title, place: "shipped with Petrel".into(), ..rule });
            }
        }
        Ok(self)
    }

    fn add(&mut self, rule: Rule) {
        let places = match &rule.text.on.value.event {
            Some(on) => {
                self.index.entry(on.origin.value).or_default().entry(on.name.value.clone()).or_default()
            }
            None => &mut self.unnamed,
        };
        places.push(self.rules.len());
        self.rules.push(rule);
    }

    /// Returns the rules that name the event, and whose `where` matches it without a cause.
    pub fn matching<'r>(&'r self, event: &Event) -> Vec<&'r Rule> {
        self.matching_among(self.named(event), event.into())
    }

    /// Returns all rules whose clause `on … where …` matches, in the order in which they are tried.
    pub fn for_symptom<'r>(&'r self, symptom: Symptom<'_>) -> Vec<&'r Rule> {
        let mut places = [self.named(symptom.event), self.unnamed.as_slice()].concat();
        places.sort_unstable();
        self.matching_among(&places, symptom)
    }

    fn named(&self, event: &Event) -> &[usize] {
        self.index.get(&event.origin).and_then(|names| names.get(&event.name)).map_or(&[], Vec::as_slice)
    }

    fn matching_among<'r>(&'r self, places: &[usize], symptom: Symptom<'_>) -> Vec<&'r Rule> {
        let matches = |rule: &&Rule| {
            rule.text.on.value.listens_to(symptom.event.origin, &symptom.event.name)
                && rule.filter.as_ref().is_none_or(|filter| filter.holds(symptom))
        };
        places.iter().map(|place| &self.rules[*place]).filter(matches).collect()
    }

    /// Whether any rule refers to events with this name.
    pub fn has(&self, origin: Origin, name: &str) -> bool {
        self.index.get(&origin).is_some_and(|names| names.contains_key(name))
    }

    /// Returns all rules in the order in which they are tried.
    pub fn all(&self) -> &[Rule] {
        &self.rules
    }

    pub fn by_title(&self, title: &str) -> Option<&Rule> {
        self.rules.iter().find(|rule| rule.title == title)
    }

    /// Returns a hash of the names and contents of the rule files. It is stored with each decision.
    pub fn version(&self) -> &str {
        &self.version
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_error_is_singular() {
        let said = [1, 2].map(|count| RuleErrors { reports: vec![String::new(); count] }.to_string());
        assert_eq!(said, ["1 error in the rules", "2 errors in the rules"]);
    }
}

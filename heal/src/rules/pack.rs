//! The healing rules that come with Petrel. They only propose, unless the policy names them.

use super::set::RuleFile;
use language::ast::File;
use language::{format, parse};
use model::pack::{PREFIX, RULES};
use std::collections::BTreeSet;
use text::similar::nearest;

const SOURCE: &str = include_str!("../../pack/standard.heal");

/// A selection of the shipped rules. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pack {
    rules: BTreeSet<&'static str>,
}

impl Pack {
    pub fn all() -> Pack {
        Pack { rules: RULES.into() }
    }

    /// Selects these rules. The prefix of their names is optional. Errors are messages for users.
    pub fn only(names: &[String]) -> Result<Pack, String> {
        Ok(Pack { rules: names.iter().map(|name| find(name)).collect::<Result<_, _>>()? })
    }

    /// Selects all other rules than [`Pack::only`].
    pub fn except(names: &[String]) -> Result<Pack, String> {
        Ok(Pack { rules: &Pack::all().rules - &Pack::only(names)?.rules })
    }

    /// Returns the rules as a file that people can copy. Their names lack the prefix there.
    pub fn text(&self) -> String {
        let mut rules = parse(SOURCE).0.rules;
        rules.retain(|rule| self.contains(&rule.value.title()));
        format(&File { rules, ..File::default() })
    }

    pub(super) fn contains(&self, short_name: &str) -> bool {
        self.rules.contains(format!("{PREFIX}{short_name}").as_str())
    }

    pub(super) fn file() -> RuleFile {
        RuleFile { name: "pack".into(), source: SOURCE.into() }
    }
}

/// Says what it means that the `when` of a shipped rule is false. People have not written its query.
pub fn unmet_condition(title: &str) -> Option<&'static str> {
    (title.strip_prefix(PREFIX)? == "cpu-at-limit")
        .then_some("the container uses at most 80 % of its CPU limit, so only short bursts are throttled")
}

fn find(name: &str) -> Result<&'static str, String> {
    let full = format!("{PREFIX}{}", name.strip_prefix(PREFIX).unwrap_or(name));
    RULES.into_iter().find(|known| *known == full).ok_or_else(|| {
        let help = match nearest(&full, RULES) {
            Some(near) => format!("did you mean {near}?"),
            None => format!("there are {}", RULES.join(", ")),
        };
        format!("there is no shipped rule '{}'; {help}", language::safe_excerpt(name))
    })
}

//! Compiles a policy file. Reports mistakes with line and column.

use super::check::{ConditionError, suggestion};
use super::compiled::{Member, Policy};
use super::condition::{CelCondition, environment, with_big_stack};
use super::file::{OneOrMany, RuleEffect};
use super::freeze::Freeze;
use super::members::{built_in, kubernetes_word, members, nobody_in, rotations};
use super::names::{CommandNames, Commands};
use super::rule::{BREAK_GLASS, Cap, CapLimit, PolicyRule, QUERY, Then};
use super::source::PolicyText;
use super::types::{CLUSTERS, IncidentAction, PolicyError, Result};
use super::voters::{OnCall, update_on_call};
use super::{check, file};
use cel::Env;
use chrono::TimeDelta;
use cron::Schedule;
use model::Quorum;
use sha2::{Digest, Sha256};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use text::duration::{self, DurationError};
use toml::Spanned;

/// Maximum size of a policy file in bytes.
const MAX_FILE_BYTES: usize = 1 << 20;

impl Policy {
    /// Parses and compiles a policy. `file` is only used in messages.
    pub fn parse(file: &str, text: &str, commands: &dyn Commands) -> Result<Policy> {
        let source = PolicyText { file, text };
        let names = commands.names();
        with_big_stack(|| read(&source, &names)).unwrap_or_else(|| {
            Err(source.error(0, "the policy file cannot be read to its end; please report this as a bug"))
        })
    }
}

#[expect(clippy::disallowed_methods, reason = "files arrive in real time")]
fn read(source: &PolicyText<'_>, names: &CommandNames) -> Result<Policy> {
    if source.text.len() > MAX_FILE_BYTES {
        return Err(source.error(
            0,
            format!("a policy may have at most {MAX_FILE_BYTES} bytes; this has {}", source.text.len()),
        ));
    }
    let file: file::PolicyFile = toml::from_str(source.text).map_err(|error| {
        source.error(error.span().map_or(0, |span| span.start), error.message().replace('\n', " "))
    })?;
    let mut members = members(source, &file)?;
    let mut warnings = Vec::new();
    let mut rotations = rotations(source, &file, &members, &mut warnings)?;
    update_on_call(&mut members, &mut rotations, &OnCall::new());
    let mut oidc_groups = BTreeSet::new();
    for group in &file.oidc_groups {
        let name = kubernetes_word(source, group, "a group")?;
        if rotations.iter().any(|rotation| rotation.name == name) {
            return Err(source.at(group, format!("there is already an [[on_call]] named '{name}'")));
        }
        oidc_groups.insert(name);
    }
    let built_in = Some(built_in(&members)).filter(|member| !member.identities.is_empty());
    let groups = members.iter().chain(&built_in).flat_map(|member| &member.groups).chain(&oidc_groups);
    let groups = groups.map(String::as_str).collect();
    let on_call = rotations.iter().map(|rotation| rotation.name.as_str()).collect();
    let people = members.iter().chain(&built_in).map(|member| member.person.0.as_str()).collect();
    let (env, warnings) = (environment(), RefCell::new(warnings));
    let queries = [&names.queries[..], &[CLUSTERS]].concat();
    let reader = RuleReader {
        source,
        actions: &names.actions,
        queries: &queries,
        kinds: &names.kinds,
        members: &members,
        groups,
        oidc_groups: &oidc_groups,
        on_call,
        people,
        env,
        warnings,
    };
    let zone = file.timezone.as_ref().map_or(Ok(chrono_tz::UTC), |name| reader.zone(name))?;
    let rules = reader.rules(&file.rule)?;
    let freezes = reader.freezes(&file.freeze, zone)?;
    let caps = reader.caps(&file.cap)?;
    let by_identity = members
        .iter()
        .enumerate()
        .flat_map(|(index, member)| member.identities.iter().map(move |identity| (identity.clone(), index)))
        .collect();
    let version = hex::encode(Sha256::digest(source.text.as_bytes()))[..12].to_string();
    let (env, warnings, contact) = (reader.env, reader.warnings.into_inner(), file.contact);
    Ok(Policy {
        version,
        read_at: jiff::Timestamp::now(),
        contact,
        zone,
        members,
        built_in,
        oidc_groups,
        by_identity,
        rotations,
        rules,
        freezes,
        caps,
        env,
        warnings,
        actions_with_file: names.with_file.clone(),
        budgets: Arc::default(),
        maintenance: None,
    })
}

/// Reads rules, freezes and caps. Its fields contain the names that they may use.
struct RuleReader<'a> {
    source: &'a PolicyText<'a>,
    actions: &'a [&'a str],
    queries: &'a [&'a str],
    kinds: &'a [&'static str],
    members: &'a [Member],
    groups: BTreeSet<&'a str>,
    /// Groups that the identity provider can assign to people.
    oidc_groups: &'a BTreeSet<String>,
    /// Names of the `[[on_call]]` entries.
    on_call: BTreeSet<&'a str>,
    people: BTreeSet<&'a str>,
    env: Arc<Env>,
    warnings: RefCell<Vec<PolicyError>>,
}

impl RuleReader<'_> {
    fn rules(&self, written: &[file::RawRule]) -> Result<Vec<PolicyRule>> {
        let mut rules = Vec::new();
        let mut names = BTreeSet::new();
        // For each action, the name of an earlier rule that matches it without a condition.
        let mut taken: BTreeMap<String, String> = BTreeMap::new();
        for raw in written {
            let name = self.name(&raw.name, &mut names)?;
            let special = [&[QUERY, BREAK_GLASS], &IncidentAction::ALL[..]].concat();
            let actions = self.actions(&raw.action, &special)?;
            let at_once = actions
                .iter()
                .find(|action| *action == QUERY || IncidentAction::ALL.contains(&action.as_str()));
            // Petrel skips an allowing rule if a person must approve. The next rule says who.
            let is_fallback = *raw.decide.get_ref() == RuleEffect::Approve
                && raw.when.is_none()
                && rules.last().is_some_and(|last: &PolicyRule| {
                    matches!(last.then, Then::Allow) && last.actions == actions
                });
            if let Some(earlier) = actions.iter().map(|action| taken.get(action)).collect::<Option<Vec<_>>>()
                && !is_fallback
            {
                let earlier = earlier.first().map_or("", |name| name.as_str());
                let message = format!(
                    "this rule is never reached: the earlier rule '{earlier}' has no condition; \
                     move that rule down"
                );
                return Err(self.source.at(&raw.name, message));
            }
            let when = self.condition(raw.when.as_ref(), at_once.is_some())?;
            if when.is_none() {
                taken.extend(actions.iter().map(|action| (action.clone(), name.clone())));
            }
            let then = self.then(raw)?;
            if !matches!(then, Then::Allow) || when.as_ref().is_some_and(|when| when.uses.missing_group) {
                self.warn_of_provider_groups(raw.when.as_ref());
            }
            if let Some(word) = at_once
                && (matches!(then, Then::Approve(_) | Then::PullRequest) || raw.needs_why.is_some())
            {
                let message =
                    format!("\"{word}\" does not support approvals: its rules can only allow or refuse");
                return Err(self.source.at(&raw.decide, message));
            }
            let needs_why = raw.needs_why.as_ref().is_some_and(|needs| *needs.get_ref());
            rules.push(PolicyRule { name, actions, when, then, needs_why });
        }
        Ok(rules)
    }

    /// Reads what a rule decides. Fails if the rule has keys that only other decisions use.
    fn then(&self, raw: &file::RawRule) -> Result<Then> {
        let effect = *raw.decide.get_ref();
        let voting = [
            ("votes", raw.votes.as_ref().map(Spanned::span)),
            ("from", raw.from.as_ref().map(Spanned::span)),
            ("within", raw.within.as_ref().map(Spanned::span)),
            ("type_cluster", raw.type_cluster.as_ref().map(Spanned::span)),
            ("passkey", raw.passkey.as_ref().map(Spanned::span)),
        ];
        if let Some((key, span)) = voting
            .iter()
            .find_map(|(key, span)| Some((key, span.clone()?)))
            .filter(|_| effect != RuleEffect::Approve)
        {
            return Err(self.source.error(span.start, format!("'{key}' needs decide = \"approve\"")));
        }
        if let Some(message) = raw.message.as_ref().filter(|_| effect != RuleEffect::Refuse) {
            return Err(self.source.at(message, "'message' needs decide = \"refuse\""));
        }
        if let Some(needs) = raw.needs_why.as_ref().filter(|_| effect == RuleEffect::Refuse) {
            return Err(self.source.at(needs, "'needs_why' has no effect in a rule that refuses"));
        }
        Ok(match effect {
            RuleEffect::Allow => Then::Allow,
            RuleEffect::Refuse => {
                Then::Refuse { message: raw.message.as_ref().map(|message| message.get_ref().clone()) }
            }
            RuleEffect::Approve => Then::Approve(self.quorum(raw)?),
            RuleEffect::PullRequest => Then::PullRequest,
        })
    }

    /// Reads who must approve. Too few approvers cause only a warning. An error would keep the old
    /// policy in force, so a person who was removed from the file could still approve.
    fn quorum(&self, raw: &file::RawRule) -> Result<Quorum> {
        let Some(from) = raw.from.as_ref().filter(|from| !from.get_ref().is_empty()) else {
            return Err(self.source.at(&raw.decide, "this rule needs approvers; add from = [\"GROUP\"]"));
        };
        let mut groups = Vec::new();
        for group in from.get_ref() {
            let known = self.groups.iter().chain(&self.on_call).copied();
            if !known.clone().any(|known| known == group.get_ref()) {
                self.warnings.borrow_mut().push(nobody_in(self.source, group, known));
            }
            groups.push(group.get_ref().clone());
        }
        let votes = raw.votes.as_ref().map_or(1, |votes| *votes.get_ref());
        let voters = self.members.iter().filter(|member| member.may_vote(&groups)).count();
        let may_grow = groups.iter().any(|group| self.oidc_groups.contains(group));
        let place = raw.votes.as_ref().map_or(from.span().start, |votes| votes.span().start);
        if votes == 0 {
            let message =
                "votes must be at least 1; to allow this without approval, write decide = \"allow\"";
            return Err(self.source.error(place, message));
        }
        if voters < votes as usize && !may_grow {
            let message = format!(
                "too few people are in {} ({voters} of {votes}), so no request under this rule can be approved",
                groups.join(" or ")
            );
            self.warnings.borrow_mut().push(self.source.error(place, message));
        }
        let within =
            raw.within.as_ref().map_or(Ok(TimeDelta::minutes(30)), |within| self.duration(within))?;
        let within_s = u32::try_from(within.num_seconds()).unwrap_or(u32::MAX);
        let type_cluster = raw.type_cluster.as_ref().is_some_and(|guarded| *guarded.get_ref());
        let passkey = raw.passkey.as_ref().is_some_and(|needed| *needed.get_ref());
        Ok(Quorum { votes, groups, within_s, type_cluster, passkey })
    }

    fn freezes(&self, written: &[file::RawFreeze], default_zone: chrono_tz::Tz) -> Result<Vec<Freeze>> {
        let mut names = BTreeSet::new();
        let mut freezes = Vec::new();
        for raw in written {
            let when = self.condition(raw.when.as_ref(), false)?;
            self.warn_of_provider_groups(raw.when.as_ref());
            let (starts, lasts) = match (&raw.from, &raw.lasts) {
                (Some(from), Some(lasts)) => (Some(self.schedule(from)?), self.duration(lasts)?),
                (None, None) if when.as_ref().is_some_and(|when| when.uses.reads("maintenance")) => {
                    (None, TimeDelta::zero())
                }
                _ => {
                    let message =
                        "a freeze needs both 'from' and 'lasts', or only a 'when' that uses maintenance";
                    return Err(self.source.at(&raw.name, message));
                }
            };
            freezes.push(Freeze {
                name: self.name(&raw.name, &mut names)?,
                starts,
                lasts,
                zone: raw.timezone.as_ref().map_or(Ok(default_zone), |name| self.zone(name))?,
                when,
                except: self.except(raw.except.as_ref())?,
            });
        }
        Ok(freezes)
    }

    fn schedule(&self, text: &Spanned<String>) -> Result<Schedule> {
        let schedule = super::parse_schedule(text.get_ref()).map_err(|why| {
            let message = format!(
                "not a schedule ({why}); write second minute hour day month weekday, such as 0 0 18 * * Fri"
            );
            self.source.at(text, message)
        })?;
        if schedule.after(&chrono::DateTime::UNIX_EPOCH).next().is_none() {
            let message = "this time never comes; check that the day, the month and the weekday fit together";
            self.warnings.borrow_mut().push(self.source.at(text, message));
        }
        Ok(schedule)
    }

    fn caps(&self, written: &[file::RawCap]) -> Result<Vec<Cap>> {
        let mut names = BTreeSet::new();
        let mut caps = Vec::new();
        for raw in written {
            let limit = match (raw.per_hour, raw.at_once) {
                (Some(most), None) => CapLimit::PerHour(most),
                (None, Some(most)) => CapLimit::AtOnce(most),
                _ => {
                    return Err(self
                        .source
                        .at(&raw.name, "a cap needs exactly one of 'per_hour' and 'at_once'"));
                }
            };
            self.warn_of_provider_groups(raw.when.as_ref());
            caps.push(Cap {
                name: self.name(&raw.name, &mut names)?,
                each: *raw.each.get_ref(),
                limit,
                when: self.condition(raw.when.as_ref(), false)?,
                except: self.except(raw.except.as_ref())?,
            });
        }
        Ok(caps)
    }

    /// Reads the name of a rule, freeze or cap. It must be unique among its kind.
    fn name(&self, name: &Spanned<String>, seen: &mut BTreeSet<String>) -> Result<String> {
        let text = name.get_ref();
        if text.trim().is_empty() || text.len() > 100 || text.chars().any(char::is_control) {
            return Err(self.source.at(name, "a name must be one line of 1 to 100 bytes"));
        }
        if !seen.insert(text.clone()) {
            return Err(self.source.at(name, format!("the name '{text}' is already in use")));
        }
        Ok(text.clone())
    }

    /// Reads action names and expands `*`.
    /// `special` are allowed names that are not in the catalogue.
    fn actions(&self, words: &Spanned<OneOrMany>, special: &[&str]) -> Result<BTreeSet<String>> {
        let known = [self.actions, special].concat();
        let mut actions = BTreeSet::new();
        for word in &words.get_ref().0 {
            if word == "*" {
                actions.extend(self.actions.iter().map(|name| name.to_string()));
            } else if known.contains(&word.as_str()) {
                actions.insert(word.clone());
            } else {
                return Err(self
                    .source
                    .at(words, format!("there is no action '{word}'{}", suggestion(word, &known))));
            }
        }
        if actions.is_empty() {
            return Err(self.source.at(words, "name at least one action, or write \"*\" for all actions"));
        }
        Ok(actions)
    }

    fn except(&self, words: Option<&Spanned<OneOrMany>>) -> Result<BTreeSet<String>> {
        words.map_or(Ok(BTreeSet::new()), |words| self.actions(words, &[BREAK_GLASS]))
    }

    fn condition(&self, text: Option<&Spanned<String>>, without_plan: bool) -> Result<Option<CelCondition>> {
        let Some(text) = text else { return Ok(None) };
        let mut actions = self.actions.to_vec();
        if without_plan {
            actions.extend(self.queries.iter().chain(&IncidentAction::ALL));
        }
        let words = check::KnownNames {
            actions: &actions,
            kinds: self.kinds,
            people: &self.people,
            groups: &self.groups,
            without_plan,
        };
        let locate = |fault: ConditionError| {
            self.source.error(self.source.inside(&text.span(), fault.offset), fault.message)
        };
        let mut condition = CelCondition::compile(text.get_ref(), &words, &self.env).map_err(locate)?;
        self.warnings.borrow_mut().extend(condition.warnings.drain(..).map(locate));
        Ok(Some(condition))
    }

    /// Warns if the condition of a restriction names a group of the identity provider. People lack
    /// these groups in chats and with tokens.
    fn warn_of_provider_groups(&self, condition: Option<&Spanned<String>>) {
        let Some(condition) = condition.filter(|text| text.get_ref().contains("groups")) else { return };
        let strings: Vec<&str> = condition.get_ref().split(['"', '\'']).collect();
        for group in self.oidc_groups.iter().filter(|group| strings.contains(&group.as_str())) {
            let message = format!(
                "people have the group '{group}' from the identity provider only after signing in, not in chats \
                 or with tokens; if this condition restricts them, use a group that only this file gives them"
            );
            self.warnings.borrow_mut().push(self.source.at(condition, message));
        }
    }

    fn zone(&self, name: &Spanned<String>) -> Result<chrono_tz::Tz> {
        let wrong = |_| {
            self.source.at(
                name,
                format!("there is no time zone '{}'; use a name such as Europe/Berlin", name.get_ref()),
            )
        };
        name.get_ref().parse().map_err(wrong)
    }

    /// Parses durations such as `90s`, `30m`, `2h` or `14d`.
    fn duration(&self, text: &Spanned<String>) -> Result<TimeDelta> {
        let message = match duration::parse_signed(text.get_ref()).map(|length| length.as_secs()) {
            Ok(seconds) if (1..=366 * 86_400).contains(&seconds) => return Ok(TimeDelta::seconds(seconds)),
            Ok(_) | Err(DurationError::TooLong) => {
                "a duration must be at least a second and at most a year (366d)".to_string()
            }
            Err(_) => format!("'{}' is not a duration; write 90s, 30m, 2h or 14d", text.get_ref()),
        };
        Err(self.source.at(text, message))
    }
}

//! Decides about requests, in pure functions.
//! Checks who may read the target, then freezes and caps, and then the first matching rule.
//!
//! If a condition cannot be evaluated, the stricter outcome applies:
//! - A freeze, a cap or a refusing rule counts as matching.
//! - A rule that allows does not match.
//! - A rule that asks for approval or a reason applies in addition to the first matching rule.

use super::access::RuleRefusal;
use super::compiled::{Policy, is_internal};
use super::evaluate::Evaluation;
use super::freeze::InForce;
use super::rule::{BREAK_GLASS, Cap, CapLimit, PolicyRule, QUERY, Then};
use super::types::{Access, ExplainedDecision, Facts, Obstacle, Principal, RequestFacts};
use super::vocabulary::{ChangeVariables, Variables};
use jiff::Timestamp;
use ledger::{
    Ask, ConcurrencyLimit, ConcurrencyScope, CountSelection, Decision, LimitReached, MaskedPlan, Quorum,
    Refusal, Start, approval_ends,
};

/// The rule name in refusals for which no rule matched.
pub const DEFAULT_RULE: &str = "default";

/// A decision before its trace is complete.
struct Ruling {
    decision: Decision,
    obstacle: Option<Obstacle>,
}

impl Ruling {
    fn blocked(obstacle: Obstacle, rule: String, reason: String) -> Ruling {
        Ruling { decision: Decision::refuse(rule, reason), obstacle: Some(obstacle) }
    }

    fn is_refusal(&self) -> bool {
        matches!(self.decision, Decision::Refuse { .. })
    }

    fn with_trace(self, trace: Vec<String>) -> ExplainedDecision {
        ExplainedDecision { decision: self.decision, trace, obstacle: self.obstacle }
    }
}

impl From<Decision> for Ruling {
    fn from(decision: Decision) -> Ruling {
        Ruling { decision, obstacle: None }
    }
}

impl Policy {
    /// Decides about the change of one object.
    pub(super) fn decide_one(&self, facts: Facts<'_>) -> ExplainedDecision {
        let mut evaluation = self.evaluation(&facts.asked, Some(facts.plan));
        let ruling = self.compute_ruling(&facts.asked, Some(facts.plan), &mut evaluation);
        ruling.with_trace(evaluation.trace)
    }

    /// Adds the break-glass command to a refusal for a freeze or for too few approvers, if the
    /// policy accepts that command. Without a plan, ignores rules that depend on the plan.
    pub(super) fn offer_break_glass(
        &self,
        explained: &mut ExplainedDecision,
        asked: RequestFacts<'_>,
        plan: Option<&MaskedPlan>,
    ) {
        let is_blocked = explained.obstacle.is_some();
        let Decision::Refuse { reason, .. } = &mut explained.decision else { return };
        let ask = asked.ask;
        // Do not suggest break-glass for a request with a planned start, because break-glass runs
        // at once. Petrel itself and AI agents may not use break-glass.
        let is_automatic = is_internal(&ask.actor) || ask.actor.is_agent();
        if !is_blocked || ask.line.is_empty() || ask.break_glass || asked.is_planned() || is_automatic {
            return;
        }
        let why = if has_why_in_words(ask) { ask.why.clone() } else { Some("emergency".to_string()) };
        let urgent = Ask { break_glass: true, why, ..ask.clone() };
        let asked = RequestFacts { ask: &urgent, ..asked };
        let answer = match plan {
            Some(plan) => self.decide(Facts { asked, plan }).decision,
            None => self.compute_ruling(&asked, None, &mut self.evaluation(&asked, None)).decision,
        };
        if !matches!(answer, Decision::Refuse { .. }) {
            *reason = format!("{reason} If it cannot wait, {}.", how_to_break_glass(ask));
        }
    }

    /// Returns a refusal if the policy refuses the request whatever its plan is. The gate calls
    /// this before planning, so that it reads no objects for people who may not change them.
    ///
    /// A condition that uses `plan` counts only if its other parts decide the result, as in
    /// `false && plan.risk == "high"`.
    pub fn refuses_every_plan(&self, asked: RequestFacts<'_>) -> Option<ExplainedDecision> {
        let mut evaluation = self.evaluation(&asked, None);
        let refusal = match self.refusal_before_rules(&asked, &mut evaluation) {
            Some(refusal) => refusal,
            None => self.refusal_by_rules(&asked, &mut evaluation)?,
        };
        let mut explained = refusal.with_trace(evaluation.trace);
        self.offer_break_glass(&mut explained, asked, None);
        Some(explained)
    }

    /// Returns a refusal if every rule that could be the first match refuses the request.
    fn refusal_by_rules(&self, asked: &RequestFacts<'_>, evaluation: &mut Evaluation<'_>) -> Option<Ruling> {
        let key = policy_action(asked.ask);
        for rule in self.rules.iter().filter(|rule| rule.actions.contains(key)) {
            // Like `first_match`, skip rules that allow without approval if a person must agree.
            if asked.ask.approval_reason.is_some() && matches!(rule.then, Then::Allow) {
                continue;
            }
            let matches = evaluation.known(rule.when.as_ref(), &format!("rule \"{}\"", rule.name), "matched");
            if matches == Some(false) {
                continue;
            }
            let ruling = self.apply_rule(rule, asked, evaluation);
            // Continue if the rule demands a pull request, because Petrel creates it from the plan.
            if !ruling.is_refusal() || matches!(rule.then, Then::PullRequest) {
                return None;
            }
            if matches == Some(true) {
                return Some(ruling);
            }
        }
        Some(default_refusal(asked, asked.ask.approval_reason.as_deref(), evaluation).into())
    }

    fn compute_ruling(
        &self,
        asked: &RequestFacts<'_>,
        plan: Option<&MaskedPlan>,
        evaluation: &mut Evaluation<'_>,
    ) -> Ruling {
        if let Some(refusal) = self.refusal_before_rules(asked, evaluation) {
            return refusal;
        }
        let approval_reason =
            asked.ask.approval_reason.as_deref().or_else(|| plan?.blast.approval_reason.as_deref());
        match self.first_match(policy_action(asked.ask), approval_reason, evaluation) {
            (None, _) => default_refusal(asked, approval_reason, evaluation).into(),
            (Some(rule), uncertain) => self.strictest_ruling(rule, &uncertain, asked, evaluation),
        }
    }

    /// Returns a decision that is at least as strict as the matching rule and each uncertain rule.
    fn strictest_ruling(
        &self,
        matched: &PolicyRule,
        uncertain: &[&PolicyRule],
        asked: &RequestFacts<'_>,
        evaluation: &mut Evaluation<'_>,
    ) -> Ruling {
        let Some(first) = uncertain.first() else {
            return self.apply_rule(matched, asked, evaluation);
        };
        let mut decisions = Vec::new();
        for rule in std::iter::once(matched).chain(uncertain.iter().copied()) {
            let ruling = self.apply_rule(rule, asked, evaluation);
            if ruling.is_refusal() {
                return ruling;
            }
            decisions.push(ruling.decision);
        }
        let strictest = decisions.iter().find(|one| decisions.iter().all(|other| self.is_enough(one, other)));
        let decision = strictest.cloned().unwrap_or_else(|| {
            let rule = first.name.clone();
            evaluation.note("the rules that may apply need different approvals: refused".to_string());
            let reason = format!(
                "The condition of the rule \"{rule}\" cannot be evaluated, and the rules that may apply need \
                 different approvals. Name one object at a time, or fix the condition in the policy file."
            );
            Decision::refuse(rule, reason)
        });
        decision.into()
    }

    /// Returns a refusal that does not depend on the rules for changes.
    /// Reasons are an unreadable target, break-glass without a reason, a freeze, and a full cap.
    fn refusal_before_rules(
        &self,
        asked: &RequestFacts<'_>,
        evaluation: &mut Evaluation<'_>,
    ) -> Option<Ruling> {
        let target = Access::describe(&asked.ask.target);
        if let Some(RuleRefusal { rule, reason }) = self.unreadable(asked, &target) {
            evaluation.note(format!("rule \"{rule}\": refuses describe, which is needed to see the plan"));
            return Some(Decision::refuse(rule, reason).into());
        }
        if asked.ask.break_glass && !has_why_in_words(asked.ask) {
            evaluation.note("break-glass always needs a reason".to_string());
            let reason = "Break-glass requests need a reason in words: add --why \"...\".".to_string();
            return Some(Decision::refuse(BREAK_GLASS.to_string(), reason).into());
        }
        // For a request that starts later, a freeze is only a warning: it may end before the start.
        if !asked.is_planned()
            && let Some(in_force) = self.freeze_in_force(asked, evaluation)
        {
            let (freeze, end) = (in_force.freeze, in_force.end());
            let reason = format!("Frozen by \"{}\" until {end}.", freeze.name);
            return Some(Ruling::blocked(Obstacle::Freeze, format!("freeze {}", freeze.name), reason));
        }
        self.refusal_by_caps(asked, evaluation).map(Ruling::from)
    }

    /// Returns a refusal if the requester may not read the objects that a plan would reveal (G13).
    /// Petrel's own requests are exempt, because no person reads the answers.
    pub(crate) fn unreadable(&self, asked: &RequestFacts<'_>, access: &Access) -> Option<RuleRefusal> {
        let RequestFacts { who, ask, cluster_labels, now, .. } = asked;
        if is_internal(&ask.actor) {
            return None;
        }
        let RuleRefusal { rule, reason } = self.refusal(QUERY, who, access, cluster_labels, *now)?;
        let reason = format!("To change this object, you need permission to describe it. {reason}");
        Some(RuleRefusal { rule, reason })
    }

    fn freeze_in_force(
        &self,
        asked: &RequestFacts<'_>,
        evaluation: &mut Evaluation<'_>,
    ) -> Option<InForce<'_>> {
        let key = policy_action(asked.ask);
        for freeze in &self.freezes {
            let name = &freeze.name;
            if !freeze.is_active(asked.starts()) {
                evaluation.note(format!("freeze \"{name}\": not active"));
                continue;
            }
            if freeze.except.contains(key) {
                evaluation.note(format!("freeze \"{name}\": {key} is exempt"));
                continue;
            }
            if evaluation.restricts(freeze.when.as_ref(), &format!("freeze \"{name}\""), "in force") {
                return Some(InForce { freeze, ends: freeze.until(asked.starts()) });
            }
        }
        None
    }

    fn refusal_by_caps(&self, asked: &RequestFacts<'_>, evaluation: &mut Evaluation<'_>) -> Option<Decision> {
        let key = policy_action(asked.ask);
        for cap in self.caps.iter().filter(|cap| !cap.except.contains(key)) {
            // Requests that run now do not affect a request that starts later.
            if asked.is_planned() && cap.at_once().is_some() {
                continue;
            }
            let name = &cap.name;
            let (count, maximum) = cap.count(asked.activity);
            if count < maximum {
                evaluation.note(format!("cap \"{name}\": {count} of {maximum}"));
                continue;
            }
            let subject = format!("cap \"{name}\" ({count} of {maximum})");
            if evaluation.restricts(cap.when.as_ref(), &subject, "reached") {
                let reason = cap_reached_text(name, cap.each, cap.limit, count, asked.who, asked.ask);
                return Some(Decision::refuse(cap_rule(name), reason));
            }
        }
        None
    }

    /// Returns the concurrency caps that apply to the target or to any object of the plan.
    /// The transaction that stores the request checks them again, because counts can be outdated.
    pub fn concurrency_limits(&self, facts: Facts<'_>) -> Vec<ConcurrencyLimit> {
        let key = policy_action(facts.asked.ask);
        let caps: Vec<(&Cap, u32)> =
            self.caps.iter().filter(|cap| !cap.except.contains(key)).filter_map(Cap::at_once).collect();
        if caps.is_empty() {
            return Vec::new();
        }
        let asks = facts.each_and_target();
        let applies = |cap: &Cap, ask: &Ask| {
            let asked = RequestFacts { ask, ..facts.asked };
            self.evaluation(&asked, Some(facts.plan)).may_hold(cap.when.as_ref())
        };
        let caps = caps.into_iter().filter(|(cap, _)| asks.iter().any(|ask| applies(cap, ask)));
        caps.map(|(cap, at_once)| ConcurrencyLimit { cap: cap.name.clone(), each: cap.each, at_once })
            .collect()
    }

    /// Returns when an approved request may start.
    /// Fails if a freeze lasts longer than the approval.
    pub fn start(&self, facts: Facts<'_>) -> Result<Start, Refusal> {
        if self.is_freeze_time(facts.asked.now) {
            for ask in facts.each_and_target() {
                let asked = RequestFacts { ask: &ask, ..facts.asked };
                if let Some(in_force) =
                    self.freeze_in_force(&asked, &mut self.evaluation(&asked, Some(facts.plan)))
                {
                    return in_force.wait(asked.now, ask.not_before.is_some()).map(Start::After);
                }
            }
        }
        Ok(Start::Below(self.concurrency_limits(facts)))
    }

    /// Returns a warning if a freeze covers the planned start of a request.
    pub fn frozen_start(&self, facts: Facts<'_>) -> Option<String> {
        if !facts.asked.is_planned() {
            return None;
        }
        let asks = facts.each_and_target();
        let in_force = asks.iter().find_map(|ask| {
            let asked = RequestFacts { ask, ..facts.asked };
            let mut evaluation = self.evaluation(&asked, Some(facts.plan));
            self.freeze_in_force(&asked, &mut evaluation)
        })?;
        let (name, end) = (&in_force.freeze.name, in_force.end());
        let ends_in_time = in_force.ends_at().is_some_and(|at| at < approval_ends(facts.asked.starts()));
        let effect = if ends_in_time { "the change will start late" } else { "nothing will run" };
        Some(format!(
            "{effect}, because the freeze \"{name}\" covers the planned start and lasts until {end}"
        ))
    }

    /// Returns true if freezes or concurrency caps can delay approved requests now.
    /// If it returns false, callers can skip [`Policy::start`].
    pub fn may_delay(&self, now: Timestamp) -> bool {
        self.caps.iter().any(|cap| cap.at_once().is_some()) || self.is_freeze_time(now)
    }

    fn is_freeze_time(&self, now: Timestamp) -> bool {
        self.freezes.iter().any(|freeze| freeze.is_active(now))
    }

    /// Returns which request counts are needed to evaluate the caps.
    pub fn counted(&self) -> CountSelection {
        let mut counted = CountSelection::default();
        for cap in &self.caps {
            match (cap.limit, cap.each) {
                (CapLimit::PerHour(_), ConcurrencyScope::Person) => counted.person_last_hour = true,
                (CapLimit::PerHour(_), ConcurrencyScope::Action) => counted.action_last_hour = true,
                (CapLimit::PerHour(_), ConcurrencyScope::Cluster) => counted.cluster_last_hour = true,
                (CapLimit::AtOnce(_), _) => counted.running = true,
            }
        }
        counted
    }

    fn evaluation<'v>(&self, asked: &RequestFacts<'v>, plan: Option<&'v MaskedPlan>) -> Evaluation<'v> {
        let ask = asked.ask;
        let variables = Variables {
            who: asked.who,
            action: &ask.action,
            cluster: &ask.target.cluster,
            labels: asked.cluster_labels,
            scope: None,
            change: Some(ChangeVariables {
                actor: &ask.actor,
                parameters: &ask.parameters,
                why: ask.why.as_deref().unwrap_or_default(),
                ticket: ask.ticket.as_deref().unwrap_or_default(),
                target: &ask.target,
                busy: asked.activity.target_busy.is_some(),
                plan,
                error_budget: plan.and_then(|plan| self.error_budget(plan)),
                maintenance: self.is_maintained(&ask.target, asked.starts()),
            }),
            now: asked.starts(),
            zone: self.zone,
        };
        Evaluation::new(&variables, &self.env)
    }

    /// Returns the first matching rule. Also returns the earlier rules that ask for approval or a
    /// reason, but whose conditions cannot be evaluated. If a person must approve, skips rules that
    /// allow without approval.
    pub(super) fn first_match(
        &self,
        key: &str,
        approval_reason: Option<&str>,
        evaluation: &mut Evaluation<'_>,
    ) -> (Option<&PolicyRule>, Vec<&PolicyRule>) {
        let mut uncertain = Vec::new();
        let matched = self.rules.iter().find(|&rule| {
            let name = &rule.name;
            if !rule.actions.contains(key) {
                evaluation.note(format!("rule \"{name}\": does not apply to {key}"));
                return false;
            }
            let subject = format!("rule \"{name}\"");
            if let (Some(why), Then::Allow) = (approval_reason, &rule.then) {
                evaluation.note(format!("{subject}: skipped, because a person must approve: {why}"));
                return false;
            }
            match rule.then {
                Then::Refuse { .. } | Then::PullRequest => {
                    evaluation.restricts(rule.when.as_ref(), &subject, "matched")
                }
                Then::Allow if !rule.needs_why => evaluation.permits(rule.when.as_ref(), &subject),
                Then::Allow | Then::Approve(_) => {
                    let matches = evaluation.demands(rule.when.as_ref(), &subject);
                    if matches.is_none() {
                        uncertain.push(rule);
                    }
                    matches == Some(true)
                }
            }
        });
        (matched, uncertain)
    }

    fn apply_rule(
        &self,
        rule: &PolicyRule,
        asked: &RequestFacts<'_>,
        evaluation: &mut Evaluation<'_>,
    ) -> Ruling {
        let name = rule.name.clone();
        // A dry run changes nothing, so it needs no `--why`. An AI agent must still give one,
        // because its dry run later becomes a real request.
        let is_preview = asked.ask.dry_run && !asked.ask.actor.is_agent();
        if rule.needs_why && !is_preview && !has_why(asked.ask) {
            evaluation.note(format!("rule \"{name}\": needs a reason, and none was given"));
            return Decision::missing_why(name).into();
        }
        let decision = match &rule.then {
            Then::Allow => Decision::Allow { rule: name },
            Then::Refuse { message } => {
                let reason = message.clone().unwrap_or_else(|| format!("The rule \"{name}\" refuses this."));
                Decision::refuse(name, reason)
            }
            Then::PullRequest => Decision::pull_request(name),
            Then::Approve(written) => {
                let quorum = self.quorum_for(&asked.who.person, written);
                if let Some(reason) = self.too_few_approvers(&name, &quorum, asked, evaluation) {
                    return Ruling::blocked(Obstacle::TooFewApprovers, name, reason);
                }
                Decision::Needs { rule: name, quorum }
            }
        };
        decision.into()
    }

    /// Returns the reason for a refusal if too few people could approve the request.
    fn too_few_approvers(
        &self,
        rule: &str,
        quorum: &Quorum,
        asked: &RequestFacts<'_>,
        evaluation: &mut Evaluation<'_>,
    ) -> Option<String> {
        let (requester, votes) = (&asked.who.person, quorum.votes);
        if self.has_enough_voters(requester, &quorum.groups, votes) {
            return None;
        }
        let others = self.other_voters(requester, &quorum.groups);
        evaluation.note(format!("rule \"{rule}\": {votes} needed, {} could vote", others.len()));
        let approvers =
            if others.is_empty() { "nobody".to_string() } else { format!("only {}", others.join(", ")) };
        Some(format!(
            "Approvals needed: {votes} from {}. Besides you, {approvers} can approve. Let someone else make \
             the request, or add people to these groups: in the policy file, or in the value \
             `people` of the Helm chart.",
            quorum.groups.join(" or "),
        ))
    }
}

/// Returns the refusal if a concurrency cap is reached.
pub(crate) fn refused_by(full: &LimitReached, who: &Principal, ask: &Ask) -> Decision {
    let ConcurrencyLimit { cap, each, at_once } = &full.limit;
    let reason = cap_reached_text(cap, *each, CapLimit::AtOnce(*at_once), full.running, who, ask);
    Decision::refuse(cap_rule(cap), reason)
}

/// Returns the refusal if no rule matches.
fn default_refusal(
    asked: &RequestFacts<'_>,
    approval_reason: Option<&str>,
    evaluation: &mut Evaluation<'_>,
) -> Decision {
    let (ask, key) = (asked.ask, policy_action(asked.ask));
    evaluation.note(format!("no rule for {key} matched: refused by default"));
    let (who, action, cluster) = (&asked.who.person, &ask.action, &ask.target.cluster);
    let problem = match approval_reason {
        Some(why) => format!(
            "A person must approve this ({why}), and no rule with decide = \"approve\" lets {who} {action} \
             on {cluster}."
        ),
        None if ask.break_glass => format!("No break-glass rule lets {who} {action} on {cluster}."),
        None => format!("No rule lets {who} {action} on {cluster}."),
    };
    // If a person must approve the request, suggest only an `approve` rule. An `allow` rule would
    // be skipped.
    let decide = if approval_reason.is_some() { "\"approve\"" } else { "\"allow\" or \"approve\"" };
    let reason = format!(
        "{problem} To change that, add a [[rule]] with action = \"{key}\" and decide = {decide} to the \
         policy file."
    );
    Decision::refuse(DEFAULT_RULE.to_string(), reason)
}

/// Returns the action name that rules, freezes and caps use for a request.
fn policy_action(ask: &Ask) -> &str {
    if ask.break_glass { BREAK_GLASS } else { &ask.action }
}

fn cap_rule(name: &str) -> String {
    format!("cap {name}")
}

fn has_why(ask: &Ask) -> bool {
    ask.why.as_ref().is_some_and(|why| !why.trim().is_empty())
}

/// Returns true if the reason has a letter or a digit, unlike the placeholder `...`.
fn has_why_in_words(ask: &Ask) -> bool {
    ask.why.as_ref().is_some_and(|why| why.contains(char::is_alphanumeric))
}

/// Returns instructions for repeating a request with break-glass. They quote the command, because a
/// person who clicked a button has not seen it. The command is left out if a copy of it would not
/// make the same change.
fn how_to_break_glass(ask: &Ask) -> String {
    let line = &ask.line;
    let takes_file =
        crate::catalogue::action(&ask.action).is_some_and(|one| one.definition().file().is_some());
    let has_option = line.contains("--why");
    // After `--`, an added `--why` would be an argument of the change.
    let ends_options = line.split_whitespace().any(|word| word.trim_matches(['"', '\'']) == "--");
    let is_simple = !takes_file
        && !ends_options
        && !line.contains(['`', '\n'])
        && !line.contains(crate::secret::HIDDEN)
        && (!has_option || has_why_in_words(ask));
    if is_simple {
        let add_why = if has_option { "" } else { " --why \"...\"" };
        return format!("type `{BREAK_GLASS} {line}{add_why}`");
    }
    let file = if takes_file { ", with the same file if it had one" } else { "" };
    format!("put `{BREAK_GLASS}` before your command{file}, and give a reason with `--why`")
}

fn cap_reached_text(
    name: &str,
    each: ConcurrencyScope,
    limit: CapLimit,
    count: u32,
    who: &Principal,
    ask: &Ask,
) -> String {
    let (cluster, action) = (&ask.target.cluster, &ask.action);
    let of = match each {
        ConcurrencyScope::Person => format!("by {}", who.person),
        ConcurrencyScope::Action => format!("to {action} on {cluster}"),
        ConcurrencyScope::Cluster => format!("on {cluster}"),
    };
    match limit {
        CapLimit::PerHour(maximum) => format!(
            "The cap \"{name}\" allows {maximum} requests {of} per hour, and there were {count}. Try again later."
        ),
        CapLimit::AtOnce(maximum) => format!(
            "The cap \"{name}\" allows {maximum} running requests {of}, and {count} are running. Wait until one ends."
        ),
    }
}

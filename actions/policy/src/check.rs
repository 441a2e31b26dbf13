//! Checks the conditions of a policy when its file is loaded.
//! Variables, fields, functions and values must exist, and types must match.
//! Without this check, people would only notice a typo when they need the rule.

use super::effects::{self, EFFECT_FIELDS};
use super::expression::{cluster_label, elements, field_path, string_literal};
use super::sample::SAMPLE;
use super::vocabulary::{ONLY_FOR_CHANGES, VARIABLES, WEEKDAYS};
use cel::common::ast::{CallExpr, ComprehensionExpr, Expr, SelectExpr, SourceInfo, operators};
use cel::common::types::CelBool;
use cel::{Context, Env, ExecutionError, IdedExpr, Value};
use cluster::{by_word, known_kinds, short_kind};
use model::{EffectVerb, Kind, MaskedEffect, pack};
use std::collections::BTreeSet;
use std::sync::Arc;
use text::shorten::truncate_chars;
use text::similar::nearest;

/// Maximum nesting depth of a condition. It limits the stack that evaluation needs.
const MAX_DEPTH: usize = 40;
/// Variables that lack a field if Petrel does not know its value, such as the namespace of a query
/// for all namespaces. A test for the field's presence would avoid the stricter outcome.
const MAY_HAVE_UNKNOWN_FIELDS: [&str; 3] = ["cluster", "target", "plan"];
/// Maximum length of a text from CEL in an error message.
const MAX_LINE_CHARS: usize = 160;

/// Functions that conditions may call, besides operators.
const FUNCTIONS: &[&str] =
    &["contains", "double", "endsWith", "int", "matches", "size", "startsWith", "string"];

pub(super) const IDENTITY_KINDS: &[&str] = &[
    "agent",
    "alert",
    "api",
    "console",
    "discord",
    "email",
    "forecast",
    "kubernetes",
    "oidc",
    "schedule",
    "slack",
];

/// The names that conditions may use, apart from variables.
#[derive(Clone, Copy)]
pub(super) struct KnownNames<'a> {
    /// Possible values of the variable `action`.
    pub actions: &'a [&'a str],
    /// The kinds that actions target.
    pub kinds: &'a [&'static str],
    pub people: &'a BTreeSet<&'a str>,
    pub groups: &'a BTreeSet<&'a str>,
    /// True for rules about queries and incidents. Their conditions cannot use the plan.
    pub without_plan: bool,
}

/// The inputs of an expression that have no sample value, and so prevent a type check.
#[derive(Clone, Copy, Default)]
struct UntypedInputs {
    /// The expression uses parameters, whose types depend on the action.
    params: bool,
    /// The expression uses the variable of an enclosing `exists` or `all`.
    loop_variable: bool,
}

impl UntypedInputs {
    fn is_empty(self) -> bool {
        !self.params && !self.loop_variable
    }
}

impl std::ops::BitOr for UntypedInputs {
    type Output = UntypedInputs;
    fn bitor(self, other: UntypedInputs) -> UntypedInputs {
        UntypedInputs {
            params: self.params | other.params,
            loop_variable: self.loop_variable | other.loop_variable,
        }
    }
}

/// An error in a condition, with its byte offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ConditionError {
    pub offset: usize,
    pub message: String,
}

pub(super) struct ConditionChecker<'a> {
    names: &'a KnownNames<'a>,
    source_info: &'a SourceInfo,
    sample: Context<'static, 'static>,
    /// The variables that the enclosing `exists` or `all` defines.
    loop_variables: Vec<String>,
    /// The variable of the enclosing `exists` or `all`, and the list that it goes through.
    loop_over: Option<(String, IdedExpr)>,
    /// The variable of the enclosing loop over `effects`. It has a sample value.
    effect: Option<String>,
    depth: usize,
    /// True inside an odd number of `!`.
    is_negated: bool,
    /// Warnings about valid conditions that probably do not mean what their author wanted.
    pub warnings: Vec<ConditionError>,
    pub uses: ConditionUses,
}

/// What a condition relies on, apart from its own file.
#[derive(Clone, Debug, Default)]
pub(super) struct ConditionUses {
    pub clusters: BTreeSet<String>,
    pub cluster_labels: BTreeSet<String>,
    /// The shipped healing rules that the condition compares `healing_rule` with.
    pub shipped_rules: BTreeSet<String>,
    /// True if the condition can be true because a person lacks a group.
    pub missing_group: bool,
    /// The variables that the condition reads, each with its field if it names one: `actor.person`.
    paths: BTreeSet<String>,
}

impl ConditionUses {
    /// Returns true if the condition reads a variable or its field, also as in `actor["person"]`.
    pub fn reads(&self, path: &str) -> bool {
        self.paths.contains(path) || path.split_once('.').is_some_and(|(root, _)| self.paths.contains(root))
    }
}

type Result<T, E = ConditionError> = std::result::Result<T, E>;

impl<'a> ConditionChecker<'a> {
    pub fn new(names: &'a KnownNames<'a>, env: &Arc<Env>, source_info: &'a SourceInfo) -> Self {
        let sample = SAMPLE.variables().bind(env);
        ConditionChecker {
            names,
            source_info,
            sample,
            loop_variables: Vec::new(),
            loop_over: None,
            effect: None,
            depth: 0,
            is_negated: false,
            warnings: Vec::new(),
            uses: ConditionUses::default(),
        }
    }

    /// Type-checks the condition; it must return a boolean.
    pub fn check_condition(&mut self, expression: &IdedExpr) -> Result<()> {
        let untyped = self.walk(expression)?;
        match Value::resolve_val(expression, &self.sample) {
            Ok(value) if !untyped.params && value.downcast_ref::<CelBool>().is_none() => {
                let kind = value.get_type().name();
                Err(ConditionError {
                    offset: 0,
                    message: format!("a condition must be true or false; this is {kind}"),
                })
            }
            _ => Ok(()),
        }
    }

    /// Checks an expression and all its parts.
    fn walk(&mut self, node: &IdedExpr) -> Result<UntypedInputs> {
        if self.depth > MAX_DEPTH {
            let message =
                format!("the condition is nested more than {MAX_DEPTH} levels deep; split it into two rules");
            return Err(self.error_at(node, message));
        }
        self.uses.cluster_labels.extend(cluster_label(node).map(str::to_string));
        self.uses.missing_group |=
            self.is_negated && field_path(&node.expr).is_some_and(|names| names == ["actor", "groups"]);
        self.depth += 1;
        let untyped = self.walk_children(node)?;
        self.depth -= 1;
        if untyped.is_empty() {
            self.check_types(node)?;
        }
        Ok(untyped)
    }

    fn walk_children(&mut self, node: &IdedExpr) -> Result<UntypedInputs> {
        match &node.expr {
            Expr::Literal(_) => Ok(UntypedInputs::default()),
            Expr::Ident(name) if self.loop_variables.contains(name) => {
                Ok(UntypedInputs { params: false, loop_variable: true })
            }
            Expr::Ident(_) => self.check_path(node, &field_path(&node.expr).unwrap_or_default()),
            Expr::Select(select) => self.walk_select(node, select),
            Expr::List(list) => self.walk_all(&list.elements),
            Expr::Call(call) => self.walk_call(node, call),
            Expr::Comprehension(comprehension) => self.walk_comprehension(node, comprehension),
            Expr::Unspecified | Expr::Map(_) | Expr::Struct(_) => {
                Err(self.error_at(node, "a condition cannot contain maps or structs"))
            }
        }
    }

    fn walk_all(&mut self, nodes: &[IdedExpr]) -> Result<UntypedInputs> {
        nodes.iter().try_fold(UntypedInputs::default(), |sum, node| Ok(sum | self.walk(node)?))
    }

    fn walk_select(&mut self, node: &IdedExpr, select: &SelectExpr) -> Result<UntypedInputs> {
        match field_path(&node.expr) {
            Some(names) if self.effect.as_deref() == Some(names[0]) => {
                self.check_effect_field(node, select, &names)
            }
            Some(names) if !self.loop_variables.iter().any(|name| name == names[0]) => {
                if select.test && names.starts_with(&["cluster", "labels"]) {
                    let message = "has() does not work for cluster labels; a missing label is \"\"";
                    return Err(self.error_at(node, message));
                }
                if select.test && MAY_HAVE_UNKNOWN_FIELDS.contains(&names[0]) {
                    let message = format!(
                        "has() does not work for {}; remove it, and compare the field directly",
                        names[0]
                    );
                    return Err(self.error_at(node, message));
                }
                self.check_path(node, &names)
            }
            _ => self.walk(&select.operand),
        }
    }

    fn check_effect_field(
        &self,
        node: &IdedExpr,
        select: &SelectExpr,
        names: &[&str],
    ) -> Result<UntypedInputs> {
        let message = match names {
            _ if select.test => "has() does not work for effects; compare the field directly".into(),
            [_, field] if EFFECT_FIELDS.contains(field) => return Ok(UntypedInputs::default()),
            _ => {
                let field = names[1..].join(".");
                format!("an effect has no field '{field}'{}", suggestion(&field, &EFFECT_FIELDS))
            }
        };
        Err(self.error_at(node, message))
    }

    /// Checks that a path such as `plan.risk` exists.
    fn check_path(&mut self, node: &IdedExpr, names: &[&str]) -> Result<UntypedInputs> {
        let [root, fields @ ..] = names else { return Ok(UntypedInputs::default()) };
        let Some((_, known)) = VARIABLES.iter().find(|(name, _)| name == root) else {
            let all = VARIABLES.iter().map(|(name, _)| *name).collect::<Vec<_>>();
            let message = format!("there is no variable '{root}'{}", suggestion(root, &all));
            return Err(self.error_at(node, message));
        };
        if fields.is_empty() && MAY_HAVE_UNKNOWN_FIELDS.contains(root) {
            return Err(self.error_at(node, format!("name a field of {root}, such as {root}.{}", known[0])));
        }
        if let Some(field) = fields.first().filter(|field| *root != "params" && !known.contains(field)) {
            let message = if known.is_empty() {
                format!("{root} is a plain value and has no field '{field}'")
            } else {
                format!("{root} has no field '{field}'{}", suggestion(field, known))
            };
            return Err(self.error_at(node, message));
        }
        if self.names.without_plan {
            self.check_available_without_plan(node, root, fields)?;
        }
        self.uses.paths.insert(names[..names.len().min(2)].join("."));
        Ok(UntypedInputs { params: *root == "params", loop_variable: false })
    }

    /// Fails if a variable or its first field exists only in rules for changes.
    fn check_available_without_plan(&self, node: &IdedExpr, root: &str, fields: &[&str]) -> Result<()> {
        let name = fields.first().map_or(root.to_string(), |field| format!("{root}.{field}"));
        if !ONLY_FOR_CHANGES.contains(&root) && !ONLY_FOR_CHANGES.contains(&name.as_str()) {
            return Ok(());
        }
        let message = format!(
            "{name} exists only in rules for changes; \
             write separate rules for changes, for \"query\" and for incidents"
        );
        Err(self.error_at(node, message))
    }

    fn walk_call(&mut self, node: &IdedExpr, call: &CallExpr) -> Result<UntypedInputs> {
        let name = call.func_name.as_str();
        // CEL represents operators and macros as functions whose names start with these characters.
        let is_operator = name.starts_with(['_', '@', '!', '-']);
        if !is_operator && !FUNCTIONS.contains(&name) {
            let message = format!("there is no function '{name}'{}", suggestion(name, FUNCTIONS));
            return Err(self.error_at(node, message));
        }
        let negates = name == operators::LOGICAL_NOT;
        self.is_negated ^= negates;
        let mut untyped = self.walk_all(&call.args)?;
        self.is_negated ^= negates;
        if let Some(target) = &call.target {
            untyped = untyped | self.walk(target)?;
        }
        if let (operators::EQUALS | operators::NOT_EQUALS | operators::IN, [left, right]) =
            (name, &call.args[..])
        {
            let sides = [left, right].map(|side| self.list_of_loop_variable(side).clone());
            self.check_known_values(&sides[0], &sides[1])?;
            self.check_known_values(&sides[1], &sides[0])?;
            self.warn_of_production_label(left, right);
            self.warn_of_production_label(right, left);
            if name != operators::IN && untyped.is_empty() {
                self.check_comparable(node, left, right)?;
            }
        }
        Ok(untyped)
    }

    fn walk_comprehension(
        &mut self,
        node: &IdedExpr,
        comprehension: &ComprehensionExpr,
    ) -> Result<UntypedInputs> {
        let ComprehensionExpr { iter_var, iter_var2, iter_range, accu_var, .. } = comprehension;
        let path = field_path(&iter_range.expr).unwrap_or_default();
        // Nested loops could make the evaluation very slow, except over the lists of one effect.
        let is_in_effect = self.effect.is_some()
            && self.effect.as_deref() == path.first().copied()
            && self.effect.as_ref() == self.loop_over.as_ref().map(|(variable, _)| variable)
            && self.effect.as_ref() != Some(iter_var);
        if !self.loop_variables.is_empty() && !is_in_effect {
            return Err(self.error_at(node, "exists, all, map and filter cannot be nested"));
        }
        let range = self.walk(iter_range)?;
        let outer = (self.loop_variables.clone(), self.loop_over.take(), self.effect.clone());
        if path == ["effects"] && VARIABLES.iter().all(|(name, _)| *name != iter_var.as_str()) {
            self.sample.add_variable_as_val(iter_var.clone(), effects::variable(&MaskedEffect::default()));
            self.effect = Some(iter_var.clone());
        }
        self.loop_variables.extend([iter_var.clone(), accu_var.clone()]);
        self.loop_variables.extend(iter_var2.clone());
        self.loop_over = Some((iter_var.clone(), iter_range.clone()));
        let ComprehensionExpr { accu_init, loop_cond, loop_step, result, .. } = comprehension;
        let mut body = UntypedInputs::default();
        for part in [accu_init, loop_cond, loop_step, result] {
            body = body | self.walk(part)?;
        }
        (self.loop_variables, self.loop_over, self.effect) = outer;
        Ok(UntypedInputs { params: range.params | body.params, loop_variable: false })
    }

    /// Returns the list that a loop variable goes through. Returns other expressions unchanged.
    fn list_of_loop_variable<'e>(&'e self, node: &'e IdedExpr) -> &'e IdedExpr {
        match (&node.expr, &self.loop_over) {
            (Expr::Ident(name), Some((variable, list))) if name == variable => list,
            _ => node,
        }
    }

    /// Finds type errors by evaluating one part of the condition with sample values.
    /// Each part is evaluated separately, because a false left side of `&&` would hide errors.
    fn check_types(&self, node: &IdedExpr) -> Result<()> {
        use ExecutionError::{DivisionByZero, IndexOutOfBounds, NoSuchKey, Overflow, RemainderByZero};
        match Value::resolve_val(node, &self.sample) {
            Ok(_) => Ok(()),
            // These errors depend on the sample values, not on their types.
            Err(
                NoSuchKey(_) | IndexOutOfBounds(_) | DivisionByZero(_) | RemainderByZero(_) | Overflow(..),
            ) => Ok(()),
            // The sample text is not a number, but a label or a ticket can be one.
            Err(ExecutionError::FunctionError { function, .. })
                if matches!(function.as_str(), "int" | "double") =>
            {
                Ok(())
            }
            Err(error) => Err(self.error_at(node, describe_error(&error))),
        }
    }

    /// Fails if the two sides of a comparison have different types.
    /// CEL treats them as unequal without an error: `labels.production == true` never matches.
    fn check_comparable(&self, node: &IdedExpr, left: &IdedExpr, right: &IdedExpr) -> Result<()> {
        let type_of = |part| {
            Value::resolve_val(part, &self.sample).ok().map(|value| value.get_type().name().to_string())
        };
        let (Some(left), Some(right)) = (type_of(left), type_of(right)) else { return Ok(()) };
        let is_number = |name: &str| ["int", "uint", "double"].contains(&name);
        if left == right || (is_number(&left) && is_number(&right)) {
            return Ok(());
        }
        Err(self.error_at(node, format!("compares {left} with {right}, which are never equal")))
    }

    /// Warns about `cluster.labels.production == "true"`.
    /// A cluster without this label counts as production, but the comparison is false for it.
    /// So a rule that protects production would not apply.
    fn warn_of_production_label(&mut self, variable: &IdedExpr, other_side: &IdedExpr) {
        let is_true = |value: &IdedExpr| string_literal(value) == Some("true");
        if cluster_label(variable) == Some("production") && elements(other_side).iter().any(is_true) {
            let message = "clusters without this label count as production, but fail this comparison; \
                           write cluster.production";
            self.warnings.push(self.error_at(variable, message));
        }
    }

    /// Fails if a variable with a fixed set of values is compared with any other value.
    fn check_known_values(&mut self, variable: &IdedExpr, other_side: &IdedExpr) -> Result<()> {
        let Some(names) = field_path(&variable.expr) else { return Ok(()) };
        let of_effect = names.get(1).filter(|_| self.effect.as_deref() == Some(names[0]));
        if names == ["target", "kind"] || of_effect == Some(&"kind") {
            return elements(other_side).iter().try_for_each(|value| self.check_target_kind(value));
        }
        let path = names.join(".");
        let known: Vec<&str> = match path.as_str() {
            "healing_rule" => return self.check_shipped_rules(other_side),
            _ if of_effect == Some(&"verb") => EffectVerb::NAMES.to_vec(),
            "plan.risk" => vec!["low", "medium", "high"],
            "time.weekday" => WEEKDAYS.to_vec(),
            "actor.kind" => IDENTITY_KINDS.to_vec(),
            "actor.person" => self.names.people.iter().copied().collect(),
            "actor.groups" => self.names.groups.iter().copied().collect(),
            "action" => self.names.actions.to_vec(),
            "time.date" => return elements(other_side).iter().try_for_each(|value| self.check_date(value)),
            "cluster.name" | "target.cluster" => {
                self.uses
                    .clusters
                    .extend(elements(other_side).iter().filter_map(string_literal).map(Into::into));
                return Ok(());
            }
            _ => return Ok(()),
        };
        for value in elements(other_side) {
            if let Some(text) = string_literal(value).filter(|text| !known.contains(text)) {
                let message = format!("{path} is never '{text}'{}", suggestion(text, &known));
                return Err(self.error_at(value, message));
            }
        }
        Ok(())
    }

    /// Records the shipped rules that a condition names. People's own rules can have any name.
    fn check_shipped_rules(&mut self, values: &IdedExpr) -> Result<()> {
        for value in elements(values) {
            let Some(name) = string_literal(value).filter(|name| pack::is_shipped(name)) else { continue };
            if !pack::RULES.contains(&name) {
                let message = format!("there is no shipped rule '{name}'{}", suggestion(name, &pack::RULES));
                return Err(self.error_at(value, message));
            }
            self.uses.shipped_rules.insert(name.into());
        }
        Ok(())
    }

    fn check_date(&self, value: &IdedExpr) -> Result<()> {
        let is_date =
            |text: &&str| text.parse::<jiff::civil::Date>().is_ok_and(|date| date.to_string() == *text);
        match string_literal(value).filter(|text| !is_date(text)) {
            Some(text) => {
                Err(self.error_at(value, format!("time.date is never '{text}'; write it like '2026-12-04'")))
            }
            None => Ok(()),
        }
    }

    /// Fails if `target.kind` is compared with a misspelt kind, a short name or an API group.
    /// Unknown kinds are allowed, because manifests can contain objects of any kind.
    fn check_target_kind(&self, value: &IdedExpr) -> Result<()> {
        let Some(text) = string_literal(value) else { return Ok(()) };
        let known = target_kinds(self.names.kinds);
        let is_similar = |kind: &str| {
            // The custom kinds `Rule` and `Endpoint` exist.
            let may_differ = !["Role", "Endpoints"].contains(&kind);
            kind.eq_ignore_ascii_case(text) || may_differ && strsim::damerau_levenshtein(kind, text) == 1
        };
        // Only a lower-case word can be a short name. For example, `quota` means ResourceQuota, but
        // `Quota` can be a custom kind.
        let is_short_name = text.starts_with(char::is_lowercase) && by_word(text).is_some();
        let meant = if text.contains('.') || is_short_name {
            short_kind(text)
        } else {
            let singular =
                known_kinds().find(|kind| kind.plural().eq_ignore_ascii_case(text)).map(Kind::name);
            singular
                .or_else(|| known.iter().copied().find(|kind| is_similar(kind)))
                .unwrap_or(text)
                .to_string()
        };
        if meant == text || known.contains(text) {
            return Ok(());
        }
        Err(self.error_at(value, format!("target.kind is never '{text}'; did you mean '{meant}'?")))
    }

    fn error_at(&self, node: &IdedExpr, message: impl Into<String>) -> ConditionError {
        let offset = self.source_info.offset_for(node.id).map_or(0, |(start, _)| start as usize);
        ConditionError { offset, message: message.into() }
    }
}

/// Returns the kinds that actions target, and the most common kinds in manifests.
fn target_kinds(of_actions: &[&'static str]) -> BTreeSet<&'static str> {
    let mut kinds =
        BTreeSet::from(["Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding", "ServiceAccount"]);
    kinds.extend(of_actions);
    kinds.extend(known_kinds().map(Kind::name));
    kinds
}

/// Returns a hint for an unknown word: the most similar known word, or all known words.
pub fn suggestion(word: &str, known: &[&str]) -> String {
    match nearest(word, known.iter().copied()) {
        Some(name) => format!("; did you mean '{name}'?"),
        None if known.is_empty() => "; none exist yet".to_string(),
        None => format!("; expected one of: {}", known.join(", ")),
    }
}

/// Describes an evaluation error in one short line.
pub(super) fn describe_error(error: &ExecutionError) -> String {
    match error {
        ExecutionError::NoSuchKey(key) => format!("there is no '{}'", short_line(key)),
        other => short_line(&other.to_string()),
    }
}

/// Returns the first line of a text, shortened for use in an error message.
pub(super) fn short_line(text: &str) -> String {
    truncate_chars(text.split('\n').next().unwrap_or_default(), MAX_LINE_CHARS)
}

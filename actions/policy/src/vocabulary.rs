//! The variables that conditions may use.

use super::effects::effects_on;
use super::types::{Principal, Scope};
use cel::common::traits::{Container, Indexer};
use cel::common::types::{
    CelBool, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelString, MAP_TYPE, Type,
};
use cel::common::value::{CowVal, Val};
use cel::{Context, Env, ExecutionError};
use chrono::{Datelike, NaiveDateTime, TimeDelta, TimeZone, Timelike};
use cluster::is_production;
use jiff::Timestamp;
use model::{Actor, MaskedPlan, Target, action_name};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// All variables with their fields.
/// Variables without fields are plain values, or free-form (`params`).
pub(super) const VARIABLES: &[(&str, &[&str])] = &[
    ("actor", &["id", "kind", "person", "groups"]),
    ("action", &[]),
    ("params", &[]),
    ("why", &[]),
    ("ticket", &[]),
    ("healing_rule", &[]),
    ("target", &["cluster", "namespace", "kind", "name", "busy"]),
    ("cluster", &["name", "labels", "production"]),
    ("maintenance", &[]),
    ("plan", &["risk", "pods", "of", "percent", "budgets", "error_budget", "summary"]),
    ("effects", &[]),
    ("time", &["hour", "minute", "weekday", "date", "unix"]),
];

/// Variables that only rules for changes can use, not rules for queries and incidents.
pub(super) const ONLY_FOR_CHANGES: &[&str] = &[
    "actor.id",
    "actor.kind",
    "params",
    "why",
    "ticket",
    "healing_rule",
    "target.kind",
    "target.name",
    "target.busy",
    "plan",
    "effects",
    "maintenance",
];

pub(super) const WEEKDAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];

pub(super) struct Variables<'v> {
    pub who: &'v Principal,
    /// The name of the action. If it is empty, conditions that need it cannot be evaluated.
    pub action: &'v str,
    pub cluster: &'v str,
    /// `None` for a cluster that was removed. Conditions on its labels then cannot be evaluated. If
    /// `cluster` is also empty, the same holds for its name.
    pub labels: Option<&'v BTreeMap<String, String>>,
    /// What a query reads. `None` for changes, which use the target of the request.
    pub scope: Option<&'v Scope>,
    pub change: Option<ChangeVariables<'v>>,
    pub now: Timestamp,
    pub zone: chrono_tz::Tz,
}

/// The variables that only changes have.
pub(super) struct ChangeVariables<'v> {
    pub actor: &'v Actor,
    /// `None` for an undo, which has only its effects.
    pub parameters: Option<&'v Value>,
    /// The reason of the request. Empty if there is none.
    pub why: &'v str,
    /// The ticket of the request. Empty if there is none.
    pub ticket: &'v str,
    /// The healing rule that made the request. Empty for all other requests.
    pub healing_rule: &'v str,
    pub target: &'v Target,
    pub busy: bool,
    /// `None` before planning. Conditions that need the plan then cannot be evaluated.
    pub plan: Option<&'v MaskedPlan>,
    /// The lowest remaining error budget of the changed workloads, in percent. If this is `None`,
    /// conditions that need it cannot be evaluated.
    pub error_budget: Option<i64>,
    /// True if the target is in maintenance when the change starts.
    /// If this is `None`, conditions that need `maintenance` cannot be evaluated.
    pub maintenance: Option<bool>,
}

impl<'v> ChangeVariables<'v> {
    /// Returns the policy variable `target` with this kind and name. `None` means unknown.
    pub fn target_as(&self, kind: Option<&'v str>, name: Option<&'v str>) -> Boxed<'v> {
        let target = self.target;
        let scope = Scope::of_object(&target.kind, target.namespace.as_deref(), &target.name);
        let fields = [
            ("cluster", Some(text(&target.cluster))),
            ("namespace", scope.namespace().map(|namespace| owned(namespace.to_string()))),
            ("kind", kind.map(text)),
            ("name", name.map(text)),
            ("busy", Some(Box::new(CelBool::from(self.busy)) as Boxed<'v>)),
        ];
        record(fields.into_iter().filter_map(|(field, value)| Some((field, value?))))
    }

    /// Returns the policy variable `params`, normalized so that the spelling of a command does not
    /// matter. For `scale -3`, `replicas` is the resulting number, so this returns `None` before
    /// planning. For `run-on`, `command` has no needless quotes or spaces.
    fn parameters(&self, action: &str) -> Option<Boxed<'v>> {
        let Some(given) = self.parameters else { return super::effects::parameters_of(action, self.plan?) };
        let change = given["replicas"].as_str().and_then(|change| change.parse::<i64>().ok());
        let replaced = match (action, change, given["command"].as_str()) {
            (action_name::SCALE, Some(change), _) => {
                let blast = &self.plan?.blast;
                ("replicas", number(i64::from(blast.total_pods) + change.signum() * i64::from(blast.pods)))
            }
            (action_name::RUN_ON, _, Some(command)) => ("command", owned(plain_command(command)?)),
            _ => return Some(json(given, 0)),
        };
        let fields = given.as_object()?.iter().map(|(name, value)| (name.as_str(), json(value, 1)));
        // `replaced` comes last, so that it overrides the parameter with the same name.
        Some(record(fields.chain([replaced])))
    }
}

/// Returns a command with single spaces, and without needless quotes: `df -h` for `d"f"  '-h'`.
fn plain_command(command: &str) -> Option<String> {
    let plain = |word: String| {
        let needs_quotes = word.is_empty() || word.contains([' ', '\'', '"', '\\']);
        if needs_quotes { shell_words::quote(&word).into_owned() } else { word }
    };
    Some(shell_words::split(command).ok()?.into_iter().map(plain).collect::<Vec<_>>().join(" "))
}

impl<'v> Variables<'v> {
    fn actor(&self, identity: Option<&'v Actor>) -> Boxed<'v> {
        let groups = self.who.groups.iter().map(|group| text(group)).collect::<Vec<_>>();
        let mut actor = vec![("person", text(&self.who.person.0)), ("groups", list(groups))];
        if let Some(identity) = identity {
            actor.extend([("id", text(identity.as_str())), ("kind", text(identity.kind()))]);
        }
        record(actor)
    }

    /// Like [`Variables::bind`], for a form that `identity` has not filled in yet. The form can plan
    /// a start, so the time is unknown.
    pub fn bind_for_form(&self, identity: &'v Actor, env: &Arc<Env>) -> Context<'v, 'v> {
        let mut context = self.bind(env);
        context.add_variable_as_val("actor", self.actor(Some(identity)));
        context.add_variable_as_val("healing_rule", text(""));
        context.add_variable_as_val("time", record([]));
        context
    }

    /// Creates the CEL context in which conditions are evaluated.
    pub fn bind(&self, env: &Arc<Env>) -> Context<'v, 'v> {
        let mut context = Context::with_env(Arc::clone(env));
        if let Some(change) = &self.change {
            if let Some(parameters) = change.parameters(self.action) {
                context.add_variable_as_val("params", parameters);
            }
            context.add_variable_as_val("why", text(change.why));
            context.add_variable_as_val("ticket", text(change.ticket));
            context.add_variable_as_val("healing_rule", text(change.healing_rule));
            if let Some(maintenance) = change.maintenance {
                context.add_variable_as_val("maintenance", Box::new(CelBool::from(maintenance)));
            }
            // Leave `target.name` undefined for a list or selector of several objects. Conditions
            // on the name then cannot be evaluated, so their stricter outcome applies.
            let Target { kind, name, .. } = change.target;
            let name = Some(name.as_str()).filter(|name| !name.contains([',', '=', '!', '(']));
            context.add_variable_as_val("target", change.target_as(Some(kind), name));
        }
        if let Some((plan, change)) = self.change.as_ref().and_then(|change| Some((change.plan?, change))) {
            context.add_variable_as_val("effects", effects_on(change.target, plan));
            let error_budget = change.error_budget.map(|left| ("error_budget", number(left)));
            context.add_variable_as_val(
                "plan",
                record(error_budget.into_iter().chain([
                    ("risk", owned(plan.risk.to_string())),
                    ("pods", number(plan.blast.pods.into())),
                    ("of", number(plan.blast.total_pods.into())),
                    ("percent", number(plan.blast.percent().into())),
                    ("budgets", list(plan.blast.budgets.iter().map(|budget| text(budget)).collect())),
                    ("summary", text(&plan.summary)),
                ])),
            );
        }
        let name =
            |field| (self.labels.is_some() || !self.cluster.is_empty()).then(|| (field, text(self.cluster)));
        if let Some(scope) = self.scope {
            let namespace = scope.namespace().map(|namespace| ("namespace", text(namespace)));
            let target = name("cluster").into_iter().chain(namespace);
            context.add_variable_as_val("target", record(target));
        }
        context.add_variable_as_val("actor", self.actor(self.change.as_ref().map(|change| change.actor)));
        if !self.action.is_empty() {
            context.add_variable_as_val("action", text(self.action));
        }
        let from_labels = self.labels.into_iter().flat_map(|labels| {
            let production = Box::new(CelBool::from(is_production(labels)));
            [("labels", Box::new(CelLabels(labels)) as Boxed<'v>), ("production", production)]
        });
        context.add_variable_as_val("cluster", record(name("name").into_iter().chain(from_labels)));
        let local = local(self.now, self.zone);
        context.add_variable_as_val(
            "time",
            record([
                ("hour", number(local.hour().into())),
                ("minute", number(local.minute().into())),
                ("weekday", text(WEEKDAYS[local.weekday().num_days_from_monday() as usize])),
                ("date", owned(local.format("%Y-%m-%d").to_string())),
                ("unix", number(self.now.as_second())),
            ]),
        );
        context
    }
}

pub(super) fn local(now: Timestamp, zone: chrono_tz::Tz) -> NaiveDateTime {
    let utc = chrono::DateTime::from_timestamp(now.as_second(), 0).unwrap_or_default();
    utc.with_timezone(&zone).naive_local()
}

/// Converts a local time to a timestamp. If the time occurs twice, the second one counts.
/// If the clocks skip the time, the result is one hour later.
pub(super) fn moment(wall: NaiveDateTime, zone: chrono_tz::Tz) -> Timestamp {
    let shown = |wall: NaiveDateTime| zone.from_local_datetime(&wall).latest();
    let moment = shown(wall).or_else(|| shown(wall.checked_add_signed(TimeDelta::hours(1))?));
    moment.and_then(|moment| Timestamp::from_second(moment.timestamp()).ok()).unwrap_or(Timestamp::MAX)
}

pub(super) type Boxed<'v> = Box<dyn Val + 'v>;

pub(super) fn text(value: &str) -> Boxed<'_> {
    Box::new(CelString::from(value))
}

pub(super) fn owned<'v>(value: String) -> Boxed<'v> {
    Box::new(CelString::from(value))
}

pub(super) fn number<'v>(value: i64) -> Boxed<'v> {
    Box::new(CelInt::from(value))
}

pub(super) fn list(values: Vec<Boxed<'_>>) -> Boxed<'_> {
    Box::new(CelList::from(values))
}

pub(super) fn record<'v>(fields: impl IntoIterator<Item = (&'v str, Boxed<'v>)>) -> Boxed<'v> {
    let fields = fields.into_iter().map(|(name, value)| (CelMapKey::from(name), value));
    Box::new(CelMap::from(fields.collect::<std::collections::HashMap<_, _>>()))
}

/// Converts parameters to CEL values, up to a fixed depth.
fn json(value: &Value, depth: u8) -> Boxed<'_> {
    match value {
        Value::Bool(value) => Box::new(CelBool::from(*value)),
        Value::Number(value) => match value.as_i64() {
            Some(whole) => number(whole),
            None => Box::new(CelDouble::from(value.as_f64().unwrap_or(f64::NAN))),
        },
        Value::String(value) => text(value),
        Value::Array(values) if depth < 16 => {
            list(values.iter().map(|value| json(value, depth + 1)).collect())
        }
        Value::Object(fields) if depth < 16 => {
            record(fields.iter().map(|(name, value)| (name.as_str(), json(value, depth + 1))))
        }
        Value::Null | Value::Array(_) | Value::Object(_) => Box::new(CelNull),
    }
}

/// The labels of a cluster in CEL. A missing label is `""`, so a condition on it is not an error.
#[derive(Clone, Debug)]
struct CelLabels<'v>(&'v BTreeMap<String, String>);

impl Val for CelLabels<'_> {
    fn get_type(&self) -> &Type {
        <Self as Val>::cel_type()
    }
    fn cel_type() -> &'static Type {
        &MAP_TYPE
    }
    fn as_container(&self) -> Option<&dyn Container> {
        Some(self)
    }
    fn as_indexer<'b, 'w>(&'b self) -> Option<&'b (dyn Indexer + 'w)>
    where
        Self: 'w,
    {
        Some(self)
    }
    fn clone_as_boxed<'w>(&self) -> Box<dyn Val + 'w>
    where
        Self: 'w,
    {
        Box::new(self.clone())
    }
}

impl Container for CelLabels<'_> {
    fn contains(&self, name: &dyn Val) -> Result<bool, ExecutionError> {
        Ok(self.0.contains_key(label_name(name)?))
    }
}

impl Indexer for CelLabels<'_> {
    fn get<'b, 'w>(&'b self, name: &dyn Val) -> Result<CowVal<'b, 'w>, ExecutionError>
    where
        Self: 'w,
    {
        let value = self.0.get(label_name(name)?).map_or("", String::as_str);
        Ok(CowVal::owned(CelString::from(value.to_string())))
    }
    fn steal<'w>(self: Box<Self>, name: &dyn Val) -> Result<Box<dyn Val + 'w>, ExecutionError>
    where
        Self: 'w,
    {
        let value = self.0.get(label_name(name)?).map_or("", String::as_str);
        Ok(Box::new(CelString::from(value.to_string())))
    }
}

fn label_name(name: &dyn Val) -> Result<&str, ExecutionError> {
    name.downcast_ref::<CelString>().map(|name| name.inner()).ok_or_else(|| ExecutionError::UnexpectedType {
        got: name.get_type().name().to_string(),
        want: "string".to_string(),
    })
}

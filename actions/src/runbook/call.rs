//! Plans the runbook steps that have the form of calls.
//! The calls are `create`, `delete`, `exec`, `http`, `script`, `notify`, `warn`, and all catalogue
//! actions.

use super::plan::{ExpectedObject, Planner};
use super::planned::{PlannedStep, Undo};
use super::scope::Binding;
use super::secret::MaskedValue;
use super::value::require_value;
use crate::catalogue;
use crate::catalogue::effect::{Diff, Effect, workload_of_pod};
use crate::catalogue::{Definition, LiveTarget, PlanContext, PlanError, Result, ValueKind};
use cluster::objects::{can_adopt, would_adopt};
use cluster::views::Pod;
use cluster::{ClusterError, Verb, host};
use model::{
    Condition, Danger, Formula, Kind, ObjectRef, Plan, Read, Step, Target, UndoWhen, action_name,
    has_placeholder, readable,
};
use serde_json::{Map, Value, json};

/// Maximum length of generated names. A Job's name is also a label of its pods (63 characters).
const LONGEST_NAME: usize = 63;

/// Plans the check of a workload that already has the wanted pod template. An earlier run may have
/// set it, and the next steps must not run while its pods crash.
async fn wait_for_rollout(context: &PlanContext<'_>) -> Result<Vec<PlannedStep>> {
    Ok(Vec::from_iter(LiveTarget::read(context).await?.rollout_check().map(PlannedStep::new)))
}

/// Whether one of two fields contains the other.
pub(super) fn overlap(one: &str, other: &str) -> bool {
    // Actions find a container by its name in both lists.
    let [one, other] = [one, other].map(|field| field.replace(".initContainers", ".containers"));
    one.split('.').zip(other.split('.')).all(|(one, other)| one == other || one == "*" || other == "*")
}

/// Returns the field that an action sets, if the action does nothing when it has the wanted value.
/// A `*` stands for any name.
fn field_of(action: &str, parameters: &Map<String, Value>) -> Option<String> {
    let only_key = |name: &str| {
        let pairs = parameters.get(name).and_then(Value::as_object).filter(|pairs| pairs.len() == 1);
        pairs.and_then(|pairs| pairs.keys().next()).map_or("*", String::as_str)
    };
    let container = parameters.get("container").and_then(Value::as_str).unwrap_or("*");
    Some(match action {
        action_name::SCALE => "spec.replicas".into(),
        action_name::PAUSE | action_name::RESUME => "spec.paused".into(),
        action_name::ROLLBACK => "spec.template".into(),
        action_name::SET_IMAGE => format!("spec.template.spec.containers.{}.image", only_key("images")),
        action_name::SET_RESOURCES => format!("spec.template.spec.containers.{container}.resources"),
        action_name::CONFIG_SET => format!("data.{}", only_key("values")),
        action_name::RESTORE | action_name::SCALE_NODES => "*".into(),
        _ => return None,
    })
}

type NamedFormula = (Option<String>, Formula);

fn invalid<T>(why: impl Into<String>) -> Result<T> {
    Err(PlanError::Invalid(why.into()))
}

impl Planner<'_> {
    pub async fn call(
        &mut self,
        name: &str,
        arguments: &[NamedFormula],
        binds: Option<&str>,
    ) -> Result<Vec<PlannedStep>> {
        match (name, arguments) {
            ("create", [(None, Formula::Value(Value::String(kind))), (None, body)]) => {
                self.create(kind, body, binds).await.map(|one| vec![one])
            }
            ("delete", [(None, object)]) => self.delete(object).await.map(|one| vec![one]),
            ("exec", [(None, pod), (None, command), rest @ ..]) => {
                self.exec(pod, command, rest).await.map(|one| vec![one])
            }
            (
                "http",
                [
                    (None, Formula::Value(Value::String(method))),
                    (None, Formula::Value(Value::String(address))),
                    rest @ ..,
                ],
            ) => self.http(method, address, rest, binds).await.map(|one| vec![one]),
            ("script", [(None, command)]) => self.script(command, binds).await.map(|one| vec![one]),
            ("notify", [(None, Formula::Value(Value::String(room))), (None, text)]) => {
                let shown = self.scope.fold_to_show(text).await?;
                let text = require_value(shown, text)?;
                let diff = Diff::of_sent('+', &text);
                Ok(vec![PlannedStep { diff, ..PlannedStep::new(Step::Notify { room: room.clone(), text }) }])
            }
            ("warn", [(None, text)]) => {
                let text = self.scope.text(text).await?;
                self.warnings.push(Danger::Stated(text.replace(char::is_control, " ")));
                Ok(Vec::new())
            }
            ("create" | "delete" | "exec" | "http" | "script" | "notify" | "warn", _) => {
                invalid(format!("{name}(…) has the wrong arguments"))
            }
            (name, [(None, target), parameters @ ..]) => self.action(name, target, parameters).await,
            (name, _) => invalid(format!("{name}(…) needs a target")),
        }
    }

    /// Plans a command in a pod or on a node: `exec(pod, ["sync"], container: "app")`.
    async fn exec(&mut self, pod: &Formula, command: &Formula, rest: &[NamedFormula]) -> Result<PlannedStep> {
        let container = match rest {
            [] => None,
            [(Some(name), container)] if name == "container" => Some(self.scope.text(container).await?),
            _ => return invalid("exec(…) takes a pod, a list, and `container`"),
        };
        let (value, object) = self.scope.object(pod).await?;
        let command = self.scope.open(command).await?;
        // Show the command in the diff, because people approve it together with the pod.
        let diff = Diff::of_command(&object, &command);
        let Ok(command) = serde_json::from_value::<Vec<String>>(command) else {
            return invalid("the command of exec(…) must be a list of texts");
        };
        if object.kind == Kind::Node && container.is_none() {
            host::check(self.scope.context.cluster, &object.name, &command)?;
            let step = Step::OnHost { node: object, command, at_once: 1 };
            return Ok(PlannedStep { diff, ..PlannedStep::new(step) });
        }
        let seen = Pod::from(&value);
        let usual = seen.default_container().map(str::to_string);
        let Some(container) = container.or(usual).filter(|_| object.kind == Kind::Pod) else {
            return invalid(format!("{pod} is not a running pod"));
        };
        // No dry run checks the requester's right to run a command. Its WebSocket needs `get`.
        let cluster = self.scope.context.cluster;
        if cluster.user().is_some() && !cluster.may_do(Verb::Get, &object, "exec").await? {
            let message = format!("the runbook needs permission to run commands in the pod {}", object.name);
            return Err(ClusterError::Forbidden { message }.into());
        }
        self.impact.add_pod(&object, &seen).await?;
        Ok(PlannedStep {
            diff: diff.of_pod(&seen),
            ..PlannedStep::new(Step::Exec { object, container, command })
        })
    }

    /// Plans a script step: `script(["convert", "--to", "json"]) as list`.
    async fn script(&mut self, command: &Formula, binds: Option<&str>) -> Result<PlannedStep> {
        let command = self.scope.open(command).await?;
        let diff = Diff::of_sent('+', &command);
        let command: Vec<String> = serde_json::from_value(command).unwrap_or_default();
        if command.is_empty() {
            return invalid("the command of script(…) must be a list of texts");
        }
        let answer = binds.map(|name| self.new_answer(name));
        Ok(PlannedStep { diff, ..PlannedStep::new(Step::Script { command, answer }) })
    }

    /// Plans an HTTP call: `http("PUT", "es/_cluster/settings", { … }, undo: { … }) as answer`.
    async fn http(
        &mut self,
        method: &str,
        template: &str,
        rest: &[NamedFormula],
        binds: Option<&str>,
    ) -> Result<PlannedStep> {
        let (body, undo) = match rest {
            [] => (None, None),
            [(None, body)] => (Some(body), None),
            [(Some(name), undo)] if name == "undo" => (None, Some(undo)),
            [(None, body), (Some(name), undo)] if name == "undo" => (Some(body), Some(undo)),
            _ => return invalid("http(…) takes a method, an address, a body, and `undo`"),
        };
        let address = self.scope.address(template).await?;
        let call = |body: Value, answer: Option<String>| Step::Http {
            method: method.to_string(),
            address: address.clone(),
            body,
            answer,
        };
        // People approve both the HTTP call and its undo call.
        let mut diff = Diff::default();
        let undo = match undo {
            Some(undo) => {
                let body = self.step_value(undo).await?;
                diff = Diff::of_sent('-', &body);
                Undo::Steps(vec![call(body, None)])
            }
            None => Undo::Nothing,
        };
        let body = match body {
            Some(body) => self.step_value(body).await?,
            None => Value::Null,
        };
        let answer = binds.map(|name| self.new_answer(name));
        if !body.is_null() {
            diff.append(Diff::of_sent('+', &body));
        }
        Ok(PlannedStep { diff, undo, ..PlannedStep::new(call(body, answer)) })
    }

    /// Binds a variable to the result of a step, and returns a unique key for that result. The name
    /// alone is not unique, because a `for each` repeats the step.
    fn new_answer(&mut self, name: &str) -> String {
        let mut unique = name.to_string();
        while !self.answers.insert(unique.clone()) {
            unique = format!("{name}_{}", self.answers.len());
        }
        self.scope.bind(name, Binding::Later(Formula::Read(Read::Answer(unique.clone()))));
        unique
    }

    async fn create(&mut self, kind: &str, body: &Formula, binds: Option<&str>) -> Result<PlannedStep> {
        let mut body = self.step_value(body).await?;
        let is_known = |value: &Value| {
            value.is_null() || value.as_object().is_some_and(|fields| !fields.contains_key("$"))
        };
        let metadata = &body["metadata"];
        if body.is_null() || !is_known(&body) || !is_known(metadata) || has_placeholder(&metadata["name"]) {
            return invalid(format!("create({kind}): the object and its name must be known when planning"));
        }
        let given = |field: &str| body["metadata"][field].as_str().map(str::to_string);
        let name = given("name").unwrap_or_else(|| self.new_name());
        let namespace = given("namespace").or_else(|| self.scope.context.target.namespace.clone());
        let object = self.scope.named(kind, name, namespace).await?;
        body["apiVersion"] = object.api_version.as_str().into();
        body["kind"] = object.kind.as_str().into();
        body["metadata"]["name"] = object.name.as_str().into();
        if let Some(namespace) = &object.namespace {
            body["metadata"]["namespace"] = namespace.as_str().into();
        }
        if self.can_dry_run && !has_placeholder(&body) {
            match self.scope.context.cluster.try_create(&object, &body).await {
                // A missing namespace is no error here, because an earlier step creates it.
                Ok(_) | Err(ClusterError::NotFound { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.check_adopts_nothing(&object, &body).await?;
        self.add_effect(&Effect::creation(&object, &body)).await?;
        let diff = Diff::of(&Effect::creation(&object, &readable(&body))).with_formulas(&body);
        self.expect_new(&object, &body)?;
        if let Some(name) = binds {
            let known = json!({"metadata": {"name": object.name, "namespace": object.namespace}});
            self.scope.bind(name, Binding::Object(known, object.clone()));
        }
        Ok(PlannedStep {
            diff: Diff { text: step_diff(&diff.text, None), ..diff },
            undo: Undo::Steps(vec![Step::Delete { object: object.clone(), grace_period_seconds: None }]),
            ..PlannedStep::new(Step::Create { object, body })
        })
    }

    /// Fails if a new workload would take over existing pods, because an undo would stop them.
    async fn check_adopts_nothing(&self, object: &ObjectRef, body: &Value) -> Result<()> {
        let ObjectRef { kind, name, .. } = object;
        if !can_adopt(kind) {
            return Ok(());
        }
        let selector = &body["spec"]["selector"];
        if selector.is_null() || has_placeholder(selector) {
            return invalid(format!("create({kind}): the selector must be known when planning"));
        }
        if would_adopt(self.scope.context.cluster, object, body).await? {
            return invalid(format!(
                "the new {kind} {name} would take over existing pods; change its selector, or use `apply`"
            ));
        }
        Ok(())
    }

    /// Returns a name for a new object, derived from the request's id.
    /// If Petrel repeats the step after a crash, the name prevents a second object.
    fn new_name(&self) -> String {
        let short = self.scope.context.request.short();
        let tail = match self.expected.values().filter(|expected| expected.is_new).count() {
            0 => short,
            others => format!("{short}-{}", others + 1),
        };
        let head: String = self.runbook.name.chars().take(LONGEST_NAME - tail.len() - 1).collect();
        format!("{}-{tail}", head.trim_end_matches('-'))
    }

    fn expect_new(&mut self, object: &ObjectRef, body: &Value) -> Result<()> {
        let expected = ExpectedObject { value: body.clone(), is_new: true, changes: Vec::new() };
        match self.expected.insert(object.clone(), expected) {
            None => Ok(()),
            Some(_) => invalid(format!("{} {} would be created twice", object.kind, object.name)),
        }
    }

    /// Plans an action of the catalogue as part of the runbook.
    /// Copies the steps of the action's plan, and adds a wait for its verification.
    async fn action(
        &mut self,
        name: &str,
        target: &Formula,
        given: &[NamedFormula],
    ) -> Result<Vec<PlannedStep>> {
        let called = name.replace('_', "-");
        let Some(action) =
            self.scope.context.catalogue.built_in().actions().find(|action| action.name() == called)
        else {
            return invalid(format!("there is no action {name}(…)"));
        };
        let (target, namespace) = match self.scope.bound(target).await? {
            Binding::Object(_, object) => (format!("{}/{}", object.kind, object.name), object.namespace),
            Binding::Value(MaskedValue { value: Value::String(_), .. }) => {
                (self.scope.text(target).await?, self.scope.context.target.namespace.clone())
            }
            _ => return invalid(format!("{name}(…): {target} is not a target")),
        };
        let parameters = self.action_parameters(name, action.definition(), given).await?;
        let replicas = parameters.get("replicas").map(|replicas| replicas.to_string());
        let is_relative = replicas.is_some_and(|text| text.contains(['+', '-']));
        let field = field_of(action.name(), &parameters);
        let (named, parameters) =
            action.read(&target, &parameters).map_err(|why| PlanError::Invalid(why.into()))?;
        self.scope.may_read(&named.kind, namespace.as_deref(), &named.name)?;
        let context = self.scope.context;
        let cluster = context.target.cluster.clone();
        let target = Target { cluster, namespace, kind: named.kind, name: named.name, uid: None };
        let context = PlanContext {
            action: action.name(),
            risk: action.definition().risk,
            target: &target,
            parameters: &parameters,
            ..context
        };
        let is_changed = field.as_ref().is_some_and(|field| self.is_changed_earlier(field, &target));
        let too_late = || {
            let (kind, object) = (&target.kind, &target.name);
            invalid(format!(
                "{name}(…) cannot see what an earlier step changes in {kind} {object}; use set(…) for both steps"
            ))
        };
        if is_changed && is_relative {
            return too_late();
        }
        let planned = match action.name() {
            action_name::DRAIN => Box::pin(catalogue::plan_drain(context, true)).await,
            _ => action.plan(context).await,
        };
        let changes_pods = matches!(action.name(), action_name::SET_IMAGE | action_name::SET_RESOURCES);
        let plan = match planned {
            // The wanted state may be gone when this step is due.
            Err(PlanError::Nothing(_)) if is_changed => return too_late(),
            Err(PlanError::Nothing(_)) if changes_pods => return wait_for_rollout(&context).await,
            // The object already has the wanted state, so the runbook needs no step for it.
            Err(PlanError::Nothing(_)) => return Ok(Vec::new()),
            plan => plan?,
        };
        self.written.extend(field.map(|field| (target.key(), field)));
        self.standing.extend(plan.flow.standing.iter().cloned());
        let is_temporary = plan.flow.undo == UndoWhen::Always;
        if is_temporary || plan.is_drill() || has_placeholder(&json!([plan.steps, plan.undo])) {
            return invalid(format!("{name}(…) cannot be a step of a runbook"));
        }
        for step in &plan.steps {
            if let Step::Create { object, body } = step {
                self.expect_new(object, body)?;
            }
        }
        let workload = workload_of(context, &plan).await?;
        self.impact.add_action(&workload, plan.blast, plan.risk);
        let mut planned: Vec<PlannedStep> = plan.steps.into_iter().map(PlannedStep::new).collect();
        if let Some(first) = planned.first_mut() {
            first.diff = Diff { text: step_diff(&plan.diff, Some(&plan.summary)), effects: plan.effects };
            first.undo = Undo::Steps(plan.undo);
        }
        if !plan.verify.conditions.is_empty() {
            let (conditions, within_s) = (plan.verify.conditions, plan.verify.within_s);
            planned.push(PlannedStep::new(Step::Wait { conditions, within_s }));
            self.can_dry_run = false;
        }
        // The drain of a cordoned node has no earlier step. It evicts pods long before it is done.
        let rest = match planned.first().map(|first| &first.step) {
            Some(Step::Drain { .. }) | None => planned.len(),
            Some(_) => planned.len() - 1,
        };
        if let Some(last) = planned.last_mut() {
            last.rest_of_command = rest;
        }
        Ok(planned)
    }

    /// Whether an earlier step changes this field of the target. Actions plan with the live object,
    /// and not with the one that the earlier steps leave.
    fn is_changed_earlier(&self, field: &str, target: &Target) -> bool {
        let is_target = |object: &ObjectRef| {
            object.kind.eq_ignore_ascii_case(&target.kind)
                && (&object.name, &object.namespace) == (&target.name, &target.namespace)
        };
        let sets =
            self.expected.iter().filter(|(object, _)| is_target(object)).flat_map(|(_, one)| &one.changes);
        let mut sets = sets.filter(|change| change.changes_something()).map(|change| change.prior().0);
        self.is_written_by_action(field, target) || sets.any(|earlier| overlap(&earlier, field))
    }

    /// Whether an earlier built-in action sets this field of the target.
    pub fn is_written_by_action(&self, field: &str, target: &Target) -> bool {
        let key = target.key();
        self.written.iter().any(|(of, earlier)| *of == key && overlap(earlier, field))
    }

    /// Evaluates the arguments of the call `name`, and converts them to parameters of its action.
    async fn action_parameters(
        &mut self,
        name: &str,
        definition: &Definition,
        given: &[NamedFormula],
    ) -> Result<Map<String, Value>> {
        let mut parameters = Map::new();
        for (field, formula) in given {
            let Some(field) = field else {
                return invalid(format!("{name}(…): write the name of the parameter before {formula}"));
            };
            let value = self.scope.open(formula).await?;
            let parameter = definition.parameters.iter().find(|one| one.field() == *field);
            let is_time = parameter.is_some_and(|one| matches!(one.kind, ValueKind::Duration(_)));
            let seconds = value.as_f64().filter(|_| is_time);
            parameters
                .insert(field.clone(), seconds.map_or(value, |time| format!("{}ms", time * 1000.0).into()));
        }
        // Runbooks write a pair as two parameters: `container: "app", image: "nginx:1"`.
        for parameter in definition.parameters {
            if let ValueKind::KeyValue(key, value) = parameter.kind
                && let (Some(Value::String(key)), Some(value)) =
                    (parameters.remove(key), parameters.remove(value))
            {
                parameters.insert(parameter.field(), json!({key: value}));
            }
        }
        Ok(parameters)
    }
}

/// Identifies the workload whose pods a plan counts in its total.
async fn workload_of(context: PlanContext<'_>, plan: &Plan) -> Result<ObjectRef> {
    let rollout = plan.verify.conditions.iter().find_map(|condition| match condition {
        Condition::RolloutComplete { object } | Condition::PodReplaced { object } => Some(object),
        _ => None,
    });
    let Target { kind, namespace, name, .. } = &plan.target;
    let target = ObjectRef::new("v1", kind, namespace.as_deref(), name);
    Ok(match rollout {
        Some(workload) => workload.clone(),
        None if kind == "Pod" => workload_of_pod(&context.cluster.view(&target).await?).unwrap_or(target),
        None => target,
    })
}

/// Returns a diff without its header and its line numbers. `summary` replaces the first line
/// numbers. It helps approvers, because a few lines of a manifest may not name their container.
fn step_diff(diff: &str, summary: Option<&str>) -> String {
    let diff = diff.strip_prefix(Diff::HEADER).unwrap_or(diff);
    let mut heading = summary.map(|summary| Diff::heading(summary).text);
    let mut shown = String::new();
    for line in diff.lines() {
        if line.starts_with("@@ -") {
            let next = heading.is_some().then(|| "@@ … @@\n".to_string());
            shown.extend(std::mem::replace(&mut heading, next));
        } else {
            shown.extend([line, "\n"]);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::step_diff;

    #[test]
    fn the_diff_of_an_action_stays_complete() {
        for (diff, shown) in [
            ("--- before\n+++ after\n@@ -1,2 +1,2 @@\n a\n-b\n+c\n", "@@ set b to c @@\n a\n-b\n+c\n"),
            ("@@ -1 +1 @@\n+a\n@@ -9 +9 @@\n+z\n", "@@ set b to c @@\n+a\n@@ … @@\n+z\n"),
            ("+df -h /data\n", "+df -h /data\n"),
            (
                "@@ /var/log in Pod a @@\n-a.log.1\n!a.log is emptied\n",
                "@@ /var/log in Pod a @@\n-a.log.1\n!a.log is emptied\n",
            ),
        ] {
            assert_eq!(step_diff(diff, Some("set b\nto c")), shown);
        }
    }
}

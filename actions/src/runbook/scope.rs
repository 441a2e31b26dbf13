//! Stores the variables of a runbook during planning, and evaluates formulas.

use super::secret::{MaskedValue, has_text, marked};
use super::{settings, snapshot, template};
use crate::catalogue::{PlanContext, PlanError, Result};
use crate::watcher::facts::config_maps_of;
use crate::{policy, volumes};
use cluster::claims::ClaimUsers;
use cluster::live;
use cluster::objects::{pods_of, pods_with, text};
use cluster::views::core::{ConfigMap, PersistentVolumeClaim};
use cluster::views::{OfKind, Pod, View, Workload, typed};
use futures::future::BoxFuture;
use jiff::Timestamp;
use model::{Formula, FormulaOperation, LiveValues, ObjectRef, Read, ResolvedName, no_value};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use text::mask::masked;
use text::secret::HIDDEN;

#[derive(Clone, Debug)]
pub enum Binding {
    Value(MaskedValue),
    /// An object of the cluster. Its value is null if the object does not exist.
    /// If the run creates the object, the value contains only its name and namespace.
    Object(Value, ObjectRef),
    Objects(Vec<(Value, ObjectRef)>),
    /// A formula with the result of an earlier step, which is only known during the run.
    Later(Formula),
}

pub struct VariableScope<'a> {
    pub context: PlanContext<'a>,
    names: BTreeMap<String, Binding>,
    /// Objects besides the target whose values the plan can contain.
    pub reads: BTreeSet<ObjectRef>,
    /// `None` until a formula needs them.
    snapshot_classes: Option<Vec<Value>>,
    idle_disks: Option<BTreeMap<String, Timestamp>>,
    /// By namespace.
    claim_users: BTreeMap<Option<String>, ClaimUsers>,
}

impl<'a> VariableScope<'a> {
    pub fn new(context: PlanContext<'a>) -> VariableScope<'a> {
        VariableScope {
            context,
            names: BTreeMap::new(),
            reads: BTreeSet::new(),
            snapshot_classes: None,
            idle_disks: None,
            claim_users: BTreeMap::new(),
        }
    }

    pub fn bind(&mut self, name: &str, to: Binding) {
        self.names.insert(name.to_string(), to);
    }

    /// Evaluates a formula whose result is public, such as a command's arguments.
    /// Fails if the value contains a secret.
    pub async fn open(&mut self, formula: &Formula) -> Result<Value> {
        let known = self.known(formula).await?;
        if known.is_open() {
            return Ok(known.value);
        }
        Err(PlanError::Invalid(format!("{formula} contains a secret, which everybody would see")))
    }

    /// Evaluates a formula now. Reads the live state if the formula needs it.
    async fn known(&mut self, formula: &Formula) -> Result<MaskedValue> {
        let resolved = self.resolve(formula).await?;
        let folded = resolved.fold(&|name| self.meaning(name)).map_err(PlanError::Invalid)?;
        let mut reads = BTreeSet::new();
        folded.reads(&mut reads);
        let mut live = LiveValues::new();
        for read in reads {
            let value = match &read {
                Read::Object(object) => self.context.cluster.find(object).await?.unwrap_or_default(),
                Read::Users(claim) => Box::pin(self.users(claim)).await?.into(),
                other => live::read_one(self.context.cluster, other).await.map_err(PlanError::Invalid)?,
            };
            live.insert(read, value);
        }
        let value = folded.value(&live).map_err(PlanError::Invalid)?;
        if !has_text(&value) {
            return Ok(MaskedValue::open(value));
        }
        let live = live.into_iter().map(|(read, value)| (read, masked(&value))).collect();
        let redacted =
            resolved.fold(&|name| self.masked_meaning(name)).and_then(|folded| folded.value(&live));
        Ok(MaskedValue { value, redacted: redacted.unwrap_or_else(|_| HIDDEN.into()) })
    }

    /// Evaluates a formula for a variable. Objects of the cluster keep their reference.
    pub async fn bound(&mut self, formula: &Formula) -> Result<Binding> {
        if let Formula::Name(name) = self.resolve(formula).await?
            && let Some(known) = self.names.get(&name)
        {
            return Ok(known.clone());
        }
        let folded = self.fold(formula).await?;
        let mut reads = BTreeSet::new();
        folded.reads(&mut reads);
        if reads.iter().any(Read::is_answer) {
            // Later steps copy this formula, and could no longer tell which parts to hide.
            return match self.fold_to_show(formula).await {
                Ok(shown) if shown == folded => Ok(Binding::Later(folded)),
                _ => Err(PlanError::Invalid(format!(
                    "{formula} contains a secret and the result of a step; write it in the step that needs it"
                ))),
            };
        }
        self.known(formula).await.map(Binding::Value)
    }

    /// Returns the object that a formula refers to, such as `pool` or `object("Node", name)`.
    pub async fn object(&mut self, formula: &Formula) -> Result<(Value, ObjectRef)> {
        match self.bound(formula).await? {
            Binding::Object(value, object) => Ok((value, object)),
            _ => Err(PlanError::Invalid(format!("{formula} must evaluate to a Kubernetes object"))),
        }
    }

    /// Evaluates a formula to a text. Fails if the text is missing, empty or secret.
    pub async fn text(&mut self, formula: &Formula) -> Result<String> {
        match self.open(formula).await? {
            Value::String(text) if !text.is_empty() => Ok(text),
            Value::Null => Err(PlanError::Invalid(no_value(formula))),
            _ => Err(PlanError::Invalid(format!("{formula} is not a text"))),
        }
    }

    /// Replaces the variables in a formula by their values, and marks secrets. Only the parts that
    /// read live state remain to be evaluated during the run.
    pub async fn fold(&mut self, formula: &Formula) -> Result<Formula> {
        let resolved = self.resolve(formula).await?;
        let folded = resolved.fold(&|name| self.meaning(name)).map_err(PlanError::Invalid)?;
        // A formula without variables contains no copied secrets.
        if folded == resolved {
            return Ok(folded);
        }
        Ok(marked(folded, resolved.fold(&|name| self.masked_meaning(name)).ok().as_ref()))
    }

    /// Replaces variables like [`VariableScope::fold`], but hides secrets, because people see the
    /// result.
    pub async fn fold_to_show(&mut self, formula: &Formula) -> Result<Formula> {
        let resolved = self.resolve(formula).await?;
        resolved.fold(&|name| self.masked_meaning(name)).map_err(PlanError::Invalid)
    }

    fn meaning(&self, name: &str) -> Option<ResolvedName> {
        Some(match self.names.get(name)? {
            Binding::Value(known) => ResolvedName { value: known.value.clone(), object: None },
            Binding::Object(value, object) => {
                ResolvedName { value: value.clone(), object: Some(object.clone()) }
            }
            Binding::Objects(all) => {
                ResolvedName { value: all.iter().map(|(value, _)| value.clone()).collect(), object: None }
            }
            Binding::Later(_) => return None,
        })
    }

    /// Returns the value of a variable like [`VariableScope::meaning`], without secrets.
    fn masked_meaning(&self, name: &str) -> Option<ResolvedName> {
        if let Some(Binding::Value(known)) = self.names.get(name) {
            return Some(ResolvedName { value: known.redacted.clone(), object: None });
        }
        self.meaning(name).map(|known| ResolvedName { value: masked(&known.value), object: known.object })
    }

    /// Evaluates the parts of a formula that need the cluster, the clock or a `$name` template.
    /// Stores the objects under generated names, so that Petrel reads each object only once.
    fn resolve<'s>(&'s mut self, formula: &'s Formula) -> BoxFuture<'s, Result<Formula>> {
        Box::pin(async move {
            Ok(match formula {
                Formula::Name(name) => match self.names.get(name) {
                    Some(Binding::Later(later)) => later.clone(),
                    _ => formula.clone(),
                },
                Formula::Value(_) | Formula::Secret(_) | Formula::Read(_) => formula.clone(),
                Formula::Not(inner) => Formula::Not(Box::new(self.resolve(inner).await?)),
                Formula::Field(from, key) => {
                    Formula::Field(Box::new(self.resolve(from).await?), Box::new(self.resolve(key).await?))
                }
                Formula::Operation(left, operation, right) => {
                    let left = self.resolve(left).await?;
                    // Read nothing for the right side of `and` if the left side is false.
                    if *operation == FormulaOperation::And
                        && left.fold(&|name| self.meaning(name)) == Ok(Formula::Value(false.into()))
                    {
                        return Ok(left);
                    }
                    Formula::Operation(Box::new(left), *operation, Box::new(self.resolve(right).await?))
                }
                Formula::List(items) => Formula::List(self.all(items).await?),
                Formula::Object(fields) => {
                    let mut resolved = Vec::new();
                    for (key, item) in fields {
                        resolved.push((key.clone(), self.resolve(item).await?));
                    }
                    Formula::Object(resolved)
                }
                Formula::Call(name, arguments) => self.resolve_call(name, arguments).await?,
            })
        })
    }

    async fn resolve_call(&mut self, name: &str, arguments: &[Formula]) -> Result<Formula> {
        Ok(match (name, arguments) {
            ("time", []) => Formula::Value(self.context.at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string().into()),
            ("promql", [Formula::Value(Value::String(query))]) => {
                Formula::Read(Read::Promql(self.query(query)?))
            }
            ("get", [Formula::Value(Value::String(address))]) => {
                Formula::Call(name.to_string(), vec![self.address(address).await?])
            }
            ("header", [Formula::Name(answer), Formula::Value(Value::String(header))]) => {
                match self.names.get(answer) {
                    Some(Binding::Later(Formula::Read(Read::Answer(answer)))) => {
                        Formula::Read(Read::Header(answer.clone(), header.to_ascii_lowercase()))
                    }
                    _ => {
                        return Err(PlanError::Invalid(format!(
                            "{answer} is not the result of an http(…) step"
                        )));
                    }
                }
            }
            // Read the object now to check the requester's permission.
            // The runner later uses Petrel's own account. The object may be missing.
            ("now", [Formula::Call(name, arguments)]) if name == "object" => {
                let object = self.reference(arguments).await?;
                self.context.cluster.find(&object).await?;
                Formula::Read(Read::Object(object))
            }
            ("object", arguments) => {
                let object = self.reference(arguments).await?;
                let key = format!("object({})", described(&object));
                if !self.names.contains_key(&key) {
                    let value = self.context.cluster.find(&object).await?.unwrap_or_default();
                    let uid = cluster::readiness::uid(&value).map(str::to_string);
                    self.bind(&key, Binding::Object(value, ObjectRef { uid, ..object }));
                }
                Formula::Name(key)
            }
            ("users", [argument]) => match self.object(argument).await? {
                (_, claim) if claim.kind == PersistentVolumeClaim::KIND => {
                    Formula::Read(Read::Users(ObjectRef { uid: None, ..claim }))
                }
                _ => return Err(PlanError::Invalid(format!("{argument} is not a PersistentVolumeClaim"))),
            },
            ("idle_time", [volume]) => Formula::Value(Box::pin(self.idle_seconds(volume)).await?.into()),
            ("settings", [pod]) => Formula::Name(Box::pin(self.bind_settings(pod)).await?),
            ("pods", [workload]) => {
                let (value, object) = self.object(workload).await?;
                let key = format!("pods({})", described(&object));
                if !self.names.contains_key(&key) {
                    let cluster = self.context.cluster;
                    let mut pods = match object.kind.as_str() {
                        "PersistentVolumeClaim" => pods_with(cluster, &object).await?,
                        _ => pods_of(cluster, &object, &value).await?,
                    };
                    pods.sort_by_key(|pod| text(pod, "/metadata/name"));
                    let named: Vec<ObjectRef> = pods.iter().map(reference_of).collect();
                    self.bind(&key, Binding::Objects(pods.into_iter().zip(named).collect()));
                }
                Formula::Name(key)
            }
            ("endpoints", [argument]) => {
                let (_, service) = self.object(argument).await?;
                if (service.api_version.as_str(), service.kind.as_str()) != ("v1", "Service") {
                    return Err(PlanError::Invalid(format!("{argument} is not a Service")));
                }
                // Read the endpoints now to check the requester's permission.
                let endpoints =
                    self.named("Endpoints", service.name.clone(), service.namespace.clone()).await?;
                self.context.cluster.find(&endpoints).await?;
                Formula::Read(Read::Endpoints(ObjectRef { uid: None, ..service }))
            }
            ("snapshot_class", [volume]) => {
                let (volume, _) = self.object(volume).await?;
                if self.snapshot_classes.is_none() {
                    self.snapshot_classes = Some(snapshot::classes(self.context.cluster).await?);
                }
                let classes = self.snapshot_classes.as_deref().unwrap_or_default();
                Formula::Value(snapshot::class_for(&volume, classes).into())
            }
            (_, arguments) => Formula::Call(name.to_string(), self.all(arguments).await?),
        })
    }

    /// Reads the users of each namespace only once, because a plan can have hundreds of claims.
    async fn users(&mut self, claim: &ObjectRef) -> Result<Vec<String>> {
        if !self.claim_users.contains_key(&claim.namespace) {
            let users = ClaimUsers::read(self.context.cluster, claim.namespace.as_deref()).await?;
            self.claim_users.insert(claim.namespace.clone(), users);
        }
        Ok(self.claim_users[&claim.namespace].of(&claim.name))
    }

    /// Returns for how long nothing has used a volume, or 0 if Petrel does not know that.
    async fn idle_seconds(&mut self, volume: &Formula) -> Result<i64> {
        let ((volume, object), context) = (self.object(volume).await?, self.context);
        if let Some(ledger) = context.ledger.filter(|_| self.idle_disks.is_none()) {
            self.idle_disks = Some(volumes::idle_disks(ledger, context.cluster.name(), context.at).await?);
        }
        let since =
            volumes::released_at(&volume).or_else(|| self.idle_disks.as_ref()?.get(&object.name).copied());
        Ok(since.map_or(0, |since| volumes::idle_time(since, context.at).as_secs()))
    }

    /// Binds the settings of a pod or a workload as a secret, and returns the name of the variable.
    async fn bind_settings(&mut self, pod: &Formula) -> Result<String> {
        let (value, object) = self.object(pod).await?;
        let key = format!("settings({})", described(&object));
        if self.names.contains_key(&key) {
            return Ok(key);
        }
        let spec =
            Workload::read(&value).map_or_else(|_| Pod::from(&value).spec, |workload| workload.pod_spec);
        let mut maps = settings::ConfigMaps::new();
        for name in config_maps_of(&spec) {
            let map = self.named(ConfigMap::KIND, name.clone(), object.namespace.clone()).await?;
            let found = self.context.cluster.find(&map).await?.unwrap_or_default();
            maps.insert(map.name, typed::<ConfigMap>(&found).data.unwrap_or_default());
        }
        let value = settings::text(&spec, &maps).into();
        self.bind(&key, Binding::Value(MaskedValue { value, redacted: HIDDEN.into() }));
        Ok(key)
    }

    async fn all(&mut self, formulas: &[Formula]) -> Result<Vec<Formula>> {
        let mut resolved = Vec::new();
        for formula in formulas {
            resolved.push(self.resolve(formula).await?);
        }
        Ok(resolved)
    }

    /// Fills the variables into a PromQL query. Fails if the query would contain a secret.
    fn query(&self, template: &str) -> Result<String> {
        let labels =
            self.context.cluster.prometheus().map(|prometheus| prometheus.labels()).unwrap_or_default();
        let fill = |values: template::ValueLookup<'_>| {
            let parts =
                template.split(connect::metric::CLUSTER_LABELS).map(|part| template::promql(part, values));
            Ok::<_, PlanError>(parts.collect::<Result<Vec<_>>>()?.join(&format!("{{{labels}")))
        };
        let query = fill(&|name| Some(self.meaning(name)?.value))?;
        match fill(&|name| Some(self.masked_meaning(name)?.value)) {
            Ok(redacted) if redacted == query => Ok(query),
            _ => Err(PlanError::Invalid(format!("\"{template}\" would contain a secret"))),
        }
    }

    /// Fills the variables into a service address. Fails if the address would contain a secret,
    /// or if the service is unknown or not meant for the target's namespace.
    pub async fn address(&mut self, template: &str) -> Result<Formula> {
        let (service, _) = self.context.cluster.service(template)?;
        if let Some(namespace) = &self.context.target.namespace {
            service.check_namespace(namespace)?;
        }
        let resolved = self.resolve(&template::address(template)).await?;
        let address = resolved.fold(&|name| self.meaning(name)).map_err(PlanError::Invalid)?;
        match resolved.fold(&|name| self.masked_meaning(name)) {
            Ok(redacted) if redacted == address => {}
            _ => return Err(PlanError::Invalid(format!("\"{template}\" would contain a secret"))),
        }
        let mut reads = BTreeSet::new();
        address.reads(&mut reads);
        if reads.iter().any(|read| matches!(read, Read::Object(_) | Read::Get(_))) {
            return Err(PlanError::Invalid(format!(
                "\"{template}\" uses now(…) or get(…), so it could contain a secret"
            )));
        }
        // Check the address again, because a parameter can be `..`.
        if let Formula::Value(Value::String(known)) = &address {
            self.context.cluster.service(known)?;
        }
        Ok(address)
    }

    /// Reads the arguments `"Node", name` or `"ConfigMap", name, namespace`.
    /// The kind must be a literal in the runbook, so that no value can choose it.
    async fn reference(&mut self, arguments: &[Formula]) -> Result<ObjectRef> {
        let (kind, name, namespace) = match arguments {
            [Formula::Value(Value::String(kind)), name] => (kind, name, None),
            [Formula::Value(Value::String(kind)), name, namespace] => (kind, name, Some(namespace)),
            _ => return Err(PlanError::Invalid("object(…) needs a kind in quotes and a name".into())),
        };
        let name = self.text(name).await?;
        let namespace = match namespace {
            Some(namespace) => Some(self.text(namespace).await?),
            None => self.context.target.namespace.clone(),
        };
        let object = self.named(kind, name, namespace).await?;
        self.reads.insert(object.clone());
        Ok(object)
    }

    /// Fails if the policy does not allow the requester to `describe` this object.
    pub fn may_read(&self, kind: &str, namespace: Option<&str>, name: &str) -> Result<()> {
        let scope = policy::Scope::of_object(kind, namespace, name);
        let access = policy::Access { scope, ..policy::Access::describe(self.context.target) };
        (self.context.may_read)(&access).map_err(PlanError::Invalid)
    }

    /// Returns a reference to an object of this kind, without uid.
    /// Ignores the namespace if the kind is cluster-scoped.
    pub async fn named(&self, kind: &str, name: String, namespace: Option<String>) -> Result<ObjectRef> {
        let kind = self.context.cluster.kind_of(kind).await?;
        if (kind.api_version.as_str(), kind.kind.as_str()) == ("v1", "Secret") {
            return Err(PlanError::Invalid("runbooks cannot read Secrets".into()));
        }
        let namespace = namespace.filter(|_| kind.namespaced);
        self.may_read(&kind.kind, namespace.as_deref(), &name)?;
        Ok(ObjectRef { api_version: kind.api_version, kind: kind.kind, namespace, name, uid: None })
    }
}

/// Returns a key such as `apps/v1 Deployment shop/checkout`. It cannot collide with a variable.
fn described(object: &ObjectRef) -> String {
    let namespace = object.namespace.as_ref().map(|namespace| format!("{namespace}/"));
    format!("{} {} {}{}", object.api_version, object.kind, namespace.unwrap_or_default(), object.name)
}

pub fn reference_of(object: &Value) -> ObjectRef {
    let optional = |pointer| Some(text(object, pointer)).filter(|text| !text.is_empty());
    ObjectRef {
        api_version: text(object, "/apiVersion"),
        kind: text(object, "/kind"),
        namespace: optional("/metadata/namespace"),
        name: text(object, "/metadata/name"),
        uid: optional("/metadata/uid"),
    }
}

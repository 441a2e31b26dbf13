//! The actions `helm-install`, `helm-upgrade`, `helm-rollback` and `helm-uninstall`.
//! The plan contains everything that a chart creates, so people approve exactly these objects.

use super::action::read_parameters;
use super::definition::RELEASE;
use super::helm_compare::{Comparison, Transition, compare};
use super::helm_impact::{ApplyMethod, HelmOperation};
use super::prelude::*;
use crate::helm::names::{DEPLOYED, SUPERSEDED, UNINSTALLING};
use crate::helm::{self, FetchError, HistoryEntry, Release, RenderedChart};
use crate::objects::{Secrets, masked};
use crate::secret::{hide, is_secret_field};
use ledger::{Flow, UndoWhen};
use serde::Deserialize;
use std::collections::BTreeMap;

/// Maximum length of a release name in Helm.
const MAX_NAME_CHARS: usize = 53;
/// Helm refuses names in `--set` that have more parts than this.
const MAX_NAME_PARTS: usize = 32;

const FORCE_CONFLICTS: &str = "--force-conflicts";

const TARGETS: Targets = Targets { kinds: &[RELEASE], refusal: "is not a Helm release", many: false };

const CHART_PARAMETERS: [Parameter; 5] = [
    Parameter::after_target(
        "chart",
        Kind::Text,
        "A chart from an approved source, such as shop/checkout, or an upload",
    ),
    Parameter::option("version", Kind::Text, "The version of the chart; by default the installed one"),
    Parameter::option("set", Kind::KeyValue("value", "text"), "Values that change: image.tag=1.5,replicas=3"),
    Parameter::option(
        "then",
        Kind::NextClusters,
        "Request the same change on these clusters, one after the other: prod-us,prod-ap",
    ),
    Parameter::file("values", "Values as YAML. Write secrets here: only the encrypted plan contains them"),
];

/// The parameters of `helm-install` and `helm-upgrade`.
#[derive(Deserialize)]
struct ChartParameters {
    chart: String,
    version: Option<String>,
    #[serde(default)]
    set: BTreeMap<String, String>,
    then: Option<String>,
    /// The text of the attached file. It can contain secrets.
    values: Option<String>,
}

#[derive(Deserialize)]
struct HelmRollbackParameters {
    to: Option<u32>,
}

/// One of the four actions that run `helm`.
pub struct Helm {
    operation: HelmOperation,
    definition: &'static Definition,
}

pub const INSTALL: Helm = Helm {
    operation: HelmOperation::Install,
    definition: &Definition {
        name: action_name::HELM_INSTALL,
        about: "Install a Helm chart",
        targets: TARGETS,
        parameters: &CHART_PARAMETERS,
        example: "helm-install checkout shop/checkout --version 1.4.0 -n shop -c prod-eu",
        risk: Risk::High,
        rights: &[],
    },
};

pub const UPGRADE: Helm = Helm {
    operation: HelmOperation::Upgrade,
    definition: &Definition {
        name: action_name::HELM_UPGRADE,
        about: "Change the chart or the values of a Helm release; other values stay",
        targets: TARGETS,
        parameters: &CHART_PARAMETERS,
        example: "helm-upgrade checkout shop/checkout --version 1.5.0 --set replicas=3 -n shop -c prod-eu",
        risk: Risk::High,
        rights: &[],
    },
};

pub const ROLLBACK: Helm = Helm {
    operation: HelmOperation::Rollback,
    definition: &Definition {
        name: action_name::HELM_ROLLBACK,
        about: "Return a Helm release to an earlier revision",
        targets: TARGETS,
        parameters: &[Parameter::option(
            "to",
            Kind::Count(1..=999_999),
            "The revision, as `release` lists it; by default the one before",
        )],
        example: "helm-rollback checkout --to 3 -n shop -c prod-eu",
        risk: Risk::High,
        rights: &[],
    },
};

pub const UNINSTALL: Helm = Helm {
    operation: HelmOperation::Uninstall,
    definition: &Definition {
        name: action_name::HELM_UNINSTALL,
        about: "Remove a Helm release with all its objects",
        targets: TARGETS,
        parameters: &[],
        example: "helm-uninstall checkout -n shop -c prod-eu",
        risk: Risk::High,
        rights: &[],
    },
};

impl Action for Helm {
    fn definition(&self) -> &'static Definition {
        self.definition
    }

    fn check(&self, target: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        if target.name.len() > MAX_NAME_CHARS {
            let why = format!("'{}' is longer than {MAX_NAME_CHARS} characters", target.name);
            return Err(ArgumentError::at(&target.name, why));
        }
        if matches!(self.operation, HelmOperation::Rollback | HelmOperation::Uninstall) {
            return Ok(());
        }
        let parameters: ChartParameters = read_parameters(parameters).map_err(|error| error.to_string())?;
        for (name, value) in &parameters.set {
            let field = name.rsplit('.').next().unwrap_or_default();
            if is_secret_field(field) || hide(value) != *value {
                let why = format!("set: '{name}' seems to be a secret; write it as YAML below the command");
                return Err(ArgumentError::at(name, why));
            }
            if name.contains(',') || !is_single_value(value) {
                let why = "set: a comma would set another value; write lists as YAML below the command";
                return Err(why.into());
            }
        }
        let values = nested_values(&parameters.set);
        if masked(&values) != values {
            return Err("set: one value seems to be a secret; write it as YAML below the command".into());
        }
        if parameters.then.is_some() && parameters.values.is_some() {
            return Err("--then cannot be combined with a values file; use --set".into());
        }
        Ok(())
    }

    fn is_relative(&self, parameters: &Value) -> bool {
        self.operation == HelmOperation::Rollback && parameters["to"].is_null()
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(plan(context, self.operation))
    }
}

/// Converts the pairs of `--set` to nested Helm values.
/// For example, `env[0].name` and `env[0].value` become fields of the same object.
fn nested_values(pairs: &BTreeMap<String, String>) -> Value {
    let mut all = json!({});
    for (name, value) in pairs {
        let mut place = &mut all;
        for part in name.split(['.', '[']).take(MAX_NAME_PARTS) {
            place = child_mut(place, part);
        }
        *place = typed_value(value);
    }
    all
}

/// Returns the list item (`0]`) or the field (`name`) that `part` names, and creates it if needed.
/// Replaces a parent of another type.
fn child_mut<'v>(parent: &'v mut Value, part: &str) -> &'v mut Value {
    match part.strip_suffix(']').and_then(|index| index.parse::<u8>().ok()) {
        Some(index) => {
            let mut items = parent.as_array_mut().map(std::mem::take).unwrap_or_default();
            items.resize(items.len().max(usize::from(index) + 1), Value::Null);
            *parent = items.into();
            &mut parent[usize::from(index)]
        }
        None => {
            *parent = parent.as_object_mut().map(std::mem::take).unwrap_or_default().into();
            &mut parent[part]
        }
    }
}

/// Converts a text to a boolean or an integer if it is one. Returns other texts as strings.
fn typed_value(text: &str) -> Value {
    let typed = text.parse::<Value>().ok();
    typed.filter(|typed| typed.is_boolean() || typed.is_i64()).unwrap_or_else(|| Value::from(text))
}

/// Returns true if `helm --set` reads the text as one value. In `image.tag=1.5,replicas=9`, Helm
/// reads two values, but the policy would see only `image.tag`.
fn is_single_value(value: &str) -> bool {
    match value.strip_prefix('{') {
        // `helm` reads text after the closing brace as another value.
        Some(list) => list.find('}').map(|end| end + 1) == Some(list.len()),
        None => !value.contains(','),
    }
}

/// What a `helm` command does to a release.
struct ReleaseChange {
    /// The arguments of `helm`, such as `["rollback", "3"]`.
    arguments: Vec<String>,
    /// The chart that the step stores. Null if the command needs no chart.
    chart: Value,
    /// The release after the command. `None` if it is removed.
    after: Option<Release>,
    /// See [`Transition::api_reads`].
    api_reads: Option<usize>,
    /// The arguments of the `helm` command that undoes the change, if there is one.
    undo_arguments: Option<Vec<String>>,
    summary: String,
}

async fn plan(context: PlanContext<'_>, operation: HelmOperation) -> Result<Plan> {
    let PlanContext { cluster, target, .. } = context;
    let release = ObjectRef::new("helm.sh/v4", RELEASE, target.namespace.as_deref(), &target.name);
    let history = helm::history(cluster, &release).await?;
    let installed = find_installed(&context, operation, &history).await?;
    let change = match &installed {
        Some(installed) => change_installed(&context, operation, &release, &history, installed).await?,
        None if operation == HelmOperation::Install => install(&context, &release).await?,
        None => {
            let why = format!("there is no release {}; `releases` lists them", release.name);
            return Err(PlanError::NotFound(why));
        }
    };
    let empty = Release::default();
    let transition = Transition {
        operation,
        old: installed.as_ref().map_or(&empty, |installed| &installed.content),
        new: change.after.as_ref().unwrap_or(&empty),
        api_reads: change.api_reads,
        apply_method: apply_method(installed.as_ref(), &change),
    };
    let comparison = compare(&context, &release, transition).await?;
    Ok(assemble_plan(&context, &release, &history, change, comparison))
}

/// Helm 4 installs with server-side apply. Later commands use the method that the release has.
fn apply_method(installed: Option<&Installed>, change: &ReleaseChange) -> ApplyMethod {
    let forces_conflicts = change.arguments.iter().any(|argument| argument == FORCE_CONFLICTS);
    if installed.is_none_or(|installed| installed.content.is_server_side() && forces_conflicts) {
        ApplyMethod::ServerSide
    } else {
        ApplyMethod::ClientSide
    }
}

/// Returns a plan with one Helm step, and an undo step if the change has one.
fn assemble_plan(
    context: &PlanContext<'_>,
    release: &ObjectRef,
    history: &[HistoryEntry],
    change: ReleaseChange,
    comparison: Comparison,
) -> Plan {
    let ReleaseChange { arguments, chart, undo_arguments, summary, .. } = change;
    let Comparison { diff, blast, verify, objects, deletes, undo_deletes } = comparison;
    let revision = history.first().map_or(0, |newest| newest.revision.number);
    let step = |revision, arguments, chart, deletes| Step::Helm {
        release: release.clone(),
        revision,
        command: arguments,
        chart,
        objects: objects.clone(),
        deletes,
        history: history.iter().map(|entry| (entry.revision.number, entry.digest.clone())).collect(),
    };
    let undo = undo_arguments.map(|arguments| step(revision + 1, arguments, Value::Null, undo_deletes));
    Plan {
        diff,
        blast,
        prior: if revision == 0 { Value::Null } else { json!({"revision": revision}) },
        undo: undo.into_iter().collect(),
        flow: Flow { undo: UndoWhen::AfterFailure, policy_per_object: true, ..Flow::default() },
        verify,
        steps: vec![step(revision, arguments, chart, deletes)],
        ..context.blank_plan(summary)
    }
}

/// Returns the content of a revision. Fails if it does not have the digest that the plan contains.
async fn read_revision(
    context: &PlanContext<'_>,
    HistoryEntry { revision, digest }: &HistoryEntry,
) -> Result<Release> {
    let content = revision.read(context.cluster).await?;
    if content.digest() != *digest {
        let why = format!("somebody is changing release {} now; try again later", revision.release);
        return Err(PlanError::Invalid(why));
    }
    helm::check_stored(&content).map_err(PlanError::Invalid)?;
    let _permit = helm::render_permit(context.person).await.ok_or_else(busy_error)?;
    let secrets = Secrets::of([&content.config]);
    let normalized = helm::normalized(context.cluster, content).await;
    normalized.map_err(|why| PlanError::Invalid(helm::for_people(&why, &secrets)))
}

fn busy_error() -> PlanError {
    let why = "Petrel is busy rendering charts (only one at a time per person); try again soon";
    PlanError::Unavailable(why.into())
}

impl From<FetchError> for PlanError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Invalid(why) => PlanError::Invalid(why),
            FetchError::Unavailable(why) => PlanError::Unavailable(format!("{why}; try again")),
            FetchError::Ledger(error) => PlanError::from(error),
        }
    }
}

/// The revision of a release that a command replaces.
struct Installed {
    number: u32,
    content: Release,
}

/// Returns `None` if the release does not exist. `history` begins with the newest revision.
async fn find_installed(
    context: &PlanContext<'_>,
    operation: HelmOperation,
    history: &[HistoryEntry],
) -> Result<Option<Installed>> {
    // After a failed upgrade, the next upgrade replaces the last deployed revision.
    let is_replaced =
        |entry: &&HistoryEntry| operation != HelmOperation::Upgrade || entry.revision.status == DEPLOYED;
    let Some(entry) = history.iter().find(is_replaced).or(history.first()) else { return Ok(None) };
    Ok(Some(Installed { number: entry.revision.number, content: read_revision(context, entry).await? }))
}

/// Returns what a command does to a release that exists.
async fn change_installed(
    context: &PlanContext<'_>,
    operation: HelmOperation,
    release: &ObjectRef,
    history: &[HistoryEntry],
    installed: &Installed,
) -> Result<ReleaseChange> {
    let name = &release.name;
    if matches!(operation, HelmOperation::Install | HelmOperation::Upgrade)
        && let Some(why) = why_not_upgradable(name, &history[0].revision.status)
    {
        return Err(PlanError::Invalid(why));
    }
    match operation {
        HelmOperation::Install => {
            Err(PlanError::Invalid(format!("there is a release {name} already; use helm-upgrade")))
        }
        HelmOperation::Upgrade => upgrade(context, release, installed).await,
        HelmOperation::Rollback => rollback(context, release, installed, &history[1..]).await,
        HelmOperation::Uninstall => Ok(uninstall(release, installed)),
    }
}

/// Says what to do if Helm refuses to upgrade a release whose newest revision has this status.
fn why_not_upgradable(name: &str, status: &str) -> Option<String> {
    let advice = match status {
        // `helm uninstall --keep-history` leaves this status.
        "uninstalled" => "delete its history with helm-uninstall, and install it again",
        "pending-install" | UNINSTALLING => {
            "if nobody is changing it now, remove it with helm-uninstall, and install it again"
        }
        "pending-upgrade" | "pending-rollback" => {
            "if nobody is changing it now, repair it with helm-rollback"
        }
        _ => return None,
    };
    Some(format!("release {name} is {status}: {advice}"))
}

async fn install(context: &PlanContext<'_>, release: &ObjectRef) -> Result<ReleaseChange> {
    let arguments = vec!["install".to_string()];
    let parameters: ChartParameters = read_parameters(context.parameters)?;
    let RenderedChart { release: after, chart, api_reads } =
        render(context, release, &arguments, &parameters, &Release::default()).await?;
    Ok(ReleaseChange {
        summary: format!("install {} as release {}", after.chart_name(), release.name),
        arguments,
        chart,
        after: Some(after),
        api_reads,
        undo_arguments: Some(vec!["uninstall".into()]),
    })
}

async fn upgrade(
    context: &PlanContext<'_>,
    release: &ObjectRef,
    installed: &Installed,
) -> Result<ReleaseChange> {
    let before = &installed.content;
    let parameters: ChartParameters = read_parameters(context.parameters)?;
    let dry_run = upgrade_arguments(before, "--reset-then-reuse-values");
    let RenderedChart { release: after, chart, api_reads } =
        render(context, release, &dry_run, &parameters, before).await?;
    // Do not count Helm's reads to detect `lookup` unless the last revision is deployed. Otherwise
    // Helm compares with an earlier revision, and the expected number of reads is unknown.
    let api_reads = api_reads.filter(|_| before.info.status == DEPLOYED);
    let (from, to) = (before.chart_name(), after.chart_name());
    let change = if from == to { format!("values of {to}") } else { format!("{from} to {to}") };
    Ok(ReleaseChange {
        summary: format!("upgrade release {}: {change}", release.name),
        // Reset all values, because the packaged chart already contains them.
        arguments: upgrade_arguments(before, "--reset-values"),
        chart,
        after: Some(after),
        api_reads,
        undo_arguments: Some(rollback_arguments(installed.number, before)),
    })
}

/// `earlier` is the history of the release without its newest revision.
async fn rollback(
    context: &PlanContext<'_>,
    release: &ObjectRef,
    installed: &Installed,
    earlier: &[HistoryEntry],
) -> Result<ReleaseChange> {
    let HelmRollbackParameters { to: wanted } = read_parameters(context.parameters)?;
    let is_wanted = |entry: &&HistoryEntry| match wanted {
        Some(number) => entry.revision.number == number,
        None => matches!(entry.revision.status.as_str(), SUPERSEDED | DEPLOYED),
    };
    let Some(entry) = earlier.iter().find(is_wanted) else {
        return Err(PlanError::Invalid("there is no such earlier revision; `release` lists them".into()));
    };
    let to = entry.revision.number;
    let after = read_revision(context, entry).await?;
    Ok(ReleaseChange {
        summary: format!("roll back release {} to revision {to} ({})", release.name, after.chart_name()),
        arguments: rollback_arguments(to, &after),
        chart: Value::Null,
        after: Some(after),
        api_reads: None,
        undo_arguments: Some(rollback_arguments(installed.number, &installed.content)),
    })
}

fn uninstall(release: &ObjectRef, installed: &Installed) -> ReleaseChange {
    ReleaseChange {
        summary: format!("uninstall release {} ({})", release.name, installed.content.chart_name()),
        arguments: vec!["uninstall".into()],
        chart: Value::Null,
        after: None,
        api_reads: None,
        undo_arguments: None,
    }
}

fn upgrade_arguments(installed: &Release, values_flag: &str) -> Vec<String> {
    let mut arguments = vec!["upgrade".to_string()];
    arguments.extend(force_conflicts_flag(installed));
    arguments.push(values_flag.to_string());
    arguments
}

fn rollback_arguments(revision: u32, content: &Release) -> Vec<String> {
    let mut arguments = vec!["rollback".to_string(), revision.to_string()];
    arguments.extend(force_conflicts_flag(content));
    arguments
}

/// Returns `--force-conflicts` for releases with server-side apply.
/// Without this flag, Helm would fail if another tool has changed a field.
/// Overwriting such changes is correct, because people have approved the new values.
fn force_conflicts_flag(content: &Release) -> Option<String> {
    content.is_server_side().then(|| FORCE_CONFLICTS.to_string())
}

/// Renders the chart, or returns the approved one. `before` is the installed release.
/// Without `--version`, uses the chart version of `before`.
async fn render(
    context: &PlanContext<'_>,
    release: &ObjectRef,
    arguments: &[String],
    parameters: &ChartParameters,
    before: &Release,
) -> Result<RenderedChart> {
    if let Some(chart) = context.approved
        && let Some(release) = helm::approved_release(chart)
    {
        return Ok(RenderedChart { release, chart: chart.clone(), api_reads: None });
    }
    let version = parameters.version.as_deref().or(before.chart.metadata["version"].as_str());
    let chart = helm::fetch(context.ledger, &parameters.chart, version).await?;
    let mut set = Vec::new();
    for (name, value) in &parameters.set {
        set.extend(["--set".to_string(), format!("{name}={value}")]);
    }
    let values = parameters.values.as_deref().unwrap_or_default();
    // Collect the secret values to hide them in errors, because a chart can quote its values there.
    let secrets = Secrets::of([&before.config, &Value::from(values)]);
    let _permit = helm::render_permit(context.person).await.ok_or_else(busy_error)?;
    let rendered = async {
        let values = helm::unambiguous(context.cluster, values).await?;
        let kept = helm::protect_secrets(context.cluster, &chart, before, &set, &values).await?;
        let arguments = [arguments, &set].concat();
        let is_harmless = |revision: &Release| helm::is_harmless(&chart, before, revision);
        let rendered =
            helm::render(context.cluster, release, &arguments, &chart, &values, &is_harmless).await?;
        helm::check_copies(before, &rendered.release, &kept).map(|()| rendered)
    };
    rendered.await.map_err(|why| PlanError::Invalid(helm::for_people(&why, &secrets)))
}

#[cfg(test)]
mod tests {
    use super::{super::action::typed, *};
    use ledger::LedgerError;
    use std::io;

    #[test]
    fn only_a_transient_failure_to_fetch_a_chart_is_retried() {
        let source = io::Error::from(io::ErrorKind::ConnectionReset).into();
        let what = "read a chart";
        for (error, expected) in [
            (FetchError::Unavailable("a test".into()), true),
            (FetchError::Invalid("a test".into()), false),
            (FetchError::Ledger(LedgerError::Sql { what, source }), true),
            (FetchError::Ledger(LedgerError::Corrupt { what, why: "a test".into() }), false),
        ] {
            let error = PlanError::from(error);
            assert_eq!(error.is_unavailable(), expected, "{error}");
            assert_eq!(error.to_string().ends_with("; try again"), expected, "{error}");
        }
    }

    #[test]
    fn then_cannot_be_combined_with_a_values_file() {
        let action: &'static dyn Action = &UPGRADE;
        let (named, mut parameters) = typed(action, "helm-upgrade web shop/web --then prod-us").unwrap();
        let refused = action.attach(&named, &mut parameters, "replicas: 3").unwrap_err();
        assert_eq!(refused.message, "--then cannot be combined with a values file; use --set");
    }

    #[test]
    fn secret_values_are_only_accepted_in_the_file() {
        let typed = |set: &str| typed(&UPGRADE, &format!("helm-upgrade checkout shop/checkout --set {set}"));
        let (named, parameters) = typed("image.tag=1.5,replicas=3").unwrap();
        assert_eq!((named.kind.as_str(), named.name.as_str()), (RELEASE, "checkout"));
        assert_eq!(parameters["set"], json!({"image.tag": "1.5", "replicas": "3"}));
        assert!(typed("auth.enabled=true,env[0].name=COLOUR,env[0].value=red,secret.name=web").is_ok());
        for secret in [
            "db.password=hunter2",
            "url=postgres://app:hunter2@db",
            "env[0].name=DB_PASSWORD,env[0].value=hunter2",
            "passwords.ann=hunter2",
            "token.value=hunter2",
        ] {
            let refused = typed(secret).unwrap_err();
            assert!(refused.contains("below the command") && !refused.contains("hunter2"), "{refused}");
        }
    }

    #[test]
    fn a_release_that_helm_cannot_upgrade_gets_advice_that_works() {
        let advice = |status| why_not_upgradable("web", status);
        for status in ["pending-install", "uninstalling", "uninstalled"] {
            assert!(advice(status).unwrap().contains("helm-uninstall"), "{status}");
        }
        assert!(advice("pending-upgrade").unwrap().contains("helm-rollback"));
        assert_eq!([advice("deployed"), advice("failed")], [None, None]);
    }

    #[test]
    fn one_name_sets_one_value() {
        let action: &'static dyn Action = &UPGRADE;
        for (name, value, is_valid) in [
            ("image.tag", "1.5", true),
            ("hosts", "{a.example,b.example}", true),
            ("image.tag", "1.5,replicas=9", false),
            ("hosts", "{a.example}replicas=9", false),
            ("hosts", "{", false),
            ("image.tag=1.5,replicas", "9", false),
        ] {
            let given = json!({"chart": "shop/web", "set": {name: value}});
            let read = action.read("checkout", given.as_object().unwrap());
            assert_eq!(read.is_ok(), is_valid, "{name}={value}: {read:?}");
        }
    }
}

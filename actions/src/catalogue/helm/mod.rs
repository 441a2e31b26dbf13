//! The actions `helm-install`, `helm-upgrade`, `helm-rollback` and `helm-uninstall`.
//! This module defines them and checks their parameters. The module `plan` plans them.

mod claims;
mod compare;
mod leftovers;
mod plan;
mod predict;
mod render;
mod shown;
mod undo;

pub use predict::with_release_metadata;
pub use undo::{helm_undo_differs, is_refusal};

use crate::catalogue::definition::RELEASE;
use crate::catalogue::prelude::*;
use plan::{RevisionParameters, plan};
use predict::HelmOperation;
use render::ChartParameters;
use std::collections::BTreeMap;
use text::mask::masked;
use text::secret::{hide, is_secret_field};

/// Maximum length of a release name in Helm.
const MAX_NAME_CHARS: usize = 53;
/// Helm refuses names in `--set` that have more parts than this.
const MAX_NAME_PARTS: usize = 32;

const TARGETS: Targets = Targets { kinds: &[RELEASE], refusal: "is not a Helm release", many: false };

const CHART_PARAMETERS: [Parameter; 5] = [
    Parameter::after_target(
        "chart",
        ValueKind::Text,
        "A chart from an approved source, such as shop/checkout, or an upload",
    ),
    Parameter::option("version", ValueKind::Text, "The version of the chart; an upgrade keeps it by default"),
    Parameter::option(
        "set",
        ValueKind::KeyValue("value", "text"),
        "Values that change: image.tag=1.5,replicas=3",
    ),
    Parameter::option(
        "then",
        ValueKind::NextClusters,
        "Request the same change on these clusters, one after the other: prod-us,prod-ap",
    ),
    Parameter::file("values", "Values as YAML. Write secrets here: only the encrypted plan contains them"),
];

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
            ValueKind::Count(1..=999_999),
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
        parameters: &[Parameter::option("no-hooks", ValueKind::Switch, "Do not run the hooks of the chart")],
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
            let field = name_parts(name).pop().unwrap_or_default();
            let texts = [value.clone(), unescaped(value)];
            if is_secret_field(&field) || texts.iter().any(|text| hide(text) != *text) {
                let why = format!("set: '{name}' seems to be a secret; write it as YAML below the command");
                return Err(ArgumentError::at(name, why));
            }
            if name.contains(',') || !is_single_value(value) {
                let why = "set: a comma would set another value; write lists as YAML below the command";
                return Err(why.into());
            }
            if !has_small_indexes(name) {
                let why = "set: an index must be from 0 to 255; write longer lists as YAML below the command";
                return Err(ArgumentError::at(name, why.into()));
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
        self.operation == HelmOperation::Rollback
            && read_parameters(parameters).is_ok_and(|RevisionParameters { to, .. }| to.is_none())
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
        for part in name_parts(name).iter().take(MAX_NAME_PARTS) {
            place = child_mut(place, part);
        }
        *place = typed_value(&unescaped(value));
    }
    all
}

/// Splits `env[0].name` into `env`, `0]` and `name`. An escaped dot stays in its part.
fn name_parts(name: &str) -> Vec<String> {
    let (mut parts, mut part, mut chars) = (Vec::new(), String::new(), name.chars());
    while let Some(next) = chars.next() {
        match next {
            '\\' => part.extend(chars.next()),
            '.' | '[' => parts.push(std::mem::take(&mut part)),
            other => part.push(other),
        }
    }
    parts.push(part);
    parts
}

/// Removes backslashes, because `helm` reads `pass\word` as `password`.
fn unescaped(text: &str) -> String {
    text.replace('\\', "")
}

/// Returns true if [`child_mut`] understands each index in a name such as `env[0].name`.
fn has_small_indexes(name: &str) -> bool {
    let is_index = |rest: &str| rest.split_once(']').is_some_and(|(index, _)| index.parse::<u8>().is_ok());
    name.split('[').skip(1).all(is_index)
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

/// Converts a text to a list, a boolean or an integer if it is one. Returns other texts as strings.
fn typed_value(text: &str) -> Value {
    match text.strip_prefix('{').and_then(|list| list.strip_suffix('}')) {
        Some(list) => list.split(',').map(scalar).collect(),
        None => scalar(text),
    }
}

fn scalar(text: &str) -> Value {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::action::typed;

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
        assert!(typed("tolerations[0].key=gpu,ingress.tls[0].secretName=web").is_ok());
        for secret in [
            "db.password=hunter2",
            "url=postgres://app:hunter2@db",
            "env[0].name=DB_PASSWORD,env[0].value=hunter2",
            "passwords.ann=hunter2",
            "token.value=hunter2",
            "args={a,password=hunter2}",
            "args={--password,hunter2}",
            "command={mysql,-phunter2}",
            "args[255]=--password,args[256]=hunter2",
            r"'args={--pass\word,hunter2}'",
            r"'pass\word=hunter2'",
            r"'aws\.access\.key=hunter2'",
        ] {
            let refused = typed(secret).unwrap_err();
            assert!(refused.contains("below the command") && !refused.contains("hunter2"), "{refused}");
        }
    }

    #[test]
    fn a_typed_list_is_one_value() {
        let (_, parameters) = typed(&UPGRADE, "helm-upgrade web shop/web --set a={x,y=z},b={},c=1").unwrap();
        assert_eq!(parameters["set"], json!({"a": "{x,y=z}", "b": "{}", "c": "1"}));
        assert!(typed(&UPGRADE, "helm-upgrade web shop/web --set a={x,b=1").is_err());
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

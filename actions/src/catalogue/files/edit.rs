//! An edit is a manifest that somebody has made from a stored version of an object. `apply` sends only
//! its differences from that version, so that later changes by others stay (G7).

use super::manifest;
use super::merge::{EditStates, MergedEdit};
use crate::catalogue::{PlanError, Result};
use crate::watcher::TOO_LARGE_FIELD;
use cluster::objects::{configured, listed, parse_target};
use cluster::views::{ReplicaOwner, Replicas};
use ledger::Ledger;
use model::{ObjectRef, SECRET_HASH_PREFIX, Target};
use serde_json::Value;
use std::fmt;
use text::json::any_text;

/// The version that an edit starts from, written as `prod-eu/shop/Deployment/checkout@12`.
#[derive(Clone, Debug, PartialEq)]
pub struct EditOrigin {
    pub target: Target,
    pub opened: u32,
    /// A later version that the person has seen, written as `@12,14`. The edit may overwrite its values.
    pub seen: u32,
}

impl fmt::Display for EditOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Target { cluster, namespace, kind, name, .. } = &self.target;
        write!(f, "{cluster}/{}/{kind}/{name}@{}", namespace.as_deref().unwrap_or_default(), self.opened)?;
        if self.seen == self.opened { Ok(()) } else { write!(f, ",{}", self.seen) }
    }
}

impl EditOrigin {
    /// The name of the option of `apply`.
    pub const OPTION: &'static str = "edit-of";

    pub fn parse(written: &str) -> Option<EditOrigin> {
        let (object, versions) = written.trim().rsplit_once('@')?;
        let (opened, seen) = versions.split_once(',').unwrap_or((versions, versions));
        let (cluster, object) = object.split_once('/')?;
        let (namespace, object) = object.split_once('/')?;
        let object = parse_target(object).ok()?;
        let target = Target::new(cluster, Some(namespace), object.kind, object.name);
        Some(EditOrigin { target, opened: opened.parse().ok()?, seen: seen.parse().ok()? })
    }

    /// Returns false for a copy with another name, or in another place.
    pub(super) fn is_of(&self, cluster: &str, object: &ObjectRef) -> bool {
        let Target { namespace, kind, name, .. } = &self.target;
        self.target.cluster == cluster
            && (namespace, kind, name) == (&object.namespace, &object.kind, &object.name)
    }

    /// Returns the fields that a file for this cluster has edited, and that others have changed up to
    /// the version `newest`.
    pub async fn conflicts(&self, ledger: &Ledger, file: &str, newest: u32) -> Result<Vec<String>> {
        let objects = manifest::read(file).map_err(PlanError::Invalid)?;
        let is_edited = |object: &&Value| self.is_of(&self.target.cluster, &ObjectRef::of(object));
        let Some(edited) = objects.iter().find(is_edited) else { return Ok(Vec::new()) };
        let ([opened, seen], live) = (self.versions(ledger).await?, self.version(ledger, newest).await?);
        Ok(EditStates { opened: &opened, edited, seen: &seen, live: &live }.merge().conflicts)
    }

    /// Returns the live object with the edits, and whether an autoscaler overrules the edited replicas.
    /// Fails if somebody else has changed an edited field.
    pub(super) async fn apply(
        &self,
        ledger: &Ledger,
        mut edited: Value,
        live: &Value,
        owner: Option<&ReplicaOwner>,
    ) -> Result<(Value, bool)> {
        let [opened, seen] = self.versions(ledger).await?;
        let is_overruled = owner.is_some_and(|owner| owner.keep_replicas(&opened, &mut edited, None));
        if owner.is_some() && edited["spec"].is_object() && Replicas::of(&edited) == Replicas::Unset {
            Replicas::copy(&opened, &mut edited);
        }
        let states = EditStates { opened: &opened, edited: &edited, seen: &seen, live: &configured(live) };
        let MergedEdit { object, conflicts } = states.merge();
        if conflicts.is_empty() {
            return Ok((object, is_overruled));
        }
        Err(PlanError::Invalid(format!(
            "somebody else has changed {} of {} {} since version {}; compare the edit with the newest version",
            listed(&conflicts, " and "),
            self.target.kind,
            self.target.name,
            self.seen
        )))
    }

    /// Returns the opened version, and the seen one.
    async fn versions(&self, ledger: &Ledger) -> Result<[Value; 2]> {
        let opened = self.version(ledger, self.opened).await?;
        let has_secrets = any_text(&opened, |text| text.contains(SECRET_HASH_PREFIX));
        if has_secrets || opened.get(TOO_LARGE_FIELD).is_some() {
            return Err(self.unusable(self.opened, "has secrets or is too large"));
        }
        Ok([opened, self.version(ledger, self.seen).await?])
    }

    async fn version(&self, ledger: &Ledger, number: u32) -> Result<Value> {
        let stored = ledger.inventory().configuration(&self.target, number).await?;
        stored.as_ref().map(configured).ok_or_else(|| self.unusable(number, "is not stored"))
    }

    fn unusable(&self, number: u32, why: &str) -> PlanError {
        let Target { kind, name, .. } = &self.target;
        PlanError::Invalid(format!(
            "version {number} of {kind} {name} {why}, so Petrel cannot tell what was edited; open the editor \
             again, or omit --edit-of to apply the whole file"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_names_one_object_and_its_versions() {
        for written in ["prod/shop/Deployment/web@12", "prod/shop/ConfigMap/a.b@12,14"] {
            assert_eq!(EditOrigin::parse(written).unwrap().to_string(), written);
        }
        for wrong in ["", "prod/shop/Deployment/web", "Deployment/web@12", "prod/shop/Deployment/web@1,x"] {
            assert_eq!(EditOrigin::parse(wrong), None, "{wrong}");
        }
        let origin = EditOrigin::parse("prod/shop/deploy/web@12").unwrap();
        let object = |namespace, name| ObjectRef::new("apps/v1", "Deployment", Some(namespace), name);
        assert!(origin.is_of("prod", &object("shop", "web")));
        for (cluster, namespace, name) in
            [("lab", "shop", "web"), ("prod", "data", "web"), ("prod", "shop", "api")]
        {
            assert!(!origin.is_of(cluster, &object(namespace, name)));
        }
    }
}

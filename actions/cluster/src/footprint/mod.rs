//! A [`Footprint`] holds the fields that a request has written in one object. It answers the
//! question "has somebody else changed this?" for each write and each undo (G7). Does no I/O.
//!
//! Only the written fields count. Others may change all other fields, and an autoscaler may move
//! the replicas. Values can be secrets, so a footprint keeps only their signatures.

mod applied;
mod authors;
mod layered;
mod manifest;
mod patch;
mod path;
mod setting;
#[cfg(test)]
mod tests;

pub use applied::AppliedFields;
pub use authors::{Author, authors};
pub use layered::{DueValues, add_layers, due_after_undo, due_without, lasting, lasting_without, named_by};
pub use manifest::ObjectManifests;
pub(crate) use patch::as_merge_patch;
pub use patch::{changed_by, fit_undo, patched, with_missing_maps, writes_template};
pub use path::{FieldPath, MAPS, differences, is_plain_parent};
pub use setting::{SettingVersions, shows};

use crate::objects::{RESTARTED_AT, listed};
use jiff::Timestamp;
use model::{Keys, Step, has_placeholder};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use std::ops::Not;

/// Keeps the signatures of values apart from other signatures of the same key.
const VALUE: &str = "value of a field";
/// Above this number of fields in one write, their parents take their place.
const MAX_FIELDS: usize = 100;
/// Maximum number of fields that a message names.
const MAX_NAMED: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Footprint {
    /// Part of each signature, so that nobody can confirm a guessed secret with another request.
    request: String,
    /// `None` until the API server has confirmed the creation of the object.
    uid: Option<String>,
    fields: Vec<WrittenField>,
    /// True if Petrel has missed the answer to a write, and so its side effects, such as defaults.
    #[serde(default, skip_serializing_if = "Not::not")]
    has_gaps: bool,
    /// The written fields that `apply` owned before.
    #[serde(default, skip_serializing_if = "AppliedFields::is_empty")]
    pub applied: AppliedFields,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct WrittenField {
    path: FieldPath,
    /// The signature of the value before the request's first write of the field.
    old: String,
    /// The signature of the value after its last write.
    new: String,
    /// True if the API server may have stored another value than `new`.
    #[serde(default, skip_serializing_if = "Not::not")]
    is_predicted: bool,
}

/// How an object compares with a footprint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// Each field has the request's value or its old one, so an undo overwrites nobody's value.
    Intact,
    /// All fields have their old values.
    Restored,
    Foreign(Foreign),
    /// The object is deleted, and no other object of its name has taken over the change.
    Gone,
}

/// The fields that somebody else has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Foreign {
    pub fields: Vec<ForeignField>,
    /// True if a part of the request's change may still be in the object.
    pub may_remain: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignField {
    pub path: FieldPath,
    /// The field manager, such as `kubectl-edit`. `None` if Kubernetes has recorded none.
    pub author: Option<String>,
}

/// Whose value a field has now.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FieldState {
    Written,
    Old,
    Foreign,
}

impl Footprint {
    /// Returns the footprint of a request that has written nothing yet.
    pub fn new(request: impl ToString) -> Footprint {
        Footprint {
            request: request.to_string(),
            uid: None,
            fields: Vec::new(),
            has_gaps: false,
            applied: AppliedFields::default(),
        }
    }

    /// Adds a write that has turned `before` into `stored`. `before` is `None` for a creation.
    pub fn with_write(self, keys: &Keys, step: &Step, before: Option<&Value>, stored: &Value) -> Footprint {
        let Some(before) = before.filter(|_| !matches!(step, Step::Create { .. })) else {
            return self.with_fields(keys, path::all_fields(stored), &Value::Null, stored, false);
        };
        let (named, mut paths) = (differences(before, &patched(step, before)), differences(before, stored));
        // Kubernetes and webhooks stamp the metadata and the status in anybody's writes.
        paths.retain(|path| {
            !path.is_in("/metadata") && !path.is_in("/status") || named.iter().any(|one| one.overlaps(path))
        });
        self.with_fields(keys, paths, before, stored, false)
    }

    /// Adds one field that the request looks after, even if it has left its value as it was.
    pub fn with_field(self, keys: &Keys, path: FieldPath, before: &Value, after: &Value) -> Footprint {
        self.with_fields(keys, vec![path], before, after, false)
    }

    /// Adds the fields of `live` that an earlier request has written, and that `undo` restores.
    pub fn with_inherited(self, keys: &Keys, undo: &Step, live: &Value) -> Footprint {
        self.with_fields(keys, changed_by(undo, live), &patched(undo, live), live, false)
    }

    /// Adds a write that Petrel is about to send. See [`Footprint::settled`].
    pub fn with_intent(mut self, keys: &Keys, step: &Step, before: Option<&Value>) -> Footprint {
        self.has_gaps = true;
        match (step, before) {
            (Step::Create { body, .. }, _) => {
                self.with_fields(keys, path::all_fields(body), &Value::Null, body, true)
            }
            (_, Some(before)) => {
                self.with_fields(keys, changed_by(step, before), before, &patched(step, before), true)
            }
            (_, None) => self,
        }
    }

    /// Completes an intent whose write has happened, but whose answer is lost. A value of `live`
    /// counts as stored by that write if nobody else has written the field since `intended_at`.
    pub fn settled(mut self, keys: &Keys, live: &Value, intended_at: Timestamp) -> Footprint {
        let is_later = |author: Author<'_>| {
            !author.is_petrel() && author.time().is_none_or(|at| at.as_second() >= intended_at.as_second())
        };
        let knows_authors = live["metadata"]["managedFields"].is_array();
        for field in &mut self.fields {
            let is_set = field.path.value_in(live).is_some_and(|value| !value.is_null());
            if std::mem::take(&mut field.is_predicted)
                && is_set
                && knows_authors
                && !authors(live, &field.path).any(is_later)
            {
                field.new = keys.sign(VALUE, &signed(&self.request, &field.path, live));
            }
        }
        self.uid = self.uid.or_else(|| uid(live));
        self
    }

    fn with_fields(
        mut self,
        keys: &Keys,
        paths: Vec<FieldPath>,
        before: &Value,
        after: &Value,
        is_predicted: bool,
    ) -> Footprint {
        let paths = path::at_most(MAX_FIELDS, paths);
        let first_written: Vec<FieldPath> = paths.iter().filter(|path| !self.has(path)).cloned().collect();
        self.applied.add(before, &first_written);
        let states: Vec<FieldState> = self.states(keys, before).map(|(_, state)| state).collect();
        let sign = |path: &FieldPath, object: &Value| keys.sign(VALUE, &signed(&self.request, path, object));
        for (field, state) in self.fields.iter_mut().zip(states) {
            // A write into a field does not make the rest of somebody else's value Petrel's own.
            let is_rewritten = |path: &FieldPath| {
                field.path.is_within(path) || state == FieldState::Written && path.is_within(&field.path)
            };
            if paths.iter().any(is_rewritten) {
                (field.new, field.is_predicted) = (sign(&field.path, after), is_predicted);
            }
        }
        for path in paths {
            if self.fields.iter().all(|field| field.path != path) {
                self.fields.push(WrittenField {
                    old: sign(&path, before),
                    new: sign(&path, after),
                    path,
                    is_predicted,
                });
            }
        }
        self.uid = uid(after);
        self
    }

    /// Keeps only some fields.
    pub fn only(mut self, keeps: impl Fn(&FieldPath) -> bool) -> Footprint {
        self.fields.retain(|field| keeps(&field.path));
        self
    }

    /// Leaves out the fields that the request has written without changing them.
    pub fn only_changed(mut self) -> Footprint {
        self.fields.retain(|field| field.old != field.new);
        self
    }

    /// Returns the fields that no longer have the request's value, also those with their old one.
    pub fn rewritten(&self, keys: &Keys, live: &Value) -> Option<Foreign> {
        let states: Vec<(&WrittenField, FieldState)> = self.states(keys, live).collect();
        let others = states.iter().filter(|(_, state)| *state != FieldState::Written);
        let paths: Vec<FieldPath> = others.map(|(field, _)| field.path.clone()).collect();
        (!paths.is_empty()).then(|| Foreign::at(paths, live, may_remain(&states, live)))
    }

    /// Returns the fields with their authors if the object compares as [`Comparison::Restored`].
    pub fn reverted(&self, keys: &Keys, live: &Value) -> Option<Foreign> {
        self.rewritten(keys, live).filter(|_| self.compare(keys, Some(live)) == Comparison::Restored)
    }

    /// Returns true if each field of `live` has the value that the request wrote.
    pub fn is_as_written(&self, keys: &Keys, live: &Value) -> bool {
        self.states(keys, live).all(|(_, state)| state == FieldState::Written)
    }

    /// Returns true if some field of `live` has the request's value instead of its old one.
    pub fn is_present_in(&self, keys: &Keys, live: &Value) -> bool {
        self.states(keys, live).any(|(field, state)| state == FieldState::Written && field.old != field.new)
    }

    /// Compares the footprint with an object. `live` is `None` if the object does not exist.
    pub fn compare(&self, keys: &Keys, live: Option<&Value>) -> Comparison {
        live.map_or(Comparison::Gone, |live| self.compare_with(keys, live, Vec::new()))
    }

    /// Like [`Footprint::compare`], before an undo step. Also counts the other fields that the step
    /// would change, such as those of steps that have not run.
    pub fn compare_for_undo(&self, keys: &Keys, undo: &Step, live: &Value) -> Comparison {
        let mut others = changed_by(&fit_undo(undo, live), live);
        others.retain(|path| {
            let may_be_side_effect = self.has_gaps || path.is_in("/metadata");
            !self.has(path) && (!may_be_side_effect || authors(live, path).any(|author| !author.is_petrel()))
        });
        // The status has its own undo step, and controllers keep rewriting it.
        let is_status = matches!(undo, Step::Subresource { name, .. } if name == "status");
        self.clone().only(|path| path.is_in("/status") == is_status).compare_with(keys, live, others)
    }

    /// Returns the fields that a patch would overwrite, although they have neither the request's
    /// value nor the one that the approver saw. The plan's `undo` steps contain the latter.
    pub fn in_the_way_of(&self, keys: &Keys, step: &Step, undo: &[&Step], live: &Value) -> Option<Foreign> {
        let approved =
            undo.iter().fold(live.clone(), |object, undo| patched(&fit_undo(undo, &object), &object));
        let (after, outdated) = (patched(step, live), differences(live, &approved));
        // Operators remove an annotation when they have done what it asks for.
        let is_taken = |(field, state): &(&WrittenField, FieldState)| {
            *state == FieldState::Foreign || *state == FieldState::Old && !field.path.is_in("/metadata")
        };
        let taken: Vec<&FieldPath> =
            self.states(keys, live).filter(is_taken).map(|(field, _)| &field.path).collect();
        let mut paths = changed_by(step, live);
        paths.retain(|path| {
            // Approvers saw a formula, which the run computes from the current values.
            let is_computed = path.value_in(&after).is_some_and(|value| has_placeholder(&value));
            let is_own = self.fields.iter().any(|field| field.path.overlaps(path));
            let is_outdated = !is_own && !is_computed && outdated.iter().any(|one| one.overlaps(path));
            (is_outdated || taken.iter().any(|one| one.overlaps(path)))
                && !is_autoscaled(path, live)
                && !path.has_name(RESTARTED_AT)
        });
        (!paths.is_empty()).then(|| Foreign::at(paths, live, true))
    }

    fn compare_with(&self, keys: &Keys, live: &Value, mut foreign: Vec<FieldPath>) -> Comparison {
        let states: Vec<(&WrittenField, FieldState)> = self.states(keys, live).collect();
        // People take back a new switch with `false`, instead of removing it.
        let is_switched_off = |WrittenField { path, old, .. }: &WrittenField| {
            let unset = serde_json::json!([self.request, path, [null]]);
            path.value_in(live) == Some(false.into()) && keys.verify(VALUE, &unset, old)
        };
        let is_old = |(field, state): &(&WrittenField, FieldState)| {
            *state == FieldState::Old || *state == FieldState::Foreign && is_switched_off(field)
        };
        let is_restored = !states.is_empty() && states.iter().all(is_old);
        let may_remain = may_remain(&states, live);
        if self.uid.is_some() && self.uid != uid(live) {
            return match may_remain {
                true => Comparison::Foreign(Foreign::at(vec![FieldPath::of("/metadata/uid")], live, true)),
                false => Comparison::Gone,
            };
        }
        foreign.extend(
            states
                .iter()
                .filter(|(_, state)| *state == FieldState::Foreign)
                .map(|(field, _)| field.path.clone()),
        );
        // An autoscaler counts only if the request has changed nothing but the replicas.
        if self.fields.iter().any(|field| !field.path.is_in("/spec/replicas")) {
            foreign.retain(|path| !is_autoscaled(path, live));
        }
        match foreign.is_empty() {
            _ if is_restored => Comparison::Restored,
            true => Comparison::Intact,
            false => Comparison::Foreign(Foreign::at(foreign, live, may_remain)),
        }
    }

    fn has(&self, path: &FieldPath) -> bool {
        self.fields.iter().any(|field| path.is_within(&field.path))
    }

    fn states<'a>(
        &'a self,
        keys: &'a Keys,
        live: &'a Value,
    ) -> impl Iterator<Item = (&'a WrittenField, FieldState)> {
        self.fields.iter().map(move |field| {
            let found = signed(&self.request, &field.path, live);
            let state = if keys.verify(VALUE, &found, &field.new) {
                FieldState::Written
            } else if keys.verify(VALUE, &found, &field.old) {
                FieldState::Old
            } else {
                FieldState::Foreign
            };
            (field, state)
        })
    }
}

/// Returns true if a part of the request's change may still be in `live`.
fn may_remain(states: &[(&WrittenField, FieldState)], live: &Value) -> bool {
    states.iter().any(|(field, state)| match state {
        FieldState::Written => true,
        FieldState::Old => false,
        // A renamed item, or an edited list or struct, can still contain the request's values.
        FieldState::Foreign => {
            field.path.value_in(live).is_none_or(|value| value.is_array() || value.is_object())
        }
    })
}

/// Returns what the signature of a field's value covers.
fn signed(request: &str, path: &FieldPath, object: &Value) -> Value {
    serde_json::json!([request, path, Vec::from_iter(path.comparable_in(object))])
}

fn uid(object: &Value) -> Option<String> {
    object["metadata"]["uid"].as_str().map(String::from)
}

fn is_autoscaled(path: &FieldPath, live: &Value) -> bool {
    path.is_in("/spec/replicas") && authors(live, path).any(|author| author.is_autoscaler())
}

impl Foreign {
    /// Names the newest author of each field. Leaves out a field if a part of it is named.
    pub fn at(paths: Vec<FieldPath>, live: &Value, may_remain: bool) -> Foreign {
        let is_innermost =
            |path: &&FieldPath| !paths.iter().any(|other| other != *path && other.is_within(path));
        let field = |path: &FieldPath| {
            let newest = authors(live, path).max_by_key(|author| (!author.is_petrel(), author.time()));
            ForeignField { path: path.clone(), author: newest.map(|author| author.name().to_string()) }
        };
        Foreign {
            fields: paths.iter().take(MAX_FIELDS).filter(is_innermost).map(field).collect(),
            may_remain,
        }
    }
}

/// Lists the fields: `spec.replicas (by kubectl) and data.LEVEL`.
impl fmt::Display for Foreign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |ForeignField { path, author }: &ForeignField| match author {
            _ if path.is_in("/metadata/uid") => "it was deleted and created again".to_string(),
            Some(author) => format!("{path} (by {author})"),
            None => path.to_string(),
        };
        let mut names: Vec<String> = self.fields.iter().take(MAX_NAMED).map(name).collect();
        if self.fields.len() > MAX_NAMED {
            names.push("more".into());
        }
        f.write_str(&listed(&names, " and "))
    }
}

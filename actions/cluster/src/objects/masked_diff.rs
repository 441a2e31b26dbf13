//! Masks objects for views and for diffs. A diff shows which secrets have changed, but never their
//! values. It has four stages:
//!
//! 1. [`with_placeholders`] replaces the secrets. Views use only this stage.
//! 2. [`keep_hidden`] keeps old secrets hidden in the new object.
//! 3. [`align_lines`] pairs the old lines with the new lines.
//! 4. [`label_secrets`] labels the secrets that have changed.
//!
//! The tests are in the module `diff`.

use super::yaml::limited_yaml;
use model::{MaskedEffect, Secrecy};
use serde_json::Value;
use similar::{Algorithm, ChangeTag, TextDiff, capture_diff_slices};
use std::collections::{BTreeSet, HashMap};
use text::compute::run_cpu_bound;
use text::json::{flat, length};
use text::mask::{Secrets, free_texts, mask_with};
use text::secret::{HIDDEN, may_run, placeholder_prefix};

/// Shown in a diff instead of the new value of a secret.
const CHANGED: &str = "(hidden, changed)";
/// Shown instead of the new value of a secret if that value may be a shell command.
pub(super) const MAY_RUN: &str = "(hidden, may be a command)";
/// Labels the placeholder of a new or changed secret while the diff is computed.
const NEW_LABEL: &str = "new";
/// Replaces [`NEW_LABEL`] if the secret may be a shell command.
const COMMAND_LABEL: &str = "command";

/// Returns an object without its secrets, and without the `copies` of further secrets.
pub fn masked_view(object: &Value, copies: &Secrets) -> Value {
    let prefix = placeholder_prefix();
    run_cpu_bound(length(object), || {
        without_labels(with_placeholders(object, copies, &prefix, &mut Vec::new()), &prefix)
    })
}

/// Compares two objects as YAML. Secrets are hidden, but a changed secret appears as a changed
/// line. In the effect, all secrets look the same.
pub(super) fn masked_diff(
    before: Option<&Value>,
    after: Option<&Value>,
    [old_copies, new_copies]: [&Secrets; 2],
) -> (String, MaskedEffect) {
    let prefix = placeholder_prefix();
    let mut secrets = Vec::new();
    let [masked_before, mut masked_after] = [(before, old_copies), (after, new_copies)]
        .map(|(object, copies)| Some(with_placeholders(object?, copies, &prefix, &mut secrets)));
    if let Some(before) = before
        && let Some(after) = after
        && let Some(masked_before) = &masked_before
        && let Some(masked_after) = &mut masked_after
    {
        keep_hidden(before, masked_before, after, masked_after);
    }
    let objects = [masked_before, masked_after];
    let texts = in_same_format(&objects);
    let [old, new] = texts.map(|text| MaskedLines::of(&text, &prefix, &secrets));
    let [old_text, new_text] = label_secrets(&old, &new, &prefix);
    let diff = TextDiff::from_lines(&old_text, &new_text);
    let added = diff.iter_all_changes().filter(|line| line.tag() == ChangeTag::Insert);
    let labels = added.flat_map(|line| labelled_parts(line.value(), &prefix).filter_map(|(label, _)| label));
    let secrecy = labels.map(|label| if label == COMMAND_LABEL { Secrecy::MayRun } else { Secrecy::Hidden });
    let [old, new] = objects.map(|object| without_labels(object.unwrap_or_default(), &prefix));
    let effect = MaskedEffect::between(None, &old, &new, secrecy.max().unwrap_or_default());
    let diff = diff.unified_diff().context_radius(3).header("before", "after").to_string();
    let new_secret_text = if before.is_some() { CHANGED } else { HIDDEN };
    (replace_placeholders(&diff, &prefix, new_secret_text), effect)
}

/// Replaces each placeholder in an object by [`HIDDEN`].
fn without_labels(value: Value, prefix: &str) -> Value {
    let plain = |text: &str| with_labels_as(text, prefix, |_| HIDDEN);
    match value {
        Value::String(text) => plain(&text).into(),
        Value::Array(items) => items.into_iter().map(|item| without_labels(item, prefix)).collect(),
        Value::Object(fields) => {
            fields.into_iter().map(|(name, field)| (plain(&name), without_labels(field, prefix))).collect()
        }
        other => other,
    }
}

/// Returns the old and the new text, in which only unchanged secrets have equal placeholders.
fn label_secrets(old: &MaskedLines, new: &MaskedLines, prefix: &str) -> [String; 2] {
    let partners = align_lines(old, new);
    let old_text = old.write(prefix, |line, _| line.to_string());
    let new_text = new.write(prefix, |line, at| {
        let secret = &new.secrets[line][at];
        match partners[line].filter(|partner| old.secrets[*partner].get(at) == Some(secret)) {
            Some(partner) => partner.to_string(),
            None if may_run(secret) => COMMAND_LABEL.into(),
            None => NEW_LABEL.into(),
        }
    });
    [old_text, new_text]
}

/// Replaces the placeholders of [`label_secrets`] with the texts that approvers see.
fn replace_placeholders(diff: &str, prefix: &str, new_secret_text: &str) -> String {
    with_labels_as(diff, prefix, |label| match label {
        COMMAND_LABEL => MAY_RUN,
        NEW_LABEL => new_secret_text,
        _ => HIDDEN,
    })
}

/// Formats both objects as YAML, or both as JSON. With two formats every line would differ, and
/// approvers could not find the change. A missing object gives an empty text.
fn in_same_format(objects: &[Option<Value>; 2]) -> [String; 2] {
    match objects.each_ref().map(|object| object.as_ref().map_or(Some(String::new()), limited_yaml)) {
        [Some(before), Some(after)] => [before, after],
        _ => objects.each_ref().map(|object| object.as_ref().map(flat).unwrap_or_default()),
    }
}

/// Returns for each new line the index of its old line, if it has one. Aligns the lines without
/// their secrets, so that each old secret is compared with only one new secret. Otherwise one dry
/// run could test thousands of guesses for a password.
fn align_lines(old: &MaskedLines, new: &MaskedLines) -> Vec<Option<usize>> {
    let mut partners = vec![None; new.texts.len()];
    for operation in capture_diff_slices(Algorithm::Myers, &old.texts, &new.texts) {
        let (_, old_lines, new_lines) = operation.as_tag_tuple();
        old_lines.zip(new_lines).for_each(|(old_line, new_line)| partners[new_line] = Some(old_line));
    }
    partners
}

/// Returns the object with each secret replaced by a numbered placeholder. Appends the secrets to
/// `secrets`, where the number is their index.
fn with_placeholders(object: &Value, copies: &Secrets, prefix: &str, secrets: &mut Vec<String>) -> Value {
    let mut object = object.clone();
    let numbered = |secrets: &mut Vec<String>, secret: &str| {
        secrets.push(secret.to_string());
        format!("{prefix}{})", secrets.len() - 1)
    };
    free_texts(&mut object, &mut |text| {
        if copies.are_cut_in(text) {
            *text = numbered(secrets, text);
        }
    });
    // Mask secrets by their field names first, and hide their copies afterwards. Otherwise a
    // requester could declare the word `password` secret, which would hide that field name and
    // leave its value unmasked.
    mask_with(&mut object, &mut |secret| numbered(secrets, secret));
    free_texts(&mut object, &mut |text| {
        if copies.remain_in(&with_labels_as(text, prefix, |_| HIDDEN)) {
            let secret_of = |label: &str| label.parse().ok().and_then(|at: usize| secrets.get(at));
            let original = with_labels_as(text, prefix, |label| secret_of(label).map_or("", String::as_str));
            *text = numbered(secrets, &original);
            return;
        }
        let hide = |(label, part): (Option<&str>, &str)| {
            let hidden = label.map(|number| format!("{prefix}{number})"));
            hidden.unwrap_or_default() + &copies.replace(part, &mut |copy| numbered(secrets, copy))
        };
        *text = labelled_parts(text, prefix).map(hide).collect();
    });
    object
}

/// Replaces each placeholder by the text for its label.
fn with_labels_as<'a>(text: &'a str, prefix: &'a str, text_for: impl Fn(&str) -> &'a str) -> String {
    labelled_parts(text, prefix).flat_map(|(label, part)| [label.map_or("", &text_for), part]).collect()
}

/// Keeps a value hidden after a change if it was hidden before. Otherwise a requester could reveal
/// a secret by renaming it.
pub(super) fn keep_hidden(before: &Value, masked_before: &Value, after: &Value, masked_after: &mut Value) {
    match (before, after, masked_after) {
        // Do not compare whole objects, because a large one can have many partners.
        _ if !before.is_object() && before == masked_before => {}
        (.., masked_after) if before == after && !before.is_object() && !before.is_array() => {
            *masked_after = masked_before.clone()
        }
        (Value::Object(before), Value::Object(after), Value::Object(masked_after)) => {
            // Read the smaller object, because a large list item can be the partner of many items.
            let smaller = if before.len() < after.len() { before } else { after };
            for name in smaller.keys() {
                if let Some(before) = before.get(name)
                    && let Some(after) = after.get(name)
                    && let Some(masked_after) = masked_after.get_mut(name)
                {
                    keep_hidden(before, &masked_before[name], after, masked_after);
                }
            }
        }
        (Value::Array(before), Value::Array(after), Value::Array(masked_after)) => {
            keep_items_hidden(before, masked_before, after, masked_after);
        }
        (Value::String(before), Value::String(after), Value::String(masked_after)) => {
            keep_lines_hidden(before, masked_before.as_str().unwrap_or_default(), after, masked_after);
        }
        _ => {}
    }
}

/// Like [`keep_hidden`], for the lines of a file. Compares each line with the old one at the same
/// distance from the start and from the end, so that a dry run can test few guesses of a secret.
fn keep_lines_hidden(before: &str, masked_before: &str, after: &str, masked_after: &mut String) {
    let [old, masked_old, new, mut masked_new] =
        [before, masked_before, after, masked_after.as_str()].map(|text| Vec::from_iter(text.split('\n')));
    if old.len() != masked_old.len() || new.len() != masked_new.len() {
        return;
    }
    let from_both_ends =
        (0..old.len()).zip(0..new.len()).chain((0..old.len()).rev().zip((0..new.len()).rev()));
    for (was, is) in from_both_ends {
        if old[was] == new[is] && masked_new[is] == new[is] {
            masked_new[is] = masked_old[was];
        }
    }
    *masked_after = masked_new.join("\n");
}

/// Like [`keep_hidden`], for lists. Compares each old item with the new item at its position, and
/// with the new items that share an identifier with it.
fn keep_items_hidden(before: &[Value], masked_before: &Value, after: &[Value], masked_after: &mut [Value]) {
    let positions = unique_positions(after);
    let masked_items = masked_before.as_array().into_iter().flatten();
    for (at, (before, masked_before)) in before.iter().zip(masked_items).enumerate() {
        let partners = identifiers(masked_before).filter_map(|field| *positions.get(&field)?);
        for partner in partners.chain([at]).collect::<BTreeSet<_>>() {
            if let Some(after) = after.get(partner)
                && let Some(masked_after) = masked_after.get_mut(partner)
            {
                keep_hidden(before, masked_before, after, masked_after);
            }
        }
    }
}

/// Maps each identifier to the position of its list item, or to `None` if several items have it.
/// Only unique identifiers match moved items, so that a dry run can test few guesses of a secret.
fn unique_positions(items: &[Value]) -> HashMap<(&String, &Value), Option<usize>> {
    let mut positions = HashMap::new();
    for (at, item) in items.iter().enumerate() {
        for field in identifiers(item) {
            positions.entry(field).and_modify(|position| *position = None).or_insert(Some(at));
        }
    }
    positions
}

/// Returns the fields that can identify a list item after it has moved.
fn identifiers(item: &Value) -> impl Iterator<Item = (&String, &Value)> {
    item.as_object().into_iter().flatten().filter(|(_, value)| value.is_string() || value.is_number())
}

/// An object as lines of YAML, apart from its secrets.
struct MaskedLines {
    /// For each line, the texts before, between and after its secrets.
    texts: Vec<Vec<String>>,
    secrets: Vec<Vec<String>>,
}

impl MaskedLines {
    /// Splits an object's text into lines and their secrets. The object must come from
    /// [`with_placeholders`].
    fn of(text: &str, prefix: &str, all: &[String]) -> MaskedLines {
        let mut lines = MaskedLines { texts: Vec::new(), secrets: Vec::new() };
        for line in text.split_inclusive('\n') {
            let secret = |label: &str| label.parse().ok().and_then(|number: usize| all.get(number)).cloned();
            let labels = labelled_parts(line, prefix).filter_map(|(label, _)| label);
            lines.secrets.push(labels.map(|label| secret(label).unwrap_or_default()).collect());
            lines.texts.push(labelled_parts(line, prefix).map(|(_, text)| text.to_string()).collect());
        }
        lines
    }

    /// Returns the YAML with a placeholder for each secret. The callback `label` names the
    /// placeholder, given the line number and the secret's index in that line.
    fn write(&self, prefix: &str, label: impl Fn(usize, usize) -> String) -> String {
        let mut yaml = String::new();
        for (line, texts) in self.texts.iter().enumerate() {
            for (at, text) in texts.iter().enumerate() {
                if at > 0 {
                    yaml.push_str(&format!("{prefix}{})", label(line, at - 1)));
                }
                yaml.push_str(text);
            }
        }
        yaml
    }
}

/// Splits a text at placeholders for secrets, such as `(hidden <random>.12)` with the label `12`.
/// Returns each part with the label that precedes it, if there is one.
fn labelled_parts<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = (Option<&'a str>, &'a str)> {
    text.split(prefix).enumerate().map(|(at, part)| match part.split_once(')').filter(|_| at > 0) {
        Some((label, rest)) => (Some(label), rest),
        None => (None, part),
    })
}

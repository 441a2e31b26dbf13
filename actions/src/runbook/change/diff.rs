//! Shows the change of a field to approvers, without secrets.

use super::{FieldChange, PatchEndpoint, slot};
use crate::catalogue::effect::{Diff, mask_field};
use crate::secrets::texts_with_copies;
use cluster::objects::masked_view;
use model::{Formula, ObjectRef, Read, SecretCopies, has_placeholder};
use serde_json::{Value, json};
use text::mask::{Secrets, mask_in_place, masked};

impl FieldChange {
    /// Whether only the rest of `object` reveals a secret in this field, such as the word after
    /// `--password`. The diff and the patch contain the field alone, so they would show the secret.
    pub fn would_show_secret(&self, object: &Value) -> bool {
        let at = |object: &Value| self.path.iter().try_fold(object, |at, part| part.of(at)).cloned();
        let Some(plain) = at(object).filter(|value| !value.is_number() && !value.is_boolean()) else {
            return false;
        };
        let (shown, mut object) = (self.masked_alone(&plain), object.clone());
        *slot(&mut object, &self.path) = shown.clone();
        at(&masked(&object)).is_some_and(|in_context| in_context != shown)
    }

    /// Hides the secrets in a value of this field.
    pub fn masked_alone(&self, value: &Value) -> Value {
        mask_field(&self.names(), value.clone(), mask_in_place)
    }

    /// Shows the change, without the copies of `secrets` in the old value.
    pub fn diff(&self, object: &ObjectRef, secrets: &Secrets) -> Diff {
        let (names, mut old, mut copies) = (self.names(), self.prior().1, SecretCopies::default());
        copies.old = texts_with_copies(&json!({"value": old}), secrets);
        if !copies.is_empty() {
            old = mask_field(&names, old, |part| *part = masked_view(part, secrets));
        }
        let preview = self.preview(object).filter(|_| copies.is_empty());
        let comment = if preview.is_some() { "  # computed again when the step runs" } else { "" };
        let subresource = match self.endpoint(object) {
            PatchEndpoint::Object => "",
            PatchEndpoint::Status => "status",
            PatchEndpoint::Resize => "resize",
        };
        Diff::of_field(object, &names, &old, preview.as_ref().unwrap_or(&self.new), comment)
            .with(|effect| effect.copies.clone_from(&copies))
            .with(|effect| effect.subresource = subresource.into())
    }

    /// Returns the current result of a formula that reads only its own field. Approvers must see
    /// any other formula, because the diff does not show its inputs.
    fn preview(&self, object: &ObjectRef) -> Option<Value> {
        let old = self.old.clone().unwrap_or_default();
        let is_plain =
            self.list_index().is_none() && !has_placeholder(&old) && self.masked_alone(&old) == old;
        let formula: Formula =
            serde_json::from_value(self.new.get("$").filter(|_| is_plain)?.clone()).ok()?;
        let read = Read::Object(ObjectRef { uid: None, ..object.clone() });
        let own_field = self.names().into_iter().fold(Formula::Read(read.clone()), |parent, name| {
            Formula::Field(Box::new(parent), Box::new(Formula::Value(name.into())))
        });
        let mut content = Value::Null;
        *slot(&mut content, &self.path) = old;
        formula.value(&[(read, content)].into()).ok().filter(|_| has_only_input(&formula, &own_field))
    }
}

/// Returns true if a formula reads nothing but `input`, and contains no secret.
fn has_only_input(formula: &Formula, input: &Formula) -> bool {
    let check = |inner: &Formula| has_only_input(inner, input);
    match formula {
        _ if formula == input => true,
        Formula::Value(_) => true,
        Formula::Secret(_) | Formula::Name(_) | Formula::Read(_) => false,
        Formula::Not(inner) => check(inner),
        Formula::Field(left, right) | Formula::Operation(left, _, right) => check(left) && check(right),
        Formula::List(items) | Formula::Call(_, items) => items.iter().all(check),
        Formula::Object(fields) => fields.iter().all(|(_, item)| check(item)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diff_shows_the_result_of_a_formula_only_if_it_reads_its_own_field() {
        let object = ObjectRef::new("v1", "ConfigMap", Some("shop"), "web");
        let before = json!({"level": "info", "password": "hunter2"});
        let added = |source: &str| {
            let read = Box::new(Formula::Read(Read::Object(object.clone())));
            let new = model::placeholder(&Formula::Field(read, Box::new(Formula::Value(source.into()))));
            let change = FieldChange::apply(&mut before.clone(), &["level".into()], new).unwrap();
            change.diff(&object, &Secrets::default()).text.split_once('\n').unwrap().1.to_string()
        };
        assert_eq!(added("level"), "+level: \"info\"  # computed again when the step runs\n");
        assert_eq!(added("missing"), "+level: \"now(ConfigMap web).missing\"\n");
        assert_eq!(added("password"), "+level: \"now(ConfigMap web).password\"\n");
    }
}

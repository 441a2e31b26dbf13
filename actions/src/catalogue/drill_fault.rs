//! Recognises the fault of a drill, even if a webhook or a person has rewritten it.

use super::action::{PlanError, Result};
use crate::objects::quantity;
use ledger::{Condition, ObjectRef};
use serde_json::Value;

/// The command of the fault `crash-loop`. No image has this program.
pub(super) const MISSING_COMMAND: &str = "/petrel-drill/crash";
/// The image of the fault `bad-image`. Host names that end with `.invalid` never exist (RFC 2606).
pub(super) const MISSING_IMAGE: &str = "petrel-drill.invalid/missing:drill";

/// Returns true if `value` equals `fault`, is the same amount in another unit, or if both contain
/// the command or image of a drill.
pub(crate) fn is_fault(value: Option<&Value>, fault: &Value) -> bool {
    let Some(value) = value else { return false };
    let both_contain = |part: &&str| [value, fault].iter().all(|one| one.to_string().contains(part));
    let is_same_amount = quantity(fault).is_some_and(|amount| quantity(value) == Some(amount));
    value == fault || is_same_amount || [MISSING_COMMAND, MISSING_IMAGE].iter().any(both_contain)
}

/// Returns the condition that holds when somebody has removed the fault at `pointer`. Takes the
/// fault from `stored`, the result of a dry run, because an admission webhook may rewrite it.
pub(super) fn repair_condition(object: &ObjectRef, pointer: &str, stored: &Value) -> Result<Condition> {
    let from = fault_in_dry_run(object, pointer, stored)?.clone();
    Ok(Condition::Changed { object: object.clone(), pointer: pointer.into(), from })
}

/// Returns the fault at `pointer` in the result of a dry run. Fails if it is missing.
pub(super) fn fault_in_dry_run<'a>(
    object: &ObjectRef,
    pointer: &str,
    stored: &'a Value,
) -> Result<&'a Value> {
    stored.pointer(pointer).ok_or_else(|| {
        PlanError::Invalid(format!(
            "the cluster has moved or removed the fault in a dry run of {} {}; check its admission webhooks",
            object.kind, object.name
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_memory_limit_in_another_unit_is_no_repair() {
        let is_oom = |limit: &str| is_fault(Some(&limit.into()), &"8Mi".into());
        assert_eq!(["8388608", "10Mi"].map(is_oom), [true, false]);
    }
}

//! Recognises the fault of a drill, even if a webhook or a person has rewritten it.

use crate::objects::{containers, quantity};
use serde_json::Value;

/// The command of the fault `crash-loop`. No image has this program.
pub const MISSING_COMMAND: &str = "/petrel-drill/crash";
/// The image of the fault `bad-image`. Host names that end with `.invalid` never exist (RFC 2606).
pub const MISSING_IMAGE: &str = "petrel-drill.invalid/missing:drill";

/// Returns true if `value` equals `fault`, is the same amount in another unit, or if both contain
/// the command or image of a drill.
pub fn is_fault(value: Option<&Value>, fault: &Value) -> bool {
    let Some(value) = value else { return false };
    let both_contain = |part: &&str| [value, fault].iter().all(|one| one.to_string().contains(part));
    let is_same_amount = quantity(fault).is_some_and(|amount| quantity(value) == Some(amount));
    value == fault || is_same_amount || [MISSING_COMMAND, MISSING_IMAGE].iter().any(both_contain)
}

/// Returns true if an object still has the faulty value of a drill. Looks for the fault of a
/// container in all containers, because somebody may have added one at the start of the list.
pub(super) fn has_fault(seen: &Value, pointer: &str, fault: &Value) -> bool {
    let Some(field) = pointer.strip_prefix("/spec/template/spec/containers/0") else {
        return seen.pointer(pointer) == Some(fault);
    };
    containers(seen).any(|one| is_fault(one.pointer(field), fault))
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

//! Recognises a revision that a workload has left for an older image or older settings.
//!
//! Such a repair often creates a new revision instead of reusing an old one, because it keeps a
//! restart, a temporary change or a later setting. So this module compares single fields.

use crate::catalogue::drill::adds_fault;
use cluster::objects::{PodRevision, merge_key, without_restart};
use serde_json::Value;
use std::collections::BTreeMap;

/// The names that lead to a field. The name of a list item is the value of its merge key.
type Path = Vec<String>;
/// The values of a pod template.
type Fields = BTreeMap<Path, Value>;

/// Returns true if the next revision or the `current` template has gone back from `revision`.
/// `restored` is the template that a rollback to `revision` would write.
pub(in crate::catalogue) fn was_rolled_back(
    revisions: &[PodRevision],
    revision: &PodRevision,
    restored: &Value,
    current: &Value,
) -> bool {
    // A revision that is used again gets a new number, so the number does not show its age.
    let mut older: Vec<&PodRevision> = revisions.iter().filter(|one| one.age() < revision.age()).collect();
    older.sort_by_key(|one| one.age());
    let past: Vec<Fields> = older.iter().map(|one| fields(&one.template)).collect();
    let next = revisions.iter().find(|one| one.numbers().any(|number| number == revision.number + 1));
    // Drills always write the same faults. These can be older than a release, but are no repair.
    let is_repair = |next: &PodRevision| {
        !adds_fault(&revision.template, &next.template)
            && (next.age() < revision.age() || goes_back(&past, &revision.template, &next.template))
    };
    next.is_some_and(is_repair) || !adds_fault(restored, current) && goes_back(&past, restored, current)
}

/// Returns true if the workload used `to` before `from`, judged by the whole template, by all
/// changed fields together, or by one changed image. `past` begins with the oldest template.
fn goes_back(past: &[Fields], from: &Value, to: &Value) -> bool {
    let (from, to) = (fields(from), fields(to));
    let is_older_by = |agree: &dyn Fn(&Fields, &Fields) -> bool| {
        past.iter().take_while(|old| !agree(old, &from)).any(|old| agree(old, &to))
    };
    let changed: Vec<&Path> =
        from.keys().chain(to.keys()).filter(|path| from.get(*path) != to.get(*path)).collect();
    let mut images = changed.iter().copied().filter(|path| {
        path.last().is_some_and(|name| name == "image") && from.contains_key(*path) && to.contains_key(*path)
    });
    is_older_by(&|one, other| one == other)
        || is_older_by(&|one, other| changed.iter().all(|path| one.get(*path) == other.get(*path)))
        || images.any(|path| {
            is_older_by(&|one, other| one.get(path) == other.get(path))
                || is_older_by(&|one, other| short_image(one, path) == short_image(other, path))
        })
}

/// Returns the last part of an image, such as `web:1.41`. A webhook can add a registry mirror.
fn short_image<'a>(fields: &'a Fields, path: &Path) -> Option<&'a str> {
    fields.get(path)?.as_str()?.rsplit('/').next()
}

fn fields(template: &Value) -> Fields {
    let mut fields = Fields::new();
    add_fields(&mut fields, Vec::new(), &without_restart(template));
    fields
}

fn add_fields(fields: &mut Fields, path: Path, value: &Value) {
    let below = |name: String| [path.as_slice(), &[name]].concat();
    match (value, path.last().and_then(|name| merge_key(name))) {
        (Value::Object(members), _) => {
            members.iter().for_each(|(name, member)| add_fields(fields, below(name.clone()), member));
        }
        (Value::Array(items), Some(key)) => {
            items.iter().for_each(|item| add_fields(fields, below(item[key].to_string()), item));
        }
        _ => {
            fields.insert(path, value.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::previous_release::tests::{revisions_after, template};

    const BAD_IMAGE: &str = "petrel-drill.invalid/missing:drill";

    /// Returns true if the revision with the template `wanted` counts as rolled back. `ran` lists
    /// the workload's templates in order.
    fn is_rolled_back(ran: &str, wanted: &str) -> bool {
        let (revisions, wanted) = (revisions_after(ran), template(wanted));
        let revision = revisions.iter().find(|one| one.template == wanted).unwrap();
        was_rolled_back(&revisions, revision, &wanted, &revisions.last().unwrap().template)
    }

    #[test]
    fn a_revision_was_rolled_back_if_the_workload_has_returned_to_older_values() {
        for (ran, wanted) in [
            ("1 2 1", "2"),
            ("1 2 1 2 1", "2"),
            ("1 2 1 3", "2"),
            ("1 mirror/1 1+cpu", "mirror/1"),
            ("1 mirror/2 mirror/1", "mirror/2"),
            ("1 2 1 debug 1", "2"),
            ("1 2 debug 1", "2"),
            ("1 2 2+restart 1+restart", "2+restart"),
            ("1 2 2+restart 1+restart 3+restart", "2+restart"),
            ("1 2 2+cpu 1+cpu", "2+cpu"),
            ("1 2 2+cpu 1+cpu 1", "2"),
            ("1 2 1+cpu", "2"),
            ("1 1+cpu 1+cpu+restart 1+restart", "1+cpu+restart"),
            ("1 1+cpu 2+cpu 2", "2+cpu"),
            ("1 2+cpu 2 2+restart 2+cpu+restart", "2+restart"),
        ] {
            assert!(is_rolled_back(ran, wanted), "{ran}");
        }
    }

    #[test]
    fn a_new_release_or_a_repeated_fault_is_no_rollback() {
        for (ran, wanted) in [
            ("1 2 3", "2"),
            ("1 2 1 2", "1"),
            ("1 2 1 3", "1"),
            ("1 2 2+restart", "2"),
            ("1 2 1+restart 2+restart", "1+restart"),
            ("1 1+cpu 1 2 2+cpu", "2"),
            ("1 2+cpu 3", "2+cpu"),
        ] {
            assert!(!is_rolled_back(ran, wanted), "{ran}");
        }
    }

    #[test]
    fn the_image_of_an_earlier_drill_is_no_repair() {
        for release in ["", "+cpu"] {
            let ran = format!("1 {BAD_IMAGE} 1 2{release} {BAD_IMAGE}{release}");
            assert!(!is_rolled_back(&ran, &format!("2{release}")), "{ran}");
        }
        let during_the_drill = format!("1 {BAD_IMAGE} {BAD_IMAGE}+cpu {BAD_IMAGE}");
        assert!(is_rolled_back(&during_the_drill, &format!("{BAD_IMAGE}+cpu")));
    }

    #[test]
    fn the_memory_limit_of_an_earlier_drill_is_no_repair() {
        let mut revisions = revisions_after("1 1+restart 2 2+restart");
        for (revision, limit) in revisions.iter_mut().zip(["64Mi", "8Mi", "128Mi", "8Mi"]) {
            revision.template["spec"]["containers"][0]["resources"]["limits"]["memory"] = limit.into();
        }
        assert!(!was_rolled_back(&revisions, &revisions[2], &revisions[2].template, &revisions[3].template));
    }

    #[test]
    fn revisions_of_the_same_second_keep_their_order() {
        let mut revisions = revisions_after("1 2 1");
        revisions.iter_mut().for_each(|revision| revision.created_at = jiff::Timestamp::UNIX_EPOCH);
        assert!(was_rolled_back(&revisions, &revisions[0], &template("2"), &template("1")));
    }
}

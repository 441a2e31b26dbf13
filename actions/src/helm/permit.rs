//! Limits how many releases a process changes at the same time, because each `helm` needs memory.

use ledger::{Person, Phase};
use std::sync::{Mutex, PoisonError};

const MAX_CHANGES: usize = 8;
/// One person's slow hooks must not block everybody else.
const MAX_CHANGES_PER_PERSON: usize = 4;

/// The requester of each running change.
static REQUESTERS: Mutex<Vec<Person>> = Mutex::new(Vec::new());

pub struct ChangePermit(Person);

/// Returns a permit to change a release, or `None` if too many changes are running.
/// An undo waits only for the commands of its own requester.
pub fn change_permit(person: &Person, phase: Phase) -> Option<ChangePermit> {
    let mut all = REQUESTERS.lock().unwrap_or_else(PoisonError::into_inner);
    let own = all.iter().filter(|other| *other == person).count();
    let has_room = match phase {
        Phase::Undo => own < MAX_CHANGES,
        _ => all.len() < MAX_CHANGES && own < MAX_CHANGES_PER_PERSON,
    };
    has_room.then(|| {
        all.push(person.clone());
        ChangePermit(person.clone())
    })
}

impl Drop for ChangePermit {
    fn drop(&mut self) {
        let mut all = REQUESTERS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(index) = all.iter().position(|other| *other == self.0) {
            all.swap_remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_person_gets_only_half_of_the_permits() {
        let take_all = |name: &str| {
            std::iter::from_fn(|| change_permit(&Person(name.into()), Phase::Act)).collect::<Vec<_>>()
        };
        let [ann, bob, eve] = ["ann", "bob", "eve"].map(take_all);
        assert_eq!([ann.len(), bob.len(), eve.len()], [4, 4, 0]);
        assert!(change_permit(&Person("ann".into()), Phase::Undo).is_some());
        drop(ann);
        assert_eq!(take_all("eve").len(), 4);
    }
}

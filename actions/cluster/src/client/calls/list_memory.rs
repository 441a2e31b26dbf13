//! Limits the memory of the lists that Petrel is reading. Without a limit, the owner of one
//! namespace could create large objects until a list of them makes Kubernetes kill Petrel.

use crate::client::transport::json_filter::memory_of;
use crate::memory::container_limit;
use serde_json::Value;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{LazyLock, Mutex, PoisonError};

/// A list of up to this many bytes never fails, so that large lists cannot block small ones.
const SMALL_LIST: usize = 8 << 20;
/// The budget in bytes if the container has no memory limit, or a very large one.
const MAX_BUDGET: u64 = 2 << 30;

/// One budget for the whole process, because all its clusters share the container's memory limit.
static BUDGET: LazyLock<ListBudget> = LazyLock::new(|| ListBudget {
    limit: (container_limit() / 3).min(MAX_BUDGET) as usize,
    used: AtomicUsize::new(0),
});

/// The bytes that all lists of a process share.
struct ListBudget {
    limit: usize,
    used: AtomicUsize,
}

/// The part of the budget that one or several lists use. Dropping this value frees that part.
pub struct ListMemory<'a> {
    budget: &'a ListBudget,
    bytes: AtomicUsize,
    /// The bytes of the largest object so far, and its namespace and name.
    largest: Mutex<(usize, String)>,
}

impl Default for ListMemory<'static> {
    fn default() -> Self {
        ListMemory::within(&BUDGET)
    }
}

impl ListMemory<'_> {
    fn within(budget: &ListBudget) -> ListMemory<'_> {
        ListMemory { budget, bytes: 0.into(), largest: Default::default() }
    }

    /// Counts further bytes of the next entry.
    pub(crate) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Relaxed);
        self.budget.used.fetch_add(bytes, Relaxed);
    }

    /// Counts an object or a table row, and returns it. Fails if the budget is used up.
    pub fn keep(&self, entry: Value) -> Result<Value, String> {
        let bytes = memory_of(&entry);
        let mut largest = self.largest.lock().unwrap_or_else(PoisonError::into_inner);
        if bytes > largest.0 {
            let object = if entry["cells"].is_array() { &entry["object"] } else { &entry };
            let name = ["namespace", "name"].iter().filter_map(|part| object["metadata"][part].as_str());
            *largest = (bytes, name.collect::<Vec<_>>().join("/"));
        }
        let own = self.bytes.fetch_add(bytes, Relaxed) + bytes;
        let used = self.budget.used.fetch_add(bytes, Relaxed) + bytes;
        if own <= SMALL_LIST || used <= self.budget.limit {
            return Ok(entry);
        }
        // Name the object only in the log, because it can be in a hidden namespace (G13).
        let (largest_bytes, largest) = &*largest;
        tracing::warn!(
            list_bytes = own,
            all_bytes = used,
            largest,
            largest_bytes,
            "a list needs too much memory"
        );
        let limit = self.budget.limit >> 20;
        Err(match own > self.budget.limit / 2 {
            true => format!(
                "the objects do not fit into Petrel's {limit} MiB for lists. Raise its memory limit, or check \
                 the largest object, which its log names"
            ),
            false => format!("other lists are using Petrel's {limit} MiB for lists. Try again"),
        })
    }
}

impl Drop for ListMemory<'_> {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(*self.bytes.get_mut(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn large_lists_share_a_budget_and_do_not_block_small_ones() {
        let budget = ListBudget { limit: 3 * SMALL_LIST, used: AtomicUsize::new(0) };
        let object = json!({"data": "x".repeat(SMALL_LIST - 1000)});
        let fill = |list: &ListMemory| (0..10).take_while(|_| list.keep(object.clone()).is_ok()).count();
        let (first, second) = (ListMemory::within(&budget), ListMemory::within(&budget));
        assert_eq!([fill(&first), fill(&second)], [3, 1]);
        drop((first, second));
        assert_eq!(fill(&ListMemory::within(&budget)), 3);
    }
}

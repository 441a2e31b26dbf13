//! Collects the warnings with which the API server answers dry runs, such as that Pod Security will
//! refuse the new pods of a workload.

use http::HeaderMap;
use std::cell::RefCell;

const MAX_WARNINGS: usize = 5;
const MAX_CHARS: usize = 400;

tokio::task_local! {
    static WARNINGS: RefCell<Vec<String>>;
}

/// Runs `work`. Returns its result, and the warnings about its dry runs as notes for a plan.
pub async fn with_warnings<T>(work: impl Future<Output = T>) -> (T, Vec<String>) {
    WARNINGS.scope(RefCell::default(), async { (work.await, WARNINGS.with(RefCell::take)) }).await
}

/// Remembers the warnings in the answer to a dry run. A header looks like `299 - "text"`.
pub(super) fn remember(headers: &HeaderMap) {
    for header in headers.get_all(http::header::WARNING) {
        let header = String::from_utf8_lossy(header.as_bytes());
        let Some(Ok(text)) = header.strip_prefix("299 - ").map(serde_json::from_str::<String>) else {
            continue;
        };
        let text = crate::secret::hide(&text);
        let note = match text.char_indices().nth(MAX_CHARS) {
            Some((end, _)) => format!("the cluster warns: {}…", &text[..end]),
            None => format!("the cluster warns: {text}"),
        };
        // Ignore warnings outside `with_warnings`.
        let _ = WARNINGS.try_with(|all| {
            let mut all = all.borrow_mut();
            if all.len() < MAX_WARNINGS && !all.contains(&note) {
                all.push(note);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_warning_becomes_one_note() {
        let header = r#"299 - "would violate PodSecurity \"restricted:latest\"""#;
        let headers = HeaderMap::from_iter([(http::header::WARNING, header.parse().unwrap())]);
        let ((), notes) = with_warnings(async { [&headers; 2].into_iter().for_each(remember) }).await;
        assert_eq!(notes, [r#"the cluster warns: would violate PodSecurity "restricted:latest""#]);
    }
}

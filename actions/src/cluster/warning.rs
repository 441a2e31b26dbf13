//! Collects the warnings with which the API server answers dry runs, such as that Pod Security will
//! refuse the new pods of a workload.

use crate::objects::Secrets;
use http::HeaderMap;
use ledger::{Plan, PodChange, UndoWhen};
use serde_json::{Value, json};
use std::cell::RefCell;

const MAX_WARNINGS: usize = 5;
const MAX_CHARS: usize = 400;
/// The beginning of the note about Pod Security.
/// The note says "if", because the API server's warning does not say whether the level is enforced.
const REFUSES_PODS: &str = "if Pod Security is enforced, the cluster will refuse new pods, because they";

/// A warning of the API server about a dry run.
#[derive(Debug, PartialEq, Eq)]
pub struct DryRunWarning {
    /// The original text. [`add_warnings`] hides its secrets, and only then shortens it.
    text: String,
    is_pod_security: bool,
}

tokio::task_local! {
    static WARNINGS: RefCell<Vec<DryRunWarning>>;
}

/// Runs `work`. Returns its result, and the warnings about its dry runs.
pub async fn with_warnings<T>(work: impl Future<Output = T>) -> (T, Vec<DryRunWarning>) {
    WARNINGS.scope(RefCell::default(), async { (work.await, WARNINGS.with(RefCell::take)) }).await
}

/// Hides secrets in the warnings so far. Use it for secrets that the steps of the plan do not show,
/// such as the stored values of a Helm release.
pub fn hide_in_warnings(secrets: &Secrets) {
    let _ = WARNINGS.try_with(|all| {
        for warning in all.borrow_mut().iter_mut() {
            warning.text = secrets.hide(&warning.text);
        }
    });
}

/// Adds the API server's warnings from [`with_warnings`] to a plan as notes, without the secrets of
/// its steps. Leaves out Pod Security warnings if the plan creates no pods.
pub fn add_warnings(plan: &mut Plan, mut warnings: Vec<DryRunWarning>) {
    let scales_down = plan.action == "scale" && plan.blast.change == PodChange::Removed;
    // A temporary change can create pods when it ends.
    if (scales_down || plan.action == "pause") && plan.flow.undo != UndoWhen::Always {
        warnings.retain(|warning| !warning.is_pod_security);
    }
    if warnings.is_empty() {
        return;
    }
    // The steps come second, because the requester can choose their values.
    let secrets = Secrets::of([&Value::Null, &json!(plan.steps)]);
    plan.blast.notes.extend(warnings.iter().map(|warning| note(warning, &secrets)));
}

fn note(warning: &DryRunWarning, secrets: &Secrets) -> String {
    let start = if warning.is_pod_security { REFUSES_PODS } else { "the cluster warns:" };
    let text = secrets.hide(&warning.text);
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{start} {}…", &text[..end]),
        None => format!("{start} {text}"),
    }
}

/// Remembers the warnings in the answer to a dry run. A header looks like `299 - "text"`.
pub(super) fn remember(headers: &HeaderMap) {
    for header in headers.get_all(http::header::WARNING) {
        let header = String::from_utf8_lossy(header.as_bytes());
        let Some(Ok(text)) = header.strip_prefix("299 - ").map(serde_json::from_str::<String>) else {
            continue;
        };
        let is_pod_security = text.starts_with("would violate PodSecurity");
        let warning = DryRunWarning { text, is_pod_security };
        // Ignore warnings outside `with_warnings`.
        let _ = WARNINGS.try_with(|all| {
            let mut all = all.borrow_mut();
            if all.len() < MAX_WARNINGS && !all.contains(&warning) {
                all.push(warning);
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
        let ((), warnings) = with_warnings(async { [&headers; 2].into_iter().for_each(remember) }).await;
        let mut plan = Plan { action: "restart".into(), ..ledger::testing::plan("web") };
        plan.blast.notes.clear();
        add_warnings(&mut plan, warnings);
        let note = format!(r#"{REFUSES_PODS} would violate PodSecurity "restricted:latest""#);
        assert_eq!(plan.blast.notes, [note]);
    }

    #[tokio::test]
    async fn a_warning_shows_no_secret_of_the_plan_or_of_a_release() {
        let header = r#"299 - "hunter2 and swordfish are weak, token=abc""#;
        let headers = HeaderMap::from_iter([(http::header::WARNING, header.parse().unwrap())]);
        let ((), warnings) = with_warnings(async {
            remember(&headers);
            hide_in_warnings(&Secrets::of([&json!({"password": "swordfish"})]));
        })
        .await;
        let mut plan = ledger::testing::plan("web");
        let Some(ledger::Step::Patch { body, .. }) = plan.steps.first_mut() else { panic!("no patch") };
        *body = json!({"password": "hunter2"});
        add_warnings(&mut plan, warnings);
        let note = "the cluster warns: (hidden) and (hidden) are weak, token=(hidden)";
        assert_eq!(plan.blast.notes.last().unwrap(), note);
    }

    #[test]
    fn only_plans_that_can_create_pods_warn_about_pod_security() {
        let count = |action: &str, change: PodChange, is_temporary: bool| {
            let mut plan = Plan { action: action.into(), ..ledger::testing::plan("web") };
            plan.blast = ledger::BlastRadius { change, ..ledger::BlastRadius::default() };
            if is_temporary {
                plan.flow.undo = UndoWhen::Always;
            }
            let warning = |is_pod_security| DryRunWarning { text: "a note".into(), is_pod_security };
            add_warnings(&mut plan, vec![warning(true), warning(false)]);
            plan.blast.notes.len()
        };
        assert_eq!(count("pause", PodChange::Replaced, false), 1);
        assert_eq!(count("scale", PodChange::Removed, false), 1);
        assert_eq!(count("scale", PodChange::Removed, true), 2);
        assert_eq!(count("scale", PodChange::Added, false), 2);
        assert_eq!(count("restart", PodChange::Replaced, false), 2);
    }
}

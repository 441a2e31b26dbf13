//! Collects the warnings with which the API server answers dry runs, such as that Pod Security will
//! refuse the new pods of a workload.

use super::copies::hide_copies;
use http::HeaderMap;
use model::{Note, Plan, PodChange, UndoWhen, action_name};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeMap;
use text::mask::Secrets;

/// Maximum number of warnings that become notes. The plan lists the others under `MORE_WARNINGS`.
const MAX_NOTES: usize = 5;
const MORE_WARNINGS: &str = "More warnings";
/// The API server silently drops further warnings once those of an answer have this many
/// characters. See `truncateAtTotalRunes` in k8s.io/apiserver.
const SERVER_LIMIT_CHARS: usize = 4_096;

const MAX_CHARS: usize = 400;

/// A warning of the API server about a dry run.
#[derive(Debug, PartialEq, Eq)]
pub struct DryRunWarning {
    /// The whole text. [`add_warnings`] hides the secrets of the plan, and only then shortens it.
    text: String,
    source: WarningSource,
}

/// What has caused a warning of the API server. The most important source comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum WarningSource {
    /// The answer has reached `SERVER_LIMIT_CHARS`.
    ServerLimit,
    PodSecurity,
    AdmissionPolicy,
    /// An admission webhook, whose warning can have any text, or an unknown source.
    Other,
    /// The API server's check of a field. A requester can cause any number of these warnings.
    Field,
}

impl WarningSource {
    fn of(text: &str) -> WarningSource {
        if text.starts_with("would violate PodSecurity") {
            WarningSource::PodSecurity
        } else if text.starts_with("Validation failed for ValidatingAdmissionPolicy") {
            WarningSource::AdmissionPolicy
        } else if ["spec.", "metadata.", "unknown field "].iter().any(|start| text.starts_with(start)) {
            WarningSource::Field
        } else {
            WarningSource::Other
        }
    }
}

tokio::task_local! {
    static WARNINGS: RefCell<Vec<DryRunWarning>>;
}

/// Runs `work`. Returns its result, and the warnings about its dry runs.
pub async fn with_warnings<T>(work: impl Future<Output = T>) -> (T, Vec<DryRunWarning>) {
    WARNINGS.scope(RefCell::default(), async { (work.await, WARNINGS.with(RefCell::take)) }).await
}

/// Adds the API server's warnings from [`with_warnings`] to a plan as notes, without the secrets of
/// its steps. Leaves out Pod Security warnings if the plan creates no pods. If there are too many
/// warnings, a last note counts the rest, and a fact of the plan lists them.
pub fn add_warnings(plan: &mut Plan, mut warnings: Vec<DryRunWarning>) {
    let scales_down = plan.action == action_name::SCALE && plan.blast.change == PodChange::Removed;
    // A temporary change can create pods when it ends.
    if (scales_down || plan.action == action_name::PAUSE) && plan.flow.undo != UndoWhen::Always {
        warnings.retain(|warning| warning.source != WarningSource::PodSecurity);
    }
    if warnings.is_empty() {
        return;
    }
    // The steps come second, because the requester can choose their values.
    let secrets = Secrets::of([&Value::Null, &json!(plan.steps)]);
    let warnings = by_importance(warnings);
    let (first, rest) = warnings.split_at(warnings.len().min(MAX_NOTES));
    plan.blast.notes.extend(first.iter().map(|warning| note(warning, &secrets)));
    if !rest.is_empty() {
        let count = rest.len();
        plan.blast.notes.push(Note::MoreWarnings { count, label: MORE_WARNINGS });
        let texts: Vec<String> = rest.iter().map(|warning| secrets.hide(&warning.text)).collect();
        plan.blast.facts.push((MORE_WARNINGS.into(), texts.join("\n")));
    }
}

/// Sorts warnings so that their sources take turns, and warnings about fields come last. Many
/// warnings of one source then cannot displace the first warning of another source.
fn by_importance(warnings: Vec<DryRunWarning>) -> Vec<DryRunWarning> {
    let mut counts: BTreeMap<WarningSource, usize> = BTreeMap::new();
    let mut ranked = Vec::new();
    for warning in warnings {
        let turn = counts.entry(warning.source).or_default();
        *turn += 1;
        ranked.push(((warning.source == WarningSource::Field, *turn, warning.source), warning));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, warning)| warning).collect()
}

fn note(warning: &DryRunWarning, secrets: &Secrets) -> Note {
    let text = secrets.hide(&warning.text);
    let text = match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    };
    match warning.source {
        WarningSource::ServerLimit => Note::WarningsIncomplete,
        WarningSource::PodSecurity => Note::PodSecurity(text),
        WarningSource::AdmissionPolicy | WarningSource::Other | WarningSource::Field => {
            Note::ClusterWarns(text)
        }
    }
}

/// Remembers the warnings in the answer to a dry run. A header looks like `299 - "text"`.
pub(in crate::client) fn remember(headers: &HeaderMap) {
    let (mut found, mut chars) = (Vec::new(), 0);
    for header in headers.get_all(http::header::WARNING) {
        let header = String::from_utf8_lossy(header.as_bytes());
        let Some(Ok(text)) = header.strip_prefix("299 - ").map(serde_json::from_str::<String>) else {
            continue;
        };
        chars += text.chars().count();
        found.push(DryRunWarning { source: WarningSource::of(&text), text: hide_copies(&text) });
    }
    if chars >= SERVER_LIMIT_CHARS {
        found.push(DryRunWarning {
            text: Note::WarningsIncomplete.to_string(),
            source: WarningSource::ServerLimit,
        });
    }
    // Ignore warnings outside `with_warnings`.
    let _ = WARNINGS.try_with(|all| {
        let mut all = all.borrow_mut();
        for warning in found {
            if !all.contains(&warning) {
                all.push(warning);
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::super::copies::hiding_copies_of;
    use super::*;

    #[tokio::test]
    async fn each_warning_becomes_one_note() {
        let header = r#"299 - "would violate PodSecurity \"restricted:latest\"""#;
        let headers = HeaderMap::from_iter([(http::header::WARNING, header.parse().unwrap())]);
        let ((), warnings) = with_warnings(async { [&headers; 2].into_iter().for_each(remember) }).await;
        let mut plan = Plan { action: "restart".into(), ..model::examples::plan("web") };
        plan.blast.notes.clear();
        add_warnings(&mut plan, warnings);
        let note = Note::PodSecurity(r#"would violate PodSecurity "restricted:latest""#.into());
        assert_eq!(plan.blast.notes, [note]);
    }

    #[tokio::test]
    async fn a_warning_shows_no_secret_of_the_plan_or_of_a_release() {
        let header = r#"299 - "hunter2 and swordfish are weak, token=abc""#;
        let headers = HeaderMap::from_iter([(http::header::WARNING, header.parse().unwrap())]);
        let stored = Secrets::of([&json!({"password": "swordfish"})]).into();
        let ((), warnings) = with_warnings(hiding_copies_of(stored, async { remember(&headers) })).await;
        let mut plan = model::examples::plan("web");
        let Some(model::Step::Patch { body, .. }) = plan.steps.first_mut() else { panic!("no patch") };
        *body = json!({"password": "hunter2"});
        add_warnings(&mut plan, warnings);
        let note = "the cluster warns: (hidden) and (hidden) are weak, token=(hidden)";
        assert_eq!(plan.blast.notes.last().unwrap().to_string(), note);
    }

    #[tokio::test]
    async fn many_warnings_displace_no_security_warning_and_none_is_lost() {
        let fields = (0..100).map(|at| format!("spec.containers[0].env[{at}]: hides previous definition"));
        let pods = (0..6).map(|at| format!("would violate PodSecurity {at}"));
        let last = ["untrusted image", "Validation failed for ValidatingAdmissionPolicy 'a'"];
        let mut headers = HeaderMap::new();
        for text in fields.chain(pods).chain(last.map(String::from)) {
            headers.append(http::header::WARNING, format!(r#"299 - "{text}""#).parse().unwrap());
        }
        let ((), warnings) = with_warnings(async { remember(&headers) }).await;
        let mut plan = Plan { action: "apply".into(), ..model::examples::plan("web") };
        plan.blast = model::BlastRadius::default();
        add_warnings(&mut plan, warnings);
        let wanted =
            ["its limit for warnings", "PodSecurity 0", last[1], last[0], "PodSecurity 1", "and 104 more"];
        assert_eq!(plan.blast.notes.len(), wanted.len());
        for (note, part) in plan.blast.note_lines().iter().zip(wanted) {
            assert!(note.contains(part), "{note}");
        }
        assert_eq!(plan.blast.facts[0].1.lines().count(), 104);
    }

    #[test]
    fn only_plans_that_can_create_pods_warn_about_pod_security() {
        let count = |action: &str, change: PodChange, is_temporary: bool| {
            let mut plan = Plan { action: action.into(), ..model::examples::plan("web") };
            plan.blast = model::BlastRadius { change, ..model::BlastRadius::default() };
            if is_temporary {
                plan.flow.undo = UndoWhen::Always;
            }
            let warning = |source| DryRunWarning { text: "a note".into(), source };
            add_warnings(&mut plan, vec![warning(WarningSource::PodSecurity), warning(WarningSource::Other)]);
            plan.blast.notes.len()
        };
        assert_eq!(count("pause", PodChange::Replaced, false), 1);
        assert_eq!(count("scale", PodChange::Removed, false), 1);
        assert_eq!(count("scale", PodChange::Removed, true), 2);
        assert_eq!(count("scale", PodChange::Added, false), 2);
        assert_eq!(count("restart", PodChange::Replaced, false), 2);
    }
}

//! Evaluates the conditions of a `wait` with the live state of the cluster.

use cluster::readiness::Readiness::{self, Current, Failed, InProgress, Unknown};
use cluster::readiness::{Unready, has_outdated_status};
use cluster::{Cluster, live};
use model::{Condition, Formula, FormulaOperation, LiveValues, ProgressLine, Read};
use serde_json::Value;
use std::collections::BTreeSet;
use text::mask::masked;
use text::secret::is_secret_field;

/// Checks all conditions of a wait once. A failed read makes the result inconclusive, never a
/// success. Set `over` if the wait has timed out.
pub(crate) async fn check_conditions(cluster: &Cluster, conditions: &[Condition], over: bool) -> Readiness {
    let mut reads = BTreeSet::new();
    for condition in conditions {
        if let Condition::Live { until, fails, show } = condition {
            until.iter().chain(fails).chain(show).for_each(|formula| formula.reads(&mut reads));
        }
    }
    let live = live::read(cluster, reads).await;
    Readiness::worst(conditions.iter().map(|condition| evaluate(condition, &live, over)))
}

fn evaluate(condition: &Condition, live: &LiveValues, over: bool) -> Readiness {
    let waiting = |why: String| InProgress(Unready::Formula(why));
    let unknown = |why: String| Unknown(Unready::Formula(why));
    let Condition::Live { until, fails, show } = condition else {
        return unknown("Petrel expected a runbook condition; please report this as a bug".into());
    };
    // Check the failure condition before the success condition. An operator can report a failure
    // while it is still changing another object.
    let mut late = fails.as_ref().and_then(|fails| late_in(fails, live));
    match fails.as_ref().filter(|_| late.is_none()).map(|fails| (fails, fails.value(live))) {
        Some((fails, Ok(Value::Bool(true)))) => return Failed(Unready::Formula(fails.to_string())),
        Some((_, Err(why))) => return unknown(why),
        _ => {}
    }
    late = late.or_else(|| late_in(until.as_ref()?, live));
    if let Some(late) = late {
        return waiting(format!("the controller of {late} has not seen the last change"));
    }
    match until.as_ref().map(|until| (until, until.value(live))) {
        None if over => Current,
        None => waiting("the waiting time has not passed yet".into()),
        Some((_, Ok(Value::Bool(true)))) => Current,
        Some((until, Ok(_))) => {
            let shown = without_secrets(live);
            let done = show.as_ref().filter(|show| !is_secret(show)).and_then(|show| done(show, &shown));
            let (missing, done) = (missing(until, live, &shown), done.unwrap_or_default());
            let words = missing.text + &done.text;
            match done.percent.or(missing.percent) {
                Some(percent) => InProgress(Unready::PartlyDone { words, percent }),
                None => waiting(words),
            }
        }
        Some((_, Err(why))) => unknown(why),
    }
}

/// Returns an object in the formula whose status describes an older generation.
pub(crate) fn late_in(formula: &Formula, live: &LiveValues) -> Option<Read> {
    let mut reads = BTreeSet::new();
    formula.reads(&mut reads);
    reads.into_iter().find(|read| live.get(read).is_some_and(has_outdated_status))
}

/// Adds a progress display to each condition that waits for a number to reach zero. The current
/// value of the number counts as the total.
pub(crate) async fn count_from_now(cluster: &Cluster, conditions: &mut [Condition]) {
    for condition in conditions {
        let Condition::Live { until: Some(until), show: show @ None, .. } = condition else { continue };
        let Some(left) = falling(until) else { continue };
        let mut reads = BTreeSet::new();
        left.reads(&mut reads);
        if let Ok(all) = left.value(&without_secrets(&live::read(cluster, reads).await)) {
            let all = Box::new(Formula::Value(all));
            let done = Formula::Operation(all.clone(), FormulaOperation::Minus, Box::new(left));
            *show = Some(Formula::List(vec![done, *all]));
        }
    }
}

/// Returns the number that must become zero, if the formula waits for that.
/// Some services write numbers as texts.
fn falling(until: &Formula) -> Option<Formula> {
    match until {
        Formula::Operation(left, FormulaOperation::And, right) => falling(left).or_else(|| falling(right)),
        Formula::Operation(left, FormulaOperation::Equal, right) => {
            let is_zero = matches!(&**right, Formula::Value(zero) if *zero == 0 || *zero == "0");
            (is_zero && !is_secret(left)).then(|| Formula::Call("quantity".into(), vec![(**left).clone()]))
        }
        _ => None,
    }
}

/// Returns the progress: `; 45 of 100 % done`, or `; 3 of 5 done` for a list of two numbers.
fn done(show: &Formula, live: &LiveValues) -> Option<ProgressLine> {
    let number = |value: &Value| value.as_f64().or_else(|| value.as_str()?.parse().ok());
    let (done, all, unit) = match show.value(live).ok()? {
        Value::Array(pair) => (number(pair.first()?)?, number(pair.get(1)?)?, ""),
        percent => (number(&percent)?, 100.0, " %"),
    };
    (0.0..=all).contains(&done).then(|| ProgressLine {
        text: format!("; {done:.0} of {all:.0}{unit} done"),
        percent: ProgressLine::percent_of(done, all),
    })
}

/// Explains why a formula is not true yet, such as
/// `now(StrimziPodSet events).status.readyPods is 3 of 5`. `shown` is `live` without secrets.
fn missing(formula: &Formula, live: &LiveValues, shown: &LiveValues) -> ProgressLine {
    let is_hidden = |side: &Formula| is_secret(side) || side.value(live).ok() != side.value(shown).ok();
    match formula {
        Formula::Operation(left, FormulaOperation::And, right) => match left.value(live) {
            Ok(Value::Bool(true)) => missing(right, live, shown),
            _ => missing(left, live, shown),
        },
        Formula::Operation(left, FormulaOperation::Equal, right) => {
            match (left.value(live), right.value(live)) {
                (Ok(Value::Object(_)), Ok(Value::Null)) if !is_secret(left) => {
                    format!("{left} still exists").into()
                }
                _ if is_hidden(left) || is_hidden(right) => {
                    "a secret does not have the expected value".into()
                }
                (Ok(is), Ok(wanted)) => match (is.as_f64(), wanted.as_f64()) {
                    (Some(part), Some(all)) if (0.0..all).contains(&part) => ProgressLine {
                        text: format!("{left} is {part} of {all}"),
                        percent: ProgressLine::percent_of(part, all),
                    },
                    _ => format!("{left} is {is}, not {wanted}").into(),
                },
                _ => format!("{formula} is not true yet").into(),
            }
        }
        _ => format!("{formula} is not true yet").into(),
    }
}

fn without_secrets(live: &LiveValues) -> LiveValues {
    live.iter().map(|(read, value)| (read.clone(), masked(value))).collect()
}

/// Returns true if the formula contains a secret, or a field with the name of a secret.
fn is_secret(formula: &Formula) -> bool {
    match formula {
        Formula::Secret(_) => true,
        Formula::Field(from, key) => {
            matches!(&**key, Formula::Value(Value::String(name)) if is_secret_field(name)) || is_secret(from)
        }
        Formula::List(parts) | Formula::Call(_, parts) => parts.iter().any(is_secret),
        Formula::Object(fields) => fields.iter().any(|(_, part)| is_secret(part)),
        Formula::Operation(left, _, right) => is_secret(left) || is_secret(right),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::ObjectRef;
    use serde_json::json;

    fn pool(name: &str) -> Read {
        Read::Object(ObjectRef::new("kafka.strimzi.io/v1", "KafkaNodePool", Some("kafka"), name))
    }

    /// Returns the formula `now(events).status.ready == wanted`.
    fn ready(wanted: i64) -> Formula {
        ready_in("events", wanted)
    }

    fn ready_in(name: &str, wanted: i64) -> Formula {
        let field =
            |from: Formula, name: &str| Formula::Field(Box::new(from), Box::new(Formula::Value(name.into())));
        let ready = field(field(Formula::Read(pool(name)), "status"), "ready");
        Formula::Operation(Box::new(ready), FormulaOperation::Equal, Box::new(Formula::Value(wanted.into())))
    }

    fn live(generation: i64, ready: i64) -> LiveValues {
        let status = json!({"observedGeneration": 2, "ready": ready});
        LiveValues::from([(
            pool("events"),
            json!({"metadata": {"generation": generation}, "status": status}),
        )])
    }

    fn found(until: Option<Formula>, fails: Option<Formula>, live: &LiveValues, over: bool) -> Readiness {
        evaluate(&Condition::Live { until, fails, show: None }, live, over)
    }

    #[test]
    fn a_wait_shows_no_secret_that_only_its_neighbour_reveals() {
        let live = LiveValues::from([(pool("events"), json!({"args": ["--password", "hunter2"]}))]);
        let field = |from: Formula, key: Value| Formula::Field(Box::new(from), Box::new(Formula::Value(key)));
        let read = field(field(Formula::Read(pool("events")), "args".into()), 1.into());
        let copied = Formula::Object(vec![("a".into(), Formula::Secret("hunter2".into()))]);
        for left in [read, copied] {
            let until = Formula::Operation(
                Box::new(left),
                FormulaOperation::Equal,
                Box::new(Formula::Value("x".into())),
            );
            let expected = InProgress(Unready::Formula("a secret does not have the expected value".into()));
            assert_eq!(found(Some(until), None, &live, false), expected);
        }
    }

    #[test]
    fn a_wait_holds_fails_or_says_what_is_missing() {
        assert_eq!(found(Some(ready(5)), None, &live(2, 5), false), Current);
        let InProgress(Unready::PartlyDone { words: line, percent: 60 }) =
            found(Some(ready(5)), None, &live(2, 3), false)
        else {
            panic!("it waits")
        };
        assert!(line.ends_with("is 3 of 5"), "{line}");
        let InProgress(Unready::Formula(line)) = found(Some(ready(2)), None, &live(2, 3), false) else {
            panic!("it waits")
        };
        assert!(line.ends_with("is 3, not 2"), "{line}");
        let (object, null) = (Formula::Read(pool("events")), Formula::Value(Value::Null));
        let is_gone = Formula::Operation(Box::new(object), FormulaOperation::Equal, Box::new(null));
        let InProgress(Unready::Formula(line)) = found(Some(is_gone), None, &live(2, 3), false) else {
            panic!("it waits")
        };
        assert!(line.ends_with("still exists"), "{line}");
        assert!(matches!(found(Some(ready(5)), Some(ready(3)), &live(2, 3), false), Failed(_)));
    }

    #[test]
    fn a_wait_says_how_much_is_done() {
        let value = |value: Value| Formula::Value(value);
        for (show, says) in [
            (value(json!("45")), Some("; 45 of 100 % done")),
            (Formula::List(vec![value(json!(3)), value(json!(5))]), Some("; 3 of 5 done")),
            (Formula::List(vec![value(json!(7)), value(json!(5))]), None),
            (value(Value::Null), None),
        ] {
            assert_eq!(done(&show, &LiveValues::new()).map(|line| line.text).as_deref(), says);
        }
    }

    #[test]
    fn a_line_of_progress_contains_no_secret() {
        let password = Formula::Field(
            Box::new(Formula::Read(pool("events"))),
            Box::new(Formula::Value("password".into())),
        );
        let wanted = Box::new(Formula::Value("new".into()));
        let until = Formula::Operation(Box::new(password), FormulaOperation::Equal, wanted);
        let live = LiveValues::from([(pool("events"), json!({"password": "hunter2"}))]);
        let InProgress(Unready::Formula(line)) = found(Some(until), None, &live, false) else {
            panic!("it waits")
        };
        assert!(!line.contains("hunter2"), "{line}");
    }

    #[test]
    fn a_status_of_an_older_generation_proves_nothing() {
        assert!(matches!(found(Some(ready(5)), None, &live(3, 5), false), InProgress(_)));
        assert!(matches!(found(None, Some(ready(5)), &live(3, 5), true), InProgress(_)));
    }

    #[test]
    fn a_failure_counts_while_the_status_of_another_object_is_old() {
        let mut live = live(3, 5);
        live.insert(pool("logs"), json!({"status": {"ready": 0}}));
        assert!(matches!(found(Some(ready(5)), Some(ready_in("logs", 0)), &live, false), Failed(_)));
        assert!(matches!(found(Some(ready(5)), Some(ready_in("logs", 1)), &live, false), InProgress(_)));
        assert!(matches!(found(Some(ready_in("logs", 0)), Some(ready(5)), &live, false), InProgress(_)));
    }

    #[test]
    fn a_wait_without_until_holds_at_its_end_if_everything_could_be_read() {
        assert!(matches!(found(None, Some(ready(5)), &live(2, 3), false), InProgress(_)));
        assert_eq!(found(None, Some(ready(5)), &live(2, 3), true), Current);
        assert!(matches!(found(None, Some(ready(5)), &LiveValues::new(), true), Unknown(_)));
        assert!(matches!(found(Some(ready(5)), None, &LiveValues::new(), true), Unknown(_)));
    }
}

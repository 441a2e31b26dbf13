//! Tests the built-in runbooks, and error messages about runbooks.

use super::{parsed, problems, report};
use heal::rules::compile_runbook;
use language::ast::runbook::ParsedStatement;
use language::{StepCatalogue, check, format, parse};
use proptest::prelude::*;
use std::fs;

/// Returns the name and text of each file with built-in runbooks.
fn built_in() -> Vec<(String, String)> {
    let folder = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/runbooks")).unwrap();
    let paths = folder.map(|entry| entry.unwrap().path());
    paths.map(|path| (path.display().to_string(), fs::read_to_string(path).unwrap())).collect()
}

#[test]
fn every_built_in_runbook_is_valid_and_formatted() {
    for (name, source) in built_in() {
        let found: Vec<String> =
            problems(&source).iter().map(|problem| problem.render(&name, &source, false)).collect();
        assert!(found.is_empty(), "{}", found.join("\n\n"));
        assert_eq!(format(&parsed(&source)), source, "{name}: run `petrel heal fmt` on it");
    }
}

#[test]
fn every_built_in_runbook_becomes_an_action_with_a_command() {
    for (_, source) in built_in() {
        for runbook in &parsed(&source).runbooks {
            let action = compile_runbook(&runbook.value).load(capacity::BUILT_IN);
            action.command().debug_assert();
            assert_eq!(action.name(), runbook.value.name.value);
        }
    }
}

#[test]
fn the_runbook_in_the_documentation_is_valid_and_formatted() {
    let page = include_str!("../../../docs/heal/RUNBOOKS.md");
    let (_, block) = page.split_once("```\nrunbook").unwrap();
    let source = format!("runbook{}", block.split("```").next().unwrap());
    assert_eq!(problems(&source), []);
    assert_eq!(format(&parsed(&source)), source);
}

#[test]
fn comments_stay_where_they_are_in_nested_steps() {
    let source = r#"# about the file

# about the runbook
runbook "a-b" { # first clause
  about "x" # about
  target pool: "Node" # target
  # before the steps
  then [ # first step
    # before each
    for each node in pool, 5 at once { # inside
      # before set
      set(node.spec.unschedulable: true), # after set
      no_undo # last
      # end of each
    }, # after each
    if pool.x == 1 { no_undo } # after if
    # end of steps
  ] # after the steps
  # end of the runbook
} # behind
"#;
    insta::assert_snapshot!(format(&parsed(source)));
}

#[test]
fn only_needed_parentheses_stay() {
    let when = |condition: &str| {
        let source = format!("runbook \"a-b\" {{\n  when {condition}\n  then [ no_undo ]\n}}\n");
        let printed = format(&parsed(&source));
        printed.lines().nth(1).unwrap_or_default().trim_start_matches("  when ").to_string()
    };
    for (written, printed) in [
        ("(not (a == ((1 + 2) - 3))) and ((b or c))", "not a == 1 + 2 - 3 and (b or c)"),
        ("not (a in b) or not (c and d)", "a not in b or not (c and d)"),
        ("a - (b - c) == (d == e)", "a - (b - c) == (d == e)"),
        ("(a + b).c[(0)] is \"Ready\"", "(a + b).c[0] is \"Ready\""),
    ] {
        assert_eq!(when(written), printed);
    }
}

#[test]
fn failures_that_one_loop_allows_cannot_reach_another_loop() {
    let each = |more: &str| format!("for each pod in pods(db){more} {{ exec(pod, [\"sync\"]) }}");
    let (first, second) = (each(", 2 may fail"), each(""));
    let clauses = "about \"x\"\n  target db: \"StatefulSet\"";
    let found = report(&format!("runbook \"a-b\" {{\n  {clauses}\n  then [ {first}, {second} ]\n}}\n"));
    assert!(found.contains("`may fail` would also apply to the other `for each`"), "{found}");
}

#[test]
fn a_value_cannot_become_code_of_a_shell() {
    let found = |command: &str| {
        let clauses = "about \"x\"\n  target pod: \"Pod\"\n  param folder: text \"Folder\"";
        report(&format!("runbook \"a-b\" {{\n  {clauses}\n  then [ exec(pod, {command}) ]\n}}\n"))
    };
    for command in [
        r#"["sh", "-c", "df \"$1\"", "sh", folder]"#,
        r#"["bash", "-e", "/opt/clean.sh", "-c", folder]"#,
        r#"["python3", "-m", "http.server", "-d", folder]"#,
        r#"["tar", "-c", folder]"#,
        r#"["perl", "-e", "print @ARGV", folder]"#,
    ] {
        assert_eq!(found(command), "");
    }
    for command in [
        r#"["/bin/sh", "-ec", "df " + folder]"#,
        r#"["sh", "-x", "-c", folder]"#,
        r#"["sh", "-ce", folder]"#,
        r#"["bash", "--norc", "-o", "pipefail", "-c", folder]"#,
        r#"["env", "A=1", "sh", "-c", folder]"#,
        r#"["busybox", "sh", "-c", folder]"#,
        r#"["timeout", "5", "sh", "-c", folder]"#,
        r#"["su", "app", "-s", "/bin/bash", "-c", folder]"#,
        r#"["python3", "-c", folder]"#,
        r#"["node", "--eval", folder]"#,
        r#"["bash", "-ceuo", "pipefail", folder]"#,
        r#"["perl", "-e", "use strict;", "-e", folder]"#,
    ] {
        let refused = found(command);
        assert!(refused.contains("the shell would execute these values as code"), "{command}: {refused}");
    }
}

/// Defines one test with a snapshot for each error. Each test has clauses and steps of a runbook.
macro_rules! shows {
    ($($name:ident: $clauses:expr, $steps:expr;)+) => {$(
        #[test]
        fn $name() {
            let source = format!(
                "runbook \"kafka-grow\" {{\n  about \"Add brokers\"\n  target pool: \"KafkaNodePool.kafka.strimzi.io\"\n  {}\n  then [\n    {}\n  ]\n}}\n",
                $clauses, $steps
            );
            insta::assert_snapshot!(report(&source));
        }
    )+};
}

shows! {
    an_unknown_name_and_function: "param add: count(1, 10) \"How many\"", "set(pool.spec.replicas: pol.spec.replicas + ad), wait 5m until nwo(pool) == null";
    a_wait_for_something_that_never_changes: "", "wait 5m until pool.status.ready == 3";
    a_time_without_unit: "", "wait 15 until now(pool) == null, approve within 2h30";
    a_step_that_does_not_exist: "", "restrat(pool), create(\"Job.batch\"), delete(pool, grace: 5)";
    an_action_that_planning_would_refuse: "", "scale(pool, 3), restart(pool, namespace: \"shop\")";
    an_action_without_a_required_parameter: "", "set_image(pool, image: \"app:2\")";
    fields_of_two_objects_in_one_set: "let other: object(\"Node\", \"n1\")", "set(pool.spec.a: 1, other.spec.b: 2, pool: 3)";
    a_default_that_the_parameter_refuses: "param add: count(1, 10) default 20 \"How many\"\n  param why: text \"Reason\"", "set(pool.spec.a: add)";
    approval_for_each_item: "revert after 1h", "for each id in pool.status.nodeIds { approve within 1h, no_undo }";
    a_query_with_an_unknown_value: "when promql(\"sum(up{job='$jbo'}\") == 1", "no_undo";
    a_comparison_with_three_sides: "", "wait 5m until 1 < now(pool).x < 3";
    a_name_with_a_dash_in_an_object: "", "create(\"Job.batch\", { app-name: 1 })";
    an_address_instead_of_the_name_of_a_service: "", "http(\"SEND\", \"https://es:9200/_flush\"), wait 5m until get(\"es/$nod\") == 1";
    an_answer_that_planning_would_need: "", "http(\"POST\", \"es/tasks\") as task, if task.ok { no_undo }, let id: task.id, exec(pool, [id]), wait 5m until now(task) == header(id, \"x\")";
    a_clause_of_rules: "limit 3 per 1h per rule", "no_undo";
}

/// Returns a file with built-in runbooks in which a random part was replaced.
fn cut() -> impl Strategy<Value = String> {
    let sources: Vec<String> = built_in().into_iter().map(|(_, source)| source).collect();
    let new = "[a-z \"{}\\[\\](),:.=#\n$-]{0,4}";
    (prop::sample::select(sources), any::<prop::sample::Index>(), 0_usize..20, new).prop_map(
        |(source, place, length, new)| {
            let letters: Vec<char> = source.chars().collect();
            let start = place.index(letters.len());
            let end = (start + length).min(letters.len());
            letters[..start].iter().collect::<String>() + &new + &letters[end..].iter().collect::<String>()
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_damaged_runbook_gets_errors_or_is_printed_and_read_as_the_same(source in cut()) {
        let (file, found) = parse(&source);
        for problem in found.iter().chain(&check(&file, &StepCatalogue::standard())) {
            problem.render("a.heal", &source, false);
        }
        let printed = format(&file);
        let again = parsed(&printed);
        prop_assert_eq!(&again, &file, "{}", printed);
        prop_assert_eq!(format(&again), printed);
        for runbook in &file.runbooks {
            compile_runbook(&runbook.value);
        }
    }
}

#[test]
fn a_formula_of_any_length_is_read_or_refused_without_a_crash() {
    for part in ["a.", "a + ", "not ", "(", "f(", "[", "{ a: ", "a["] {
        let source = format!("runbook \"a-b\" {{\n  then [ let x: {} ]\n}}\n", part.repeat(50_000));
        let (file, found) = parse(&source);
        assert!(!found.is_empty() && file.runbooks.is_empty(), "{part}");
    }
}

#[test]
fn a_run_that_stops_starts_nothing_new() {
    let steps = "on stop if now(node) is \"Ready\" { set(node.spec.unschedulable: null), STEP }";
    let found = |step: &str| {
        let steps = steps.replace("STEP", step);
        report(&format!(
            "runbook \"a-b\" {{\n  about \"x\"\n  target node: \"Node\"\n  then [ {steps} ]\n}}\n"
        ))
    };
    assert_eq!(found("delete(node)"), "");
    for step in
        ["approve within 1h", "restart(node)", "if node.a { no_undo }", "http(\"GET\", \"es/\") as all"]
    {
        assert!(found(step).contains("not allowed inside `on stop`"), "{step}");
    }
}

#[test]
fn steps_can_be_nested() {
    let file =
        parsed("runbook \"a-b\" {\n  then [ for each a in b { if a { for each c in d { no_undo } } } ]\n}\n");
    let steps = &file.runbooks[0].value.then.value;
    assert!(matches!(&steps.items[0].value, ParsedStatement::Each { steps, .. } if steps.items.len() == 1));
}

#[test]
fn a_require_must_guard_a_step() {
    let found = |steps: &str| {
        let steps = steps.replace("REQUIRE", "require now(node) is \"Ready\" else \"No.\"");
        report(&format!(
            "runbook \"a-b\" {{\n  about \"x\"\n  target node: \"Node\"\n  then [ {steps} ]\n}}\n"
        ))
    };
    assert_eq!(found("REQUIRE, REQUIRE, delete(node)"), "");
    for steps in ["delete(node), REQUIRE", "REQUIRE, wait 1m, delete(node)", "REQUIRE, drain(node)"] {
        assert!(found(steps).contains("guards no step"), "{steps}");
    }
    assert!(found("on stop { REQUIRE, delete(node) }").contains("not allowed inside `on stop`"));
}

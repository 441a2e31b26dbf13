//! Tests the example files, and the rules in docs/heal/HEALING.md.

use super::{parsed, problems};
use language::ast::{ArgumentValue, LimitScope, Origin, Part, Probe, RuleStep, VerifyCheck};
use language::{ProblemLevel, StepCatalogue, format};
use model::FormulaOperation;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

const EXAMPLES: [(&str, &str); 6] = [
    ("inspections.heal", include_str!("../../examples/inspections.heal")),
    ("issue.heal", include_str!("../../examples/issue.heal")),
    ("ladder.heal", include_str!("../../examples/ladder.heal")),
    ("logs.heal", include_str!("../../examples/logs.heal")),
    ("nodes.heal", include_str!("../../examples/nodes.heal")),
    ("objectives.heal", include_str!("../../examples/objectives.heal")),
];

#[test]
fn every_example_is_valid_and_formatted() {
    for (name, source) in EXAMPLES {
        for problem in problems(source) {
            assert_eq!(problem.level, ProblemLevel::Warning, "{}", problem.render(name, source, false));
        }
        assert_eq!(format(&parsed(source)), source, "{name}");
    }
}

#[test]
fn every_example_file_is_tested() {
    let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/examples")).unwrap();
    let mut found: Vec<String> =
        folder.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned()).collect();
    found.sort();
    assert_eq!(found, EXAMPLES.map(|(name, _)| name));
}

#[test]
fn the_long_example_parses_to_the_expected_rule() {
    let file = parsed(EXAMPLES[1].1);
    let rule = &file.rules[0].value;
    assert_eq!(rule.title(), "checkout crash loop");
    let on = &rule.on.value;
    assert!(on.listens_to(Origin::Alert, "KubePodCrashLooping") && !on.listens_to(Origin::Alert, "Other"));
    let parts = on.filter.as_ref().unwrap().operands(FormulaOperation::And);
    assert_eq!(parts.len(), 2);
    let (attribute, operator, value) = parts[0].compared_attribute().unwrap();
    assert_eq!(
        (attribute.name.value.as_str(), attribute.key.as_ref().unwrap().value.as_str(), operator.word()),
        ("labels", "namespace", "==")
    );
    assert_eq!(*value, Part::Text("shop".into()));
    let Some((Probe::Promql { query, lasting: None }, _, bound)) = rule.when[0].value.compared_probe() else {
        panic!()
    };
    assert_eq!(query.value, "sum(rate(http_requests_total{code=~'5..'}[5m]))");
    assert_eq!(*bound, Part::Number(0.05));
    assert_eq!(rule.unless.as_ref().unwrap().value.value, 30 * MINUTE);
    let limit = &rule.limits[0].value;
    assert_eq!(
        (limit.count.value, limit.per.value, limit.scope.value),
        (3, 60 * MINUTE, LimitScope::Workload)
    );
    let [restart, wait, scale] = rule.then.value.items.as_slice() else { panic!() };
    assert!(matches!(&restart.value, RuleStep::Action(call) if call.action.value == "restart"));
    assert!(matches!(&wait.value, RuleStep::Wait(wait) if wait.value == 2 * MINUTE));
    let RuleStep::Action(scale) = &scale.value else { panic!() };
    let given: Vec<_> = scale
        .arguments
        .iter()
        .map(|argument| {
            (argument.name.as_ref().map(|name| name.value.as_str()), argument.value.value.clone())
        })
        .collect();
    assert_eq!(
        given[1..],
        [(Some("replicas"), ArgumentValue::Change(2.0)), (Some("max"), ArgumentValue::Number(12.0))]
    );
    let verify = &rule.verify.as_ref().unwrap().value;
    assert_eq!(verify.within.value, 5 * MINUTE);
    assert!(matches!(verify.checks.items[0].value, VerifyCheck::AlertResolved(_)));
    assert!(matches!(verify.checks.items[1].value, VerifyCheck::RolloutHealthy(_)));
    let VerifyCheck::Holds(last) = &verify.checks.items[2].value else { panic!() };
    assert!(matches!(last.probe(), Some(Probe::Promql { .. })));
    assert_eq!(rule.otherwise.as_ref().unwrap().value.items.len(), 2);
}

#[test]
fn a_rule_without_a_name_is_called_after_its_event() {
    let file = parsed(EXAMPLES[1].1);
    let rule = &file.rules[1].value;
    assert_eq!((rule.title().as_str(), &rule.name), ("event disk_full", &None));
    let Some((Probe::Exec { pod: None, command, pattern }, operator, value)) =
        rule.when[0].value.compared_probe()
    else {
        panic!()
    };
    let found = (command.value.as_str(), pattern.value.as_str(), operator.word());
    assert_eq!(found, ("df -h /data", "Use%: ([0-9]+)%", ">"));
    assert_eq!(*value, Part::Number(95.0));
    assert_eq!(rule.then.value.items.len(), 2);
}

#[test]
fn formatting_keeps_every_comment() {
    let untidy = "\u{feff}# about the file\r\n\r\n\r\n//about the rule\r\non alert   \"A\"  where (severity>=3) and((name==\"A\")) { # inside\r\nlimit 1 # one\n per 90m per rule\n\nthen[restart( workload , ) // gently\n, wait 60s, # breathe\n # last\n]  else []# nothing\n# end of rule\n} # behind\n\n# end of file\n\n";
    insta::assert_snapshot!(format(&parsed(untidy)));
}

const REFERENCE: &str = concat!(
    include_str!("../../../docs/heal/HEALING.md"),
    include_str!("../../../docs/heal/RULES.md"),
    include_str!("../../../docs/start/FIRST-RULE.md")
);

#[test]
fn every_rule_in_the_documentation_is_valid_and_formatted() {
    // In these pages, rules are in code blocks without a language tag.
    let blocks = REFERENCE.split("\n```").skip(1).step_by(2).filter_map(|block| block.strip_prefix('\n'));
    let rules: Vec<String> =
        blocks.filter(|block| block.contains(" {\n")).map(|block| format!("{block}\n")).collect();
    assert_eq!(rules.len(), 4);
    for source in &rules {
        assert!(problems(source).iter().all(|problem| problem.level == ProblemLevel::Warning), "{source}");
        assert_eq!(&format(&parsed(source)), source);
    }
}

#[test]
fn the_documentation_lists_every_action_with_its_parameters_and_risk() {
    for shape in StepCatalogue::standard().shapes() {
        let row = REFERENCE
            .lines()
            .find(|line| line.starts_with("| `") && line.contains(&format!("`{}(", shape.name)));
        let row = row.unwrap_or_else(|| panic!("{} is not in docs/heal/RULES.md", shape.name));
        let risk = format!("{:?} |", shape.risk).to_lowercase();
        assert!(row.ends_with(&risk), "{row}");
        let unknown =
            shape.parameters.iter().find(|parameter| !parameter.by_place && !row.contains(&parameter.name));
        assert_eq!(unknown, None, "{row}");
    }
}

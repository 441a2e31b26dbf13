//! Converts log rules to the format that the agents of log patrol read.

use crate::language::ast::{self, Attribute, ComparedValue, Expression, Log, LogCondition, LogReport};
use patrol::rule::{After, FieldTest, Filter, Operator, Rule, Value, When};

/// The default severity of findings.
const SEVERITY: u32 = 3;

/// Converts a log rule. The rule must have passed `check`.
pub fn compile(log: &Log) -> Rule {
    let mut rule = Rule {
        name: log.name.value.clone(),
        logs: log.logs.as_ref().map(|logs| filter(&logs.value)),
        pattern: log.pattern.as_ref().map(|pattern| pattern.value.value.clone()),
        tests: Vec::new(),
        after: Vec::new(),
        report: log.report.as_ref().map_or(When::EACH, |report| when(&report.value)),
        severity: log.severity.as_ref().map_or(SEVERITY, |severity| severity.value.value) as u8,
    };
    for condition in &log.when {
        match &condition.value {
            LogCondition::After { pattern, within } => {
                rule.after.push(After { pattern: pattern.value.clone(), within: within.value });
            }
            LogCondition::Field { field, operator, value } => {
                let value = match &value.value {
                    ComparedValue::Number(number) => Value::Number(*number),
                    ComparedValue::Text(text) => Value::Text(text.clone()),
                    ComparedValue::Duration(duration) => Value::Duration(*duration),
                    ComparedValue::Size(bytes) => Value::Size(*bytes),
                };
                rule.tests.push(test(name(field), operator.value, value));
            }
        }
    }
    rule
}

fn when(report: &LogReport) -> When {
    match report {
        LogReport::AtLeast { count, within, per } => {
            When::Seen { count: count.value, within: within.value, per: per.iter().map(name).collect() }
        }
        LogReport::Missing(lasting) => When::Missing(lasting.value),
    }
}

fn filter(expression: &Expression) -> Filter {
    let all = |parts: &[Expression]| parts.iter().map(filter).collect();
    let value = |value: &ast::Value| match value {
        ast::Value::Number(number) => Value::Number(*number),
        ast::Value::Text(text) => Value::Text(text.clone()),
    };
    match expression {
        Expression::And(parts) => Filter::All(all(parts)),
        Expression::Or(parts) => Filter::Any(all(parts)),
        Expression::Not(inner) => Filter::Not(Box::new(filter(inner))),
        Expression::Compare { attribute, operator, value: wanted } => {
            Filter::Is(test(name(attribute), operator.value, value(&wanted.value)))
        }
        Expression::In { attribute, values } => {
            let equal =
                |one: &ast::Value| Filter::Is(test(name(attribute), ast::Operator::Equal, value(one)));
            Filter::Any(values.iter().map(|one| equal(&one.value)).collect())
        }
    }
}

/// Returns the name of a field, such as `http.status`.
/// For `fields["x-request-id"]`, returns the name in the brackets.
fn name(attribute: &Attribute) -> String {
    match &attribute.key {
        None => attribute.name.value.clone(),
        Some(key) if attribute.name.value == "fields" => key.value.clone(),
        Some(key) => format!("{}.{}", attribute.name.value, key.value),
    }
}

fn test(field: String, operator: ast::Operator, value: Value) -> FieldTest {
    let operator = match operator {
        ast::Operator::Equal => Operator::Equal,
        ast::Operator::NotEqual => Operator::NotEqual,
        ast::Operator::Less => Operator::Less,
        ast::Operator::LessOrEqual => Operator::LessOrEqual,
        ast::Operator::Greater => Operator::Greater,
        ast::Operator::GreaterOrEqual => Operator::GreaterOrEqual,
        ast::Operator::Matches => Operator::Matches,
        ast::Operator::MatchesNot => Operator::MatchesNot,
    };
    FieldTest { field, operator, value }
}

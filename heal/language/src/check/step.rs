//! Checks the steps of healing rules with the [`StepCatalogue`].

use crate::ast::{ANY, Argument, ArgumentValue, Attribute, Call, SubjectKind};
use crate::catalogue::EXPAND_VOLUMES;
use crate::problem::{Problem, Problems, safe_excerpt};
use crate::span::WithSpan;
use crate::{ArgumentKind, StepCatalogue, StepParameter, StepSyntax, suggest};

pub(super) fn check(problems: &mut Problems, call: &Call, catalogue: &StepCatalogue) {
    let name = &call.action;
    let Some(shape) = catalogue.shape(&name.value) else {
        let known = catalogue.shapes().iter().map(|shape| shape.name.as_str());
        problems.push(
            Problem::error(name.span, format!("there is no action `{}`", safe_excerpt(&name.value)))
                .help(suggest::did_you_mean(&name.value, known)),
        );
        return;
    };
    let mut given: Vec<(&StepParameter, &WithSpan<ArgumentValue>)> = Vec::new();
    // If an argument has an unknown name, do not also report missing parameters.
    let mut mistyped = false;
    let mut by_place = shape.parameters.iter().filter(|parameter| parameter.by_place);
    for argument in &call.arguments {
        let Some(parameter) = parameter(problems, shape, argument, &mut by_place) else {
            mistyped = true;
            continue;
        };
        if let Some((_, first)) = given.iter().find(|(known, _)| known.name == parameter.name) {
            let span = argument.name.as_ref().map_or(argument.value.span, |name| name.span);
            problems.push(
                Problem::error(span, format!("`{}` is given twice", parameter.name))
                    .related(first.span, "the first one"),
            );
            continue;
        }
        value(problems, parameter, &argument.value);
        given.push((parameter, &argument.value));
    }
    for parameter in shape.parameters.iter().filter(|parameter| parameter.required && !mistyped) {
        if !given.iter().any(|(known, _)| known.name == parameter.name) {
            problems.push(
                Problem::error(name.span, format!("`{}` needs `{}`", shape.name, parameter.name))
                    .help(format!("write {}", shape.usage())),
            );
        }
    }
    bounds(problems, &given);
    let has = |name: &str| given.iter().any(|(parameter, _)| parameter.name == name);
    let can_grow =
        shape.name == EXPAND_VOLUMES && shape.parameters.iter().any(|one| one.kind == ArgumentKind::Percent);
    if can_grow && !mistyped && (has("size") == has("by") || has("size") && has("forecast")) {
        problems.push(
            Problem::error(name.span, format!("`{}` needs either `size` or `by`", shape.name))
                .help("write `size: \"100Gi\"`, or `by: 25%` with an optional `forecast: true`"),
        );
    }
}

fn parameter<'a>(
    problems: &mut Problems,
    shape: &'a StepSyntax,
    argument: &Argument,
    by_place: &mut impl Iterator<Item = &'a StepParameter>,
) -> Option<&'a StepParameter> {
    let Some(name) = &argument.name else {
        let next = by_place.next();
        if next.is_none() {
            problems.push(
                Problem::error(
                    argument.value.span,
                    format!("this argument of `{}` needs a name", shape.name),
                )
                .help(format!("write {}", shape.usage())),
            );
        }
        return next;
    };
    let found = shape.parameters.iter().find(|parameter| parameter.is_called(&name.value));
    if found.is_none() {
        let known: Vec<&str> = shape.parameters.iter().map(|parameter| parameter.name.as_str()).collect();
        let help = match suggest::nearest(&name.value, known.iter().copied()) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("write {}", shape.usage()),
        };
        problems.push(
            Problem::error(
                name.span,
                format!("`{}` has no parameter `{}`", shape.name, safe_excerpt(&name.value)),
            )
            .help(help),
        );
    }
    found
}

fn value(problems: &mut Problems, parameter: &StepParameter, given: &WithSpan<ArgumentValue>) {
    let wanted = match (&parameter.kind, &given.value) {
        (ArgumentKind::Target(subjects), ArgumentValue::Subject(subject)) if subjects.contains(subject) => {
            return;
        }
        (ArgumentKind::Target(_), ArgumentValue::Text(text)) if is_target(text) => return,
        (ArgumentKind::Text, ArgumentValue::Text(text)) if !text.trim().is_empty() => return,
        (ArgumentKind::Count | ArgumentKind::Change, ArgumentValue::Number(number)) if is_count(*number) => {
            return;
        }
        (ArgumentKind::Change, ArgumentValue::Change(change)) if is_count(change.abs()) && *change != 0.0 => {
            return;
        }
        (ArgumentKind::Duration, ArgumentValue::Duration(length)) if !length.is_zero() => return,
        (ArgumentKind::Choice(words), ArgumentValue::Text(text)) if words.contains(&text.as_str()) => return,
        (ArgumentKind::Switch, ArgumentValue::Switch(_)) => return,
        (ArgumentKind::Percent, ArgumentValue::Percent(share)) if (1.0..=400.0).contains(share) => return,
        (ArgumentKind::Count | ArgumentKind::Change, ArgumentValue::Attribute(one))
            if one.name.value == "cause" && one.key.as_ref().is_some_and(|key| key.value == "replicas") =>
        {
            return;
        }
        (
            ArgumentKind::Target(_) | ArgumentKind::Text | ArgumentKind::Count,
            ArgumentValue::Attribute(one),
        ) => {
            return attribute(problems, one);
        }
        (ArgumentKind::Target(subjects), _) => {
            let words = subjects.iter().map(|subject: &SubjectKind| subject.word());
            let words = suggest::listed(words);
            let or = if words.is_empty() { "" } else { " or " };
            format!("{words}{or}a name in quotes, such as \"deploy/checkout\"")
        }
        (ArgumentKind::Text, _) => "a text in quotes".into(),
        (ArgumentKind::Count, _) => "a whole number".into(),
        (ArgumentKind::Change, _) => "a whole number, or a change such as `+2`".into(),
        (ArgumentKind::Duration, _) => "a duration such as `5m`".into(),
        (ArgumentKind::Choice(words), _) => format!("one of \"{}\"", words.join("\", \"")),
        (ArgumentKind::Percent, _) => "a percentage from `1%` to `400%`".into(),
        (ArgumentKind::Switch, _) => "`true` or `false`".into(),
    };
    problems.push(Problem::error(given.span, format!("`{}` must be {wanted}", parameter.name)));
}

fn attribute(problems: &mut Problems, attribute: &Attribute) {
    let help = match (attribute.name.value.as_str(), attribute.key.as_ref().map(|key| key.value.as_str())) {
        ("cause", Some("container" | "config_map" | "object")) | ("labels", Some(_)) => return,
        ("cause", _) => "write `cause.container`, `cause.config_map` or `cause.object`",
        _ => "name a label, such as `labels.container`",
    };
    problems.push(Problem::error(attribute.span(), "a step cannot use this value").help(help));
}

fn is_count(number: f64) -> bool {
    number.fract() == 0.0 && (0.0..=1_000_000.0).contains(&number)
}

/// Whether a text is a valid target, such as `checkout` or `deploy/checkout`.
fn is_target(text: &str) -> bool {
    let (kind, name) = text.split_once('/').unwrap_or((ANY, text));
    let is_name = |text: &str, more: &str| {
        !text.is_empty()
            && text.len() <= 253
            && text.chars().all(|c| c.is_ascii_alphanumeric() || more.contains(c))
            && text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.ends_with(|c: char| c.is_ascii_alphanumeric())
    };
    is_name(kind, "") && is_name(name, "-.") && !name.contains(|c: char| c.is_ascii_uppercase())
}

/// Checks the limits `min` and `max` of a step that scales. Without them, repeated healings could
/// add or remove replicas without end.
fn bounds(problems: &mut Problems, given: &[(&StepParameter, &WithSpan<ArgumentValue>)]) {
    let find =
        |name: &str| given.iter().find(|(parameter, _)| parameter.name == name).map(|(_, given)| *given);
    let number = |given: Option<&WithSpan<ArgumentValue>>| match given.map(|given| &given.value) {
        Some(ArgumentValue::Number(number)) => Some(*number),
        _ => None,
    };
    let (min, max) = (find("min"), find("max"));
    if let (Some(least), Some(most), Some(max)) = (number(min), number(max), max)
        && least > most
    {
        problems.push(Problem::error(max.span, "`max` is below `min`"));
    }
    for (parameter, change) in given.iter().filter(|(parameter, _)| parameter.kind == ArgumentKind::Change) {
        match change.value {
            ArgumentValue::Change(by) if by > 0.0 && max.is_none() => problems.push(
                Problem::warning(change.span, format!("`{}` grows with every healing", parameter.name))
                    .help("add a limit: `max: 12`"),
            ),
            ArgumentValue::Change(by) if by < 0.0 && min.is_none() => problems.push(
                Problem::warning(change.span, format!("`{}` shrinks with every healing", parameter.name))
                    .help("add a limit: `min: 2`"),
            ),
            ArgumentValue::Number(count)
                if number(max).is_some_and(|max| count > max)
                    || number(min).is_some_and(|min| count < min) =>
            {
                problems.push(Problem::error(
                    change.span,
                    format!("`{}` must be between `min` and `max`", parameter.name),
                ));
            }
            _ => {}
        }
    }
}

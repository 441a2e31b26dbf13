//! Parses runbooks, their clauses and their steps.

use super::comment::{block, commented, without_last_blank};
use super::expression::{changed_field, formula};
use super::input::*;
use super::list::{list, nested_list};
use crate::ast::runbook::{Clause, ParsedRunbook, ParsedStatement};
use crate::ast::{Commented, List, Text};
use crate::lex::TokenKind;
use crate::problem::Problem;
use crate::span::WithSpan;
use actions::runbook::ParameterType;
use model::Risk;
use std::ops::RangeInclusive;
use winnow::Parser;

const CLAUSES: [&str; 10] =
    ["about", "example", "target", "param", "let", "when", "risk", "undo", "revert", "then"];

pub(super) fn runbook(input: &mut Input<'_>) -> Parsed<Block<ParsedRunbook>> {
    let reported = input.state.problems.0.len();
    let start = next(input).span;
    let name = text("the runbook's name in quotes").parse_next(input)?;
    let span = start.to(name.span);
    let opened = sign("{").parse_next(input)?;
    let header = index(input);
    let mut clauses = Vec::new();
    let mut then = None;
    while !at_sign(input, "}") {
        if peek(input).kind == TokenKind::End || begins_rule(input) {
            return Err(unclosed(input, "{", "}", opened));
        }
        let first = index(input);
        let parsed = match at_word(input, "then") {
            true => steps(input, &mut then),
            false => clause(input).map(|value| clauses.push(commented(input, first, value))),
        };
        if let Err(failure) = parsed {
            report(input, failure);
            skip_clause(input, first, |input, depth| {
                let token = peek(input);
                let is_clause = matches!(token.kind, TokenKind::Word(word) if CLAUSES.contains(&word));
                begins_rule(input) || depth == 0 && token.indent.is_some() && is_clause && !is_named(input)
            });
        }
    }
    let end = without_last_blank(&next(input).before);
    if input.state.problems.0.len() > reported {
        return Ok(None);
    }
    let Some(then) = then else {
        let problem = Problem::error(span, "this runbook has no `then`");
        return Err(problem.help("say what to do: `then [ set(pool.spec.replicas: 5) ]`").into());
    };
    Ok(Some((ParsedRunbook { name, clauses, then, end, span }, header)))
}

fn steps(input: &mut Input<'_>, then: &mut Option<Commented<List<ParsedStatement>>>) -> Parsed<()> {
    let start = index(input);
    let keyword = next(input).span;
    if then.is_some() {
        return syntax_error(keyword, "`then` is written twice", "put all steps into one `then`");
    }
    *then = Some(block(input, start, "[", |input| statements(input, "[", "]"))?);
    Ok(())
}

fn clause(input: &mut Input<'_>) -> Parsed<Clause> {
    let (keyword, start) = keyword(input, "a clause of the runbook", &CLAUSES)?;
    Ok(match keyword {
        "about" => Clause::About(text("what the runbook does, in quotes").parse_next(input)?),
        "example" => Clause::Example(text("a target with options, in quotes").parse_next(input)?),
        "target" => {
            let name = name(input)?;
            let many = take_word(input, "many");
            let what = "a kind such as \"Node\" or \"KafkaNodePool.kafka.strimzi.io\"";
            Clause::Target { name, many, kind: text(what).parse_next(input)? }
        }
        "param" => {
            let name = name(input)?;
            let accepts = accepts(input)?;
            let default = after(input, &["default"], formula)?;
            let help = text("what the parameter means, in quotes").parse_next(input)?;
            Clause::Parameter { name, accepts, default, help }
        }
        "let" => Clause::Let(name(input)?, formula(input)?),
        "when" => {
            let condition = formula(input)?;
            let why = text("an error message in quotes");
            Clause::When(condition, after(input, &["else"], why)?)
        }
        "risk" => {
            let word = |risk| match risk {
                Risk::Low => "low",
                Risk::Medium => "medium",
                Risk::High => "high",
            };
            Clause::Risk(keyword_value(input, "the risk", &[Risk::Low, Risk::Medium, Risk::High], word)?)
        }
        "undo" => {
            (word("on"), word("failure")).parse_next(input)?;
            Clause::UndoOnFailure(start.to(last_span(input)))
        }
        _ => {
            word("after").parse_next(input)?;
            Clause::RevertAfter(formula(input)?)
        }
    })
}

/// Parses a new name and the colon after it.
fn name(input: &mut Input<'_>) -> Parsed<Text> {
    let name = any_word("a name").parse_next(input)?;
    sign(":").parse_next(input)?;
    Ok(name)
}

/// Parses the type of a parameter, such as `count(1, 10)`.
fn accepts(input: &mut Input<'_>) -> Parsed<WithSpan<ParameterType>> {
    const KINDS: [&str; 5] = ["text", "switch", "count", "duration", "choice"];
    let (kind, start) = keyword(input, "the type of the parameter", &KINDS)?;
    let accepts = match kind {
        "text" => ParameterType::Text,
        "switch" => ParameterType::Switch,
        "count" => ParameterType::Count(range(input, whole("a whole number"))?),
        "duration" => ParameterType::Duration(range(input, duration)?),
        _ => {
            let words = list(input, "(", ")", "text", |input| text("a text in quotes").parse_next(input))?;
            ParameterType::Choice(words.items.into_iter().map(|word| word.value.value).collect())
        }
    };
    Ok(WithSpan::new(accepts, start.to(last_span(input))))
}

/// Parses a range, such as `(1, 10)`.
fn range<'t, T>(
    input: &mut Input<'t>,
    mut end: impl Parser<Input<'t>, WithSpan<T>, SyntaxError>,
) -> Parsed<RangeInclusive<T>> {
    sign("(").parse_next(input)?;
    let least = end.parse_next(input)?.value;
    sign(",").parse_next(input)?;
    let most = end.parse_next(input)?.value;
    sign(")").parse_next(input)?;
    Ok(least..=most)
}

fn statements(
    input: &mut Input<'_>,
    open: &'static str,
    close: &'static str,
) -> Parsed<List<ParsedStatement>> {
    nested_list(input, open, close, "step", statement, |step| step.block().map(|block| block.span))
}

fn statement(input: &mut Input<'_>) -> Parsed<ParsedStatement> {
    let start = peek(input).span;
    let TokenKind::Word(keyword) = peek(input).kind else {
        return Err(expected(input, "a step such as `restart(workload)`"));
    };
    match keyword {
        "let" => {
            next(input);
            Ok(ParsedStatement::Let(name(input)?, formula(input)?))
        }
        "set" => {
            next(input);
            let fields = list(input, "(", ")", "field", |input| {
                let field = changed_field(input)?;
                sign(":").parse_next(input)?;
                Ok((field, formula(input)?))
            })?;
            Ok(ParsedStatement::Set(fields.items.into_iter().map(|item| item.value).collect()))
        }
        "wait" => {
            next(input);
            let time = formula(input)?;
            let until = after(input, &["until"], formula)?;
            let fails = after(input, &["fail", "if"], formula)?;
            Ok(ParsedStatement::Wait { time, until, fails, show: after(input, &["show"], formula)? })
        }
        "approve" => {
            next(input);
            let from = after(input, &["from"], text("a group in quotes"))?;
            word("within").parse_next(input)?;
            let within = formula(input)?;
            Ok(ParsedStatement::Approve { from, within, show: after(input, &["show"], formula)? })
        }
        "no_undo" => Ok(ParsedStatement::NoUndo(next(input).span)),
        "require" => {
            next(input);
            let condition = formula(input)?;
            word("else").parse_next(input)?;
            Ok(ParsedStatement::Require(condition, text("an error message in quotes").parse_next(input)?))
        }
        "if" => {
            next(input);
            let condition = formula(input)?;
            Ok(ParsedStatement::If(condition, deeper(input, |input| statements(input, "{", "}"))?))
        }
        "on" => {
            (word("on"), word("stop")).parse_next(input)?;
            let condition = after(input, &["if"], formula)?;
            Ok(ParsedStatement::OnStop(condition, deeper(input, |input| statements(input, "{", "}"))?))
        }
        "for" => each(input),
        _ => {
            let name = any_word("a step").parse_next(input)?;
            if !at_sign(input, "(") {
                let help = "steps have parentheses: `restart(workload)`";
                return Err(with_help(expected(input, "`(`"), help));
            }
            let arguments = list(input, "(", ")", "argument", |input| {
                let name = if is_named(input) { Some(self::name(input)?) } else { None };
                Ok((name, formula(input)?))
            })?;
            let binds = after(input, &["as"], any_word("a name"))?;
            let arguments = arguments.items.into_iter().map(|item| item.value).collect();
            Ok(ParsedStatement::Call { name: WithSpan::new(name.value, start), arguments, binds })
        }
    }
}

/// Parses `for each pod in pods(workload), 20 at once, 3 may fail { … }`.
fn each(input: &mut Input<'_>) -> Parsed<ParsedStatement> {
    (word("for"), word("each")).parse_next(input)?;
    let name = any_word("a name").parse_next(input)?;
    word("in").parse_next(input)?;
    let items = formula(input)?;
    let (mut at_once, mut may_fail) = (None, None);
    while take_sign(input, ",") {
        let number = whole("a whole number").parse_next(input)?;
        if at_word(input, "may") {
            (word("may"), word("fail")).parse_next(input)?;
            may_fail = Some(number);
        } else {
            (word("at"), word("once")).parse_next(input)?;
            at_once = Some(number);
        }
    }
    let steps = deeper(input, |input| statements(input, "{", "}"))?;
    Ok(ParsedStatement::Each { name, items, at_once, may_fail, steps })
}

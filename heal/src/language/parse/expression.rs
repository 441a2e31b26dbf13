//! Parses the filters after `where`.

use super::{input::*, list::list};
use crate::language::ast::{Attribute, Expression, Value};
use crate::language::lex::TokenKind;
use crate::language::problem::{Problem, shown};
use crate::language::span::At;
use winnow::Parser;

/// Parses a filter. `not` has the highest precedence, then `and`, then `or`.
pub(super) fn expression(input: &mut Input<'_>) -> Parsed<Expression> {
    joined(input, "or", |input| joined(input, "and", negation, Expression::And), Expression::Or)
}

/// Parses operands that are joined by `joint`, which is `and` or `or`.
/// Removes unnecessary parentheses around operands of the same kind.
fn joined<'t>(
    input: &mut Input<'t>,
    joint: &'static str,
    operand: impl Fn(&mut Input<'t>) -> Parsed<Expression>,
    join: fn(Vec<Expression>) -> Expression,
) -> Parsed<Expression> {
    let mut operands = flat(operand(input)?, joint);
    while take_word(input, joint) {
        operands.extend(flat(operand(input)?, joint));
    }
    Ok(match operands.len() {
        1 => operands.remove(0),
        _ => join(operands),
    })
}

fn flat(expression: Expression, joint: &str) -> Vec<Expression> {
    match expression {
        Expression::Or(inner) if joint == "or" => inner,
        Expression::And(inner) if joint == "and" => inner,
        other => vec![other],
    }
}

fn negation(input: &mut Input<'_>) -> Parsed<Expression> {
    if take_word(input, "not") {
        return Ok(Expression::Not(Box::new(deeper(input, negation)?)));
    }
    if at_sign(input, "(") {
        let opened = next(input).span;
        let inner = deeper(input, expression)?;
        if !at_sign(input, ")") {
            return Err(unclosed(input, "(", ")", opened));
        }
        next(input);
        return Ok(inner);
    }
    comparison(input)
}

fn comparison(input: &mut Input<'_>) -> Parsed<Expression> {
    let attribute = attribute(input)?;
    if take_word(input, "not") {
        word("in").parse_next(input)?;
        return Ok(Expression::Not(Box::new(any_of(input, attribute)?)));
    }
    if take_word(input, "in") {
        return any_of(input, attribute);
    }
    let operator = operator(input)?;
    Ok(Expression::Compare { attribute, operator, value: value(input)? })
}

fn any_of(input: &mut Input<'_>, attribute: Attribute) -> Parsed<Expression> {
    let values = list(input, "[", "]", "value", value)?;
    if values.items.is_empty() {
        return Err(Problem::error(values.span, "an empty list never matches").into());
    }
    Ok(Expression::In { attribute, values: values.items.into_iter().map(|item| item.value).collect() })
}

/// Parses a field name,
/// such as `severity`, `labels.namespace` or `labels["app.kubernetes.io/name"]`.
pub(super) fn attribute(input: &mut Input<'_>) -> Parsed<Attribute> {
    let name = any_word("an attribute such as `severity` or `labels.namespace`").parse_next(input)?;
    let key = if take_sign(input, ".") {
        Some(any_word("the label's name").parse_next(input)?)
    } else if take_sign(input, "[") {
        let key = text("the label's name in quotes").parse_next(input)?;
        sign("]").parse_next(input)?;
        Some(key)
    } else {
        None
    };
    if at_sign(input, ".") || at_sign(input, "-") {
        let problem = "use brackets if a name has characters other than letters, digits and `_`";
        return syntax_error(peek(input).span, problem, format!("write {}[\"…\"]", name.value));
    }
    Ok(Attribute { name, key })
}

pub(super) fn value(input: &mut Input<'_>) -> Parsed<At<Value>> {
    match &peek(input).kind {
        TokenKind::Text(text) => Ok(At::new(Value::Text(text.clone()), next(input).span)),
        TokenKind::Number(_) | TokenKind::Sign("+" | "-") => {
            number(input).map(|number| At::new(Value::Number(number.value), number.span))
        }
        TokenKind::Word(word) => {
            let help = format!("texts need quotes: \"{}\"", shown(word));
            Err(helped(expected(input, "a number or a text"), help))
        }
        _ => Err(expected(input, "a number or a text")),
    }
}

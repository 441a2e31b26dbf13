//! Parses the steps of healing rules, which are inside `then` and `else`.

use super::{input::*, list::list};
use crate::language::ast::{Argument, Call, Given, Step, Subject};
use crate::language::lex::TokenKind;
use crate::language::problem::shown;
use crate::language::span::At;
use winnow::Parser;

pub(super) fn step(input: &mut Input<'_>) -> Parsed<Step> {
    if take_word(input, "wait") {
        if at_sign(input, "(") {
            return syntax_error(peek(input).span, "`wait` has no parentheses", "write `wait 2m`");
        }
        return Ok(Step::Wait(duration(input)?));
    }
    let action = any_word("a step such as `restart(workload)`").parse_next(input)?;
    if !at_sign(input, "(") {
        let help = match peek(input).kind {
            TokenKind::Sign("-") => "names use `_` between words: `set_image`".to_string(),
            _ => format!("add the target: `{}(workload)`", shown(&action.value)),
        };
        return Err(helped(expected(input, "`(`"), help));
    }
    let list = list(input, "(", ")", "argument", argument)?;
    let span = action.span.to(list.span);
    let arguments = list.items.into_iter().map(|item| item.value).collect();
    Ok(Step::Action(Call { action, arguments, span }))
}

fn argument(input: &mut Input<'_>) -> Parsed<Argument> {
    let name = if is_named(input) {
        let name = any_word("a parameter").parse_next(input)?;
        next(input);
        Some(name)
    } else {
        None
    };
    Ok(Argument { name, value: given(input)? })
}

fn given(input: &mut Input<'_>) -> Parsed<At<Given>> {
    let start = peek(input).span;
    Ok(match &peek(input).kind {
        TokenKind::Text(text) => At::new(Given::Text(text.clone()), next(input).span),
        TokenKind::Duration(duration) => At::new(Given::Duration(*duration), next(input).span),
        TokenKind::Number(number) => At::new(Given::Number(*number), next(input).span),
        TokenKind::Sign("+" | "-") => {
            let number = number(input)?;
            At::new(Given::Change(number.value), start.to(number.span))
        }
        TokenKind::Word(word @ ("true" | "false")) => {
            At::new(Given::Switch(*word == "true"), next(input).span)
        }
        TokenKind::Word(word) => match Subject::from_word(word) {
            Some(subject) => At::new(Given::Subject(subject), next(input).span),
            None => {
                let SyntaxError(problem) = expected_word(input, "a value", &["workload", "pod", "node"]);
                return Err(SyntaxError(problem.map(|problem| {
                    let help = format!("{} (texts need quotes)", problem.help);
                    Box::new(problem.help(help))
                })));
            }
        },
        _ => return Err(expected(input, "a value")),
    })
}

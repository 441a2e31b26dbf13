//! Prints runbooks in their canonical form.

use super::expression::{brackets, fits, fitted, line};
use super::layout::{INDENT, end, lines, text};
use crate::WithSpan;
use crate::ast::runbook::{Clause, ParsedRunbook, ParsedStatement};
use crate::ast::{List, Part, Term};
use actions::runbook::ParameterType;
use text::duration;

/// Prints a runbook without its closing brace.
pub(super) fn runbook(out: &mut String, runbook: &ParsedRunbook) {
    out.push_str(&format!("runbook {} {{\n", text(&runbook.name.value)));
    for item in &runbook.clauses {
        lines(out, &item.before, 1);
        out.push_str(INDENT);
        out.push_str(&clause(&item.value));
        end(out, &item.after);
    }
    let then = &runbook.then;
    lines(out, &then.before, 1);
    out.push_str(INDENT);
    out.push_str("then [");
    block(out, &then.value, "]", 1);
    end(out, &then.after);
    lines(out, &runbook.end, 1);
}

fn clause(clause: &Clause) -> String {
    match clause {
        Clause::About(about) => format!("about {}", text(&about.value)),
        Clause::Example(example) => format!("example {}", text(&example.value)),
        Clause::Target { name, many, kind } => {
            format!("target {}: {}{}", name.value, if *many { "many " } else { "" }, text(&kind.value))
        }
        Clause::Parameter { name, accepts, default, help } => {
            let default = default.as_ref().map(|default| format!("default {} ", line(default)));
            let accepts = self::accepts(&accepts.value);
            format!("param {}: {accepts} {}{}", name.value, default.unwrap_or_default(), text(&help.value))
        }
        Clause::Let(name, value) => fitted(&format!("let {}: ", name.value), value, "", 1),
        Clause::When(condition, why) => {
            let why = why.as_ref().map(|why| WithSpan::new(Part::Text(why.value.clone()), why.span));
            sentence("", &[("when", Some(condition)), ("else", why.as_ref())], 1)
        }
        Clause::Risk(risk) => format!("risk {}", risk.value),
        Clause::UndoOnFailure(_) => "undo on failure".into(),
        Clause::RevertAfter(time) => format!("revert after {}", line(time)),
    }
}

pub fn accepts(accepts: &ParameterType) -> String {
    match accepts {
        ParameterType::Text => "text".into(),
        ParameterType::Switch => "switch".into(),
        ParameterType::Count(range) => format!("count({}, {})", range.start(), range.end()),
        ParameterType::Duration(range) => {
            format!("duration({}, {})", duration::show(*range.start()), duration::show(*range.end()))
        }
        ParameterType::Choice(words) => {
            format!("choice({})", words.iter().map(|word| text(word)).collect::<Vec<_>>().join(", "))
        }
    }
}

/// Prints a list of steps and its closing bracket. The caller has already printed the opening
/// bracket. `depth` is the indentation of the lines with brackets.
fn block(out: &mut String, steps: &List<ParsedStatement>, close: &str, depth: usize) {
    out.push('\n');
    for (place, item) in steps.items.iter().enumerate() {
        lines(out, &item.before, depth + 1);
        out.push_str(&INDENT.repeat(depth + 1));
        out.push_str(&statement(&item.value, depth + 1));
        if place + 1 < steps.items.len() {
            out.push(',');
        }
        end(out, &item.after);
    }
    lines(out, &steps.end, depth + 1);
    out.push_str(&INDENT.repeat(depth));
    out.push_str(close);
}

fn statement(statement: &ParsedStatement, depth: usize) -> String {
    match statement {
        ParsedStatement::Let(name, value) => fitted(&format!("let {}: ", name.value), value, "", depth),
        ParsedStatement::Set(fields) => {
            let fields = fields.iter().map(|(path, value)| (format!("{}: ", line(path)), value.clone()));
            arguments("set(", &fields.collect::<Vec<_>>(), ")", depth)
        }
        ParsedStatement::Wait { time, until, fails, show } => {
            let head = format!("wait {}", line(time));
            let parts = [("until", until.as_ref()), ("fail if", fails.as_ref()), ("show", show.as_ref())];
            sentence(&head, &parts, depth)
        }
        ParsedStatement::Approve { from, within, show } => {
            let from = from.as_ref().map(|from| format!("from {} ", text(&from.value)));
            let head = format!("approve {}within {}", from.unwrap_or_default(), line(within));
            sentence(&head, &[("show", show.as_ref())], depth)
        }
        ParsedStatement::NoUndo(_) => "no_undo".into(),
        ParsedStatement::Require(condition, why) => {
            let why = WithSpan::new(Part::Text(why.value.clone()), why.span);
            sentence("", &[("require", Some(condition)), ("else", Some(&why))], depth)
        }
        ParsedStatement::If(condition, steps) => guarded("if ", Some(condition), steps, depth),
        ParsedStatement::OnStop(None, steps) => guarded("on stop", None, steps, depth),
        ParsedStatement::OnStop(condition, steps) => guarded("on stop if ", condition.as_ref(), steps, depth),
        ParsedStatement::Each { name, items, at_once, may_fail, steps } => {
            let at_once = at_once.as_ref().map(|most| format!(", {} at once", most.value));
            let may_fail = may_fail.as_ref().map(|most| format!(", {} may fail", most.value));
            let after = format!("{}{} {{", at_once.unwrap_or_default(), may_fail.unwrap_or_default());
            let mut out = fitted(&format!("for each {} in ", name.value), items, &after, depth);
            block(&mut out, steps, "}", depth);
            out
        }
        ParsedStatement::Call { name, arguments, binds } => {
            let binds = binds.as_ref().map(|name| format!(" as {}", name.value)).unwrap_or_default();
            let named = |name: &Option<_>| name.as_ref().map(super::expression::key).unwrap_or_default();
            let items: Vec<_> = arguments.iter().map(|(name, value)| (named(name), value.clone())).collect();
            self::arguments(&format!("{}(", name.value), &items, &format!("){binds}"), depth)
        }
    }
}

/// Prints steps with a condition before them. A single short step stays on the same line.
fn guarded(head: &str, condition: Option<&Term>, steps: &List<ParsedStatement>, depth: usize) -> String {
    if let [step] = steps.items.as_slice()
        && step.before.is_empty()
        && step.after.is_none()
        && steps.end.is_empty()
        && step.value.block().is_none()
    {
        let condition = condition.map(line).unwrap_or_default();
        let whole = format!("{head}{condition} {{ {} }}", statement(&step.value, depth));
        if !whole.contains('\n') && fits(&whole, depth) {
            return whole;
        }
    }
    let mut out = match condition {
        Some(condition) => fitted(head, condition, " {", depth),
        None => format!("{head} {{"),
    };
    block(&mut out, steps, "}", depth);
    out
}

/// Prints arguments on one line if they fit.
fn arguments(open: &str, items: &[(String, Term)], close: &str, depth: usize) -> String {
    let shown: Vec<String> = items.iter().map(|(name, value)| format!("{name}{}", line(value))).collect();
    let whole = format!("{open}{}{close}", shown.join(", "));
    if fits(&whole, depth) { whole } else { brackets(open, items, close, depth) }
}

/// Prints several formulas, each with a keyword before it. If they do not fit on one line, each
/// formula gets its own line.
fn sentence(head: &str, parts: &[(&str, Option<&Term>)], depth: usize) -> String {
    let parts = parts.iter().filter_map(|(keyword, term)| Some((*keyword, (*term)?)));
    let parts: Vec<(&str, &Term)> = parts.collect();
    let words = parts.iter().map(|(keyword, term)| format!("{keyword} {}", line(term)));
    let whole = Some(head.to_string()).filter(|head| !head.is_empty()).into_iter().chain(words);
    let whole = whole.collect::<Vec<_>>().join(" ");
    let Some(((keyword, first), others)) = parts.split_first().filter(|_| !fits(&whole, depth)) else {
        return whole;
    };
    let space = if head.is_empty() { "" } else { " " };
    let mut out = fitted(&format!("{head}{space}{keyword} "), first, "", depth);
    for (keyword, term) in others {
        let next = fitted(&format!("{keyword} "), term, "", depth + 1);
        out.push_str(&format!("\n{}{next}", INDENT.repeat(depth + 1)));
    }
    out
}

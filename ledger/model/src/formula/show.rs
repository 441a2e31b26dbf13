//! Writes formulas as text, in the syntax of runbooks.

use super::{Formula, Precedence, Read};
use serde_json::Value;
use std::fmt;

/// Writes the formula in the syntax of runbooks. A read becomes `now(KafkaNodePool events)`.
impl fmt::Display for Formula {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, Precedence::Or)
    }
}

impl fmt::Display for Read {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Read::Object(object) => write!(f, "now({} {})", object.kind, object.name),
            Read::Endpoints(service) => write!(f, "endpoints({} {})", service.kind, service.name),
            Read::Promql(query) => write!(f, "promql({})", Value::from(query.as_str())),
            Read::Users(claim) => write!(f, "users({} {})", claim.kind, claim.name),
            Read::Get(path) => write!(f, "get({})", Value::from(path.as_str())),
            Read::Answer(name) => f.write_str(name),
            Read::Header(name, header) => write!(f, "header({name}, {})", Value::from(header.as_str())),
        }
    }
}

impl Formula {
    /// Writes the formula, in parentheses if its precedence is lower than `around`, the precedence
    /// of the surrounding expression.
    fn write(&self, f: &mut fmt::Formatter<'_>, around: Precedence) -> fmt::Result {
        let own = self.precedence();
        if own < around {
            f.write_str("(")?;
        }
        match self {
            Formula::Value(value) => write!(f, "{value}")?,
            Formula::Secret(_) => f.write_str("(hidden)")?,
            Formula::Name(name) => f.write_str(name)?,
            Formula::Read(read) => write!(f, "{read}")?,
            Formula::Field(from, key) => {
                from.write(f, Precedence::Value)?;
                match &**key {
                    Formula::Value(Value::String(name)) if is_word(name) => write!(f, ".{name}")?,
                    key => write!(f, "[{key}]")?,
                }
            }
            Formula::List(items) => {
                f.write_str("[")?;
                list(f, items)?;
                f.write_str("]")?;
            }
            Formula::Object(fields) => {
                f.write_str("{")?;
                for (index, (key, item)) in fields.iter().enumerate() {
                    let comma = if index > 0 { ", " } else { "" };
                    match is_word(key) {
                        true => write!(f, "{comma}{key}: {item}")?,
                        false => write!(f, "{comma}{}: {item}", Value::from(key.as_str()))?,
                    }
                }
                f.write_str("}")?;
            }
            Formula::Not(inner) => {
                f.write_str("not ")?;
                inner.write(f, Precedence::Not)?;
            }
            Formula::Operation(left, operation, right) => {
                let (before, behind) = operation.operand_precedence();
                left.write(f, before)?;
                write!(f, " {operation} ")?;
                right.write(f, behind)?;
            }
            Formula::Call(name, arguments) => {
                write!(f, "{name}(")?;
                list(f, arguments)?;
                f.write_str(")")?;
            }
        }
        if own < around {
            f.write_str(")")?;
        }
        Ok(())
    }

    fn precedence(&self) -> Precedence {
        match self {
            Formula::Not(_) => Precedence::Not,
            Formula::Operation(_, operation, _) => operation.precedence(),
            _ => Precedence::Value,
        }
    }
}

fn list(f: &mut fmt::Formatter<'_>, items: &[Formula]) -> fmt::Result {
    for (index, item) in items.iter().enumerate() {
        write!(f, "{}{item}", if index > 0 { ", " } else { "" })?;
    }
    Ok(())
}

/// Whether the text can be written without quotes.
fn is_word(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
}

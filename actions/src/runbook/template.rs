//! Replaces `$name` in PromQL queries and service addresses by values.
//! Values are escaped, so they cannot change the surrounding query or address (G12).

use crate::catalogue::{PlanError, Result};
use model::{Formula, FormulaOperation, no_value};
use serde_json::Value;

pub type ValueLookup<'a> = &'a dyn Fn(&str) -> Option<Value>;

/// Fills values into a PromQL query that contains variables such as `$name`.
/// Escapes values in quotes. After `=~` and `!~`, also escapes them as regular expressions.
/// Variables outside of quotes must be numbers.
pub fn promql(template: &str, values: ValueLookup<'_>) -> Result<String> {
    let mut query = String::with_capacity(template.len() + 32);
    let (mut quote, mut is_pattern) = (None, false);
    let mut rest = template;
    while let Some(letter) = rest.chars().next() {
        if let Some((name, behind)) = name(rest) {
            let value = value(name, values)?;
            match quote {
                Some('`') => {
                    return Err(PlanError::Invalid(format!(
                        "${name} cannot stand between backticks; use \"${name}\""
                    )));
                }
                Some(quote) => {
                    let value = if is_pattern { escaped_pattern(&text(&value)) } else { text(&value) };
                    escape(&value, quote, &mut query);
                }
                None if value.is_number() => query.push_str(&value.to_string()),
                None => {
                    return Err(PlanError::Invalid(format!(
                        "${name} is not a number, so it needs quotes: \"${name}\""
                    )));
                }
            }
            rest = behind;
            continue;
        }
        let mut end = letter.len_utf8();
        match quote {
            Some(open) if letter == open => quote = None,
            Some('"' | '\'') if letter == '\\' => {
                end += rest[end..].chars().next().map_or(0, char::len_utf8);
            }
            Some(_) => {}
            None if letter == '#' => end = rest.find('\n').unwrap_or(rest.len()),
            None if matches!(letter, '"' | '\'' | '`') => {
                quote = Some(letter);
                let before = query.trim_end();
                is_pattern = before.ends_with("=~") || before.ends_with("!~");
            }
            None => {}
        }
        query.push_str(&rest[..end]);
        rest = &rest[end..];
    }
    Ok(query)
}

/// Converts the address of a service to a formula.
/// Example: `elasticsearch/_cat/allocation/$node?format=json`.
/// The formula encodes each value, so a value cannot add path segments or parameters.
pub fn address(template: &str) -> Formula {
    let text = |text: &str| Formula::Value(text.into());
    let mut parts = Vec::new();
    let mut rest = template;
    let mut from = 0;
    while let Some(at) = rest[from..].find('$').map(|at| from + at) {
        match name(&rest[at..]) {
            Some((name, behind)) => {
                parts.push(text(&rest[..at]));
                parts.push(Formula::Call("encoded".into(), vec![Formula::Name(name.into())]));
                (rest, from) = (behind, 0);
            }
            None => from = at + 1,
        }
    }
    if !rest.is_empty() || parts.is_empty() {
        parts.push(text(rest));
    }
    let join = |before, part| Formula::Operation(Box::new(before), FormulaOperation::Plus, Box::new(part));
    parts.into_iter().reduce(join).unwrap_or_else(|| text(""))
}

/// Splits a text after a leading `$name`. A `$` without a letter or `_` after it is ordinary text.
fn name(text: &str) -> Option<(&str, &str)> {
    let behind = text.strip_prefix('$')?;
    let end = behind.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(behind.len());
    behind
        .starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        .then(|| behind.split_at(end))
}

fn value(name: &str, values: ValueLookup<'_>) -> Result<Value> {
    match values(name) {
        None => Err(PlanError::Invalid(format!("${name} is not defined"))),
        Some(Value::Null) => Err(PlanError::Invalid(no_value(name))),
        Some(Value::Array(_) | Value::Object(_)) => {
            Err(PlanError::Invalid(format!("${name} must be a text or a number")))
        }
        Some(value) => Ok(value),
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_string)
}

fn escape(text: &str, quote: char, into: &mut String) {
    for letter in text.chars() {
        match letter {
            '\n' => into.push_str("\\n"),
            '\r' => into.push_str("\\r"),
            letter => {
                if letter == '\\' || letter == quote {
                    into.push('\\');
                }
                into.push(letter);
            }
        }
    }
}

/// Returns a regular expression (RE2) that matches exactly this text.
fn escaped_pattern(text: &str) -> String {
    let mut pattern = String::with_capacity(text.len());
    for letter in text.chars() {
        if r"\.+*?()|[]{}^$".contains(letter) {
            pattern.push('\\');
        }
        pattern.push(letter);
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::ResolvedName;
    use proptest::prelude::*;
    use serde_json::json;

    fn with(value: impl Into<Value>) -> impl Fn(&str) -> Option<Value> {
        let value = value.into();
        move |name| (name == "x").then(|| value.clone())
    }

    #[test]
    fn values_are_escaped_for_their_place() {
        for (template, value, filled) in [
            ("up{job='$x'}", json!("it's"), r"up{job='it\'s'}"),
            (r#"up{job="$x"} > 1"#, json!("a\"} or up{b=\"\n"), r#"up{job="a\"} or up{b=\"\n"} > 1"#),
            ("up{job =~ '$x-.*'}", json!("a.b"), r"up{job =~ 'a\\.b-.*'}"),
            ("up > $x", json!(5), "up > 5"),
            (
                r#"label_replace(up, "a", "$1", "b", "(.*)")"#,
                json!(5),
                r#"label_replace(up, "a", "$1", "b", "(.*)")"#,
            ),
            ("up # it's $x\n> $x", json!(5), "up # it's $x\n> 5"),
        ] {
            assert_eq!(promql(template, &with(value)).unwrap(), filled);
        }
        let found = promql("up > $x", &with("5 or up")).unwrap_err().to_string();
        assert_eq!(found, "$x is not a number, so it needs quotes: \"$x\"");
        assert_eq!(promql("up{a='$y'}", &with(1)).unwrap_err().to_string(), "$y is not defined");
        assert_eq!(promql("up{a='$x'}", &with(Value::Null)).unwrap_err().to_string(), no_value("x"));
        assert!(promql("up{a=`$x`}", &with("a")).is_err());
    }

    fn filled(template: &str, value: impl Into<Value>) -> Result<String, String> {
        let value = value.into();
        let x = |name: &str| (name == "x").then(|| ResolvedName { value: value.clone(), object: None });
        match address(template).fold(&x)? {
            Formula::Value(Value::String(address)) => Ok(address),
            other => panic!("{other}"),
        }
    }

    #[test]
    fn an_address_keeps_its_segments() {
        let in_path = |value: Value| filled("es/_cat/$x?format=json$", value);
        assert_eq!(in_path(json!("node-1")).as_deref(), Ok("es/_cat/node-1?format=json$"));
        assert_eq!(in_path(json!("a/../b?c#d")).as_deref(), Ok("es/_cat/a%2F..%2Fb%3Fc%23d?format=json$"));
        assert_eq!(in_path(json!([3, 4])).as_deref(), Ok("es/_cat/3%2C4?format=json$"));
        assert_eq!(filled("cc/$5/$x/$x", 1).as_deref(), Ok("cc/$5/1/1"));
        assert_eq!(in_path(json!("")).unwrap_err(), "x is empty, so it cannot be a part of an address");
        assert_eq!(in_path(json!({"a": 1})).unwrap_err(), "x cannot be a part of an address");
        assert_eq!(filled("cc/$y", 1).unwrap_err(), "y is not defined");
    }

    /// Parses a quoted text like Prometheus. Returns its value and the rest of the input.
    fn unquoted(text: &str) -> (String, &str) {
        let mut letters = text.char_indices();
        let (_, quote) = letters.next().unwrap();
        let mut value = String::new();
        while let Some((at, letter)) = letters.next() {
            match letter {
                '\\' => value.push(match letters.next().unwrap().1 {
                    'n' => '\n',
                    'r' => '\r',
                    letter if letter == quote || letter == '\\' => letter,
                    other => panic!("\\{other} is no escape"),
                }),
                '\n' => panic!("a line break in a text"),
                letter if letter == quote => return (value, &text[at + 1..]),
                letter => value.push(letter),
            }
        }
        panic!("the text does not end")
    }

    proptest! {
        #[test]
        fn any_text_stays_one_promql_text(value in any::<String>(), likely in r#"[a'"\\$x\n}{=~]{0,12}"#) {
            for value in [value, likely] {
                for quote in ['"', '\''] {
                    let template = format!("up{{job={quote}$x{quote},b='c'}}");
                    let query = promql(&template, &with(value.as_str())).unwrap();
                    let (read, behind) = unquoted(query.strip_prefix("up{job=").unwrap());
                    prop_assert_eq!((read.as_str(), behind), (value.as_str(), ",b='c'}"));
                }
            }
        }

        #[test]
        fn any_text_stays_one_segment_of_an_address(value in any::<String>()) {
            if let Ok(address) = filled("a/$x/b?c=$x", value) {
                prop_assert_eq!(address.matches(['/', '?', '#', '&', ' ']).collect::<String>(), "//?");
            }
        }
    }
}

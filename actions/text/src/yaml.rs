//! Parses YAML with the position of each name and value.
//! Petrel can then replace one value without touching the rest of the file.
//! Error messages can name the line of a wrong value.

use crate::compute::run_cpu_bound;
use granit_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span};
use serde_json::Value;
use std::collections::HashMap;
use std::ops::Range;

/// Maximum number of values that the aliases of a document can add.
/// Nested aliases could otherwise turn 300 bytes into hundreds of thousands of values.
pub const MAX_ALIASED: usize = 10_000;
/// Maximum number of values that the parser copies for anchors. Nested anchors multiply the copies.
pub const MAX_ANCHORED: usize = 100_000;
/// Maximum number of values, lists and maps in a text.
pub const MAX_NODES: usize = 250_000;
/// Maximum size of a file of manifests.
pub const MAX_FILE_BYTES: usize = 1 << 20;
/// Maximum number of nested lists and maps, as in `serde_saphyr`. More could overflow the stack.
const MAX_DEPTH: usize = 64;

#[derive(Debug, PartialEq)]
pub enum YamlNode {
    Scalar {
        text: String,
        /// The byte range of the value in the file, including its quotes.
        at: Range<usize>,
    },
    Map(Vec<YamlField>),
    List(Vec<YamlNode>),
    /// An alias, an empty value or a multi-line text. Petrel does not replace these.
    Other,
}

#[derive(Debug, PartialEq)]
pub struct YamlField {
    pub name: String,
    /// The line number of the field name, starting at 1.
    pub line: usize,
    pub at: usize,
    pub value: YamlNode,
}

type YamlEvents<'e, 'i> = &'e mut dyn Iterator<Item = Result<(Event<'i>, Span), ScanError>>;

impl YamlNode {
    /// Parses all documents of a YAML file.
    pub fn read(text: &str) -> Result<Vec<YamlNode>, ScanError> {
        let (mut events, mut documents) = (Parser::new_from_str(text), Vec::new());
        while let Some((document, _)) = next(&mut events, 0)? {
            documents.push(document);
        }
        Ok(documents)
    }

    /// Returns the value of a field. In a list, returns the item whose `name` has this value.
    pub fn get(&self, name: &str) -> Option<&YamlNode> {
        match self {
            YamlNode::Map(fields) => fields.iter().find(|field| field.name == name).map(|field| &field.value),
            YamlNode::List(items) => items.iter().find(|item| item.text("name") == Some(name)),
            YamlNode::Scalar { .. } | YamlNode::Other => None,
        }
    }

    pub fn at<'p>(&self, mut path: impl Iterator<Item = &'p str>) -> Option<&YamlNode> {
        path.try_fold(self, |node, name| node.get(name))
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        match self.get(name)? {
            YamlNode::Scalar { text, .. } => Some(text),
            _ => None,
        }
    }
}

/// Returns the next node with its position, or `None` at the end of a collection or of the file.
fn next(events: YamlEvents<'_, '_>, depth: usize) -> Result<Option<(YamlNode, Marker)>, ScanError> {
    while let Some(event) = events.next() {
        let (event, span) = event?;
        let node = match event {
            Event::Scalar { value: text, style, .. } => match (style, span.byte_range()) {
                (
                    ScalarStyle::Plain { .. }
                    | ScalarStyle::SingleQuoted { .. }
                    | ScalarStyle::DoubleQuoted { .. },
                    Some(at),
                ) if !at.is_empty() => YamlNode::Scalar { text: text.into_owned(), at },
                _ => YamlNode::Other,
            },
            Event::SequenceStart { .. } | Event::MappingStart { .. } if depth == MAX_DEPTH => {
                return Err(ScanError::new(
                    span.start,
                    format!("it is nested more than {MAX_DEPTH} levels deep"),
                ));
            }
            Event::SequenceStart { .. } => {
                let mut items = Vec::new();
                while let Some((item, _)) = next(events, depth + 1)? {
                    items.push(item);
                }
                YamlNode::List(items)
            }
            Event::MappingStart { .. } => {
                let mut fields = Vec::new();
                while let Some((name, begin)) = next(events, depth + 1)? {
                    let name = if let YamlNode::Scalar { text, .. } = name { text } else { String::new() };
                    let value = next(events, depth + 1)?.map_or(YamlNode::Other, |(value, _)| value);
                    let at = begin.byte_offset().unwrap_or_default();
                    fields.push(YamlField { name, line: begin.line(), at, value });
                }
                YamlNode::Map(fields)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } | Event::StreamEnd { .. } => {
                return Ok(None);
            }
            event if event.is_node() => YamlNode::Other,
            _ => continue,
        };
        return Ok(Some((node, span.start)));
    }
    Ok(None)
}

/// Whether these bytes of a file belong to a value that an alias repeats, so that an edit there
/// changes other fields too. An empty range stands for an insertion.
pub fn is_aliased(text: &str, bytes: &Range<usize>) -> bool {
    // The anchors of the open lists and maps, and the bytes from the first to the last scalar of each anchor.
    let (mut open, mut anchored) = (Vec::new(), HashMap::<usize, Range<usize>>::new());
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        match &event {
            Event::SequenceStart { .. } | Event::MappingStart { .. } => open.push(event.anchor_id()),
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                open.truncate(open.len().saturating_sub(1))
            }
            Event::Scalar { .. } => {
                let Some(at) = span.byte_range().filter(|at| !at.is_empty()) else { continue };
                for anchor in open.iter().copied().chain([event.anchor_id()]).flatten() {
                    anchored.entry(anchor).or_insert_with(|| at.clone()).end = at.end;
                }
            }
            _ => {
                let repeated = event.alias_id().and_then(|anchor| anchored.get(&anchor));
                if repeated.is_some_and(|value| bytes.start < value.end && value.start <= bytes.end) {
                    return true;
                }
            }
        }
    }
    false
}

/// Returns the size of a YAML text for [`crate::compute::run_cpu_bound`]. A text that may have
/// aliases counts as large, because each alias can add thousands of values.
pub fn expanded_size(text: &str) -> usize {
    if text.contains('*') { usize::MAX } else { text.len() }
}

/// Returns what is wrong with a file, such as "is not valid YAML". Quotes nothing from the file,
/// because it can contain secrets.
pub fn parse_problem(error: &serde_saphyr::Error) -> String {
    use serde_saphyr::Error::{AliasError, AliasReplayLimitExceeded, Budget};
    match (error.without_snippet(), error.location()) {
        (AliasError { error, .. }, _) => parse_problem(error),
        (AliasReplayLimitExceeded { .. } | Budget { .. }, _) => {
            "has too many values, aliases or levels of nesting".into()
        }
        (_, Some(at)) => format!("is not valid YAML in line {}, column {}", at.line(), at.column()),
        (_, None) => "is not valid YAML".into(),
    }
}

/// Checks the syntax of a file, and that no key occurs twice with a map or list as its value.
/// Only the last value would count, so a missing `---` would silently drop a whole object.
/// The error has the form of "is not valid YAML", and quotes nothing from the file.
pub fn check_syntax(text: &str) -> Result<(), String> {
    let documents = run_cpu_bound(text.len(), || YamlNode::read(text)).map_err(|error| {
        format!("is not valid YAML in line {}, column {}", error.marker().line(), error.marker().col() + 1)
    })?;
    match documents.iter().find_map(repeated_section) {
        Some([first, second]) => Err(format!(
            "has the same key twice, in lines {first} and {second}; merge them, or put --- between two objects"
        )),
        None => Ok(()),
    }
}

/// Returns the lines of two equal keys, of which the first has a map or a list as its value.
fn repeated_section(node: &YamlNode) -> Option<[usize; 2]> {
    match node {
        YamlNode::Map(fields) => {
            let mut sections = HashMap::new();
            fields.iter().find_map(|field| {
                if let Some(first) = sections.get(&field.name) {
                    return Some([*first, field.line]);
                }
                if matches!(field.value, YamlNode::Map(_) | YamlNode::List(_)) && field.name != "<<" {
                    sections.insert(&field.name, field.line);
                }
                repeated_section(&field.value)
            })
        }
        YamlNode::List(items) => items.iter().find_map(repeated_section),
        YamlNode::Scalar { .. } | YamlNode::Other => None,
    }
}

/// Returns a text as YAML, quoted like the value `old` that it replaces.
pub fn format_scalar_like(old: &str, new: &str) -> String {
    if old.starts_with('\'') {
        return format!("'{}'", new.replace('\'', "''"));
    }
    let is_word = new.starts_with(|c: char| c.is_ascii_alphanumeric())
        && new.ends_with(|c: char| c.is_ascii_alphanumeric())
        && new.chars().all(|c| c.is_ascii_alphanumeric() || "._-/:@".contains(c));
    // Quote texts that YAML would parse as another type, such as the image tag 1.10.
    let means_something_else = new.parse::<f64>().is_ok()
        || ["0x", "0o"].iter().any(|number| new.starts_with(number))
        || ["true", "false", "null", "yes", "no", "on", "off", "y", "n"]
            .contains(&new.to_ascii_lowercase().as_str());
    match is_word && !means_something_else && !old.starts_with('"') {
        true => new.to_string(),
        false => serde_json::Value::from(new).to_string(),
    }
}

/// Replaces `List` objects by their items.
/// Like kubectl, treats every object with the field `items` as a list.
pub fn without_lists(documents: Vec<Value>) -> Vec<Value> {
    let objects = |mut document: Value| match document.get_mut("items") {
        Some(Value::Array(items)) => without_lists(std::mem::take(items)),
        _ => vec![document],
    };
    documents.into_iter().flat_map(objects).collect()
}

//! Finds secrets by their name:
//! `PASSWORD=...`, `"token": "..."`, `--api-key ...`, `Authorization: Bearer ...`.

use super::code::regex;
use super::fields::contains_secrets;
use super::{
    HIDDEN_PREFIX, ends_in_secret, in_words, is_name_character, is_no_secret, is_secret_below,
    is_secret_field, is_secret_option, last_name,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use regex::Regex;
use std::{ops::Range, sync::LazyLock};

/// First words of messages that look like values: `failed to fetch token: connection refused`.
const PROSE: [&str; 52] = [
    "a",
    "an",
    "and",
    "authentication",
    "bad",
    "can",
    "cannot",
    "connection",
    "context",
    "could",
    "dial",
    "does",
    "error",
    "expired",
    "failed",
    "flag",
    "for",
    "forbidden",
    "from",
    "has",
    "illegal",
    "in",
    "invalid",
    "is",
    "it",
    "lookup",
    "malformed",
    "missing",
    "must",
    "not",
    "option",
    "or",
    "permission",
    "references",
    "refused",
    "required",
    "rpc",
    "secrets",
    "serviceaccounts",
    "that",
    "the",
    "timed",
    "timeout",
    "to",
    "unable",
    "unauthorized",
    "unexpected",
    "unknown",
    "was",
    "with",
    "wrong",
    "x509",
];

pub fn is_prose(value: &str) -> bool {
    let word = value.split([' ', ':', ',']).next().unwrap_or_default();
    PROSE.contains(&word.trim_end_matches('.'))
}

/// Maximum number of harmless values that can contain each other, as in `auth=auth=auth=`. A deeper
/// value counts as a secret, because reading all of them would take quadratic time.
const MAX_NESTED_VALUES: usize = 8;

/// Finds the values in `name=value` and `name: value` in one line.
/// `above` is the name of the field that contains the line.
pub fn assigned(line: &str, above: Option<&str>, found: &mut Vec<Range<usize>>) {
    let line = line.trim_end_matches(['\r', '\n']);
    let mut from = 0;
    // The ends of the harmless values that contain the current position.
    let mut harmless: Vec<usize> = Vec::new();
    // The parent field of each open brace: `passwords` in `{"passwords": {"ann": "abc"}}`.
    let mut names = vec![above];
    while let Some(next) = line[from..].find(['=', ':', '{', '}']) {
        let at = from + next;
        from = at + 1;
        let above = names.last().copied().flatten();
        match line.as_bytes()[at] {
            b'{' => {
                let name = last_name(line[..at].trim_end_matches([' ', '\t', ':', '=', '>']));
                names.push(if contains_secrets(above, name) { Some(name) } else { above });
            }
            b'}' => {
                names.pop();
            }
            _ => {
                let Some((value, is_secret)) = value_at(line, at, above) else { continue };
                harmless.retain(|end| *end > at);
                if is_secret || harmless.len() == MAX_NESTED_VALUES {
                    from = from.max(value.end);
                    found.push(value);
                } else {
                    harmless.push(value.end);
                }
            }
        }
    }
}

/// Returns the position of the value after a separator, and whether that value is a secret.
/// Returns `None` if the name before the separator does not mean a secret.
fn value_at(line: &str, separator: usize, above: Option<&str>) -> Option<(Range<usize>, bool)> {
    let is_colon = line.as_bytes()[separator] == b':' && !line[separator..].starts_with(":=");
    // Makefiles also assign with `?=` and `+=`.
    let before = &line[..separator];
    let before = before.strip_suffix(['?', '+']).filter(|_| !is_colon).unwrap_or(before);
    let before = before.trim_end_matches([' ', '\t']);
    // `user[password]=abc` assigns a value, but `[token-service]: ready` is a message.
    let index = ["]", "%5D", "%5d"].into_iter().find_map(|bracket| before.strip_suffix(bracket));
    let before = index.filter(|_| !is_colon).unwrap_or(before);
    let unquoted = before.trim_end_matches(['"', '\'', '\\']);
    let lead = unquoted.trim_end_matches(is_name_character);
    // Remove a leading `5B` from the name. It is the rest of `%5B`, an opening bracket in a URL.
    let name = unquoted[lead.len()..].trim_start_matches("5B");
    // A field below `passwords` is a password.
    let above = above.filter(|above| !is_secret_field(name) && is_secret_below(above, name));
    let name = above.unwrap_or(name);
    // Docker's configuration contains `"auth": "<user:password in base64>"`, and npm's `_auth=...`.
    let is_auth = name.trim_start_matches('_').eq_ignore_ascii_case("auth");
    // `Pwd` is a password in `Server=db;Uid=app;Pwd=abc`.
    // Elsewhere, `PWD` is the folder of a shell.
    let is_pwd = name.eq_ignore_ascii_case("pwd") && lead.ends_with(';');
    // The names `pass` and `session` are ambiguous: `pass=hunter2` is a secret, but a test's
    // `pass=12` and systemd's `session=c2` are not.
    let is_mixed = ["pass", "session"].iter().any(|short| name.eq_ignore_ascii_case(short));
    if !is_auth && !is_pwd && !is_mixed && above.is_none() && !is_secret_field(name) {
        return None;
    }
    let after = &line[separator + 1..];
    let after = if is_colon { after } else { after.trim_start_matches(['=', '>']) };
    if is_colon && !after.starts_with([' ', '\t', '"', '\'', '\\', '[']) {
        // Ignore colons that assign no value: in an image (`registry/token:2`), a path in code
        // (`token::Kind`), or a URL (`secret://db`).
        let is_other =
            lead.ends_with('/') || after.starts_with([':', '/']) || above.is_none() && !ends_in_secret(name);
        if is_other {
            return None;
        }
    }
    let words = in_words(name);
    let is_header = words.ends_with("authorization") || words.ends_with("cookie");
    let is_first = lead.chars().rev().all(|c| c.is_whitespace() || matches!(c, '+' | '-'));
    let around = lead.chars().last().filter(|c| matches!(c, '"' | '\'' | ';') && unquoted == before);
    let mut value = after.trim_start_matches([' ', '\t']);
    if let Some(literal) = after_type(value).filter(|_| is_colon) {
        value = literal;
    } else if around.is_none() && !(is_colon && is_first) {
        value = without_wrapper(value);
    }
    let closing = closing(value).filter(|closing| !is_mixed || *closing != "]");
    let mut start = line.len() - value.len() + closing.map_or(0, str::len);
    value = &line[start..];
    // Skip objects and hidden values. Searching for their end would make the total time quadratic.
    if value.starts_with('{') || value.starts_with(HIDDEN_PREFIX) {
        return Some((start..start, false));
    }
    if let Some(closing) = closing {
        value = until(value, closing);
    } else if let Some(around) = around {
        // A quote or semicolon ends the value:
        // `-H "X-Api-Key: abc"`, `Server=db;Password=a b;Port=1`.
        value = until(value, around.encode_utf8(&mut [0; 4]));
    } else if is_colon && is_first {
        // In YAML, the value is the rest of the line.
        value = plain(value, |_| false);
    } else if !is_header {
        value = plain(value, ends_word);
    }
    if is_header {
        let credentials = without_scheme(value);
        start += value.len() - credentials.len();
        value = credentials;
    }
    let is_number = words.ends_with("tokens") && value.bytes().all(|byte| byte.is_ascii_digit());
    let is_prose = is_colon && closing.is_none() && is_prose(value);
    let has = |kind: fn(&u8) -> bool| value.len() > 5 && value.as_bytes().iter().any(kind);
    let is_secret = !is_number
        && !is_prose
        && !is_no_secret(value)
        && (!is_auth || is_basic(value))
        && (!is_mixed || has(u8::is_ascii_digit) && has(u8::is_ascii_alphabetic));
    Some((start..start + value.len(), is_secret))
}

/// Returns a header's value without its authentication scheme, which stays visible.
fn without_scheme(value: &str) -> &str {
    let scheme = word(value);
    let credentials = value[scheme.len()..].trim_start_matches([' ', '\t']);
    let is_scheme = scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    if is_scheme && !credentials.is_empty() { credentials } else { value }
}

const MAX_WRAPPER_BYTES: usize = 128;

/// Matches the code that can precede a string literal, up to its opening quote (group 1). Examples
/// are `b'`, `r#"`, `Some(Secret("`, `String::from("` and `Password(value='`.
static WRAPPER: LazyLock<Regex> = LazyLock::new(|| {
    let name = r"(?:new )?[A-Z][A-Za-z]*(?:(?:::|\.)[a-z]+)?|\[\]byte";
    regex(&format!(r#"^(?:(?:{name})[(\[](?:value=)?)*(?:[bBfrRu]{{1,2}}#*|[@LN])?(\\*["'])"#))
});

/// Removes a prefix that matches [`WRAPPER`], so that the value begins with its opening quote.
/// Returns other values unchanged.
fn without_wrapper(value: &str) -> &str {
    // Without a limit, `token=A(value=A(value=...` could make the total time quadratic.
    let start = &value[..value.floor_char_boundary(MAX_WRAPPER_BYTES)];
    let quote = WRAPPER.captures(start).and_then(|found| found.get(1));
    &value[quote.map_or(0, |quote| quote.start())..]
}

/// Returns the string literal after a type, as in `password: string = "abc"`.
fn after_type(value: &str) -> Option<&str> {
    const TYPES: [&str; 8] =
        ["string", "String", "str", "&str", "&'static str", "bytes", "SecretStr", "Optional[str]"];
    let assigned = |name: &&str| value.strip_prefix(*name)?.trim_start_matches(['?', ' ']).strip_prefix('=');
    let literal = without_wrapper(TYPES.iter().find_map(assigned)?.trim_start());
    closing(literal).map(|_| literal)
}

/// Returns true if the value is `user:password` in base64.
/// The end of the value may be missing, as in a truncated log.
fn is_basic(value: &str) -> bool {
    let complete = value.get(..value.len() / 4 * 4).and_then(|value| STANDARD.decode(value).ok());
    complete.is_some_and(|text| text.contains(&b':') && !text.iter().any(u8::is_ascii_control))
}

/// Returns the text that ends a quoted value or list: `"`, `]`, or `\"` inside another quoted text.
pub fn closing(value: &str) -> Option<&str> {
    let quote = value.trim_start_matches('\\');
    match quote.chars().next() {
        Some('"' | '\'') => Some(&value[..value.len() - quote.len() + 1]),
        Some('[') => Some("]"),
        _ => None,
    }
}

/// Returns the text before an unescaped `closing`, or the whole text if there is none.
pub fn until<'a>(text: &'a str, closing: &str) -> &'a str {
    let mut ends = text.match_indices(closing).map(|(at, _)| at);
    &text[..ends.find(|at| !text[..*at].ends_with('\\')).unwrap_or(text.len())]
}

fn ends_word(c: char) -> bool {
    c.is_whitespace() || matches!(c, '"' | '\'' | '\\')
}

fn word(text: &str) -> &str {
    text.split(ends_word).next().unwrap_or_default()
}

/// Returns the unquoted value at the beginning of a text.
/// The value ends at `,`, `;` or `&` if another `name=value` follows.
fn plain(text: &str, ends: fn(char) -> bool) -> &str {
    let is_end = |(at, c): &(usize, char)| {
        if !matches!(c, ',' | ';' | '&') {
            return ends(*c);
        }
        let next = text[at + 1..].trim_start_matches([' ', '"', '\'']);
        let after = next.trim_start_matches(is_name_character);
        next.is_empty() || after.len() < next.len() && after.starts_with(['=', ':', '"', '\''])
    };
    let value = &text[..text.char_indices().find(is_end).map_or(text.len(), |(at, _)| at)];
    // A closing bracket belongs to the value only if the value also opens it, as in `$(NAME)`.
    let opened = ['(', '[', '{'].map(|open| value.contains(open));
    value.trim_end_matches(|c| match c {
        ')' => !opened[0],
        ']' => !opened[1],
        '}' => !opened[2],
        _ => matches!(c, ' ' | '.' | ',' | ';'),
    })
}

/// Finds the values of `--password value`, and of curl's `-u user:value`, in one line.
pub fn after_flags(line: &str, found: &mut Vec<Range<usize>>) {
    let mut done = 0;
    for (dash, _) in line.match_indices('-') {
        if dash < done || line[..dash].ends_with(|c: char| is_name_character(c) || c == '/') {
            continue;
        }
        let after = line[dash..].trim_start_matches(is_name_character);
        let name = &line[dash..line.len() - after.len()];
        let value = after.trim_start_matches([' ', '\t', '"', '\'', ',']);
        // The value must be the next word: `--token abc` or `"--token", "abc"`.
        if !after.starts_with([' ', '\t', '"', '\'']) || value.starts_with('-') {
            continue;
        }
        let start = line.len() - value.len();
        let quote = ["\"", "'"].into_iter().find(|quote| line[..start].ends_with(quote));
        let value = quote.map_or_else(|| plain(value, ends_word), |quote| until(value, quote));
        let is_prose = quote.is_none() && is_prose(value);
        // A single dash can also mark a line of a diff, or continue a name: `$(APP)-token`.
        let is_option = name.starts_with("--") || line[..dash].ends_with([' ', '\t', '"', '\'']);
        if matches!(name, "-u" | "--user") {
            // In `--user 1000:1000`, the second number is a group id, not a password.
            let is_password =
                |text: &&str| !text.bytes().all(|byte| byte.is_ascii_digit()) && !is_no_secret(text);
            let password = value.split_once(':').map(|(_, password)| password).filter(is_password);
            found.extend(password.map(|text| start + value.len() - text.len()..start + value.len()));
        } else if is_option && is_secret_option(name) && !is_no_secret(value) && !is_prose {
            found.push(start..start + value.len());
            done = start + value.len();
        }
    }
}

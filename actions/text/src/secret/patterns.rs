//! The table of patterns for secrets in text. `corpus.txt` is its test.
//! The run time is linear in the length of the text.

use super::{is_no_secret, is_secret_field, merged};
use crate::mask::secret_by_structure;
use regex::bytes::{Captures, Regex};
use serde_json::Value;
use std::collections::HashSet;
use std::{ops::Range, sync::LazyLock};

/// In a pattern, `NAME` stands for a name that [`is_secret_field`] then checks.
const NAME: &str =
    r"(?P<name>[\w.-]*(?i:pass|pw|secret|token|key|cred|auth|cookie|jwt|sig|pin|otp|cv[cv]|srf|sess)[\w.-]*)";

/// A text in quotes, which a logger may have escaped. The closing quote can be missing.
const QUOTED: &str = r#""((?:[^"\\\n]|\\.)*)|\\+"((?:[^"\\\n]|\\[^"\\\n])*)|'([^'\n]*)"#;

/// A longer value is not searched for further names, so that the time stays linear.
const MAX_READ_TWICE: usize = 64;

/// Where the secret of a pattern is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Secret {
    /// The pattern's group.
    Inside,
    /// The next word, or the text in quotes.
    NextWord,
    /// Like `NextWord`, except in a sentence such as `no token: connection refused`.
    NextWordUnlessProse,
    /// The rest of the line, or the text in quotes.
    RestOfLine,
}
use Secret::{Inside, NextWord, NextWordUnlessProse, RestOfLine};

const PATTERNS: [(&str, Secret); 19] = [
    // Named values: assignments, JSON, YAML and headers, Go, XML, options, environment variables.
    (r#"NAME\\*["']?\]?(?:[ \t]*=>[ \t]*|[ \t]+:?=[ \t]*|=)"#, NextWord),
    (r#"NAME\\*["']:[ \t]*"#, NextWord),
    (r"NAME:[ \t]+", NextWordUnlessProse),
    (r"(?m)^[ \t+-]*NAME:[ \t]+(?:[|>][+-]?\n[ \t]+)?", RestOfLine),
    (r"[ {\[](?P<name>[A-Z][A-Za-z]*):\[?\b", NextWord),
    (r"<NAME>([^<\n]+)</", Inside),
    (r#"(?:^|[\s"'\[])--?NAME(?:[ \t]+|["'],[ \t]*)"#, NextWord),
    (r#"[Nn]ame\\*["']?:[ \t]*\\*["']?NAME\\*["']?(?:[\s,]|\\+n)+\\*["']?[Vv]alue\\*["']?:[ \t]*"#, NextWord),
    // Connection strings and URLs.
    (r#"(?i);[ \t]*(?:password|pwd)=([^;"'\n]+)"#, Inside),
    (r#"://[^\s:/@"'\[]*:(?:([^\s/"']+)|([^\s/"'0-9][^\s"'@]*))@|://([\w-]{20,})@"#, Inside),
    (r#"\w:([^\s:/@"']+)@(?:tcp|unix)\("#, Inside),
    (
        r"(?:hooks\.slack\.com/[a-z]+/|discord(?:app)?\.com/api/webhooks/|api\.telegram\.org/bot)([\w:/-]{16,})",
        Inside,
    ),
    // The clients of databases, and curl.
    (
        r#"(?i)\b(?:password|identified by)[ \t]+'([^'\n]+)|\b(?:requirepass|masterauth)[ \t]+"?([^\s"]+)"#,
        Inside,
    ),
    (r#"\b(?:mysql|mariadb)[a-z-]*(?: [^\s;|&]+)*? -p['"]?([^\s"']+)"#, Inside),
    (r#"\b(?:redis|valkey)-cli(?: [^\s;|&]+)*? -a ['"]?([^\s"']+)"#, Inside),
    (r#"\bcurl(?: [^\s;|&]+)*? (?:-u|--user) ['"]?[^\s:]+:([^\s"']+)"#, Inside),
    // Tokens: in headers, and those of AWS, Google, GitHub, GitLab, Slack, Stripe, Vault, OpenAI,
    // Anthropic and Petrel, JSON Web Tokens, and private keys in base64.
    (r"\b[Bb]earer[ \t]+([\w.~+/=-]{16,})", Inside),
    (
        r"(?x) (?:\b|\\[nt]) ((?: A[KS]IA[A-Z0-9]{16} | AIza[\w-]{20} | ya29\.[\w-]{20} | gh[oprsu]_\w{16} | github_pat_\w{16}
            | glpat-[\w-]{16} | xox[a-z]-[\w-]{10} | xapp-\d-[\w-]{10} | [rs]k_(?:live|test)_\w{10} | hv[bs]\.[\w-]{16}
            | sk-(?:ant-|proj-|[A-Za-z0-9]{20}) | petrel_[0-9a-f]{16} | eyJ[\w-]{14}
            | LS0tLS1CRUdJTiB(?:QUklWQVRF|SU0EgUFJJVkFU|FQyB|PUEVOU1NI) ) (?:[\w+/=-]|\.\w)* )",
        Inside,
    ),
    // Private keys.
    (r"-----BEGIN [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----((?s:.*?))(?:-----END|\z)", Inside),
];

/// Compiles a pattern for bytes, which needs little memory. All delimiters are ASCII, so no match
/// ends inside a character.
fn compile(pattern: &str) -> Regex {
    Regex::new(&format!("(?-u){}", pattern.replace("NAME", NAME))).expect("a valid pattern")
}

static COMPILED: LazyLock<[(Regex, Secret); PATTERNS.len()]> =
    LazyLock::new(|| PATTERNS.map(|(pattern, secret)| (compile(pattern), secret)));
static WORD: LazyLock<Regex> = LazyLock::new(|| {
    compile(&format!(
        r#"^(?:{QUOTED}|(?:(?:Bearer|Basic|Token) +)?([^\s"'&;,\\](?:[^\s"'&;\\]|\\[^n"\s\\])*))"#
    ))
});
static LINE: LazyLock<Regex> =
    LazyLock::new(|| compile(&format!(r"^(?:{QUOTED}|(?:(?:Bearer|Basic|Token) +)?([^\r\n]+))")));
static JSON_STRING: LazyLock<Regex> = LazyLock::new(|| compile(r#""(?:[^"\\]|\\.)*""#));

/// Returns the positions of all secrets, in order and without overlaps.
pub fn find(text: &str) -> Vec<Range<usize>> {
    let mut found = in_manifest(text);
    // Most texts have no match, and `is_match` needs no memory for groups.
    for (pattern, kind) in COMPILED.iter().filter(|(pattern, _)| pattern.is_match(text.as_bytes())) {
        let mut from = 0;
        while let Some(lead) = pattern.captures_at(text.as_bytes(), from) {
            let end = lead.get(0).map_or(text.len(), |whole| whole.end());
            // Go on after the name, because its value can be the name of another secret.
            from = lead.name("name").map_or(end, |name| name.end());
            let name = lead.name("name").map(|name| text[name.range()].trim_start_matches('-'));
            if name.is_some_and(|name| !is_secret_field(name)) {
                continue;
            }
            let value = match kind {
                Inside => last_group(&lead, 0),
                NextWord | NextWordUnlessProse => after(&WORD, text, end),
                RestOfLine => after(&LINE, text, end),
            };
            let Some(value) = value else { continue };
            let is_quoted = *kind == Inside || text[..value.start].ends_with(['"', '\'']);
            if value.len() > MAX_READ_TWICE {
                from = from.max(value.end);
            }
            let secret = match name.filter(|_| !is_quoted) {
                Some(name) => unquoted(text, name, value.clone(), *kind),
                None => Some(value.clone()),
            };
            found.extend(secret.filter(|_| !is_no_secret(&text[value])));
        }
    }
    merged(found)
}

fn after(pattern: &Regex, text: &str, start: usize) -> Option<Range<usize>> {
    last_group(&pattern.captures(&text.as_bytes()[start..])?, start)
}

fn last_group(groups: &Captures<'_>, offset: usize) -> Option<Range<usize>> {
    groups.iter().skip(1).flatten().last().map(|group| offset + group.start()..offset + group.end())
}

/// Returns an unquoted value without the punctuation after it, or `None` if it is no secret.
fn unquoted(text: &str, name: &str, value: Range<usize>, kind: Secret) -> Option<Range<usize>> {
    let is_word = |word: &str| word.bytes().all(|byte| byte.is_ascii_lowercase());
    let (whole, rest) = (&text[value.clone()], &text[value.end..]);
    let secret = whole.trim_end_matches([',', ')', ']', '}', ' ']);
    let is_prose = kind == NextWordUnlessProse && is_word(name) && is_word(whole) && rest.starts_with(' ');
    let is_count =
        name.ends_with('s') && !name.to_lowercase().ends_with("pass") && secret.parse::<u32>().is_ok();
    let is_option = secret.starts_with("--") || secret.starts_with('-') && secret.len() <= 5;
    let is_syntax = !secret.contains(char::is_alphanumeric) || is_option;
    let is_secret = !(is_prose || is_count || is_syntax || is_no_secret(secret));
    is_secret.then(|| value.start..value.start + secret.len())
}

/// Finds the values that the structure of a JSON text makes secret, such as the data of a Secret in
/// the annotation `last-applied-configuration`.
fn in_manifest(text: &str) -> Vec<Range<usize>> {
    let parsed = text.trim_start().starts_with(['{', '[']).then(|| serde_json::from_str::<Value>(text));
    let Some(Ok(json)) = parsed else { return Vec::new() };
    let (mut secrets, mut rest) = (HashSet::new(), vec![(&json, false)]);
    while let Some((value, is_secret)) = rest.pop() {
        match value {
            Value::String(text) if is_secret && !is_no_secret(text) => drop(secrets.insert(text.as_str())),
            Value::Array(items) => rest.extend(items.iter().map(|item| (item, is_secret))),
            Value::Object(fields) => {
                let names = Vec::from_iter(secret_by_structure(fields));
                rest.extend(
                    fields.iter().map(|(name, field)| (field, is_secret || names.contains(&name.as_str()))),
                );
            }
            _ => {}
        }
    }
    if secrets.is_empty() {
        return Vec::new();
    }
    let strings = JSON_STRING.find_iter(text.as_bytes()).filter(|string| {
        serde_json::from_slice::<String>(string.as_bytes())
            .is_ok_and(|string| secrets.contains(string.as_str()))
    });
    strings.map(|string| string.start() + 1..string.end() - 1).collect()
}

#[cfg(test)]
mod tests {
    use crate::secret::{HIDDEN, growth::assert_linear, hide, hide_typed};
    use proptest::prelude::*;

    /// Returns each example of the corpus, and what Petrel shows of it.
    fn corpus() -> impl Iterator<Item = (String, String)> {
        let lines =
            include_str!("corpus.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.map(|line| line.replace('¶', "\n")).map(|line| {
            let parts = line.split(['«', '»']).enumerate();
            (
                line.replace(['«', '»'], ""),
                parts.map(|(at, part)| if at % 2 == 1 { HIDDEN } else { part }).collect(),
            )
        })
    }

    #[test]
    fn exactly_the_secrets_of_the_corpus_are_hidden() {
        let is_wrong = |(text, shown): &(String, String)| hide(text) != *shown || hide(shown) != *shown;
        let wrong =
            Vec::from_iter(corpus().filter(is_wrong).map(|(text, shown)| (hide(&text), hide(&shown), text)));
        assert!(wrong.is_empty(), "{wrong:#?}");
    }

    #[test]
    fn repeated_beginnings_of_secrets_take_linear_time() {
        for part in [
            "token=\"",
            "keyx=",
            "token: the ",
            "--token ",
            "a://b:x/",
            "mysql ",
            "curl -u a",
            "<token>x",
            "a",
        ] {
            assert_linear(part, 800, |bytes| hide(&part.repeat(bytes / part.len())));
        }
    }

    proptest! {
        #[test]
        fn any_text_can_be_searched(text in "([-=:@'\"\\[\\]{}\\\\ /,]|token|--set|://|\\PC){0,60}") {
            hide(&text);
            hide_typed(&text);
        }
    }
}

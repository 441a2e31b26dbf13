//! Reads and checks the tokens of people, API clients and AI agents.

use super::{secret::Sources, value::TOKEN_CHARS};
use secrecy::{ExposeSecret, SecretString};
use std::path::PathBuf;

/// Reads the token of one entry, such as `[[api.token]] ci`, from a file or a variable.
pub(super) fn read_token(
    entry: &str,
    file: Option<PathBuf>,
    variable: Option<String>,
    from: Sources<'_>,
) -> Result<SecretString, String> {
    let token = from
        .secret(entry, "token", file, variable)
        .map_err(|why| format!("{why}; create a token with `openssl rand -hex 16`"))?
        .ok_or_else(|| format!("{entry} needs token_file or token_env"))?;
    let text = token.expose_secret();
    if text.len() < TOKEN_CHARS || !text.bytes().all(|b| b.is_ascii_graphic()) {
        return Err(format!(
            "{entry}: the token must be at least {TOKEN_CHARS} printable ASCII characters without \
             spaces; create one with `openssl rand -hex 16`"
        ));
    }
    Ok(token)
}

/// The name and the token of each entry of a table.
type NamedTokens<'a> = Vec<(&'a str, &'a str)>;

/// Fails if two entries of one table have the same token, or if an agent shares its token.
pub(super) fn check_shared_tokens<'a>(
    people: NamedTokens<'a>,
    api: NamedTokens<'a>,
    agents: NamedTokens<'a>,
) -> Result<(), String> {
    for (table, entries) in [("console.person", &people), ("api.token", &api), ("agent", &agents)] {
        for (nth, (name, token)) in entries.iter().enumerate() {
            if let Some((other, _)) = entries[..nth].iter().find(|(_, known)| known == token) {
                return Err(format!(
                    "[[{table}]] {name} and {other} have the same token; create another with `openssl rand -hex 16`"
                ));
            }
        }
    }
    for (name, token) in people.iter().chain(&api) {
        if agents.iter().any(|(_, own)| own == token) {
            return Err(format!(
                "an [[agent]] has the token of {name}, so it could approve requests; give the agent its own token"
            ));
        }
    }
    Ok(())
}

//! Output of the subcommands.

use anyhow::Result;
use std::io::Write;

/// The exit code that shells report for a program that SIGPIPE has ended.
const CLOSED_PIPE: i32 = 141;

/// Formats an error with its causes, without causes that an outer error already contains.
pub fn explain(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if text.is_empty() {
            text = cause;
        } else if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Prints to standard output. Exits without a message if the pipe is closed, as with `| head`.
pub fn print(text: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(CLOSED_PIPE),
        other => Ok(other?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_says_each_cause_once() {
        let refused = std::io::Error::other("connection refused");
        let error = anyhow::Error::new(refused).context("connect: connection refused").context("migrate");
        assert_eq!(explain(&error), "migrate: connect: connection refused");
    }
}

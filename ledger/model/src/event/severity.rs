//! Severity from 1 to 5.

use serde::{Deserialize, Serialize};
use std::fmt;

/// 1 information, 2 notice, 3 warning, 4 error, 5 critical.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub struct Severity(u8);

impl Severity {
    pub const INFORMATION: Severity = Severity(1);
    /// The severity of warnings, and of events that report none.
    pub const WARNING: Severity = Severity(3);
    pub const CRITICAL: Severity = Severity(5);

    pub fn new(severity: u8) -> Option<Severity> {
        (1..=5).contains(&severity).then_some(Severity(severity))
    }

    /// Parses the words of common tools, such as `critical`, `warn`, `4`, `P1` or `SEV-0`. Ignores
    /// an explanation after the first word, as in `P2 - High`.
    pub fn from_word(word: &str) -> Option<Severity> {
        let text = word.trim().to_ascii_lowercase();
        if let Ok(number) = text.parse::<u8>() {
            return Severity::new(number);
        }
        let mut words = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        let first = words.next()?;
        let word = first.trim_end_matches(|c: char| c.is_ascii_digit());
        if ["p", "prio", "priority", "s", "sev", "severity"].contains(&word) {
            let rank: u8 = if word == first { words.next()? } else { &first[word.len()..] }.parse().ok()?;
            // These scales begin with their highest severity, at 0 or at 1.
            return Severity::new(6_u8.checked_sub(rank.max(1))?);
        }
        Some(Severity(match first {
            "critical" | "crit" | "emergency" | "emerg" | "fatal" | "panic" | "page" | "disaster"
            | "alert" | "urgent" | "blocker" | "highest" => 5,
            "error" | "err" | "high" | "major" | "severe" => 4,
            "warning" | "warn" | "medium" | "moderate" | "average" | "ticket" => 3,
            "notice" | "minor" | "low" => 2,
            "info" | "information" | "informational" | "none" | "debug" | "ok" | "lowest" | "trivial" => 1,
            _ => return None,
        }))
    }

    /// Returns the name that people see, such as `critical`.
    pub fn word(self) -> &'static str {
        ["info", "notice", "warning", "error", "critical"][usize::from(self.0 - 1)]
    }

    pub fn number(self) -> u8 {
        self.0
    }
}

impl TryFrom<u8> for Severity {
    type Error = String;

    fn try_from(number: u8) -> Result<Severity, String> {
        Severity::new(number).ok_or_else(|| format!("severity must be 1 to 5, not {number}"))
    }
}

impl From<Severity> for u8 {
    fn from(severity: Severity) -> u8 {
        severity.0
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn severities_of_other_tools_are_understood() {
        for (word, number) in [
            ("critical", 5),
            ("PAGE", 5),
            ("error", 4),
            (" Warning ", 3),
            ("low", 2),
            ("info", 1),
            ("4", 4),
            ("P1", 5),
            ("p5", 1),
            ("sev-2", 4),
            ("SEV1", 5),
            ("P0", 5),
            ("Sev0", 5),
            ("SEV-0", 5),
            ("sev_2", 4),
            ("Severity 3", 3),
            ("S1", 5),
            ("priority-4", 2),
            ("P2 - High", 4),
            ("critical-page", 5),
            ("emerg", 5),
            ("Severe", 4),
            ("trivial", 1),
        ] {
            assert_eq!(Severity::from_word(word).map(Severity::number), Some(number), "{word}");
        }
        for word in ["", "0", "6", "p9", "purple", "-1", "p", "p1x", "non-critical"] {
            assert_eq!(Severity::from_word(word), None, "{word}");
        }
    }
}

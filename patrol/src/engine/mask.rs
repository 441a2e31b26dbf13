//! Masks personal data: e-mail addresses, card numbers and bank account numbers.

use regex::{Regex, RegexBuilder};
use std::{borrow::Cow, sync::LazyLock};

static PERSONAL: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x-u)
        (?<email> [A-Za-z0-9._%+-]+ @ [A-Za-z0-9-]+ (?: \.[A-Za-z0-9-]+ )* \.[A-Za-z]{2,24} \b )
        | (?<account> \b [A-Z]{2}[0-9]{2} (?: \x20? [A-Z0-9]{4} ){2,7} (?: \x20? [A-Z0-9]{1,3} )? \b )
        | (?<card> \b [3-6] (?: [\x20-]? [0-9] ){12,18} \b )";
    // Disable the regex's DFA, which would need megabytes. Speed matters little, because only
    // findings and patterns are masked.
    let regex = RegexBuilder::new(pattern).dfa_size_limit(0).build();
    regex.unwrap_or_else(|error| unreachable!("{error}"))
});

pub fn personal(text: &str) -> Cow<'_, str> {
    PERSONAL.replace_all(text, |found: &regex::Captures<'_>| {
        let text = found.get(0).map_or("", |found| found.as_str());
        if found.name("email").is_some() {
            "(email)".to_string()
        } else if found.name("account").is_some() && is_account(text) {
            "(account)".into()
        } else if found.name("card").is_some() && is_card(text) {
            "(card)".into()
        } else {
            text.into()
        }
    })
}

/// Verifies the check digit of a card number (Luhn algorithm).
fn is_card(text: &str) -> bool {
    let digits = text.chars().rev().filter_map(|c| c.to_digit(10)).enumerate();
    let sum: u32 =
        digits.map(|(at, digit)| if at % 2 == 1 { digit * 2 / 10 + digit * 2 % 10 } else { digit }).sum();
    sum.is_multiple_of(10)
}

/// Verifies the check digits of an IBAN.
fn is_account(text: &str) -> bool {
    let text: Vec<char> = text.chars().filter(|c| *c != ' ').collect();
    let rest = text[4..].iter().chain(&text[..4]).filter_map(|c| c.to_digit(36));
    rest.fold(0, |rest, digit| (rest * if digit > 9 { 100 } else { 10 } + digit) % 97) == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_personal_data_is_hidden() {
        for (text, shown) in [
            ("mail to ann.lee+x@shop.example.org failed", "mail to (email) failed"),
            ("card 4111 1111 1111 1111 declined", "card (card) declined"),
            ("paid to DE89 3704 0044 0532 0130 00.", "paid to (account)."),
        ] {
            assert_eq!(personal(text), shown);
        }
        for text in
            ["order 4111111111111112", "at 1769860800000", "user@host", "AB12 CDEF GHIJ", "10.0.0.1:8080"]
        {
            assert_eq!(personal(text), text);
        }
    }
}

//! Reads names and numbers out of the texts of Kubernetes.

/// Returns the text after the first `start`, up to the next `end` or to its own end.
pub(crate) fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    text.split_once(start)?.1.split(end).next()
}

/// Like [`between`], but only for a name.
pub(crate) fn name_between(text: &str, start: &str, end: &str) -> Option<String> {
    between(text, start, end).filter(|name| is_name(name)).map(String::from)
}

/// Whether a text can be the name of an object, a key or a resource, and so is no free text (G12).
pub(crate) fn is_name(text: &str) -> bool {
    (1..=253).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._/:".contains(c))
}

pub(crate) fn has_any(text: &str, phrases: &[&str]) -> bool {
    phrases.iter().any(|phrase| text.contains(phrase))
}

/// Whether `word` stands in `text`, and is no part of a longer name or number.
pub(crate) fn has_word(text: &str, word: &str) -> bool {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    text.match_indices(word)
        .any(|(at, _)| !text[..at].ends_with(is_in_name) && !text[at + word.len()..].starts_with(is_in_name))
}

/// Reads a quantity such as `500m` or `2Gi`.
pub(crate) fn quantity(text: &str) -> Option<f64> {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let factor = match &text[number.len()..] {
        "" => 1.0,
        "n" => 1e-9,
        "u" => 1e-6,
        "m" => 1e-3,
        suffix => {
            let (letter, base) =
                suffix.strip_suffix('i').map_or((suffix, 1000_f64), |letter| (letter, 1024.0));
            let power =
                ["K", "M", "G", "T", "P", "E"].iter().position(|one| one.eq_ignore_ascii_case(letter))?;
            base.powi(power as i32 + 1)
        }
    };
    Some(number.parse::<f64>().ok()? * factor).filter(|value| value.is_finite())
}

/// Returns the name of an image without credentials, and without free text.
pub(crate) fn image_name(image: &str) -> String {
    let after_login =
        image.split_once('@').filter(|(_, rest)| rest.contains('/')).map_or(image, |(_, rest)| rest);
    if after_login.split('@').all(is_name) { after_login.into() } else { "with an invalid name".into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_have_decimal_and_binary_suffixes() {
        let read = ["2", "500m", "1k", "2Mi", "1e3", "x", "1Zi"].map(quantity);
        assert_eq!(read, [Some(2.0), Some(0.5), Some(1e3), Some(2_097_152.0), Some(1e3), None, None]);
    }

    #[test]
    fn the_name_of_an_image_has_no_password_and_no_free_text() {
        assert_eq!(image_name("me:secret@registry.example/app:1"), "registry.example/app:1");
        assert_eq!(image_name("app@sha256:12ab"), "app@sha256:12ab");
        assert_eq!(image_name("<!channel> app"), "with an invalid name");
    }
}

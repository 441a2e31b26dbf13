//! Parses names of objects as people type them, such as `deploy/checkout`.

use crate::argument::ArgumentError;
use text::shorten::excerpt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KindAndName {
    pub kind: String,
    pub name: String,
}

impl KindAndName {
    /// Checks the name, because it becomes part of a URL path.
    pub fn new(kind: &str, name: &str) -> Result<KindAndName, ArgumentError> {
        if !crate::is_dns_subdomain(name) {
            let why =
                format!("'{}' is not a valid name for a {kind}: use a-z, 0-9, '-' and '.'", excerpt(name));
            return Err(ArgumentError::at(name, why));
        }
        Ok(KindAndName { kind: kind.to_string(), name: name.to_string() })
    }
}

/// Parses a target such as `deploy/checkout`, `sts/db` or `pod/x`.
/// The error names the wrong word and suggests a correct one.
pub fn parse_target(text: &str) -> Result<KindAndName, ArgumentError> {
    let (kind, name) = split_target(text)?;
    KindAndName::new(kind, name)
}

/// Splits a target such as `deploy/checkout` into kind and name. Does not check the name.
pub fn split_target(text: &str) -> Result<(&'static str, &str), ArgumentError> {
    let Some((word, name)) = text.split_once('/') else {
        let why = match crate::by_word(text) {
            Some(_) => format!("'{0}' needs a name: {0}/<name>", excerpt(text)),
            None => format!(
                "'{}' needs its kind: deploy/{}",
                excerpt(text),
                if crate::is_dns_subdomain(text) { text } else { "<name>" }
            ),
        };
        return Err(ArgumentError::at(text, why));
    };
    let Some(kind) = crate::by_word(word) else {
        let suggestion = crate::nearest(word);
        let hint = if suggestion.is_some() { "" } else { "; use deploy, sts, ds, pod, job or cj" };
        let why = format!("'{}' is not a known kind{hint}", excerpt(word));
        return Err(ArgumentError { suggestion, ..ArgumentError::at(word, why) });
    };
    Ok((kind.name(), name))
}

/// Fails if a kind is not in the list of accepted kinds.
/// `refusal` completes the error text: "a DaemonSet has no replicas".
pub fn accept(kind: &str, accepted: &[&str], refusal: &str) -> Result<(), String> {
    if accepted.contains(&kind) {
        return Ok(());
    }
    let article = if kind.starts_with(['A', 'E', 'I', 'O', 'U']) { "an" } else { "a" };
    let kinds: Vec<String> = accepted.iter().map(|kind| format!("{kind}s")).collect();
    Err(format!("{article} {kind} {refusal}; this works on {}", listed(&kinds, " and ")))
}

/// Joins items to a text such as `Deployment, StatefulSet or DaemonSet`.
pub fn listed<T: AsRef<str>>(items: &[T], joint: &str) -> String {
    let mut list = String::new();
    for (index, item) in items.iter().enumerate() {
        list.push_str(match index {
            0 => "",
            last if last + 1 == items.len() => joint,
            _ => ", ",
        });
        list.push_str(item.as_ref());
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_consists_of_any_name_of_a_kind_and_a_name() {
        for (typed, kind) in [
            ("deploy/checkout", "Deployment"),
            ("deployment/checkout", "Deployment"),
            ("Deployments/checkout", "Deployment"),
            ("sts/checkout", "StatefulSet"),
            ("ds/checkout", "DaemonSet"),
            ("pod/checkout", "Pod"),
            ("po/checkout", "Pod"),
            ("job/checkout", "Job"),
            ("cj/checkout", "CronJob"),
        ] {
            assert_eq!(
                parse_target(typed),
                Ok(KindAndName { kind: kind.into(), name: "checkout".into() }),
                "{typed}"
            );
        }
    }

    #[test]
    fn the_error_for_an_invalid_target_names_the_wrong_word() {
        let found = parse_target("deplyo/checkout").unwrap_err();
        assert_eq!((found.word.as_deref(), found.suggestion.as_deref()), (Some("deplyo"), Some("deploy")));
        assert_eq!(found.to_string(), "'deplyo' is not a known kind; did you mean 'deploy'?");
        let found = parse_target("zebra/x").unwrap_err();
        assert_eq!(found.to_string(), "'zebra' is not a known kind; use deploy, sts, ds, pod, job or cj");
        assert_eq!(
            parse_target("checkout").unwrap_err().message,
            "'checkout' needs its kind: deploy/checkout"
        );
        assert_eq!(parse_target("deploy").unwrap_err().message, "'deploy' needs a name: deploy/<name>");
        let found = parse_target("deploy/Check_out").unwrap_err();
        assert_eq!(
            found.message,
            "'Check_out' is not a valid name for a Deployment: use a-z, 0-9, '-' and '.'"
        );
        assert!(parse_target("deploy/../secrets").is_err());
    }

    #[test]
    fn the_error_for_an_unsupported_kind_lists_the_supported_ones() {
        let found = accept("DaemonSet", &["Deployment", "StatefulSet"], "has no replicas").unwrap_err();
        assert_eq!(found, "a DaemonSet has no replicas; this works on Deployments and StatefulSets");
        let found = accept("StatefulSet", &["Deployment"], "cannot be paused").unwrap_err();
        assert_eq!(found, "a StatefulSet cannot be paused; this works on Deployments");
        assert!(accept("Pod", &["Pod"], "").is_ok());
    }
}

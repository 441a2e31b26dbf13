//! Collects all secrets that Petrel knows for an object (G12). Every diff and view of the object
//! hides their copies, by [`cluster::objects::compare`] or [`cluster::objects::masked_view`].

use cluster::Cluster;
use cluster::objects::configured;
use helm::{ChartSecretReader, ChartSecrets};
use model::{MIN_COPY_BYTES, MarkedTexts, TEXT_FIELDS};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use text::compute::run_cpu_bound;
use text::mask::{Secrets, free_texts, masked};
use text::secret::hide;

/// Returns the secrets for some versions of an object. The first version names the Helm release.
pub async fn read(cluster: &Cluster, versions: &[&Value]) -> Secrets {
    let chart = ChartSecretReader::new(cluster).read(versions.first().unwrap_or(&&Value::Null)).await;
    known(&chart, versions)
}

/// Returns the secrets of the chart, and those that the versions themselves name. If the release is
/// unreadable, each word that looks like a password counts as one.
///
/// Pass no version with texts of a requester, who could otherwise hide them from approvers.
pub fn known(chart: &ChartSecrets, versions: &[&Value]) -> Secrets {
    run_cpu_bound(versions.iter().map(|one| text::json::length(one)).sum(), || {
        let versions: Value = versions.iter().map(|one| configured(one)).collect();
        let searched = if chart.is_incomplete { masked(&versions) } else { Value::Null };
        let of_chart = json!({"passwords": (&chart.known, possible_passwords(&searched, false))});
        Secrets::of([&of_chart, &versions])
    })
}

/// Marks the texts of an object in which the usual masking would leave the copy of a secret.
pub(crate) fn texts_with_copies(object: &Value, secrets: &Secrets) -> MarkedTexts {
    run_cpu_bound(text::json::length(object), || {
        let mut visible = BTreeSet::new();
        free_texts(&mut masked(object), &mut |text| {
            visible.extend(secrets.are_in(text).then(|| text.clone()))
        });
        let mut marked = MarkedTexts::default();
        free_texts(&mut object.clone(), &mut |text| {
            let is_visible = |text: &String| visible.contains(text);
            if secrets.are_in(text)
                && (is_visible(text) || is_visible(&hide(text)) || secrets.are_cut_in(text))
            {
                marked.mark(text);
            }
        });
        marked
    })
}

/// Searches variables, arguments and data. Skips annotations, where charts write their checksums.
fn possible_passwords(value: &Value, is_text: bool) -> Vec<&str> {
    let is_separator = |one: char| !one.is_ascii_alphanumeric() && !"!#$%*+^~".contains(one);
    match value {
        Value::String(text) if is_text => {
            text.split(is_separator).filter(|word| looks_like_password(word)).collect()
        }
        Value::Array(items) => items.iter().flat_map(|item| possible_passwords(item, is_text)).collect(),
        Value::Object(fields) => fields
            .iter()
            .filter(|(name, _)| is_text || *name != "annotations")
            .flat_map(|(name, field)| {
                possible_passwords(field, is_text || TEXT_FIELDS.contains(&name.as_str()))
            })
            .collect(),
        _ => Vec::new(),
    }
}

/// Whether a word has digits and changes the kind of its characters twice, or changes it as often as
/// random letters do. A name with a number, such as `orders2026`, has one change.
fn looks_like_password(word: &str) -> bool {
    let kind = |byte: &u8| (byte.is_ascii_lowercase(), byte.is_ascii_uppercase(), byte.is_ascii_digit());
    let changes = word.as_bytes().array_windows().filter(|[a, b]| kind(a) != kind(b)).count();
    let is_mixed = changes >= 2 && word.contains(|one: char| one.is_ascii_digit());
    word.len() >= MIN_COPY_BYTES && !is_amount(word) && (is_mixed || changes * 5 >= word.len() * 2)
}

/// Whether a word is a number with a unit, such as `1024Mi`, `30000ms` or Java's `Xmx512m`.
fn is_amount(word: &str) -> bool {
    let amount = ["Xmx", "Xms", "Xss"].iter().find_map(|option| word.strip_prefix(option)).unwrap_or(word);
    let unit = amount.trim_start_matches(|one: char| one.is_ascii_digit());
    unit.len() <= 3.min(amount.len().saturating_sub(1)) && unit.bytes().all(|byte| byte.is_ascii_alphabetic())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_the_release_only_words_that_look_like_passwords_are_hidden() {
        for (text, shown) in [
            ("orders2026 westeurope2 POSTGRES15", "orders2026 westeurope2 POSTGRES15"),
            ("app/Summer2024@db:5432", "app/(hidden)@db:5432"),
            ("--login=p4ss!w*rd -v", "--login=(hidden) -v"),
            ("aXbQwErTzu", "(hidden)"),
            ("-Xmx512m -XX:MaxRAMPercentage=75", "-Xmx512m -XX:MaxRAMPercentage=75"),
            ("1024MiB 30000ms 1000000 eu-west-1 v1.2.3", "1024MiB 30000ms 1000000 eu-west-1 v1.2.3"),
            ("https://orders.shop.svc/healthz", "https://orders.shop.svc/healthz"),
        ] {
            let object =
                |text| json!({"data": {"a": text}, "metadata": {"annotations": {"sum": "9f86d081"}}});
            let view = |chart| cluster::objects::masked_view(&object(text), &known(&chart, &[&object(text)]));
            assert_eq!(view(ChartSecrets::UNREADABLE), object(shown));
            assert_eq!(view(ChartSecrets::default()), object(text));
        }
    }
}

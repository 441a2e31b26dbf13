//! Each case breaks one thing in a small shop. The same shop without that, or with a harmless twin of
//! it, has no finding.

mod causes;
mod pods;
mod shop;
mod speed;
mod wiring;

use crate::diagnose;
use shop::Shop;

/// What a case does to the shop, and how its findings begin, in words. `""` means that there is none.
type Case = (&'static str, fn(&mut Shop));

/// Reports all cases that fail.
#[track_caller]
fn check(cases: &[Case]) {
    let mut failures = Vec::new();
    for (row, (expected, prepare)) in cases.iter().enumerate() {
        let mut shop = Shop::new();
        prepare(&mut shop);
        let found = summary(&shop);
        let mut parts = expected.split(" … ");
        let fits = parts.next().is_some_and(|start| found.starts_with(start))
            && parts.all(|part| found.contains(part));
        if !fits
            || expected.is_empty() != found.is_empty()
            || expected.matches(" | ").count() != found.matches(" | ").count()
        {
            failures.push(format!("row {row}\n  expected: {expected}\n  found:    {found}"));
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

/// Writes `Object: Title. What. Since. Fix.`, with `?` after the title of an unsure finding.
fn summary(shop: &Shop) -> String {
    let snapshot = shop.snapshot();
    let findings = diagnose(&snapshot).into_iter().map(|finding| {
        let words = finding.explain(snapshot.now);
        let mark = if finding.unsure { '?' } else { '.' };
        let affected = finding.affected.iter().map(|one| format!("Affects {}.", one.name));
        let fix = words.fix.unwrap_or("No fix.".into());
        let rest = [words.what].into_iter().chain(words.since).chain([fix]).chain(affected);
        format!("{}: {}{mark} {}", finding.object, words.title, Vec::from_iter(rest).join(" "))
    });
    Vec::from_iter(findings).join(" | ")
}

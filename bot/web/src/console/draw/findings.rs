//! Draws the findings of inspections in a cluster, as a page or as a file.

use super::{parts::time, prose::prose};
use crate::console::chat::rooms::Offers;
use actions::inspection::{UNAPPROVED, check};
use app::address;
use app::cards::inspection::{label, summary, worst};
use app::cards::visible;
use heal::inspection::{CheckResult, Findings, StoredFinding};
use maud::{DOCTYPE, Html, html};
use model::event::Fingerprint;
use std::collections::BTreeSet;

/// Maximum number of objects per problem on the page. The file lists all objects.
const MAX_OBJECTS_PER_PROBLEM: usize = 100;

pub struct FindingsReport<'a> {
    pub cluster: &'a str,
    pub results: &'a [CheckResult],
    /// `None` for a file, which has no links, but lists all objects.
    pub offers: Option<Offers<'a>>,
}

/// Draws the findings as a standalone HTML file.
pub fn file(report: &FindingsReport<'_>) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                title { "Findings in " (report.cluster) }
                style { (Html::from_already_escaped_const(include_str!("../assets/console.css"))) }
            }
            body.bare { main { (report.draw()) } }
        }
    }
}

impl FindingsReport<'_> {
    pub fn draw(&self) -> Html {
        let groups = || self.results.iter().flat_map(|one| &one.findings);
        let accepted = groups().flat_map(|group| group.objects.iter().map(move |one| (group, one)));
        let accepted: Vec<(&Findings, &StoredFinding)> =
            accepted.filter(|(_, one)| one.accepted.is_some()).collect();
        let new = self.results.iter().flat_map(CheckResult::new_findings).map(|one| one.id).collect();
        let solved: Vec<&Findings> = self.results.iter().flat_map(|one| &one.solved).collect();
        html! {
            h1 { "Findings in " (self.cluster) }
            @if self.results.is_empty() { p.empty { "No inspection has run yet." } }
            @else { p { (summary(self.results)) } }
            @if self.offers.is_some() { div.buttons {
                a.button.primary href={ "/commands/inspect?cluster=" (self.cluster) } { "Inspect now" }
                a.button href="?as=html" { "Save as HTML" }
                a.button href="?as=json" { "Save as JSON" }
            } }
            @for (group, open) in worst(self.results) { (self.problem(group, &open, &new)) }
            @if !accepted.is_empty() { section aria-label="Accepted" {
                h2 { "Accepted" }
                ul.list { @for (group, one) in &accepted { li {
                    span { (visible::line(&group.advice.title)) ": " (visible::line(&one.place())) }
                    @if self.is_offered("inspect-accept", one) {
                        a.button href={ "/commands/inspect-accept?end=on&id=" (one.short()) }
                            aria-label={ "Take back the acceptance of " (visible::line(&one.name)) } { "Take back" }
                    }
                    @if let Some(accepted) = &one.accepted {
                        p.small { "by " (accepted.by) " until " (time(accepted.until)) ": " (visible::line(&accepted.why)) }
                    }
                } } }
            } }
            @if !solved.is_empty() { section aria-label="Solved" {
                h2 { "Solved" }
                ul.list { @for group in &solved { @for one in group.objects.iter().take(MAX_OBJECTS_PER_PROBLEM) {
                    li { span { (visible::line(&group.advice.title)) ": " (visible::line(&one.place())) } }
                } } }
            } }
            @if !self.results.is_empty() { section aria-label="Checks" {
                h2 { "Checks" }
                ul.list { @for one in self.results { li {
                    span { (visible::line(&one.check)) @if let Some(check) = check(&one.check) { ": " (check.about) } }
                    span.small { (time(one.at)) ", took " (one.took_ms) " ms" }
                    @if let Some(error) = &one.error { p.error { "Could not run: " (visible::line(error)) } }
                } } }
            } }
        }
    }

    fn problem(&self, group: &Findings, open: &[&StoredFinding], new: &BTreeSet<Fingerprint>) -> Html {
        let advice = &group.advice;
        let tone = match advice.severity {
            5.. => "urgent",
            4 => "bad",
            3 => "waiting",
            _ => "neutral",
        };
        let shown = if self.offers.is_some() { MAX_OBJECTS_PER_PROBLEM } else { usize::MAX };
        html! {
            section aria-label=(visible::line(&advice.title)) {
                h2 { (visible::line(&advice.title)) " " span class={ "pill tone-" (tone) } { "severity " (advice.severity) } }
                p { (prose(&advice.why)) " " (prose(&advice.fix)) }
                ul.list { @for one in open.iter().take(shown) { (self.object(group, one, new.contains(&one.id))) } }
                @if open.len() > shown { p.small { (open.len() - shown) " more. Save the findings as a file to see all." } }
            }
        }
    }

    fn object(&self, group: &Findings, one: &StoredFinding, is_new: bool) -> Html {
        let namespace = one.namespace.as_deref();
        let page =
            address::object(self.cluster, namespace, &one.kind, &one.name).filter(|_| self.offers.is_some());
        html! {
            li {
                span {
                    @match page {
                        Some(page) => a href=(page) { (visible::line(&one.name)) },
                        None => (visible::line(&one.name)),
                    }
                    " " span.small { (one.kind) @if let Some(namespace) = namespace { " in " (namespace) } }
                    @if is_new { " " span.pill.tone-working { "New" } }
                }
                @if self.offers.is_some() { div.buttons {
                    @if let Some(fix) = self.fix(group, one) { a.button href=(fix.0) { (fix.1) } }
                    @if let Some(form) = self.accept(group, one) {
                        a.button href=(form) aria-label={ "Accept " (visible::line(&one.name)) } { "Accept" }
                    }
                } }
                p.small { (visible::line(&one.detail)) " · since " (time(one.since)) " · " code.id data-copy { (one.short()) } }
            }
        }
    }

    /// Returns the URL of the form that accepts a finding or an unapproved change.
    fn accept(&self, group: &Findings, one: &StoredFinding) -> Option<String> {
        let (command, form) = match group.advice.name == UNAPPROVED {
            true => ("drift-accept", self.form("drift-accept", one)),
            false => ("inspect-accept", format!("/commands/inspect-accept?id={}", one.short())),
        };
        self.is_offered(command, one).then_some(form)
    }

    fn is_offered(&self, command: &str, one: &StoredFinding) -> bool {
        self.offers.is_some_and(|offers| offers(command, Some(self.cluster), one.namespace.as_deref()))
    }

    /// Returns the URL of the filled form for a command about the object.
    fn form(&self, command: &str, one: &StoredFinding) -> String {
        let target = format!("{}/{}", one.kind.to_lowercase(), one.name);
        address::command(command, self.cluster, one.namespace.as_deref(), &target, &[])
    }

    /// Returns the URL and label of the filled form that can fix a finding.
    fn fix(&self, group: &Findings, one: &StoredFinding) -> Option<(String, String)> {
        let command = group.advice.action.as_deref()?;
        let fits = |action: &'static dyn actions::catalogue::Action| {
            action.definition().targets.kinds.contains(&one.kind.as_str())
        };
        // Check the object's kind only for actions. The query `logs` also accepts pods.
        if !capacity::BUILT_IN.action(command).is_none_or(fits) || !self.is_offered(command, one) {
            return None;
        }
        Some((self.form(command, one), label(command)))
    }
}

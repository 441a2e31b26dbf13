//! The output of a replay: a table for people, and the decisions as CSV.

use forecast::capacity::replay::ReplayOutcome;
use forecast::capacity::scaling::{Followed, Steering};
use text::duration;

/// The labels in which the reports for pods and nodes differ.
pub struct ReportWords {
    /// The autoscaler without a plan.
    pub usual: String,
    pub cost: &'static str,
    pub short: &'static str,
    pub missing: &'static str,
    pub replicas: &'static str,
    /// What the decisions change.
    pub moved: &'static str,
}

pub trait Reported: Steering {
    /// The header of [`Reported::cells`].
    const COLUMNS: &str;

    fn cells(setting: &Self::Setting) -> String;

    fn words() -> ReportWords;

    fn decisions(&self, followed: &Followed<Self::Setting>) -> String {
        let rows = followed.decisions.iter().map(|(at, setting)| format!("{at},{}\n", Self::cells(setting)));
        std::iter::once(format!("timestamp,{}\n", Self::COLUMNS)).chain(rows).collect()
    }

    fn report(&self, followed: &Followed<Self::Setting>) -> String {
        let (Followed { planned, usual, .. }, words) = (followed, Self::words());
        let share = |part: f64, whole: f64| if whole > 0.0 { 100.0 * part / whole } else { 0.0 };
        let line = |name: &str, usual: &str, planned: &str| format!("{name:<26}{usual:>14}{planned:>12}\n");
        let row =
            |name: &str, cell: &dyn Fn(&ReplayOutcome) -> String| line(name, &cell(usual), &cell(planned));
        let mut text = line("", &words.usual, "Petrel");
        text += &row(words.cost, &|one| format!("{:.1}", one.requested));
        text += &row("Idle", &|one| format!("{:.0} %", 100.0 * one.slack));
        text += &row(words.short, &|one| format!("{:.0}", one.under_minutes));
        text += &row(words.missing, &|one| format!("{:.3} %", share(one.missing, one.demand)));
        text += &row(&format!("Changes of {}", words.replicas), &|one| one.events.to_string());
        text += &row(&format!("Most {}", words.replicas), &|one| one.peak.to_string());
        let saved = share(usual.requested - planned.requested, usual.requested);
        text += &format!(
            "\nIn {:.1} days, Petrel {} {:.0} % of the core hours. Changes of {}: {}.\n",
            planned.hours / 24.0,
            if saved < 0.0 { "adds" } else { "saves" },
            saved.abs(),
            words.moved,
            followed.decisions.len() - 1
        );
        if !followed.without_forecast.is_zero() {
            let time = duration::show(followed.without_forecast);
            text += &format!("For {time}, Petrel had less than a day of history, and changed nothing.\n");
        } else if self.loss(planned) >= self.loss(usual) {
            text += "This load gains nothing from a plan.\n";
        }
        text
    }
}

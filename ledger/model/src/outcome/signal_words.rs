//! Turns the result of a watch of signals into English.

use super::plain;
use crate::{Health, JudgedRelease, ServiceSignal, SignalFigure, SignalFigures, WhyKept};
use std::fmt::{self, Display, Formatter};

impl Display for Health {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Health::NotWorse(found) => write!(f, "Verified: {found}"),
            Health::Worse { found, stays: None } => write!(f, "Worse since this change: {found}"),
            Health::Worse { found, stays: Some(why) } => {
                write!(f, "Warning: worse since this change: {found}. Petrel did not undo it, because {why}")
            }
            Health::Failing(found) => {
                let percent = found.figures.first().map_or(0.0, |errors| errors.signal.in_unit(errors.after));
                write!(f, "Warning: {percent:.0} % of the requests fail")?;
                found.workload.iter().try_for_each(|name| write!(f, " in {}", plain(name)))
            }
            Health::TooLittleTraffic => Ok(()),
            Health::RequestsEnded => f.write_str("The service had steady requests before, and gets none now"),
            Health::Unreadable => f.write_str("Errors and latency are unknown, because Prometheus failed or has no recent samples of the pods"),
            Health::PodsUnseen => f.write_str("Petrel sees no ready pod of this version"),
            Health::NotInEffect => {
                f.write_str("The pods read the changed ConfigMap only when they are restarted")
            }
            Health::Followed => f.write_str("A later change ended the watch of errors and latency"),
        }
    }
}

impl Health {
    /// Returns the words for a release that no request of Petrel answers for.
    pub fn as_verdict(&self) -> String {
        match self {
            Health::Worse { found, stays: None } => format!("Worse than before: {found}"),
            Health::Worse { found, stays: Some(why) } => {
                format!("Worse than before: {found}. However, {why}")
            }
            Health::TooLittleTraffic => {
                "Pods ready. Petrel has no metrics with enough requests before and after the change".into()
            }
            Health::RequestsEnded | Health::Unreadable | Health::PodsUnseen | Health::NotInEffect => {
                format!("Not verified. {self}")
            }
            health => health.to_string(),
        }
    }
}

impl Display for JudgedRelease {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let images = plain(&self.images.join(", "));
        match self.number {
            Some(number) => write!(f, "revision {number} ({images})"),
            None => f.write_str(&images),
        }
    }
}

impl Display for SignalFigures {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let figures: Vec<String> = self.figures.iter().map(ToString::to_string).collect();
        f.write_str(&figures.join(", "))?;
        self.workload.iter().try_for_each(|name| write!(f, " in {}", plain(name)))
    }
}

impl Display for SignalFigure {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let [before, after] = [self.before, self.after].map(|value| {
            let value = self.signal.in_unit(value);
            let places = if value >= 10.0 {
                0
            } else if value >= 0.1 {
                1
            } else {
                2
            };
            let number: f64 = format!("{value:.places$}").parse().unwrap_or(value);
            format!("{number} {}", self.signal.unit()).trim_end().to_string()
        });
        write!(f, "{} {before} → {after}", self.signal)
    }
}

impl ServiceSignal {
    pub fn unit(&self) -> &'static str {
        match self {
            ServiceSignal::Errors | ServiceSignal::Objective(_) | ServiceSignal::Requests => "%",
            ServiceSignal::Latency => "ms",
            ServiceSignal::Restarts
            | ServiceSignal::OomKills
            | ServiceSignal::Crashes(_)
            | ServiceSignal::ReadyPods
            | ServiceSignal::StuckPods => "",
        }
    }

    /// Converts a stored value to [`ServiceSignal::unit`].
    pub fn in_unit(&self, millionths: u64) -> f64 {
        millionths as f64
            / match self {
                ServiceSignal::Errors | ServiceSignal::Objective(_) | ServiceSignal::Requests => 1e4,
                ServiceSignal::Latency => 1e3,
                ServiceSignal::Restarts
                | ServiceSignal::OomKills
                | ServiceSignal::Crashes(_)
                | ServiceSignal::ReadyPods
                | ServiceSignal::StuckPods => 1e6,
            }
    }
}

impl Display for ServiceSignal {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ServiceSignal::Errors => "errors",
            ServiceSignal::Objective(name) => return write!(f, "misses of \"{}\"", plain(name)),
            ServiceSignal::Latency => "latency",
            ServiceSignal::Requests => "requests",
            ServiceSignal::Restarts => "restarts",
            ServiceSignal::OomKills => "OOM kills",
            ServiceSignal::Crashes(container) => {
                return write!(f, "crashes of container {}", plain(container));
            }
            ServiceSignal::ReadyPods => "ready pods",
            ServiceSignal::StuckPods => "new pods that do not become ready",
        })
    }
}

impl Display for WhyKept {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            WhyKept::SameVersion => "the pod template and the configuration stay the same",
            WhyKept::Irreversible => "an undo cannot take back all effects, such as a migration",
            WhyKept::Runbook => "the runbook leaves that to people",
            WhyKept::IllBefore => "the service already had problems before",
            WhyKept::MoreLoad => "the service has far more requests than before",
            WhyKept::Neighbours => "most workloads in the namespace got worse, too",
            WhyKept::Late => "it could check the change only long afterwards",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_have_their_units_and_few_digits() {
        let figure = |signal, before, after| SignalFigure { signal, before, after };
        let figures = vec![
            figure(ServiceSignal::Errors, 400, 350_400),
            figure(ServiceSignal::Latency, 2_540, 1_200_000),
            figure(ServiceSignal::Restarts, 0, 2_000_000),
        ];
        assert_eq!(
            SignalFigures { workload: Some("cart".into()), figures }.to_string(),
            "errors 0.04 % → 35 %, latency 2.5 ms → 1200 ms, restarts 0 → 2 in cart"
        );
    }
}

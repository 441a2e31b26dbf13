//! The few numbers about a workload's recent load from which its size and its cost follow.

use super::{Allowance, LoadDay, LoadMeasure, Resources};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The share of the time in which the load is at most "busy".
const BUSY: f64 = 0.95;
const SPREAD_STEPS: u32 = 20;
/// Throttling counts if it happens in this many hours, and in a twentieth of all hours.
const MIN_THROTTLED_HOURS: usize = 3;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LoadSummary {
    /// For how many hours the load is known.
    pub hours: u32,
    /// The mean number of pods.
    pub pods: f64,
    /// The 5th percentile of the pods, while there are any. A rise for some hours does not change it.
    pub few_pods: f64,
    /// The mean usage of all pods.
    pub mean: Resources,
    /// The 95th percentile of the cores that all pods use, while there are pods.
    pub busy_cores: f64,
    pub peak_cores: f64,
    /// The cores that all pods use, as values that are equally frequent.
    pub spread: Vec<f64>,
    pub containers: BTreeMap<String, ContainerLoad>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerLoad {
    pub hours: u32,
    /// The mean usage, summed over all pods.
    pub mean_cores: f64,
    /// The 95th percentile of the usage in one pod.
    pub busy_cores: f64,
    /// The same, multiplied by the pods of its time. It does not depend on the replicas if the pods
    /// share one load.
    pub shared_cores: f64,
    /// The usage in one pod once a recent rise of the replicas is over. See [`LoadSummary::share_among`].
    #[serde(skip)]
    pub settled_cores: f64,
    /// The most that the container can have used in one pod within five minutes.
    pub peak_cores: f64,
    /// The highest daily peak in one pod.
    pub peak_bytes: f64,
    /// The highest CPU limit at which the container was often throttled.
    pub throttled_at: Option<f64>,
    /// The highest memory limit at which the container was killed.
    pub killed_at: Option<f64>,
    /// What its pods had in the last known hour. This includes the defaults of a LimitRange.
    pub cpu: Allowance,
    pub memory: Allowance,
}

impl LoadSummary {
    /// Returns how many of these pods the history confirms. More can be there only for a sale or an incident.
    pub fn lasting_pods(&self, pods: u32) -> f64 {
        if self.few_pods > 0.0 { self.few_pods.min(pods.into()) } else { pods.into() }
    }

    /// Sets the usage of each pod to what it would have been with this number of pods.
    pub fn share_among(&mut self, replicas: u32) {
        let lasting = self.lasting_pods(replicas);
        for container in self.containers.values_mut().filter(|one| replicas > 0 && one.shared_cores > 0.0) {
            container.settled_cores = container.shared_cores / lasting;
            if container.busy_cores > 0.0 {
                container.peak_cores *= (container.settled_cores / container.busy_cores).max(1.0);
            }
            container.busy_cores = container.shared_cores / f64::from(replicas);
        }
    }

    /// How many seconds a summary covers: a week and a day, so that a few gaps leave a whole week.
    pub const COVERS: i64 = 8 * LoadDay::SECONDS;

    /// Summarises the time before `end`. `days` must be in order. Special times count only for the
    /// peaks of containers, from which their limits follow.
    pub fn of(days: &[LoadDay], end: i64, is_special: impl Fn(i64) -> bool) -> LoadSummary {
        let points = |measure: LoadMeasure, container: &str| -> Vec<(i64, f64)> {
            let all = days.iter().flat_map(|day| day.points(measure, container));
            all.filter(|(at, _)| *at > end - LoadSummary::COVERS && *at <= end).collect()
        };
        let ordinary = |measure: LoadMeasure, container: &str| {
            let mut all = points(measure, container);
            all.retain(|(at, _)| !is_special(at - 1));
            all
        };
        let (cpu, pods) = (ordinary(LoadMeasure::Cpu, ""), ordinary(LoadMeasure::Pods, ""));
        let pods_at = |at: i64| Some(pods[pods.binary_search_by_key(&at, |(at, _)| *at).ok()?].1);
        // The time without pods counts for the means, but says nothing about the size of a pod.
        let running: Vec<_> = cpu.iter().copied().filter(|(at, _)| pods_at(*at) != Some(0.0)).collect();
        let per_pod: Vec<_> =
            running.iter().filter_map(|&(at, cores)| Some((at, cores / pods_at(at)?))).collect();
        let (cores, busy_per_pod) = (sorted(&running), quantile(&sorted(&per_pod), BUSY));
        let bursts = bursts(&points(LoadMeasure::Cpu, ""), &points(LoadMeasure::Pods, ""));
        let names: BTreeSet<&str> = days.iter().flat_map(LoadDay::containers).collect();
        let all_cores: f64 = names.iter().map(|name| mean(&ordinary(LoadMeasure::ContainerCpu, name))).sum();
        let newest =
            names.iter().filter_map(|name| Some(points(LoadMeasure::PeakMemory, name).last()?.0)).max();
        let container = |name: &str| {
            let (own, peaks) =
                (ordinary(LoadMeasure::ContainerCpu, name), points(LoadMeasure::PeakMemory, name));
            let share = if all_cores > 0.0 { mean(&own) / all_cores } else { 0.0 };
            let busiest = ordinary(LoadMeasure::BusiestCpu, name);
            // The fewest pods of an hour leave out the extra pods of a rollout.
            let fewest = |hour: i64| (0..12).filter_map(|step| pods_at(hour - 300 * step)).reduce(f64::min);
            let shared: Vec<_> =
                busiest.iter().filter_map(|&(at, cores)| Some((at, cores * fewest(at)?))).collect();
            // Nothing shows which container has caused a burst, so it counts for each.
            let with_burst = |(at, cores): (i64, f64)| cores + bursts.get(&at).unwrap_or(&0.0);
            let peak_cores = points(LoadMeasure::BusiestCpu, name).into_iter().map(with_burst);
            let throttled = sorted(&points(LoadMeasure::ThrottledAt, name));
            let often = MIN_THROTTLED_HOURS.max(peaks.len() / 20);
            let last = |measure| Some(points(measure, name).last().filter(|(at, _)| Some(*at) == newest)?.1);
            ContainerLoad {
                hours: own.len().min(peaks.len()) as u32,
                mean_cores: mean(&own),
                // Hourly values show a pod that works harder than the others, but hide short peaks.
                busy_cores: quantile(&sorted(&busiest), BUSY).max(share * busy_per_pod),
                shared_cores: quantile(&sorted(&shared), BUSY).max(share * quantile(&cores, BUSY)),
                settled_cores: 0.0,
                peak_cores: peak_cores.fold(0.0, f64::max),
                peak_bytes: quantile(&sorted(&peaks), 1.0),
                throttled_at: throttled.iter().rev().nth(often - 1).copied(),
                killed_at: sorted(&points(LoadMeasure::KilledAt, name)).last().copied(),
                cpu: Allowance { request: last(LoadMeasure::CpuRequest), limit: last(LoadMeasure::CpuLimit) },
                memory: Allowance {
                    request: last(LoadMeasure::MemoryRequest),
                    limit: last(LoadMeasure::MemoryLimit),
                },
            }
        };
        let middle_of = |step: u32| quantile(&cores, (f64::from(step) + 0.5) / f64::from(SPREAD_STEPS));
        LoadSummary {
            hours: (cpu.len() as i64 * LoadMeasure::Cpu.step() / 3600) as u32,
            pods: mean(&pods),
            few_pods: quantile(
                &Vec::from_iter(sorted(&pods).into_iter().filter(|count| *count > 0.0)),
                1.0 - BUSY,
            ),
            mean: Resources { cores: mean(&cpu), bytes: mean(&ordinary(LoadMeasure::Memory, "")) },
            busy_cores: quantile(&cores, BUSY),
            peak_cores: quantile(&cores, 1.0),
            spread: if cores.is_empty() { Vec::new() } else { (0..SPREAD_STEPS).map(middle_of).collect() },
            containers: names.iter().map(|name| (name.to_string(), container(name))).collect(),
        }
    }
}

/// Returns for the end of each hour by how many cores the usage per pod has exceeded its mean.
fn bursts(cpu: &[(i64, f64)], pods: &[(i64, f64)]) -> BTreeMap<i64, f64> {
    let pods: BTreeMap<i64, f64> = pods.iter().copied().filter(|(_, count)| *count > 0.0).collect();
    let end_of_hour = |at: i64| (at + 3599).div_euclid(3600) * 3600;
    let per_pod: Vec<_> =
        cpu.iter().filter_map(|(at, cores)| Some((end_of_hour(*at), cores / pods.get(at)?))).collect();
    let burst = |hour: &[(i64, f64)]| (hour[0].0, quantile(&sorted(hour), 1.0) - mean(hour));
    per_pod.chunk_by(|a, b| a.0 == b.0).map(burst).collect()
}

fn sorted(points: &[(i64, f64)]) -> Vec<f64> {
    let mut values: Vec<f64> = points.iter().map(|(_, value)| *value).collect();
    values.sort_by(f64::total_cmp);
    values
}

/// Returns 0 if there are no values.
fn quantile(sorted: &[f64], share: f64) -> f64 {
    let rank = (share * sorted.len() as f64).ceil() as usize;
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or(0.0)
}

fn mean(points: &[(i64, f64)]) -> f64 {
    points.iter().map(|(_, value)| value).sum::<f64>() / points.len().max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::{LoadMeasure::*, *};

    const DAY: i64 = LoadDay::SECONDS;

    /// Returns a day on which two pods share `cores`.
    fn day(number: i64, cores: f64, peak_bytes: f64) -> LoadDay {
        let mut day = LoadDay::around(number * DAY);
        let of_all = [(Cpu, cores), (Memory, 100.0), (Pods, 2.0)];
        let of_app =
            [(ContainerCpu, cores), (BusiestCpu, cores / 2.0), (PeakMemory, peak_bytes), (CpuRequest, 1.0)];
        for (measure, value) in of_all.into_iter().chain(of_app) {
            let times = (1..=DAY / measure.step()).map(|count| number * DAY + count * measure.step());
            day.add(measure, if measure.is_of_container() { "app" } else { "" }, times.map(|at| (at, value)));
        }
        day
    }

    #[test]
    fn gaps_and_older_days_do_not_count() {
        let days = [day(0, 9.0, 900.0), day(5, 1.0, 60.0), day(9, 1.0, 70.0)];
        let summary = LoadSummary::of(&days, 10 * DAY, |_| false);
        assert_eq!(
            (summary.hours, summary.pods, summary.mean.cores, summary.peak_cores),
            (48, 2.0, 1.0, 1.0)
        );
        let app = &summary.containers["app"];
        assert_eq!((app.hours, app.busy_cores, app.peak_bytes), (48, 0.5, 70.0));
        assert_eq!(app.cpu, Allowance { request: Some(1.0), limit: None });
        assert_eq!(LoadSummary::of(&[], 0, |_| false), LoadSummary::default());
    }

    #[test]
    fn days_without_pods_lower_the_means_but_not_the_size() {
        let mut days = vec![day(0, 1.0, 60.0)];
        for number in 1..4 {
            let mut stopped = LoadDay::around(number * DAY);
            for measure in [Cpu, Memory, Pods] {
                stopped.add(measure, "", (1..=288).map(|step| (number * DAY + 300 * step, 0.0)));
            }
            days.push(stopped);
        }
        let summary = LoadSummary::of(&days, 4 * DAY, |_| false);
        assert_eq!((summary.hours, summary.pods, summary.mean.cores), (96, 0.5, 0.25));
        assert_eq!((summary.spread[0], summary.containers["app"].busy_cores), (1.0, 0.5));
    }

    #[test]
    fn the_load_of_a_pod_follows_the_present_replicas() {
        let mut summary = LoadSummary::of(&[day(0, 1.0, 60.0)], DAY, |_| false);
        for (replicas, cores) in [(2, 0.5), (1, 1.0), (8, 0.125), (0, 0.125)] {
            summary.share_among(replicas);
            assert_eq!(summary.containers["app"].busy_cores, cores, "{replicas}");
        }
        assert_eq!((summary.few_pods, summary.containers["app"].settled_cores), (2.0, 0.5));
    }

    #[test]
    fn a_special_day_counts_only_for_the_peaks() {
        let days = [day(0, 1.0, 60.0), day(1, 8.0, 200.0), day(2, 1.0, 60.0)];
        let summary = LoadSummary::of(&days, 3 * DAY, |at| at.div_euclid(DAY) == 1);
        let app = &summary.containers["app"];
        assert_eq!((summary.busy_cores, app.busy_cores, app.peak_bytes), (1.0, 0.5, 200.0));
        assert_eq!(app.peak_cores, 4.0);
    }

    #[test]
    fn the_peak_of_a_container_has_its_short_bursts_and_grows_with_fewer_replicas() {
        let mut day = day(0, 1.0, 60.0);
        day.add(Cpu, "", [(7200, 7.0)]);
        day.add(BusiestCpu, "app", [(7200, 0.75)]);
        let mut summary = LoadSummary::of(&[day], DAY, |_| false);
        assert_eq!((summary.containers["app"].busy_cores, summary.containers["app"].peak_cores), (0.5, 3.5));
        summary.share_among(1);
        assert_eq!(summary.containers["app"].peak_cores, 7.0);
    }

    #[test]
    fn throttling_counts_only_if_it_is_frequent() {
        let throttled_at = |limits: &[f64]| {
            let mut day = day(0, 1.0, 60.0);
            day.add(ThrottledAt, "app", (1..).map(|hour| hour * 3600).zip(limits.iter().copied()));
            LoadSummary::of(&[day], DAY, |_| false).containers["app"].throttled_at
        };
        assert_eq!(throttled_at(&[0.5, 0.5]), None);
        assert_eq!(throttled_at(&[0.5, 0.5, 0.5, 1.0]), Some(0.5));
    }
}

//! Forecasts when a volume is full.

use cluster::{Cluster, is_dns_subdomain};
use connect::metric::{MetricError, Range, Reading, Sample};
use forecast::capacity::nodes::Growth;
use futures::future::try_join_all;
use jiff::Timestamp;
use std::time::Duration;

const BACK: Duration = Duration::from_secs(28 * 86_400);
const HOUR: Duration = Duration::from_secs(3600);
const GIB: f64 = (1_u64 << 30) as f64;
/// A new size leaves room for this many days, and keeps this share of the volume free.
const ROOM_DAYS: f64 = 30.0;
const FREE: f64 = 0.2;
/// [`filling`] forecasts only this many volumes.
const MAX_FILLING: usize = 20;

/// Sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct VolumeOutlook {
    /// All that is not available, including what the file system reserves.
    pub used: f64,
    pub capacity: f64,
    /// `None` with less than an hour of history.
    pub per_day: Option<f64>,
    /// `None` if the volume is not full within a year, or its growth is unknown.
    pub days_left: Option<f64>,
}

/// Returns `None` if the kubelet reports nothing about the claim, for example because no pod mounts it.
pub async fn outlook(
    cluster: &Cluster,
    namespace: &str,
    claim: &str,
    now: Timestamp,
) -> Result<Option<VolumeOutlook>, MetricError> {
    if !is_dns_subdomain(namespace) || !is_dns_subdomain(claim) {
        return Ok(None);
    }
    let prometheus = cluster.prometheus()?;
    let labels =
        format!("{}namespace=\"{namespace}\",persistentvolumeclaim=\"{claim}\"", prometheus.labels());
    // A kubelet with several Services reports each volume several times.
    let capacity = format!("max(kubelet_volume_stats_capacity_bytes{{{labels}}})");
    let used = format!("{capacity} - max(kubelet_volume_stats_available_bytes{{{labels}}})");
    let range = Range::before(now, BACK, HOUR);
    let (capacity, current, past) = tokio::try_join!(
        prometheus.value(&capacity, now),
        prometheus.value(&used, now),
        prometheus.line(&used, range)
    )?;
    let (Reading::Value(capacity), Reading::Value(current)) = (capacity.data, current.data) else {
        return Ok(None);
    };
    let ages = past.data.iter().map(|(at, used)| ((now.as_second() - at) as f64 / 3600.0, *used));
    Ok(Some(VolumeOutlook::of(&ages.collect::<Vec<_>>(), current, capacity)))
}

/// Returns the volumes that are full within `days`, each with its namespace, its claim and its days.
/// Forecasts only those that have filled fastest in the last day, because a cluster can have thousands.
pub async fn filling(
    cluster: &Cluster,
    days: f64,
    now: Timestamp,
) -> Result<Vec<(String, String, f64)>, MetricError> {
    let prometheus = cluster.prometheus()?;
    let free = format!("kubelet_volume_stats_available_bytes{{{}}}", prometheus.labels());
    let left =
        format!("min by (namespace, persistentvolumeclaim) ({free} / -(deriv({free}[1d]) < 0) / 86400)");
    let found = prometheus.instant(&format!("bottomk({MAX_FILLING}, {left} < {})", 3.0 * days), now).await?;
    let forecast = |mut sample: Sample| async move {
        let [namespace, claim] = ["namespace", "persistentvolumeclaim"]
            .map(|label| sample.labels.remove(label).unwrap_or_default());
        let left = outlook(cluster, &namespace, &claim, now).await?.and_then(|volume| volume.days_left);
        Ok::<_, MetricError>(left.filter(|left| *left <= days).map(|left| (namespace, claim, left)))
    };
    let forecasts: Vec<_> = found.data.into_iter().map(forecast).collect();
    Ok(try_join_all(forecasts).await?.into_iter().flatten().collect())
}

impl VolumeOutlook {
    /// `past` has hourly measurements, oldest first, each with its age in hours.
    fn of(past: &[(f64, f64)], used: f64, capacity: f64) -> VolumeOutlook {
        let oldest = past.first().map_or(0.0, |(age, _)| age.clamp(0.0, BACK.as_secs_f64() / 3600.0));
        let mut hourly = vec![f64::NAN; oldest as usize + 1];
        for (age, used) in past {
            hourly[(oldest - age).clamp(0.0, oldest.floor()).round() as usize] = *used;
        }
        // Compare peaks, because logs and compactions fill and empty a volume all the time.
        let rise_of_peak = |hours: f64| {
            let hours = hours.min(oldest);
            let peak = |is_old: bool| {
                let values = past.iter().filter(|(age, _)| {
                    (hours..=hours + 24.0).contains(age) == is_old && *age <= hours + 24.0
                });
                values.map(|(_, used)| *used).reduce(f64::max)
            };
            let rise = peak(false).unwrap_or(used).max(used) - peak(true)?;
            (hours >= 1.0).then(|| rise.max(0.0) * 24.0 / hours)
        };
        let trend = Growth::of(&hourly, HOUR);
        let usual = trend.map(|trend| trend.slope).or_else(|| rise_of_peak(24.0));
        // The trend needs days to notice that something has begun to fill the volume.
        let sudden =
            rise_of_peak(6.0).filter(|rise| *rise > (5.0 * usual.unwrap_or(0.0)).max(0.04 * capacity));
        let per_day = sudden.or(usual);
        let last_day = past.iter().filter(|(age, _)| *age <= 24.0);
        let free = (capacity - last_day.map(|(_, used)| *used).fold(used, f64::max)).max(0.0);
        let days_left = if used >= capacity {
            Some(0.0)
        } else {
            per_day.filter(|rise| *rise > 0.0).map(|rise| free / rise)
        };
        VolumeOutlook { used, capacity, per_day, days_left: days_left.filter(|days| *days <= 365.0) }
    }

    /// Returns a size for the next month: at least a quarter more, and at most double, because a
    /// volume can never shrink again.
    pub fn wanted_gib(&self) -> u64 {
        let needed = (self.used + ROOM_DAYS * self.per_day.unwrap_or(0.0)) / (1.0 - FREE);
        (needed.max(1.25 * self.capacity).min(2.0 * self.capacity) / GIB).ceil() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `gib` returns the usage at an age in hours. The volume has 100 GiB.
    fn outlook(hours: u32, gib: impl Fn(f64) -> f64) -> VolumeOutlook {
        let ages = (0..hours).rev().map(|age| f64::from(age) + 0.5);
        let past: Vec<(f64, f64)> = ages.map(|age| (age, gib(age) * GIB)).collect();
        VolumeOutlook::of(&past, gib(0.0) * GIB, 100.0 * GIB)
    }

    #[test]
    fn a_volume_is_full_when_its_peaks_reach_its_size() {
        let days = |hours, gib: fn(f64) -> f64| outlook(hours, gib).days_left.map(f64::round);
        assert_eq!(days(240, |age| 80.0 - age / 12.0), Some(10.0), "2 GiB a day");
        assert_eq!(days(12, |age| 80.0 - age / 12.0), Some(10.0), "a new volume");
        assert_eq!(days(240, |age| 80.0 - age % 24.0), None, "a log that is rotated each day");
        assert_eq!(days(240, |age| 50.0 + 2.0 * (6.0 - age).max(0.0)), Some(1.0), "it began to fill today");
        assert_eq!(days(240, |_| 100.0), Some(0.0));
        assert_eq!(outlook(0, |_| 50.0).per_day, None);
    }

    #[test]
    fn a_new_size_lasts_a_month_within_bounds() {
        let wanted = |per_day: f64| {
            VolumeOutlook {
                used: 90.0 * GIB,
                capacity: 100.0 * GIB,
                per_day: Some(per_day * GIB),
                days_left: None,
            }
            .wanted_gib()
        };
        assert_eq!([0.0, 1.1, 50.0].map(wanted), [125, 154, 200]);
    }
}

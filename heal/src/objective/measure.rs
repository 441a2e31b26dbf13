//! Measures the requests of an objective with Prometheus.
//! This needs two queries per minute, and two more every six hours.

use super::budget::{ObjectiveRecord, QUARTER, Rate, WINDOWS, quarters};
use super::definition::Objective;
use connect::metric::{MetricError, Prometheus, Range, SETTLED};
use jiff::Timestamp;
use ledger::Result;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of six-hour periods to read with one query. More could take too long for a
/// service with many pods.
const AT_ONCE: i64 = 12;
/// The label that identifies the window of a sample in the query result.
const WINDOW: &str = "window";

/// Adds the latest measurements to a record. If this fails,
/// the record keeps what was read until then, and the next attempt reads only the rest.
pub(super) async fn measure(
    objective: &Objective,
    prometheus: &Prometheus,
    record: &mut ObjectiveRecord,
    now: Timestamp,
) -> Result<(), MetricError> {
    let promql = objective.promql(prometheus, Duration::from_secs(QUARTER as u64))?;
    if record.promql != promql {
        *record = ObjectiveRecord { promql, ..ObjectiveRecord::default() };
    }
    while let Some(range) = missing(record, quarters(objective.period) as i64, now) {
        if range.start() > record.until + QUARTER {
            // Delete the old measurements, because they are older than the period of the objective.
            record.past.clear();
        }
        record.past.extend(past_rates(prometheus, &record.promql, range).await?);
        record.until = range.end();
    }
    while let Some(range) = missing_before(record, quarters(objective.period) as i64) {
        let older = past_rates(prometheus, &record.promql, range).await?;
        record.past.splice(..0, older);
    }
    let old = record.past.len().saturating_sub(quarters(objective.period));
    record.past.drain(..old);
    let since = Duration::from_secs((now.as_second() - record.until).unsigned_abs());
    let [minutes, half, hour, hours] = WINDOWS;
    let [minutes, half, hour, hours, since] =
        rates(objective, prometheus, [minutes, half, hour, hours, since], now).await?;
    record.recent = [minutes, half, hour, hours];
    (record.since, record.at) = (since, Some(now));
    Ok(())
}

/// Returns the next time range that the record lacks, or `None` if the record is complete. Looks
/// back at most `most` periods of six hours.
fn missing(record: &ObjectiveRecord, most: i64, now: Timestamp) -> Option<Range> {
    let newest = (now - SETTLED).as_second().div_euclid(QUARTER) * QUARTER;
    let first = (record.until + QUARTER).max(newest - (most - 1) * QUARTER);
    let last = newest.min(first + (AT_ONCE - 1) * QUARTER);
    let length = Duration::from_secs(u64::try_from(last - first).ok()?);
    Some(Range::before(Timestamp::from_second(last).ok()?, length, Duration::from_secs(QUARTER as u64)))
}

/// Returns the newest time range before the start of a record, or `None` if the record has at least
/// `wanted` quarters. It has fewer after somebody has made the objective's period longer.
fn missing_before(record: &ObjectiveRecord, wanted: i64) -> Option<Range> {
    let known = record.past.len() as i64;
    let count = (wanted - known).min(AT_ONCE);
    let length = Duration::from_secs(u64::try_from((count - 1) * QUARTER).ok()?);
    let last = Timestamp::from_second(record.until - known * QUARTER).ok()?;
    Some(Range::before(last, length, Duration::from_secs(QUARTER as u64)))
}

/// Returns the request rates in each quarter of a time range.
async fn past_rates(
    prometheus: &Prometheus,
    promql: &[String; 2],
    range: Range,
) -> Result<Vec<Rate>, MetricError> {
    let [good, total] = promql.each_ref().map(|query| prometheus.line(query, range));
    let (good, total) = futures::try_join!(good, total)?;
    let [good, total] = [good.complete()?, total.complete()?].map(BTreeMap::from_iter);
    let times = (range.start()..=range.end()).step_by(QUARTER as usize);
    Ok(times.map(|at| Rate { good: value(good.get(&at)), total: value(total.get(&at)) }).collect())
}

/// Returns the value of a sample. A missing sample means that there were no requests.
fn value(sample: Option<&f64>) -> f64 {
    sample.copied().filter(|value| value.is_finite()).unwrap_or(0.0)
}

/// Returns the request rates in several windows that end at `now`.
async fn rates<const N: usize>(
    objective: &Objective,
    prometheus: &Prometheus,
    windows: [Duration; N],
    now: Timestamp,
) -> Result<[Rate; N], MetricError> {
    let (mut good, mut total) = (Vec::new(), Vec::new());
    for (place, window) in windows.into_iter().enumerate() {
        let named = |query| format!("label_replace({query}, \"{WINDOW}\", \"{place}\", \"\", \"\")");
        let queries = objective.promql(prometheus, window)?.map(named);
        let [one, other] = queries;
        good.push(one);
        total.push(other);
    }
    let (good, total) = (good.join(" or "), total.join(" or "));
    let (found, all) = futures::try_join!(prometheus.instant(&good, now), prometheus.instant(&total, now))?;
    let mut rates = [Rate::default(); N];
    for (samples, query, is_good) in [(found.complete()?, good, true), (all.complete()?, total, false)] {
        if samples.len() > N {
            return Err(MetricError::Several { count: samples.len(), query });
        }
        for sample in samples {
            let place = sample.labels.get(WINDOW).and_then(|place| place.parse::<usize>().ok());
            let Some(rate) = place.and_then(|place| rates.get_mut(place)) else { continue };
            let part = if is_good { &mut rate.good } else { &mut rate.total };
            *part = value(Some(&sample.value));
        }
    }
    Ok(rates)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_objective_reads_its_whole_period_in_pieces_and_then_each_quarter_once() {
        let now = Timestamp::from_second(1_000 * QUARTER + 300).unwrap();
        let mut record = ObjectiveRecord::default();
        let mut read = Vec::new();
        while let Some(range) = missing(&record, 30, now) {
            read.push((range.start() / QUARTER, range.end() / QUARTER));
            record.until = range.end();
        }
        assert_eq!(read, [(971, 982), (983, 994), (995, 1000)]);
        assert_eq!(missing(&record, 30, now), None);
        let later = Timestamp::from_second(1_001 * QUARTER + 60).unwrap();
        assert_eq!(missing(&record, 30, later), None, "the newest samples may still be missing");
        let later = Timestamp::from_second(1_001 * QUARTER + 120).unwrap();
        assert_eq!(missing(&record, 30, later).map(|range| range.start()), Some(1_001 * QUARTER));
    }
}

//! One day of a workload's load, and its compact stored form.

use std::collections::BTreeMap;

/// What a series measures. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LoadMeasure {
    /// The cores that all pods use.
    Cpu = 0,
    /// The bytes that all pods use.
    Memory = 1,
    Pods = 2,
    /// The cores that a container uses, summed over all pods.
    ContainerCpu = 3,
    /// The cores that a container uses in its busiest pod.
    BusiestCpu = 4,
    /// The most bytes that a container has used in any pod.
    PeakMemory = 5,
    /// The CPU limit at which a container was throttled.
    ThrottledAt = 6,
    /// The memory limit at which a container was killed.
    KilledAt = 7,
    CpuRequest = 8,
    CpuLimit = 9,
    MemoryRequest = 10,
    MemoryLimit = 11,
}

impl LoadMeasure {
    pub const ALL: [LoadMeasure; 12] = [
        Self::Cpu,
        Self::Memory,
        Self::Pods,
        Self::ContainerCpu,
        Self::BusiestCpu,
        Self::PeakMemory,
        Self::ThrottledAt,
        Self::KilledAt,
        Self::CpuRequest,
        Self::CpuLimit,
        Self::MemoryRequest,
        Self::MemoryLimit,
    ];

    /// Returns true if each container has its own series.
    pub fn is_of_container(self) -> bool {
        self > LoadMeasure::Pods
    }

    /// Returns true for requests and limits. A summary needs only their last values.
    pub fn is_declared(self) -> bool {
        self >= LoadMeasure::CpuRequest
    }

    /// Returns the seconds between two values.
    pub fn step(self) -> i64 {
        if self.is_of_container() { 3600 } else { 300 }
    }

    fn per_day(self) -> usize {
        (LoadDay::SECONDS / self.step()) as usize
    }
}

/// The load of a workload on one day in UTC. Times are Unix seconds. A value describes the step
/// before its time, so the last value of a day has the time of the next midnight.
#[derive(Clone, Debug)]
pub struct LoadDay {
    start: i64,
    /// The container is empty for the measures of a whole workload. NaN is unknown.
    series: BTreeMap<(LoadMeasure, String), Vec<f32>>,
}

impl LoadDay {
    pub const SECONDS: i64 = 86_400;
    /// For how many seconds the database keeps a day.
    pub const KEPT: i64 = 90 * LoadDay::SECONDS;

    /// Returns an empty day that contains the time `at`.
    pub fn around(at: i64) -> LoadDay {
        LoadDay { start: LoadDay::start_of(at), series: BTreeMap::new() }
    }

    pub fn start_of(at: i64) -> i64 {
        at - at.rem_euclid(LoadDay::SECONDS)
    }

    pub fn start(&self) -> i64 {
        self.start
    }

    /// Adds the points of a series. Ignores those of other days, and values that are no amounts.
    pub fn add(
        &mut self,
        measure: LoadMeasure,
        container: &str,
        points: impl IntoIterator<Item = (i64, f64)>,
    ) {
        let start = self.start;
        let key = (measure, container.to_string());
        let values = self.series.entry(key).or_insert_with(|| vec![f32::NAN; measure.per_day()]);
        for (at, value) in points.into_iter().filter(|(_, value)| (0.0..1e30).contains(value)) {
            let place = at.saturating_sub(start + 1).div_euclid(measure.step());
            if let Some(slot) = usize::try_from(place).ok().and_then(|place| values.get_mut(place)) {
                *slot = value as f32;
            }
        }
    }

    /// Adds a day to others, which are in order.
    pub fn add_to(self, days: &mut Vec<LoadDay>) {
        match days.binary_search_by_key(&self.start, LoadDay::start) {
            Ok(place) => days[place].merge(&self),
            Err(place) => days.insert(place, self),
        }
    }

    /// Adds all that another record of this day knows.
    pub fn merge(&mut self, other: &LoadDay) {
        for (measure, container) in other.series.keys() {
            self.add(*measure, container, other.points(*measure, container));
        }
    }

    /// Returns the known values of a series, oldest first.
    pub fn points<'a>(
        &'a self,
        measure: LoadMeasure,
        container: &str,
    ) -> impl Iterator<Item = (i64, f64)> + use<'a> {
        let values = self.series.get(&(measure, container.to_string())).into_iter().flatten();
        let known = (1_i64..).zip(values).filter(|(_, value)| value.is_finite());
        known.map(move |(count, value)| (self.start + count * measure.step(), f64::from(*value)))
    }

    pub fn containers(&self) -> impl Iterator<Item = &str> {
        let used = self.series.keys().filter(|(measure, _)| *measure == LoadMeasure::PeakMemory);
        used.map(|(_, container)| container.as_str())
    }

    /// Writes for each series its measure, the length and the name of its container, and its values.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for ((measure, container), values) in &self.series {
            let Ok(length) = u8::try_from(container.len()) else { continue };
            bytes.extend([*measure as u8, length]);
            bytes.extend(container.as_bytes());
            bytes.extend(values.iter().flat_map(|value| value.to_le_bytes()));
        }
        bytes
    }

    /// Returns `None` if the bytes are not from [`LoadDay::to_bytes`].
    pub fn from_bytes(start: i64, mut bytes: &[u8]) -> Option<LoadDay> {
        let mut day = LoadDay::around(start);
        while !bytes.is_empty() {
            let ([measure, length], rest) = bytes.split_first_chunk::<2>()?;
            let measure = *LoadMeasure::ALL.get(usize::from(*measure))?;
            let (container, rest) = rest.split_at_checked(usize::from(*length))?;
            let (values, rest) = rest.split_at_checked(4 * measure.per_day())?;
            let values = values.as_chunks::<4>().0.iter().map(|value| f32::from_le_bytes(*value));
            day.series.insert((measure, std::str::from_utf8(container).ok()?.into()), values.collect());
            bytes = rest;
        }
        Some(day)
    }
}

#[cfg(test)]
mod tests {
    use super::{LoadMeasure::*, *};

    const START: i64 = 20_000 * LoadDay::SECONDS;

    #[test]
    fn a_stored_day_keeps_its_values_and_its_gaps() {
        let (mut morning, mut evening) = (LoadDay::around(START + 5), LoadDay::around(START));
        morning.add(Cpu, "", [(START, 9.0), (START + 300, 0.5), (START + 600, f64::NAN), (START + 900, 0.0)]);
        evening.add(Cpu, "", [(START + 86_400, 2.0), (START + 86_700, 9.0), (i64::MIN, 9.0)]);
        evening.add(MemoryLimit, "app", [(START + 7200, 1024.0)]);
        morning.merge(&evening);
        let bytes = morning.to_bytes();
        let day = LoadDay::from_bytes(START, &bytes).unwrap();
        let cpu: Vec<_> = day.points(Cpu, "").collect();
        assert_eq!(cpu, [(START + 300, 0.5), (START + 900, 0.0), (START + 86_400, 2.0)]);
        assert_eq!(day.points(MemoryLimit, "app").collect::<Vec<_>>(), [(START + 7200, 1024.0)]);
        assert!(LoadDay::from_bytes(START, &bytes[..bytes.len() - 1]).is_none());
        assert!(LoadDay::from_bytes(START, &[200, 0]).is_none());
    }
}

//! Reads the load that a standing plan forecasts, in cores.

use crate::load::LoadSource;
use actions::catalogue::Result;
use forecast::capacity::scaling::MinuteLoad;
use jiff::Timestamp;
use model::{ObjectRef, PodTerms};
use std::time::Duration;

pub async fn planned_load(
    source: LoadSource<'_>,
    terms: &PodTerms,
    end: Timestamp,
    length: Duration,
) -> Result<MinuteLoad> {
    let Some(metric) = &terms.load else { return cpu(source, &terms.workload, end, length).await };
    let load = source.minutes(&terms.workload, &metric.name, end, length).await?;
    Ok(MinuteLoad::new(load.start(), load.values().mapv(|value| value * metric.cores_per_unit)))
}

/// Like [`planned_load`], without the special days, from which a model must not learn.
pub async fn learned_load(
    source: LoadSource<'_>,
    terms: &PodTerms,
    end: Timestamp,
    length: Duration,
) -> Result<MinuteLoad> {
    let load = planned_load(source, terms, end, length).await?;
    Ok(source.cluster.capacity().calendar.ordinary(&load))
}

/// Returns the CPU usage. A workload without replicas has no samples, but its load is known: zero.
pub(super) async fn cpu(
    source: LoadSource<'_>,
    workload: &ObjectRef,
    end: Timestamp,
    length: Duration,
) -> Result<MinuteLoad> {
    let cpu = source.minutes(workload, "cpu", end, length).await?;
    if !cpu.values().iter().any(|value| value.is_nan()) {
        return Ok(cpu);
    }
    Ok(cpu.zero_where(&source.minutes(workload, "replicas", end, length).await?))
}

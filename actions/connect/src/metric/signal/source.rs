//! Reads one source of a watch, and says what its figures can prove.

use super::convention::{Convention, Place, Reach};
use super::read::add_pods;
use crate::metric::{MetricError, Prometheus, Range};
use forecast::verdict::{STEPS, STEPS_BEFORE, Step};
use model::{ObjectRef, WatchedWorkload};

/// A source is stale after this many steps without a sample. That is 90 s by default, which allows
/// for a scrape every minute and a delay.
const SILENT_STEPS: usize = STEPS / 2;

pub(super) enum Source {
    /// Restarts, and the requests according to a convention.
    Usual(Option<Convention>),
    /// Templates for good requests and all requests per second.
    Own([String; 2]),
}

pub(super) struct Evidence {
    pub steps: Vec<Step>,
    /// True if the samples broke off while requests were arriving.
    pub is_stale: bool,
    /// True if the requests are also those of the stable revision. They can show harm, but hide a
    /// small canary that fails.
    pub is_diluted: bool,
}

impl Prometheus {
    /// Returns the steps of a workload. After the change, those of a canary count only its own pods.
    pub(super) async fn evidence(
        &self,
        workload: &WatchedWorkload,
        source: &Source,
        range: Range,
    ) -> Result<Evidence, MetricError> {
        let mut all = self.evidence_of(&workload.object, source, Reach::Workload, range).await?;
        let Some(hash) = &workload.canary else { return Ok(all) };
        let canary = self.evidence_of(&workload.object, source, Reach::Revision(hash), range).await?;
        all.is_stale |= canary.is_stale;
        all.is_diluted = match source {
            Source::Usual(convention) => {
                convention.is_some_and(|one| !matches!(one.place, Place::Pod(..)))
                    && !has_requests(&canary.steps)
            }
            Source::Own(queries) => !queries.iter().all(|query| query.contains("$pods")),
        };
        for (index, step) in all.steps.iter_mut().enumerate().skip(STEPS_BEFORE) {
            let own = canary.steps.get(index).copied().unwrap_or_default();
            let Step { restarts, oom_kills, pods, .. } = own;
            *step = if all.is_diluted { Step { restarts, oom_kills, pods, ..*step } } else { own };
        }
        Ok(all)
    }

    async fn evidence_of(
        &self,
        workload: &ObjectRef,
        source: &Source,
        reach: Reach<'_>,
        range: Range,
    ) -> Result<Evidence, MetricError> {
        // The second part is a template with a value in each step that has samples, and its window.
        let (steps, samples): (Vec<Step>, _) = match source {
            Source::Usual(convention) => {
                let steps = self.steps(workload, convention.as_ref(), reach, range).await?;
                let samples = convention.map(|one| {
                    (
                        format!("count(count_over_time({}[$window]))", one.requests(reach).selector()),
                        range.step(),
                    )
                });
                (steps.into_values().flatten().collect(), samples)
            }
            Source::Own(queries) => (
                self.steps_by_rates(workload, queries, reach, range).await?,
                Some((format!("count({})", queries[1]), 2 * range.step())),
            ),
        };
        let mut is_stale = false;
        // A counter does not grow if its service is idle, or if nobody reads it.
        let is_quiet = has_requests(&steps) && !has_requests(last_steps(&steps));
        if let Some((template, window_s)) = samples.filter(|_| is_quiet) {
            let sampled = self.gather(workload, reach, vec![(template, &add_pods)], window_s, range).await?;
            let last =
                sampled.values().filter_map(|steps| steps.iter().rposition(|step| step.pods > 0.0)).max();
            let (known, unknown) = steps.split_at(last.map_or(0, |last| last + 1));
            is_stale = unknown.len() >= SILENT_STEPS && has_requests(last_steps(known));
        }
        Ok(Evidence { steps, is_stale, is_diluted: false })
    }
}

fn has_requests(steps: &[Step]) -> bool {
    steps.iter().any(|step| step.requests > 0.0)
}

fn last_steps(steps: &[Step]) -> &[Step] {
    &steps[steps.len().saturating_sub(SILENT_STEPS)..]
}

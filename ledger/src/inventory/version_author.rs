//! Checks which requests can have made a version of an object. The field manager and the annotation
//! of an object prove nothing, because everybody who can change the object can write them.

use crate::Inventory;
use crate::{RequestView, Result, sql};
use jiff::{SignedDuration, Timestamp};
use model::{KnownObject, ObjectRef, RequestId, SeenObject, Step, StepState};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// How soon after the end of a step the watcher must see the resulting version. An outage of the
/// watcher extends this time.
const MAX_DELAY: SignedDuration = SignedDuration::from_mins(10);

/// Maximum number of requests in one read, which has their whole plans.
const REQUESTS_AT_ONCE: usize = 32;

/// Maps an object's uid to the requests of its open steps, with one entry per step. A step is open
/// while Petrel can still attribute a version of the object to it.
pub(crate) type OpenSteps = BTreeMap<Uuid, Vec<RequestId>>;

impl Inventory<'_> {
    /// Finds the open steps of the requests that the objects name. `current_at` is when the
    /// inventory was last current. That time does not advance during an outage of the watcher, so
    /// no step expires before a watcher can see its change.
    pub(crate) async fn open_steps(
        self,
        seen: &[SeenObject],
        current_at: Option<Timestamp>,
    ) -> Result<OpenSteps> {
        let mut named: BTreeMap<RequestId, Vec<&KnownObject>> = BTreeMap::new();
        for one in seen {
            let requests: BTreeSet<_> = one.configurations.iter().filter_map(|seen| seen.request).collect();
            requests.into_iter().for_each(|request| named.entry(request).or_default().push(&one.object));
        }
        let is_recent = |end: &Option<Timestamp>| {
            end.zip(current_at).is_none_or(|(end, current)| current.duration_since(end) <= MAX_DELAY)
        };
        let (ids, mut changes) = (Vec::from_iter(named.keys().copied()), Vec::new());
        for ids in ids.chunks(REQUESTS_AT_ONCE) {
            for view in self.requests().views(ids).await? {
                for object in named.remove(&view.request.id).unwrap_or_default() {
                    let ends = step_ends(&view, object);
                    if ends.iter().any(is_recent) {
                        changes.push(RecentChange { request: view.request.id, object, steps: ends.len() });
                    }
                }
            }
        }
        changes.sort_by_key(|change| change.request);
        let (mut open, versions) = (OpenSteps::new(), self.count_versions(&changes).await?);
        for (RecentChange { request, object, steps }, versions) in changes.into_iter().zip(versions) {
            open.entry(object.uid)
                .or_default()
                .extend(vec![request; steps.saturating_sub(versions as usize)]);
        }
        Ok(open)
    }

    /// Counts the versions that each request has made of its object, in the same order.
    async fn count_versions(self, changes: &[RecentChange<'_>]) -> Result<Vec<i64>> {
        if changes.is_empty() {
            return Ok(Vec::new());
        }
        let column = |of: fn(&KnownObject) -> &str| {
            Vec::from_iter(changes.iter().map(|change| of(change.object).to_string()))
        };
        let clusters = column(|object| &object.cluster);
        let kinds = column(|object| &object.kind);
        let namespaces = column(|object| object.namespace.as_deref().unwrap_or_default());
        let names = column(|object| &object.name);
        let requests = Vec::from_iter(changes.iter().map(|change| change.request.0));
        let query = sqlx::query_scalar!(
            r#"select (select count(*) from object_version v
                       where v.cluster = c.cluster and v.kind = c.kind and v.namespace = c.namespace
                         and v.name = c.name and v.request = c.request) as "count!"
               from unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::uuid[])
                   with ordinality as c (cluster, kind, namespace, name, request, place)
               order by place"#,
            &clusters[..],
            &kinds[..],
            &namespaces[..],
            &names[..],
            &requests[..]
        );
        query.fetch_all(&self.pool).await.map_err(sql("count the versions of requests"))
    }
}

/// An object that a request has recently changed, or is changing.
struct RecentChange<'a> {
    request: RequestId,
    object: &'a KnownObject,
    /// The number of started steps that target the object.
    steps: usize,
}

/// Returns the end time of each started step that targets the object. A running step has `None`.
fn step_ends(view: &RequestView, object: &KnownObject) -> Vec<Option<Timestamp>> {
    let plan = &view.request.plan;
    let is_object = |one: &ObjectRef| {
        plan.target.cluster == object.cluster
            && (&one.kind, &one.namespace, &one.name) == (&object.kind, &object.namespace, &object.name)
    };
    let run_end = view.run.as_ref().and_then(|run| run.ended_at);
    let begun = view.steps.iter().filter(|record| record.state != StepState::Skipped);
    // Only the effects say which objects of a release a Helm step changes.
    let has_effect = plan.effects.iter().filter_map(|effect| effect.object.as_ref()).any(is_object);
    begun
        .filter(|record| match plan.step(record.phase, record.index) {
            Some(Step::Helm { .. }) => has_effect,
            step => step.and_then(Step::object).is_some_and(is_object),
        })
        .map(|record| record.ended_at.or(run_end))
        .collect()
}

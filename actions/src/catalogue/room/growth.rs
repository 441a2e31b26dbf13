//! Assesses a change that adds replicas: whether nodes and quotas have room, and how risky it is.

use super::nodes::Room;
use super::quota;
use crate::catalogue::effect::{Effect, add_missing};
use crate::catalogue::prelude::*;
use crate::nodes::PodShape;
use cluster::Cluster;
use cluster::views::{Hpa, Pod, Workload, core::PodSpec, requests};
use ledger::Ledger;
use model::Kind;

const CAPACITY: &str = "Capacity";
const HAS_ROOM: &str = "the nodes have room for all new pods";

/// Adds to `blast` whether there is room for `wanted` replicas, and returns their risk.
/// The risk is low if the workload already has as many. `pods` are its current pods.
pub async fn assess(subject: &LiveTarget, pods: &[Pod], wanted: u32, blast: &mut BlastRadius) -> Risk {
    let growth = Growth { now: subject.replicas(), wanted };
    if growth.added() == 0 {
        return Risk::Low;
    }
    let (risk, room) =
        growth.assess(&subject.cluster, subject.ledger.as_ref(), &subject.workload, pods, blast).await;
    if room == Room::Enough {
        blast.facts.push((CAPACITY.into(), HAS_ROOM.into()));
    }
    risk
}

/// Like [`assess`], for the objects of a file or a chart.
pub async fn assess_changes(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    changes: &[Effect],
    blast: &mut BlastRadius,
) -> Risk {
    let risk = assess_workloads(cluster, ledger, changes, blast).await;
    let settings = changes.iter().filter_map(|change| Some((Growth::of_setting(change)?, change)));
    risk.max(assess_unchecked(settings, "the other objects", blast))
}

/// Checks the room only for the workload that gets the most pods, because each check can read all
/// pods of the cluster.
async fn assess_workloads(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    changes: &[Effect],
    blast: &mut BlastRadius,
) -> Risk {
    let mut growing: Vec<(Growth, &Effect)> =
        changes.iter().filter_map(|change| Some((Growth::of(change)?, change))).collect();
    growing.sort_by_key(|(growth, _)| growth.added());
    let Some((largest, change)) = growing.pop() else { return Risk::Low };
    let Effect { object, before, after } = change;
    let Some(mut workload) = Workload::at(object, after) else { return Risk::Low };
    let mut pods = Vec::new();
    if let Some(old) = Workload::at(object, before) {
        if old.pod_spec == workload.pod_spec && old.pod_metadata == workload.pod_metadata {
            // If the pods cannot be read, the check of the room reports that.
            pods = old.pods(cluster).await.unwrap_or_default().items;
        }
        workload.status = old.status;
    }
    let mut own = BlastRadius::default();
    let (risk, room) = largest.assess(cluster, ledger, &workload, &pods, &mut own).await;
    let name = name_of(change);
    add_missing(&mut blast.notes, own.notes.into_iter().map(|note| note.about(&name)).collect());
    let unchecked = if growing.is_empty() { "" } else { "; other workloads were not checked" };
    if room == Room::Enough {
        blast.facts.push((CAPACITY.into(), format!("{HAS_ROOM} of {name}{unchecked}")));
    } else if !growing.is_empty() {
        blast.facts.push((CAPACITY.into(), format!("checked only for {name}")));
    }
    risk.max(assess_unchecked(growing, "the smaller workloads", blast))
}

/// Returns the risk of objects whose room is unknown: each alone, and the small ones together.
/// `group` names them in the warning about their sum.
fn assess_unchecked<'a>(
    growing: impl IntoIterator<Item = (Growth, &'a Effect)>,
    group: &str,
    blast: &mut BlastRadius,
) -> Risk {
    let (mut risk, mut sum) = (Risk::Low, Growth { now: 0, wanted: 0 });
    for (growth, change) in growing {
        risk = risk.max(growth.warn_unchecked(&name_of(change), blast));
        // Leave out objects that grow only a little. A large one would hide many new pods.
        if growth.is_steep() && !growth.is_jump() {
            sum.now = sum.now.saturating_add(growth.now);
            sum.wanted = sum.wanted.saturating_add(growth.wanted);
        }
    }
    risk.max(sum.warn_unchecked(group, blast))
}

fn name_of(change: &Effect) -> String {
    format!("{} {}", change.object.kind, change.object.name)
}

/// The replicas of a workload before and after a change.
#[derive(Clone, Copy)]
struct Growth {
    now: u32,
    wanted: u32,
}

impl Growth {
    /// Returns `None` unless the change adds replicas to a built-in workload.
    fn of(change: &Effect) -> Option<Growth> {
        let new = Workload::at(&change.object, &change.after).filter(|new| new.kind.has_replicas())?;
        let now = Workload::at(&change.object, &change.before).map_or(0, |old| old.replicas());
        (new.replicas() > now).then_some(Growth { now, wanted: new.replicas() })
    }

    /// Returns the change of an autoscaler's minimum, or of the parallel pods of a job. A new Pod
    /// or DaemonSet counts as one pod.
    fn of_setting(change: &Effect) -> Option<Growth> {
        let (object, states) = (&change.object, [&change.before, &change.after]);
        let [now, wanted] = match Kind::named(&object.kind) {
            Some(Kind::HorizontalPodAutoscaler) => {
                let hpas = states.map(|state| (!state.is_null()).then(|| Hpa::from(state)));
                let target = hpas[1].as_ref()?.spec().scale_target_ref.clone();
                hpas.map(|hpa| {
                    hpa.filter(|hpa| hpa.spec().scale_target_ref == target).map_or(0, |hpa| hpa.min())
                })
            }
            Some(Kind::Job | Kind::CronJob) => {
                states.map(|state| Workload::at(object, state).map_or(0, |job| job.parallelism))
            }
            Some(Kind::Pod | Kind::DaemonSet) if change.creates() => [0, 1],
            _ => return None,
        };
        Some(Growth { now, wanted })
    }

    /// Returns the risk if the room is unknown, and warns of a jump.
    fn warn_unchecked(self, name: &str, blast: &mut BlastRadius) -> Risk {
        if !self.is_jump() {
            return Risk::Low;
        }
        blast.notes.push(Note::RoomUnchecked { name: name.to_string(), count: self.added() });
        Risk::High
    }

    fn added(self) -> u32 {
        self.wanted.saturating_sub(self.now)
    }

    /// Adds the warnings to `blast`.
    async fn assess(
        self,
        cluster: &Cluster,
        ledger: Option<&Ledger>,
        workload: &Workload,
        pods: &[Pod],
        blast: &mut BlastRadius,
    ) -> (Risk, Room) {
        let (Growth { now, wanted }, added) = (self, self.added());
        let like = spec_of_new_pod(workload, pods);
        let mut room = Box::pin(Room::for_pods(cluster, ledger, PodShape::of(workload, like), added)).await;
        // Check the template, because every scheduled pod has a `nodeName`.
        if room == Room::Enough && workload.pod_spec.node_name.is_some() {
            room = Room::Unknown("its pods must all run on one node".into());
        }
        if room == Room::Enough
            && pods.is_empty()
            && quota::may_get_default_requests(cluster, workload, blast).await
        {
            room = Room::Unknown("a LimitRange sets the size of its pods".into());
        }
        blast.notes.extend(shortage(&room, added));
        quota::warn_of_more(cluster, workload.namespace(), [&workload.pod_spec, like], added, blast).await;
        if now > 0 && self.is_jump() {
            blast.notes.push(Note::Jump { wanted, factor: wanted / now });
        }
        (self.risk(&room), room)
    }

    /// Returns true if the increase is large enough to overload a dependency, such as a database.
    fn is_jump(self) -> bool {
        self.wanted >= 20 && self.is_steep()
    }

    /// Returns true if the workload gets its first pods, or at least five times as many.
    fn is_steep(self) -> bool {
        self.wanted >= self.now.saturating_mul(5)
    }

    /// More replicas are easy to revert, but can take resources from others or overload services.
    fn risk(self, room: &Room) -> Risk {
        match (self.is_jump(), room) {
            (true, Room::Enough) | (false, Room::For(..)) => Risk::Medium,
            (true, _) => Risk::High,
            (false, _) => Risk::Low,
        }
    }
}

/// Returns a spec with the size of a new pod. Prefers that of a running pod, because the template
/// lacks defaults and injected sidecars. Skips outdated pods of a StatefulSet that are too small.
fn spec_of_new_pod<'a>(workload: &'a Workload, pods: &'a [Pod]) -> &'a PodSpec {
    let is_updated = |pod: &&Pod| pod.revision() == workload.status.update_revision.as_deref();
    let is_large_enough = |pod: &&Pod| {
        let own = pod.requests();
        requests(&workload.pod_spec).iter().all(|(resource, amount)| own.get(resource) >= Some(amount))
    };
    let like = pods.iter().find(is_updated).or_else(|| pods.iter().find(is_large_enough));
    like.map_or(&workload.pod_spec, |pod| &pod.spec)
}

fn shortage(room: &Room, added: u32) -> Option<Note> {
    match room {
        Room::Enough => None,
        Room::For(free, remedy) => {
            Some(Note::RoomForSome { free: *free, waiting: added - free, remedy: remedy.clone() })
        }
        Room::Unknown(why) => Some(Note::RoomUnknown { why: why.clone() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outdated_pod_gives_the_size_of_new_pods_unless_the_template_is_larger() {
        let spec = |cpu: &str| json!({"containers": [{"resources": {"requests": {"cpu": cpu}}}]});
        let set = json!({"kind": "StatefulSet", "spec": {"template": {"spec": spec("2")}}, "status": {"updateRevision": "new"}});
        for (old, expected) in [("1", "2"), ("3", "3")] {
            let (set, pods) = (Workload::read(&set).unwrap(), [Pod::from(&json!({"spec": spec(old)}))]);
            assert_eq!(*spec_of_new_pod(&set, &pods), cluster::views::typed::<PodSpec>(&spec(expected)));
        }
    }

    #[test]
    fn the_risk_of_more_replicas_depends_on_their_number_and_the_free_room() {
        let unknown = Room::Unknown("no rights".into());
        for (now, wanted, room, risk) in [
            (3, 5, Room::Enough, Risk::Low),
            (3, 5, unknown.clone(), Risk::Low),
            (3, 5, Room::For(1, String::new()), Risk::Medium),
            (2, 500, Room::Enough, Risk::Medium),
            (2, 500, Room::For(100, String::new()), Risk::High),
            (2, 500, unknown, Risk::High),
            (0, 500, Room::For(100, String::new()), Risk::High),
        ] {
            assert_eq!(Growth { now, wanted }.risk(&room), risk, "{now} to {wanted}, {room:?}");
        }
    }
}

//! Decides who may see what, according to the policy. Every page, stream, picture, API call,
//! completion, card and notice uses these functions.

mod card;
pub mod conflicts;
pub mod findings;
pub mod guard;
pub mod incidents;
pub mod inventory;
pub mod needs;
mod objectives;
mod page;
pub mod permission;
mod records;

pub use card::{allows_button, only_for_you, with_allowed_buttons};
pub use guard::{Guard, GuardedPart};
pub use page::Page;

use crate::App;
use actions::policy::{Access, IncidentAction, Policy, Principal, Scope};
use cluster::{Cluster, ClusterHealth};
use engine::identity;
use futures::future::join_all;
use jiff::Timestamp;
use model::{Platform, Refusal, RoomId};
use std::collections::BTreeSet;

/// The names of the clusters that a person may know about.
pub struct VisibleClusters {
    /// Clusters that lists and completions show.
    pub listed: Vec<String>,
    /// Clusters that no list shows, but in which the person may read some objects.
    pub unlisted: Vec<String>,
}

impl App {
    pub fn may_query(&self, who: &Principal, access: &Access, now: Timestamp) -> Result<(), Refusal> {
        let policy = self.policy.current();
        match self.clusters.get(&access.cluster) {
            Ok(cluster) => policy.may_query(who, access, cluster.labels(), now),
            Err(_) => policy.may_query_removed(who, access, now),
        }
    }

    pub fn may_act_on_incident(
        &self,
        action: IncidentAction,
        who: &Principal,
        access: &Access,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        let cluster = self.clusters.get(&access.cluster).ok();
        self.policy.current().may_act_on_incident(
            action,
            who,
            access,
            cluster.as_ref().map(Cluster::labels),
            now,
        )
    }

    /// Whether `who` may read a guarded card, line or picture. Its log lines and fixes can need the
    /// extra permissions [`Guard::log`] and [`Guard::fix`].
    pub fn may_read(&self, who: &Principal, guard: &Guard, now: Timestamp) -> bool {
        if guard.is_open() {
            return true;
        }
        is_approver(&self.policy.current(), who, guard)
            || (guard.needs.iter().all(|access| self.may_query(who, access, now).is_ok())
                && (!guard.everything || self.may_read_everything(who, now)))
    }

    /// Whether `who` may read the requests and incidents of a cluster with any name and labels.
    /// The configured clusters are not enough, because the history of a removed cluster stays.
    pub fn may_read_everything(&self, who: &Principal, now: Timestamp) -> bool {
        let policy = self.policy.current();
        [permission::DESCRIBE, permission::EVENTS]
            .iter()
            .all(|query| policy.may_query_everywhere(who, query, now))
    }

    /// Whether everybody in a chat room may read a guarded text. The readers are the members of the
    /// room's groups, or by default everybody in the policy file. Always true for direct messages
    /// and the console.
    pub fn room_may_read(&self, room: &RoomId, guard: &Guard, now: Timestamp) -> bool {
        if guard.is_open() || room.is_on(Platform::Console) || is_direct_channel(room) {
            return true;
        }
        self.all_may_read(self.config.room(room).and_then(|settings| settings.groups.as_ref()), guard, now)
    }

    /// Whether people may need their own rights in a cluster. True for a removed cluster, whose
    /// setting is unknown.
    pub fn may_impersonate(&self, cluster: &str) -> bool {
        self.clusters.get(cluster).map_or(true, |cluster| cluster.impersonates())
    }

    /// Whether everybody in a chat room may know the names of all clusters and their objects.
    /// With impersonation, Kubernetes can hide some names from some people.
    pub fn room_may_read_all_names(&self, room: &RoomId, now: Timestamp) -> bool {
        let mut guard = Guard::everything();
        for name in self.clusters.names() {
            if self.may_impersonate(&name) {
                return false;
            }
            guard.needs.push(guard::cluster(&name));
            guard.needs.push(Access {
                query: permission::GET.into(),
                cluster: name,
                scope: Scope::AllNamespaces,
            });
        }
        self.room_may_read(room, &guard, now)
    }

    /// Whether all members of these groups may read a guarded text. `None` stands for everybody in
    /// the policy file.
    pub fn all_may_read(&self, groups: Option<&BTreeSet<String>>, guard: &Guard, now: Timestamp) -> bool {
        let readers = self.policy.current().readers(groups);
        !readers.is_empty() && readers.iter().all(|who| self.may_read(who, guard, now))
    }

    /// Whether everybody in a room may read a whole answer. If not, Petrel sends the answer only to
    /// the person who asked.
    pub fn room_may_read_all_parts(&self, room: &RoomId, guard: &Guard, now: Timestamp) -> bool {
        guard.parts().all(|(_, access)| self.room_may_read(room, &access.clone().into(), now))
            && self.room_may_read(room, guard, now)
    }

    /// Returns the clusters that `who` may know about.
    pub fn clusters_for(&self, who: &Principal, now: Timestamp) -> VisibleClusters {
        let is_listed = |name: &String| self.may_query(who, &guard::cluster(name), now).is_ok();
        let (listed, mut unlisted): (Vec<_>, Vec<_>) = self.clusters.names().into_iter().partition(is_listed);
        let policy = self.policy.current();
        unlisted.retain(|name| !policy.hides(who, name, &self.labels(name), now));
        VisibleClusters { listed, unlisted }
    }

    /// Returns the health of the clusters that `who` sees in lists. Does not call hidden clusters,
    /// because the response time would reveal that they exist.
    pub async fn health_for(&self, who: &Principal, now: Timestamp) -> Vec<ClusterHealth> {
        let names = self.clusters_for(who, now).listed;
        let clusters: Vec<Cluster> = names.iter().filter_map(|name| self.clusters.get(name).ok()).collect();
        join_all(clusters.iter().map(Cluster::health)).await
    }

    /// Returns the cluster that a query names. In a cluster with impersonation, calls use the
    /// identity of `who`.
    pub fn client_for(&self, who: &Principal, access: &Access, now: Timestamp) -> Result<Cluster, Refusal> {
        let policy = self.policy.current();
        let refused = |reason| Refusal::Policy { reason };
        let known = self.clusters.get(&access.cluster).ok();
        let cluster = known.filter(|cluster| !policy.hides(who, cluster.name(), cluster.labels(), now));
        let cluster = cluster.ok_or_else(|| refused("There is no such cluster.".to_string()))?;
        self.may_query(who, access, now)?;
        identity::cluster_for(&who.person, &policy, &cluster).map_err(|error| refused(error.to_string()))
    }
}

/// Whether `who` may approve a guarded request: as a member of an approving group, or as a
/// substitute while too few approvers are on call.
fn is_approver(policy: &Policy, who: &Principal, guard: &Guard) -> bool {
    let Guard { approvers, requester, votes, .. } = guard;
    policy.voting_groups(who).iter().any(|group| approvers.contains(group))
        || requester.as_ref().is_some_and(|requester| {
            !policy.stands_in_for(who, requester, approvers, votes.unwrap_or(1)).is_empty()
        })
}

/// Whether a room is a platform's channel for direct messages. Returns false for a room from
/// [`RoomId::direct`], because its id names a user and not a channel.
pub fn is_direct_channel(room: &RoomId) -> bool {
    match (room.platform(), room.local_id().split_once(':')) {
        (Some(Platform::Slack), Some((_, channel))) => channel.starts_with('D'),
        (Some(Platform::Discord), Some((guild, _))) => guild == crate::settings::DIRECT,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_direct_messages_are_direct() {
        let direct = |room: &str| is_direct_channel(&RoomId(room.into()));
        assert!(direct("slack:T1:D9") && direct("discord:dm:9"));
        assert!(!direct("slack:T1:C9") && !direct("discord:100:9") && !direct("console:dm"));
    }
}

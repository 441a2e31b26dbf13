//! Decides who may vote: members of groups, and people who are on call now.
//!
//! The policy file says who can be on call.
//! On-call schedules select some of these people ([`super::PolicyHandle::set_on_call`]).
//! If a schedule is missing or names none of them, all of them count as on call.
//! While Petrel waits for the first read of a schedule, nobody counts as on call.

use super::compiled::{Member, Policy, Rotation};
use super::types::Principal;
use model::{Actor, Person, Quorum, Refusal};
use std::collections::{BTreeMap, BTreeSet};

/// Maps the name of each `[[on_call]]` to the people who are on call now according to schedules.
/// `None` means that Petrel has not read the schedule yet.
pub type OnCall = BTreeMap<String, Option<BTreeSet<Person>>>;

/// Updates which members are on call now.
pub(super) fn update_on_call(members: &mut [Member], rotations: &mut [Rotation], on_call: &OnCall) {
    members.iter_mut().for_each(|member| member.on_call.clear());
    for rotation in rotations {
        let entry = on_call.get(&rotation.name);
        let is_unread = matches!(entry, Some(None));
        let named = |member: &Member| matches!(entry, Some(Some(people)) if people.contains(&member.person));
        let is_selected = members.iter().any(|member| rotation.includes(member) && named(member));
        for member in members.iter_mut() {
            if !is_unread && rotation.includes(member) && (!is_selected || named(member)) {
                member.on_call.push(rotation.name.clone());
            }
        }
        rotation.is_selected = is_selected;
        rotation.is_unread = is_unread;
    }
}

impl Member {
    /// Returns true if this member's vote counts for a quorum from these groups.
    pub fn may_vote(&self, groups: &[String]) -> bool {
        self.human && self.groups.iter().chain(&self.on_call).any(|group| groups.contains(group))
    }
}

impl Policy {
    /// Returns a copy of the policy in which the given people are on call.
    pub(super) fn with_on_call(&self, on_call: &OnCall) -> Policy {
        let mut policy = self.clone();
        update_on_call(&mut policy.members, &mut policy.rotations, on_call);
        policy
    }

    /// Returns the time zone of freezes and of `time` in conditions.
    pub fn zone(&self) -> chrono_tz::Tz {
        self.zone
    }

    /// Returns the names of all `[[on_call]]` entries.
    pub fn rotations(&self) -> Vec<String> {
        self.rotations.iter().map(|rotation| rotation.name.clone()).collect()
    }

    /// Returns true if `group` is an `[[on_call]]` whose schedule Petrel has not read yet.
    pub fn is_unread(&self, group: &str) -> bool {
        self.rotations.iter().any(|rotation| rotation.is_unread && rotation.name == group)
    }

    /// Returns true if a schedule that Petrel has not read yet can put this member into `groups`.
    fn awaits_schedule(&self, member: &Member, groups: &[String]) -> bool {
        let mut unread = self.rotations.iter().filter(|rotation| rotation.is_unread);
        unread.any(|rotation| groups.contains(&rotation.name) && rotation.includes(member))
    }

    /// Returns the people in an `[[on_call]]` entry, each with their name in schedules.
    /// Returns `None` if the policy file has no such entry.
    pub fn rotation(&self, name: &str) -> Option<Vec<(Person, String)>> {
        let rotation = self.rotations.iter().find(|rotation| rotation.name == name)?;
        let members = self.members.iter().filter(|member| rotation.includes(member));
        let name = |member: &Member| member.on_call_as.as_ref().unwrap_or(&member.person.0).clone();
        Some(members.map(|member| (member.person.clone(), name(member))).collect())
    }

    /// Returns true if everybody who may vote for `group` may also vote for one of `others`. An
    /// on-call group qualifies if `others` contains all groups that its members come from.
    pub fn is_within(&self, group: &str, others: &[String]) -> bool {
        let rotation = self.rotations.iter().find(|rotation| rotation.name == group);
        others.iter().any(|other| other == group)
            || rotation.is_some_and(|rotation| rotation.from.iter().all(|from| others.contains(from)))
    }

    /// Returns the voters in these groups who are on call now according to schedules.
    pub fn on_call(&self, groups: &[String]) -> Vec<Person> {
        let selected = self.rotations.iter().filter(|rotation| rotation.is_selected);
        let asked: Vec<&String> =
            selected.map(|rotation| &rotation.name).filter(|name| groups.contains(name)).collect();
        let members = self.members.iter();
        members
            .filter(|member| member.on_call.iter().any(|name| asked.contains(&name)))
            .map(|member| member.person.clone())
            .collect()
    }

    /// Returns the people whose votes count for a quorum from these groups, with their identities.
    pub fn voters(&self, groups: &[String]) -> Vec<(Person, Vec<Actor>)> {
        let members = self.members.iter().filter(|member| member.may_vote(groups));
        members.map(|member| (member.person.clone(), member.identities.clone())).collect()
    }

    /// Checks whether this person's vote counts for the quorum of a request.
    pub fn may_vote(&self, who: &Principal, requester: &Person, quorum: &Quorum) -> Result<(), Refusal> {
        let is_member = self.voting_groups(who).iter().any(|group| quorum.groups.contains(group));
        let entitled =
            is_member || !self.stands_in_for(who, requester, &quorum.groups, quorum.votes).is_empty();
        if entitled { Ok(()) } else { Err(self.not_entitled(&who.person, quorum.groups.clone())) }
    }

    /// Returns true if the voter `who` is still in one of the approving groups. Shifts and sessions
    /// end, so it is enough to be a candidate for on-call, or to have had the provider's group.
    pub fn still_counts(
        &self,
        who: &Principal,
        actor: &Actor,
        groups_at_vote: &[String],
        quorum: &Quorum,
    ) -> bool {
        let provided = if actor.is_from_provider() { groups_at_vote.to_vec() } else { Vec::new() };
        let current = self.voting_groups(&self.with_oidc_groups(who.clone(), provided));
        // An `approve` step without groups needs no membership.
        quorum.groups.is_empty()
            || current.iter().chain(self.off_call(who)).any(|group| quorum.groups.contains(group))
    }

    /// Returns the refusal for a person who is in none of the groups that may vote.
    pub fn not_entitled(&self, person: &Person, groups: Vec<String>) -> Refusal {
        if self.members.iter().any(|member| member.person == *person && self.awaits_schedule(member, &groups))
        {
            let reason = "Petrel has just started and does not know yet who is on call. Try again in a \
                          moment. This takes at most about five minutes.";
            return Refusal::Policy { reason: reason.into() };
        }
        Refusal::NotEntitled { groups }
    }

    /// Returns the groups for which this person may vote.
    /// Returns none for machines and for people who are not in the policy file.
    pub fn voting_groups(&self, who: &Principal) -> Vec<String> {
        let member = self.members.iter().find(|member| member.person == who.person && member.human);
        let provided = who.groups.iter().filter(|group| self.oidc_groups.contains(*group));
        member
            .map(|member| member.groups.iter().chain(&member.on_call).chain(provided).cloned().collect())
            .unwrap_or_default()
    }

    /// Returns the `[[on_call]]` groups for which this person may vote as a substitute. A person
    /// who is off call may vote while too few approvers are on call.
    pub fn stands_in_for(
        &self,
        who: &Principal,
        requester: &Person,
        groups: &[String],
        votes: u32,
    ) -> Vec<String> {
        let mut names = self.off_call(who);
        names.retain(|name| groups.contains(name));
        if names.is_empty() || who.person == *requester || self.has_enough_voters(requester, groups, votes) {
            return Vec::new();
        }
        names.into_iter().cloned().collect()
    }

    /// Returns the `[[on_call]]` entries in which this person can be on call, but is not now.
    pub fn off_call(&self, who: &Principal) -> Vec<&String> {
        let Some(member) = self.members.iter().find(|member| member.person == who.person) else {
            return Vec::new();
        };
        let rotations = self.rotations.iter().filter(|rotation| rotation.includes(member));
        rotations.map(|rotation| &rotation.name).filter(|name| !member.on_call.contains(name)).collect()
    }

    /// Returns the quorum that a request needs now.
    /// If too few other people are on call, everybody who can be on call may approve.
    pub fn quorum_for(&self, requester: &Person, written: &Quorum) -> Quorum {
        if self.has_enough_voters(requester, &written.groups, written.votes) {
            return written.clone();
        }
        self.with_substitutes(written)
    }

    /// Returns the quorum in which everybody who can be on call may approve.
    pub(super) fn with_substitutes(&self, written: &Quorum) -> Quorum {
        let mut groups: Vec<String> = Vec::new();
        for group in &written.groups {
            let rotation = self.rotations.iter().find(|rotation| rotation.name == *group);
            let instead = rotation.map_or(std::slice::from_ref(group), |rotation| &rotation.from);
            groups
                .extend(instead.iter().filter(|group| !groups.contains(group)).cloned().collect::<Vec<_>>());
        }
        Quorum { groups, ..written.clone() }
    }

    /// Returns true if enough people besides the requester can vote. A group of the identity
    /// provider always counts as enough, because Petrel does not know its members. Until Petrel has
    /// read a schedule, everybody who can be on call counts as a voter. So an unread schedule does
    /// not change the quorum.
    pub(super) fn has_enough_voters(&self, requester: &Person, groups: &[String], votes: u32) -> bool {
        let others = self.members.iter().filter(|member| member.person != *requester);
        let voters = others.filter(|member| member.may_vote(groups) || self.awaits_schedule(member, groups));
        groups.iter().any(|group| self.oidc_groups.contains(group)) || voters.count() >= votes as usize
    }

    /// Returns the people besides the requester whose votes count for a quorum from these groups.
    pub fn other_voters(&self, requester: &Person, groups: &[String]) -> Vec<&str> {
        let others = self.members.iter().filter(|member| member.person != *requester);
        others.filter(|member| member.may_vote(groups)).map(|member| member.person.0.as_str()).collect()
    }
}

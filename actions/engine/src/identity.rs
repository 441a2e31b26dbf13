//! Finds the person behind a chat or console identity, and calls clusters in that person's name.

use actions::catalogue::quote;
use actions::policy::{Policy, Principal};
use cluster::{Cluster, ClusterError};
use ledger::{Ledger, LedgerError, Link};
use model::{Actor, Person};

/// Returns the person of an identity, or `None` for strangers.
/// The policy file comes first, then the links that people made with `people link`.
/// Only the links of [`linked`] count.
///
/// The result includes the groups that the identity provider sent for this session.
pub async fn who(policy: &Policy, ledger: &Ledger, actor: &Actor) -> Result<Option<Principal>, LedgerError> {
    let actor = &without_agent(actor);
    let who = match policy.who(actor) {
        Some(who) => Some(who),
        None => match ledger.people().person_of(actor).await? {
            Some(person) if linked(policy, ledger, &person).await?.contains(actor) => policy.person(&person),
            _ => None,
        },
    };
    match who {
        Some(who) if actor.is_from_provider() => {
            let given = ledger.people().session_groups(actor, ledger.now()).await?;
            Ok(Some(policy.with_oidc_groups(who, given)))
        }
        who => Ok(who),
    }
}

/// Returns the command with which a person links this identity to themselves.
pub fn link_command(new: &Actor) -> String {
    format!("people link {}", quote(new.as_str()))
}

/// Returns the identity whose token an AI agent uses: `console:ann` for `agent:console:ann`.
/// Returns other identities unchanged.
pub(crate) fn without_agent(actor: &Actor) -> Actor {
    let owner = actor.as_str().strip_prefix("agent:").and_then(|owner| owner.parse().ok());
    owner.unwrap_or_else(|| actor.clone())
}

/// Returns the linked identities of a person, oldest first. A link counts only while the identity
/// that got its code belongs to that person. So removing a stolen identity from the policy file
/// also suspends the links that it has made.
pub async fn linked(policy: &Policy, ledger: &Ledger, person: &Person) -> Result<Vec<Actor>, LedgerError> {
    let links = ledger.people().links(person).await?.into_iter();
    let counts =
        |link: &Link| belongs_to(policy, &link.by, person) && !belongs_to_other(policy, &link.actor, person);
    Ok(links.filter(counts).map(|link| link.actor).collect())
}

/// Returns true if the policy file assigns an identity to this person.
pub fn belongs_to(policy: &Policy, actor: &Actor, person: &Person) -> bool {
    policy.who(actor).is_some_and(|who| who.person == *person)
}

/// Returns true if the policy file assigns an identity to another person, which overrides a link.
pub fn belongs_to_other(policy: &Policy, actor: &Actor, person: &Person) -> bool {
    policy.who(actor).is_some_and(|who| who.person != *person)
}

/// Returns the cluster with the credentials for this person.
/// With `impersonate = true`, all calls are made in the person's name.
/// Machine accounts use Petrel's own service account.
/// Fails if the policy does not know the person.
pub fn cluster_for(person: &Person, policy: &Policy, cluster: &Cluster) -> Result<Cluster, ClusterError> {
    if !cluster.impersonates() || policy.is_machine(person) {
        return Ok(cluster.clone());
    }
    let user = policy.kubernetes_user(person).ok_or_else(|| ClusterError::Forbidden {
        message: format!(
            "Petrel calls this cluster in the requester's name, but the policy does not name {person}"
        ),
    })?;
    Ok(cluster.acting_as(user))
}

//! Reads the people, machines and on-call schedules of a policy file.

use super::check::{IDENTITY_KINDS, suggestion};
use super::compiled::{Member, Rotation};
use super::file;
use super::source::PolicyText;
use super::types::{PolicyError, Result};
use cluster::RESERVED_PREFIX;
use model::{Actor, NotAnActor, Person};
use std::collections::{BTreeMap, BTreeSet};
use toml::Spanned;

/// Maximum length of the name of a person or group.
const MAX_NAME_BYTES: usize = 128;
/// Characters that names can contain besides letters and digits.
const MARKS: &str = "._-";
/// Characters that Kubernetes users and groups can contain, as in `oidc:ann@example.org`. The last
/// one is a space, as in `Platform Team`.
const KUBERNETES_MARKS: &str = "._-:@/+#| ";

/// Reads people and machines, and checks their identities.
pub fn members(source: &PolicyText<'_>, file: &file::PolicyFile) -> Result<Vec<Member>> {
    let mut owners: BTreeMap<Actor, String> = BTreeMap::new();
    let mut members: Vec<Member> = Vec::new();
    let people = file.person.iter().map(|somebody| (somebody, true));
    for (somebody, human) in people.chain(file.machine.iter().map(|somebody| (somebody, false))) {
        let name = word(source, &somebody.name, "a name", MARKS)?;
        if members.iter().any(|member| member.person.0 == name) {
            let message = format!("there is already a person or machine named '{name}'");
            return Err(source.at(&somebody.name, message));
        }
        if somebody.identities.is_empty() {
            let example = if human { "console:ann" } else { "api:ci" };
            let message = format!("'{name}' has no identity; add one, such as {example}");
            return Err(source.at(&somebody.name, message));
        }
        let mut identities = Vec::new();
        for text in &somebody.identities {
            let identity = identity(source, text, human)?;
            if let Some(owner) = owners.insert(identity.clone(), name.clone()) {
                let message = format!(
                    "{identity} already belongs to '{owner}'; an identity belongs to one person only"
                );
                return Err(source.at(text, message));
            }
            identities.push(identity);
        }
        let mut groups = Vec::new();
        for group in &somebody.groups {
            let group = kubernetes_word(source, group, "a group")?;
            if !groups.contains(&group) {
                groups.push(group);
            }
        }
        if let Some(user) = somebody.kubernetes_user.as_ref().filter(|_| !human) {
            let message = "only a [[person]] has a kubernetes_user; machines use Petrel's account";
            return Err(source.at(user, message));
        }
        let user = somebody.kubernetes_user.as_ref();
        let user = user.map(|user| kubernetes_word(source, user, "a Kubernetes user name")).transpose()?;
        let on_call_as = match &somebody.on_call_as {
            Some(name) if !human => return Err(source.at(name, "only a [[person]] can be on call")),
            Some(name) if name.get_ref().trim().is_empty() => {
                return Err(source.at(name, "write the name or mail address that the on-call schedule uses"));
            }
            name => name.as_ref().map(|name| name.get_ref().trim().to_string()),
        };
        members.push(Member {
            person: Person(name),
            identities,
            groups,
            human,
            kubernetes_user: user,
            on_call_as,
            on_call: Vec::new(),
        });
    }
    Ok(members)
}

/// Returns the machine for healing rules and forecasts. It has the kinds of identities that the file
/// leaves out. A file that lists some alerts thereby refuses all others.
pub fn built_in(members: &[Member]) -> Member {
    let named: BTreeSet<&str> =
        members.iter().flat_map(|member| &member.identities).map(Actor::kind).collect();
    let kinds = ["alert", "forecast"].into_iter().filter(|kind| !named.contains(kind));
    let mut name = "petrel".to_string();
    while members.iter().any(|member| member.person.0 == name) {
        name.push('_');
    }
    Member {
        person: Person(name),
        identities: kinds.filter_map(|kind| format!("{kind}:*").parse().ok()).collect(),
        groups: vec!["machines".into()],
        human: false,
        kubernetes_user: None,
        on_call_as: None,
        on_call: Vec::new(),
    }
}

/// Reads an identity. People and machines have different kinds of identities.
fn identity(source: &PolicyText<'_>, text: &Spanned<String>, human: bool) -> Result<Actor> {
    let identity: Actor =
        text.get_ref().parse().map_err(|error: NotAnActor| source.at(text, error.to_string()))?;
    let kind = identity.kind();
    if !IDENTITY_KINDS.contains(&kind) {
        let message = format!("there is no kind of identity '{kind}'{}", suggestion(kind, IDENTITY_KINDS));
        return Err(source.at(text, message));
    }
    let is_alone = matches!(kind, "alert" | "schedule" | "forecast");
    if (human && is_alone) || (!human && identity.is_in_chat()) {
        let (is, table) = if human { ("a machine", "[[machine]]") } else { ("a person", "[[person]]") };
        return Err(source.at(text, format!("{identity} is {is}; write it under {table}")));
    }
    Ok(identity)
}

/// Reads the `[[on_call]]` entries. An empty group causes only a warning, so that the removal of
/// its last member takes effect.
pub fn rotations(
    source: &PolicyText<'_>,
    file: &file::PolicyFile,
    members: &[Member],
    warnings: &mut Vec<PolicyError>,
) -> Result<Vec<Rotation>> {
    let people = members.iter().filter(|member| member.human);
    let groups: BTreeSet<&str> = people.flat_map(|member| &member.groups).map(String::as_str).collect();
    let mut rotations: Vec<Rotation> = Vec::new();
    for raw in &file.on_call {
        let name = word(source, &raw.name, "a name", MARKS)?;
        if groups.contains(name.as_str()) || rotations.iter().any(|rotation| rotation.name == name) {
            let message = format!("there is already a group or an [[on_call]] named '{name}'");
            return Err(source.at(&raw.name, message));
        }
        let from = raw.from.get_ref();
        if from.is_empty() {
            return Err(source.at(&raw.from, "say who can be on call: from = [\"a group\"]"));
        }
        for group in from {
            if !groups.contains(group.get_ref().as_str()) {
                warnings.push(nobody_in(source, group, groups.iter().copied()));
            }
        }
        let from = from.iter().map(|group| group.get_ref().clone()).collect();
        rotations.push(Rotation { name, from, is_selected: false, is_unread: false });
    }
    Ok(rotations)
}

pub fn nobody_in<'a>(
    source: &PolicyText<'_>,
    group: &Spanned<String>,
    known: impl Iterator<Item = &'a str>,
) -> PolicyError {
    let name = group.get_ref();
    let known: Vec<&str> = known.collect();
    source.at(group, format!("nobody is in the group '{name}'{}", suggestion(name, &known)))
}

/// Reads a name of letters, digits and `marks`.
fn word(source: &PolicyText<'_>, text: &Spanned<String>, what: &str, marks: &str) -> Result<String> {
    let value = text.get_ref();
    if value.is_empty()
        || value.len() > MAX_NAME_BYTES
        || !value.chars().all(|c| c.is_ascii_alphanumeric() || marks.contains(c))
    {
        let (spaces, marks) = (if marks.contains(' ') { " spaces," } else { "" }, marks.trim());
        let message = format!(
            "{what} must have 1 to {MAX_NAME_BYTES} characters: letters, digits,{spaces} and any of {marks}"
        );
        return Err(source.at(text, message));
    }
    Ok(value.clone())
}

/// Reads the name of a Kubernetes user or group.
/// Refuses names that would give people the permissions of Kubernetes' own components.
pub fn kubernetes_word(source: &PolicyText<'_>, text: &Spanned<String>, what: &str) -> Result<String> {
    let name = word(source, text, what, KUBERNETES_MARKS)?;
    // HTTP removes these spaces from the headers that name the user and the groups.
    if name.trim() != name {
        return Err(source.at(text, format!("{what} must not begin or end with a space")));
    }
    if name.starts_with(RESERVED_PREFIX) {
        return Err(source.at(text, format!("names that begin with {RESERVED_PREFIX} belong to Kubernetes")));
    }
    Ok(name)
}

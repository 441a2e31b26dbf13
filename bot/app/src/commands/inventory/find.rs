//! The commands `find` and `owner`: which objects exist in all clusters, and who is responsible for
//! them.

use crate::access::inventory::access;
use crate::access::{Guard, guard};
use crate::cards::note::InventoryNote;
use crate::cards::{Card, CardField, Table, Tone, draw};
use crate::commands::grammar::OwnLine;
use crate::commands::line::target;
use crate::commands::reply::{Caller, CommandResult, Reply};
use crate::shown::Shown;
use crate::{App, address};
use actions::policy::Access;
use cluster::by_word;
use ledger::{InventoryFilter, LabelFilter, LedgerError, VersionFilter};
use model::{KnownObject, ObjectVersion, Target};

const MAX_RESULTS: u32 = 50;

/// Parses a search such as `checkout`, `deploy/checkout`, `image=log4j:2.14` or `label app=web`.
pub fn filter_of(text: &str, limit: u32) -> InventoryFilter {
    let mut filter = InventoryFilter { limit, ..InventoryFilter::default() };
    let (mut rest, mut is_label) = (Vec::new(), false);
    for word in text.split_whitespace() {
        if std::mem::take(&mut is_label) {
            let (label, value) =
                word.split_once('=').map_or((word, None), |(label, value)| (label, Some(value)));
            filter.label = Some(LabelFilter { name: label.into(), value: value.map(String::from) });
        } else if word == "label" {
            is_label = true;
        } else if let Some(image) = word.strip_prefix("image=") {
            filter.image = Some(image.into());
        } else if let Some((kind, name)) =
            word.split_once('/').and_then(|(kind, name)| Some((by_word(kind)?, name)))
        {
            filter.kinds = vec![kind.name().into()];
            rest.push(name);
        } else {
            rest.push(word);
        }
    }
    if is_label {
        rest.push("label");
    }
    filter.text = Some(rest.join(" ")).filter(|text| !text.is_empty());
    filter
}

pub async fn find(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let words: Vec<&str> =
        command.matches.get_many::<String>("words").into_iter().flatten().map(String::as_str).collect();
    let text = words.join(" ");
    let mut found = app.objects_for(&caller.who, filter_of(&text, MAX_RESULTS + 1), caller.now).await?;
    let has_more = found.len() > MAX_RESULTS as usize;
    found.truncate(MAX_RESULTS as usize);
    let clusters = app.clusters_for(&caller.who, caller.now).listed;
    let mut notes = app.inventory_notes(&clusters, caller.now).await?;
    if has_more {
        notes.insert(0, InventoryNote::FirstResults(MAX_RESULTS));
    }
    // Require permission to see all searched clusters if the answer has notes or is empty. Notes
    // name clusters, and an empty result reveals something about each of them.
    let named =
        clusters.iter().filter(|_| !notes.is_empty() || found.is_empty()).map(|name| guard::cluster(name));
    let needs: Vec<Access> = found.iter().map(access).chain(named).collect();
    let title = match found.len() {
        0 => format!("Nothing found for {text}"),
        1 => format!("1 object for {text}"),
        all => format!("{all} objects for {text}"),
    };
    let header = ["name", "kind", "namespace", "cluster", "state", "images"];
    let links = found.iter().map(|one| link(one).unwrap_or_default());
    Ok(Reply::public(Card {
        table: Table::new(&header, found.iter().map(row), links),
        footer: InventoryNote::join(&notes, " · "),
        guard: Guard::all(needs.into_iter().map(Guard::from)),
        ..Card::titled(Tone::Neutral, title)
    }))
}

/// Returns the path of an object's page in the console.
pub fn link(object: &KnownObject) -> Option<String> {
    address::object(&object.cluster, object.namespace.as_deref(), &object.kind, &object.name)
}

fn row(object: &KnownObject) -> Vec<String> {
    let details = &object.details;
    let state = match (details.ready, details.desired, &details.phase) {
        (Some(ready), Some(desired), _) => format!("{ready}/{desired} ready"),
        (.., phase) => phase.clone().unwrap_or_default(),
    };
    let namespace = object.namespace.clone().unwrap_or_default();
    vec![
        object.name.clone(),
        object.kind.clone(),
        namespace,
        object.cluster.clone(),
        state,
        object.images.join(", "),
    ]
}

pub async fn owner(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let typed = target(command)?;
    let namespace = typed.namespace.as_deref();
    let Some(object) = one(app, caller, &typed.cluster, &typed.kind, &typed.name, namespace).await? else {
        let notes = app.inventory_notes(std::slice::from_ref(&typed.cluster), caller.now).await?;
        let text = InventoryNote::join(&notes, " · ").map(Shown::own);
        let card = Card { text, ..Card::titled(Tone::Neutral, format!("There is no {typed}")) };
        return Ok(Reply::visible_to(app, caller, Card { guard: Guard::configuration(&typed), ..card }));
    };
    // Versions contain the configuration, so the caller also needs the right to `describe` the
    // object.
    let target = Target { namespace: object.namespace.clone(), ..typed };
    app.may_query(&caller.who, &Access::describe(&target), caller.now)?;
    let namespace = target.namespace.as_deref();
    let above = match object.owner.as_deref().and_then(|owner| owner.split_once('/')) {
        Some((kind, name)) => one(app, caller, &target.cluster, kind, name, namespace).await?,
        None => None,
    };
    let around = match namespace {
        Some(namespace) => one(app, caller, &target.cluster, "Namespace", namespace, None).await?,
        None => None,
    };
    let mut fields: Vec<(String, String)> = Vec::new();
    let mut contacts = [Some(&object), above.as_ref(), around.as_ref()].into_iter().flatten().map(contacts);
    fields.extend(contacts.find(|contacts| !contacts.is_empty()).unwrap_or_default());
    let managed_by =
        [Some(&object), above.as_ref()].into_iter().flatten().find_map(|one| one.details.managed_by.clone());
    fields.extend(managed_by.map(|tool| ("Managed by".to_string(), tool)));
    fields.extend(object.owner.clone().map(|owner| ("Part of".to_string(), owner)));
    let last = app.ledger.inventory().versions(&VersionFilter::of(&target, 1)).await?;
    fields.extend(last.first().map(|version| ("Last change".to_string(), change(version))));
    let text = fields.is_empty().then(|| "No label or annotation names an owner, such as `team`.".into());
    let others = above.iter().chain(&around).map(|other| Guard::from(access(other)));
    let card = Card {
        text,
        fields: fields.into_iter().map(CardField::own).collect(),
        link: link(&object),
        cluster: Some(draw::badge(&target.cluster, &app.labels(&target.cluster))),
        guard: Guard::all(others.chain([Guard::configuration(&target)])),
        ..Card::titled(Tone::Neutral, format!("Owner of {} {}", target.kind, target.name))
    };
    Ok(Reply::public(app.with_staleness_note(card, std::slice::from_ref(&target.cluster), caller.now).await?))
}

/// Finds an object that the caller may see.
async fn one(
    app: &App,
    caller: &Caller,
    cluster: &str,
    kind: &str,
    name: &str,
    namespace: Option<&str>,
) -> Result<Option<KnownObject>, LedgerError> {
    let filter = InventoryFilter {
        clusters: vec![cluster.into()],
        kinds: vec![kind.into()],
        namespace: namespace.map(String::from),
        name: Some(name.into()),
        limit: 1,
        ..InventoryFilter::default()
    };
    Ok(app.objects_for(&caller.who, filter, caller.now).await?.pop())
}

/// Returns labels and annotations that name a team or a person.
pub(crate) fn contacts(object: &KnownObject) -> Vec<(String, String)> {
    let is_contact =
        |key: &str| actions::watcher::CONTACTS.contains(&key.rsplit('/').next().unwrap_or_default());
    let all = object.labels.iter().filter(|(key, _)| is_contact(key)).chain(&object.details.contacts);
    all.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn change(version: &ObjectVersion) -> String {
    let by = match version.request {
        Some(request) => format!("request {}", request.short()),
        None => version.manager.clone(),
    };
    let what = if version.changes.is_empty() { "first known version".into() } else { version.summary() };
    format!("{} by {by}: {what}", draw::time(version.at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_select_by_name_kind_image_and_label() {
        let filter = filter_of("deploy/check prod-eu image=log4j:2.14 label app=web", 5);
        assert_eq!(
            (filter.kinds, filter.text.as_deref()),
            (vec!["Deployment".into()], Some("check prod-eu"))
        );
        assert_eq!(filter.image.as_deref(), Some("log4j:2.14"));
        assert_eq!(filter.label, Some(LabelFilter { name: "app".into(), value: Some("web".into()) }));
        assert_eq!(filter_of("label", 5).text.as_deref(), Some("label"));
    }
}

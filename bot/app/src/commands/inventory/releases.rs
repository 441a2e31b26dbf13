//! The commands `releases` and `release NAME` show the Helm releases on all clusters.

use crate::App;
use crate::cards::{Card, CardField, Code, Tone, draw};
use crate::commands::grammar::{CLUSTER, NAMESPACE, OwnLine};
use crate::commands::reply::{Caller, CommandResult, Reply};
use crate::releases::{InstalledRelease, ReleaseFilter, Releases, find, history, table};
use crate::shown::Shown;
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(20);

pub async fn list(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let found = find(app, &caller.who, &asked(command), caller.now).await?;
    Ok(Reply::public(all("Helm releases", found)))
}

pub async fn show(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let name = command.text("name").unwrap_or_default();
    let releases =
        find(app, &caller.who, &ReleaseFilter { name: Some(name), ..asked(command) }, caller.now).await?;
    Ok(Reply::public(match releases.found.as_slice() {
        [one] if one.content.is_some() => {
            let text = (!releases.troubles.is_empty()).then(|| {
                "Petrel cannot read some clusters, which may also have this release. \
                 Type `releases` to list these clusters."
                    .into()
            });
            Card { text, guard: releases.guard, ..details(one) }
        }
        _ => all(&format!("Release {name}"), releases),
    }))
}

fn asked(command: &OwnLine) -> ReleaseFilter<'_> {
    ReleaseFilter {
        cluster: command.text(CLUSTER),
        namespace: command.text(NAMESPACE),
        name: None,
        within: WITHIN,
    }
}

fn all(title: &str, releases: Releases) -> Card {
    let Releases { found, guard, troubles } = releases;
    let none = (found.is_empty() && troubles.is_empty()).then(|| {
        "There are no releases that you may see. If you may not read all namespaces, add `-n NAMESPACE`."
            .to_string()
    });
    let text: Vec<String> = none.into_iter().chain(troubles).collect();
    Card {
        text: (!text.is_empty()).then(|| Shown::own(text.join("\n"))),
        table: (!found.is_empty()).then(|| table(&found)),
        footer: Some("`release NAME` shows history, values and notes.".into()),
        link: Some("/releases".into()),
        guard,
        ..Card::titled(Tone::Neutral, title)
    }
}

fn details(release: &InstalledRelease) -> Card {
    let (newest, content) = (&release.history[0], release.content.clone().unwrap_or_default());
    let health = release.health.as_ref().map(|health| health.text.clone());
    let fields = [
        ("Chart", content.chart_with_version),
        ("Namespace", newest.namespace.clone()),
        ("Status", format!("{}: {}", newest.status, content.description)),
        ("Health", health.unwrap_or_default()),
    ];
    let fields = fields.into_iter().filter(|(_, value)| !value.is_empty());
    Card {
        cluster: Some(draw::badge(release.cluster.name(), release.cluster.labels())),
        fields: fields.map(|(label, value)| CardField::new(label, Shown::own(value))).collect(),
        table: Some(history(&release.history)),
        code: Some(content.values_and_notes).filter(|text| !text.is_empty()).map(Code::plain),
        link: Some(format!("/releases/{}/{}", newest.namespace, newest.release)),
        ..Card::titled(Tone::Neutral, format!("Release {}, revision {}", newest.release, newest.number))
    }
}

//! Links to filled forms of the commands that apply to an object.

use crate::console::auth::viewer::Viewer;
use crate::console::chat::command::EDIT;
use crate::console::chat::rooms::offers;
use crate::console::draw::object::CommandLink;
use app::{App, address};
use model::{Kind, Kinds, MEASURED, Target, action_name, kinds};

type FormValues = &'static [(&'static str, &'static str)];
/// Frequent commands, each with its label and further fields of its form.
const USUAL: [(&str, &str, FormValues); 8] = [
    (action_name::RESTART, "Restart", &[]),
    (action_name::SCALE, "Scale", &[]),
    (action_name::ROLLBACK, "Roll back", &[]),
    (action_name::HPA, "Propose an HPA", &[("do", "propose")]),
    (action_name::DRILL, "Run a drill", &[]),
    (action_name::DRAIN, "Drain", &[]),
    (action_name::APPLY, "Apply files", &[]),
    (action_name::PREPARE, "Prepare for load", &[]),
];
const WITH_LOGS: Kinds = kinds![Deployment, StatefulSet, DaemonSet, Rollout, Pod, Job];

/// Returns links to frequent commands about an object, then to all other commands for it.
pub fn links(app: &App, viewer: &Viewer, target: &Target) -> (Vec<CommandLink>, Vec<CommandLink>) {
    let typed = format!("{}/{}", target.kind.to_ascii_lowercase(), target.name);
    let link = |command: &str, label: &str, about: &str, fields: &[(&str, &str)]| {
        let address = address::command(command, &target.cluster, target.namespace.as_deref(), &typed, fields);
        CommandLink { address, label: label.into(), about: about.into(), is_reference: false }
    };
    let namespace =
        if target.kind == Kind::Namespace { Some(target.name.as_str()) } else { target.namespace.as_deref() };
    let is_taken = |command: &str| offers(app, viewer, command, Some(&target.cluster), namespace);
    let fitting: Vec<_> = app
        .catalogue
        .actions()
        .into_iter()
        .filter(|action| action.definition().targets.kinds.contains(&target.kind.as_str()))
        .filter(|action| is_taken(action.name()))
        .collect();
    let mut usual = Vec::new();
    for (kinds, command, label) in [(WITH_LOGS, "logs", "Show logs"), (MEASURED, "forecast", "Show forecast")]
    {
        if kinds.contains(&target.kind) && is_taken(command) {
            usual.push(link(command, label, "", &[]));
        }
    }
    for (command, label, fields) in USUAL {
        if fitting.iter().any(|action| action.name() == command) {
            usual.push(link(command, label, "", fields));
        }
    }
    // Only the kinds that `restore` accepts have stored versions.
    let has_versions = capacity::BUILT_IN
        .action(action_name::RESTORE)
        .is_some_and(|restore| restore.definition().targets.kinds.contains(&target.kind.as_str()));
    if let Some(namespace) = namespace.filter(|_| has_versions && is_taken(action_name::APPLY)) {
        let place = format!("ns/{namespace}");
        let address = address::command(action_name::APPLY, &target.cluster, None, &place, &[(EDIT, &typed)]);
        usual.push(CommandLink { address, label: "Edit".into(), about: String::new(), is_reference: false });
    }
    let is_measured = MEASURED.contains(&target.kind);
    let place =
        address::query([("cluster", target.cluster.as_str()), ("namespace", namespace.unwrap_or_default())]);
    let of_object = |command: &str| link(command, "", "", &[]).address;
    let drift = if has_versions { of_object("drift") } else { format!("/commands/drift?{place}") };
    for (label, address, applies) in [
        ("Capacity", format!("/capacity?{place}"), is_measured),
        ("Cost", format!("/commands/cost?{place}&by=workload"), is_measured && is_taken("cost")),
        ("Volumes", format!("/commands/volumes?{place}"), is_measured && is_taken("volumes")),
        ("Versions", of_object("versions"), has_versions && is_taken("versions")),
        ("Drift", drift, (has_versions || is_measured) && is_taken("drift")),
    ] {
        usual.extend(applies.then(|| CommandLink {
            address,
            label: label.into(),
            about: String::new(),
            is_reference: true,
        }));
    }
    let others = fitting.iter().filter(|action| USUAL.iter().all(|(command, ..)| *command != action.name()));
    let more = others.map(|action| link(action.name(), action.name(), action.definition().about, &[]));
    (usual, more.collect())
}

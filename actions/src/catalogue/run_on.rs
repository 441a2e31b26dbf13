//! `run-on` runs a program on the machines of nodes.

use super::definition::is_selector;
use super::prelude::*;
use super::support::chosen::{counted, nodes_in_words, select_objects};
use cluster::views::{Node, OfKind};
use cluster::{Cluster, NODES, host};
use futures::future::try_join_all;
use model::{Flow, Item, Kind, kinds};
use std::collections::BTreeSet;
use text::secret::hide;

pub struct RunOn;

const DEFINITION: Definition = Definition {
    name: action_name::RUN_ON,
    about: "Run a program on the machines of nodes",
    targets: Targets { kinds: kinds![Node].names, refusal: "has no machine of its own", many: true },
    parameters: &[Parameter::after_target(
        "command",
        ValueKind::Text,
        "A program that the configuration allows, with its arguments, in quotes: \"df -h /data\"",
    )],
    example: "run-on node/pool=gpu \"df -h /data\" -c prod-eu",
    // The definition says medium risk, so that healing rules can use this action without `verify`.
    // The program reports its own success. Each plan still has a high risk, because Petrel does not
    // know what the program does.
    risk: Risk::Medium,
    rights: &[(&[Get, List], &[NODES])],
};

#[derive(Deserialize)]
struct RunOnParameters {
    command: String,
}

impl Action for RunOn {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let RunOnParameters { command } = read_parameters(parameters)?;
        if hide(&command) != command {
            return Err(
                "the command seems to contain a secret, which everybody would see; remove the secret".into(),
            );
        }
        // Refuse line breaks, because in the diff a second line would look like another command.
        if command.contains(char::is_control) {
            return Err("the command contains a line break or another control character; remove it".into());
        }
        words(&command).map(drop).map_err(|why| ArgumentError::at(&command, why))
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(plan(context))
    }
}

/// Splits the program and its arguments. Quotes work as in a shell, but no shell runs.
fn words(command: &str) -> Result<Vec<String>, String> {
    match shell_words::split(command) {
        Ok(words) if !words.is_empty() => Ok(words),
        Ok(_) => Err("the command is empty".into()),
        Err(error) => Err(format!("cannot split '{}' into words: {error}", command.escape_debug())),
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let PlanContext { cluster, target, parameters, .. } = context;
    let RunOnParameters { command } = read_parameters(parameters)?;
    let command = words(&command).map_err(PlanError::Invalid)?;
    let asked = Kind::Node.object(None, &target.name);
    let nodes = machines(cluster, &asked).await?;
    let (mut steps, mut items) = (Vec::new(), Vec::new());
    for (index, node) in (0..).zip(&nodes) {
        let node = Node::from(node).reference();
        host::check(cluster, &node.name, &command)?;
        items.push(Item { name: node.name.clone(), steps: vec![index] });
        steps.push(Step::OnHost { node, command: command.clone(), at_once: nodes.len() as u32 });
    }
    let names: Vec<String> = items.iter().map(|item| item.name.clone()).collect();
    let summary = format!("run {} on {}", command[0], nodes_in_words(&names));
    Ok(Plan {
        steps,
        // The command comes first, because cards cut off a long list of nodes.
        diff: format!("+{}\n@@ on {} @@\n", shell_words::join(&command), names.join(", ")),
        blast: BlastRadius { objects: Some(counted("Node", nodes.len())), ..BlastRadius::default() },
        risk: Risk::High,
        flow: Flow { items, ..Flow::default() },
        verify: Verify { conditions: Vec::new(), within_s: 300 },
        ..context.blank_plan(summary)
    })
}

/// Returns the nodes that the target names, and machines outside of the cluster.
async fn machines(cluster: &Cluster, asked: &ObjectRef) -> Result<Vec<Value>> {
    if is_selector(&asked.name) {
        return select_objects(cluster, asked).await;
    }
    let names: BTreeSet<&str> = asked.name.split(',').collect();
    let named = |name: &str| ObjectRef { name: name.into(), ..asked.clone() };
    let read = names.into_iter().map(|name| async move { host::machine(cluster, &named(name)).await });
    Ok(try_join_all(read).await?)
}

#[cfg(test)]
mod tests {
    use super::{super::action::typed, *};

    #[test]
    fn the_command_is_one_text_that_is_split_into_words() {
        assert_eq!(words("ls '/var/log/a b'").unwrap(), ["ls", "/var/log/a b"]);
        assert!(words("ls 'a").unwrap_err().contains("into words"));
        assert!(typed(&RunOn, "run-on pool=gpu df").is_ok());
        assert!(typed(&RunOn, "run-on pool=gpu").is_err());
        assert!(typed(&RunOn, "run-on pool=gpu 'ls a\n+df'").unwrap_err().contains("a line break"));
        let refused = typed(&RunOn, "run-on pool=gpu 'mysqladmin -phunter2 ping'").unwrap_err();
        assert!(refused.contains("a secret") && !refused.contains("hunter2"), "{refused}");
    }
}

//! `spare-nodes` keeps empty nodes in an autoscaled pool: a number of them for some time, or as many as
//! the forecast needs, with a standing plan.

use super::owner::named_pool;
use super::placeholders;
use super::spare_plan::{self, SpareOptions};
use crate::nodes::MAX_SPARE_NODES;
use actions::catalogue::effect;
use actions::catalogue::{POOL, prelude::*};
use actions::nodes::{Layout, PROVIDERS};
use cluster::{CAPACITY_BUFFERS, CONFIG_MAPS, NODE_CLAIMS, NODES, PERSISTENT_VOLUMES, PRIORITY_CLASSES};
use model::{Quantity, Target};
use std::time::Duration;

const MAX_AMOUNT_BYTES: usize = 20;

pub struct SpareNodes;

const DEFINITION: Definition = Definition {
    name: "spare-nodes",
    about: "Keep empty nodes ready in an autoscaled pool, by its forecast or for some time",
    targets: Targets { kinds: &[POOL], refusal: "is not a node pool", many: false },
    parameters: &[
        Parameter::after_target(
            "nodes",
            ValueKind::Count(0..=MAX_SPARE_NODES),
            "Number of empty nodes; by default a standing plan follows the forecast, and 0 ends it",
        )
        .optional(),
        Parameter { help: "With a number: how long, such as 2h", ..TEMPORARY },
        Parameter::option(
            "cpu",
            ValueKind::Text,
            "Cores to reserve for each node, such as 3; by default most of a node",
        ),
        Parameter::option("memory", ValueKind::Text, "Memory to reserve for each node, such as 12Gi"),
        Parameter::option(
            "max",
            ValueKind::Count(1..=MAX_SPARE_NODES),
            "The most spare nodes of a plan; by default what the last week needed",
        ),
        Parameter::option(
            "safety",
            ValueKind::Choice(&["low", "normal", "high"]),
            "More safety costs more nodes, and pods wait less often; by default normal",
        ),
        Parameter::option(
            "hours",
            ValueKind::Count(1..=8760),
            "How long the plan lasts; by default it has no end",
        ),
    ],
    example: "spare-nodes pool/web 2 --for 3h -n default -c prod-eu --why \"the sale starts\"",
    risk: Risk::Medium,
    rights: &[
        (&[Get, Create, Patch, Delete], &[DEPLOYMENTS, CAPACITY_BUFFERS]),
        (&[Get, Create], &[PRIORITY_CLASSES]),
        (&[List], &[NODES, PODS, PERSISTENT_VOLUMES, NODE_CLAIMS]),
        (&[List], &PROVIDERS),
        (&[Get], &[CONFIG_MAPS]),
    ],
};

#[derive(Deserialize)]
struct Parameters {
    nodes: Option<u32>,
    for_s: Option<u32>,
    cpu: Option<String>,
    memory: Option<String>,
}

impl Action for SpareNodes {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let Parameters { nodes, for_s, cpu, memory } = read_parameters(parameters)?;
        let is_fixed = for_s.is_some() || cpu.is_some() || memory.is_some();
        let options: SpareOptions = read_parameters(parameters)?;
        let wrong = match nodes {
            None | Some(0) if is_fixed => {
                Some("--for, --cpu and --memory need a number of nodes above 0; a standing plan has --hours")
            }
            Some(_) if options != SpareOptions::default() => {
                Some("--max, --safety and --hours are for a standing plan; leave out the number")
            }
            Some(1..) if for_s.is_none() => Some("a number of nodes needs --for, such as --for 2h"),
            _ => None,
        };
        if let Some(why) = wrong {
            return Err(ArgumentError::from(why.to_string()));
        }
        let is_valid = |text: &str| {
            text.len() <= MAX_AMOUNT_BYTES && text.parse::<Quantity>().is_ok_and(|amount| amount.millis() > 0)
        };
        match cpu.iter().chain(&memory).find(|text| !is_valid(text)) {
            Some(text) => {
                Err(ArgumentError::at(text, "write an amount above zero, such as 3, 500m or 12Gi".into()))
            }
            None => Ok(()),
        }
    }

    /// A proposal reads two weeks of requests by the minute, learns from them, and replays them.
    fn planning_needs(&self, _: &Target) -> Duration {
        Duration::from_secs(45)
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(async move {
            let Parameters { nodes, cpu, memory, .. } = read_parameters(context.parameters)?;
            match nodes {
                None => Box::pin(spare_plan::propose(context)).await,
                Some(0) => Box::pin(spare_plan::end(context)).await,
                Some(nodes) => Box::pin(for_some_time(context, nodes, cpu, memory)).await,
            }
        })
    }
}

async fn for_some_time(
    context: PlanContext<'_>,
    nodes: u32,
    cpu: Option<String>,
    memory: Option<String>,
) -> Result<Plan> {
    let layout = Layout::read(context.cluster, context.ledger).await?;
    let pool = named_pool(&layout, &context.target.name)?;
    let mut blast = effect::scaled(0, nodes);
    match placeholders::autoscaler(context, &layout, &pool.name).await? {
        Some(provider) if pool.size() + nodes > provider.max_nodes => blast.notes.push(Note::PoolLimit),
        Some(_) => {}
        None => blast.notes.push(Note::NoPoolAutoscaler),
    }
    let object = placeholders::reference(context, &pool.name);
    let [usual_cpu, usual_memory] = pool.template().placeholder();
    let amounts = json!({"cpu": cpu.unwrap_or(usual_cpu), "memory": memory.unwrap_or(usual_memory)});
    let body = placeholders::deployment(&object, pool.template(), nodes, &amounts);
    let summary =
        format!("keep {nodes} spare {} in pool {}", if nodes == 1 { "node" } else { "nodes" }, pool.name);
    apply_time_limit(context, placeholders::create(context, vec![(object, body)], blast, summary).await?)
        .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use actions::catalogue::typed;

    #[test]
    fn spare_nodes_need_an_end_and_amounts_above_zero() {
        let read = |options: &str| typed(&SpareNodes, &format!("spare-nodes pool/web 2 {options}"));
        assert!(read("--for 1h --cpu 2500m --memory 12Gi").is_ok());
        for wrong in ["--cpu 3", "--for 1h --cpu 0", "--for 1h --memory much"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_plan_and_a_number_have_their_own_options() {
        for (rest, is_valid) in [
            ("", true),
            ("--max 4 --safety high --hours 8", true),
            ("0", true),
            ("--for 1h", false),
            ("--cpu 3", false),
            ("0 --for 1h", false),
            ("2 --for 1h --max 4", false),
        ] {
            assert_eq!(
                typed(&SpareNodes, format!("spare-nodes pool/web {rest}").trim()).is_ok(),
                is_valid,
                "{rest}"
            );
        }
    }
}

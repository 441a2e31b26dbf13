//! `rightsize` shows the advice for a workload's requests, limits and autoscaler.

use crate::load::{LoadSource, SizeAdvice, SizeFinding, Sizing};
use actions::query::question;
use actions::query::question::{Answer, Query, QueryContext, QueryError, Result, place, reference, target};
use cluster::objects::accept;
use cluster::{
    AUTOSCALERS, DAEMON_SETS, DEPLOYMENTS, LIMIT_RANGES, PODS, QUOTAS, Right, STATEFUL_SETS, Verb, may,
};
use connect::metric::digits;
use futures::future::BoxFuture;
use model::{Prices, Resource, WORKLOADS};
use text::duration::duration;

pub struct Rightsize;

impl Query for Rightsize {
    fn name(&self) -> &'static str {
        "rightsize"
    }

    fn command(&self) -> clap::Command {
        clap::Command::new("rightsize")
            .about("Recommend resource requests for a workload, based on its usage")
            .arg(target("The workload: deploy/checkout"))
            .after_help("Example: rightsize deploy/checkout -n shop -c prod-eu")
    }

    fn rights(&self) -> Vec<Right> {
        [
            may([Verb::Get], [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, cluster::ARGO_ROLLOUTS]),
            may([Verb::List], [PODS, AUTOSCALERS, LIMIT_RANGES, QUOTAS]),
        ]
        .concat()
    }

    fn answer<'a>(&self, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        let QueryContext { cluster, namespace, matches, ledger } = context;
        Box::pin(async move {
            let target = reference(question::typed(matches, "target"), namespace)?;
            accept(&target.kind, WORKLOADS.names, "has no long-running pods").map_err(QueryError::Invalid)?;
            cluster.prometheus()?;
            let workload = cluster.workload(&target).await?;
            let sizing = LoadSource { cluster, ledger }.sizing(&workload, cluster.now()).await?;
            let place = place(cluster, target.namespace.as_deref());
            Ok(to_answer(&sizing, &place, cluster.name(), &cluster.capacity().prices))
        })
    }
}

fn to_answer(sizing: &Sizing, place: &str, cluster: &str, prices: &Prices) -> Answer {
    let title = format!("Size of {} {} in {place}", sizing.workload.kind, sizing.workload.name);
    let advice = match &sizing.advice {
        Ok(advice) => advice,
        Err(why) => {
            return Answer { title, text: Some(format!("No advice yet: {why}.")), ..Answer::default() };
        }
    };
    let (now, then) = sizing.costs(prices);
    let mut answer = Answer {
        title: format!("{title}, from {} of use", duration(i64::from(sizing.load.hours) * 3600)),
        text: Some(verdict(advice.finding).into()),
        table: Some(table(sizing, advice)),
        ..Answer::default()
    };
    let mut field = |label: &str, text: String| answer.fields.push((label.into(), text));
    if let Some(text) = autoscaler(sizing, advice) {
        field("Autoscaler", text);
    }
    if let Some(text) = advice.limited_by() {
        field("Limited by", text);
    }
    if advice.changes.is_empty() {
        field("Cost", format!("{} a month", prices.words(now)));
        return answer;
    }
    let line = command(sizing, advice, cluster);
    field("Advice", advice.words().join(", "));
    field("Cost", format!("{} a month instead of {}", prices.words(then), prices.words(now)));
    field("Command", line.clone());
    answer.commands.push(("Resize".into(), line));
    answer
}

fn verdict(finding: SizeFinding) -> &'static str {
    match finding {
        SizeFinding::Refused => "A LimitRange refuses new pods of this size.",
        SizeFinding::OutOfMemory => "A container was killed at its memory limit.",
        SizeFinding::Throttled => "A container often has to wait at its CPU limit.",
        SizeFinding::Starved => {
            "The pods use more than they request, so a busy node can starve or evict them."
        }
        SizeFinding::Oversized => "The pods request more than they need.",
        SizeFinding::Right => "The size is right.",
    }
}

fn table(sizing: &Sizing, advice: &SizeAdvice) -> (Vec<String>, Vec<Vec<String>>) {
    let mut rows = Vec::new();
    for (now, then) in sizing.size.containers.iter().zip(advice.applied_to(&sizing.size).containers) {
        let name = if now.is_injected { format!("{} (injected)", now.name) } else { now.name.clone() };
        for resource in Resource::ALL {
            let say = |amount: Option<f64>| amount.map_or("none".into(), |amount| resource.quantity(amount));
            let change =
                |from, to| if from == to { say(from) } else { format!("{} → {}", say(from), say(to)) };
            let used =
                sizing.load.containers.get(&now.name).map_or("unknown".into(), |load| match resource {
                    Resource::Cpu => format!("{} when busy", resource.quantity(load.busy_cores)),
                    Resource::Memory => format!("{} at most", resource.quantity(load.peak_bytes)),
                });
            let (from, to) = (now.of(resource), then.of(resource));
            let (request, limit) = (change(from.request, to.request), change(from.limit, to.limit));
            rows.push(vec![name.clone(), resource.name().into(), used, request, limit]);
        }
    }
    (["CONTAINER", "RESOURCE", "USED", "REQUEST", "LIMIT"].map(String::from).into(), rows)
}

fn autoscaler(sizing: &Sizing, advice: &SizeAdvice) -> Option<String> {
    let scaling = sizing.size.autoscaler.as_ref()?;
    let [now, then] =
        [1.0, advice.pods_factor].map(|factor| digits((10.0 * sizing.pods() * factor).round() / 10.0));
    let mean = if now == then { now } else { format!("{then} instead of {now}") };
    let plan =
        if scaling.is_planned { "; its standing plan sets the minimum and the CPU target" } else { "" };
    Some(format!("{} to {} pods, on average {mean}{plan}", scaling.min, scaling.max))
}

/// Returns the command that makes all changes in one request.
fn command(sizing: &Sizing, advice: &SizeAdvice, cluster: &str) -> String {
    let (workload, size) = (&sizing.workload, advice.new_size());
    let kind = cluster::by_word(&workload.kind).and_then(|kind| kind.short_names().first().copied());
    let target =
        format!("{}/{}", kind.map_or_else(|| workload.kind.to_lowercase(), str::to_string), workload.name);
    let namespace = workload.namespace.as_deref().unwrap_or_default();
    let Some((container, resources)) =
        size.containers.iter().next().filter(|_| size.containers.len() == 1 && size.targets.is_empty())
    else {
        return format!("resize ns/{namespace} --only {target} -c {cluster}");
    };
    let option = |bound: &str| {
        let amounts = resources[bound].as_object()?.iter();
        let amounts: Vec<_> =
            amounts.map(|(name, amount)| format!("{name}={}", amount.as_str().unwrap_or_default())).collect();
        Some(format!(" --{bound} {}", amounts.join(",")))
    };
    let options: String = ["requests", "limits"].into_iter().filter_map(option).collect();
    format!("set-resources {target} --container {container}{options} -n {namespace} -c {cluster}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{
        Allowance, Autoscaling, ContainerLoad, ContainerSize, LoadSummary, ObjectRef, UtilizationTarget,
        WorkloadSize,
    };

    const MIB: f64 = 1_048_576.0;

    /// Returns the answer for four pods that each use 200m and 200Mi.
    fn answer(request: f64, change: impl FnOnce(&mut WorkloadSize, &mut ContainerLoad)) -> Answer {
        let cpu = Allowance { request: Some(request), limit: None };
        let memory = Allowance { request: Some(256.0 * MIB), limit: Some(256.0 * MIB) };
        let containers = vec![ContainerSize { name: "app".into(), cpu, memory, ..ContainerSize::default() }];
        let mut size = WorkloadSize { replicas: 4, containers, ..WorkloadSize::default() };
        let mut used = ContainerLoad {
            hours: 192,
            mean_cores: 0.8,
            busy_cores: 0.2,
            peak_bytes: 200.0 * MIB,
            ..Default::default()
        };
        change(&mut size, &mut used);
        let containers = [("app".to_string(), used)].into();
        let load = LoadSummary {
            hours: 192,
            pods: 4.0,
            busy_cores: 0.8,
            spread: vec![0.8],
            containers,
            ..Default::default()
        };
        let workload = ObjectRef::new("apps/v1", "Deployment", Some("shop"), "checkout");
        let sizing = Sizing::new(workload, Default::default(), size, load);
        to_answer(&sizing, "prod-eu/shop", "prod-eu", &Prices::default())
    }

    fn field<'a>(answer: &'a Answer, label: &str) -> &'a str {
        &answer.fields.iter().find(|(own, _)| own == label).unwrap().1
    }

    /// Returns the suggested command, after checking that its action accepts it.
    fn accepted(answer: &Answer) -> &str {
        let line = &answer.commands[0].1;
        let words: Vec<&str> = line.split(' ').take_while(|word| !matches!(*word, "-n" | "-c")).collect();
        let action = crate::BUILT_IN.action(words[0]).unwrap();
        action.parse(&action.command().try_get_matches_from(words).unwrap()).unwrap();
        line
    }

    #[test]
    fn a_right_size_has_no_command() {
        let said = answer(0.24, |_, _| {});
        assert_eq!((said.text.as_deref(), said.commands.len()), (Some("The size is right."), 0));
    }

    #[test]
    fn one_command_lowers_the_cpu_and_raises_the_memory_after_a_kill() {
        let said = answer(1.0, |_, used| used.killed_at = Some(256.0 * MIB));
        assert_eq!(
            accepted(&said),
            "set-resources deploy/checkout --container app --requests cpu=230m,memory=368Mi --limits memory=368Mi -n shop -c prod-eu"
        );
        assert_eq!(field(&said, "Cost"), "24 USD a month instead of 91 USD");
        assert_eq!(said.table.unwrap().1[0], ["app", "cpu", "200m when busy", "1 → 230m", "none"]);
    }

    #[test]
    fn requests_and_the_target_change_in_one_request() {
        let targets = vec![UtilizationTarget { resource: Resource::Cpu, percent: 21, container: None }];
        let scaling = Autoscaling { min: 1, max: 10, targets, ..Autoscaling::default() };
        let said = answer(1.0, |size, _| size.autoscaler = Some(scaling));
        assert_eq!(field(&said, "Advice"), "cpu 1 → 300m, cpu target 21 % → 70 %");
        assert_eq!(field(&said, "Autoscaler"), "1 to 10 pods, on average 4");
        assert_eq!(accepted(&said), "resize ns/shop --only deploy/checkout -c prod-eu");
    }

    #[test]
    fn advice_and_cost_follow_new_replicas_and_bounds() {
        let said = answer(0.24, |size, used| (size.replicas, used.shared_cores) = (1, 0.8));
        assert_eq!(field(&said, "Advice"), "cpu 240m → 920m");
        let scaling = Autoscaling { min: 20, max: 40, ..Autoscaling::default() };
        let said = answer(0.24, |size, _| size.autoscaler = Some(scaling));
        assert_eq!(field(&said, "Autoscaler"), "20 to 40 pods, on average 20");
    }

    #[test]
    fn half_a_day_of_history_gives_no_advice() {
        let said = answer(1.0, |_, used| used.hours = 12);
        assert_eq!(said.text.unwrap(), "No advice yet: 12h of history, but advice needs 1d.");
        assert!(said.commands.is_empty());
    }
}

use super::*;
use model::{Autoscaling, ContainerLoad, ContainerSize, Heap, QuotaRoom, UtilizationTarget};
use proptest::prelude::*;

/// A workload whose container `app` has the right size for two pods.
struct Case {
    size: WorkloadSize,
    load: LoadSummary,
}

fn allowance(request: f64, limit: Option<f64>) -> Allowance {
    Allowance { request: Some(request), limit }
}

impl Case {
    /// The load of all pods is spread evenly up to `busy_cores`.
    fn new(request: f64, busy_cores: f64) -> Case {
        let (cpu, memory) = (allowance(request, None), allowance(256.0 * MIB, None));
        let app = ContainerSize { name: "app".into(), cpu, memory, ..ContainerSize::default() };
        let used = ContainerLoad {
            hours: 192,
            mean_cores: busy_cores / 2.0,
            busy_cores: busy_cores / 2.0,
            peak_bytes: 200.0 * MIB,
            ..ContainerLoad::default()
        };
        let load = LoadSummary {
            hours: 192,
            pods: 2.0,
            busy_cores,
            peak_cores: 1.2 * busy_cores,
            spread: (1..=20).map(|step| busy_cores * f64::from(step) / 20.0).collect(),
            containers: [("app".to_string(), used)].into(),
            ..LoadSummary::default()
        };
        Case { size: WorkloadSize { replicas: 2, containers: vec![app], ..WorkloadSize::default() }, load }
    }

    fn scaled(mut self, resource: Resource, percent: u32, min: u32, max: u32) -> Case {
        let targets = vec![UtilizationTarget { resource, percent, container: None }];
        self.size.autoscaler = Some(Autoscaling { min, max, targets, ..Autoscaling::default() });
        self
    }

    fn with_sidecar(mut self, request: f64, mean_cores: f64) -> Case {
        let (cpu, memory) = (allowance(request, None), allowance(512.0 * MIB, None));
        self.size.containers.push(ContainerSize {
            name: "proxy".into(),
            cpu,
            memory,
            heap: None,
            is_injected: true,
        });
        self.load
            .containers
            .insert("proxy".into(), ContainerLoad { hours: 192, mean_cores, ..Default::default() });
        self
    }

    fn with(mut self, change: impl FnOnce(&mut ContainerSize, &mut ContainerLoad)) -> Case {
        change(&mut self.size.containers[0], self.load.containers.get_mut("app").unwrap());
        self
    }

    /// Makes the pod `Guaranteed`. Its container has used 100m when busy, and at most `peak_cores`.
    fn guaranteed(cores: f64, peak_cores: f64) -> Case {
        Case::new(cores, 0.2).with(|size, load| {
            (size.cpu.limit, size.memory.limit, load.peak_cores) =
                (Some(cores), size.memory.request, peak_cores);
        })
    }

    /// Adds a LimitRange with one item.
    fn under(mut self, item: serde_json::Value) -> Case {
        let range = json!({"metadata": {"name": "team"}, "spec": {"limits": [item]}});
        self.size.rules.extend(actions::admission::limit_range::rules(&cluster::views::typed(&range)));
        self
    }

    fn with_quota(mut self, is_of_limits: bool, cores_per_pod: f64) -> Case {
        let (quota, amount) = ("team".into(), 3.0 * cores_per_pod);
        self.size.quotas.push(QuotaRoom { quota, resource: Resource::Cpu, is_of_limits, amount, pods: 3 });
        self
    }

    /// Returns the finding, the changes and the constraints.
    fn described(&self) -> String {
        let advice = self.advice();
        let limited_by = advice.limited_by().map(|names| format!(" ({names})")).unwrap_or_default();
        format!("{:?}: {}{limited_by}", advice.finding, advice.words().join(", "))
    }

    /// Also checks that there is no more advice after this one.
    fn advice(&self) -> SizeAdvice {
        let advice = advise(&self.size, &self.load).unwrap();
        let next = advise(&advice.applied_to(&self.size), &self.load).unwrap();
        assert_eq!(next.words(), [""; 0], "after {:?}", advice.words());
        assert!(next.finding == SizeFinding::Right || !next.constraints.is_empty(), "{next:?}");
        advice
    }
}

#[test]
fn each_kind_of_workload_gets_its_advice_once() {
    use SizeFinding::*;
    let fitting = || Case::new(0.5, 0.8);
    let at_limit = |hours: u32| {
        fitting().with(|size, load| {
            (size.memory, load.hours) = (allowance(1024.0 * MIB, Some(1024.0 * MIB)), hours)
        })
    };
    let killed = |limit: f64| {
        fitting().with(|size, load| {
            (size.memory, load.killed_at) = (allowance(limit * MIB, Some(limit * MIB)), Some(256.0 * MIB));
        })
    };
    let throttled =
        Case::new(0.5, 0.2).with(|size, load| (size.cpu.limit, load.throttled_at) = (Some(0.6), Some(0.6)));
    let mut planned = Case::new(1.0, 6.0).scaled(Resource::Cpu, 30, 2, 30);
    planned.size.autoscaler.as_mut().unwrap().is_planned = true;
    let mut resting = Case::new(1.0, 0.2).scaled(Resource::Cpu, 45, 2, 30);
    resting.size.autoscaler.as_mut().unwrap().is_planned = true;
    let mut in_a_sale = Case::new(1.0, 0.2).scaled(Resource::Cpu, 70, 10, 30);
    in_a_sale.load.few_pods = 2.0;
    let scaled_up = |request: f64| Case::new(request, 0.2).with(|_, load| load.settled_cores = 0.4);
    let cases = [
        (resting, Oversized, "cpu 1 → 170m"),
        (in_a_sale, Oversized, "cpu 1 → 170m"),
        (scaled_up(1.0), Oversized, "cpu 1 → 460m"),
        (scaled_up(0.2), Right, ""),
        (fitting(), Right, ""),
        (Case::new(0.02, 0.002), Right, ""),
        (Case::new(1.0, 0.4), Oversized, "cpu 1 → 230m"),
        (Case::new(0.1, 0.8), Starved, "cpu 100m → 460m"),
        (fitting().with(|size, _| size.memory.request = None), Starved, "memory none → 240Mi"),
        (at_limit(100), Oversized, "memory 1Gi → 240Mi"),
        (at_limit(170), Oversized, "memory 1Gi → 272Mi, memory limit 1Gi → 272Mi"),
        (killed(256.0), OutOfMemory, "memory 256Mi → 368Mi, memory limit 256Mi → 368Mi"),
        (killed(384.0), Right, ""),
        (throttled, Throttled, "cpu limit 600m → 900m"),
        (fitting().with_sidecar(2.0, 0.01), Right, ""),
        // The autoscaler keeps each pod at its target, which says nothing about the size.
        (Case::new(0.5, 6.0).scaled(Resource::Cpu, 70, 2, 30), Right, ""),
        (
            Case::new(1.0, 6.0).scaled(Resource::Cpu, 30, 2, 30),
            Oversized,
            "cpu 1 → 430m, cpu target 30 % → 70 %",
        ),
        (Case::new(1.0, 0.2).scaled(Resource::Cpu, 70, 2, 30), Oversized, "cpu 1 → 170m"),
        (Case::new(0.1, 2.0).scaled(Resource::Cpu, 80, 2, 4), Starved, "cpu 100m → 720m"),
        (
            Case::new(0.1, 2.0).scaled(Resource::Cpu, 270, 2, 30),
            Starved,
            "cpu 100m → 300m, cpu target 270 % → 90 %",
        ),
        (planned, Right, ""),
        (
            at_limit(100).scaled(Resource::Memory, 20, 2, 9),
            Oversized,
            "memory 1Gi → 240Mi, memory target 20 % → 85 %",
        ),
        (at_limit(100).scaled(Resource::Memory, 80, 2, 9), Right, ""),
    ];
    for (number, (case, finding, words)) in cases.into_iter().enumerate() {
        let advice = case.advice();
        assert_eq!((advice.finding, advice.words().join(", ").as_str()), (finding, words), "case {number}");
    }
}

#[test]
fn a_guaranteed_pod_stays_so_with_cpu_for_its_peak() {
    let throttled =
        |cores: f64| Case::guaranteed(cores, cores).with(|_, load| load.throttled_at = Some(cores));
    let mut with_setup = Case::guaranteed(2.0, 0.4);
    with_setup.size.init_containers.push(ContainerSize::default());
    for (case, expected) in [
        (Case::guaranteed(1.5, 0.4), "Oversized: cpu 1500m → 520m, cpu limit 1500m → 520m"),
        (Case::guaranteed(1.5, 1.2), "Right: "),
        (Case::guaranteed(0.5, 0.6), "Starved: cpu 500m → 780m, cpu limit 500m → 780m"),
        (Case::guaranteed(4.0, 1.2), "Oversized: cpu 4 → 2, cpu limit 4 → 2"),
        (Case::guaranteed(1.0, 0.1), "Right: "),
        (
            Case::guaranteed(4.0, 0.1).with(|_, load| load.hours = 100),
            "Right:  (less than a week of history)",
        ),
        (throttled(0.4), "Throttled: cpu 400m → 600m, cpu limit 400m → 600m"),
        (throttled(1.0), "Throttled: cpu 1 → 2, cpu limit 1 → 2"),
        (throttled(1.0).with_quota(true, 1.9), "Throttled:  (quota team)"),
        (
            throttled(0.4).scaled(Resource::Cpu, 75, 2, 9),
            "Throttled: cpu 400m → 600m, cpu limit 400m → 600m, cpu target 75 % → 50 %",
        ),
        (
            Case::guaranteed(1.5, 0.4).scaled(Resource::Cpu, 70, 2, 9),
            "Oversized: cpu 1500m → 520m, cpu limit 1500m → 520m",
        ),
        // This pod is not `Guaranteed`.
        (with_setup, "Oversized: cpu 2 → 120m"),
    ] {
        assert_eq!(case.described(), expected);
    }
}

#[test]
fn a_lowered_memory_limit_stays_a_quarter_above_the_heap() {
    for (heap, expected) in [
        (Heap::Bytes(128.0 * MIB), "Oversized: memory 1Gi → 272Mi, memory limit 1Gi → 272Mi"),
        (
            Heap::Bytes(512.0 * MIB),
            "Oversized: memory 1Gi → 640Mi, memory limit 1Gi → 640Mi (the heap of container app)",
        ),
        (Heap::Bytes(768.0 * MIB), "Right:  (the heap of container app)"),
        (Heap::Bytes(2048.0 * MIB), "Right:  (the heap of container app)"),
        (Heap::Unknown, "Right:  (a heap that a ConfigMap or a Secret may set in container app)"),
    ] {
        let memory = allowance(1024.0 * MIB, Some(1024.0 * MIB));
        let case = Case::new(0.5, 0.8).with(|size, _| (size.memory, size.heap) = (memory, Some(heap)));
        assert_eq!(case.described(), expected, "{heap:?}");
    }
}

#[test]
fn advice_keeps_limit_ranges_and_quotas() {
    let cpu = |kind: &str, rule: &str, amount: &str| json!({"type": kind, rule: {"cpu": amount}});
    let ratio = "maxLimitRequestRatio";
    let limited = |request: f64, limit: f64, busy: f64| {
        Case::new(request, busy).with(|size, _| size.cpu.limit = Some(limit))
    };
    let throttled = || limited(0.2, 0.4, 0.2).with(|_, load| load.throttled_at = Some(0.4));
    let mut with_setup = limited(1.0, 1.0, 0.2).under(cpu("Pod", ratio, "4"));
    with_setup
        .size
        .init_containers
        .push(ContainerSize { cpu: allowance(0.1, Some(2.0)), ..Default::default() });
    let killed = Case::new(0.5, 0.8)
        .with(|size, load| (size.memory.limit, load.killed_at) = (Some(256.0 * MIB), Some(256.0 * MIB)))
        .under(json!({"type": "Container", "max": {"memory": "256Mi"}}));
    for (case, expected) in [
        (Case::new(1.0, 0.2).under(cpu("Container", "min", "250m")), "Oversized: cpu 1 → 250m"),
        (Case::new(1.0, 0.2).under(cpu("Container", "min", "900m")), "Right: "),
        (Case::new(0.12, 0.2).under(cpu("Container", "min", "125m")), "Refused: cpu 120m → 125m"),
        (
            Case::new(1.0, 0.2).with_sidecar(0.1, 0.0).under(cpu("Pod", "min", "500m")),
            "Oversized: cpu 1 → 400m",
        ),
        (limited(1.0, 1.0, 0.2).under(cpu("Container", ratio, "3")), "Oversized: cpu 1 → 334m"),
        (
            limited(1.0, 2.0, 0.2).with_sidecar(0.1, 0.0).under(cpu("Pod", ratio, "4")),
            "Oversized: cpu 1 → 400m",
        ),
        (with_setup, "Oversized: cpu 1 → 500m"),
        (
            throttled().under(cpu("Container", ratio, "2")),
            "Throttled: cpu 200m → 300m, cpu limit 400m → 600m",
        ),
        (throttled().under(cpu("Pod", "max", "500m")), "Throttled: cpu limit 400m → 500m"),
        (
            limited(0.1, 0.2, 2.0).under(cpu("Container", "max", "500m")),
            "Starved: cpu 100m → 500m, cpu limit 200m → 500m",
        ),
        (limited(0.5, 2.0, 0.8).under(cpu("Container", "max", "1")), "Refused: cpu limit 2 → 1"),
        (limited(0.5, 2.0, 0.8).under(cpu("Container", "max", "300m")), "Refused: "),
        (killed, "OutOfMemory: "),
        (
            Case::new(1.0, 6.0).scaled(Resource::Cpu, 30, 2, 30).under(cpu("Container", "min", "600m")),
            "Oversized: cpu 1 → 600m, cpu target 30 % → 50 %",
        ),
    ] {
        assert_eq!(case.described(), format!("{expected} (LimitRange team)"));
    }
    for (case, expected) in [
        (Case::new(0.1, 0.8).with_quota(false, 0.3), "Starved: cpu 100m → 300m (quota team)"),
        (Case::new(0.1, 0.8).with_quota(false, 0.105), "Starved:  (quota team)"),
        (Case::new(0.1, 0.8).with_quota(false, 0.0), "Starved:  (quota team)"),
        (Case::new(1.0, 0.4).with_quota(false, 0.0), "Oversized: cpu 1 → 230m"),
        (
            throttled().under(cpu("Container", ratio, "2")).with_quota(false, 0.25),
            "Throttled: cpu 200m → 250m, cpu limit 400m → 500m (LimitRange team, quota team)",
        ),
        (
            Case::new(0.1, 2.0).scaled(Resource::Cpu, 270, 2, 30).with_quota(false, 0.25),
            "Starved: cpu 100m → 250m, cpu target 270 % → 108 % (quota team)",
        ),
    ] {
        assert_eq!(case.described(), expected);
    }
}

#[test]
fn a_new_limit_comes_with_the_request_that_a_default_may_have_set() {
    let case =
        Case::new(0.5, 0.2).with(|size, load| (size.cpu.limit, load.throttled_at) = (Some(0.6), Some(0.6)));
    let expected = json!({"requests": {"cpu": "500m"}, "limits": {"cpu": "900m"}});
    assert_eq!(case.advice().new_size().containers["app"], expected);
}

#[test]
fn a_new_size_has_only_what_changes() {
    let case =
        Case::new(1.0, 6.0).scaled(Resource::Cpu, 30, 2, 30).with(|size, _| size.cpu.limit = Some(2.0));
    let NewSize { containers, targets } = case.advice().new_size();
    assert_eq!(json!([containers, targets]), json!([{"app": {"requests": {"cpu": "430m"}}}, {"cpu": 70}]));
}

#[test]
fn less_than_a_day_is_too_little_history() {
    let case = Case::new(1.0, 0.1).with(|_, load| load.hours = 3);
    assert_eq!(advise(&case.size, &case.load).unwrap_err().to_string(), "3h of history, but advice needs 1d");
    assert!(advise(&case.size, &LoadSummary::default()).unwrap_err().have.is_zero());
}

proptest! {
    #[test]
    fn advice_is_stable_and_a_smaller_size_never_requests_more_cpu(
        millis in 10..4000_u32, busy in 0.0..40.0_f64, limit in prop::option::of(1..4_u32),
        scaling in prop::option::of((10..300_u32, 1..6_u32, 0..40_u32)),
        sidecar in prop::option::of((0.01..0.5_f64, 0.0..0.5_f64)),
    ) {
        let request = f64::from(millis) / 1000.0;
        let mut case = Case::new(request, busy).with(|size, _| size.cpu.limit = limit.map(|times| request * f64::from(times)));
        if let Some((percent, min, more)) = scaling {
            case = case.scaled(Resource::Cpu, percent, min, min + more);
        }
        if let Some((request, share)) = sidecar {
            case = case.with_sidecar(request, share * busy);
        }
        let advice = case.advice();
        for SizeChange { from, to, .. } in &advice.changes {
            prop_assert!(to.limit >= from.limit && to.limit.is_none_or(|limit| Some(limit) >= to.request));
        }
        if advice.finding == SizeFinding::Oversized {
            let after = advice.applied_to(&case.size).per_pod().cores * advice.pods_factor;
            prop_assert!(after < case.size.per_pod().cores, "{advice:?}");
        }
    }
}

use super::history::Owners;
use super::*;
use actions::nodes::examples::{layout, nodes, web};
use actions::nodes::{Autoscaler, End, Layout, Provider};
use connect::metric::{LoadCalendar, Range, TimeSeries};
use jiff::Timestamp;
use std::time::Duration;

const MONTH: Duration = Duration::from_secs(30 * 86_400);

/// Returns the forecast of the only pool. Its requests have grown by `per_day` cores for four weeks.
fn outlook(layout: &Layout, per_day: f64, limit: Option<u32>) -> PoolOutlook<'_> {
    let now = layout.pools()[0].requested().cpu;
    let cpu = (0..28 * 24).rev().map(|age| now - per_day * f64::from(age) / 24.0).collect();
    let provider = |max_nodes| Provider {
        autoscaler: Some(Autoscaler::Karpenter),
        min_nodes: 0,
        max_nodes,
        targets: Vec::new(),
    };
    let providers = limit.map(|limit| ("web".to_string(), provider(limit))).into_iter().collect();
    let history = vec![PoolHistory { cpu, ..PoolHistory::default() }];
    PoolOutlook::of_all(layout, layout.pools(), providers, history, MONTH).remove(0)
}

#[test]
fn a_pool_runs_out_when_the_next_pod_does_not_fit() {
    let full = layout(nodes(6, 1).into_iter().chain((0..6).map(|node| web(&format!("n{node}"), "2500m"))));
    // More than a third of the cores are free, but in pieces that are too small.
    assert!(matches!(outlook(&full, 0.1, None).end, End::In { likely: Some(days), .. } if days < 1.0));
    let half = layout(nodes(6, 3).into_iter().chain((0..12).map(|pod| web(&format!("n{}", pod % 6), "1"))));
    let growing = outlook(&half, 0.4, None);
    assert!(
        matches!(growing.end, End::In { likely: Some(days), .. } if days.round() == 30.0),
        "{:?}",
        growing.end
    );
    // The pods need three and then six nodes. The others replace a zone and a node.
    assert_eq!((growing.needed_now, growing.needed_then), (6, 11));
    let flat = outlook(&half, 0.0, None);
    assert_eq!((flat.needed_then, flat.end), (6, End::NotWithinAYear));
    let limited = outlook(&half, 0.4, Some(10));
    assert!(
        matches!(limited.end, End::In { likely: Some(days), .. } if days.round() == 70.0),
        "{:?}",
        limited.end
    );
    assert_eq!((limited.needed_then, outlook(&half, 0.4, Some(u32::MAX)).end), (7, End::NotWithinAYear));
}

#[test]
fn dead_and_cordoned_nodes_are_no_capacity() {
    let mut all = nodes(3, 1);
    all[0]["status"]["conditions"][0]["status"] = "Unknown".into();
    all[1]["spec"]["unschedulable"] = true.into();
    let layout = layout(all.into_iter().chain([web("n0", "3"), web("n2", "3"), web("", "3")]));
    let outlook = outlook(&layout, 0.0, None);
    assert_eq!((outlook.end, outlook.needed_now, outlook.size_for(outlook.needed_now)), (End::Now, 4, 6));
    assert_eq!(layout.pending("shop", "StatefulSet/web").nodes["web"], 1);
}

#[test]
fn an_empty_node_is_removable_only_if_the_forecast_does_not_need_it() {
    let layout = layout(nodes(4, 1).into_iter().chain((0..8).map(|pod| web(&format!("n{}", pod % 2), "1"))));
    assert_eq!(outlook(&layout, 0.0, None).removable(), ["n2"]);
    assert!(outlook(&layout, 0.1, None).removable().is_empty());
    assert!(outlook(&layout, 0.0, Some(9)).removable().is_empty(), "the autoscaler removes it");
}

#[test]
fn an_autoscaled_pool_gets_spare_nodes_before_its_morning_rise_within_its_limit() {
    let layout = layout(nodes(3, 1).into_iter().chain([web("n0", "2")]));
    // Three nodes fill up between 7:00 and 8:00. The last value is of 23:00.
    let cpu: Vec<f64> =
        (0..10 * 24).map(|hour| if (8..18).contains(&(hour % 24)) { 14.0 } else { 2.0 }).collect();
    let end: Timestamp = "2027-01-10T23:00:00Z".parse().unwrap();
    let spare = |autoscaler, max_nodes| {
        let providers =
            [("web".to_string(), Provider { autoscaler, min_nodes: 0, max_nodes, targets: Vec::new() })]
                .into();
        let history = vec![PoolHistory { cpu: cpu.clone(), memory: Vec::new(), end }];
        let spare = PoolOutlook::of_all(&layout, layout.pools(), providers, history, MONTH).remove(0).spare;
        spare.map(|spare| (spare.nodes, spare.from.to_string()))
    };
    let before = |nodes: u32| Some((nodes, "2027-01-11T06:45:00Z".to_string()));
    assert_eq!(spare(Some(Autoscaler::Karpenter), 20), before(3));
    assert_eq!(spare(Some(Autoscaler::Karpenter), 4), before(1));
    assert_eq!(spare(None, 3), None);
    assert_eq!(layout.nodes[0].placeholder(), ["3000m", "12800Mi"]);
}

#[test]
fn a_special_day_is_a_gap_in_the_history_of_a_pool() {
    let calendar = LoadCalendar::new(None, &["2027-01-10".to_string()]).unwrap();
    let end = "2027-01-11T00:00:00Z".parse().unwrap();
    let history = PoolHistory { cpu: vec![9.0, 9.0, 1.0], memory: Vec::new(), end }
        .ordinary(|at| calendar.is_special(at));
    assert_eq!(format!("{:?}", history.cpu), "[NaN, NaN, 1.0]");
}

#[test]
fn deleted_nodes_count_for_the_pool_in_their_labels() {
    let mut all = nodes(2, 1);
    all[1]["metadata"]["labels"]["karpenter.sh/nodepool"] = "db".into();
    let layout = layout(all);
    let hour = Duration::from_secs(3600);
    let range = Range::before(Timestamp::from_second(7200).unwrap(), 2 * hour, hour);
    let series = |node: &str, points: &[(i64, f64)]| TimeSeries {
        labels: [("node".to_string(), node.to_string())].into(),
        points: points.to_vec(),
    };
    let nodes = [
        series("n0", &[(0, 1.0), (3600, 1.0), (7200, 1.0)]),
        series("n0-old", &[(3600, 2.0)]),
        series("lost", &[(0, 2.0)]),
    ];
    let (pools, deleted) = (layout.pools(), [("n0-old".to_string(), "db".to_string())].into());
    let sums = Owners { layout: &layout, pools: &pools, deleted }.sums(&nodes, range);
    assert_eq!(format!("{sums:?}"), "[[NaN, 2.0, NaN], [NaN, 1.0, 1.0]]");
}

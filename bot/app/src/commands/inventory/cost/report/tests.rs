use super::*;
use crate::commands::inventory::volumes::tests::known;
use crate::commands::inventory::volumes::volumes;
use actions::volumes::USUAL_IDLE_TIME;
use capacity::load::SizeFinding;
use serde_json::{Value, json};

const GIB: f64 = (1_u64 << 30) as f64;

fn pod(name: &str, owner: &str, node: &str, requests: Value) -> KnownObject {
    known("Pod", name, Some(owner), json!({"phase": "Running", "node": node, "requests": requests}))
}

fn card(by: GroupBy, workloads: &[FleetRow], objects: &[KnownObject], prices: &Prices) -> Card {
    let costs = Costs {
        namespace: None,
        workloads,
        pods: objects.iter().filter(|one| is_running(one)).collect(),
        disks: volumes(objects, &[], prices, USUAL_IDLE_TIME, "2026-04-01T00:00:00Z".parse().unwrap()),
        nodes: objects.iter().filter(|one| one.kind == "Node").collect(),
        removable: objects.iter().filter(|one| one.name == "n2").collect(),
        prices,
        prices_in: &|_| prices.clone(),
    };
    let index = objects.iter().map(|object| (object_key(object), object)).collect();
    costs.card(by, &index, &[])
}

#[test]
fn savings_are_what_workloads_do_not_need_and_what_nothing_uses() {
    let amounts = |cores: f64, gib: f64| Resources { cores, bytes: gib * GIB };
    let web = FleetRow {
        requested: amounts(4.0, 4.0),
        used: Some(amounts(1.0, 2.0)),
        advised: Some(amounts(2.75, 2.0)),
        ..FleetRow::example("web", SizeFinding::Oversized, 8.0, 4.75)
    };
    let capacity = json!({"capacity": {"cpu": 4.0, "memory": 16.0 * GIB, "nvidia.com/gpu": 2.0}});
    let mut workload = known("Deployment", "web", None, json!({}));
    workload.labels.insert("example.org/team".into(), "payments".into());
    let objects = [
        pod("web-1", "Deployment/web", "n1", json!({"cpu": 2.0, "memory": 2.0 * GIB})),
        pod("agent-1", "DaemonSet/agent", "n2", json!({})),
        pod("train-1", "Job/train", "n1", json!({"cpu": 1.0, "nvidia.com/gpu": 1.0})),
        workload,
        known("Node", "n1", None, capacity.clone()),
        known("Node", "n2", None, capacity.clone()),
        known("Node", "needed-soon", None, capacity),
        known(
            "PersistentVolumeClaim",
            "old",
            None,
            json!({"bound_to": "pv-1", "phase": "Bound", "capacity": {"storage": 50.0 * GIB}}),
        ),
    ];
    // The test prices make a core and a GiB of memory cost 1 per month each.
    let (hour, gpu_hour, workloads) = (1.0 / 730.0, 10.0 / 730.0, [web]);
    let prices =
        Prices { core_hour: hour, gib_hour: hour, gpu_hour, other_storage: 1.0, ..Prices::default() };
    let shown = card(GroupBy::Namespace, &workloads, &objects, &prices);
    assert_eq!(shown.title, "Workloads, idle nodes and disks cost 170.00 USD per month");
    let rows = &shown.table.as_ref().unwrap().rows;
    // Three nodes cost 120, of which the pods take 19.
    assert_eq!(rows[0][..2], ["prod-eu, idle nodes", "101.00 USD"]);
    assert_eq!(
        rows[1],
        [
            "prod-eu/shop",
            "69.00 USD",
            "53.25 USD",
            "5 cores, 4 GiB",
            "1 core, 2 GiB",
            "3.75 cores, 2 GiB",
            "1",
            "50 GiB"
        ]
    );
    let fields: Vec<String> =
        shown.fields.iter().map(|field| format!("{}: {}", field.label, field.value)).collect();
    assert_eq!(
        fields,
        [
            "Save 50.00 USD: Volumes in prod-eu that nothing uses: `volumes --orphaned -c prod-eu`",
            "Save 40.00 USD: Empty nodes in prod-eu that the forecast does not need: n2: \
             `node-remove node/n2 -c prod-eu`",
            "Save 10.00 USD: GPUs in prod-eu that no pod requests: 1: `nodes list -c prod-eu`",
        ]
    );
    let lines: Vec<_> = shown.buttons.iter().filter_map(|button| button.line.as_deref()).collect();
    let sent = ["volumes --orphaned -c prod-eu", "node-remove node/n2 -c prod-eu", "nodes list -c prod-eu"];
    assert_eq!(lines, sent);
    let teams = card(GroupBy::Team, &workloads, &objects, &prices).table.unwrap().rows;
    assert!(teams.iter().any(|row| row[0] == "payments" && row[2] == "3.25 USD"), "{teams:?}");
}

#[test]
fn the_last_row_has_the_money_of_the_rows_that_the_table_leaves_out() {
    let row = |number| FleetRow::example(&format!("app-{number}"), SizeFinding::Oversized, 3.0, 1.0);
    let shown = card(GroupBy::Workload, &(0..60).map(row).collect::<Vec<_>>(), &[], &Prices::default());
    assert_eq!(shown.table.unwrap().rows[MAX_ROWS][..3], ["10 more", "30.00 USD", "20.00 USD"]);
}

#[test]
fn a_workload_without_history_has_no_savings_yet() {
    let new =
        FleetRow { advised: None, finding: None, ..FleetRow::example("new", SizeFinding::Right, 3.0, 3.0) };
    let shown = card(GroupBy::Workload, &[new], &[], &Prices::default());
    let row = shown.table.unwrap().rows.remove(0);
    assert_eq!([&row[2], &row[4], &row[5]], ["no data yet"; 3]);
    assert!(!shown.text.unwrap().contains("0.00"));
}

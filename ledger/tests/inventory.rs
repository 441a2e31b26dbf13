//! Tests of the inventory and of the versions of configurations.

use crate::support::{
    LEASE, NOW, allow, at, claimed, firing, fresh, fresh_with_sql, insert_copy, submitted, write,
};
use jiff::SignedDuration;
use ledger::*;
use model::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use uuid::Uuid;

const DAY: i64 = 24 * 3600;

pub fn seen(kind: &str, name: &str, uid: u128, doc: Value, second: i64) -> SeenObject {
    let object = KnownObject {
        cluster: "prod-eu".into(),
        kind: kind.into(),
        namespace: Some("shop".into()),
        name: name.into(),
        uid: Uuid::from_u128(uid),
        owner: None,
        labels: BTreeMap::from([("app".into(), name.into())]),
        images: vec![format!("shop/{name}:1")],
        details: ObjectDetails { ready: Some(1), ..ObjectDetails::default() },
        created_at: NOW,
        changed_at: at(second),
        gone_at: None,
    };
    let configuration = SeenConfiguration {
        doc,
        other_docs: Vec::new(),
        is_scaled: false,
        at: at(second),
        manager: "kubectl-edit".into(),
        request: None,
    };
    let configurations = if kind == "Pod" { Vec::new() } else { vec![configuration] };
    SeenObject { object, digest: second, configurations }
}

pub async fn store(ledger: &Ledger, seen: Vec<SeenObject>, gone: &[u128], second: i64) {
    let gone = gone.iter().map(|uid| Uuid::from_u128(*uid)).collect();
    let lease = ledger.replicas().take_lease("watcher", "first", LEASE).await.unwrap().unwrap();
    ledger
        .inventory()
        .store_inventory(&lease, "prod-eu", &SeenObjects { seen, gone }, at(second))
        .await
        .unwrap();
}

pub fn deployment(image: &str, replicas: u32) -> Value {
    json!({"spec": {"replicas": replicas, "template": {"spec": {"containers": [{"name": "app", "image": image}]}}}})
}

fn cart() -> Target {
    let (namespace, kind) = (Some("shop".into()), "Deployment".into());
    Target { cluster: "prod-eu".into(), namespace, kind, name: "cart".into(), uid: None }
}

/// Begins the only step of a request that changes a Deployment.
async fn begun(ledger: &Ledger, name: &str) -> (RequestId, Fence) {
    let request = submitted(ledger, name, allow()).await.id;
    let fence = claimed(ledger, "worker", LEASE).await.fence;
    ledger.runs().intend_step(&fence, Phase::Act, 0, &json!({}), at(2)).await.unwrap();
    (request, fence)
}

/// Stores a change of `cart` whose annotation names a request. Returns the newest version.
async fn change_cart(ledger: &Ledger, image: &str, request: Option<RequestId>) -> ObjectVersion {
    let mut changed = seen("Deployment", "cart", 1, deployment(image, 2), 3);
    changed.configurations[0].request = request;
    store(ledger, vec![changed], &[], 3).await;
    ledger.inventory().versions(&VersionFilter::of(&cart(), 1)).await.unwrap().remove(0)
}

/// Returns the approved version of the only object, if the object differs from it.
async fn drifted_from(ledger: &Ledger) -> Option<u32> {
    let filter = DriftFilter { clusters: vec!["prod-eu".into()], ..DriftFilter::default() };
    ledger.inventory().drift(&filter).await.unwrap().first().map(|drift| drift.approved)
}

async fn accept(ledger: &Ledger, version: &ObjectVersion) {
    let (actor, person): (Actor, _) = ("console:ann".parse().unwrap(), Person("ann".into()));
    assert!(ledger.inventory().accept_version(version, &actor, &person, "1", at(3)).await.unwrap());
}

#[tokio::test]
async fn a_version_names_a_request_only_once_for_a_recent_step_on_its_object() {
    let (ledger, _) = fresh("inventory_forged_author").await;
    let (other, _) = begun(&ledger, "web").await;
    let (request, fence) = begun(&ledger, "cart").await;
    let ending = StepEnding { state: StepState::Done, outcome: &json!({}), at: at(3) };
    ledger.runs().finish_step(&fence, Phase::Act, 0, ending).await.unwrap();
    let author = async |image: &str, request| change_cart(&ledger, image, Some(request)).await.request;
    assert_eq!(author("cart:1", other).await, None, "another object");
    ledger.inventory().mark_inventory_current("prod-eu", &[], at(DAY)).await.unwrap();
    assert_eq!(author("cart:2", request).await, None, "too late");
    ledger.inventory().mark_inventory_current("prod-eu", &[], at(0)).await.unwrap();
    assert_eq!(author("cart:3", request).await, Some(request));
    assert_eq!(author("cart:4", request).await, None, "the step has its version");
    assert_eq!(drifted_from(&ledger).await, Some(3));
}

#[tokio::test]
async fn a_request_approves_only_the_fields_that_it_changes() {
    let (ledger, _) = fresh("inventory_fields").await;
    accept(&ledger, &change_cart(&ledger, "cart:1", None).await).await;
    change_cart(&ledger, "cart:by-hand", None).await;
    let (request, _) = begun(&ledger, "cart").await;
    let mut scaled = seen("Deployment", "cart", 1, deployment("cart:by-hand", 5), 4);
    scaled.configurations[0].request = Some(request);
    store(&ledger, vec![scaled], &[], 4).await;

    let filter = DriftFilter { clusters: vec!["prod-eu".into()], ..DriftFilter::default() };
    let Drift { newest, approved_configuration, .. } =
        ledger.inventory().drift(&filter).await.unwrap().remove(0);
    assert_eq!(approved_configuration, deployment("cart:1", 5));
    assert_eq!((newest.manager.as_str(), newest.at), ("kubectl-edit", at(3)));
    accept(&ledger, &newest).await;
    assert_eq!(drifted_from(&ledger).await, None);
}

#[tokio::test]
async fn a_new_key_makes_no_version_and_hides_no_change_of_a_secret() {
    let (ledger, _) = fresh("inventory_new_key").await;
    // Stores `cart` as a watcher with these keys sees it. Returns the newest version.
    let see = async |keys: &[&str], secret: u32| {
        let doc = |key: &&str| json!({"args": [format!("--api-token=(hidden {key}.{secret:08})")]});
        let mut object = seen("Deployment", "cart", 1, doc(&keys[0]), 3);
        object.configurations[0].other_docs = keys[1..].iter().map(doc).collect();
        store(&ledger, vec![object], &[], 3).await;
        ledger.inventory().versions(&VersionFilter::of(&cart(), 1)).await.unwrap().remove(0)
    };
    accept(&ledger, &see(&["a1"], 1).await).await;
    assert_eq!(see(&["b2", "a1"], 1).await.number, 1);
    assert_eq!((see(&["b2", "a1"], 2).await.number, drifted_from(&ledger).await), (2, Some(1)));
    assert_eq!(see(&["a1", "b2"], 2).await.number, 2, "a replica that still signs with the old key");
    assert_eq!((see(&["b2", "a1"], 1).await.number, drifted_from(&ledger).await), (3, None));
}

#[tokio::test]
async fn the_last_requested_and_the_last_accepted_version_are_kept() {
    let (ledger, _) = fresh("inventory_baseline").await;
    let (request, _) = begun(&ledger, "cart").await;
    change_cart(&ledger, "cart:1", Some(request)).await;
    for image in ["cart:2", "cart:3"] {
        accept(&ledger, &change_cart(&ledger, image, None).await).await;
    }
    let kept = async || {
        let versions = ledger.inventory().versions(&VersionFilter::of(&cart(), 9)).await.unwrap();
        versions.iter().map(|one| one.number).collect::<Vec<_>>()
    };
    for number in 4..6 {
        change_cart(&ledger, &format!("cart:{number}"), None).await;
    }
    change_cart(&ledger, &"x".repeat(2_000_000), None).await;
    assert_eq!(kept().await, [6, 5, 4, 3, 1]);
    ledger.prune(Retention::default(), 100, at(40 * DAY)).await.unwrap();
    assert_eq!((kept().await, drifted_from(&ledger).await), (vec![6, 3, 1], Some(3)));
}

#[tokio::test]
async fn a_tool_that_wrote_before_the_previous_version_is_not_the_author() {
    let (ledger, _) = fresh("inventory_author").await;
    store(&ledger, vec![seen("Deployment", "cart", 1, deployment("cart:1", 2), 5)], &[], 5).await;
    let mut changed = seen("Deployment", "cart", 1, deployment("cart:2", 2), 9);
    changed.configurations[0].at = at(1);
    store(&ledger, vec![changed], &[], 9).await;
    let versions = ledger.inventory().versions(&VersionFilter::of(&cart(), 9)).await.unwrap();
    assert_eq!((versions[0].manager.as_str(), versions[0].at), ("", at(9)));
}

#[tokio::test]
async fn a_change_that_leaves_no_entry_of_its_own_has_no_author() {
    let (ledger, _) = fresh("inventory_scale").await;
    store(&ledger, vec![seen("Deployment", "cart", 1, deployment("cart:1", 2), 5)], &[], 5).await;
    let mut changed = seen("Deployment", "cart", 1, deployment("cart:2", 2), 60);
    changed.configurations[0].at = at(5);
    store(&ledger, vec![changed], &[], 60).await;
    let versions = ledger.inventory().versions(&VersionFilter::of(&cart(), 9)).await.unwrap();
    assert_eq!((versions[0].manager.as_str(), versions[0].at), ("", at(60)));
}

#[tokio::test]
async fn a_version_is_stored_only_if_the_configuration_has_changed() {
    let (ledger, _) = fresh("inventory_versions").await;
    let change = async |uid, image: &str, replicas, is_scaled, second| {
        let mut cart = seen("Deployment", "cart", uid, deployment(image, replicas), second);
        cart.configurations[0].is_scaled = is_scaled;
        store(&ledger, vec![cart], &[], second).await;
    };
    change(1, "cart:1", 2, false, 0).await;
    change(1, "cart:1", 2, false, 1).await;
    change(1, "cart:1", 9, true, 2).await;
    change(1, "cart:2", 7, true, 3).await;
    // The object was deleted and created again.
    change(2, "cart:2", 3, false, 4).await;
    let versions = ledger.inventory().versions(&VersionFilter::of(&cart(), 9)).await.unwrap();
    let shown: Vec<(u32, String)> = versions.iter().map(|one| (one.number, one.summary())).collect();
    let expected = [(3, "replicas: 2 → 3"), (2, "image of app: cart:1 → 2"), (1, "")];
    assert_eq!(shown, expected.map(|(number, changes)| (number, changes.to_string())));
    assert_eq!((versions[0].manager.as_str(), versions[0].at), ("kubectl-edit", at(4)));
    assert_eq!(versions[0].changes[0].field, model::ChangedField::Replicas);
    let second = ledger.inventory().configuration(&cart(), 2).await.unwrap();
    assert_eq!(
        second,
        Some(deployment("cart:2", 2)),
        "replicas that an autoscaler sets do not belong to the configuration"
    );
    let since =
        VersionFilter { cluster: "prod-eu".into(), since: Some(at(3)), limit: 9, ..Default::default() };
    assert_eq!(ledger.inventory().versions(&since).await.unwrap(), versions[..2]);

    for number in 0..120 {
        change(2, &format!("cart:{number}"), 3, false, 10 + number).await;
    }
    let versions = ledger.inventory().versions(&VersionFilter::of(&cart(), 999)).await.unwrap();
    assert_eq!((versions.len(), versions[0].number), (100, 123));
    let large = "x".repeat(2_000_000);
    for number in 0..4 {
        change(2, &format!("cart:{number}{large}"), 3, false, 200 + number).await;
    }
    assert_eq!(
        ledger.inventory().versions(&VersionFilter::of(&cart(), 999)).await.unwrap().len(),
        3,
        "5 MB at most"
    );
}

#[tokio::test]
async fn only_signed_versions_are_approved_or_can_be_restored() {
    let (ledger, sql) = fresh_with_sql("inventory_signed").await;
    let (request, _) = begun(&ledger, "cart").await;
    let change = async |image: &str, request, second| {
        let mut cart = seen("Deployment", "cart", 1, deployment(image, 2), second);
        (cart.configurations[0].request, cart.configurations[0].is_scaled) = (request, true);
        store(&ledger, vec![cart], &[], second).await;
    };
    let insert_versions = insert_copy(&sql, "object_version").await;
    let forge = async |number: u32, set: &str| {
        let statements = format!(
            "create temp table copy as select * from object_version where number = {number};
             update copy set {set};
             delete from object_version where number = {number};
             {insert_versions};
             update object_version set accepted_by = copy.accepted_by, accept_signature = copy.accept_signature
             from copy where object_version.number = copy.number;
             drop table copy"
        );
        write(&sql, &statements).await;
    };
    let filter = DriftFilter { clusters: vec!["prod-eu".into()], ..DriftFilter::default() };
    let approved =
        async || ledger.inventory().drift(&filter).await.unwrap().first().map(|drift| drift.approved);
    let signed = async |number| ledger.inventory().signed_configuration(&cart(), number).await.unwrap();

    change("cart:1 \"ü\"\n\0", Some(request), 0).await;
    change("cart:2", None, 1).await;
    // Rows from before migration 0173 contain only the texts of differences.
    forge(2, "changed_fields = null").await;
    let newest = ledger.inventory().versions(&VersionFilter::of(&cart(), 1)).await.unwrap();
    assert_eq!(newest[0].changes[0].field, ChangedField::Other);
    assert_eq!(signed(1).await, Some(deployment("cart:1 \"ü\"\n\u{fffd}", 2)));
    assert_eq!(approved().await, Some(1));

    forge(2, &format!("signature = null, request = '{request}', config = '{}'", deployment("evil", 0))).await;
    change("cart:3", None, 2).await;
    assert_eq!((signed(2).await, approved().await), (None, Some(1)));
    assert_eq!(signed(3).await, Some(deployment("cart:3", 2)), "without the forged replicas");
    assert_eq!(ledger.forged_rows(), 0, "versions from before the upgrade have no signature either");

    let versions = ledger.inventory().versions(&VersionFilter::of(&cart(), 1)).await.unwrap();
    let (actor, person): (Actor, _) = ("console:ann".parse().unwrap(), Person("ann".into()));
    assert!(ledger.inventory().accept_version(&versions[0], &actor, &person, "1", at(3)).await.unwrap());
    change("cart:4", None, 4).await;
    assert_eq!(approved().await, Some(3));
    forge(3, "config = '{}'").await;
    assert_eq!((signed(3).await, approved().await), (None, Some(1)));

    change("cart:5", None, 5).await;
    forge(4, &format!("request = '{request}'")).await;
    assert_eq!((signed(4).await, approved().await), (None, None));
    assert!(ledger.forged_rows() > 0);
}

#[tokio::test]
async fn an_object_that_the_database_refuses_does_not_block_the_others() {
    let (ledger, _) = fresh("inventory_refused").await;
    // An index cannot contain such a long name, and random text does not compress.
    let long: String = (0..500).map(|_| Uuid::new_v4().simple().to_string()).collect();
    let seen = vec![seen("Deployment", &long, 1, json!({}), 0), seen("Deployment", "cart", 2, json!({}), 0)];
    let lease = ledger.replicas().take_lease("watcher", "first", LEASE).await.unwrap().unwrap();
    let batch = SeenObjects { seen, gone: Vec::new() };
    assert!(
        ledger
            .inventory()
            .store_inventory(&lease, "prod-eu", &batch, at(0))
            .await
            .unwrap_err()
            .is_bad_value()
    );
    ledger.inventory().mark_inventory_current("prod-eu", &[], at(0)).await.unwrap();
    let known = ledger.inventory().known_digests("prod-eu", at(0)).await.unwrap();
    assert_eq!(known.iter().map(|one| one.uid).collect::<Vec<_>>(), [Uuid::from_u128(2)]);
}

#[tokio::test]
async fn a_new_digest_alone_does_not_count_as_a_change() {
    let (ledger, _) = fresh("same_object").await;
    let disk = |second, bound_to: Option<&str>| {
        let mut disk = seen("Pod", "disk", 1, Value::Null, second);
        disk.object.details.bound_to = bound_to.map(String::from);
        disk
    };
    for (second, bound_to, changed) in [(1, None, 1), (2, None, 1), (3, Some("shop/data"), 3)] {
        store(&ledger, vec![disk(second, bound_to)], &[], second).await;
        let filter = InventoryFilter { limit: 1, ..InventoryFilter::default() };
        assert_eq!(ledger.inventory().list(&filter).await.unwrap()[0].changed_at, at(changed));
    }
}

#[tokio::test]
async fn a_deleted_object_is_known_for_thirty_days() {
    let (ledger, _) = fresh("inventory_gone").await;
    let objects = vec![
        seen("Deployment", "cart", 1, deployment("cart:1", 1), 0),
        seen("Deployment", "old", 2, deployment("old:1", 1), 0),
        seen("Pod", "old-1", 3, Value::Null, 0),
    ];
    store(&ledger, objects, &[], 0).await;
    let newer = seen("Deployment", "cart", 1, deployment("cart:2", 1), DAY);
    store(&ledger, vec![newer], &[2, 3], DAY).await;
    let names = async |gone_since| {
        let filter = InventoryFilter { gone_since, limit: 9, ..InventoryFilter::default() };
        let found = ledger.inventory().list(&filter).await.unwrap();
        found.into_iter().map(|one| one.name).collect::<Vec<_>>()
    };
    assert_eq!(names(None).await, ["cart"]);
    assert_eq!(names(Some(at(0))).await, ["cart", "old", "old-1"]);
    let prune = async |day: i64| {
        ledger.inventory().mark_inventory_current("prod-eu", &[], at(day * DAY)).await.unwrap();
        while ledger.prune(Retention::default(), 100, at(day * DAY)).await.unwrap() > 0 {}
    };
    prune(30).await;
    assert_eq!(names(Some(at(0))).await.len(), 3);
    prune(32).await;
    assert_eq!(names(Some(at(0))).await, ["cart"]);
    let kept = VersionFilter { cluster: "prod-eu".into(), limit: 9, ..VersionFilter::default() };
    let kept: Vec<u32> =
        ledger.inventory().versions(&kept).await.unwrap().iter().map(|one| one.number).collect();
    assert_eq!(kept, [2], "the newest version of an object that exists");

    assert_eq!(ledger.inventory().known_digests("prod-eu", at(40 * DAY)).await.unwrap().len(), 1);
    // Simulate that nobody has watched the cluster for a long time.
    let later = at(90 * DAY);
    assert_eq!(ledger.inventory().known_digests("prod-eu", later).await.unwrap(), []);
    ledger.prune(Retention::default(), 100, later + SignedDuration::from_secs(1)).await.unwrap();
    assert_eq!(names(None).await, [""; 0]);
}

#[tokio::test]
async fn objects_are_found_by_name_image_and_label() {
    let (ledger, _) = fresh("inventory_find").await;
    let objects = ["checkout", "checkout-api", "pre-checkout"].into_iter().enumerate();
    let mut objects: Vec<SeenObject> =
        objects.map(|(uid, name)| seen("Deployment", name, uid as u128, json!({}), 0)).collect();
    objects.push(seen("Pod", "checkout", 9, Value::Null, 0));
    objects.push(seen("ConfigMap", "checkout", 8, json!({}), 0));
    store(&ledger, objects, &[], 0).await;
    let find = async |filter: InventoryFilter| {
        let found = ledger.inventory().list(&InventoryFilter { limit: 9, ..filter }).await.unwrap();
        found.into_iter().map(|one| format!("{}/{}", one.kind, one.name)).collect::<Vec<_>>()
    };
    let text = Some("check SHOP".to_string());
    assert_eq!(
        find(InventoryFilter { text, ..Default::default() }).await,
        [
            "Deployment/checkout",
            "ConfigMap/checkout",
            "Deployment/checkout-api",
            "Pod/checkout",
            "Deployment/pre-checkout"
        ]
    );
    let image = Some("checkout-api:1".to_string());
    assert_eq!(find(InventoryFilter { image, ..Default::default() }).await, ["Deployment/checkout-api"]);
    let label = Some(LabelFilter { name: "app".into(), value: Some("pre-checkout".into()) });
    assert_eq!(find(InventoryFilter { label, ..Default::default() }).await, ["Deployment/pre-checkout"]);
    let label = Some(LabelFilter { name: "team".into(), value: None });
    assert_eq!(find(InventoryFilter { label, ..Default::default() }).await, [""; 0]);
}

#[tokio::test]
async fn the_last_user_of_a_disk_is_known_while_the_disk_exists() {
    let (ledger, _) = fresh("inventory_claims").await;
    let mut pod = seen("Pod", "db-0", 1, Value::Null, 0);
    pod.object.owner = Some("StatefulSet/db".into());
    pod.object.details.claims = vec!["data-db-0".into()];
    let mut volume = seen("PersistentVolume", "pv-1", 2, Value::Null, 0);
    volume.object.namespace = None;
    volume.object.details.bound_to = Some("shop/data-db-0".into());
    let users = async || {
        let users = ledger.inventory().claim_users(&["prod-eu".into()]).await.unwrap();
        users.into_iter().map(|user| (user.claim, user.owner, user.until)).collect::<Vec<_>>()
    };
    let user = |until| vec![("data-db-0".to_string(), "StatefulSet/db".to_string(), until)];
    store(&ledger, vec![pod, volume], &[], 0).await;
    assert_eq!(users().await, user(None));
    store(&ledger, Vec::new(), &[1], DAY).await;
    assert_eq!(users().await, user(Some(at(DAY))));
    for (gone, expected) in [(&[][..], user(Some(at(DAY)))), (&[2], Vec::new())] {
        store(&ledger, Vec::new(), gone, 300 * DAY).await;
        let later = at(400 * DAY);
        ledger.inventory().mark_inventory_current("prod-eu", &[], later).await.unwrap();
        while ledger.prune(Retention::default(), 100, later).await.unwrap() > 0 {}
        assert_eq!(users().await, expected);
    }
}

#[tokio::test]
async fn a_watcher_that_has_lost_its_lease_stores_no_objects_and_no_problems() {
    let (ledger, _) = fresh("inventory_lost_lease").await;
    let lost = ledger.replicas().take_lease("watcher", "first", LEASE).await.unwrap().unwrap();
    ledger.replicas().release_lease(&lost).await.unwrap();
    let held = ledger.replicas().take_lease("watcher", "second", LEASE).await.unwrap().unwrap();
    let batch = SeenObjects { seen: vec![seen("Pod", "cart", 1, Value::Null, 0)], gone: Vec::new() };
    let stored = ledger.inventory().store_inventory(&lost, "prod-eu", &batch, NOW).await;
    assert!(matches!(stored, Err(LedgerError::LeaseLost(_))), "{stored:?}");
    let events = [NewEvent { key: "k".into(), event: firing("web") }];
    let stored = ledger.signals().receive_events_with_lease(&lost, "test", &events, NOW).await;
    assert!(matches!(stored, Err(LedgerError::LeaseLost(_))), "{stored:?}");
    assert_eq!(ledger.signals().receive_events_with_lease(&held, "test", &events, NOW).await.unwrap(), 1);
}

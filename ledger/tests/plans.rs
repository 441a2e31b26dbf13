//! Tests how many rows statements read. Their generic plans date from the empty tables.

use crate::inventory::{deployment, seen, store};
use crate::support::{NOW, allow, eventually, fresh, owner, submitted, write};
use ledger::*;
use model::*;
use uuid::Uuid;

/// Closes the ledger, and returns how many rows and index entries all its sessions have read in a table.
async fn rows_read<const N: usize>(ledger: Ledger, owner_url: &str, tables: [&str; N]) -> [i64; N] {
    ledger.close().await;
    let pool = owner(owner_url).await;
    // A session reports its counts at the latest when it ends.
    let sessions = "select count(*) from pg_stat_activity
                    where datname = current_database() and application_name like 'petrel-%'";
    let have_ended = async || sqlx::query_scalar::<_, i64>(sessions).fetch_one(&pool).await.unwrap() == 0;
    eventually("the end of the sessions", have_ended).await;
    let mut counts = [0; N];
    for (count, table) in counts.iter_mut().zip(tables) {
        let query = sqlx::query_scalar(
            "select (seq_tup_read + (select sum(idx_tup_read) from pg_stat_user_indexes i where i.relid = t.relid))::bigint
             from pg_stat_user_tables t where relname = $1",
        );
        *count = query.bind(table).fetch_one(&pool).await.unwrap();
    }
    counts
}

#[tokio::test]
async fn the_first_inventory_reads_a_few_rows_for_each_object() {
    const OBJECTS: u128 = 2_000;
    const BATCH: u128 = 50;
    let (ledger, owner_url) = fresh("plans_inventory").await;
    for first in (0..OBJECTS).step_by(BATCH as usize) {
        let uids = first..first + BATCH;
        let object = |uid| seen("Deployment", &format!("app-{uid}"), uid, deployment("app:1", 1), 1);
        store(&ledger, uids.clone().map(object).collect(), &[OBJECTS], 1).await;
        let release = |uid| SeenRelease {
            workload: Uuid::from_u128(uid),
            at: NOW,
            digest: "1".into(),
            template: "1".into(),
            number: Some(1),
            images: Vec::new(),
            is_ready: true,
            is_undo: false,
        };
        ledger.inventory().store_releases("prod-eu", &Vec::from_iter(uids.map(release)), true).await.unwrap();
        let nodes = InventoryFilter {
            clusters: vec!["prod-eu".into()],
            kinds: vec!["Node".into(), "PersistentVolume".into()],
            limit: 10,
            ..InventoryFilter::default()
        };
        let (namespace, name) = (Some("shop".into()), Some(format!("app-{first}")));
        let one = InventoryFilter { kinds: vec!["Deployment".into()], namespace, name, ..nodes.clone() };
        assert_eq!(ledger.inventory().list(&nodes).await.unwrap().len(), 0);
        assert_eq!(ledger.inventory().list(&one).await.unwrap().len(), 1);
    }
    let read = rows_read(ledger, &owner_url, ["known_object", "object_version", "release_history"]).await;
    assert!(read[0] >= OBJECTS as i64, "Postgres has counted nothing: {read:?}");
    assert!(read.iter().all(|rows| *rows <= 5 * OBJECTS as i64), "{read:?}");
}

#[tokio::test]
async fn a_list_of_rare_requests_does_not_read_the_others() {
    let (ledger, owner_url) = fresh("plans_requests").await;
    let cluster = Some(submitted(&ledger, "cart", allow()).await.ask.target.cluster);
    let all = RequestFilter { limit: 20, ..RequestFilter::default() };
    let filters = [
        RequestFilter { states: vec![RequestState::Failed], ..all.clone() },
        RequestFilter { states: vec![RequestState::Failed, RequestState::RolledBack], ..all.clone() },
        RequestFilter { person: Some(Person("nobody".into())), ..all.clone() },
        RequestFilter { cluster: Some("quiet".into()), ..all.clone() },
        RequestFilter { cluster, action: Some("drain".into()), ..all },
    ];
    let pool = owner(&owner_url).await;
    let copies = "insert into request select copy.* from request one, generate_series(1, 5000) n,
         json_populate_record(one, json_build_object('id', gen_random_uuid(), 'key', 'copy ' || n,
             'state', 'succeeded', 'expires_at', null, 'plan', '{}'::json,
             'created_at', one.created_at - n * interval '1 minute')) copy";
    // The statistics make Postgres plan again.
    for statement in [copies, "analyze request", "select"] {
        for filter in &filters {
            assert!(ledger.requests().list(filter).await.unwrap().is_empty(), "{filter:?}");
        }
        write(&pool, statement).await;
    }
    let [read] = rows_read(ledger, &owner_url, ["request"]).await;
    assert!(read < 500, "{read}");
}

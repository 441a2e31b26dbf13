//! Tests how many rows statements read. Their generic plans date from the empty tables.

use crate::inventory::{deployment, seen, store};
use crate::support::{NOW, allow, eventually, fresh, owner, submitted, write};
use ledger::*;
use model::*;
use uuid::Uuid;

/// Returns how many rows and index entries have been read in some tables, also by earlier tests.
async fn rows_read(pool: &sqlx::PgPool, tables: &[&str]) -> i64 {
    let query = sqlx::query_scalar(
        "select sum(seq_tup_read + (select sum(idx_tup_read) from pg_stat_user_indexes i where i.relid = t.relid))::bigint
         from pg_stat_user_tables t where relname::text = any ($1)",
    );
    query.bind(tables).fetch_one(pool).await.unwrap()
}

/// Closes the ledger, and waits until its sessions have ended and so reported their counts.
async fn close(ledger: Ledger, pool: &sqlx::PgPool) {
    ledger.close().await;
    let sessions = "select count(*) from pg_stat_activity
                    where datname = current_database() and application_name like 'petrel-%'";
    let have_ended = async || sqlx::query_scalar::<_, i64>(sessions).fetch_one(pool).await.unwrap() == 0;
    eventually("the end of the sessions", have_ended).await;
}

#[tokio::test]
async fn the_first_inventory_reads_a_few_rows_for_each_object() {
    const OBJECTS: u128 = 2_000;
    const BATCH: u128 = 50;
    let (ledger, owner_url) = fresh("plans_inventory").await;
    let (pool, tables) = (owner(&owner_url).await, ["known_object", "object_version", "release_history"]);
    let before = rows_read(&pool, &tables).await;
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
    close(ledger, &pool).await;
    let read = rows_read(&pool, &tables).await - before;
    // A statement that reads the whole cluster for each batch adds 20 rows for each object.
    assert!((1..15).contains(&(read / OBJECTS as i64)), "{read}");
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
    let before = rows_read(&pool, &["request"]).await;
    let copies = "insert into request select copy.* from request one, generate_series(1, 5000) n,
         json_populate_record(one, json_build_object('id', gen_random_uuid(), 'key', 'copy ' || n,
             'state', 'succeeded', 'expires_at', null, 'plan', '{}'::json, 'action', 'action-' || n % 3,
             'created_at', one.created_at - n * interval '1 minute')) copy";
    // The statistics make Postgres plan again.
    for statement in [copies, "analyze request", "select"] {
        for filter in &filters {
            assert!(ledger.requests().list(filter).await.unwrap().is_empty(), "{filter:?}");
        }
        write(&pool, statement).await;
    }
    close(ledger, &pool).await;
    let read = rows_read(&pool, &["request"]).await - before;
    assert!(read < 1_000, "{read}");
}

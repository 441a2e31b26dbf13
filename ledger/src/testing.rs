//! Helpers for the tests of all crates: a fresh database, and waiting.

use crate::private::test_database;
use crate::{Clock, ConnectSettings, Ledger, Result};
use jiff::Timestamp;
use model::{RequestId, RequestState, examples::test_keys};
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use std::fmt::Debug;
use std::time::{Duration, Instant};

/// Time limit for everything that a test waits for. Long enough for a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(100);
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);

/// Creates a migrated database. Returns a connection as the serving role, and the owner's URL.
pub async fn fresh(name: &str) -> (Ledger, String) {
    fresh_with(name, Clock::system()).await
}

/// Like [`fresh`], with a clock that others share.
pub async fn fresh_with(name: &str, clock: Clock) -> (Ledger, String) {
    let (url, owner_url) = test_database(name).await.expect("a fresh database");
    // Each connection starts a process of Postgres, which plans every statement again. That takes
    // longer than running the statements of a test.
    let connect = ConnectSettings { url, connections: 3, keys: test_keys() };
    (Ledger::connect_with(&connect, clock).await.expect("a connection"), owner_url)
}

/// Makes the database refuse a worker's writes for runs after its first transaction. The worker
/// keeps retrying, so a test can kill it after exactly one write, however fast the machine is.
pub async fn allow_one_write_per_worker(owner_url: &str) {
    let trigger = "
        create function refuse_second_write() returns trigger language plpgsql as $$ begin
            if exists (select from entry where actor = new.actor and kind <> 'run.claimed'
                       and xmin <> pg_current_xact_id()::xid) then
                raise serialization_failure;
            end if;
            return new;
        end $$;
        create trigger one_write before insert on entry for each row
        when (new.actor like 'runner:%' and new.kind <> 'run.claimed')
        execute function refuse_second_write()";
    execute_as_owner(owner_url, trigger.into()).await;
}

/// Makes [`crate::Runs::wake_run`] take a tenth of a second.
pub async fn slow_down_wakes(owner_url: &str) {
    let trigger = "
        create function sleep_briefly() returns trigger language plpgsql as $$ begin
            perform pg_sleep(0.1);
            return new;
        end $$;
        create trigger slow_wake before update on run for each row
        when (old.waits_for is not null and new.waits_for is null) execute function sleep_briefly()";
    execute_as_owner(owner_url, trigger.into()).await;
}

/// Deletes the seals after position `seq` with their entries, like a failover that loses commits.
pub async fn lose_entries_after(owner_url: &str, seq: i64) {
    let statements = format!(
        "alter table entry disable trigger user;
         alter table seal disable trigger user;
         delete from entry where id in (select unnest(entry_id) from seal where first_seq > {seq});
         delete from seal where first_seq > {seq};
         alter table entry enable trigger user;
         alter table seal enable trigger user"
    );
    execute_as_owner(owner_url, statements).await;
}

/// Lets all open runs look as if workers had claimed them this often.
pub async fn set_attempts(owner_url: &str, attempts: u32) {
    let statements = format!(
        "alter table run disable trigger run_jump;
         update run set attempt = {attempts} where ended_at is null;
         alter table run enable trigger run_jump"
    );
    execute_as_owner(owner_url, statements).await;
}

/// Makes the signatures of all stored steps invalid.
pub async fn forge_steps(owner_url: &str) {
    let statements = "alter table step disable trigger user;
         update step set intent = '{}';
         alter table step enable trigger user";
    execute_as_owner(owner_url, statements.into()).await;
}

/// Marks the plans of the requests that wait for votes as outdated, like a conversion.
pub async fn outdate_waiting_requests(owner_url: &str) {
    let statement = "insert into outdated_plan select id from request where state = 'awaiting'";
    execute_as_owner(owner_url, statement.to_string()).await;
}

/// Records an outage of Petrel that has ended at this time.
pub async fn recover_at(ledger: &Ledger, at: Timestamp) {
    ledger.replicas().send_heartbeat().await.unwrap();
    let query = sqlx::query("update heartbeat set recovered_at = $1::timestamptz").bind(at.to_string());
    query.execute(&ledger.pool).await.unwrap();
}

/// Deletes a passkey, as a database administrator would.
pub async fn delete_passkey(owner_url: &str, id: &str) {
    execute_as_owner(owner_url, format!("delete from passkey where id = '{id}'")).await;
}

/// Runs `command` until it wants to write to the inbox. It waits there while `meanwhile` runs.
pub async fn interrupt_command<T>(
    owner_url: &str,
    command: impl Future<Output = T>,
    meanwhile: impl Future,
) -> T {
    let owner = sqlx::PgPool::connect(owner_url).await.expect("a connection");
    let mut lock = owner.begin().await.expect("a transaction");
    sqlx::query("lock table inbox in exclusive mode").execute(&mut *lock).await.expect("a lock");
    let interrupt = async {
        let waits = "select exists (select from pg_locks where relation = 'inbox'::regclass and not granted
                     and database = (select oid from pg_database where datname = current_database()))";
        let is_waiting =
            async || sqlx::query_scalar::<_, bool>(waits).fetch_one(&owner).await.expect("locks");
        eventually("the command to wait", is_waiting).await;
        meanwhile.await;
        lock.commit().await.expect("a commit");
    };
    tokio::join!(command, interrupt).0
}

/// Returns the state of a request. Polling this is cheaper than reading and verifying its view.
pub async fn state_of(ledger: &Ledger, request: RequestId) -> RequestState {
    let query = sqlx::query_scalar("select state::text from request where id = $1").bind(request.0);
    let state: String = query.fetch_one(&ledger.pool).await.expect("the request");
    RequestState::named(&state).expect("a state")
}

/// Waits until the worker of a request has renewed its lease this often. After two renewals, the
/// worker knows of an earlier cancellation.
pub async fn lease_renewals(ledger: &Ledger, request: RequestId, count: usize) {
    let lease = async || {
        let query = sqlx::query_scalar("select max(lease_until)::text from run where request = $1");
        let until: Option<String> = query.bind(request.0).fetch_one(&ledger.pool).await.expect("a lease");
        until
    };
    let mut last = eventually("a lease", async || lease().await).await;
    for _ in 0..count {
        last = eventually("a renewal", async || lease().await.filter(|until| *until != last)).await;
    }
}

async fn execute_as_owner(owner_url: &str, statements: String) {
    let mut owner = PgConnection::connect(owner_url).await.expect("connect as the owner");
    sqlx::raw_sql(AssertSqlSafe(statements)).execute(&mut owner).await.expect("valid statements");
}

/// Calls `look` until it returns `true`, `Some` or `Ok`. After a time limit, the test fails and
/// shows the last `Err`.
pub async fn eventually<L: PollResult>(what: &str, look: impl AsyncFn() -> L) -> L::Found {
    look_until(what, Duration::from_millis(150), look).await
}

/// Like [`eventually`], but polls more often, to catch a short-lived state.
pub async fn as_soon_as<L: PollResult>(what: &str, look: impl AsyncFn() -> L) -> L::Found {
    look_until(what, SHORTEST_PAUSE, look).await
}

async fn look_until<L: PollResult>(
    what: &str,
    longest_pause: Duration,
    look: impl AsyncFn() -> L,
) -> L::Found {
    let begun = Instant::now();
    loop {
        match look().await.found() {
            Ok(found) => return found,
            Err(seen) => assert!(begun.elapsed() < PATIENCE, "waited in vain for {what}: {seen:#?}"),
        }
        // Back off, because polling takes CPU time from other tests.
        tokio::time::sleep((begun.elapsed() / 4).clamp(SHORTEST_PAUSE, longest_pause)).await;
    }
}

/// A result that tells [`eventually`] whether to try again.
pub trait PollResult {
    type Found;
    type Seen: Debug;
    fn found(self) -> Result<Self::Found, Self::Seen>;
}

impl PollResult for bool {
    type Found = ();
    type Seen = ();
    fn found(self) -> Result<(), ()> {
        if self { Ok(()) } else { Err(()) }
    }
}

impl<T> PollResult for Option<T> {
    type Found = T;
    type Seen = ();
    fn found(self) -> Result<T, ()> {
        self.ok_or(())
    }
}

impl<T, E: Debug> PollResult for Result<T, E> {
    type Found = T;
    type Seen = E;
    fn found(self) -> Result<T, E> {
        self
    }
}

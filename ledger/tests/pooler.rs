//! Tests the ledger behind a real PgBouncer.

use ledger::private::test_database;
use ledger::testing::eventually;
use ledger::{ConnectSettings, Ledger, Wake};
use model::RoomId;
use model::examples::test_keys;
use serde_json::json;
use sqlx::postgres::PgConnectOptions;
use std::fs::{self, Permissions};
use std::os::unix::{fs::PermissionsExt, process::CommandExt};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixStream};

const PROGRAM: &str = "/usr/sbin/pgbouncer";
const NOBODY: u32 = 65534;

struct PgBouncer {
    process: Child,
    url: String,
    owner_url: String,
    /// Connects as the owner, without the pooler.
    direct_url: String,
    _folder: tempfile::TempDir,
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl PgBouncer {
    /// Starts a pooler for a new database. Returns `None` if it is not installed.
    async fn start(name: &str, settings: &str) -> Option<PgBouncer> {
        if !fs::exists(PROGRAM).unwrap() {
            println!("skipped: no PgBouncer here (./dev test installs it)");
            return None;
        }
        let (url, direct_url) = test_database(name).await.unwrap();
        let real: PgConnectOptions = url.parse().unwrap();
        let (database, server_port) = (real.get_database().unwrap(), forward_to(&real).await);
        // A socket that does not listen reserves the port for PgBouncer.
        let reserved = TcpSocket::new_v4().unwrap();
        reserved.set_reuseaddr(true).unwrap();
        reserved.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = reserved.local_addr().unwrap();

        let folder = tempfile::tempdir().unwrap();
        let config = format!(
            "[databases]\n* = host=127.0.0.1 port={server_port}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
             listen_port = {}\nunix_socket_dir =\nauth_type = md5\nauth_file = users\n{settings}\n",
            address.port()
        );
        fs::write(folder.path().join("pgbouncer.ini"), config).unwrap();
        fs::write(folder.path().join("users"), "\"petrel\" \"a\"\n\"petrel_owner\" \"b\"\n").unwrap();
        for name in [".", "pgbouncer.ini", "users"] {
            fs::set_permissions(folder.path().join(name), Permissions::from_mode(0o755)).unwrap();
        }
        let mut command = Command::new(PROGRAM);
        // PgBouncer refuses to run as root.
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY);
        }
        let pooler = PgBouncer {
            process: command.arg("pgbouncer.ini").current_dir(&folder).stdin(Stdio::null()).spawn().unwrap(),
            url: format!("postgres://petrel:a@{address}/{database}"),
            owner_url: format!("postgres://petrel_owner:b@{address}/{database}"),
            direct_url,
            _folder: folder,
        };
        eventually("PgBouncer", async || TcpStream::connect(address).await.is_ok()).await;
        Some(pooler)
    }

    async fn connect(&self, connections: u32) -> ledger::Result<Ledger> {
        Ledger::connect(&ConnectSettings { url: self.url.clone(), connections, keys: test_keys() }).await
    }
}

/// Returns a port on loopback that leads to the server's socket, which other users cannot open.
async fn forward_to(server: &PgConnectOptions) -> u16 {
    let socket = server.get_socket().unwrap().join(format!(".s.PGSQL.{}", server.get_port()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = UnixStream::connect(&socket).await.unwrap();
            client.set_nodelay(true).unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    port
}

#[tokio::test]
async fn replicas_work_behind_a_pooler_with_default_settings() {
    let Some(pooler) = PgBouncer::start("pooler_session", "").await else { return };
    Ledger::migrate(&pooler.owner_url, "petrel").await.unwrap();
    let (one, other) = (pooler.connect(2).await.unwrap(), pooler.connect(2).await.unwrap());

    let (mut wakes, _listening) = (one.subscribe(), one.listen().await.unwrap());
    other.chat().post("k", &RoomId("console:ops".into()), None, &json!(1)).await.unwrap();
    assert_eq!(wakes.recv().await, Ok(Wake::Card));
    one.audit().verify(&[], &[], |_, _| {}).await.unwrap();

    let lasts = Duration::from_mins(30);
    assert!(other.replicas().take_lease("task", "other", lasts).await.unwrap().is_some());
    let inherit = async || one.replicas().inherit_lease("task", "one", lasts).await.unwrap();
    assert!(inherit().await.is_none(), "the holder is connected");
    other.close().await;
    eventually("the lease of the ended replica", inherit).await;
}

#[tokio::test]
async fn replicas_share_a_pooler_that_has_fewer_connections_than_they_may_open() {
    let Some(pooler) = PgBouncer::start("pooler_shared", "").await else { return };
    let owner = crate::support::owner(&pooler.direct_url).await;
    let sessions = async || -> i64 {
        let query = "select count(*) from pg_stat_activity
                     where datname = current_database() and application_name like 'petrel-%'";
        sqlx::query_scalar(query).fetch_one(&owner).await.unwrap()
    };
    // The lock keeps the statements waiting until they have all 20 connections of the pooler.
    let busy = pooler.connect(24).await.unwrap();
    let mut lock = owner.begin().await.unwrap();
    sqlx::query("lock table lease").execute(&mut *lock).await.unwrap();
    let burst = futures::future::try_join_all((0..24).map(|_| busy.ping()));
    let release = async {
        eventually("a full pooler", async || sessions().await == 20).await;
        lock.rollback().await.unwrap();
    };
    tokio::join!(burst, release).0.unwrap();

    let next = pooler.connect(16).await.unwrap();
    let _listening = next.listen().await.unwrap();
    next.ping().await.unwrap();
}

#[tokio::test]
async fn pooling_by_transaction_is_refused_with_its_cause() {
    for settings in ["", "server_round_robin = 1"] {
        let settings = format!("pool_mode = transaction\n{settings}");
        let Some(pooler) = PgBouncer::start("pooler_transaction", &settings).await else { return };
        // The second round finds a pooler with several idle connections.
        for _ in 0..2 {
            let migrated = Ledger::migrate(&pooler.owner_url, "petrel").await;
            for error in [pooler.connect(2).await.unwrap_err(), migrated.unwrap_err()] {
                assert!(error.to_string().contains("pool_mode = session"), "{error}");
                assert!(!error.is_transient(), "{error}");
            }
        }
    }
}

//! A Postgres proxy between Petrel and its database. It knows the label of the statement that each
//! commit belongs to, such as `/* run.claim */ UPDATE ...`. So a test can kill Petrel just before
//! or after a certain commit. The proxy can also close connections and refuse new ones, as in a
//! restart or a failover.

use anyhow::{Context, Result, bail};
use std::{
    collections::{BTreeMap, HashMap},
    path::PathBuf,
    sync::{Arc, Mutex, atomic::AtomicBool, atomic::Ordering::SeqCst},
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::watch;

/// Whether the proxy kills Petrel before or after the commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The commit never reaches the database, because Petrel is killed first.
    Before,
    /// The database has committed, but Petrel never learns about it.
    After,
}

/// The commit at which the proxy kills the replica.
#[derive(Clone, Debug)]
pub struct Trap {
    /// The label of the commit, such as `run.claim`.
    pub label: String,
    pub side: Side,
    /// How many commits with this label to let pass first.
    pub skip: u32,
}

/// The statements of a transaction with `BEGIN` and `COMMIT`, or a statement outside of one.
#[derive(Clone, Debug, Default)]
pub struct Transaction {
    pub statements: Vec<Arc<str>>,
}

impl Transaction {
    /// Returns the last label of its statements.
    pub fn label(&self) -> Option<String> {
        self.statements.iter().rev().find_map(|statement| label(statement))
    }

    /// Returns true if a statement can write, whether or not it has found a row.
    pub fn may_write(&self) -> bool {
        let words = ["insert into", "update", "delete from", "pg_notify", "seal_entries", "admit("];
        let writes = |statement: &str| {
            let statement = statement.replace("updated_at", "");
            words.iter().any(|word| statement.contains(word))
        };
        self.statements.iter().any(|statement| writes(statement))
    }
}

#[derive(Default)]
struct Shared {
    trap: Mutex<Option<Trap>>,
    sprung: AtomicBool,
    refuse: AtomicBool,
    seen: Mutex<BTreeMap<String, u64>>,
    recorded: Mutex<Option<Vec<Transaction>>>,
}

/// A running proxy. Dropping it closes all connections.
pub struct Proxy {
    /// The database URL through the proxy.
    pub url: String,
    shared: Arc<Shared>,
    cut: watch::Sender<u64>,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Proxy {
    /// Starts a proxy on loopback for a database URL such as `postgres:///db?host=/folder`.
    pub async fn start(database: &str) -> Result<Proxy> {
        let socket = socket_of(database)?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let name = database.split(['/', '?']).nth(3).context("no database in the url")?;
        let url = format!("postgres://petrel@{}/{name}?sslmode=disable", listener.local_addr()?);
        let shared = Arc::new(Shared::default());
        let (cut, cuts) = watch::channel(0);
        let task = tokio::spawn({
            let shared = shared.clone();
            async move {
                while let Ok((client, _)) = listener.accept().await {
                    if shared.refuse.load(SeqCst) {
                        continue; // Dropping the client resets the connection, as if the server were down.
                    }
                    let (shared, socket, mut cuts) = (shared.clone(), socket.clone(), cuts.clone());
                    cuts.mark_unchanged();
                    tokio::spawn(async move {
                        tokio::select! {
                            _ = forward(client, socket, shared) => {}
                            _ = cuts.changed() => {}
                        }
                    });
                }
            }
        });
        Ok(Proxy { url, shared, cut, task })
    }

    /// Sets a trap. It replaces an earlier one.
    pub fn arm(&self, trap: Trap) {
        self.shared.sprung.store(false, SeqCst);
        *self.shared.trap.lock().unwrap() = Some(trap);
    }

    /// Removes the trap. Returns whether it has killed a replica.
    pub fn disarm(&self) -> bool {
        *self.shared.trap.lock().unwrap() = None;
        self.shared.sprung.load(SeqCst)
    }

    pub fn sprung(&self) -> bool {
        self.shared.sprung.load(SeqCst)
    }

    /// Closes all connections, but accepts new ones.
    pub fn cut(&self) {
        self.cut.send_modify(|n| *n += 1);
    }

    /// Closes all connections and refuses new ones, or accepts them again.
    pub fn refuse(&self, refuse: bool) {
        self.shared.refuse.store(refuse, SeqCst);
        if refuse {
            self.cut();
        }
    }

    /// Returns the transactions that end while `work` runs.
    pub async fn record(&self, work: impl Future<Output = ()>) -> Vec<Transaction> {
        *self.shared.recorded.lock().unwrap() = Some(Vec::new());
        work.await;
        self.shared.recorded.lock().unwrap().take().unwrap_or_default()
    }

    /// Returns the number of commits so far, by label.
    pub fn seen(&self) -> BTreeMap<String, u64> {
        self.shared.seen.lock().unwrap().clone()
    }
}

fn socket_of(url: &str) -> Result<PathBuf> {
    let (_, query) = url.split_once('?').context("no parameters in the url")?;
    let host = query.split('&').find_map(|pair| pair.strip_prefix("host=")).context("no host in the url")?;
    let port = query.split('&').find_map(|pair| pair.strip_prefix("port=")).unwrap_or("5432");
    Ok(PathBuf::from(host.replace("%2F", "/")).join(format!(".s.PGSQL.{port}")))
}

/// The state of one connection between Petrel and the database.
#[derive(Default)]
struct Conversation {
    pid: u32,
    prepared: HashMap<Vec<u8>, Arc<str>>,
    current: Transaction,
    in_transaction: bool,
    committing: Option<String>,
}

async fn forward(client: TcpStream, socket: PathBuf, shared: Arc<Shared>) -> Result<()> {
    client.set_nodelay(true)?;
    let server = UnixStream::connect(&socket).await.context("connect to the server's socket")?;
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let talk = Arc::new(Mutex::new(Conversation::default()));

    let up = {
        let (talk, shared) = (talk.clone(), shared.clone());
        async move {
            let length = from_client.read_u32().await?;
            let mut startup = vec![0; length as usize - 4];
            from_client.read_exact(&mut startup).await?;
            to_server.write_u32(length).await?;
            to_server.write_all(&startup).await?;
            let pid = pid_of(&startup)
                .context("no application_name petrel-<pid>-<random> in the startup message")?;
            talk.lock().unwrap().pid = pid;
            loop {
                let (kind, body) = message(&mut from_client).await?;
                let begins = commit_begins(kind, &body, &mut talk.lock().unwrap());
                if let Some(label) = begins {
                    *shared.seen.lock().unwrap().entry(label.clone()).or_default() += 1;
                    if springs(&shared, &label, Side::Before, pid) {
                        bail!("killed before {label}");
                    }
                    talk.lock().unwrap().committing = Some(label);
                }
                send(&mut to_server, kind, &body).await?;
            }
            #[allow(unreachable_code)]
            Ok::<(), anyhow::Error>(())
        }
    };
    let down = async move {
        loop {
            let (kind, body) = message(&mut from_server).await?;
            match kind {
                b'E' => talk.lock().unwrap().committing = None,
                // `ReadyForQuery`: a pending commit is now durable, including the implicit commit
                // of a statement outside of a transaction.
                b'Z' => {
                    let (committed, pid) = {
                        let mut talk = talk.lock().unwrap();
                        talk.in_transaction = body != b"I";
                        if !talk.in_transaction && !talk.current.statements.is_empty() {
                            let ended = std::mem::take(&mut talk.current);
                            if let Some(recorded) = shared.recorded.lock().unwrap().as_mut() {
                                recorded.push(ended);
                            }
                        }
                        (talk.committing.take(), talk.pid)
                    };
                    if let Some(label) = committed
                        && springs(&shared, &label, Side::After, pid)
                    {
                        bail!("killed after {label}");
                    }
                }
                _ => {}
            }
            send(&mut to_client, kind, &body).await?;
        }
        #[allow(unreachable_code)]
        Ok::<(), anyhow::Error>(())
    };
    tokio::select! {
        done = up => done,
        done = down => done,
    }
}

/// Returns the label of the commit that this message starts, if any.
fn commit_begins(kind: u8, body: &[u8], talk: &mut Conversation) -> Option<String> {
    let text = |bytes| Arc::<str>::from(String::from_utf8_lossy(bytes));
    let statement = match (kind, cstring(body)?) {
        (b'P', (name, rest)) => {
            talk.prepared.insert(name.to_vec(), text(cstring(rest)?.0));
            return None;
        }
        (b'B', (_, rest)) => talk.prepared.get(cstring(rest)?.0)?.clone(),
        (b'Q', (query, _)) => text(query),
        _ => return None,
    };
    // Outside of a transaction, each statement is a commit.
    let commits = !talk.in_transaction || statement.eq_ignore_ascii_case("COMMIT");
    talk.current.statements.push(statement);
    if commits { talk.current.label() } else { None }
}

/// Kills the replica if a test has asked for a kill at this commit. Each requested kill happens
/// once. Returns whether the replica was killed.
fn springs(shared: &Shared, label: &str, side: Side, pid: u32) -> bool {
    let mut trap = shared.trap.lock().unwrap();
    match trap.as_mut() {
        Some(armed) if armed.label == label && armed.side == side => {
            if armed.skip > 0 {
                armed.skip -= 1;
                return false;
            }
            crate::process::kill(pid);
            shared.sprung.store(true, SeqCst);
            *trap = None;
            true
        }
        _ => false,
    }
}

/// Returns Petrel's process id, which the startup message contains as
/// `application_name=petrel-<pid>-<random>`.
fn pid_of(startup: &[u8]) -> Option<u32> {
    let words: Vec<_> = startup.get(4..)?.split(|byte| *byte == 0).collect();
    let name = words.chunks(2).find(|pair| pair[0] == b"application_name")?.get(1)?;
    let (pid, _) = std::str::from_utf8(name).ok()?.strip_prefix("petrel-")?.split_once('-')?;
    pid.parse().ok()
}

fn cstring(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.iter().position(|b| *b == 0)?;
    Some((&bytes[..end], &bytes[end + 1..]))
}

/// Returns the label of a statement, such as `run.claim` for `/* run.claim */ ...`.
fn label(text: &str) -> Option<String> {
    let (name, _) = text.trim_start().strip_prefix("/*")?.split_once("*/")?;
    Some(name.trim().to_string())
}

async fn message<R: AsyncReadExt + Unpin>(from: &mut R) -> Result<(u8, Vec<u8>)> {
    let kind = from.read_u8().await?;
    let length = from.read_u32().await? as usize;
    let mut body = vec![0; length.checked_sub(4).context("impossible message length")?];
    from.read_exact(&mut body).await?;
    Ok((kind, body))
}

async fn send<W: AsyncWriteExt + Unpin>(to: &mut W, kind: u8, body: &[u8]) -> Result<()> {
    let mut bytes = Vec::with_capacity(body.len() + 5);
    bytes.push(kind);
    bytes.extend_from_slice(&(body.len() as u32 + 4).to_be_bytes());
    bytes.extend_from_slice(body);
    to.write_all(&bytes).await?;
    Ok(())
}

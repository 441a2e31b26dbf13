//! Tests commands on hosts with a real SSH server.

mod pod;

use crate::{
    environment::config,
    runner::environment::{Environment, eventually},
};
use cluster::host::run;
use cluster::{Cluster, Clusters, Permit};
use connect::host::{ExecLimits, ExecOutput, HostConfig};
use connect::outside::CallError;
use russh::server;
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};
use tempfile::TempDir;

const BOUNDS: ExecLimits = ExecLimits { takes: Duration::from_secs(20), prints: 64 << 10 };

/// An SSH server on the loopback interface that accepts the current user.
pub struct Machine {
    server: Child,
    port: u16,
    folder: TempDir,
}

impl Drop for Machine {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

impl Machine {
    /// Starts the server. Returns `None` if `sshd` is not installed.
    pub async fn start() -> Option<Machine> {
        let server = Path::new("/usr/sbin/sshd");
        if !server.exists() {
            println!("skipped: there is no /usr/sbin/sshd; install openssh-server");
            return None;
        }
        // As root, `sshd` needs this folder. Debian creates it when the service starts.
        let _ = fs::create_dir("/run/sshd");
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        for (kind, name) in
            [("ed25519", "host"), ("rsa", "host_rsa"), ("ed25519", "id"), ("ed25519", "other")]
        {
            generate_key(kind, &path(name));
        }
        fs::copy(path("id.pub"), path("authorized")).unwrap();
        let port = simulator::free_port().unwrap();
        let settings = format!(
            "ListenAddress 127.0.0.1\nPort {port}\nHostKey {0}/host\nHostKey {0}/host_rsa\nPidFile none\n\
             AuthorizedKeysFile {0}/authorized\nStrictModes no\nUsePAM no\nPasswordAuthentication no\n",
            folder.path().display()
        );
        fs::write(path("sshd_config"), settings).unwrap();
        let mut command = Command::new(server);
        command.args(["-D", "-e", "-f"]).arg(path("sshd_config")).stderr(Stdio::null());
        let server = command.spawn().unwrap();
        let machine = Machine { server, port, folder };
        machine.know("host.pub");
        eventually("the SSH server", || async {
            tokio::net::TcpStream::connect(("127.0.0.1", port)).await.ok()
        })
        .await;
        Some(machine)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Stores these public keys as the known keys of the server.
    fn know(&self, public_keys: &str) {
        let line = |name: &str| {
            let key = fs::read_to_string(self.path(name)).unwrap();
            format!("[127.0.0.1]:{} {key}", self.port)
        };
        let known: String = public_keys.split_whitespace().map(line).collect();
        fs::write(self.path("known_hosts"), known).unwrap();
    }

    pub fn config(&self, nodes: &str, programs: &[&str]) -> HostConfig {
        let user = Command::new("id").arg("-un").output().unwrap();
        HostConfig {
            nodes: nodes.into(),
            address: Some(format!("127.0.0.1:{}", self.port)),
            user: String::from_utf8(user.stdout).unwrap().trim().into(),
            key_file: Some(self.path("id")),
            known_hosts: Some(self.path("known_hosts")),
            pod: None,
            programs: programs.iter().map(ToString::to_string).collect(),
            log_folders: Vec::new(),
        }
    }

    async fn run(&self, command: &[&str]) -> Result<ExecOutput, CallError> {
        self.run_as(self.config("node-*", &["printf", "sh", "sleep", "yes"]), "node-1", command, BOUNDS).await
    }

    async fn run_as(
        &self,
        host: HostConfig,
        node: &str,
        command: &[&str],
        bounds: ExecLimits,
    ) -> Result<ExecOutput, CallError> {
        let command: Vec<String> = command.iter().map(ToString::to_string).collect();
        run(&cluster(host), Permit::FOR_TESTS, node, &command, bounds, None).await
    }
}

fn generate_key(kind: &str, file: &Path) {
    // A longer RSA key takes seconds to create. Other kinds ignore the length.
    let done = Command::new("ssh-keygen")
        .args(["-q", "-N", "", "-b", "2048", "-t", kind, "-f"])
        .arg(file)
        .status()
        .unwrap();
    assert!(done.success());
}

/// Returns a client for a cluster without an API server.
fn cluster(host: HostConfig) -> Cluster {
    let mut config = config("prod", Path::new("none"), 5);
    config.hosts = vec![host];
    Clusters::new(vec![config]).get("prod").unwrap()
}

#[tokio::test]
async fn a_program_gets_exactly_its_arguments_and_returns_its_exit_code() {
    let Some(machine) = Machine::start().await else { return };
    let done = machine.run(&["printf", "%s|", "a b", "$(id)", "{x,y}", "it's"]).await.unwrap();
    assert_eq!((done.code, done.stdout.as_str()), (0, "a b|$(id)|{x,y}|it's|"));
    let failed = machine.run(&["sh", "-c", "echo no space >&2; exit 3"]).await.unwrap();
    assert_eq!((failed.code, failed.stderr.as_str()), (3, "no space\n"));
}

#[tokio::test]
async fn an_unknown_or_changed_key_of_the_machine_is_refused_with_what_to_do() {
    let Some(machine) = Machine::start().await else { return };
    let why = async || machine.run(&["printf", "x"]).await.unwrap_err();
    machine.know("other.pub");
    assert!(matches!(why().await, CallError::Failed(why) if why.contains("differs from the key")));
    machine.know("host_rsa.pub");
    assert!(matches!(why().await, CallError::Failed(why) if why.contains("ssh-keyscan -p")));
    machine.know("");
    assert!(matches!(why().await, CallError::Failed(why) if why.contains("ssh-keyscan -p")));
    machine.know("host_rsa.pub other.pub host.pub");
    assert!(machine.run(&["printf", "x"]).await.is_ok(), "one of the known keys is enough");
}

#[tokio::test]
async fn only_listed_programs_run_and_only_on_configured_nodes() {
    let Some(machine) = Machine::start().await else { return };
    let why = machine.run(&["rm", "-r", "/"]).await.unwrap_err().to_string();
    assert!(why.starts_with("\"rm\" may not run on node-1; allowed: printf, sh"), "{why}");
    let host = machine.config("node-*", &["printf"]);
    for node in ["worker-1", "node-1/../x", "node-1@evil"] {
        let why = machine.run_as(host.clone(), node, &["printf", "x"], BOUNDS).await.unwrap_err().to_string();
        assert!(why.contains("no [[cluster.host]] of prod"), "{why}");
    }
}

#[tokio::test]
async fn a_key_that_the_machine_does_not_accept_is_named() {
    let Some(machine) = Machine::start().await else { return };
    let host = HostConfig { key_file: Some(machine.path("other")), ..machine.config("*", &["printf"]) };
    let why = machine.run_as(host, "node-1", &["printf", "x"], BOUNDS).await.unwrap_err().to_string();
    assert!(why.contains("authorized_keys"), "{why}");
}

#[tokio::test]
async fn time_and_output_have_limits() {
    let Some(machine) = Machine::start().await else { return };
    let host = machine.config("*", &["sleep", "yes"]);
    let short = ExecLimits { takes: Duration::from_secs(1), prints: 64 << 10 };
    let late = machine.run_as(host.clone(), "node-1", &["sleep", "60"], short).await.unwrap_err();
    assert_eq!(late, CallError::Lost("node-1: the command was still running after 1 s".into()));
    let long = machine.run_as(host, "node-1", &["yes"], BOUNDS).await.unwrap_err();
    assert!(matches!(long, CallError::Failed(why) if why.contains("printed more than")));
}

#[tokio::test]
async fn a_connection_that_ends_before_the_command_leaves_its_result_open() {
    let Some(machine) = Machine::start().await else { return };
    // The parent process of the shell is the SSH server's process for this connection.
    let lost = machine.run(&["sh", "-c", "kill -9 $PPID"]).await.unwrap_err();
    assert!(matches!(lost, CallError::Lost(_)), "{lost:?}");
}

/// An SSH server that accepts every key, and then hangs.
struct HangingServer;

impl server::Handler for HangingServer {
    type Error = russh::Error;

    async fn auth_publickey(
        &mut self,
        _: &str,
        _: server::VerifiedPublicKey<'_>,
    ) -> Result<server::Auth, russh::Error> {
        Ok(server::Auth::Accept)
    }

    async fn channel_open_session(
        &mut self,
        _: russh::Channel<server::Msg>,
        _reply: server::ChannelOpenHandle,
        _: &mut server::Session,
    ) -> Result<(), russh::Error> {
        std::future::pending().await
    }
}

#[tokio::test]
async fn a_machine_that_opens_no_session_has_not_run_the_command() {
    let Some(mut machine) = Machine::start().await else { return };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    machine.port = listener.local_addr().unwrap().port();
    machine.know("host.pub");
    let keys = vec![russh::keys::load_secret_key(machine.path("host"), None).unwrap()];
    tokio::spawn(async move {
        let mut config = server::Config::default();
        config.keys = keys;
        let (stream, _) = listener.accept().await.unwrap();
        server::run_stream(config.into(), stream, HangingServer).await.unwrap().await
    });
    let result = tokio::time::timeout(Duration::from_secs(60), machine.run(&["printf", "x"])).await;
    let error = result.expect("Petrel stops waiting").unwrap_err();
    assert!(matches!(&error, CallError::NotSent(why) if why.contains("opened no session")), "{error:?}");
}

#[tokio::test]
async fn a_rule_runs_no_command_on_a_machine_that_is_not_in_its_cluster() {
    let Some(machine) = Machine::start().await else { return };
    let hosts = vec![machine.config("*", &["printf"])];
    let env = Environment::new("host_foreign").await.configured(|config| config.hosts = hosts);
    let (cluster, actor) = (env.cluster(), "alert:DiskFull".parse().unwrap());
    let run_on = |node| actions::script::run_on_host(&env.ledger, &cluster, node, &actor, "printf ok");
    assert_eq!(run_on("node-1").await.unwrap(), "ok");
    let error = run_on("prod-db-1").await.unwrap_err().to_string();
    assert!(error.contains("does not exist"), "{error}");
}

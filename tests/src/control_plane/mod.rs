//! Runs a real Kubernetes control plane on loopback: etcd, kube-apiserver, kube-controller-manager
//! and kube-scheduler. Its nodes and containers are simulated. `./dev cluster` starts it.

mod account;
pub mod autoscaler;
mod kubelet;
mod kubelet_api;
mod metrics_api;

use crate::cluster::connect;
use crate::process::Process;
use anyhow::{Context, Result};
use base64::{Engine, prelude::BASE64_STANDARD};
use rcgen::{CertifiedKey, KeyPair};
use serde_json::{Value, json};
use standins::wait;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Time from the start of an ordinary pod until it is ready.
const SPEED: Duration = Duration::from_millis(20);
const NODES: u32 = 3;
/// The variable that tells tests the folder with the programs of Kubernetes.
pub const PROGRAMS: &str = "PETREL_TEST_CONTROL_PLANE";

/// The users of the control plane with their groups. Each control plane has new tokens.
const USERS: [(&str, &str); 4] =
    [(ADMIN, MASTERS), (KUBELETS, MASTERS), (CONTROLLER_MANAGER, ""), (SCHEDULER, "")];
const ADMIN: &str = "admin";
const KUBELETS: &str = "fake-kubelets";
const CONTROLLER_MANAGER: &str = "system:kube-controller-manager";
const SCHEDULER: &str = "system:kube-scheduler";
const MASTERS: &str = "system:masters";

/// A running control plane. Dropping this value stops it.
pub struct ControlPlane {
    /// The kubeconfig of an administrator. The file `petrel.kubeconfig` next to it is for Petrel.
    pub kubeconfig: PathBuf,
    /// The log of all API calls, except those of the control plane, as JSON lines.
    pub audit_log: PathBuf,
    _processes: Vec<Process>,
}

impl ControlPlane {
    /// Starts the control plane. `programs` is the folder with its programs, and `folder` is for
    /// its data. Returns when the nodes are ready.
    pub async fn start(programs: &Path, folder: &Path) -> Result<ControlPlane> {
        let files = Files::new(programs, folder)?;
        let mut processes = files.start_api_server(&[]).await?;
        processes.push(files.spawn("kube-controller-manager", &files.controller_manager())?);
        processes.push(files.spawn("kube-scheduler", &files.scheduler())?);

        let client = connect(&files.kubeconfig(KUBELETS)).await?;
        let port = kubelet_api::serve(client.clone(), &files.certificate).await?;
        metrics_api::register(&client, port).await?;
        files.write_kubeconfig("petrel", &account::create(&client).await?)?;
        kubelet::start(client, SPEED, NODES, port).await?;
        Ok(ControlPlane {
            kubeconfig: files.kubeconfig(ADMIN),
            audit_log: files.audit_log(),
            _processes: processes,
        })
    }

    /// Starts a control plane without controllers and nodes. A node that a test creates stays ready.
    pub async fn only_scheduler(programs: &Path, folder: &Path) -> Result<ControlPlane> {
        let files = Files::new(programs, folder)?;
        let needing_controllers = ("disable-admission-plugins", "ServiceAccount,TaintNodesByCondition");
        let mut processes = files.start_api_server(&[needing_controllers]).await?;
        processes.push(files.spawn("kube-scheduler", &files.scheduler())?);
        Ok(ControlPlane {
            kubeconfig: files.kubeconfig(ADMIN),
            audit_log: files.audit_log(),
            _processes: processes,
        })
    }
}

/// The files of a control plane, and the port of its API server.
struct Files {
    programs: PathBuf,
    /// The same certificate serves as authority, server certificate and client certificate.
    certificate: CertifiedKey<KeyPair>,
    folder: PathBuf,
    port: u16,
}

impl Files {
    fn new(programs: &Path, folder: &Path) -> Result<Files> {
        let _ = connect::tls::provider().install_default();
        let certificate = rcgen::generate_simple_self_signed(["127.0.0.1".into(), "localhost".into()])?;
        let (programs, folder) = (programs.to_owned(), folder.to_owned());
        let files = Files { programs, certificate, folder, port: simulator::free_port()? };
        files.write()?;
        Ok(files)
    }

    fn spawn(&self, name: &str, arguments: &[String]) -> Result<Process> {
        let program = self.programs.join(name);
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let log = self.folder.join(format!("{name}.log"));
        Process::spawn(program.to_str().context("a path")?, &arguments, &[], &log)
    }

    /// Starts etcd and the API server, which also gets the flags in `more`. Returns when it is ready.
    async fn start_api_server(&self, more: &[(&str, &str)]) -> Result<Vec<Process>> {
        let etcd = format!("http://127.0.0.1:{}", simulator::free_port()?);
        let processes = vec![
            self.spawn("etcd", &self.etcd(&etcd)?)?,
            self.spawn("kube-apiserver", &[self.api_server(&etcd), flags(more)].concat())?,
        ];
        let client = connect(&self.kubeconfig(ADMIN)).await?;
        wait::until(&format!("the API server (its log: {})", self.path("kube-apiserver.log")), || async {
            client.request_text(axum::http::Request::get("/readyz").body(Vec::new()).ok()?).await.ok()
        })
        .await;
        Ok(processes)
    }

    fn path(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    fn kubeconfig(&self, user: &str) -> PathBuf {
        self.folder.join(format!("{}.kubeconfig", user.trim_start_matches("system:")))
    }

    fn audit_log(&self) -> PathBuf {
        self.folder.join("audit.jsonl")
    }

    fn write(&self) -> Result<()> {
        let certificate = &self.certificate;
        fs::write(self.path("certificate.pem"), certificate.cert.pem())?;
        fs::write(self.path("key.pem"), certificate.signing_key.serialize_pem())?;
        fs::write(self.path("audit-policy.json"), audit_policy().to_string())?;
        let mut tokens = String::new();
        for (user, groups) in USERS {
            let token = uuid::Uuid::new_v4().simple().to_string();
            tokens += &format!("{token},{user},{user},{groups}\n");
            self.write_kubeconfig(user, &token)?;
        }
        fs::write(self.path("tokens.csv"), tokens)?;
        Ok(())
    }

    fn write_kubeconfig(&self, user: &str, token: &str) -> Result<()> {
        let certificate = BASE64_STANDARD.encode(fs::read(self.path("certificate.pem"))?);
        let server = format!("https://127.0.0.1:{}", self.port);
        let kubeconfig = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": server, "certificate-authority-data": certificate}}],
            "users": [{"name": user, "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": user}}],
        });
        Ok(fs::write(self.kubeconfig(user), kubeconfig.to_string())?)
    }

    fn etcd(&self, url: &str) -> Result<Vec<String>> {
        let peers = format!("http://127.0.0.1:{}", simulator::free_port()?);
        Ok(flags(&[
            ("data-dir", &self.path("etcd")),
            ("unsafe-no-fsync", "true"),
            ("listen-client-urls", url),
            ("advertise-client-urls", url),
            ("listen-peer-urls", &peers),
            ("initial-advertise-peer-urls", &peers),
            ("initial-cluster", &format!("default={peers}")),
        ]))
    }

    fn api_server(&self, etcd: &str) -> Vec<String> {
        let (certificate, key) = (self.path("certificate.pem"), self.path("key.pem"));
        flags(&[
            ("etcd-servers", etcd),
            ("bind-address", "127.0.0.1"),
            ("advertise-address", "127.0.0.1"),
            // Disable the API server's own Endpoints, because Kubernetes forbids loopback addresses
            // there.
            ("endpoint-reconciler-type", "none"),
            ("secure-port", &self.port.to_string()),
            ("tls-cert-file", &certificate),
            ("tls-private-key-file", &key),
            ("service-cluster-ip-range", "10.96.0.0/16"),
            ("authorization-mode", "Node,RBAC"),
            ("token-auth-file", &self.path("tokens.csv")),
            ("service-account-issuer", "https://kubernetes.default.svc"),
            ("service-account-key-file", &certificate),
            ("service-account-signing-key-file", &key),
            ("kubelet-certificate-authority", &certificate),
            ("kubelet-preferred-address-types", "InternalIP"),
            // The API server uses this certificate for calls to aggregated APIs.
            ("proxy-client-cert-file", &certificate),
            ("proxy-client-key-file", &key),
            ("requestheader-client-ca-file", &certificate),
            ("requestheader-username-headers", "X-Remote-User"),
            ("requestheader-group-headers", "X-Remote-Group"),
            ("requestheader-extra-headers-prefix", "X-Remote-Extra-"),
            ("audit-log-path", &self.audit_log().display().to_string()),
            // Use a huge size limit to prevent log rotation, because tests read only one file.
            ("audit-log-maxsize", "10000"),
            ("audit-policy-file", &self.path("audit-policy.json")),
        ])
    }

    fn controller_manager(&self) -> Vec<String> {
        let certificate = self.path("certificate.pem");
        flags(&[
            ("kubeconfig", &self.kubeconfig(CONTROLLER_MANAGER).display().to_string()),
            ("use-service-account-credentials", "true"),
            ("service-account-private-key-file", &self.path("key.pem")),
            ("root-ca-file", &certificate),
            ("leader-elect", "false"),
            ("secure-port", "0"),
            // The verification of `hpa` waits for the next sync, by default for up to 15 s.
            ("horizontal-pod-autoscaler-sync-period", "1s"),
        ])
    }

    fn scheduler(&self) -> Vec<String> {
        flags(&[
            ("kubeconfig", &self.kubeconfig(SCHEDULER).display().to_string()),
            ("kube-api-qps", "1000"),
            ("leader-elect", "false"),
            ("secure-port", "0"),
        ])
    }
}

fn flags(flags: &[(&str, &str)]) -> Vec<String> {
    flags.iter().map(|(name, value)| format!("--{name}={value}")).collect()
}

/// Returns the audit policy. It logs changes with their bodies and reads without bodies. It skips
/// the control plane's own calls.
fn audit_policy() -> Value {
    json!({
        "apiVersion": "audit.k8s.io/v1", "kind": "Policy",
        "omitStages": ["RequestReceived"],
        "rules": [
            {"level": "None", "userGroups": ["system:serviceaccounts:kube-system"]},
            {"level": "None", "users": ["system:apiserver", KUBELETS, CONTROLLER_MANAGER, SCHEDULER]},
            {"level": "Metadata", "verbs": ["get", "list", "watch"]},
            {"level": "Request"},
        ],
    })
}

//! `petrel approve-gate` lets a pipeline wait for an approval. `petrel approval` verifies the
//! proof.

use super::api::{PetrelClient, body_if_success, is_temporary};
use crate::cli::configured::ConfigArgs;
use crate::cli::output::print;
use anstream::println;
use anyhow::{Context, Result, bail, ensure};
use app::cards::visible;
use app::workers::audit::checkpoint;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::{collections::BTreeMap, path::PathBuf, process::ExitCode, time::Duration};
use web::api::proof;

/// The subject of an approval. A proof is valid only for exactly this subject.
#[derive(Args)]
struct ApprovalSubject {
    /// What people approve, such as "Deploy web 1.4"
    #[arg(long)]
    title: String,
    /// What people need to know for the decision
    #[arg(long, default_value = "")]
    details: String,
    /// The affected cluster; policy decides by cluster and namespace who may approve
    #[arg(long, short)]
    cluster: String,
    #[arg(long, short)]
    namespace: String,
    /// A label for policy rules, such as environment=live; can be repeated
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
    /// The person who started the pipeline, who may not approve it
    #[arg(long)]
    started_by: Option<String>,
}

impl ApprovalSubject {
    fn labels(&self) -> Result<BTreeMap<String, String>> {
        let label = |label: &String| {
            let (name, value) = label.split_once('=').context("a label is NAME=VALUE")?;
            Ok((name.to_string(), value.to_string()))
        };
        self.labels.iter().map(label).collect()
    }
}

#[derive(Args)]
pub struct GateArgs {
    #[command(flatten)]
    subject: ApprovalSubject,
    /// The approval expires after this time [default: 1h]
    #[arg(long)]
    within: Option<String>,
    /// The address of Petrel
    #[arg(long, env = "PETREL_URL", default_value = "http://127.0.0.1:8420")]
    url: String,
}

#[derive(Subcommand)]
pub enum ApprovalCommand {
    /// Check offline that a proof matches the given options and has not expired
    Verify(VerifyProofArgs),
    /// Print the public key for `verify`
    Key(ConfigArgs),
}

#[derive(Args)]
pub struct VerifyProofArgs {
    /// The file with the proof that `petrel approve-gate` printed
    proof: PathBuf,
    /// The public key, 64 hex digits
    #[arg(long)]
    key: String,
    /// The machine that must have asked, as in the policy file [default: any requester]
    #[arg(long)]
    requested_by: Option<String>,
    #[command(flatten)]
    subject: ApprovalSubject,
}

/// Maximum number of failed calls in a row, one per second. Petrel may restart during the wait.
const MAX_FAILURES: u32 = 120;

impl GateArgs {
    /// Waits for the decision. If people approve, prints the proof and returns exit code 0,
    /// otherwise 1.
    pub async fn run(self) -> Result<ExitCode> {
        let api = PetrelClient::new(&self.url)?;
        let body = self.body()?;
        let key = model::RequestId::new().to_string();
        let mut approval = body_if_success(api.post("/approvals", &key, &body).await?)?;
        let id = approval["id"].as_str().context("Petrel's response has no approval id")?.to_string();
        eprintln!("waiting for an approval: {}", approval["url"].as_str().unwrap_or_default());
        let mut failures = 0;
        while approval["state"] == "waiting" {
            match api.get(&format!("/approvals/{id}?wait=50")).await {
                Ok(answer) if !is_temporary(answer.0) => (approval, failures) = (body_if_success(answer)?, 0),
                Ok((status, _)) if failures == MAX_FAILURES => {
                    bail!("gave up waiting: Petrel keeps answering {status}; see its log")
                }
                Err(error) if failures == MAX_FAILURES => return Err(error),
                _ => {
                    failures += 1;
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            }
        }
        let text = |name: &str| approval[name].as_str().unwrap_or_default();
        eprintln!("{}: {}", text("state"), visible::line(text("note")));
        if text("state") != "approved" {
            return Ok(ExitCode::FAILURE);
        }
        print(&format!("{}\n", text("proof")))?;
        Ok(ExitCode::SUCCESS)
    }

    fn body(&self) -> Result<Value> {
        let subject = &self.subject;
        let details = Some(&subject.details).filter(|details| !details.is_empty());
        Ok(json!({
            "title": subject.title, "details": details, "cluster": subject.cluster,
            "namespace": subject.namespace, "labels": subject.labels()?,
            "within": self.within, "started_by": subject.started_by,
        }))
    }
}

impl ApprovalCommand {
    pub fn run(self) -> Result<ExitCode> {
        let verify = match self {
            ApprovalCommand::Verify(verify) => verify,
            ApprovalCommand::Key(configured) => {
                let config = configured.load_offline()?;
                let audit = config.audit.context(
                    "the configuration has no [audit]; add it with checkpoint_dir and signing_key_file",
                )?;
                let key = checkpoint::signing_key(&audit.signing_key_file)?;
                print(&format!("{}\n", checkpoint::public_key(&key)))?;
                return Ok(ExitCode::SUCCESS);
            }
        };
        let file = verify.proof.display();
        let proof = text::file::read(&verify.proof).with_context(|| format!("cannot read {file}"))?;
        let claims = match proof::verify(&proof, &verify.key, ledger::Clock::system().now()) {
            Ok(claims) => claims,
            Err(why) => bail!("cannot accept the proof of approval: {why}"),
        };
        let subject = &verify.subject;
        let is_same = claims.digest == proof::digest(&subject.title, &subject.details)
            && (&claims.cluster, &claims.namespace) == (&subject.cluster, &subject.namespace)
            && claims.labels == subject.labels()?
            && claims.started_by == subject.started_by
            && verify.requested_by.is_none_or(|name| name == claims.requested_by);
        let started_by = claims.started_by.iter().map(|person| format!(" --started-by {person}"));
        let labels = claims.labels.iter().map(|(name, value)| format!(" --label {name}={value}"));
        ensure!(
            is_same,
            "the proof is for another approval: {:?} -c {} -n {}{} --requested-by {}",
            claims.title,
            claims.cluster,
            claims.namespace,
            labels.chain(started_by).collect::<String>(),
            claims.requested_by
        );
        println!("approved by {}", claims.approved_by.join(" and "));
        Ok(ExitCode::SUCCESS)
    }
}

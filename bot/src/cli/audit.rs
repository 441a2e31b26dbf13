//! `petrel audit`: verifies, exports and signs the audit log.

use super::configured::ConfigArgs;
use crate::database;
use anstream::println;
use anyhow::{Context, Result};
use app::cards::visible;
use app::settings::Config;
use app::workers::audit::checkpoint;
use app::workers::audit::store::{self, CheckpointStore};
use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};
use jiff::{civil::Date, tz::TimeZone};
use ledger::{AuditResult, Checkpoint, EntryFilter, Fault};
use model::entry_kind;
use std::fs;
use std::io::{BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(Subcommand)]
pub enum AuditCommand {
    /// Check that nobody changed the audit log, and compare it with all checkpoints
    Verify(VerifyAuditArgs),
    /// Write the entries as JSON lines
    Export(Export),
    /// Write a signed checkpoint now
    Checkpoint(ConfigArgs),
}

#[derive(Args)]
pub struct VerifyAuditArgs {
    #[command(flatten)]
    configured: ConfigArgs,
    /// Another checkpoint to compare with, besides those of [audit]
    #[arg(long = "checkpoint", value_name = "FILE")]
    checkpoints: Vec<PathBuf>,
    /// The public key of the checkpoints, 64 hex digits; can be repeated, newest first [default:
    /// those of [audit] signing_key_file]
    #[arg(long = "key", value_name = "KEY")]
    keys: Vec<String>,
}

#[derive(Args)]
pub struct Export {
    #[command(flatten)]
    configured: ConfigArgs,
    /// Only entries after this position
    #[arg(long)]
    since: Option<i64>,
    /// Only entries from this day on, in UTC: 2026-12-01
    #[arg(long, value_name = "DAY")]
    from: Option<Date>,
    /// Only entries up to the end of this day, in UTC
    #[arg(long, value_name = "DAY")]
    until: Option<Date>,
    /// Only entries about requests that change a workload with this in its name, or exactly deploy/NAME
    #[arg(long, value_name = "NAME")]
    workload: Option<String>,
    /// Only entries about requests that this person has approved
    #[arg(long, value_name = "PERSON")]
    approver: Option<String>,
    /// Only entries that contain these words, or whose request does
    #[arg(long, value_name = "WORDS")]
    text: Option<String>,
    /// Write to this file instead of standard output
    #[arg(long, short)]
    out: Option<PathBuf>,
}

impl AuditCommand {
    /// Runs the subcommand. Returns an error exit code if somebody has changed the audit log.
    pub async fn run(self) -> Result<ExitCode> {
        match self {
            AuditCommand::Verify(verify) => verify.run().await,
            AuditCommand::Export(export) => export.run().await,
            AuditCommand::Checkpoint(configured) => sign(&configured).await,
        }
    }
}

impl VerifyAuditArgs {
    async fn run(self) -> Result<ExitCode> {
        let config = self.configured.load_offline()?;
        let (checkpoints, keys) = self.trusted(&config).await?;
        let database = database::open_once(&config.database).await?;
        let bar = ProgressBar::new(0);
        if let Ok(style) =
            ProgressStyle::with_template("{bar:40} {human_pos}/{human_len} entries, {per_sec}, {eta} left")
        {
            bar.set_style(style);
        }
        let found = database.ledger.audit().verify(&checkpoints, &keys, |done, total| {
            bar.set_length(total);
            bar.set_position(done);
        });
        let found = found.await;
        bar.finish_and_clear();
        let kind = Some(entry_kind::AUDIT_LOST.to_string());
        let losses =
            database.ledger.audit().entries(&EntryFilter { kind, limit: 1, ..EntryFilter::default() }).await;
        database.close().await?;
        let found = found?;
        report(&found, &checkpoints, !keys.is_empty());
        if lacks_newest_key(&checkpoints, &keys) {
            println!(
                "WARNING: the newest key has signed none of these checkpoints, so older keys still count. \
                 If Petrel has used it, a checkpoint is missing."
            );
        }
        // Do not fail, because the entry stays for ever, and the serving role can append it.
        if let Some(loss) = losses.unwrap_or_default().first() {
            println!(
                "WARNING: the entry with the id {} says that the log had lost entries by {}. See \"Lost entries\" in docs/access/AUDIT.md.",
                loss.id,
                model::format_time(loss.at)
            );
        }
        Ok(if found.is_intact() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    async fn trusted(&self, config: &Config) -> Result<(Vec<Checkpoint>, Vec<String>)> {
        let mut checkpoints = Vec::new();
        let mut keys = self.keys.clone();
        if let Some(audit) = &config.audit {
            let stored = CheckpointStore::open(&audit.place).await?;
            checkpoints.extend(stored.all()?.into_iter().map(|(_, checkpoint)| checkpoint));
            if keys.is_empty() && audit.signing_key_file.exists() {
                keys = checkpoint::public_keys(&audit.signing_key_file)?;
            }
        }
        for file in &self.checkpoints {
            checkpoints.push(store::read_file(file)?);
        }
        Ok((checkpoints, keys))
    }
}

/// Returns true if there are several keys, but no checkpoint proves that the newest is in use.
fn lacks_newest_key(checkpoints: &[Checkpoint], keys: &[String]) -> bool {
    keys.len() > 1 && !checkpoints.iter().any(|one| ledger::verify_checkpoint(one, Some(&keys[0])))
}

fn report(found: &AuditResult, checkpoints: &[Checkpoint], keyed: bool) {
    println!("{} entries, sealed to position {}, head {}", found.entries, found.seq, found.head);
    match (checkpoints.len(), keyed) {
        (0, _) => println!(
            "there is no checkpoint to compare with, so this check cannot detect a truncated or replaced log"
        ),
        (n, true) => println!("compared with {}; their signatures were checked", count(n, "checkpoint")),
        (n, false) => {
            println!(
                "compared with {}; their signatures were not checked, because there is no key: use --key",
                count(n, "checkpoint")
            )
        }
    }
    if let Some(Checkpoint { seq, at, .. }) = checkpoints.iter().max_by_key(|one| (one.seq, one.at)) {
        println!("newest checkpoint: position {seq}, signed at {}", model::format_time(*at));
    }
    match found.unsealed_total {
        0 => {}
        n => println!("{n} not sealed yet: {}", list(&found.unsealed, n)),
    }
    for error in &found.unfinished {
        println!("NOT CHECKED: {}", visible::line(error));
    }
    if !found.unfinished.is_empty() {
        println!(
            "Try again. If the error stays, see \"A leaked database password\" in docs/operate/DATABASE.md."
        );
    }
    if found.is_intact() {
        println!("no changes found");
    }
    if found.faults_total == 0 {
        return;
    }
    for fault in &found.faults {
        println!("CHANGED: {}", describe(fault));
    }
    let unlisted = found.faults_total.saturating_sub(u64::try_from(found.faults.len()).unwrap_or(u64::MAX));
    if unlisted > 0 {
        println!("and {unlisted} more");
    }
    println!(
        "{}: somebody changed the database. Do not modify the database. Compare it with a backup.",
        count(usize::try_from(found.faults_total).unwrap_or(usize::MAX), "problem")
    );
    println!(
        "Rows also look unsigned if the key file lacks an old key. Put it back, or follow \"Retire a leaked key\" in docs/operate/KEYS.md."
    );
}

fn count(n: usize, one: &str) -> String {
    if n == 1 { format!("1 {one}") } else { format!("{n} {one}s") }
}

fn list(ids: &[i64], total: u64) -> String {
    let shown = ids.iter().take(10).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    if total > 10 { format!("entries {shown}, ...") } else { format!("entries {shown}") }
}

fn describe(fault: &Fault) -> String {
    match fault {
        Fault::Edited { seq, id } => format!("entry {id} at position {seq} was edited after it was sealed"),
        Fault::Missing { from, to } if from == to => format!("the entry at position {from} is missing"),
        Fault::Missing { from, to } => format!("the entries at positions {from} to {to} are missing"),
        Fault::Broken { seq } => {
            format!("the hash chain is broken between position {seq} and the entry before it")
        }
        Fault::CutTail { ends, signed } => format!(
            "the newest entries are missing: the log ends at position {ends}, but Petrel signed position {signed}"
        ),
        Fault::Replaced { seq } => {
            format!("the log was replaced: a checkpoint signed another entry at position {seq}")
        }
        Fault::BadSignature { seq } => {
            format!("the checkpoint of position {seq} is not signed with the key that was in use then")
        }
        // These texts quote forged rows, whose control characters could rewrite the terminal.
        Fault::Unexplained { request, what } => format!("request {request}: {}", visible::line(what)),
        Fault::Forged { what } => visible::line(what).into_owned(),
        Fault::Foreign { id } => format!("entry {id} was inserted later, or its seal was removed"),
    }
}

impl Export {
    async fn run(self) -> Result<ExitCode> {
        let start = |day: Date| day.to_zoned(TimeZone::UTC).map(|start| start.timestamp());
        let filter = EntryFilter {
            since: self.from.map(start).transpose()?,
            until: self.until.map(|day| start(day.tomorrow()?)).transpose()?,
            workload: self.workload,
            approver: self.approver.map(model::Person),
            text: self.text,
            ..EntryFilter::default()
        };
        let config = self.configured.load_offline()?;
        let database = database::open_once(&config.database).await?;
        let mut out: Box<dyn Write + Send> = match &self.out {
            Some(file) => {
                // The entries contain names and reasons from all clusters, so only the file's owner
                // may read them.
                let open = fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(file);
                Box::new(open.with_context(|| format!("cannot write {}", file.display()))?)
            }
            None => Box::new(std::io::stdout()),
        };
        let mut out = BufWriter::new(&mut out);
        let count = database.ledger.audit().export(self.since, &filter, |line| {
            out.write_all(line.as_bytes())?;
            if line.ends_with('\n') { Ok(()) } else { out.write_all(b"\n") }
        });
        let count = count.await;
        let flushed = out.flush();
        database.close().await?;
        let count = count.context("cannot export the audit log")?;
        flushed.context("cannot write the export")?;
        eprintln!("{count} entries");
        Ok(ExitCode::SUCCESS)
    }
}

async fn sign(configured: &ConfigArgs) -> Result<ExitCode> {
    let config = configured.load_offline()?;
    let none = "the config has no [audit]; add it with checkpoint_dir and signing_key_file";
    let audit = config.audit.as_ref().context(none)?;
    let database = database::open_once(&config.database).await?;
    let written = checkpoint::write(&database.ledger, audit, 0, database.ledger.now()).await;
    database.close().await?;
    match written? {
        Some((Checkpoint { seq, key, .. }, file)) => {
            println!("position {seq} signed: {file} in {}\npublic key {key}", audit.place);
        }
        None => println!("there are no sealed entries yet; try again in a few seconds"),
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::RequestOrigin;
    use ledger::private::test_database;
    use model::examples;
    use model::examples::TEST_KEY;

    #[test]
    fn a_forged_row_cannot_control_the_terminal() {
        let what = String::from("x\u{1b}[2J\u{9b}H\r\nno changes found");
        let request = model::RequestId::new();
        for fault in [Fault::Forged { what: what.clone() }, Fault::Unexplained { request, what }] {
            assert!(!describe(&fault).contains(char::is_control), "{:?}", describe(&fault));
        }
    }

    #[tokio::test]
    async fn after_new_keys_the_audit_log_and_its_old_checkpoints_are_still_valid() {
        let (url, _) = test_database("rotation").await.unwrap();
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: String| fs::write(folder.path().join(name), text).unwrap();
        write(
            "petrel.toml",
            format!(
                "policy.file = \"policy.toml\"\n[database]\nurl = \"{url}\"\nkey_file = \"petrel.key\"\n\
                 [audit]\ncheckpoint_dir = \"checkpoints\"\nsigning_key_file = \"audit.key\"\n"
            ),
        );
        let configured = || ConfigArgs { config: folder.path().join("petrel.toml") };
        let verify = async || {
            let verify =
                VerifyAuditArgs { configured: configured(), checkpoints: Vec::new(), keys: Vec::new() };
            format!("{:?}", verify.run().await.unwrap())
        };
        let (old, new) = (TEST_KEY.to_string(), "1f".repeat(32));
        for (name, keys) in [("before", old.clone()), ("after", format!("{new}\n{old}\n"))] {
            write("petrel.key", keys.clone());
            write("audit.key", keys);
            let config = configured().load_offline().unwrap();
            let ledger = database::open_once(&config.database).await.unwrap().ledger;
            let request = examples::request(name, examples::allow());
            ledger
                .requests()
                .submit(&request, &examples::plan(name), &[], &RequestOrigin::Other)
                .await
                .unwrap();
            ledger.audit().seal().await.unwrap();
            assert_eq!(sign(&configured()).await.unwrap(), ExitCode::SUCCESS);
            let kind = Some("checkpoint.key".to_string());
            let changes = ledger
                .audit()
                .entries(&EntryFilter { kind, limit: 9, ..EntryFilter::default() })
                .await
                .unwrap();
            assert_eq!(changes.len(), usize::from(name == "after"));
            assert_eq!(verify().await, format!("{:?}", ExitCode::SUCCESS), "{name}");
        }

        let keys = checkpoint::public_keys(&folder.path().join("audit.key")).unwrap();
        let place = app::settings::CheckpointPlace::Folder(folder.path().join("checkpoints"));
        let stored = CheckpointStore::open(&place).await.unwrap();
        let mut checkpoints: Vec<_> = stored.by_position().map(|(_, checkpoint)| checkpoint).collect();
        assert!(!lacks_newest_key(&checkpoints, &keys));
        checkpoints.retain(|checkpoint| checkpoint.key != keys[0]);
        assert!(lacks_newest_key(&checkpoints, &keys));

        // Another replica can still have the old file.
        write("audit.key", old.clone());
        let refusal = sign(&configured()).await.unwrap_err();
        assert!(format!("{refusal:#}").contains("has a newer signing key"), "{refusal:#}");
        write("audit.key", format!("{new}\n{old}\n"));
        assert_eq!(verify().await, format!("{:?}", ExitCode::SUCCESS));

        for name in ["petrel.key", "audit.key"] {
            write(name, new.clone());
            assert_ne!(verify().await, format!("{:?}", ExitCode::SUCCESS), "{name} needs the old key, too");
            write(name, format!("{new}\n{old}\n"));
        }
    }
}

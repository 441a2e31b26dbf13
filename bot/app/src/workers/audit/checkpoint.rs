//! Writes signed checkpoints of the audit log. Store them where database administrators cannot
//! write.

use super::audit_loss::report_if_lost;
use super::store::CheckpointStore;
use crate::metrics::Metrics;
use crate::settings::Audit;
use anyhow::{Context, Result, ensure};
use ed25519_dalek::SigningKey;
use jiff::Timestamp;
use ledger::{Checkpoint, Head, Ledger, LedgerError, Ticker};
use serde_json::json;
use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Delay before retrying while the audit log has no sealed entry.
const NOTHING_YET: Duration = Duration::from_secs(2);
/// Maximum delay before retrying after a failure.
const AFTER_ERROR: Duration = Duration::from_secs(60);

/// Reads the current signing key, which is the first key in the file. Creates the file with mode
/// 0600 if it does not exist.
pub fn signing_key(file: &Path) -> Result<SigningKey> {
    Ok(signing_keys(file)?.swap_remove(0))
}

/// Returns the public keys in hexadecimal for `petrel audit verify`: first the current key, then
/// earlier ones.
pub fn public_keys(file: &Path) -> Result<Vec<String>> {
    Ok(signing_keys(file)?.iter().map(public_key).collect())
}

/// Reads all signing keys, newest first. The file has one key per line, like the key file of the
/// database. Fails if there is no key.
fn signing_keys(file: &Path) -> Result<Vec<SigningKey>> {
    match fs::read_to_string(file) {
        Ok(text) => {
            let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
            let key = |line| Some(SigningKey::from_bytes(&hex::decode(line).ok()?.try_into().ok()?));
            let keys: Option<Vec<SigningKey>> = lines.map(key).collect();
            keys.filter(|keys| !keys.is_empty()).with_context(|| {
                format!("{} must have a signing key of 64 hex digits in each line", file.display())
            })
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => create_signing_key(file),
        Err(error) => Err(error).with_context(|| format!("cannot read the signing key {}", file.display())),
    }
}

/// Creates the file with a new key. Reads the file instead if another replica has just created it.
fn create_signing_key(file: &Path) -> Result<Vec<SigningKey>> {
    let key = SigningKey::from_bytes(&rand::random());
    let make = || {
        if let Some(folder) = file.parent() {
            fs::create_dir_all(folder)?;
        }
        let mut new = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(file)?;
        new.write_all(hex::encode(key.to_bytes()).as_bytes())?;
        new.sync_all()
    };
    match make() {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists && file.exists() => {
            // Give the other replica time to write its key.
            std::thread::sleep(Duration::from_millis(200));
            return signing_keys(file);
        }
        made => made.with_context(|| format!("cannot create the signing key {}", file.display()))?,
    }
    tracing::info!(file = %file.display(), public_key = public_key(&key), "created a signing key for checkpoints; keep a copy of the public key outside this machine");
    Ok(vec![key])
}

/// Returns the public key in hexadecimal, for `petrel audit verify --key`.
pub fn public_key(key: &SigningKey) -> String {
    hex::encode(key.verifying_key().to_bytes())
}

/// Signs the newest sealed entry, and stores the checkpoint. Returns it with its name, or `None` if
/// the log has no sealed entry after position `after`.
pub async fn write(
    ledger: &Ledger,
    audit: &Audit,
    after: i64,
    now: Timestamp,
) -> Result<Option<(Checkpoint, String)>> {
    let (key, store) = (signing_key(&audit.signing_key_file)?, CheckpointStore::open(&audit.place).await?);
    ensure_key_is_current(audit, &store)?;
    record_new_key(ledger, &public_key(&key), &store, now).await?;
    let checkpoint = ledger.audit().checkpoint(&key, now).await?;
    let Some(checkpoint) = checkpoint.filter(|checkpoint| checkpoint.seq > after) else { return Ok(None) };
    let covered = match store.last_signed() {
        Some((name, last)) if last.key == checkpoint.key && ledger.audit().contains(&last).await? => {
            Some(name)
        }
        _ => None,
    };
    let name = store.save(&checkpoint, covered).await?;
    Ok(Some((checkpoint, name)))
}

/// Signs what is new since the last checkpoint. A stopping replica calls this, so that the next
/// start notices a restore of any older database.
pub async fn write_last(ledger: &Ledger, audit: &Audit) -> Result<()> {
    let last = CheckpointStore::open(&audit.place).await?.last_signed().map_or(0, |(_, last)| last.seq);
    write(ledger, audit, last, ledger.now()).await.map(drop)
}

/// Records a new signing key in the audit log, so that this key has a position to sign.
/// `petrel audit verify` does not rely on this entry, because the serving role can append one.
async fn record_new_key(ledger: &Ledger, key: &str, store: &CheckpointStore, now: Timestamp) -> Result<()> {
    let before = used_keys(store).next().filter(|newest| newest != key);
    if let Some(before) = before {
        ledger
            .audit()
            .record("checkpoint.key", "petrel", None, &json!({ "key": key, "before": before }), now)
            .await?;
        ledger.audit().seal().await?;
    }
    Ok(())
}

/// Fails if another replica has already replaced the signing key with one that the key file lacks.
/// That happens when replicas get a new key file at different times.
pub fn ensure_key_is_current(audit: &Audit, store: &CheckpointStore) -> Result<()> {
    let mut used = used_keys(store);
    let Some(newest) = used.next().filter(|_| audit.signing_key_file.exists()) else { return Ok(()) };
    let known = public_keys(&audit.signing_key_file)?;
    ensure!(
        known.contains(&newest) || !used.any(|older| older == known[0]),
        "the newest checkpoint has a newer signing key, which is not in {}",
        audit.signing_key_file.display()
    );
    Ok(())
}

/// Returns the public key of each readable checkpoint, newest first.
fn used_keys(store: &CheckpointStore) -> impl Iterator<Item = String> {
    store.by_position().map(|(_, checkpoint)| checkpoint.key)
}

/// Writes a checkpoint at once and then every `audit.every`, in one replica at a time, until `stop`
/// is cancelled.
pub async fn work(
    ledger: Ledger,
    audit: Audit,
    worker: String,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
) {
    let write = |_| write_regularly(&ledger, &audit, &metrics, &stop);
    ledger.replicas().alone("checkpoint", &worker, stop.cancelled(), write).await;
}

/// Returns by how many seconds this replica's next checkpoint is overdue. A checkpoint is due
/// `audit.every` after the next entry was sealed. Only one replica writes checkpoints, so use the
/// minimum across replicas.
///
/// Ignores the lease, which an attacker can hold, and the folder, which replicas may not share.
pub async fn overdue_s(ledger: &Ledger, audit: &Audit, metrics: &Metrics) -> Result<f64, LedgerError> {
    let waited = ledger.audit().sealed_age_s(metrics.audit.checkpoint_position.get()).await?;
    Ok((waited - audit.every.as_secs_f64()).max(0.0))
}

async fn write_regularly(ledger: &Ledger, audit: &Audit, metrics: &Metrics, stop: &CancellationToken) {
    let store = CheckpointStore::open(&audit.place).await.ok();
    let (mut own_position, mut newest) = (0, store.and_then(|store| Some(store.last_signed()?.1)));
    let mut ticker = Ticker::new(audit.every, stop);
    while ticker.next().await {
        let written = async {
            // Do not report a loss again that this replica has reported since the checkpoint.
            if let Some(Checkpoint { seq, hash, at, .. }) = newest.clone()
                && (metrics.audit.lost_at.get() > at.as_second()
                    || report_if_lost(ledger, metrics, &Head { seq, hash }).await?)
            {
                (own_position, newest) = (0, None);
                ledger.audit().seal().await?;
            }
            write(ledger, audit, own_position, ledger.now()).await
        };
        let written = written.await;
        ticker.wait(match written {
            Ok(Some((checkpoint, file))) => {
                tracing::info!(seq = checkpoint.seq, file, "wrote a checkpoint of the audit log");
                (own_position, newest) = (checkpoint.seq, Some(checkpoint));
                metrics.audit.checkpoint_position.set(own_position);
                audit.every
            }
            // A new database has no sealed entry yet, so retry soon.
            Ok(None) if own_position == 0 => audit.every.min(NOTHING_YET),
            Ok(None) => audit.every,
            Err(error) => {
                metrics.audit.checkpoint_failures.inc();
                tracing::warn!(
                    error = format!("{error:#}"),
                    "cannot write a checkpoint of the audit log; trying again"
                );
                audit.every.min(AFTER_ERROR)
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::CheckpointPlace;
    use ledger::ConnectSettings;
    use ledger::private::test_database;
    use std::os::unix::fs::PermissionsExt;

    async fn read(folder: &Path) -> Result<Vec<Checkpoint>> {
        let store = CheckpointStore::open(&CheckpointPlace::Folder(folder.into())).await?;
        Ok(store.all()?.into_iter().map(|(_, checkpoint)| checkpoint).collect())
    }

    #[test]
    fn a_signing_key_is_created_once_and_only_its_owner_can_read_it() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("audit/key");
        let made = signing_key(&file).unwrap();
        assert_eq!(signing_key(&file).unwrap().to_bytes(), made.to_bytes());
        assert_eq!(create_signing_key(&file).unwrap()[0].to_bytes(), made.to_bytes(), "a second replica");
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        fs::write(&file, "not hex").unwrap();
        let error = signing_key(&file).unwrap_err().to_string();
        assert!(error.contains("64 hex digits") && !error.contains("not hex"), "{error}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn several_replicas_can_write_the_same_checkpoint() {
        let (url, _) = test_database("same_checkpoint").await.unwrap();
        let settings = ConnectSettings { url, connections: 4, keys: model::examples::test_keys() };
        let (ledger, folder) = (Ledger::connect(&settings).await.unwrap(), tempfile::tempdir().unwrap());
        let audit = Audit {
            place: CheckpointPlace::Folder(folder.path().join("checkpoints")),
            signing_key_file: folder.path().join("key"),
            every: Duration::from_secs(3600),
        };
        let now = ledger.now();
        ledger.audit().record("test", "test:x", None, &json!({}), now).await.unwrap();
        ledger.audit().seal().await.unwrap();
        write(&ledger, &audit, 0, now).await.unwrap();
        let mut writers = tokio::task::JoinSet::new();
        for _ in 0..40 {
            let (ledger, audit) = (ledger.clone(), audit.clone());
            writers.spawn(async move { write(&ledger, &audit, 0, now).await });
        }
        for written in writers.join_all().await {
            written.unwrap();
        }
        assert_eq!(fs::read_dir(folder.path().join("checkpoints")).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn another_replica_writes_the_next_checkpoint_within_seconds_after_the_writer_died() {
        let (url, _) = test_database("checkpoints").await.unwrap();
        let keys = model::examples::test_keys();
        let connect = || async {
            Ledger::connect(&ConnectSettings { url: url.clone(), connections: 2, keys: keys.clone() })
                .await
                .unwrap()
        };
        let folder = tempfile::tempdir().unwrap();
        let audit = Audit {
            place: CheckpointPlace::Folder(folder.path().into()),
            signing_key_file: folder.path().join("key"),
            every: Duration::from_secs(3600),
        };
        for position in 1..=2 {
            let ledger = connect().await;
            ledger
                .audit()
                .record("test", "test:x", None, &serde_json::json!({}), ledger.now())
                .await
                .unwrap();
            ledger.audit().seal().await.unwrap();
            let worker = format!("replica {position}");
            let stop = CancellationToken::new();
            let metrics = Arc::new(Metrics::default());
            let at_once = Audit { every: Duration::ZERO, ..audit.clone() };
            assert_eq!(overdue_s(&ledger, &audit, &metrics).await.unwrap(), 0.0);
            assert!(overdue_s(&ledger, &at_once, &metrics).await.unwrap() > 0.0);
            let writer = tokio::spawn(work(ledger.clone(), audit.clone(), worker, metrics.clone(), stop));
            let written = async {
                while overdue_s(&ledger, &at_once, &metrics).await.unwrap() > 0.0 {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            tokio::time::timeout(Duration::from_secs(20), written).await.expect("a checkpoint");
            assert!(read(folder.path()).await.unwrap().iter().any(|checkpoint| checkpoint.seq == position));
            // Simulate `kill -9`, after which nobody releases the lease.
            writer.abort();
            ledger.close().await;
        }
    }

    #[tokio::test]
    async fn a_folder_that_cannot_be_written_fails_the_test_and_is_counted() {
        let (url, _) = test_database("checkpoint_failures").await.unwrap();
        let keys = model::examples::test_keys();
        let ledger = Ledger::connect(&ConnectSettings { url, connections: 2, keys }).await.unwrap();
        ledger.audit().record("test", "test:x", None, &json!({}), ledger.now()).await.unwrap();
        ledger.audit().seal().await.unwrap();
        let folder = tempfile::tempdir().unwrap();
        let audit = Audit {
            place: CheckpointPlace::Folder(folder.path().join("checkpoints")),
            signing_key_file: folder.path().join("key"),
            every: Duration::from_secs(3600),
        };
        let store = CheckpointStore::open(&audit.place).await.unwrap();
        store.test_write().await.unwrap();
        // Make writes fail by replacing the folder with a file. Removing permissions would not stop
        // root.
        fs::write(folder.path().join("checkpoints"), "").unwrap();
        assert!(store.test_write().await.is_err());

        let (metrics, stop) = (Arc::new(Metrics::default()), CancellationToken::new());
        let writer = tokio::spawn(work(ledger, audit, "replica".into(), metrics.clone(), stop));
        let counted = async {
            while metrics.audit.checkpoint_failures.get() == 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), counted).await.expect("a failure");
        writer.abort();
    }

    #[tokio::test]
    async fn checkpoints_report_a_loss_of_entries_and_continue() {
        let folder = tempfile::tempdir().unwrap();
        let audit = Audit {
            place: CheckpointPlace::Folder(folder.path().into()),
            signing_key_file: folder.path().join("key"),
            every: Duration::from_secs(3600),
        };
        // A second database with a shorter log stands for a standby that lacks commits.
        for (name, entries, has_lost) in [("checkpoint_primary", 5, false), ("checkpoint_standby", 1, true)] {
            let (ledger, _) = ledger::testing::fresh(name).await;
            for _ in 0..entries {
                ledger.audit().record("test", "test:x", None, &json!({}), ledger.now()).await.unwrap();
            }
            ledger.audit().seal().await.unwrap();
            let (metrics, stop) = (Arc::new(Metrics::default()), CancellationToken::new());
            let writer = tokio::spawn(work(ledger, audit.clone(), "replica".into(), metrics.clone(), stop));
            let expected = entries + i64::from(has_lost);
            let is_signed = async || metrics.audit.checkpoint_position.get() == expected;
            ledger::testing::eventually("a checkpoint", is_signed).await;
            assert_eq!(metrics.audit.lost_at.get() > 0, has_lost);
            writer.abort();
        }
    }

    #[tokio::test]
    async fn a_broken_checkpoint_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(read(folder.path()).await.unwrap(), []);
        fs::write(folder.path().join("1.json"), "{}").unwrap();
        assert!(read(folder.path()).await.unwrap_err().to_string().contains("is not a checkpoint"));
    }
}

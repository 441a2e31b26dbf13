//! The approved configuration of an object. A person who accepts a version approves all of it, and a
//! request approves the fields that it changes. Both need a signature (G10).

use super::version_row::{Acceptance, VersionRow};
use crate::database::connection::DbConnection;
use crate::signed::Signed;
use crate::{Ledger, Result, sql};
use model::{KnownObject, NewVersion, NewestVersion, approved_after, differences};
use serde_json::Value;

/// Returns the number of the last approved version, and the approved configuration. The arguments are
/// the last version that a request has made, and the last one that a person has accepted.
pub(super) fn last_approved(
    ledger: &Ledger,
    requested: Option<Signed<VersionRow>>,
    accepted: Option<Signed<Acceptance>>,
) -> Option<(i32, Value)> {
    let requested = requested.and_then(|row| VersionRow::verified(row, ledger));
    let requested = requested.map(|row| (row.number, row.approved.unwrap_or(row.config)));
    let accepted = accepted.and_then(|row| row.verify(ledger)).map(|row| (row.number, row.config));
    // If both have the same number, the last one wins.
    let (number, config) = requested.into_iter().chain(accepted).max_by_key(|(number, _)| *number)?;
    Some((number, ledger.parse_or_ignore("version", &config.0)?))
}

/// Returns [`VersionRow::approved`] for each new version of an object. The first request of an object
/// approves all of it, because there is nothing to compare with.
pub(super) async fn approved_parts(
    ledger: &Ledger,
    tx: &mut DbConnection,
    object: &KnownObject,
    stored: &NewestVersion,
    versions: &[NewVersion],
) -> Result<Vec<Option<Value>>> {
    let has_request = versions.iter().any(|version| version.configuration.request.is_some());
    let mut approved = if has_request { read(ledger, tx, object).await? } else { None };
    // A forged version could make any value look like the request's change.
    let mut previous = stored.is_signed.then_some(&stored.doc);
    let part = versions.iter().map(|NewVersion { configuration, .. }| {
        let after = &configuration.doc;
        let before = previous.replace(after).unwrap_or(after);
        configuration.request?;
        let new = approved.as_ref().map_or_else(|| after.clone(), |old| approved_after(old, before, after));
        let new = approved.insert(new);
        (!differences(new, after).is_empty()).then(|| new.clone())
    });
    Ok(part.collect())
}

async fn read(ledger: &Ledger, tx: &mut DbConnection, object: &KnownObject) -> Result<Option<Value>> {
    let query = sqlx::query!(
        r#"/* inventory.approved */ select
               (select v from object_version v
                where cluster = $1 and kind = $2 and namespace = $3 and name = $4 and signature is not null
                  and exists (select from request where request.id = v.request
                      and request.state in ('running', 'verifying', 'succeeded', 'unverified'))
                order by number desc limit 1) as "requested: Signed<VersionRow>",
               (select v from object_version v
                where cluster = $1 and kind = $2 and namespace = $3 and name = $4 and accept_signature is not null
                order by number desc limit 1) as "accepted: Signed<Acceptance>""#,
        object.cluster,
        object.kind,
        object.namespace,
        object.name
    );
    let row = query.fetch_one(tx).await.map_err(sql("read the approved configuration"))?;
    Ok(last_approved(ledger, row.requested, row.accepted).map(|(_, config)| config))
}

//! Finds the objects that differ from their approved configuration, and accepts differences.

use super::approved::last_approved;
use crate::audit::entry_body::body_text;
use crate::database::record::JsonText;
use crate::database::time::{timestamp, utc};
use crate::inventory::version_row::{Acceptance, VersionRow};
use crate::signed::{Document, Signed};
use crate::{Inventory, Result, sql};
use jiff::Timestamp;
use model::{Actor, CardId, ObjectVersion, Person, RequestId, Target, differences};
use serde_json::{Value, json};
use uuid::Uuid;

/// An object that differs from its approved configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct Drift {
    pub uid: Uuid,
    /// The newest version, with its differences from the approved configuration. Author and time
    /// are those of the last change that nobody has approved.
    pub newest: ObjectVersion,
    /// The number of the last version that a request has made or a person has accepted.
    pub approved: u32,
    pub approved_configuration: Value,
}

impl Drift {
    pub fn target(&self) -> Target {
        let ObjectVersion { cluster, kind, namespace, name, .. } = self.newest.clone();
        Target { cluster, namespace: Some(namespace), kind, name, uid: Some(self.uid.to_string()) }
    }
}

/// Selects objects that have drifted.
#[derive(Clone, Debug, Default)]
pub struct DriftFilter {
    pub clusters: Vec<String>,
    pub namespace: Option<String>,
    pub object: Option<Uuid>,
}

impl Inventory<'_> {
    /// Lists objects that differ from their approved configuration. Leaves out objects that never
    /// had one.
    pub async fn drift(self, filter: &DriftFilter) -> Result<Vec<Drift>> {
        let query = sqlx::query!(
            r#"/* inventory.drift */ with newest as (
                 -- Few objects have an approved version, so begin with them. The lateral subqueries keep
                 -- Postgres from choosing a quadratic join while it has no statistics.
                 select v.*, o.uid
                 from (select distinct cluster, kind, namespace, name from object_version
                       where cluster = any ($1) and ($2::text is null or namespace = $2)
                         and (request is not null or accept_signature is not null)) k
                 cross join lateral (
                     select uid from known_object o
                     where (o.cluster, o.kind, o.namespace) = (k.cluster, k.kind, k.namespace)
                       and o.name = k.name and o.gone_at is null and ($3::uuid is null or o.uid = $3)
                     limit 1) o
                 cross join lateral (
                     select * from object_version v
                     where (v.cluster, v.kind, v.namespace, v.name) = (k.cluster, k.kind, k.namespace, k.name)
                     order by number desc limit 1) v)
             select n.cluster, n.kind, n.namespace, n.name, n.uid, n.number, coalesce(u.at, n.at) as "at!",
                 u.manager as "manager?", u.request as "request?",
                 n.config::text as "config!", r.version as "requested?: Signed<VersionRow>",
                 a.version as "accepted?: Signed<Acceptance>"
             from newest n
             -- The last version that a request made.
             left join lateral (
                 select number, v as version from object_version v
                 where v.cluster = n.cluster and v.kind = n.kind and v.namespace = n.namespace and v.name = n.name
                     and v.signature is not null
                     and exists (select from request where request.id = v.request
                         and request.state in ('running', 'verifying', 'succeeded', 'unverified'))
                 order by number desc limit 1) r on true
             -- The last version that a person accepted.
             left join lateral (
                 select number, v as version from object_version v
                 where v.cluster = n.cluster and v.kind = n.kind and v.namespace = n.namespace and v.name = n.name
                     and v.accept_signature is not null
                 order by number desc limit 1) a on true
             -- The last change that nobody has approved.
             left join lateral (
                 select at, manager, request from object_version v
                 where v.cluster = n.cluster and v.kind = n.kind and v.namespace = n.namespace and v.name = n.name
                     and not exists (select from request where request.id = v.request
                         and request.state in ('running', 'verifying', 'succeeded', 'unverified'))
                 order by number desc limit 1) u on true
             where r.number is not null or a.number is not null
             order by n.cluster, n.kind, n.namespace, n.name"#,
            &filter.clusters,
            filter.namespace,
            filter.object
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("look for unapproved changes"))?;
        let mut drift = Vec::new();
        for row in rows {
            let Some((approved, approved_configuration)) = last_approved(&self, row.requested, row.accepted)
            else {
                continue;
            };
            let Some(configuration) = self.parse_or_ignore("version", &row.config) else { continue };
            let changes = differences(&approved_configuration, &configuration);
            if !changes.is_empty() {
                let newest = ObjectVersion {
                    cluster: row.cluster,
                    kind: row.kind,
                    namespace: row.namespace,
                    name: row.name,
                    number: row.number.unsigned_abs(),
                    at: timestamp(row.at),
                    manager: row.manager.unwrap_or_default(),
                    request: row.request.map(RequestId),
                    changes,
                };
                drift.push(Drift {
                    uid: row.uid,
                    newest,
                    approved: approved.unsigned_abs(),
                    approved_configuration,
                });
            }
        }
        Ok(drift)
    }

    /// Records that a person accepts a version, and marks the idempotency key as used. Returns
    /// `false` if the version no longer exists.
    pub async fn accept_version(
        self,
        version: &ObjectVersion,
        by: &Actor,
        person: &Person,
        key: &str,
        now: Timestamp,
    ) -> Result<bool> {
        let ObjectVersion { cluster, kind, namespace, name, .. } = version;
        let number = version.number as i32;
        let query = sqlx::query_scalar!(
            r#"select config::text as "config!" from object_version
               where cluster = $1 and kind = $2 and namespace = $3 and name = $4 and number = $5"#,
            cluster,
            kind,
            namespace,
            name,
            number
        );
        let config = query.fetch_optional(&self.pool).await.map_err(sql("read a version"))?;
        let Some(config) = config else { return Ok(false) };
        let signed = Acceptance {
            cluster: cluster.clone(),
            kind: kind.clone(),
            namespace: namespace.clone(),
            name: name.clone(),
            number,
            accepted_by: Some(person.0.clone()),
            config: JsonText(config),
        };
        let object = format!("{cluster}: {namespace}/{kind} {name}");
        let changes: Vec<&str> = version.changes.iter().map(|change| change.text.as_str()).collect();
        let body = json!({ "object": object, "version": number, "person": person, "changes": changes });
        let query = sqlx::query!(
            "/* inventory.accept */ with accepted as (
                 update object_version set accepted_by = $6, accept_signature = $7
                 where cluster = $1 and kind = $2 and namespace = $3 and name = $4 and number = $5 returning number),
             -- See `use_key`.
             used as (insert into card (id, content, key) select $11, '{}', $12 from accepted on conflict (key) do nothing)
             insert into entry (at, kind, actor, body) select $8, 'drift.accepted', $9, $10::text::json from accepted",
            cluster,
            kind,
            namespace,
            name,
            number,
            person.0,
            signed.sign(&self.keys),
            utc(now),
            by.as_str(),
            body_text(&body),
            CardId::new().0,
            key
        );
        let accepted = query.execute(&self.pool).await.map_err(sql("accept a version"))?;
        Ok(accepted.rows_affected() > 0)
    }
}

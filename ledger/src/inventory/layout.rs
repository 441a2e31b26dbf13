//! Reads from the inventory which pods run on which nodes.

use super::objects::ObjectRow;
use crate::{Inventory, Result, sql};
use model::{AlikePods, GroupedPods, NODE_OWNERS, PodFocus};
use serde_json::json;

impl Inventory<'_> {
    /// Returns the pods of a cluster that have not ended. Postgres groups them, so that Petrel
    /// parses one pod of each group. Without a `focus`, all are grouped by their shape.
    /// Returns `None` if a pod has no shape yet.
    pub async fn grouped_pods(self, cluster: &str, focus: Option<&PodFocus>) -> Result<Option<GroupedPods>> {
        let query = sqlx::query_as(
            r#"/* inventory.pods */ with pod as (
                   select ctid as place, coalesce(details ->> 'node', '') as node, case
                       when $2 or not details ?& '{node,shape}' or details -> 'rules' ?| '{ports,gives_way}'
                           or owner = any ($3) or owner like any ($4) or labels @> any ($5::text[]::jsonb[])
                           -- The pod has an anti-affinity of which no rule excludes the focused pods.
                           or details -> 'rules' ? 'apart' and jsonb_path_exists(details,
                               '$.rules.apart[*] ? (!exists(@.labels[*] ? (@.operator == "In" && !(@.values[*] == $own[*]))))',
                               $6::text::jsonb)
                       then details ->> 'shape'
                       else coalesce(details ->> 'requests', '{}') end collate "C" as key
                   from known_object
                   where cluster = $1 and kind = 'Pod' and gone_at is null
                     and coalesce(details ->> 'phase', '') not in ('Succeeded', 'Failed')
                   -- Keeps the details out of the sort.
                   offset 0)
               select key, nodes,
                   (select o from known_object o where o.ctid = example and not starts_with(key, '{'))
               from (select key, min(place) as example, array_agg(node) as nodes from pod group by key) grouped"#,
        );
        let (has_no_focus, focus) = (focus.is_none(), focus.cloned().unwrap_or_default());
        let query = query
            .bind(cluster)
            .bind(has_no_focus)
            .bind(Vec::from_iter(focus.owners))
            .bind(NODE_OWNERS.map(|prefix| format!("{prefix}%")).to_vec())
            .bind(Vec::from_iter(focus.neighbours.iter().map(|labels| json!(labels).to_string())))
            .bind(json!({"own": focus.label_values}).to_string());
        let rows: Vec<(Option<String>, Vec<String>, Option<ObjectRow>)> =
            query.fetch_all(&self.pool).await.map_err(sql("read the pods of the inventory"))?;
        let mut pods = GroupedPods::default();
        for (key, nodes, example) in rows {
            let Some(key) = key else { return Ok(None) };
            match example {
                Some(row) => pods.alike.extend(row.object(&self).map(|example| AlikePods { example, nodes })),
                None => pods.others.extend(self.parse_or_ignore("object", &key).map(|size| (size, nodes))),
            }
        }
        Ok(Some(pods))
    }

    /// Returns the name of each deleted node, with the value of the first of `labels` that it had.
    pub async fn deleted_nodes(
        self,
        cluster: &str,
        labels: &[String],
    ) -> Result<Vec<(String, Option<String>)>> {
        let query = sqlx::query!(
            "select name, (
                 select labels ->> label from unnest($2::text[]) with ordinality as wanted (label, place)
                 where labels ->> label is not null order by place limit 1) as value
             from known_object where cluster = $1 and kind = 'Node' and gone_at is not null
             order by gone_at",
            cluster,
            labels
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read the deleted nodes"))?;
        Ok(rows.into_iter().map(|row| (row.name, row.value)).collect())
    }
}

//! How a rule's last fixes have ended.

use crate::{Incidents, Result, sql};
use model::RequestId;
use model::incident::Group;

impl Incidents<'_> {
    /// Counts the newest fixes of a rule in the namespace of `group` that were approved and worked,
    /// up to `limit`. The running fix `current` counts as having worked. A denial ends the series,
    /// and a proposal that nobody has answered does not.
    pub async fn approved_in_a_row(
        self,
        rule: &str,
        group: &Group,
        current: RequestId,
        limit: u32,
    ) -> Result<usize> {
        let query = sqlx::query_scalar!(
            r#"select (a.id = $4 or a.result is not distinct from 'effective')
                   and exists (select from vote v where v.request = a.id and v.verdict = 'approve')
                   and not exists (select from entry e where e.request = a.id and e.kind = 'incident.not_helped') as "worked!"
               from attempt a join incident i on i.id = a.incident left join request r on r.id = a.id
               where a.rule = $1 and a.cluster is not distinct from $2 and i.namespace is not distinct from $3
                 and (a.id = $4 or a.result <> 'not_done' or r.state = 'denied')
               order by a.at desc limit $5"#,
            rule,
            group.cluster(),
            group.namespace(),
            current.0,
            i64::from(limit)
        );
        let fixes = query.fetch_all(&self.pool).await.map_err(sql("read the last fixes of a rule"))?;
        Ok(fixes.into_iter().take_while(|worked| *worked).count())
    }
}

//! Measures searches and filters without a hit among a million requests: `./dev bench search`.
//!
//! SQL copies one request with other words. The copies have no valid signatures, which does not
//! matter to a search that finds none of them. An argument sets the number of requests.

use anyhow::{Result, ensure};
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use std::time::Instant;
use tests::console::Console;
use tests::environment::{Environment, token};
use tests::figure::{self, percentile, row};

const REQUESTS: i64 = 1_000_000;
const TIMES: usize = 11;

pub async fn measure(requests: Option<&String>) -> Result<()> {
    let requests = requests.map_or(Ok(REQUESTS), |number| number.parse())?;
    let env = Environment::for_benchmarks().await?.start_replicas(1).await?;
    env.cluster.deployment("cart", 1).await?;
    let ann = env.api("ann");
    env.succeeds(&ann.request_for(&format!("restart deploy/cart{}", env.scope_options())).await).await;
    copy_request(&env, requests).await?;

    let console = Console::sign_in(&env.replicas[0].base, &token("ann")).await?;
    figure::head();
    for path in ["/search?q=zebra", "/search?q=restart+zebra", "/requests?state=all&text=zebra"] {
        let median = median(path, async |_| console.page(path).await).await?;
        row(&format!("{path} among {requests} requests: median"), median, "<= 50 ms");
    }
    for line in
        ["requests --state failed", "requests --state failed --state rolled_back", "requests --all --by bob"]
    {
        let ask =
            async |time| ann.ask(&format!("{line} {time}"), line).await.map(|answer| answer.to_string());
        row(&format!("{line} among {requests}: median"), median(line, ask).await?, "<= 20 ms");
    }
    Ok(())
}

/// Returns the median time of a search. `search` gets the number of the attempt.
async fn median(what: &str, search: impl AsyncFn(usize) -> Result<String>) -> Result<String> {
    let mut ms = Vec::new();
    for time in 0..TIMES {
        let asked = Instant::now();
        let answer = search(time).await?;
        ms.push(asked.elapsed().as_secs_f64() * 1000.0);
        ensure!(!answer.contains("deploy/cart"), "{what} has a hit");
    }
    ms.sort_by(f64::total_cmp);
    Ok(format!("{:.1} ms", percentile(&ms, 0.5)))
}

async fn copy_request(env: &Environment, copies: i64) -> Result<()> {
    let mut database = PgConnection::connect(&env.owner_url).await?;
    // Building the indexes afterwards takes a fraction of the time.
    let indexes: Vec<(String, String)> = sqlx::query_as(
        "select indexrelid::regclass::text, pg_get_indexdef(indexrelid) from pg_index
         where indrelid = 'request'::regclass and not indisunique",
    )
    .fetch_all(&mut database)
    .await?;
    let drop: String = indexes.iter().map(|(name, _)| format!("drop index {name};")).collect();
    let create: String = indexes.iter().map(|(_, definition)| format!("{definition};")).collect();
    let script = format!(
        "set statement_timeout = 0; set maintenance_work_mem = '256MB'; {drop}
         insert into request select copy.* from request one, generate_series(1, {copies}) n,
             json_populate_record(one, json_build_object(
                 'id', gen_random_uuid(), 'key', 'copy ' || n, 'plan', '{{}}'::json, 'name', 'app-' || n % 5000,
                 'line', 'restart deploy/app-' || n % 5000 || ' -n team-' || n % 70,
                 'why', 'ticket OPS-' || n || ' ' || left(md5(n::text), 7),
                 'created_at', one.created_at - n * interval '1 minute')) copy;
         {create} analyze request;"
    );
    sqlx::raw_sql(AssertSqlSafe(script)).execute(&mut database).await?;
    Ok(())
}

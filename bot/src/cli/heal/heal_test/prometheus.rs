//! A simulated Prometheus for the tests of runbooks.

use anyhow::Result;
use arc_swap::ArcSwap;
use axum::{Json, Router, extract::Query};
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc};

/// Maps a part of a query to the query's value. Each test case replaces the map.
pub(super) type Answers = Arc<ArcSwap<BTreeMap<String, f64>>>;

/// Starts the server and returns its URL.
pub(super) async fn start(answers: Answers) -> Result<String> {
    let handler = move |Query(parameters): Query<BTreeMap<String, String>>| {
        let query = parameters.get("query").map_or("", String::as_str);
        std::future::ready(Json(response(query, &answers.load())))
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(handler)).await });
    Ok(url)
}

fn response(query: &str, answers: &BTreeMap<String, f64>) -> Value {
    let samples = match answers.iter().find(|(part, _)| query.contains(part.as_str())) {
        Some((_, value)) => {
            json!([{"metric": {}, "value": [ledger::Clock::system().now().as_second(), value.to_string()]}])
        }
        None => json!([]),
    };
    json!({"status": "success", "data": {"resultType": "vector", "result": samples}})
}

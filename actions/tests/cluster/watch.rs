//! Tests the watches of a cluster.

use crate::metric::standin::StandIn;
use actions::cluster::{Clusters, install_tls};
use actions::watcher::Watcher;
use ledger::private::test_keys;
use serde_json::json;

/// Watches must end regularly, because an idle connection does not show that the server is gone.
#[tokio::test]
async fn each_watch_ends_after_a_minute() {
    install_tls();
    let list = json!({"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": "1"}, "items": []});
    let server = StandIn::start(move |request| match request.contains("watch=true") {
        true => (200, String::new()),
        false => (200, list.to_string()),
    })
    .await;
    let config = serde_json::from_value(json!({"name": "prod", "server": server.url})).unwrap();
    let cluster = Clusters::new(vec![config]).get("prod").unwrap();
    let mut watcher = Watcher::start(&cluster, Vec::new(), Vec::new(), test_keys()).await.unwrap();
    let watch = loop {
        watcher.next().await;
        if let Some(request) = server.asked().into_iter().find(|request| request.contains("watch=true")) {
            break request;
        }
    };
    assert!(watch.contains("timeoutSeconds=60"), "{watch}");
}

#[tokio::test]
async fn a_watched_cluster_without_rights_is_not_healthy() {
    install_tls();
    let server = StandIn::start(|request| {
        if request.contains("/version") {
            (200, json!({"gitVersion": "v1.36.1"}).to_string())
        } else if request.contains("selfsubjectaccessreviews") {
            (201, json!({"status": {"allowed": false}}).to_string())
        } else {
            let status = json!({"kind": "Status", "reason": "Forbidden", "message": "no", "code": 403});
            (403, status.to_string())
        }
    })
    .await;
    for watch in [false, true] {
        let config = json!({"name": "prod", "server": server.url, "watch": watch});
        let cluster = Clusters::new(vec![serde_json::from_value(config).unwrap()]).get("prod").unwrap();
        let trouble = cluster.health().await.trouble.unwrap_or_default();
        assert_eq!(trouble.contains("not allowed to list pods"), watch, "{trouble}");
    }
}

//! Tests the message about errors in a changed configuration, policy or rule file.

use crate::environment::Environment;
use app::App;
use app::workers::refused;
use std::{path::Path, sync::Arc};

#[tokio::test]
async fn a_room_is_told_once_that_the_changed_policy_has_errors() {
    let env = Environment::new("refused").await;
    for _replica in 0..2 {
        refused::tell(&env.app, "policy", "policy.toml:2:8: invalid type").await.unwrap();
    }
    env.titled("ops", "ann", "Errors in the changed policy").await;
    assert_eq!(env.cards("ops", "ann").await.len(), 1);
}

#[tokio::test]
async fn a_configuration_that_cannot_be_reloaded_counts_as_refused() {
    let env = Environment::new("refused_config").await;
    let text = "database.private = 'data'\npolicy.file = 'policy.toml'";
    let config = bot::config::parse(Path::new("/nowhere/petrel.toml"), text, &|_| None).unwrap();
    let app = App { config: Arc::new(config), config_error: Arc::default(), ..env.app.clone() };
    let worker = tokio::spawn(bot::config::reload_clusters(app.clone(), Default::default()));
    let is_reported =
        async || app.reload_errors().iter().any(|(file, why)| *file == "configuration" && why.is_some());
    ledger::testing::eventually("the error", is_reported).await;
    worker.abort();
}

use super::Runbooks;
use serde_json::Value;

#[tokio::test(flavor = "multi_thread")]
async fn etcd_is_saved_regularly_and_restored_with_a_guide() {
    let Some(runbooks) = Runbooks::with(&[]).await else { return };
    let failing = "etcd snapshot node/node-1 --to \"s3:exit 1\"";
    runbooks.fails_and_is_undone(failing, "is \"Failed\"").await;
    let failing = "etcd restore node/node-1 --from \"s3:exit 1\"";
    runbooks.fails_and_is_undone(failing, "is \"Failed\"").await;
    for line in
        ["snapshot node/node-1 --to :webdav,url=evil:x", "restore node/node-1 --from s3,endpoint=evil:x"]
    {
        assert!(runbooks.refused(&format!("etcd {line}")).await.contains("Name a remote of rclone.conf"));
    }
    runbooks.succeeds("etcd snapshot node/node-1 --to s3:backups/etcd --schedule \"0 */6 * * *\"").await;
    let again = "etcd snapshot node/node-1 --to s3:backups/etcd --schedule \"0 1 * * *\"";
    assert!(runbooks.refused(again).await.contains("There is already a schedule."));

    let restored = runbooks.succeeds("etcd restore node/node-1 --from s3:backups/etcd/a.db").await;
    let diff = restored["diff"].as_str().unwrap_or_default();
    assert!(diff.contains("--initial-cluster=node-1=https://10.0.0.2:2380"), "{diff}");
    let steps = restored["run"]["steps"].as_array().map_or(&[][..], Vec::as_slice);
    let approved = steps.iter().filter_map(|step| step["outcome"]["why"].as_str());
    assert_eq!(approved.collect::<Vec<_>>(), ["approved by bob"], "{:#}", Value::from(steps));
}

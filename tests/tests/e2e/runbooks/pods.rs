use super::Runbooks;
use serde_json::{Value, json};
use tests::cluster::deployment;

#[tokio::test(flavor = "multi_thread")]
async fn many_pods_services_and_volumes_change_with_one_command() {
    let Some(runbooks) = Runbooks::with(&[]).await else { return };
    let cluster = &runbooks.env.cluster;
    cluster.deployment("blue", 2).await.expect("a deployment");
    cluster.deployment("green", 1).await.expect("a deployment");
    let before = cluster.names("v1", "Pod").await.expect("pods");
    runbooks.succeeds("restart-pods pod/app=blue").await;
    let after = cluster.names("v1", "Pod").await.expect("pods");
    assert_eq!(
        after.iter().filter(|name| before.contains(name)).count(),
        1,
        "only the green pod remains: {after:?}"
    );

    for name in ["shop", "cart"] {
        let spec = json!({"selector": {"app": "blue"}, "ports": [{"port": 80}]});
        let metadata = json!({"name": name, "labels": {"group": "web"}});
        runbooks
            .create(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}))
            .await;
    }
    let selected = async || {
        let (shop, cart) =
            (runbooks.get("v1", "Service", "shop").await, runbooks.get("v1", "Service", "cart").await);
        [shop, cart].map(|service| service["spec"]["selector"]["app"].clone())
    };
    let nobody = runbooks.run("switch-services svc/group=web --key app --value gren").await;
    assert_eq!(
        (nobody["state"].as_str(), selected().await),
        (Some("rolled_back"), [json!("blue"), json!("blue")])
    );
    assert!(nobody.to_string().contains("No ready pod matches the new selector"), "{nobody}");
    runbooks.succeeds("switch-services svc/group=web --key app --value green").await;
    assert_eq!(selected().await, [json!("green"), json!("green")]);

    let (metadata, spec) = (json!({"name": "manual"}), json!({"ports": [{"port": 80}]}));
    runbooks.create(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})).await;
    let refused = runbooks.refused("switch-services svc/manual --key app --value green").await;
    assert!(refused.contains("has no selector"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_grow_if_their_storage_class_allows_it() {
    let Some(runbooks) = Runbooks::with(&[]).await else { return };
    for (class, grows) in [("fixed", false), ("elastic", true)] {
        let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": class}, "provisioner": "example.org/disk", "allowVolumeExpansion": grows});
        runbooks.env.cluster.apply(&class, false).await.expect("a class");
    }
    for (name, class) in [("a", "elastic"), ("b", "elastic"), ("c", "fixed")] {
        let spec = json!({"storageClassName": class, "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        let metadata = json!({"name": name, "labels": {"class": class}});
        runbooks.create(json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec})).await;
    }
    runbooks.succeeds("expand-volumes pvc/class=elastic --size 2Gi").await;
    for name in ["a", "b"] {
        let claim = runbooks.get("v1", "PersistentVolumeClaim", name).await;
        assert_eq!(claim["status"]["capacity"]["storage"], "2Gi");
    }
    let refused = runbooks.refused("expand-volumes pvc/c --size 2Gi").await;
    assert!(refused.contains("must support resize"), "{refused}");
}

/// The old CPU limit returns when the time is over, or when somebody stops the run.
#[tokio::test(flavor = "multi_thread")]
async fn a_cpu_burst_ends_when_somebody_stops_it() {
    let Some(runbooks) = Runbooks::with(&[]).await else { return };
    let mut web = deployment("web", 2);
    web["spec"]["template"]["spec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": "100m"}, "limits": {"cpu": "1"}});
    runbooks.create(web).await;
    runbooks.env.cluster.ready("Deployment", "web", 2).await;
    let pods = runbooks.env.cluster.names("v1", "Pod").await.expect("pods");
    let limit = |cpu: &'static str| {
        let (runbooks, pods) = (&runbooks, &pods);
        async move {
            let pointer = "/status/containerStatuses/0/resources/limits/cpu";
            for pod in pods {
                runbooks.until("v1", "Pod", pod, pointer, json!(cpu)).await;
            }
        }
    };
    let line = format!(
        "cpu-burst deploy/web --container app --cpu 2 -n {} -c measured",
        runbooks.env.cluster.namespace
    );
    let id = &runbooks.env.api("ann").request_for(&line).await;
    runbooks.env.api("bob").vote(id, "approve", None).await.expect("a vote");
    limit("2").await;
    runbooks.env.api("ann").cancel(id).await.expect("an answer");
    let ended: Value = runbooks.env.api("ann").wait_for(id, &["succeeded", "rolled_back"]).await;
    limit("1").await;
    assert_eq!(ended["done"], true);
}

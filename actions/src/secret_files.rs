//! A Secret in which Petrel keeps files of its own, such as keys and checkpoints.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cluster::{Cluster, ClusterError, Clusters, Permit, Result};
use model::{Kind, ObjectRef, PatchKind};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::path::Path;

/// The files that the last call of [`SecretFiles::generate`] has asked for.
const GENERATED: &str = "petrel.dev/generated";

pub struct SecretFiles {
    cluster: Cluster,
    object: ObjectRef,
}

impl SecretFiles {
    /// Without a kubeconfig, uses the service account of the pod.
    pub fn new(kubeconfig: Option<&Path>, namespace: &str, name: &str) -> Result<SecretFiles> {
        const OWN: &str = "of Petrel";
        let config = serde_json::from_value(json!({"name": OWN, "kubeconfig": kubeconfig}));
        let config = config.map_err(|error| ClusterError::Invalid { message: error.to_string() })?;
        let object = Kind::Secret.object(Some(namespace), name);
        Ok(SecretFiles { cluster: Clusters::new(vec![config]).get(OWN)?, object })
    }

    /// Returns the text of each file. Fails if the Secret does not exist.
    pub async fn read(&self) -> Result<BTreeMap<String, String>> {
        let secret = self.cluster.get(&self.object).await?;
        let text = |encoded: &Value| String::from_utf8(BASE64_STANDARD.decode(encoded.as_str()?).ok()?).ok();
        let files = secret["data"].as_object().into_iter().flatten();
        Ok(files.map(|(name, encoded)| (name.clone(), text(encoded).unwrap_or_default())).collect())
    }

    /// Writes these files, deletes those without a text, and keeps all others.
    pub async fn write(&self, files: &BTreeMap<String, Option<String>>) -> Result<()> {
        let encode = |text: &Option<String>| text.as_ref().map(|text| BASE64_STANDARD.encode(text));
        let data: BTreeMap<_, _> = files.iter().map(|(name, text)| (name, encode(text))).collect();
        self.patch(&json!({ "data": data })).await
    }

    /// Creates the Secret and those of the `wanted` files that it lacks, with a value of `random`.
    /// Never changes a file. Deletes a token that only an earlier call has wanted, so that the next
    /// person with the same name gets a new one. Returns the names of the new files.
    pub async fn generate(&self, wanted: &[String], random: impl Fn() -> String) -> Result<Vec<String>> {
        let found = self.cluster.find(&self.object).await?;
        let old = found.as_ref().unwrap_or(&Value::Null);
        let new: Vec<String> = wanted.iter().filter(|name| old["data"][name].is_null()).cloned().collect();
        let mut data: Map<String, Value> =
            new.iter().map(|name| (name.clone(), BASE64_STANDARD.encode(random()).into())).collect();
        let earlier = cluster::objects::annotation(old, GENERATED).unwrap_or_default().split(',');
        for name in earlier.filter(|name| name.ends_with(".token") && !wanted.iter().any(|it| it == name)) {
            data.insert(name.into(), Value::Null);
        }
        let metadata = json!({
            "name": self.object.name, "namespace": self.object.namespace, "annotations": {GENERATED: wanted.join(",")},
        });
        let mut secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data});
        if found.is_none() {
            return self
                .cluster
                .create(&Permit::for_own_object(&self.object), &self.object, &secret)
                .await
                .map(|_| new);
        }
        // Somebody may just have added one of the files.
        secret["metadata"]["resourceVersion"] = old["metadata"]["resourceVersion"].clone();
        self.patch(&secret).await.map(|()| new)
    }

    async fn patch(&self, patch: &Value) -> Result<()> {
        self.cluster
            .patch(&Permit::for_own_object(&self.object), &self.object, PatchKind::Merge, patch)
            .await
            .map(drop)
    }
}

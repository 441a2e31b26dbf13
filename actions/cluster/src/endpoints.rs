//! Compares the endpoints of a Service with the pods that it selects.

use crate::objects::Selector;
use crate::views::core::Service;
use crate::views::{Listing, Pod, View};
use crate::{Cluster, Result};
use model::{Kind, ObjectRef};
use serde::Serialize;
use std::collections::BTreeSet;
use text::json::items;

#[derive(Serialize)]
pub(crate) struct Endpoints {
    /// The pods that match the selector, and have neither ended nor begun to terminate.
    selected: usize,
    /// The endpoints that are such pods.
    serving: usize,
    /// The endpoints that do not match the selector. Kubernetes updates endpoints some time after a
    /// selector has changed.
    others: usize,
}

impl Endpoints {
    pub async fn read(cluster: &Cluster, service: &ObjectRef) -> Result<Endpoints> {
        let namespace = service.namespace.as_deref();
        let pods: Vec<Pod> = match Selector::of_service(&cluster.view::<Service>(service).await?) {
            Some(selector) => {
                let labels = selector.to_string();
                cluster
                    .views(Listing { labels: Some(&labels), ..Listing::of(namespace) })
                    .await?
                    .complete()?
            }
            None => Vec::new(),
        };
        let matching: BTreeSet<&str> = pods.iter().map(Pod::name).collect();
        let lasting = pods.iter().filter(|pod| pod.is_live() && !pod.is_terminating());
        let selected: BTreeSet<&str> = lasting.map(Pod::name).collect();

        let object = Kind::Endpoints.object(namespace, &service.name);
        let endpoints = cluster.find(&object).await?.unwrap_or_default();
        let addresses = items(&endpoints["subsets"]).flat_map(|subset| items(&subset["addresses"]));
        let targets: BTreeSet<&str> = addresses
            .filter_map(|address| address["targetRef"]["name"].as_str().or(address["ip"].as_str()))
            .collect();
        Ok(Endpoints {
            selected: selected.len(),
            serving: targets.intersection(&selected).count(),
            others: targets.difference(&matching).count(),
        })
    }
}

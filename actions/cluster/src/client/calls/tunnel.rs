//! Reaches a Service from outside its cluster, as `kubectl port-forward` does.
//!
//! HTTP clients connect to a Unix socket in a private folder. A port on loopback would open the
//! Service to every user of the machine, and to web pages. Each connection gets its own port-forward,
//! so a replaced pod needs no special handling.

use crate::client::kinds::path::is_dns_label;
use crate::client::registry::{Cluster, Inner};
use crate::objects::Selector;
use crate::views::core::{self, Service};
use crate::views::{IntOrString, Listing, Pod, View};
use kube::api::{Api, Portforwarder};
use model::Kind;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;
use text::error::error_chain;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::net::{UnixListener, UnixStream};

/// The pause after a failed `accept`, for example without free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// A port of a Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceAddress {
    pub namespace: String,
    pub name: String,
    pub port: u16,
}

impl ServiceAddress {
    /// Reads a URL such as `http://prometheus.monitoring.svc:9090`. Errors are messages for users.
    pub fn parse(url: &str) -> Result<ServiceAddress, String> {
        let read = || {
            let url: http::Uri = url.parse().ok()?;
            let labels: Vec<&str> = url.host()?.split('.').collect();
            let ([name, namespace] | [name, namespace, "svc", ..]) = labels[..] else { return None };
            let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("https") { 443 } else { 80 });
            let address = ServiceAddress { namespace: namespace.into(), name: name.into(), port };
            (is_dns_label(name) && is_dns_label(namespace)).then_some(address)
        };
        read().ok_or_else(|| "port_forward needs a url such as http://SERVICE.NAMESPACE.svc:PORT".into())
    }
}

/// A listening socket. Dropping this value closes it.
pub(in crate::client) struct Tunnel {
    socket: PathBuf,
    task: tokio::task::AbortHandle,
    _folder: tempfile::TempDir,
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Tunnel {
    fn open(cluster: Weak<Inner>, service: ServiceAddress) -> io::Result<Tunnel> {
        let private = Permissions::from_mode(0o700);
        let folder = tempfile::Builder::new().prefix("petrel-").permissions(private).tempdir()?;
        let socket = folder.path().join("socket");
        let task = tokio::spawn(accept(UnixListener::bind(&socket)?, cluster, service)).abort_handle();
        Ok(Tunnel { socket, task, _folder: folder })
    }
}

async fn accept(listener: UnixListener, cluster: Weak<Inner>, service: ServiceAddress) {
    loop {
        let Ok((client, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let Some(inner) = cluster.upgrade() else { return };
        tokio::spawn(relay(client, Cluster(inner, None), service.clone()));
    }
}

async fn relay(mut client: UnixStream, cluster: Cluster, service: ServiceAddress) {
    let opened = Box::pin(cluster.forward_port(&service)).await;
    drop(cluster);
    match opened {
        Ok((forwarder, pod)) => {
            let (mut from_client, mut to_client) = client.split();
            let (mut from_pod, mut to_pod) = tokio::io::split(pod);
            tokio::select! {
                _ = tokio::io::copy(&mut from_client, &mut to_pod) => {}
                _ = tokio::io::copy(&mut from_pod, &mut to_client) => {}
            }
            forwarder.abort();
        }
        // Answer as a gateway would, so that the caller can show the reason.
        Err(why) => {
            let why = format!("cannot forward a port of {}/{}: {why}", service.namespace, service.name);
            let head = "HTTP/1.1 502 Bad Gateway\r\nconnection: close\r\ncontent-length";
            let _ = client.read_buf(&mut Vec::<u8>::with_capacity(1 << 16)).await;
            let _ = client.write_all(format!("{head}: {}\r\n\r\n{why}", why.len()).as_bytes()).await;
        }
    }
}

impl Cluster {
    /// Returns a Unix socket that leads to the Service in `url`, with Petrel's own account. It exists as
    /// long as the cluster is configured.
    pub fn tunnel(&self, url: &str) -> Result<PathBuf, String> {
        let mut tunnels = self.0.tunnels.lock().unwrap_or_else(PoisonError::into_inner);
        if !tunnels.contains_key(url) {
            let tunnel = Tunnel::open(Arc::downgrade(&self.0), ServiceAddress::parse(url)?);
            tunnels.insert(url.into(), tunnel.map_err(|error| format!("cannot open a socket: {error}"))?);
        }
        Ok(tunnels[url].socket.clone())
    }

    async fn forward_port(&self, address: &ServiceAddress) -> Result<(Portforwarder, DuplexStream), String> {
        let namespace = address.namespace.as_str();
        let object = Kind::Service.object(Some(namespace), &address.name);
        let service: Service = self.view(&object).await.map_err(|error| error.to_string())?;
        let selector = Selector::of_service(&service).ok_or("the Service selects no pods")?.to_string();
        let listing = Listing { labels: Some(&selector), ..Listing::of(Some(namespace)) };
        let pods = self.views::<Pod>(listing).await.map_err(|error| error.to_string())?.items;
        // Always take the first one, because the replicas of Prometheus have slightly different data.
        let pod = pods.iter().find(|pod| pod.is_ready() && !pod.is_terminating());
        let pod = pod.ok_or("the Service has no ready pod")?;
        let port = port_of(&service, address.port, pod).ok_or("the Service or its pod lacks this port")?;
        let (_turn, client) = self.ready(self.timeout()).await.map_err(|error| error.to_string())?;
        let (api, ports) = (Api::<core::Pod>::namespaced(client, namespace), [port]);
        let mut forwarder =
            match tokio::time::timeout(self.timeout(), api.portforward(pod.name(), &ports)).await {
                Ok(Ok(forwarder)) => forwarder,
                Ok(Err(kube::Error::Api(status))) => return Err(status.message.clone()),
                Ok(Err(error)) => return Err(error_chain(&error)),
                Err(_) => return Err("its node does not answer".into()),
            };
        let stream = forwarder.take_stream(port).ok_or("the API server has not opened the port")?;
        Ok((forwarder, stream))
    }
}

/// Returns the port of a pod behind a port of its Service.
fn port_of(service: &Service, port: u16, pod: &Pod) -> Option<u16> {
    let known = service.spec.as_ref()?.ports.iter().flatten().find(|one| one.port == i32::from(port))?;
    let number = match &known.target_port {
        None => known.port,
        Some(IntOrString::Int(number)) => *number,
        Some(IntOrString::String(name)) => {
            let mut ports = pod.spec.containers.iter().flat_map(|one| one.ports.iter().flatten());
            ports.find(|one| one.name.as_ref() == Some(name))?.container_port
        }
    };
    u16::try_from(number).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_url_of_a_service_can_be_forwarded() {
        for (url, expected) in [
            ("http://web.monitoring:9090", Some(9090)),
            ("http://web.monitoring.svc/select/0", Some(80)),
            ("https://web.monitoring.svc.cluster.local", Some(443)),
            ("http://web:9090", None),
            ("https://web.example.org", None),
            ("http://10.0.0.1:9090", None),
        ] {
            let address = |port| ServiceAddress { namespace: "monitoring".into(), name: "web".into(), port };
            assert_eq!(ServiceAddress::parse(url).ok(), expected.map(address), "{url}");
        }
    }

    #[test]
    fn a_port_of_a_service_leads_to_a_number_or_a_name_in_the_pod() {
        let ports =
            json!([{"port": 80, "targetPort": 9090}, {"port": 81, "targetPort": "web"}, {"port": 82}]);
        let service = json!({"apiVersion": "v1", "kind": "Service", "spec": {"ports": ports}});
        let container = json!({"name": "app", "ports": [{"name": "web", "containerPort": 9091}]});
        let pod = Pod::from(&json!({"spec": {"containers": [container]}}));
        let found = [80, 81, 82, 83].map(|port| port_of(&crate::views::typed(&service), port, &pod));
        assert_eq!(found, [Some(9090), Some(9091), Some(82), None]);
    }
}

//! Requests that do not arrive.

use super::check;
use super::shop::{Shop, ago, deployment};
use crate::{Alert, AlertSign, ChangeKind, ObjectRef, Scope};
use serde_json::{Value, json};

const TIMEOUT: &str = "dial tcp api:8080: i/o timeout";
const NO_HOST: &str = "dial tcp: lookup api on 10.0.0.10:53: no such host";

fn service(shop: &mut Shop, spec: Value) -> &mut Shop {
    shop.put("Service/api", json!({"spec": spec}))
}

#[test]
#[rustfmt::skip]
fn a_service_must_lead_to_its_pods() {
    check(&[
        ("Service api: Service selects no pods. … app=apl … have app=api … No fix. Affects web.", |s| _ = service(s, json!({"selector": {"app": "apl"}}))),
        ("Service api: Service selects no pods. … Restore the previous version", |s| _ = service(s, json!({"selector": {"tier": "x"}})).changed("Service/api", 60, ChangeKind::Edit).about("web")),
        ("Service api: Service selects no pods. … changed by kubectl-edit 90 s ago", |s| {
            service(s, json!({"selector": {"app": "x"}})).put("Service/api", json!({"metadata": {"managedFields": [{"manager": "kubectl-edit", "time": ago(90), "fieldsV1": {"f:spec": {}}}, {"manager": "kubectl-label", "time": ago(9), "fieldsV1": {"f:metadata": {}}}]}}));
        }),
        ("", |s| service(s, json!({"selector": {"app": "x"}})).unlisted.extend(["Pod", "EndpointSlice"])),
        ("", |s| _ = s.put("Service/api-canary", json!({"spec": {"selector": {"app": "api", "track": "canary"}}}))),
        ("Service shop: Service selects no pods. … pods of Deployment web", |s| {
            s.remove("Service/web").put("Service/shop", json!({"spec": {"selector": {"app": "x"}, "ports": [{"port": 80}]}}));
            ingress(s, "shop", 80);
        }),
        ("Service api: Service selects no pods.", |s| {
            let spec = json!({"selector": {"app": "accounts"}, "ports": [{"port": 8080}]});
            service(s, json!({"selector": {"app": "apl"}})).put("Service/accounts", json!({"spec": spec})).changed("Service/accounts", 60, ChangeKind::Edit);
        }),
        ("", |s| _ = s.put("Service/leftover", json!({"spec": {"selector": {"app": "leftover"}}}))),
        ("Service api: Wrong target port. … port 9090, but the pods listen on 8080", |s| _ = service(s, json!({"ports": [{"port": 8080, "targetPort": 9090}]})).log("web", 20, "api:8080: connection refused")),
        ("Service api: Wrong target port?", |s| _ = service(s, json!({"ports": [{"port": 8080, "targetPort": 9090}]}))),
        ("", |s| _ = service(s, json!({"ports": [{"port": 8080, "targetPort": 9090}]})).log("api", 20, "listening on :9090")),
        ("Service api: Wrong target port.", |s| _ = service(s, json!({"ports": [{"port": 8080, "targetPort": "http"}]}))),
        ("", |s| _ = service(s, json!({"ports": [{"port": 8080}, {"port": 9100, "targetPort": "metrics"}]}))),
        // A chart has touched the Service, and the pods have never declared their port.
        ("", |s| _ = s.always(json!({"app": {"ports": null, "readinessProbe": null}})).changed("Service/api", 60, ChangeKind::Edit)),
        ("Service api: Wrong target port?", |s| _ = service(s, json!({"ports": [{"port": 8080, "targetPort": 9090}]})).about("web")),
        ("Service api: Service selects no pods. … No fix", |s| _ = service(s, json!({"selector": {"app": "apl"}})).release(60, json!({"app": {"image": "api:2"}}))),
        ("Service api: Service selects no pods. … back to its last healthy", |s| {
            s.put("Deployment/api", json!({"spec": {"template": {"metadata": {"labels": {"app": "api2"}}}}})).release(60, json!({}));
        }),
        ("Service api: Wrong Service protocol.", |s| _ = service(s, json!({"ports": [{"port": 8080, "protocol": "UDP"}]}))),
        ("", |s| _ = service(s, json!({"ports": [{"port": 8080, "protocol": "UDP"}, {"port": 8080}]}))),
        ("Service api: Service selects no pods. … no pod has app=api. No fix.", |s| {
            s.remove("Deployment/api").remove("ReplicaSet/api-1").remove("Pod/api-1-a").remove("Service/web").log("web", 20, "api:8080: connection refused");
        }),
        // `db` has the same port and no Service.
        ("Service api: Service selects no pods. … no pod has app=api. No fix.", |s| {
            service(without_api(s), json!({"ports": [{"port": 8080, "targetPort": 5432}]})).remove("Service/db").log("web", 20, "api:8080: connection refused");
        }),
        ("Service api: Missing Service. Deployment api runs, but its callers", |s| _ = s.remove("Service/api")),
        ("", |s| s.remove("Service/api").unlisted.push("Service")),
        ("ResourceQuota team: Quota used up. … new Service", |s| {
            s.remove("Service/api").put("ResourceQuota/team", json!({"status": {"hard": {"services": "2"}, "used": {"services": "2"}}}));
        }),
    ]);
}

fn ask<'a>(shop: &'a mut Shop, service: &str) -> &'a mut Shop {
    shop.rest.scope = Scope::Workload(ObjectRef::new("Service", "shop", service));
    shop
}

fn without_api(shop: &mut Shop) -> &mut Shop {
    shop.remove("Deployment/api").remove("ReplicaSet/api-1").remove("Pod/api-1-a")
}

fn deleted<'a>(shop: &'a mut Shop, service: &str, app: &str) -> &'a mut Shop {
    let selector = [("app".to_string(), app.to_string())].into();
    shop.rest.deleted_services.insert(ObjectRef::new("Service", "shop", service), selector);
    shop.objects.remove(&format!("Service/{service}"));
    shop.changed(&format!("Service/{service}"), 90, ChangeKind::Deletion)
}

#[test]
#[rustfmt::skip]
fn a_deletion_is_named_and_only_a_service_is_restored() {
    check(&[
        ("Deployment api: Workload deleted. … deleted 90 s ago. No fix. Affects web.", |s| _ = without_api(s).changed("Deployment/api", 90, ChangeKind::Deletion)),
        ("Deployment api: Workload deleted.", |s| _ = without_api(s).changed("Deployment/api", 90, ChangeKind::Deletion).alert("api", AlertSign::Harm)),
        ("Deployment api: Workload deleted. … Affects web.", |s| _ = ask(without_api(s), "api").changed("Deployment/api", 90, ChangeKind::Deletion)),
        ("", |s| _ = s.changed("Deployment/old", 90, ChangeKind::Deletion).put("Service/old", json!({"spec": {"selector": {"app": "old"}}}))),
        ("Service api: Missing Service. … Restore the previous version of Service api. Affects web.", |s| _ = deleted(s, "api", "api")),
        ("Service api: Missing Service. … Restore", |s| _ = deleted(s, "api", "api").alert("api", AlertSign::Harm)),
        ("Service api: Missing Service. … Restore", |s| _ = deleted(s, "api", "api").about("web")),
        ("Service store: Missing Service. Deployment db runs … Restore … Affects api.", |s| _ = deleted(address(s, "store:5432"), "store", "db")),
        ("Service web: Missing Service. … Restore", |s| ingress(deleted(s, "web", "web"), "web", 80)),
        ("", |s| _ = deleted(s, "web", "web")),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_question_about_a_service_is_about_what_is_behind_it() {
    check(&[
        ("", |s| _ = ask(s, "api")),
        ("", |s| _ = ask(s, "db").crashes("panic")),
        ("Deployment api: Container crashes.", |s| _ = ask(s, "api").crashes("panic")),
        ("Service api: Service selects no pods. … have app=api", |s| _ = service(ask(s, "api"), json!({"selector": {"app": "apl"}}))),
        ("Service api: Service selects no pods. … no pod has app=api. No fix. Affects web.", |s| _ = without_api(ask(s, "api"))),
        ("Service web: Missing Service.", |s| _ = deleted(ask(s, "web"), "web", "web")),
        ("", |s| _ = ask(s, "mail").put("Service/mail", json!({"spec": {"externalName": "mail.example.org"}}))),
    ]);
}

fn address<'a>(shop: &'a mut Shop, value: &str) -> &'a mut Shop {
    shop.release(60, json!({"app": {"env": [{"name": "DB_ADDR", "value": value}]}}))
}

fn ingress(shop: &mut Shop, name: &str, port: i32) {
    let backend = json!({"service": {"name": name, "port": {"number": port}}});
    shop.put("Ingress/public", json!({"spec": {"rules": [{"http": {"paths": [{"backend": backend}]}}]}}));
}

/// Makes `api` a proxy, whose path `/users` leads to `target`. Requests for `users` fail.
fn proxy<'a>(shop: &'a mut Shop, target: &str) -> &'a mut Shop {
    let mut file = String::new();
    for (name, target) in [("orders", "orders"), ("carts", "carts"), ("prices", "prices"), ("users", target)]
    {
        shop.app(name, "app:1", 80, json!([]));
        file += &format!("location /{name}/ {{\n  proxy_pass http://{target};\n}}\n");
    }
    shop.rest.alerts.push(Alert {
        workload: deployment("users"),
        began: ago(60),
        sign: AlertSign::Harm,
        node: None,
    });
    shop.always(json!({"volumes": [{"name": "files", "configMap": {"name": "routes"}}]}))
        .put("ConfigMap/routes", json!({"data": {"proxy.conf": file}}))
}

#[test]
#[rustfmt::skip]
fn an_address_is_wrong_only_if_something_uses_it() {
    check(&[
        ("Deployment api: Unknown host in the configuration. DB_ADDR … back to its last healthy", |s| _ = address(s, "store:5432").log("api", 20, "lookup store on 10.0.0.10:53: no such host")),
        ("Deployment api: Unknown host in the configuration? … db-primary", |s| _ = address(s, "db-primary:5432")),
        ("", |s| _ = address(s, "store:5432")),
        ("", |s| _ = address(s, "otel-collector:4317").log("api", 20, "lookup otel-collector: no such host")),
        ("", |s| _ = address(s, "example.org:443").log("api", 20, "lookup example.org: no such host")),
        ("Deployment api: Unknown host", |s| _ = address(s, "db.shpo:5432").log("api", 20, "lookup db.shpo: no such host")),
        ("Deployment api: Wrong port in the configuration. … port 5433 of db … offers 5432", |s| _ = address(s, "db:5433").log("api", 20, "db:5433: connection refused")),
        ("", |s| _ = address(s, "db:5432")),
        ("Ingress public: Route leads nowhere. … web-v2", |s| ingress(s, "web-v2", 80)),
        ("Ingress public: Route has a wrong port.", |s| ingress(s, "web", 8080)),
        ("", |s| ingress(s, "web", 80)),
        ("ConfigMap routes: Route leads to another Service? … Service users", |s| _ = proxy(s, "orders")),
        ("", |s| proxy(s, "orders").rest.alerts.clear()),
        ("", |s| _ = proxy(s, "users")),
        ("Deployment api: Pod bypasses the cluster's DNS. … Default", |s| _ = s.always(json!({"dnsPolicy": "Default"})).crashes(r#"could not translate host name "db""#)),
        ("", |s| _ = s.always(json!({"dnsPolicy": "Default"}))),
        ("Deployment web: DNS lookup fails. … Service api", |s| _ = s.log("web", 20, NO_HOST)),
    ]);
}

fn policy<'a>(shop: &'a mut Shop, from: &str) -> &'a mut Shop {
    let ingress = json!([{"from": [{"podSelector": {"matchLabels": {"app": from}}}]}]);
    shop.put(
        "NetworkPolicy/only",
        json!({"spec": {"podSelector": {"matchLabels": {"app": "api"}}, "ingress": ingress}}),
    )
}

fn zero(shop: &mut Shop) -> &mut Shop {
    let none = json!({"spec": {"replicas": 0}, "status": null});
    shop.remove("Pod/api-1-a").put("Deployment/api", none.clone()).put("ReplicaSet/api-1", none)
}

#[test]
#[rustfmt::skip]
fn a_failed_connection_is_traced_to_what_blocks_it() {
    check(&[
        ("NetworkPolicy only: Blocked by a NetworkPolicy.", |s| _ = policy(s, "admin").log("web", 20, TIMEOUT)),
        ("NetworkPolicy only: Blocked by a NetworkPolicy.", |s| _ = policy(s, "admin").log("web", 20, TIMEOUT).about("api")),
        ("NetworkPolicy only: Blocked by a NetworkPolicy?", |s| _ = policy(s, "admin").changed("NetworkPolicy/only", 90, ChangeKind::Edit).log("web", 20, "Connection timed out")),
        ("", |s| _ = policy(s, "admin").log("web", 20, "Connection timed out")),
        ("", |s| _ = policy(s, "admin").changed("NetworkPolicy/only", 90, ChangeKind::Edit)),
        ("Deployment web: Dependency unreachable.", |s| _ = policy(s, "web").log("web", 20, TIMEOUT)),
        ("Node n2: Node cannot reach Services?", |s| _ = s.log("web", 20, TIMEOUT).log("api", 20, "query done")),
        ("", |s| _ = s.log("web", 30, TIMEOUT).log("web", 20, "now connected to api")),
        // The callee was starting at the time.
        ("", |s| _ = s.release(15, json!({"app": {"image": "api:2"}})).log("web", 20, TIMEOUT)),
        ("Deployment api: Scaled to zero. … back to 3 replicas. Affects web.", |s| _ = zero(s).event("Deployment/api", 60, "ScalingReplicaSet", "Scaled down replica set api-1 from 3 to 0")),
        ("Deployment api: Scaled to zero. … back to 2 replicas.", |s| _ = zero(s).changed("Deployment/api", 60, ChangeKind::Scale { from: 2 }).about("web")),
        ("Deployment api: Scaled to zero. … No fix.", |s| _ = zero(s).log("web", 20, "api:8080: connection refused")),
        ("StatefulSet cache: Scaled to zero? … nothing that calls it … back to 2 replicas.", |s| {
            s.put("StatefulSet/cache", json!({"spec": {"replicas": 0}})).rest.scope = Scope::Workload(ObjectRef::new("StatefulSet", "shop", "cache"));
            for pod in ["cache-1", "cache-0"] {
                s.event("StatefulSet/cache", 60, "SuccessfulDelete", &format!("delete Pod {pod} in StatefulSet cache successful"));
            }
        }),
        ("", |s| _ = zero(s)),
        ("", |s| _ = zero(s).changed("Deployment/api", 60, ChangeKind::Scale { from: 2 }).remove("Deployment/web").remove("ReplicaSet/web-1").remove("Pod/web-1-a")),
        ("", |s| {
            let spec = json!({"scaleTargetRef": {"kind": "Deployment", "name": "api"}, "maxReplicas": 5});
            zero(s).changed("Deployment/api", 60, ChangeKind::Scale { from: 2 }).put("HorizontalPodAutoscaler/keda-hpa-api", json!({"spec": spec}));
        }),
    ]);
}

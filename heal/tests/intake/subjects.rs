//! Tests the subject of each alert of kube-prometheus, with the labels that its scrapes give.

use super::{context, only};
use heal::intake::alertmanager;
use model::incident::Group;
use serde_json::json;
use std::collections::BTreeMap;

// The labels of scrape targets in the chart kube-prometheus-stack.
const STATE: &str = "job=kube-state-metrics namespace=monitoring pod=kps-kube-state-metrics-7d9f8b6c5d-x2k4p \
    service=kps-kube-state-metrics container=kube-state-metrics endpoint=http instance=10.1.0.5:8080";
const HOST: &str = "job=node-exporter namespace=monitoring pod=kps-prometheus-node-exporter-k4z8w \
    service=kps-prometheus-node-exporter container=node-exporter endpoint=http-metrics instance=10.0.0.2:9100";
const KUBELET: &str = "job=kubelet namespace=kube-system service=kps-kubelet endpoint=https-metrics \
    instance=10.0.0.2:10250 node=worker-2";
const API: &str = "job=apiserver namespace=default service=kubernetes endpoint=https instance=10.0.9.1:443";
const PROMETHEUS: &str = "job=prometheus-k8s namespace=monitoring pod=prometheus-k8s-0 service=prometheus-k8s \
    container=prometheus endpoint=web instance=10.1.0.6:9090";
const ALERTMANAGER: &str = "job=alertmanager-main namespace=monitoring pod=alertmanager-main-0 \
    service=alertmanager-main container=alertmanager endpoint=web instance=10.1.0.7:9093";
const OPERATOR: &str = "job=prometheus-operator namespace=monitoring pod=operator-5c6d7f8b9-q2w4x \
    service=operator container=operator endpoint=https instance=10.1.0.8:8443";
const CONTROL: &str = "job=control namespace=kube-system pod=control-master-1 service=control endpoint=https \
    instance=10.0.9.1:10259";

/// Names of alerts, the labels of their target and of their series, the labels that the rule's
/// expression keeps (`*` for all, `-name` for all others), and the subject.
#[rustfmt::skip]
const ALERTS: &[(&str, &str, &str, &str, &str)] = &[
    ("KubePodCrashLooping KubeContainerWaiting", STATE, "namespace=shop pod=cart-0 container=app uid=1", "*", "shop pod cart-0"),
    ("KubePodNotReady", STATE, "namespace=shop pod=cart-0", "namespace pod job", "shop pod cart-0"),
    ("CPUThrottlingHigh", KUBELET, "namespace=shop pod=cart-0 container=app", "-endpoint -job -node", "shop pod cart-0"),
    ("KubeDeploymentGenerationMismatch KubeDeploymentReplicasMismatch KubeDeploymentRolloutStuck",
        STATE, "namespace=shop deployment=cart", "*", "shop Deployment cart"),
    ("KubeStatefulSetReplicasMismatch KubeStatefulSetGenerationMismatch",
        STATE, "namespace=shop statefulset=db", "*", "shop StatefulSet db"),
    ("KubeStatefulSetUpdateNotRolledOut", STATE, "namespace=shop statefulset=db", "namespace statefulset job", "shop StatefulSet db"),
    ("KubeDaemonSetRolloutStuck KubeDaemonSetNotScheduled KubeDaemonSetMisScheduled",
        STATE, "namespace=shop daemonset=agent", "*", "shop DaemonSet agent"),
    ("KubeJobFailed", STATE, "namespace=shop job_name=backup", "*", "shop Job backup"),
    ("KubeJobNotCompleted", STATE, "namespace=shop job_name=backup", "namespace job_name", "shop Job backup"),
    ("KubeHpaReplicasMismatch KubeHpaMaxedOut",
        STATE, "namespace=shop horizontalpodautoscaler=web", "*", "shop HorizontalPodAutoscaler web"),
    ("KubePdbNotEnoughHealthyPods", STATE, "namespace=shop poddisruptionbudget=web", "*", "shop PodDisruptionBudget web"),
    ("KubeQuotaAlmostFull KubeQuotaFullyUsed KubeQuotaExceeded",
        STATE, "namespace=shop resourcequota=team resource=pods", "-instance -job", "shop ResourceQuota team"),
    ("KubePersistentVolumeFillingUp KubePersistentVolumeInodesFillingUp",
        KUBELET, "namespace=shop persistentvolumeclaim=data", "*", "shop PersistentVolumeClaim data node worker-2"),
    ("KubePersistentVolumeErrors", STATE, "persistentvolume=pv-1 phase=Failed", "*", "PersistentVolume pv-1"),
    ("KubeNodeNotReady KubeNodePressure KubeNodeUnreachable", STATE, "node=worker-2 condition=Ready", "*", "node worker-2"),
    ("KubeNodeReadinessFlapping", STATE, "node=worker-2", "node", "node worker-2"),
    ("KubeletTooManyPods KubeNodeEviction KubeletPlegDurationHigh KubeletPodStartUpLatencyHigh",
        KUBELET, "", "instance node", "node worker-2"),
    ("KubeletClientCertificateExpiration KubeletServerCertificateExpiration KubeletInstanceUnreachable
      KubeletClientCertificateRenewalErrors KubeletServerCertificateRenewalErrors", KUBELET, "", "*", "node worker-2"),
    ("NodeFilesystemSpaceFillingUp NodeFilesystemAlmostOutOfSpace NodeFilesystemFilesFillingUp NodeFilesystemAlmostOutOfFiles
      NodeNetworkInterfaceFlapping NodeNetworkReceiveErrs NodeNetworkTransmitErrs NodeRAIDDegraded NodeRAIDDiskFailure
      NodeDiskIOSaturation NodeHighNumberConntrackEntriesUsed NodeTextFileCollectorScrapeError NodeClockSkewDetected
      NodeClockNotSynchronising NodeFileDescriptorLimit NodeCPUHighUsage NodeSystemSaturation NodeMemoryMajorPagesFaults
      NodeMemoryHighUtilization NodeBondingDegraded", HOST, "", "*", "instance 10.0.0.2:9100"),
    ("NodeSystemdServiceFailed NodeSystemdServiceCrashlooping", HOST, "name=sshd.service", "*", "instance 10.0.0.2:9100"),
    ("TargetDown", HOST, "", "job namespace service", "monitoring Service kps-prometheus-node-exporter"),
    ("KubeClientErrors", API, "", "instance job namespace", "default instance 10.0.9.1:443"),
    ("KubeClientCertificateExpiration", API, "", "-namespace -service -endpoint", "instance 10.0.9.1:443"),
    ("KubeAggregatedAPIErrors", API, "name=v1.example.org reason=x", "instance name reason", "name v1.example.org"),
    ("KubeAggregatedAPIDown", API, "name=v1.example.org", "name namespace", "default name v1.example.org"),
    ("KubeAPIInstanceUnreachable", API, "", "*", "default Service kubernetes"),
    ("KubeSchedulerInstanceUnreachable KubeControllerManagerInstanceUnreachable",
        CONTROL, "", "*", "kube-system Service control pod control-master-1"),
    ("KubeAPIDown KubeSchedulerDown KubeControllerManagerDown", API, "", "job", ""),
    ("Watchdog KubeStateMetricsListErrors KubeStateMetricsWatchErrors KubeStateMetricsShardingMismatch KubeletDown
      KubeStateMetricsShardsMissing KubeCPUOvercommit KubeMemoryOvercommit KubeCPUQuotaOvercommit KubeMemoryQuotaOvercommit
      KubeVersionMismatch KubeAPIErrorBudgetBurn KubeAPITerminatedRequests", STATE, "", "", ""),
    ("InfoInhibitor", STATE, "namespace=shop", "namespace", "shop"),
    ("GrafanaRequestsFailing", "job=grafana namespace=monitoring", "handler=/", "*", "monitoring"),
    ("AlertmanagerFailedReload AlertmanagerMembersInconsistent AlertmanagerFailedToSendAlerts AlertmanagerClusterFailedPeers",
        ALERTMANAGER, "", "*", "monitoring Service alertmanager-main pod alertmanager-main-0"),
    ("AlertmanagerClusterFailedToSendAlerts AlertmanagerConfigInconsistent AlertmanagerClusterDown
      AlertmanagerClusterCrashlooping", ALERTMANAGER, "", "namespace service", "monitoring Service alertmanager-main"),
    ("PrometheusBadConfig PrometheusSDRefreshFailure PrometheusKubernetesListWatchFailures PrometheusRuleFailures
      PrometheusNotificationQueueRunningFull PrometheusErrorSendingAlertsToSomeAlertmanagers PrometheusHighQueryLoad
      PrometheusNotConnectedToAlertmanagers PrometheusTSDBReloadsFailing PrometheusTSDBCompactionsFailing
      PrometheusNotIngestingSamples PrometheusDuplicateTimestamps PrometheusOutOfOrderTimestamps PrometheusTargetLimitHit
      PrometheusRemoteStorageFailures PrometheusRemoteWriteBehind PrometheusRemoteWriteDesiredShards PrometheusLabelLimitHit
      PrometheusMissingRuleEvaluations PrometheusScrapeBodySizeLimitHit PrometheusScrapeSampleLimitHit
      PrometheusTargetSyncFailure PrometheusErrorSendingAlertsToAnyAlertmanager ConfigReloaderSidecarErrors",
        PROMETHEUS, "", "*", "monitoring Service prometheus-k8s pod prometheus-k8s-0"),
    ("PrometheusOperatorSyncFailed PrometheusOperatorNodeLookupErrors PrometheusOperatorRejectedResources",
        OPERATOR, "", "*", "monitoring Service operator pod operator-5c6d7f8b9-q2w4x"),
    ("PrometheusOperatorListErrors PrometheusOperatorWatchErrors PrometheusOperatorReconcileErrors
      PrometheusOperatorStatusUpdateErrors PrometheusOperatorNotReady",
        OPERATOR, "controller=prometheus", "controller namespace", "monitoring"),
];

/// Parses `name=value name=value`. Later values win, as with `honor_labels`.
fn labels(text: &str) -> BTreeMap<&str, &str> {
    text.split_whitespace().map(|pair| pair.split_once('=').unwrap()).collect()
}

fn event<'a>(name: &'a str, mut labels: BTreeMap<&'a str, &'a str>) -> model::event::Event {
    labels.insert("alertname", name);
    let alert = json!({"status": "firing", "labels": labels, "startsAt": "2026-02-03T04:00:00Z"});
    let body = json!({"version": "4", "alerts": [alert]}).to_string();
    only(alertmanager::read(body.as_bytes(), context()).unwrap().events)
}

fn subject(name: &str, labels: BTreeMap<&str, &str>) -> String {
    event(name, labels).subject.to_string().trim_start_matches("prod-eu:").trim().into()
}

#[test]
fn each_alert_of_kube_prometheus_is_about_its_object() {
    for (names, target, series, kept, expected) in ALERTS {
        let (all, kept) = (format!("{target} {series}"), kept.split(' ').collect::<Vec<_>>());
        let mut labels = labels(&all);
        labels.retain(|name, _| match kept[0].starts_with(['*', '-']) {
            true => !kept.contains(&format!("-{name}").as_str()),
            false => kept.contains(name),
        });
        for name in names.split_whitespace() {
            assert_eq!(subject(name, labels.clone()), *expected, "{name}: {labels:?}");
        }
    }
}

#[test]
fn the_table_has_all_alerts_of_kube_prometheus() {
    let Ok(files) =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/schemas/prometheus"))
    else {
        return println!("skipped: the rules of kube-prometheus are not next to the project");
    };
    let texts: Vec<String> =
        files.map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    let lines = texts.iter().flat_map(|text| text.lines());
    let real: Vec<&str> = lines.filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let known: Vec<&str> = ALERTS.iter().flat_map(|row| row.0.split_whitespace()).collect();
    assert!(real.len() > 100, "{} rules", real.len());
    assert_eq!(real.into_iter().filter(|name| !known.contains(name)).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn other_ways_to_scrape_give_the_same_objects() {
    let ingress = "job=nginx namespace=ingress pod=nginx-5c6d7f8b9-q2w4x service=nginx endpoint=metrics";
    let blackbox = "job=blackbox namespace=monitoring pod=blackbox-5c6d7f8b9-q2w4x service=blackbox";
    let argo = "job=argocd-metrics namespace=argocd pod=argocd-controller-0 endpoint=metrics";
    for (target, series, expected) in [
        (argo, "name=cart exported_namespace=argocd", "argocd name cart"),
        (argo, "", "argocd pod argocd-controller-0"),
        // kube-prometheus puts the name of the node into `instance`.
        (HOST, "instance=worker-2", "node worker-2"),
        (HOST, "node=worker-2", "node worker-2"),
        ("job=integrations/node_exporter", "instance=worker-2:9100", "node worker-2"),
        // Prometheus' own chart adds the exporter's node to each series.
        (
            "service=prom-kube-state-metrics node=worker-9",
            "namespace=shop deployment=cart",
            "shop Deployment cart",
        ),
        ("service=cart node=worker-9", "namespace=shop", "shop Service cart node worker-9"),
        // An exporter can be the object too.
        (
            STATE,
            "pod=kps-prometheus-node-exporter-k4z8w uid=1",
            "monitoring pod kps-prometheus-node-exporter-k4z8w",
        ),
        (STATE, "pod=kps-kube-state-metrics-1 uid=1", "monitoring pod kps-kube-state-metrics-1"),
        (STATE, "namespace=shop phase=Terminating", "shop"),
        (ingress, "exported_namespace=shop exported_service=cart ingress=shop", "shop Service cart"),
        (ingress, "exported_namespace=shop name=shop-tls", "shop name shop-tls"),
        (blackbox, "instance=https://shop.example", "monitoring instance https://shop.example"),
        ("", "namespace=shop pod=cart-0 statefulset=cart", "shop StatefulSet cart pod cart-0"),
    ] {
        assert_eq!(subject("Any", labels(&format!("{target} {series}"))), expected, "{target} {series}");
    }
}

#[test]
fn the_claims_of_two_teams_on_one_node_have_their_own_incidents() {
    let group = |namespace: &str| {
        let all = format!("{KUBELET} namespace={namespace} persistentvolumeclaim=data");
        Group::of(&event("KubePersistentVolumeFillingUp", labels(&all)))
    };
    assert_eq!(group("shop").to_string(), "prod-eu: shop/PersistentVolumeClaim data");
    assert_eq!(group("payroll").namespace(), Some("payroll"));
}

#[test]
fn other_spellings_of_labels_name_the_same_objects() {
    let by_pod = "job=kubernetes-pods instance=10.1.0.9:8080";
    let state = "kubernetes_namespace=monitoring kubernetes_pod_name=prom-kube-state-metrics-1";
    for (text, expected) in [
        (format!("{by_pod} kubernetes_namespace=shop kubernetes_pod_name=cart-0"), "shop pod cart-0"),
        (format!("{by_pod} kubernetes_namespace=shop kubernetes_name=cart"), "shop Service cart"),
        ("namespace_name=shop pod_name=cart-0".into(), "shop pod cart-0"),
        ("k8s_namespace=shop k8s_pod=cart-0 k8s_node_name=n1".into(), "shop pod cart-0 node n1"),
        ("k8s.namespace.name=shop k8s.deployment.name=cart".into(), "shop Deployment cart"),
        ("k8s_namespace_name=shop k8s_statefulset_name=db".into(), "shop StatefulSet db"),
        ("kube_namespace=shop kube_daemon_set=agent".into(), "shop DaemonSet agent"),
        ("namespace=shop k8s_job_name=import job=batch".into(), "shop Job import"),
        ("namespace=shop exported_job=import".into(), "shop"),
        ("namespace=shop owner_kind=StatefulSet owner_name=db".into(), "shop StatefulSet db"),
        ("namespace=shop workload=cart".into(), "shop Service cart"),
        (
            "container_label_io_kubernetes_pod_namespace=shop container_label_io_kubernetes_pod_name=cart-0"
                .into(),
            "shop pod cart-0",
        ),
        // The labels of the series win over those of the scrape.
        (format!("{by_pod} {state} namespace=shop pod=cart-0"), "shop pod cart-0"),
        (format!("{by_pod} {state} node=n1"), "node n1"),
        (
            format!("{by_pod} kubernetes_namespace=ci kubernetes_pod_name=bot-0 namespace=shop name=x"),
            "shop name x",
        ),
    ] {
        assert_eq!(subject("Any", labels(&text)), expected, "{text}");
    }
    for name in ["container", "container_name", "k8s_container_name", "exported_container"] {
        assert_eq!(event("Any", [(name, "app")].into()).text("labels", Some("container")), "app", "{name}");
    }
}

#[test]
fn an_exporter_in_a_pod_of_its_own_is_not_the_object_of_what_it_reports() {
    let scrape = |job: &str, pod: &str| {
        format!("job={job} service={job} namespace=data pod={pod} endpoint=http instance=10.1.0.9:9308")
    };
    let kafka = scrape("kafka-exporter", "kafka-exporter-5c6d7f8b9-q2w4x");
    for (alert, text, expected) in [
        ("ConsumerLag", format!("{kafka} topic=orders"), "data target kafka-exporter"),
        ("RedisDown", scrape("redis", "prom-redis-exporter-5c6d7f8b9-q2w4x"), "data target redis"),
        ("BackupOld", scrape("pushgateway", "pushgateway-0"), "data target pushgateway"),
        ("Down", format!("{kafka} instance=db.example:5432"), "data instance db.example:5432"),
        ("Down", format!("{kafka} server=db.example:5432"), "data server db.example:5432"),
        ("GpuHot", format!("{kafka} exported_namespace=ml exported_pod=train-0"), "ml pod train-0"),
        ("SqsQueueTooLong", scrape("yace", "yace-0") + " queue_name=mail", "data target yace"),
        ("SqsQueueTooLong", scrape("aws", "aws-0") + " dimension_QueueName=mail", "data target aws"),
        ("SlowQueries", scrape("pg", "pg-exporter-0") + " datname=shop", "data target pg"),
        // Neither a name nor a label alone takes the workload from an application.
        (
            "HighErrorRate",
            scrape("invoices", "invoice-exporter-0"),
            "data Service invoices pod invoice-exporter-0",
        ),
        ("ConsumerLag", scrape("mail", "mail-0") + " topic=orders", "data Service mail pod mail-0"),
        // A sidecar shares the pod of the program on which it reports.
        ("RedisDown", scrape("redis-exporter", "redis-0"), "data Service redis-exporter pod redis-0"),
        // These alerts are about the exporter itself.
        (
            "KafkaExporterDown",
            kafka.clone(),
            "data Service kafka-exporter pod kafka-exporter-5c6d7f8b9-q2w4x",
        ),
        (
            "KubePodNotReady",
            "job=kube-state-metrics namespace=data pod=my-exporter-0".into(),
            "data pod my-exporter-0",
        ),
        (
            "CPUThrottlingHigh",
            format!("{KUBELET} namespace=data pod=my-exporter-0"),
            "data pod my-exporter-0 node worker-2",
        ),
    ] {
        assert_eq!(subject(alert, labels(&text)), expected, "{text}");
    }
}

#[test]
fn all_runs_of_a_cron_job_have_one_incident() {
    for (job, expected) in [
        ("backup-29984720", "CronJob backup"),
        ("backup-29986160", "CronJob backup"),
        ("migrate-20270131", "Job migrate-20270131"),
        ("backup-once", "Job backup-once"),
    ] {
        let event = event("KubeJobFailed", labels(&format!("{STATE} namespace=shop job_name={job}")));
        assert_eq!(Group::of(&event).place(), format!("shop/{expected}"));
        assert_eq!(event.text("workload", None), job, "a rule acts on the run");
    }
}

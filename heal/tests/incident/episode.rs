//! Tests which alerts form one incident, and its title.

use super::*;

const DAY: i64 = 24 * 3600;

#[test]
fn an_alert_joins_only_the_incident_of_its_own_episode() {
    for (first, (name, severity, since), joins) in [
        ("CertificateExpiresSoon", ("KubePodCrashLooping", 3, 3 * DAY), false),
        ("CertificateExpiresSoon", ("Down", 5, 600), false),
        ("CertificateExpiresSoon", ("Throttled", 3, 600), true),
        ("CertificateExpiresSoon", ("Throttled", 3, DAY), false),
        ("CertificateExpiresSoon", ("CertificateExpiresSoon", 3, DAY), true),
        ("TargetDown", ("KubePodCrashLooping", 3, 30), true),
        ("CrashLoopBackOff", ("TargetDown", 3, 600), true),
        ("CrashLoopBackOff", ("CertificateExpiresSoon", 3, -DAY), false),
        ("ErrorBudgetBurn", ("ErrorBudgetBurn", 5, DAY), false),
    ] {
        let (incident, _) = open(&severe(firing(first, "api", 0), 3), 0);
        let (alert, _) = Alert::first(&severe(firing(name, "api", since), severity), at(since.max(0)));
        assert_eq!(Incident::for_alert(&[&incident], &alert).is_some(), joins, "{first}, then {name}");
    }
}

#[test]
fn a_title_says_what_is_wrong_in_a_few_words() {
    let all = "CrashLoopBackOff KubeDeploymentReplicasMismatch KubePodCrashLooping KubePodNotReady OOMKilled TargetDown";
    for (names, title) in [
        (all, "shop/api is killed for lack of memory"),
        ("KubePodNotReady KubePodCrashLooping", "shop/api keeps crashing"),
        ("KubeHpaMaxedOut", "shop/api runs at its maximum of replicas"),
        ("BackupErrors", "BackupErrors at shop/Deployment api"),
        ("BackupErrors KubeHpaMaxedOut Late", "BackupErrors and 2 more alerts at shop/Deployment api"),
    ] {
        let names = names.split(' ').map(String::from).collect();
        assert_eq!(Incident { names, ..open(&firing("A", "api", 0), 0).0 }.title(), title);
    }
}

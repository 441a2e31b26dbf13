//! Tests the rules that come with Petrel, and the values that steps take from alerts.

use super::{alert, load};
use diagnosis::{ChangeKind, CpuBurner, Fault, NodeTrouble, ObjectRef};
use heal::rules::{Pack, RuleFacts, RuleFile, RuleHistory, RuleVerdict, Rules, Symptom, fill_query};
use language::StepCatalogue;
use model::event::Event;
use model::examples::NOW;
use model::examples::cause;
use model::incident::Cause;

const WEB: &[(&str, &str)] = &[("namespace", "shop"), ("deployment", "web")];

fn with_pack(own: &str, pack: &Pack) -> Rules {
    load(own).with_pack(pack).unwrap()
}

/// Returns the first rule that matches, with its first step.
fn first(rules: &Rules, event: &Event, cause: Option<&Cause>) -> Option<String> {
    let symptom = Symptom { event, cause };
    let rule = *rules.for_symptom(symptom).first()?;
    let step =
        rule.propose(symptom, None).map_or_else(|why| why.to_string(), |steps| steps.then[0].to_string());
    Some(format!("{}: {step}", rule.title))
}

#[test]
fn the_pack_has_the_listed_rules_and_a_copy_of_it_is_valid() {
    let titles = |rules: &Rules| Vec::from_iter(rules.all().iter().map(|rule| rule.title.clone()));
    assert_eq!(titles(&with_pack("", &Pack::all())), model::pack::RULES);
    let text = Pack::all().text();
    assert_eq!(text, include_str!("../../pack/standard.heal"));
    let copied = with_pack(&text, &Pack::all());
    assert_eq!(copied.warnings, []);
    assert!(copied.all().iter().all(|rule| !rule.is_shipped()), "each copy replaces its original");
}

#[test]
fn each_standard_problem_gets_its_rule_and_others_get_none() {
    let rules = with_pack("", &Pack::all());
    let object = |kind, name| ObjectRef::new(kind, "shop", name);
    let own = |fault| cause(object("Deployment", "web"), fault, None);
    let crash = || Fault::Crash { container: "app".into(), exit_code: Some(1) };
    let new = ChangeKind::Release { revision: 2, image: None };
    let release = cause(object("Deployment", "web"), crash(), Some(new));
    let changed = cause(object("ConfigMap", "settings"), crash(), Some(ChangeKind::Edit));
    let selector = Fault::ServiceSelector { selector: "app=wbe".into(), labels: None };
    let unwired = cause(object("Service", "web"), selector, Some(ChangeKind::Edit));
    let off = |namespace| {
        cause(
            ObjectRef::new("Deployment", namespace, "db"),
            Fault::ZeroReplicas,
            Some(ChangeKind::Scale { from: 3 }),
        )
    };
    let (off, off_elsewhere) = (off("shop"), off("bank"));
    let quota = Fault::Quota { quota: "team".into(), resource: "pods".into(), refused: "Pod".into() };
    let lowered = cause(object("ResourceQuota", "team"), quota, Some(ChangeKind::Edit));
    let memory = own(Fault::MemoryLimit { container: "app".into(), limit: Some("1Gi".into()) });
    let cpu = own(Fault::CpuLimit { container: "app".into(), limit: "1".into(), burner: CpuBurner::Unknown });
    let node = cause(ObjectRef::node("n1"), Fault::Node { trouble: NodeTrouble::NotReady }, None);
    let (room, load) = (own(Fault::NoRoom { pods: 2, resource: None }), own(Fault::Load { times: 3.0 }));
    let info = [WEB, &[("severity", "info")][..]].concat();
    let job: &[(&str, &str)] = &[("namespace", "shop"), ("job_name", "backup")];
    let claim: &[(&str, &str)] = &[("namespace", "shop"), ("persistentvolumeclaim", "data")];
    let on_node: &[(&str, &str)] = &[("node", "n1")];
    for (name, labels, cause, expected) in [
        ("KubePodCrashLooping", WEB, Some(&release), "rollback: rollback prod-eu: shop/Deployment web"),
        ("OurOwnErrors", WEB, Some(&release), "rollback: rollback"),
        (
            "KubePodNotReady",
            WEB,
            Some(&changed),
            "restore-configuration: restore_previous prod-eu: shop/ConfigMap settings",
        ),
        ("NoEndpoints", WEB, Some(&unwired), "restore-object: restore_previous prod-eu: shop/Service web"),
        ("OurOwnErrors", WEB, Some(&off), "restore-replicas: scale prod-eu: shop/Deployment db"),
        ("OurOwnErrors", WEB, Some(&off_elsewhere), ""),
        ("KubeDeploymentReplicasMismatch", WEB, Some(&lowered), ""),
        ("KubePodCrashLooping", WEB, Some(&memory), "more-memory: raise_limit"),
        ("SlowAnswers", WEB, Some(&cpu), "more-cpu: raise_limit"),
        ("KubeHpaMaxedOut", WEB, Some(&load), "more-replicas: raise_maximum"),
        ("KubePodNotReady", WEB, Some(&room), "more-nodes: add_nodes"),
        ("KubeJobFailed", job, None, "retry-job: retry_job prod-eu: shop/Job backup"),
        (
            "KubePersistentVolumeFillingUp",
            claim,
            None,
            "expand-volume: expand_volumes prod-eu: shop/PersistentVolumeClaim data",
        ),
        ("KubeNodeNotReady", on_node, Some(&node), "drain-node: drain"),
        ("KubePodCrashLooping", WEB, None, ""),
        ("KubePodNotReady", WEB, Some(&node), ""),
        ("Chatty", info.as_slice(), Some(&release), ""),
        ("KubeJobFailed", job, Some(&memory), ""),
        ("NodeClockSkewDetected", on_node, None, ""),
    ] {
        match first(&rules, &alert(name, labels), cause) {
            Some(found) => {
                assert!(
                    !expected.is_empty() && found.starts_with(&format!("petrel/{expected}")),
                    "{name}: {found}"
                )
            }
            None => assert_eq!(expected, "", "{name}"),
        }
    }
}

#[test]
fn a_shipped_rule_proposes_nothing_if_its_condition_is_unknown() {
    let event = alert("CPUThrottlingHigh", &[WEB, &[("pod", "web-1"), ("container", "app")][..]].concat());
    let matches = |rules: Rules, title: &str| {
        let facts = RuleFacts { answers: &[], past: &RuleHistory::default(), replicas: None, now: NOW };
        rules.by_title(title).unwrap().judge(&event, facts).verdict != RuleVerdict::NoMatch
    };
    assert!(matches(load(&Pack::all().text()), "cpu-at-limit"), "a copy asks people");
    assert!(!matches(with_pack("", &Pack::all()), "petrel/cpu-at-limit"));
}

#[test]
fn own_rules_come_first_and_shipped_ones_can_be_switched_off() {
    let event = alert("KubeJobFailed", &[("namespace", "shop"), ("job_name", "backup")]);
    let own = "rule \"mine\" { on any then [ notify(\"#ops\") ] }";
    assert!(first(&with_pack(own, &Pack::all()), &event, None).unwrap().starts_with("mine:"));
    for name in ["retry-job", "petrel/retry-job"] {
        assert_eq!(first(&with_pack("", &Pack::except(&[name.into()]).unwrap()), &event, None), None);
    }
    assert!(Pack::except(&["retry-jobs".into()]).unwrap_err().contains("did you mean petrel/retry-job?"));
}

#[test]
fn a_label_is_one_word_in_a_step_and_in_a_query() {
    let rules = load("on alert \"A\" { then [ run_job(labels.task) ] }");
    for (value, is_word) in
        [("clean-up", true), ("cj/other", false), ("a,b", false), ("-f", false), ("x'}", false), ("", false)]
    {
        let event = alert("A", &[("namespace", "shop"), ("task", value), ("container", value)]);
        let step = first(&rules, &event, None).unwrap();
        assert_eq!(step.contains("not a plain name"), !is_word, "{step}");
        let query = fill_query("up{$labels namespace='$namespace', c='$container'}", &event).ok();
        assert_eq!(query, is_word.then(|| format!("up{{$labels namespace='shop', c='{value}'}}")));
    }
}

#[test]
fn mistakes_in_the_new_values_are_reported() {
    for (name, on, step, expected) in [
        ("a", "any where cause == \"relase\"", "restart(workload)", "did you mean `release`?"),
        ("a", "any", "expand_volumes(claim)", "needs either `size` or `by`"),
        ("a", "any", "expand_volumes(claim, size: \"1Gi\", by: 5%)", "needs either `size` or `by`"),
        ("a", "any", "raise_maximum(workload, by: 25)", "must be a percentage"),
        ("a", "any", "raise_maximum(workload, by: 0%)", "must be a percentage"),
        ("a", "any", "restart(claim)", "must be `workload`"),
        ("a", "any", "restart(cause.pod)", "a step cannot use this value"),
        ("petrel/a", "any", "restart(workload)", "only shipped rules"),
    ] {
        let source = format!("rule \"{name}\" {{ on {on}\n then [ {step} ] }}");
        let refused = Rules::load(&[RuleFile { name: "a.heal".into(), source }], &StepCatalogue::standard());
        let reports = refused.unwrap_err().reports.join("\n");
        assert!(reports.contains(expected), "{reports}");
    }
}

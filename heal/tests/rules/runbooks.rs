use heal::rules::{RuleFile, Rules, RulesHandle};
use language::StepCatalogue;
use std::fs;

const GROW: &str = r#"runbook "web-grow" {
  about "Add replicas"
  target web: "Deployment"
  then [
    set(web.spec.replicas: 5),
    wait 5m until now(web).status.readyReplicas == 5
  ]
}
"#;

#[test]
fn a_runbook_in_the_folder_is_an_action_until_its_file_changes() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("shop.heal");
    let catalogue = capacity::catalogue();
    let rules = RulesHandle::new(Some(folder.path().into()), &catalogue);
    let about = || catalogue.action("web-grow").map(|action| action.definition().about);
    fs::write(&file, GROW).unwrap();
    assert!(rules.reload().unwrap());
    assert_eq!(about(), Some("Add replicas"));
    assert!(catalogue.action("kafka-scale-out").is_some(), "built-in runbooks are always there");
    assert!(capacity::catalogue().action("web-grow").is_none(), "other catalogues stay as they are");
    fs::write(&file, GROW.replace("Add replicas", "Grow")).unwrap();
    assert!(rules.reload().unwrap());
    assert_eq!(about(), Some("Grow"));
    fs::write(&file, GROW.replace("web.spec", "app.spec")).unwrap();
    assert!(rules.reload().is_err());
    assert_eq!(about(), Some("Grow"), "a file with an error changes nothing");
    assert!(rules.reload_error().is_some_and(|errors| errors.contains("shop.heal")));
    fs::remove_file(&file).unwrap();
    assert!(rules.reload().unwrap());
    assert_eq!(rules.reload_error(), None);
    assert_eq!(about(), None);
}

#[test]
fn a_user_can_replace_a_built_in_runbook() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a.heal"), GROW.replace("web-grow", "kafka-scale-out")).unwrap();
    let catalogue = capacity::catalogue();
    RulesHandle::new(Some(folder.path().into()), &catalogue).reload().unwrap();
    let found: Vec<_> =
        catalogue.actions().into_iter().filter(|action| action.name() == "kafka-scale-out").collect();
    assert_eq!((found.len(), found[0].definition().about), (1, "Add replicas"));
}

#[test]
fn rules_can_call_runbooks_of_other_files_and_names_are_unique() {
    let file = |name: &str, source: &str| RuleFile { name: name.into(), source: source.into() };
    let rule =
        "on alert \"Slow\" {\n  then [ web_grow(workload) ]\n  verify within 5m { alert resolved }\n}\n";
    let files = [file("a.heal", rule), file("b.heal", GROW)];
    let rules = Rules::load(&files, &StepCatalogue::standard()).unwrap();
    assert_eq!((rules.all().len(), rules.runbooks.len()), (1, 1));
    assert!(Rules::load(&files[..1], &StepCatalogue::standard()).is_err());
    let twice = [file("b.heal", GROW), file("c.heal", GROW)];
    let refused = Rules::load(&twice, &StepCatalogue::standard()).unwrap_err();
    assert!(refused.reports[0].contains("there is already a runbook \"web-grow\" in b.heal"), "{refused:?}");
}

#[test]
fn the_rights_of_a_runbook_follow_from_the_kinds_in_its_file() {
    let source = r#"runbook "topic-grow" {
  about "Grow a topic"
  target topic: "KafkaTopic.kafka.strimzi.io"
  let web: object("Deployment", "web")
  then [
    set(topic.status.note: web.spec.replicas),
    create("Job.batch", {}) as job,
    wait 5m until now(job) is "Complete",
    for each pod in pods(web) {
      set(pod.spec.containers["app"].resources.limits.cpu: "2"),
      exec(pod, ["true"])
    },
    run_job("cj/report")
  ]
}
"#;
    let file = RuleFile { name: "a.heal".into(), source: source.into() };
    let rules = Rules::load(&[file], &StepCatalogue::standard()).unwrap();
    let rights = rules.runbooks[0].clone().load(capacity::BUILT_IN).rights();
    let rights: Vec<String> = rights.iter().map(ToString::to_string).collect();
    assert_eq!(
        rights,
        [
            "list limitranges",
            "get pods",
            "list pods",
            "patch pods",
            "get pods/exec",
            "create pods/exec",
            "patch pods/resize",
            "list resourcequotas",
            "get deployments.apps",
            "get cronjobs.batch",
            "get jobs.batch",
            "list jobs.batch",
            "create jobs.batch",
            "delete jobs.batch",
            "get kafkatopics.kafka.strimzi.io",
            "patch kafkatopics.kafka.strimzi.io",
            "patch kafkatopics/status.kafka.strimzi.io",
        ]
    );
}

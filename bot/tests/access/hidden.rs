//! Tests that people cannot find out hidden names, from answers, events or refusals (G13).

use super::{CONFIG, MARKER, POLICY, call, sign_in};
use crate::{
    browser::Browser,
    environment::{self, Environment, actor, ops, token},
};
use actions::catalogue::Catalogue;
use actions::policy::{PolicyHandle, Scope};
use app::agent::Agent;
use app::cards::{ButtonToken, Card, Tone, draw};
use app::chat::outbox;
use app::chat::platform::ConsoleRooms;
use app::commands::answer::{IncomingCommand, answer_command};
use app::commands::grammar::OwnCommand;
use app::commands::reply::Reply;
use app::settings::AgentLimits;
use axum::{body::Body, http::Request as HttpRequest};
use bot::serve;
use jiff::{SignedDuration, Timestamp};
use ledger::RequestOrigin;
use model::examples;
use model::{ObjectRef, PatchKind, Plan, Request, RequestId, RoomId, Step};
use serde_json::json;
use slack::interaction::{FORM, INPUT};
use slack::signature::{SIGNATURE, TIMESTAMP, sign};
use std::sync::Arc;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_in_which_a_person_may_read_nothing_looks_as_if_it_did_not_exist() {
    let env = Environment::under(POLICY, "access_hidden", CONFIG).await;
    env.app.healer.rules.reload().unwrap();
    let eve = sign_in(&env, "eve").await;
    let agent = Agent {
        app: env.app.clone(),
        actor: "agent:console:eve".parse().unwrap(),
        name: "agent".into(),
        budget: AgentLimits::default(),
        only_request: None,
    };
    let own = OwnCommand::ALL.iter().map(|own| own.command());
    let commands = own.chain(capacity::BUILT_IN.queries().map(|query| query.command()));
    let examples = commands.filter_map(|command| {
        let help = command.get_after_help()?.to_string();
        Some(help.strip_prefix("Example: ")?.to_string())
    });
    let actions =
        env.app.catalogue.actions().into_iter().map(|action| action.definition().example.to_string());
    let examples: Vec<String> =
        examples.chain(actions).filter(|example| example.contains("prod-eu")).collect();
    assert!(examples.len() > 40, "{examples:?}");
    let of_workload = "namespace=shop&target=deploy/cart&metric=cpu";
    let pages = [
        "/clusters/prod-eu".to_string(),
        "/clusters/prod-eu/shop".into(),
        "/clusters/prod-eu/shop/deployment/cart".into(),
        "/inspections/prod-eu".into(),
        format!("/charts/usage.svg?cluster=prod-eu&{of_workload}&range=6h"),
        format!("/charts/forecast.svg?cluster=prod-eu&{of_workload}&range=24h"),
        "/policy".into(),
    ];
    let answers = async |cluster: &str| {
        let mut answers = Vec::new();
        for line in examples.iter().map(|example| example.replace("prod-eu", cluster)) {
            answers.push(call(&eve, "eve", "/api/v1/ask", Some(json!({ "line": line }))).await);
        }
        let forecast = format!("/api/v1/forecast?cluster={cluster}&namespace=shop&workload=deploy/cart");
        answers.push(call(&eve, "eve", &forecast, None).await);
        for page in &pages {
            answers.push(eve.get(&page.replace("prod-eu", cluster)).await);
        }
        let command = format!("restart deploy/cart -n shop -c {cluster}");
        let arguments = json!({ "command": command }).as_object().unwrap().clone();
        let planned = agent.call("plan_change", arguments).await.unwrap().card;
        let texts = answers.into_iter().map(|page| format!("{} {}", page.status, page.text));
        texts.chain([format!("{planned:?}")]).map(|text| text.replace(cluster, "CLUSTER")).collect::<Vec<_>>()
    };
    let (hidden, missing) = (answers("prod-eu").await, answers("prod-xx").await);
    for (hidden, missing) in hidden.iter().zip(&missing) {
        // Ignore the name of the cluster, which examples in help texts contain.
        assert_eq!(*hidden, missing.replace("prod-eu", "CLUSTER"));
    }

    // The age of an outdated inventory does not reveal the cluster either.
    env.is_known().await;
    let now = Timestamp::now() + SignedDuration::from_mins(5);
    let said = async |command: &str, cluster: &str| {
        let (id, actor) = (RequestId::new(), actor("eve"));
        let (key, text) = (id.to_string(), format!("{command} deploy/cart -n shop -c {cluster}"));
        let incoming =
            IncomingCommand { id, actor: &actor, room: None, key: &key, text: &text, now, sent_at: None };
        let reply = answer_command(&env.app, incoming).await.unwrap();
        format!("{reply:?}").replace(cluster, "CLUSTER").replace("prod-eu", "CLUSTER")
    };
    for command in ["drift", "owner", "versions", "timeline"] {
        assert_eq!(said(command, "prod-eu").await, said(command, "prod-xx").await, "{command}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chart_needs_a_target_that_exists_in_the_named_namespace() {
    let env = Environment::under(POLICY, "access_charts", CONFIG).await;
    let ann = sign_in(&env, "ann").await;
    for (subject, exists) in [
        ("namespace=shop&target=deploy/checkout", true),
        ("namespace=shop&target=namespace/shop", true),
        ("namespace=default&target=deploy/checkout", false),
        ("namespace=checkout&target=namespace/checkout", false),
    ] {
        let path = format!("/charts/usage.svg?cluster=prod-eu&{subject}&metric=cpu&range=6h");
        let chart = ann.get(&path).await.text;
        assert_eq!(chart.contains("does not exist"), !exists, "{subject}: {chart}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_of_an_object_are_shown_only_to_people_who_may_read_events() {
    let policy = POLICY.replace("action == \"logs\"", "action == \"events\"");
    let env = Environment::under(&policy, "access_events", CONFIG).await;
    let about = json!({ "kind": "Deployment", "name": "checkout", "namespace": "shop" });
    let metadata = json!({ "name": "a", "namespace": "shop" });
    env.apply(json!({
        "apiVersion": "v1", "kind": "Event", "metadata": metadata, "involvedObject": about, "type": "Warning",
        "reason": "Sick", "message": MARKER, "lastTimestamp": "2999-01-01T00:00:00Z",
    }));
    for (line, is_answered) in [("describe deploy/checkout", true), ("get events", false)] {
        let (all, part) = (env.said("ann", line).await, env.said("lea", line).await);
        assert!(all.contains(MARKER), "{line}: {all}");
        assert!(!part.contains(MARKER) && part.contains("LOG_LEVEL") == is_answered, "{line}: {part}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_of_an_answer_need_the_rights_for_everything_in_it() {
    let rule = r#"{ name = "no payroll", action = "query", decide = "refuse",
        when = '"sre" in actor.groups && target.namespace == "payroll"' }, { name = "one of sre""#;
    let policy = POLICY.replace("action == \"logs\"", "action == \"get\"");
    let policy = policy.replace(r#"{ name = "one of sre""#, rule);
    let env = Environment::under(&policy, "access_answers", CONFIG).await;
    env.is_known().await;
    let is_for = async |person: &str, card: &Card| {
        let who = env.app.gate.who(&actor(person)).await.unwrap().unwrap();
        env.app.may_read(&who, &card.guard, Timestamp::now())
    };
    for (line, stranger) in [
        ("versions deploy/checkout", "lea"),
        ("timeline deploy/checkout", "lea"),
        ("owner deploy/checkout", "lea"),
        ("owner deploy/nothing", "lea"),
        ("drift", "eve"),
        ("find nothing", "eve"),
        ("volumes -n nothing", "eve"),
    ] {
        let card = env.answer("ann", line, &[]).await;
        assert!(is_for("ann", &card).await && !is_for(stranger, &card).await, "{line}: {:?}", card.guard);
    }

    let object = ObjectRef::new("apps/v1", "Deployment", Some("payroll"), "salaries");
    let steps = vec![Step::Patch { object, kind: PatchKind::Merge, body: json!({}) }];
    let plan = Plan { steps, ..examples::plan("checkout") };
    let (ask, shown) = (examples::ask("checkout"), examples::masked_plan(&plan));
    let request =
        Request::new(RequestId::new(), ask, shown, examples::needs(1), "test".into(), Timestamp::now());
    env.app.ledger.requests().submit(&request, &plan, &[], &RequestOrigin::Other).await.unwrap();
    let guard = env.answer("ann", "history deploy/checkout", &["(1)"]).await.guard;
    assert!(guard.needs.iter().any(|access| access.scope == Scope::of(Some("payroll"))), "{guard:?}");
    // Bob may read this request only because he may approve it.
    for line in ["history deploy/checkout", "requests"] {
        let Reply::Private(card) = env.reply("bob", line).await else { panic!("{line} is not private") };
        assert!(card.title.contains("(1)") && is_for("bob", &card).await, "{card:#?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_warns_about_an_incident_only_if_the_requester_may_read_it() {
    let policy = r#"
person = [
    { name = "ann", identities = ["console:ann"], groups = ["sre"] },
    { name = "eve", identities = ["console:eve"], groups = ["guests"] },
]
rule = [
    { name = "no events", action = "query", when = 'action == "events" && "guests" in actor.groups', decide = "refuse" },
    { name = "the rest", action = "*", decide = "allow" },
]
"#;
    let env = Environment::under(policy, "access_rollback", environment::ROOM).await;
    env.is_known().await;
    let release = async |image: &str, revision: u32| {
        let mut checkout = env.object("apps/v1", "Deployment", "checkout");
        checkout["spec"]["template"]["spec"]["containers"][0]["image"] = image.into();
        env.apply(checkout);
        env.answer("ann", "describe deploy/checkout", &[format!("{revision} (current): {image}").as_str()])
            .await;
    };
    release("shop/checkout:broken", 2).await;
    env.incident().await;
    // Kubernetes stores the creation time of a revision in whole seconds.
    env.app.ledger.clock().advance(std::time::Duration::from_secs(1));
    release("shop/checkout:fixed", 3).await;
    for (person, is_warned) in [("ann", true), ("eve", false)] {
        let said = env.said(person, "rollback deploy/checkout --dry-run").await;
        let filter = ledger::RequestFilter { limit: 1, ..Default::default() };
        let request = env.app.ledger.requests().list(&filter).await.unwrap().pop().expect(&said);
        assert_eq!(request.ask.person.0, person, "{said}");
        let notes = request.plan.blast.note_lines();
        assert_eq!(notes.iter().any(|note| note.contains("an incident began")), is_warned, "{notes:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_its_author_sees_a_refused_command() {
    let rule = r#"{ name = "no", action = ["restart", "scale"], decide = "refuse",
        when = 'action == "restart" || plan.pods > 0' },
    "#;
    let policy = POLICY.replace("{ name = \"one", &format!("{rule}{{ name = \"one"));
    let env = Environment::under(&policy, "access_refused", CONFIG).await;
    let ann = sign_in(&env, "ann").await;
    let told = ann.say("restart deploy/checkout").await.text;
    assert!(told.contains("refuses this"), "before planning: {told}");
    ann.say("scale deploy/checkout +1").await;
    env.card("ops", "Refused").await;
    let shown = env.app.ledger.chat().room(&ops(), &actor("bob"), None, 50).await.unwrap();
    assert_eq!(shown, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_page_of_a_room_ends_when_its_reader_leaves_the_groups_of_the_room() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, POLICY).unwrap();
    let policy = |catalogue: &Catalogue| PolicyHandle::load(file.path(), catalogue).unwrap();
    let config = "[[room]]\nid = \"console:war-room\"\ngroups = [\"oncall\"]\n\
        [console]\nperson = [{ person = \"ann\", token_env = \"ann\" }]\n";
    let app = environment::app_under(environment::ledger("access_left").await, config, policy);
    tokio::spawn(outbox::work(app.clone(), Arc::new(ConsoleRooms(app.ledger.clone()))));
    let ann = Browser::sign_in(serve::router(app.clone()), "ann").await;
    let mut live = ann.events("room=war-room").await;
    let say = async |text: &str| {
        let card = draw::json(&Card::titled(Tone::Neutral, text));
        app.ledger.chat().post(text, &RoomId("console:war-room".into()), None, &card).await.unwrap();
    };
    say("first").await;
    live.until("a card", |html| html.contains("first")).await;
    std::fs::write(&file, POLICY.replace("[\"oncall\"]", "[\"leads\"]")).unwrap();
    assert!(app.policy.reload().unwrap());
    say("second").await;
    assert!(!live.rest().await.contains("second"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_policy_page_hides_identities_that_name_a_hidden_cluster() {
    let policy = POLICY.replace("\"console:bob\"", "\"console:bob\", \"kubernetes:prod-eu:bob\"");
    let env = Environment::under(&policy, "access_identities", CONFIG).await;
    for (person, is_shown) in [("ann", true), ("eve", false)] {
        let page = sign_in(&env, person).await.get("/policy").await.text;
        assert!(page.contains("console:bob"), "{page}");
        assert_eq!(page.contains("kubernetes:prod-eu"), is_shown, "{person}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_policy_page_explains_for_others_only_what_its_reader_may_read() {
    let rule = r#"{ name = "no billing", action = "query", decide = "refuse",
        when = '"leads" in actor.groups && target.namespace == "billing"' },"#;
    let policy = POLICY.replace("rule = [", &format!("rule = [\n{rule}"));
    let config = CONFIG.replace("person = [", r#"person = [{ person = "lea", token_env = "lea" },"#);
    let env = Environment::under(&policy, "access_explain", &config).await;
    let restart = "restart deploy/checkout -n shop -c prod-eu";
    for (reader, other, command, expected) in [
        ("lea", "console:ann", restart, "decision: needs 1 approval from sre within"),
        ("lea", "console:eve", restart, "decision: refused<"),
        ("lea", "console:eve", "get pods -n shop -c prod-eu", "eve may not read this.<"),
        ("lea", "console:ann", "restart deploy/checkout -n billing -c prod-eu", "what you may read"),
        ("lea", "kubernetes:secret:bob", restart, "Choose a person"),
        ("eve", "console:ann", restart, "no cluster"),
        ("ann", "console:bob", restart, "by rule"),
    ] {
        let browser = sign_in(&env, reader).await;
        let form = [("csrf", &*browser.csrf().await), ("as", other), ("command", command)];
        let page = browser.post("/policy", &form, "text/html").await.text;
        assert!(page.contains(expected), "{reader} as {other}, {command}: {page}");
        assert_eq!(page.contains("by rule"), reader == "ann", "{page}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_in_slack_checks_the_name_of_a_cluster_only_for_readers_of_the_request() {
    let config = "[slack]\nbot_token_env = \"SLACK_BOT\"\nsigning_secret_env = \"SLACK\"\n\
        [[cluster]]\nname = \"prod-eu\"\nserver = \"http://127.0.0.1:9\"\nlabels = { production = \"true\" }\n";
    let policy = POLICY.replace("\"api:eve\"", "\"slack:T1:UEVE\"");
    let app = environment::app(environment::ledger("access_form").await, config, &policy);
    let request = examples::request("checkout", examples::needs(1));
    app.ledger
        .requests()
        .submit(&request, &examples::plan("checkout"), &[], &RequestOrigin::Other)
        .await
        .unwrap();
    let (subject, digest) = (model::SubjectId::of_request(request.id), request.digest);
    let button =
        ButtonToken { button: "approve".into(), subject, digest, wants_reason: false, wants_typed: true };
    let memo = json!({ "clicked": button.encode(), "room": "slack:T1:C1" }).to_string();
    let slack = Browser::new(serve::router(app));
    for (user, is_told) in [("UANN", true), ("UEVE", false), ("USTRANGER", false)] {
        let values = json!({ INPUT.0: { INPUT.1: { "value": "a-guess" } } });
        let view =
            json!({"id": user, "callback_id": FORM, "private_metadata": memo, "state": {"values": values}});
        let form =
            json!({"type": "view_submission", "team": {"id": "T1"}, "user": {"id": user}, "view": view});
        let encoded: Vec<String> = form.to_string().bytes().map(|byte| format!("%{byte:02X}")).collect();
        let (body, now) = (format!("payload={}", encoded.concat()), Timestamp::now().as_second().to_string());
        let post = HttpRequest::post("/slack/interactions")
            .header("content-type", "application/x-www-form-urlencoded")
            .header(SIGNATURE, sign(token("SLACK").as_bytes(), &now, body.as_bytes()))
            .header(TIMESTAMP, now);
        let page = Browser::page(slack.send(post, Body::from(body)).await).await;
        assert!(page.status.is_success(), "{user}: {}", page.text);
        assert_eq!(page.text.contains("not the cluster's name"), is_told, "{user}: {}", page.text);
    }
}

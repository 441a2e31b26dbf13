//! Tests the console's calendar, and the filters of the audit log.

use crate::{browser::Browser, environment::Environment};
use bot::serve;
use jiff::{SignedDuration, Timestamp};
use ledger::testing::eventually;

const POLICY: &str = r#"
person = [
    { name = "ann", identities = ["console:ann"] },
    { name = "eve", identities = ["console:eve"] },
]
machine = [
    { name = "clock", identities = ["schedule:*"] },
]
freeze = [
    { name = "freeze-of-production", from = "0 0 0 * * *", lasts = "23h", except = ["restart"],
      when = 'cluster.production && action != "scale"' },
]
rule = [
    { name = "eve knows nothing of production", action = "query", decide = "refuse",
      when = 'actor.person == "eve" && cluster.production' },
    { name = "the rest", action = "*", decide = "allow" },
]
"#;

const CONFIG: &str = r#"
[[room]]
id = "console:ops"
cluster = "prod-eu"
namespace = "shop"
[[schedule]]
name = "nightly"
at = "0 0 HOUR * * *"
room = "console:ops"
line = "restart deploy/cart -n shop -c prod-eu"
[console]
person = [
    { person = "ann", token_env = "ann" },
    { person = "eve", token_env = "eve" },
]
"#;

/// Returns the configuration. Its schedule is due in half a day, so it never runs during a test.
fn config() -> String {
    let due = Timestamp::now() + SignedDuration::from_hours(12);
    CONFIG.replace("HOUR", &due.strftime("%-H").to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_calendar_shows_what_is_planned_to_those_who_may_read_it() {
    let env = Environment::under(POLICY, "calendar", &config()).await;
    let planned = env.said("ann", "restart deploy/checkout --at \"in 2h\"").await;
    assert!(planned.contains("not_before: Some"), "{planned}");
    let all = ["Restart Deployment checkout", "nightly: restart deploy/cart", "freeze-of-production"];
    let router = serve::router(env.app.clone());
    let (ann, eve) = (Browser::sign_in(router.clone(), "ann").await, Browser::sign_in(router, "eve").await);
    let hers = [env.said("ann", "calendar").await, ann.get("/calendar").await.text];
    let others = [env.said("eve", "calendar").await, eve.get("/calendar").await.text];
    for what in all {
        assert!(hers.iter().all(|text| text.contains(what)), "{what}: {hers:?}");
        assert!(!others.iter().any(|text| text.contains(what)), "{what}: {others:?}");
    }
    assert!(others.iter().all(|text| text.contains("Nothing is planned")), "{others:?}");
    let home = ann.get("/").await.text;
    assert!(home.contains("Not started yet") && home.contains("Petrel has changed nothing yet."), "{home}");
    assert!(env.said("ann", "requests").await.contains("scheduled, starts "));
    let elsewhere = env.said("ann", "calendar -c staging").await;
    assert!(elsewhere.contains("Nothing is planned"), "{elsewhere}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_button_of_a_maintenance_ends_no_other_one() {
    let env = Environment::under(POLICY, "calendar_end", &config()).await;
    let mut buttons = Vec::new();
    for options in ["--why running", r#"--at "in 2h" --why sooner"#, r#"--at "in 5h" --why later"#] {
        env.post("ann", &format!("maintenance 1h -c prod-eu {options}")).await;
        let why = options.rsplit(' ').next().unwrap();
        let has_reason =
            |card: &app::cards::Card| card.text.as_ref().is_some_and(|text| text.starts_with(why));
        let card = eventually(why, async || env.cards("ops", "ann").await.into_iter().find(has_reason)).await;
        buttons.push(card.buttons[0].line.clone().unwrap());
    }
    let ann = env.app.gate.who(&crate::environment::actor("ann")).await.unwrap().unwrap();
    // The last click repeats the one before it.
    for (button, left) in [(1, &["running", "later"][..]), (0, &["later"]), (0, &["later"])] {
        env.post("ann", &buttons[button]).await;
        eventually(&format!("only {left:?}"), async || {
            let entries = env.app.silences_for(&ann, Timestamp::now()).await.unwrap();
            entries.len() == left.len()
                && left.iter().all(|why| entries.iter().any(|one| one.text.contains(why)))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_policy_remembers_maintenance_after_its_end() {
    let policy = POLICY.replace(
        r#""the rest", action = "*","#,
        r#""queries", action = "query", decide = "allow" },
        { name = "begin", action = "silence", decide = "allow" },
        { name = "only in maintenance", action = "*", when = "maintenance","#,
    );
    let env = Environment::under(&policy, "calendar_ended", &config()).await;
    env.said("ann", "maintenance 1h -c prod-eu --why disks").await;
    // Stop the worker, which would read the maintenance again with the real time.
    env.app.stop.cancel();
    env.app.refresh_maintenance(Timestamp::now() + SignedDuration::from_hours(2)).await.unwrap();
    let reply = env.said("ann", "restart deploy/checkout").await;
    assert!(reply.contains(r#"Allow { rule: "only in maintenance" }"#), "{reply}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_audit_log_can_be_filtered_by_person_cluster_and_date() {
    let env = Environment::under(POLICY, "audit_filters", &config()).await;
    env.said("ann", "restart deploy/checkout --at \"in 2h\"").await;
    env.said("eve", "whoami").await;
    let ann = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    let shown = async |filter: &str| {
        let page = ann.get(&format!("/audit?{filter}")).await.text;
        ["request.submitted", "whoami"].map(|what| page.contains(what))
    };
    assert_eq!(shown("").await, [true, true]);
    assert_eq!(shown("person=ann").await, [true, false]);
    assert_eq!(shown("person=eve").await, [false, true]);
    assert_eq!(shown("person=nobody").await, [false, false]);
    assert_eq!(shown("cluster=prod-eu").await, [true, false]);
    assert_eq!(shown("cluster=staging").await, [false, false]);
    assert_eq!(shown("until=2020-01-01").await, [false, false]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_search_that_can_read_all_rows_is_not_repeated_automatically() {
    let env = Environment::under(POLICY, "audit_search", &config()).await;
    let ann = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    for page in ["/audit?kind=", "/requests?text="] {
        assert!(ann.get(page).await.text.contains("data-refresh"), "{page}");
        assert!(!ann.get(&format!("{page}vote")).await.text.contains("data-refresh"), "{page}");
    }
}

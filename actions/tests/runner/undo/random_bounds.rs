//! Plays random sequences of `scale`, `prepare`, ends and undos for a workload with an HPA (G6).

use crate::runner::changes::autoscaled::{HPA, environment, state};
use crate::runner::environment::{Environment, eventually};
use crate::runner::people::{Command, end_early, undo};
use model::{RequestId, RequestState};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use std::time::Duration;

/// The maximum of the HPA at the start. No event lowers it for good.
const MAXIMUM: i64 = 10;

#[derive(Clone, Debug)]
enum Event {
    Scale {
        by: &'static str,
        replicas: i64,
    },
    Prepare,
    EndNewest,
    UndoNewest,
    /// Less than a cap lasts.
    Wait,
}

fn event() -> impl Strategy<Value = Event> {
    let scale = (prop::sample::select(vec!["ann", "bob"]), 1i64..13);
    prop_oneof![
        6 => scale.prop_map(|(by, replicas)| Event::Scale { by, replicas }),
        1 => Just(Event::Prepare),
        1 => Just(Event::EndNewest),
        1 => Just(Event::UndoNewest),
        2 => Just(Event::Wait),
    ]
}

/// Waits until each request is in effect or has ended, and fails if one has failed.
async fn settle(env: &Environment, ids: &[RequestId], events: &[Event]) {
    // A new request ends older ones, so it comes first.
    for id in ids.iter().rev() {
        let request = eventually(&format!("the requests of {events:?}"), async || {
            let view = env.view(*id).await;
            let until = view.temporary.as_ref().and_then(|change| change.in_effect_until());
            let is_in_effect =
                view.request.cancel.is_none() && until.is_some_and(|end| env.ledger.now() < end);
            let is_settled = is_in_effect || view.request.state.is_final();
            if is_settled {
                Ok(view.request)
            } else {
                Err((view.request.state, view.run.map(|run| run.progress)))
            }
        })
        .await;
        let has_failed = matches!(request.state, RequestState::Failed | RequestState::Unknown);
        assert!(!has_failed, "{}: {:?} after {events:?}", request.ask.line, request.note);
    }
}

async fn play(number: usize, events: Vec<Event>) {
    let env = environment(&format!("bounds_random_{number}"), HPA, 4).await;
    let (_runner, mut ids) = (env.runner("w1").await, Vec::new());
    let send = async |line: String, by: &str| {
        Command { line, by: Some(by.into()), ..Command::default() }.send(&env).await
    };
    // The request of the event before. Nothing has changed its fields since.
    let mut newest = None;
    for (done, event) in events.iter().enumerate() {
        let events = &events[..=done];
        match (event, newest.take()) {
            (Event::Scale { by, replicas }, _) => {
                match send(format!("scale deploy/web {replicas}"), by).await {
                    Ok(id) => newest = Some(id),
                    Err(why) => assert!(why.contains("nothing to do"), "{why} after {events:?}"),
                }
            }
            // Another temporary change excludes it.
            (Event::Prepare, _) => {
                newest = send("prepare ns/shop --load 2x --for 2h --no-nodes".into(), "bob").await.ok();
            }
            (Event::EndNewest, Some(id)) if !env.view(id).await.request.state.is_final() => {
                end_early(&env, id).await;
            }
            // The undo of a request that only took over a value has nothing to do.
            (Event::UndoNewest, Some(id)) => ids.extend(undo(&env, id).await.ok().flatten()),
            (Event::Wait, _) => env.advance(Duration::from_mins(40)),
            _ => {}
        }
        ids.extend(newest);
        settle(&env, &ids, events).await;
        let [min, pods, max] = state(&env).await;
        assert!(min <= pods && pods <= max, "{pods} pods with {min} to {max} after {events:?}");
        if let Event::Scale { replicas, .. } = event {
            assert_eq!(pods, *replicas, "{events:?}");
        }
    }
    env.advance(Duration::from_hours(3));
    settle(&env, &ids, &events).await;
    assert!(state(&env).await[2] >= MAXIMUM, "a cap has stayed after {events:?}");
    assert_eq!(env.ledger.layers().of(&env.config.name, None).await.unwrap(), []);
}

#[tokio::test]
async fn each_scale_has_its_pods_and_no_cap_stays_after_any_sequence() {
    let (mut random, sequences) = (TestRunner::deterministic(), prop::collection::vec(event(), 10));
    let games =
        (0..3).map(|number| Box::pin(play(number, sequences.new_tree(&mut random).unwrap().current())));
    futures::future::join_all(games).await;
}

//! Plays random sequences of requests, ends, undos and restarts for one field (G6).

use crate::runner::environment::{Environment, eventually};
use crate::runner::people::{Command, ExpectedCard, end_early, undo};
use model::RequestId;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use std::time::Duration;

const ORIGINAL: u32 = 2;
const PEOPLE: [&str; 2] = ["ann", "bob"];
const DAY: Duration = Duration::from_hours(24);

#[derive(Clone, Debug)]
enum Event {
    /// A temporary request lasts for 1 to 3 days.
    Scale {
        by: usize,
        replicas: u32,
        days: Option<u32>,
    },
    EndEarly(Index),
    NextDay,
    /// Undoes the newest temporary change, or else the last lasting one.
    Undo,
    Restart,
}

fn event() -> impl Strategy<Value = Event> {
    let scale = (0..PEOPLE.len(), 1u32..5, prop::option::weighted(0.65, 1u32..4));
    prop_oneof![
        6 => scale.prop_map(|(by, replicas, days)| Event::Scale { by, replicas, days }),
        1 => any::<Index>().prop_map(Event::EndEarly),
        1 => Just(Event::NextDay),
        2 => Just(Event::Undo),
        1 => Just(Event::Restart),
    ]
}

/// A temporary change that goes on. `request` is its position among all requests.
struct Temporary {
    request: usize,
    by: usize,
    replicas: u32,
    days_left: u32,
}

/// What people expect from the manual.
#[derive(Default)]
struct Expectation {
    ids: Vec<RequestId>,
    statuses: Vec<&'static str>,
    lasting: u32,
    /// The last lasting request and the value before it, unless it is an undo.
    last: Option<(usize, u32)>,
    temporary: Vec<Temporary>,
}

impl Expectation {
    fn due(&self) -> u32 {
        self.temporary.last().map_or(self.lasting, |newest| newest.replicas)
    }

    fn add(&mut self, id: RequestId, status: &'static str) -> usize {
        self.ids.push(id);
        self.statuses.push(status);
        self.ids.len() - 1
    }

    fn end(&mut self, ends: impl Fn(&Temporary) -> bool) {
        for ended in self.temporary.extract_if(.., |one| ends(one)) {
            self.statuses[ended.request] = "Ended";
        }
    }

    async fn play(&mut self, env: &Environment, event: &Event) {
        match *event {
            Event::Scale { by, replicas, days } => {
                // The minutes make each command differ, because a repetition corrects nothing.
                let lasts =
                    days.map(|days| format!(" --for {}m", days * 24 * 60 - 60 - self.ids.len() as u32));
                let line = format!("scale deploy/web {replicas}{}", lasts.unwrap_or_default());
                let sent =
                    Command { line, by: Some(PEOPLE[by].into()), ..Command::default() }.send(env).await;
                if [self.due(), self.lasting] == [replicas; 2] {
                    return assert!(sent.is_err_and(|why| why.contains("nothing to do")));
                }
                let request = self.add(sent.unwrap(), if days.is_some() { "In effect" } else { "Succeeded" });
                self.end(|older| days.is_none() || older.by == by);
                match days {
                    Some(days_left) => self.temporary.push(Temporary { request, by, replicas, days_left }),
                    None => self.last = Some((request, std::mem::replace(&mut self.lasting, replicas))),
                }
            }
            Event::EndEarly(ref which) if !self.temporary.is_empty() => {
                let request = which.get(&self.temporary).request;
                end_early(env, self.ids[request]).await;
                self.end(|one| one.request == request);
            }
            Event::NextDay => {
                env.advance(DAY);
                self.temporary.iter_mut().for_each(|one| one.days_left -= 1);
                self.end(|one| one.days_left == 0);
            }
            Event::Undo => {
                if let Some(request) = self.temporary.last().map(|newest| newest.request) {
                    assert_eq!(undo(env, self.ids[request]).await, Ok(None));
                    self.end(|one| one.request == request);
                } else if let Some((request, before)) =
                    self.last.take().filter(|(_, old)| *old != self.lasting)
                {
                    let id = undo(env, self.ids[request]).await.unwrap().expect("a new request");
                    self.add(id, "Succeeded");
                    (self.lasting, self.statuses[request]) = (before, "Undone");
                }
            }
            Event::EndEarly(_) | Event::Restart => {}
        }
    }

    async fn compare(&self, env: &Environment) -> Result<(), String> {
        for (status, request) in self.statuses.iter().zip(1..) {
            let never = ["Somebody else", "kubectl", "remains in effect"].map(String::from).into();
            let (offers_undo, status) = (Some(*status == "Succeeded"), status.to_string());
            ExpectedCard { request, status, never, offers_undo, ..ExpectedCard::default() }
                .compare(env, &self.ids)
                .await?;
        }
        let (found, due) = (env.replicas("web"), self.due());
        if found == i64::from(due) { Ok(()) } else { Err(format!("{found} replicas instead of {due}")) }
    }
}

async fn play(number: usize, mut events: Vec<Event>) {
    let mut env = Environment::new(&format!("layers_random_{number}")).await;
    // A restart can leave a write without an answer.
    env.can_arrive_for = Duration::from_secs(5);
    env.deployment("web", ORIGINAL).await;
    let (mut runner, mut expected) =
        (env.runner("w0").await, Expectation { lasting: ORIGINAL, ..Expectation::default() });
    events.extend(vec![Event::NextDay; 3]);
    for (done, event) in events.iter().enumerate() {
        expected.play(&env, event).await;
        // A restart meets the work of the event before it.
        if matches!(events.get(done + 1), Some(Event::Restart)) {
            drop(runner);
            runner = env.runner(&format!("w{}", done + 1)).await;
        }
        eventually(&format!("the result of {:?}", &events[..=done]), async || expected.compare(&env).await)
            .await;
    }
    assert_eq!(env.replicas("web"), i64::from(expected.lasting));
    assert_eq!(env.ledger.layers().of(&env.config.name, None).await.unwrap(), []);
}

#[tokio::test]
async fn the_last_lasting_value_remains_and_each_card_is_true_after_any_sequence() {
    let (mut random, sequences) = (TestRunner::deterministic(), prop::collection::vec(event(), 14));
    let games =
        (0..4).map(|number| Box::pin(play(number, sequences.new_tree(&mut random).unwrap().current())));
    futures::future::join_all(games).await;
}

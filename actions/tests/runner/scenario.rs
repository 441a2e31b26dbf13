//! Runs the files in `tests/scenarios`. Each has objects, a command, what others do meanwhile, and
//! the expected outcome. Events and expected fields concern the object of the plan's first write.
//! Requests have numbers in the order of the file, and the first has the number 1.

use crate::runner::changes::hpa;
use crate::runner::environment::{Environment, NAMESPACE, deployment, eventually};
use crate::runner::people::{Command, ExpectedCard, RULES, end_early, undo};
use crate::runner::plans::paused;
use capacity::load::LoadSource;
use cluster::views::Workload;
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams};
use model::{Kind, LayeredObject, ObjectRef, RequestId, RequestState, StepState, api_group};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/scenarios");

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Scenario {
    prometheus: Option<Load>,
    objects: Vec<Object>,
    command: FirstCommand,
    events: Vec<Event>,
    expect: Expected,
}

/// What Prometheus knows about the workloads.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Load {
    Nothing,
    DailyWave,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum FirstCommand {
    /// Is approved without asking the policy.
    Line(String),
    Typed(Command),
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Object {
    /// A healthy Deployment whose container `app` has the image `shop/app:1`.
    Deployment {
        deployment: String,
        replicas: u32,
    },
    /// An HPA with these bounds for the Deployment of its name.
    Autoscaler {
        hpa: String,
        min: u32,
        max: u32,
    },
    Manifest(Value),
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Event {
    Until(Moment),
    /// A strategic merge patch by the field manager `by`.
    Patch {
        by: String,
        body: Value,
    },
    JsonPatch {
        by: String,
        body: Value,
    },
    /// A write to the subresource `scale`.
    Scale {
        by: String,
        to: u32,
    },
    /// Deletes the object, and creates a copy.
    Recreate,
    /// Another command, which must succeed.
    Request(String),
    /// Sends another command through the gate, and does not wait for it.
    Ask(Command),
    /// Waits until all of this holds.
    Check(Expected),
    /// Moves the clock, for example by `1h`.
    Advance(jiff::SignedDuration),
    /// Types `undo` for a request. If that has ended, the undo gets the next number.
    Undo(usize),
    EndEarly(usize),
    Cancel,
    /// Kills the worker after the cluster has stored the first write, before the worker knows that.
    CrashAfterFirstWrite,
    /// Stops the worker in an orderly way.
    Stop,
    /// Starts another worker.
    Start,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Moment {
    Verifying,
    /// The run waits without a worker, for example for the end of a temporary change.
    Waiting,
    /// The step with this number has begun. The first step has the number 1.
    Step(usize),
    /// The first request has ended.
    Ended,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Expected {
    /// The state of the first request.
    state: Option<String>,
    /// Values by their JSON pointers. `null` stands for a missing field.
    #[serde(default)]
    fields: BTreeMap<String, Value>,
    /// Like `fields`, for the lasting values.
    #[serde(default)]
    lasting: BTreeMap<String, Value>,
    /// The requested cores of the first request's workload, from which its cost and its advice follow.
    paid_cores: Option<f64>,
    #[serde(default)]
    cards: Vec<ExpectedCard>,
    /// The fields, authors and people that the result must name.
    #[serde(default)]
    names: Vec<String>,
    /// All steps that have changed the cluster, such as `act/0`.
    writes: Option<Vec<String>>,
}

impl Expected {
    /// Returns the first difference between this and what the requests have done to `live`.
    async fn compare(
        &self,
        env: &Environment,
        ids: &[RequestId],
        live: impl Fn() -> Value,
    ) -> Result<(), String> {
        let request = env.view(ids[0]).await.request;
        let note = request.note.unwrap_or_default();
        let ensure = |holds: bool, what: String| if holds { Ok(()) } else { Err(format!("{what}: {note}")) };
        let state = request.state.as_str();
        ensure(self.state.as_ref().is_none_or(|wanted| wanted == state), format!("the state is {state}"))?;
        for card in &self.cards {
            card.compare(env, ids).await?;
        }
        let (layers, live) =
            (env.ledger.layers().of(&request.ask.target.cluster, None).await.unwrap(), live());
        let layered = LayeredObject::find(&layers, &ObjectRef::of(&live));
        let lasting = layered.map_or(live.clone(), |layered| cluster::footprint::lasting(layered, &live));
        for (object, fields) in [(&live, &self.fields), (&lasting, &self.lasting)] {
            for (pointer, value) in fields {
                let found = object.pointer(pointer).unwrap_or(&Value::Null);
                ensure(found == value, format!("{pointer} is {found} instead of {value}"))?;
            }
        }
        if let Some(wanted) = self.paid_cores {
            let (cluster, workload) = (env.cluster(), Workload::of(Kind::Deployment, &live));
            let source = LoadSource { cluster: &cluster, ledger: Some(&env.ledger) };
            let sizing = Box::pin(source.sizing(&workload, env.ledger.now())).await;
            let cores = sizing.map_err(|error| error.to_string())?.requested().cores;
            ensure(cores == wanted, format!("{cores} cores are paid"))?;
        }
        for name in &self.names {
            ensure(note.contains(name), format!("no {name}"))?;
        }
        let keys =
            |writes: &Vec<String>| Vec::from_iter(writes.iter().map(|step| format!("{}/1/{step}", ids[0])));
        let written = env.step_keys();
        ensure(self.writes.as_ref().is_none_or(|writes| keys(writes) == written), format!("{written:?}"))
    }
}

async fn run(name: &str) {
    let text = std::fs::read_to_string(format!("{FOLDER}/{name}.yaml")).expect("a file");
    let scenario: Value = serde_saphyr::from_str(&text).expect("YAML");
    let Scenario { prometheus, objects, command, events, expect } =
        serde_json::from_value(scenario).expect("a scenario");
    let env = Environment::new(&format!("scenario_{name}")).await.with_rules(RULES);
    let prometheus = match prometheus {
        Some(Load::Nothing) => Some(hpa::empty_prometheus().await),
        Some(Load::DailyWave) => Some(hpa::prometheus(0.0).await),
        None => None,
    };
    let settings = prometheus.as_ref().map(|one| format!("url = '{}'\nwatch_s = 0", one.url));
    let env = env.configured(|config| {
        config.prometheus = settings.map(|text| toml::from_str(&text).expect("a config"))
    });
    for object in objects {
        env.practice.apply(match object {
            Object::Deployment { deployment: name, replicas } => deployment(&name, replicas, "shop/app:1"),
            Object::Autoscaler { hpa: name, min, max } => json!({
                "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
                "metadata": {"name": name, "namespace": NAMESPACE},
                "spec": {
                    "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name},
                    "minReplicas": min, "maxReplicas": max,
                },
            }),
            Object::Manifest(manifest) => manifest,
        });
    }
    env.practice.settled().await;
    let id = match command {
        FirstCommand::Line(line) => env.ask(&line).await,
        FirstCommand::Typed(command) => command.send(&env).await.expect("a request"),
    };
    let mut ids = vec![id];
    let plan = env.view(id).await.request.plan;
    let object = plan.steps.iter().find_map(|step| step.for_display().object()).expect("a write");
    let ObjectRef { api_version, kind, name, .. } = object;
    let live = || env.practice.get(api_version, kind, Some(NAMESPACE), name).expect("the object");
    let version = api_version.rsplit('/').next().expect("a version");
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(api_group(api_version), version, kind));
    let api = Api::<DynamicObject>::namespaced_with(env.client().await, NAMESPACE, &resource);
    let author = |by: String| PatchParams { field_manager: Some(by), ..PatchParams::default() };
    if matches!(events.first(), Some(Event::CrashAfterFirstWrite)) {
        // Without its answer, the worker must read the object again, and the latency delays that.
        env.practice.faults().latency(Duration::from_millis(700));
        env.practice.faults().drop_answers(1);
    }
    let mut runner = Some(env.runner("first").await);
    for event in events {
        match event {
            Event::Until(Moment::Verifying) => drop(env.until(id, &[RequestState::Verifying]).await),
            Event::Until(Moment::Waiting) => drop(paused(&env, id).await),
            Event::Until(Moment::Ended) => drop(env.end(id).await),
            Event::Until(Moment::Step(number)) => {
                eventually("the step", async || env.view(id).await.steps.len() >= number).await;
            }
            Event::Patch { by, body } => {
                api.patch(name, &author(by), &Patch::Strategic(body)).await.expect("a patch");
            }
            Event::JsonPatch { by, body } => {
                let request = kube::core::Request::new(api.resource_url()).patch(
                    name,
                    &author(by),
                    &Patch::Merge(body),
                );
                let mut request = request.expect("a request");
                request
                    .headers_mut()
                    .insert("content-type", "application/json-patch+json".parse().expect("a header"));
                env.client().await.request::<Value>(request).await.expect("a patch");
            }
            Event::Scale { by, to } => {
                let body = Patch::Merge(json!({"spec": {"replicas": to}}));
                api.patch_scale(name, &author(by), &body).await.expect("a patch");
            }
            Event::Recreate => {
                let metadata = json!({"name": name, "namespace": NAMESPACE});
                let copy = json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": live()["spec"]});
                assert!(env.practice.delete(api_version, kind, Some(NAMESPACE), name));
                env.practice.apply(copy);
            }
            Event::Request(line) => {
                ids.push(env.ask(&line).await);
                env.ends(ids[ids.len() - 1], RequestState::Succeeded).await;
            }
            Event::Ask(command) => ids.push(command.send(&env).await.expect("a request")),
            Event::Check(expected) => {
                eventually("a check", async || expected.compare(&env, &ids, live).await).await
            }
            Event::Advance(time) => env.advance(time.unsigned_abs()),
            Event::Undo(number) => ids.extend(undo(&env, ids[number - 1]).await.expect("an undo")),
            Event::EndEarly(number) => end_early(&env, ids[number - 1]).await,
            Event::Cancel => env.cancel(id).await,
            Event::CrashAfterFirstWrite => {
                eventually("the write", async || !env.step_keys().is_empty()).await;
                drop(runner.take());
                env.practice.faults().clear();
                assert_eq!(env.view(id).await.steps[0].state, StepState::Intended);
            }
            Event::Stop => runner.take().expect("a worker").stop().await,
            Event::Start => drop(runner.replace(env.runner("second").await)),
        }
    }
    for id in &ids {
        env.end(*id).await;
    }
    assert_eq!(expect.compare(&env, &ids, live).await, Ok(()));
    assert_eq!(env.ledger.layers().of(&plan.target.cluster, None).await.unwrap(), [], "no layer is left");
}

macro_rules! scenarios {
    ($($name:ident,)*) => {
        $(
            #[tokio::test]
            async fn $name() {
                run(stringify!($name)).await;
            }
        )*

        #[test]
        fn each_file_has_its_test() {
            assert_eq!(std::fs::read_dir(FOLDER).expect("the folder").count(), [$(stringify!($name)),*].len());
        }
    };
}

scenarios! {
    drill_cancelled,
    drill_copied_object,
    drill_edited_fault,
    drill_new_first_container,
    drill_renamed_container,
    drill_scaled,
    layers_break_glass_undo,
    layers_corrected_request,
    layers_correction_during_the_check,
    layers_failed_lasting_request,
    layers_lasting_after_temporary,
    layers_lasting_part_of_a_cap,
    layers_lasting_same_value,
    layers_minimum_during_prepare,
    layers_newest_wins,
    layers_older_ends_first,
    layers_one_of_two_fields,
    layers_planned_there_and_back,
    layers_planned_with_an_autoscaler,
    layers_plan_during_prepare,
layers_prepare,
layers_prepare_beside_a_crash,
    layers_prepare_costs_nothing,
    layers_temporary_repair,
    layers_undo_during_prepare,
    layers_undo_of_a_repair,
    layers_undone_request,
    scale_down_cap_ends,
    scale_down_corrected,
    scale_down_lasting_cap,
    scale_down_regretted,
    scale_down_undone,
    scale_down_undone_after_its_cap,
    scale_from_zero_below_the_minimum,
    scale_to_zero_lasts,
    scale_up_corrected_after_its_success,
    scale_up_during_a_cap,
    temporary_beside_an_autoscaler,
    temporary_overwritten,
    temporary_overwritten_in_part,
    temporary_restored_by_hand,
    undo_after_a_crash_and_a_foreign_value,
    undo_after_a_crash_and_an_autoscaler,
    undo_after_a_revert_by_hand,
    undo_beside_other_fields,
    undo_stops_at_a_foreign_value,
}

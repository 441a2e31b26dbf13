//! Scaling decisions, on generated loads with one value for each minute.

use crate::workload::noise;
use forecast::capacity::scaling::{
    LOOK_BACK, LocalClock, MinuteLoad, PoolModel, PoolPlan, Safety, ScalingModel, ScalingPlan, Steering,
    follow,
};
use forecast::capacity::{AutoscaledPool, Replica};
use std::f64::consts::TAU;
use std::time::Duration;

const DAY: usize = 1440;
/// Thursday, 26 March 2026, 00:00 UTC. In Europe, summer time begins three days later.
const START: i64 = 1_774_483_200;

fn plan() -> ScalingPlan {
    let pod = Replica { request: 1.0, idle: 0.0, burst: 2.0, start_up: Duration::from_secs(120) };
    ScalingPlan { pod, min: 2, max: 100, safety: Safety::Normal, clock: LocalClock::utc() }
}

fn days(count: u64) -> Duration {
    Duration::from_hours(24 * count)
}

fn time(minute: usize) -> i64 {
    START + 60 * minute as i64
}

/// Returns `shape` of each minute, with 3 % of noise.
fn load(days: usize, shape: impl Fn(usize) -> f64) -> MinuteLoad {
    let noise = noise(7, days * DAY).into_iter().enumerate();
    MinuteLoad::new(
        START,
        noise.map(|(minute, noise)| shape(minute) * (1.0 + 0.03 * noise)).collect::<Vec<_>>(),
    )
}

fn wave(minute: usize) -> f64 {
    20.0 - 10.0 * (minute as f64 / DAY as f64 * TAU).cos()
}

/// A job that needs 20 cores from 09:00 to 09:30.
fn job(minute: usize) -> f64 {
    if (540..570).contains(&(minute % DAY)) { 20.0 } else { 4.0 }
}

fn minimum(model: &ScalingModel, load: &MinuteLoad, minute: usize) -> u32 {
    model.decide(&load.before(time(minute), LOOK_BACK)).min
}

#[test]
fn a_plan_halves_the_loss_of_the_usual_autoscaler_on_loads_that_repeat() {
    let hourly = |minute: usize| if minute % 60 < 6 { 15.0 } else { 5.0 };
    for (name, shape) in [("wave", wave as fn(usize) -> f64), ("job", job), ("hourly", hourly)] {
        let followed = follow(&load(5, shape), days(4), &plan()).unwrap();
        let [planned, usual] = [followed.planned, followed.usual].map(|one| plan().loss(&one));
        assert!(planned < 0.5 * usual, "{name}: {planned} and {usual}");
    }
}

#[test]
fn a_steady_service_saves_pods_and_is_hardly_short_for_longer() {
    // The noise has longer tails than a normal distribution, as that of real services.
    let noise = noise(5, 10 * DAY);
    let load = load(10, |minute| wave(minute) * (1.0 + 0.01 * noise[minute].powi(3)));
    let followed = follow(&load, days(7), &plan()).unwrap();
    let (planned, usual) = (followed.planned, followed.usual);
    assert!(planned.requested < 0.95 * usual.requested, "{planned:?} {usual:?}");
    assert!(planned.under_minutes - usual.under_minutes <= 3.0 * 3.0, "{planned:?} {usual:?}");
}

#[test]
fn a_decision_does_not_depend_on_its_own_minute_or_later_ones() {
    let cut = 3 * DAY;
    let until_cut = |load: MinuteLoad| {
        let all = follow(&load, days(2), &plan()).unwrap().decisions;
        all.into_iter().partition::<Vec<_>, _>(|(at, _)| *at <= time(cut))
    };
    let same = until_cut(load(4, wave));
    let other = until_cut(load(4, |minute| if minute < cut { wave(minute) } else { 70.0 }));
    assert_eq!(same.0, other.0);
    assert_ne!(same.1, other.1);
}

#[test]
fn higher_safety_buys_fewer_shortages_with_more_pods() {
    let bursts = noise(3, 4 * DAY);
    let load = load(4, |minute| wave(minute) + (1.0 + 0.8 * bursts[minute]).exp());
    let [low, normal, high] = [Safety::Low, Safety::Normal, Safety::High]
        .map(|safety| follow(&load, days(3), &ScalingPlan { safety, ..plan() }).unwrap().planned);
    assert!(
        low.requested < normal.requested && normal.requested < high.requested,
        "{low:?} {normal:?} {high:?}"
    );
    assert!(low.missing > normal.missing && normal.missing > high.missing, "{low:?} {normal:?} {high:?}");
}

#[test]
fn the_minimum_follows_the_local_clock_when_summer_time_begins() {
    let offset = |at: i64| if at < time(3 * DAY + 60) { 3600 } else { 7200 };
    let local = |minute: usize| minute + offset(time(minute)) as usize / 60;
    let load = load(4, |minute| job(local(minute)));
    let history = load.before(time(3 * DAY), days(3));
    let model = ScalingModel::learn(&history, &ScalingPlan { clock: LocalClock::new(offset), ..plan() });
    // The job began at 08:00 UTC on all earlier days, and now begins at 07:00 UTC.
    let before = |hour: usize| minimum(&model, &load, 3 * DAY + 60 * hour - 3);
    assert!(before(7) >= 20 && before(8) <= 8, "{} and {}", before(7), before(8));
}

#[test]
fn a_gap_is_not_a_load_of_zero() {
    // The job is missing from two of five days, and the last two hours before it are unknown.
    let is_gap = |minute: usize| (DAY..3 * DAY).contains(&minute) || minute >= 5 * DAY + 420;
    let gappy = load(6, |minute| if is_gap(minute) { f64::NAN } else { job(minute) });
    let model = ScalingModel::learn(&gappy.before(time(5 * DAY), days(5)), &plan());
    assert!(minimum(&model, &load(6, job), 5 * DAY + 537) >= 20);
    let blind = model.decide(&gappy.before(time(5 * DAY + 537), LOOK_BACK));
    assert!(blind.min >= 20 && blind.target <= 70, "{blind:?}");
}

#[test]
fn a_new_workload_gets_the_usual_autoscaler_until_it_has_a_day_of_history() {
    let followed = follow(&load(2, wave), Duration::ZERO, &plan()).unwrap();
    let [(_, first), (second_at, second)] = followed.decisions[..2] else { panic!() };
    assert_eq!((first.min, first.target, first.down_window.as_secs()), (2, 70, 300));
    assert_eq!((second_at, followed.without_forecast), (time(DAY), days(1)));
    assert!(second.min >= 10, "{second:?}");
    assert_eq!(follow(&load(2, wave), days(2), &plan()), None);
}

#[test]
fn pods_that_cannot_exceed_their_request_get_a_target_at_which_the_autoscaler_still_adds_pods() {
    let plan = ScalingPlan { pod: Replica { burst: 1.0, ..plan().pod }, ..plan() };
    let load = load(2, wave);
    assert!(ScalingModel::learn(&load, &plan).decide(&load).target <= 90);
}

#[test]
fn any_load_gives_decisions_within_the_bounds() {
    let odd = |minute: usize| {
        [0.0, f64::INFINITY, -5.0, 1e29, 1e-300, 3.0, f64::MAX, 8.0, 9.0][minute * minute % 9]
    };
    let plan = ScalingPlan { min: 3, max: 12, ..plan() };
    for shape in
        [wave as fn(usize) -> f64, odd, |_| 0.0, |_| 1e-200, |minute| (minute / DAY / 2) as f64 * 1e20]
    {
        let followed = follow(&load(3, shape), days(2), &plan).unwrap();
        assert!(followed.decisions.iter().all(|(_, settings)| (3..=12).contains(&settings.min)));
        assert!(followed.planned.peak <= 12 && plan.loss(&followed.planned).is_finite());
    }
}

fn pool_plan() -> PoolPlan {
    let [start_up, unneeded] = [5, 10].map(Duration::from_mins);
    let pool = AutoscaledPool { node_cores: 8.0, start_up, unneeded, least: 0, limit: 100 };
    PoolPlan { pool, max_spare: 20, safety: Safety::Normal, clock: LocalClock::utc() }
}

/// Returns the spare cores at 08:55 of the fourth day, five minutes before [`job`] begins.
fn spare_before_job(plan: &PoolPlan, latest: &MinuteLoad, announced: f64) -> f64 {
    let model = PoolModel::learn(&load(3, |minute| 3.0 * job(minute)), plan);
    model.decide(&latest.before(time(3 * DAY + 535), LOOK_BACK), announced)
}

#[test]
fn spare_nodes_end_most_waiting_for_little_money() {
    let ramps = |minute: usize| 10.0 + (minute % 240).min(240 - minute % 240).min(30) as f64;
    for (name, shape) in [("job", job as fn(usize) -> f64), ("ramps", ramps)] {
        let followed = follow(&load(4, |minute| 5.0 * shape(minute)), days(3), &pool_plan()).unwrap();
        let (planned, usual) = (followed.planned, followed.usual);
        assert!(planned.missing < 0.4 * usual.missing, "{name}: {planned:?} {usual:?}");
        assert!(planned.requested < 1.1 * usual.requested, "{name}: {planned:?} {usual:?}");
    }
}

#[test]
fn no_pod_waits_for_a_job_that_begins_at_the_same_minute_of_every_day() {
    for (start_up, node_cores) in [(1, 8.0), (3, 16.0), (5, 8.0)] {
        let pool = AutoscaledPool { start_up: Duration::from_mins(start_up), node_cores, ..pool_plan().pool };
        let load = MinuteLoad::new(START, Vec::from_iter((0..5 * DAY).map(|minute| 3.0 * job(minute))));
        let followed = follow(&load, days(4), &PoolPlan { pool, ..pool_plan() }).unwrap();
        let (planned, usual) = (followed.planned, followed.usual);
        assert_eq!((planned.under_minutes, usual.under_minutes), (0.0, start_up as f64), "{start_up} min");
        assert!(planned.requested < 1.06 * usual.requested, "{start_up} min: {planned:?} {usual:?}");
    }
}

#[test]
fn the_nodes_of_a_trial_agree_with_its_replay() {
    let plan = pool_plan();
    assert_eq!(plan.trial(&load(1, job)), None);
    let (tried, decisions) = plan.trial(&load(4, |minute| 3.0 * job(minute))).unwrap();
    let [planned, usual] = [decisions.as_slice(), &[]].map(|decisions| {
        let (outcome, (_, usage)) =
            (plan.replay(&tried, decisions.iter().copied()), plan.nodes(&tried, days(2), decisions));
        assert_eq!(f64::from(usage.short_minutes), outcome.under_minutes);
        assert!((usage.pod_hours * plan.pool.node_cores - outcome.requested).abs() < 1e-6, "{usage:?}");
        usage
    });
    assert!(planned.short_minutes < usual.short_minutes, "{planned:?} {usual:?}");
    assert_eq!(plan.nodes(&tried, days(1), &[]).1.minutes, 1440);
}

#[test]
fn spare_nodes_cover_the_forecast_or_the_plans_of_the_workloads_within_the_bound() {
    let latest = load(4, |minute| 3.0 * job(minute));
    let forecast = spare_before_job(&pool_plan(), &latest, 0.0);
    assert!((40.0..64.0).contains(&forecast), "the job adds 48 cores, not {forecast}");
    assert_eq!(spare_before_job(&pool_plan(), &latest, 30.0), forecast);
    assert_eq!(spare_before_job(&pool_plan(), &latest, 99.5), 100.0);
    assert_eq!(spare_before_job(&PoolPlan { max_spare: 2, ..pool_plan() }, &latest, 99.5), 16.0);
}

#[test]
fn unknown_requests_get_spare_nodes_for_the_highest_earlier_rise() {
    let spare = spare_before_job(&pool_plan(), &load(3, job), 0.0);
    assert!((48.0..64.0).contains(&spare), "{spare}");
}

#[test]
fn a_pool_that_gains_nothing_has_spare_nodes_only_for_the_plans_of_its_workloads() {
    // Even the job fits on the first node.
    let plan = PoolPlan { pool: AutoscaledPool { node_cores: 80.0, ..pool_plan().pool }, ..pool_plan() };
    let latest = load(4, |minute| 3.0 * job(minute));
    assert_eq!([0.0, 25.0].map(|announced| spare_before_job(&plan, &latest, announced)), [0.0, 30.0]);
}

#[test]
fn higher_safety_buys_fewer_pending_pods_with_more_nodes() {
    let bursts = noise(3, 3 * DAY);
    let load = load(3, |minute| 5.0 * (wave(minute) + (1.0 + 0.8 * bursts[minute]).exp()));
    let [low, high] = [Safety::Low, Safety::High]
        .map(|safety| follow(&load, days(2), &PoolPlan { safety, ..pool_plan() }).unwrap().planned);
    assert!(low.requested < high.requested && low.missing > high.missing, "{low:?} {high:?}");
}

#[test]
fn any_requests_give_spare_nodes_within_the_bound() {
    let odd = |minute: usize| [0.0, f64::INFINITY, -5.0, 1e29, 1e-300, 3.0, 8.0][minute * minute % 7];
    let plan = PoolPlan { max_spare: 3, ..pool_plan() };
    for shape in [odd as fn(usize) -> f64, |_| 0.0, |minute| (minute / DAY / 2) as f64 * 1e20] {
        let followed = follow(&load(3, shape), days(2), &plan).unwrap();
        assert!(followed.decisions.iter().all(|(_, spare)| (0.0..=24.0).contains(spare)));
        assert!(followed.planned.peak <= 100 && plan.loss(&followed.planned).is_finite());
    }
}

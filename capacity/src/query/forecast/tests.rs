use super::*;
use cluster::views::View;
use serde_json::{Value, json};

const START: i64 = 1_767_225_600;

fn subject(request: Option<f64>, limit: Option<f64>) -> ForecastSubject {
    ForecastSubject {
        metric: "cpu".into(),
        workload: "Deployment checkout".into(),
        location: "prod-eu/shop".into(),
        horizon: Duration::from_secs(24 * 3600),
        total_resources: TotalResources::Workload {
            pod: Allowance { request, limit },
            replicas: 1,
            reach: Reach::Fixed,
        },
        explain_with: None,
    }
}

/// Returns samples every five minutes: a daily wave of 0.5 to 1.5 cores. It peaks at 18:00.
fn history(days: i64) -> (MetricHistory, Timestamp) {
    let wave = |step: i64| 1.0 - 0.5 * ((step % 288) as f64 / 288.0 * std::f64::consts::TAU).sin();
    let values: Vec<f64> = (0..days * 288).map(wave).collect();
    let newest = START + (values.len() as i64 - 1) * 300;
    let series = Series::new(values).every(Duration::from_secs(300)).starting_at(START);
    let history = MetricHistory {
        promql: "up".into(),
        series: Some(series),
        newest: Some(newest),
        warnings: vec![],
        calendar: Default::default(),
    };
    (history, Timestamp::from_second(newest + 60).unwrap())
}

#[test]
fn the_answer_has_the_peak_with_its_time_interval_and_capacity() {
    let (past, now) = history(14);
    let answer = subject(Some(2.0), None).answer(past, now);
    assert_eq!(answer.title, "cpu of Deployment checkout in prod-eu/shop, next 24h");
    let text = answer.text.unwrap();
    assert!(
        text.starts_with(
            "Expected to peak at 1.5 cores around 2026-01-15 18:00:00 UTC (80 % likely between 1."
        ),
        "{text}"
    );
    assert!(text.ends_with("That is 75 % of the request of 2 cores."), "{text}");
    let labels: Vec<&str> = answer.fields.iter().map(|(label, _)| label.as_str()).collect();
    assert_eq!(
        labels,
        [
            "now",
            "peak",
            "requests",
            "limits",
            "seasons",
            "trend changes",
            "methods",
            "backtest",
            "baseline",
            "coverage"
        ]
    );
    let plot = answer.plot.unwrap();
    assert_eq!((plot.forecast.mean.len(), plot.capacity), (288, Some(2.0)));
}

#[test]
fn the_answer_says_when_a_limit_will_be_exceeded() {
    let (past, now) = history(14);
    let text = subject(Some(2.0), Some(1.25)).answer(past, now).text.unwrap();
    assert!(text.contains("to exceed the limit of 1.25 cores starting at 2026-01-15 14:"), "{text}");
}

#[test]
fn the_capacity_of_an_autoscaled_workload_is_what_its_autoscaler_can_reach() {
    let text = |reach| {
        let (past, now) = history(14);
        let pod = Allowance { request: Some(0.25), limit: Some(0.5) };
        let total_resources = TotalResources::Workload { pod, replicas: 2, reach };
        ForecastSubject { total_resources, ..subject(None, None) }.answer(past, now).text.unwrap()
    };
    assert!(text(Reach::Fixed).contains("expected to exceed the limit of 1 core"));
    let roomy = text(Reach::Autoscaled(6));
    assert!(
        roomy.ends_with("50 % of the limit of 3 cores at the autoscaler's maximum of 6 pods."),
        "{roomy}"
    );
    assert!(text(Reach::Autoscaled(2)).contains("expected to exceed"));
    assert!(!text(Reach::Unknown).contains("limit"));
}

#[test]
fn neither_a_peak_nor_a_shortage_lies_in_the_past() {
    // The history ends at 19:55, when the load falls. Its last half hour is missing.
    let (mut past, _) = history(14);
    let values: Vec<f64> = past.series.unwrap().values().iter().take(13 * 288 + 240).copied().collect();
    let newest = START + (values.len() as i64 - 1) * 300;
    past.series = Some(Series::new(values).every(Duration::from_secs(300)).starting_at(START));
    past.newest = Some(newest);
    let now = Timestamp::from_second(newest + 1800).unwrap();
    let six_hours = Duration::from_hours(6);
    let text =
        ForecastSubject { horizon: six_hours, ..subject(Some(1.0), None) }.answer(past, now).text.unwrap();
    assert_eq!(text.matches("2026-01-14 20:30:00 UTC").count(), 2, "{text}");
}

#[test]
fn an_unreliable_forecast_has_no_number() {
    let refused = |past: MetricHistory, now: Timestamp| {
        let answer = subject(None, None).answer(past, now);
        assert!(answer.title.starts_with("No forecast: cpu of") && answer.plot.is_none());
        answer.text.unwrap()
    };
    let (past, now) = history(14);
    assert!(
        refused(MetricHistory { series: None, newest: None, ..past }, now)
            .contains("There are no samples for the query up")
    );
    let (past, now) = history(14);
    let later = now + jiff::SignedDuration::from_hours(3);
    assert!(refused(past, later).starts_with("The newest sample is 3h1m old; check"));
    let (mut past, now) = history(14);
    let short: Vec<f64> = past.series.as_ref().unwrap().values().iter().take(40).copied().collect();
    past.series = Some(Series::new(short).every(Duration::from_secs(300)));
    let said = refused(past, now);
    assert!(said.starts_with("A forecast of 24h needs "), "{said}");
    assert!(said.contains(" of history, but only 3h20m is available"), "{said}");
    let (mut past, now) = history(14);
    let values = past.series.unwrap().values().to_vec().into_iter().enumerate();
    let values: Vec<f64> = values.map(|(i, v)| if i % 3 == 0 { v } else { f64::NAN }).collect();
    past.series = Some(Series::new(values).every(Duration::from_secs(300)));
    assert!(refused(past, now).contains("samples are missing"));
}

#[test]
fn the_usual_answer_has_four_fields_and_a_button_for_the_rest() {
    let (past, now) = history(14);
    let horizon = Duration::from_secs(24 * 3600);
    let question =
        LoadQuestion { namespace: Some("shop"), target: "deploy/checkout", metric: "cpu", horizon };
    let line = question.explained_in("prod");
    assert_eq!(line, "forecast deploy/checkout --metric cpu --horizon 1440m --explain -n shop -c prod");
    let answer =
        ForecastSubject { explain_with: Some(line.clone()), ..subject(None, None) }.answer(past, now);
    let labels: Vec<&str> = answer.fields.iter().map(|(label, _)| label.as_str()).collect();
    assert_eq!(labels, ["now", "peak", "requests", "limits"]);
    assert_eq!(answer.commands, [("Explain".to_string(), line)]);
}

#[test]
fn a_partial_answer_has_a_note() {
    let (mut past, now) = history(14);
    past.warnings = vec![MissingData::Reported("store eu-2 is down".into())];
    let (label, text) = subject(None, None).answer(past, now).fields.pop().unwrap();
    assert!(label == "partial" && text.ends_with("store eu-2 is down"));
}

#[test]
fn a_pod_has_the_sum_of_its_containers_and_nothing_without_requests() {
    let workload = |second: Value| {
        let object = json!({"kind": "Deployment", "spec": {"replicas": 4, "template": {"spec": {"containers": [
            {"resources": {"requests": {"cpu": "250m", "memory": "64Mi"}, "limits": {"cpu": "1"}}}, second]}}}});
        Workload::read(&object).unwrap()
    };
    let both = workload(json!({"resources": {"requests": {"cpu": "0.5"}, "limits": {"cpu": "500m"}}}));
    assert_eq!(per_pod(&both, &[], "cpu"), Allowance { request: Some(0.75), limit: Some(1.5) });
    assert_eq!(per_pod(&both, &[], "memory"), Allowance::default());
    assert_eq!(per_pod(&workload(json!({})), &[], "cpu"), Allowance::default());
}

#[test]
fn the_forecast_period_has_bounds() {
    assert_eq!(parse_horizon("24h"), Ok(Duration::from_secs(86_400)));
    assert_eq!(parse_horizon("7d"), Ok(Duration::from_secs(7 * 86_400)));
    for wrong in ["", "soon", "5m", "-1d", "90d", "1y"] {
        assert!(parse_horizon(wrong).is_err(), "{wrong}");
    }
}

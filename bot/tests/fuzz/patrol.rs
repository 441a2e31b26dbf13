//! Fuzzes log patrol with logs of any content.

use crate::mutant::fuzz;
use jiff::Timestamp;
use patrol::engine::{AfterInput, CompiledRules, Engine, Framing, Log, ReadChunk};
use patrol::rule::{FieldOperator, FieldTest, FieldValue, LogRule, LogSource, When};
use std::sync::Arc;

const LOGS: &[&str] = &[
    "{\"time\":\"2026-01-31T12:00:00Z\",\"level\":\"error\",\"msg\":\"timeout after 12s\",\"http\":{\"status\":503}}\n",
    "ts=1769860800.5 level=warn msg=\"timeout after 12s\" status=503\n",
    "<35>1 2026-01-31T12:00:00Z host app 17 - - timeout after 12s\n",
    "E0131 12:00:00.123456 17 file.go:9] timeout after 12s\n",
    "2026-01-31 12:00:00,5 ERROR timeout after 12s\njava.lang.Exception: x\n\tat Cart.java:7\n",
    "2026-01-31T12:00:00.5Z stdout P timeout \n2026-01-31T12:00:00.5Z stdout F after 12s\n",
    "panic: timeout after 12s\n\ngoroutine 1 [running]:\n",
];

#[test]
fn a_log_with_any_content_is_read_to_its_end_without_a_panic() {
    let rule = |name: &str, pattern: Option<&str>, tests| LogRule {
        name: name.into(),
        logs: None,
        pattern: pattern.map(String::from),
        tests,
        after: Vec::new(),
        report: When::EACH,
        severity: 3,
    };
    let status = FieldTest {
        field: "http.status".into(),
        operator: FieldOperator::Greater,
        value: FieldValue::Number(500.0),
    };
    let rules =
        [rule("a", Some(r"timeout (after (?<took>\S+))?"), Vec::new()), rule("b", None, vec![status])];
    let rules = Arc::new(CompiledRules::compile(&rules).expect("rules"));
    let now: Timestamp = "2026-01-31T12:00:01Z".parse().expect("a time");
    fuzz!(LOGS, |text: &str| {
        for framing in [Framing::Lines, Framing::Container] {
            let mut engine = Engine::new(rules.clone(), str::to_string);
            let mut log = Log::new("a", LogSource::new(), Default::default(), Timestamp::MIN);
            let mut found = Vec::new();
            let input =
                ReadChunk { bytes: text.as_bytes(), framing, file: 0, offset: 0, next: AfterInput::End, now };
            assert_eq!(engine.read(&mut log, input, &mut found), text.len());
            log.tick(&rules, now, &mut found);
            log.end(now, &mut found);
            assert!(found.iter().all(|finding| finding.started <= now && finding.lines.len() <= 5));
        }
    });
}

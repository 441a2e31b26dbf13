//! The command `stats` shows how incidents ended and how successful each rule was.

use crate::App;
use crate::access::guard::Guard;
use crate::cards::{Card, CardField, Table, Tone, draw};
use crate::commands::grammar::OwnLine;
use crate::commands::reply::{Caller, CommandResult, Reply};
use crate::shown::Shown;
use jiff::SignedDuration;
use ledger::RuleFigures;
use model::Refusal;

pub async fn show(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    if !app.may_read_everything(&caller.who, caller.now) {
        let reason = "These figures cover all clusters, and policy does not let you read all of them.".into();
        return Ok(Reply::Refused(Refusal::Policy { reason }));
    }
    let days = command.matches.get_one::<u16>("days").copied().unwrap_or(30);
    let since = caller.now - SignedDuration::from_hours(24 * i64::from(days));
    let named =
        |(word, count): (String, i64)| CardField::new(&word.replace('_', " "), Shown::own(count.to_string()));
    Ok(Reply::public(Card {
        fields: app.ledger.incidents().incident_figures(since).await?.into_iter().map(named).collect(),
        table: by_rule(app.ledger.incidents().rule_figures(since).await?),
        footer: Some("Times are medians of the fixes that helped.".into()),
        guard: Guard::everything(),
        ..Card::titled(Tone::Neutral, format!("Incidents of the last {days} days"))
    }))
}

/// Returns a table with one row per rule, or `None` if no rule did anything.
pub fn by_rule(rules: Vec<RuleFigures>) -> Option<Table> {
    let seconds =
        |value: Option<f64>| value.map_or("-".to_string(), |value| draw::length(value.round() as i64));
    let row = |rule: RuleFigures| {
        let counts = [rule.begun, rule.healed, rule.ineffective, rule.rolled_back, rule.not_done];
        let times = [rule.propose_s, rule.approve_s, rule.act_s, rule.recover_s];
        let counts = counts.iter().map(ToString::to_string);
        [rule.rule].into_iter().chain(counts).chain(times.map(seconds)).collect()
    };
    let header = [
        "rule",
        "started",
        "healed",
        "no effect",
        "undone",
        "not run",
        "until proposed",
        "until approved",
        "until run",
        "until healed",
    ];
    Table::new(&header, rules.into_iter().map(row), [])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_never_negative() {
        // A measured time can be negative, because the clocks of Petrel and the database can
        // differ.
        let times = [Some(-0.2), Some(3.6), Some(600.0), None];
        let [propose_s, approve_s, act_s, recover_s] = times;
        let (begun, healed, ineffective, rolled_back, not_done) = (1, 1, 0, 0, 0);
        let rule = RuleFigures {
            rule: "back".into(),
            begun,
            healed,
            ineffective,
            rolled_back,
            not_done,
            propose_s,
            approve_s,
            act_s,
            recover_s,
        };
        assert_eq!(by_rule(vec![rule]).unwrap().rows[0][6..], ["0 s", "4 s", "10 min", "-"]);
    }
}

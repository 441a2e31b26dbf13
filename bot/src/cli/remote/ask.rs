//! `petrel ask "<command>"`: sends a command through the API.

use super::api::PetrelClient;
use crate::cli::output::print;
use anyhow::{Context, Result, bail, ensure};
use app::cards::{Card, StepLineState, Tone, draw, visible};
use app::commands::grammar::OwnCommand;
use clap::Args;
use serde_json::{Value, json};
use std::{process::ExitCode, time::Duration};

#[derive(Args)]
pub struct AskArgs {
    /// The command as in chat, with or without quotes around it
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    command: Vec<String>,
    #[command(flatten)]
    call: CallArgs,
}

/// Options for sending a command.
#[derive(Args)]
pub struct CallArgs {
    /// The address of Petrel
    #[arg(long, env = "PETREL_URL", default_value = "http://127.0.0.1:8420")]
    url: String,
    /// Idempotency key: sending the same key again makes no second request [default: a new key]
    #[arg(long)]
    key: Option<String>,
    /// Wait until the request has ended, or `verify` has a verdict, and show the progress
    #[arg(long)]
    wait: bool,
    /// Print the API's answer as JSON
    #[arg(long)]
    json: bool,
}

const POLL: Duration = Duration::from_millis(300);
/// Each `verify` reads the cluster, and is an entry of the audit log.
const VERDICT_POLL: Duration = Duration::from_secs(5);
/// Petrel or the cluster can be away for a minute while a pipeline waits.
const MAX_FAILED_POLLS: u32 = 12;

const OPTIONS_FIRST: &str =
    "put the options of `petrel ask` before the command: petrel ask --wait \"COMMAND\"";

impl AskArgs {
    pub async fn run(mut self) -> Result<ExitCode> {
        self.take_late_options()?;
        let body = match self.command.as_slice() {
            [line] => json!({ "line": line }),
            words => json!({ "words": words }),
        };
        let code = self.call.send(&body).await?;
        if code == ExitCode::from(2) && self.command.iter().any(|word| is_switch(word)) {
            eprintln!("hint: {OPTIONS_FIRST}");
        }
        Ok(code)
    }

    /// Accepts `--wait` and `--json` after a quoted command. After an unquoted command, these
    /// options count as part of the command.
    fn take_late_options(&mut self) -> Result<()> {
        let [line, rest @ ..] = self.command.as_slice() else { return Ok(()) };
        if !rest.iter().all(|word| is_switch(word)) {
            ensure!(!line.contains(' '), "put the whole command inside the quotes, and {OPTIONS_FIRST}");
            return Ok(());
        }
        self.call.wait |= rest.iter().any(|word| word == "--wait");
        self.call.json |= rest.iter().any(|word| word == "--json");
        self.command.truncate(1);
        Ok(())
    }
}

fn is_switch(word: &str) -> bool {
    matches!(word, "--wait" | "--json")
}

impl CallArgs {
    /// Exit code 0: Petrel answered, or the request succeeded. Without `--wait`, an unfinished
    /// request counts as success. Exit code 1: the request did not succeed, or its result is not
    /// known. Exit code 2: Petrel refused the command.
    pub async fn send(self, body: &Value) -> Result<ExitCode> {
        let api = PetrelClient::new(&self.url)?;
        let key = self.key.clone().unwrap_or_else(|| model::RequestId::new().to_string());
        let answered = api.ask(&key, body).await;
        if !answered.as_ref().is_ok_and(|(status, _)| !status.is_server_error()) {
            eprintln!(
                "If Petrel has received the command, it may run. To repeat it safely, put --key {key} before it."
            );
        }
        let (status, mut answer) = answered?;
        if !status.is_success() {
            let text = |name| visible::block(answer[name].as_str().unwrap_or_default());
            eprintln!("{}\n{}", text("title"), text("detail"));
            return Ok(ExitCode::from(if status.is_server_error() { 1 } else { 2 }));
        }
        let first = body["line"].as_str().or(body["words"][0].as_str()).unwrap_or_default();
        let command = first.split_whitespace().next();
        if command == Some(OwnCommand::Verify.name()) {
            return self.await_verdict(&api, body, answer).await;
        }
        if answer["request"].is_null() {
            self.show(&answer, &answer["card"])?;
            return Ok(ExitCode::SUCCESS);
        }
        let id = answer["request"]["id"].as_str().context("Petrel's response has no request id")?.to_string();
        if self.wait && answer["request"]["done"] == false {
            eprintln!(
                "Request {id} continues if you stop waiting. To wait again, put --key {key} before the command."
            );
        }
        let mut shown = String::new();
        while self.wait && answer["request"]["done"] == false {
            let card: Card = serde_json::from_value(answer["request"]["card"].clone())
                .context("Petrel's response does not describe the request")?;
            let line = progress(&card);
            if line != shown && !self.json {
                eprintln!("{}", visible::line(&line));
                shown = line;
            }
            tokio::time::sleep(POLL).await;
            answer["request"] = api.request(&id).await?;
        }
        self.show(&answer, &answer["request"]["card"])?;
        if let Some(clusters) = answer["request"]["parameters"]["then"].as_str().filter(|_| self.wait) {
            eprintln!(
                "This result does not cover {}. --wait does not wait for the clusters in --then; check them with `release`.",
                visible::line(clusters)
            );
        }
        Ok(match answer["request"]["state"].as_str() {
            Some("cancelled") if command == Some("cancel") => ExitCode::SUCCESS,
            Some("denied") if command == Some("deny") => ExitCode::SUCCESS,
            Some(
                "refused" | "denied" | "expired" | "cancelled" | "failed" | "rolled_back" | "unknown"
                | "unverified",
            ) => ExitCode::FAILURE,
            _ => ExitCode::SUCCESS,
        })
    }

    /// Repeats `verify` until it has a verdict. Only a good one gives the exit code 0.
    async fn await_verdict(&self, api: &PetrelClient, body: &Value, mut answer: Value) -> Result<ExitCode> {
        let (mut shown, mut failures) = (String::new(), 0);
        loop {
            let card: Card =
                serde_json::from_value(answer["card"].clone()).context("Petrel's response has no card")?;
            if !self.wait || card.tone != Tone::Working {
                self.show(&answer, &answer["card"])?;
                return Ok(if card.tone == Tone::Good { ExitCode::SUCCESS } else { ExitCode::FAILURE });
            }
            let line = progress(&card);
            if line != shown && !self.json {
                eprintln!("{}", visible::line(&line));
                shown = line;
            }
            tokio::time::sleep(VERDICT_POLL).await;
            match api.ask(&model::RequestId::new().to_string(), body).await {
                Ok((status, next)) if status.is_success() => (answer, failures) = (next, 0),
                _ if failures < MAX_FAILED_POLLS => failures += 1,
                failed => {
                    bail!("no verdict: {}", visible::block(failed?.1["detail"].as_str().unwrap_or_default()))
                }
            }
        }
    }

    fn show(&self, answer: &Value, card: &Value) -> Result<()> {
        if self.json {
            return print(&format!("{answer:#}\n"));
        }
        let card: Card = serde_json::from_value(card.clone())
            .context("Petrel's response does not describe the request")?;
        print(&draw::text(&card, |path| format!("{}{path}", self.url.trim_end_matches('/'))))
    }
}

/// Returns the state of a request in one line.
fn progress(card: &Card) -> String {
    let step = card
        .steps
        .iter()
        .find(|step| step.state == StepLineState::Working)
        .map(|step| format!(" · {}", step.text));
    let text = card.text.as_ref().map(|text| format!(" · {text}"));
    format!(
        "[{}] {}{}{}",
        card.status.as_deref().unwrap_or(""),
        card.title,
        step.unwrap_or_default(),
        text.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        ask: AskArgs,
    }

    fn parse(words: &[&str]) -> Result<AskArgs> {
        let mut ask = Line::try_parse_from(["ask"].iter().chain(words))?.ask;
        ask.take_late_options()?;
        Ok(ask)
    }

    #[test]
    fn wait_and_json_may_follow_a_quoted_command() {
        let ask = parse(&["restart deploy/a", "--wait", "--json"]).unwrap();
        assert_eq!(ask.command, ["restart deploy/a"]);
        assert!(ask.call.wait && ask.call.json);
        assert_eq!(parse(&["label", "node/a", "--key", "tier"]).unwrap().command.len(), 4);
        let error = parse(&["restart deploy/a", "--key", "k"]).err().unwrap();
        assert!(error.to_string().contains("before the command"), "{error}");
    }
}

//! Files that people attach to a command in Slack or Discord.

use super::grammar;
use crate::settings::Config;
use connect::outside::{body, client_for, is_loopback};
use ledger::ChatEvent;
use model::{Platform, RoomId};
use reqwest::Url;
use secrecy::{ExposeSecret, SecretString};
use std::time::Duration;
use text::yaml;

const MAX_FILE_BYTES: usize = 1 << 20;
const MAX_FILES: usize = 10;
const WITHIN: Duration = Duration::from_secs(10);

/// Returns the event for a command with attached files. Ignores the files if the command takes
/// none. An empty URL stands for a file that the platform does not offer for download.
pub fn event(text: String, urls: Vec<String>) -> ChatEvent {
    let command = grammar::bare(&text);
    match urls.is_empty() || !grammar::takes_file(grammar::attached(command).line) {
        true => ChatEvent::Line { text },
        false => ChatEvent::Files { text: command.to_string(), urls },
    }
}

/// Returns the command with its attached files below it. The error is a sentence for people.
pub async fn append(config: &Config, room: &RoomId, text: &str, urls: &[String]) -> Result<String, String> {
    if grammar::attached(text).file.is_some() {
        return Err("The command has both an attached file and text below it. Send only one of them".into());
    }
    Ok(format!("{text}\n{}", download(config, room, urls).await?))
}

/// Downloads the files and joins them like YAML documents. The error is a sentence for people.
pub async fn download(config: &Config, room: &RoomId, urls: &[String]) -> Result<String, String> {
    if urls.len() > MAX_FILES {
        return Err(format!("A command can have at most {MAX_FILES} files"));
    }
    if urls.iter().any(String::is_empty) {
        return Err("An attached file is not available. Upload it, or paste it below the command".into());
    }
    let mut texts = Vec::new();
    for url in urls {
        let source = source(config, room, url).ok_or("Petrel does not download files from this address")?;
        texts.push(download_file(url, source).await?);
    }
    join(&texts)
}

/// Joins files like YAML documents. Checks the syntax of each of several files, because the line
/// numbers of the joined text would match none of them.
pub fn join(files: &[String]) -> Result<String, String> {
    for (index, file) in files.iter().enumerate().filter(|_| files.len() > 1) {
        yaml::check_syntax(file)
            .map_err(|problem| format!("File {} of {} {problem}", index + 1, files.len()))?;
    }
    Ok(files.join("\n---\n"))
}

/// The platform that stores an attached file.
enum FilePlatform<'a> {
    /// Downloads from Slack need the bot's token.
    Slack(&'a SecretString),
    Discord,
}

async fn download_file(url: &str, source: FilePlatform<'_>) -> Result<String, String> {
    let lost = |error: reqwest::Error| {
        tracing::warn!(error = %error.without_url(), "cannot download an attached file");
        "The attached file cannot be downloaded. Send it again, or paste it below the command".to_string()
    };
    let mut call = client_for(url).timeout(WITHIN).build().map_err(lost)?.get(url);
    if let FilePlatform::Slack(token) = source {
        call = call.bearer_auth(token.expose_secret());
    }
    let mut answer = call.send().await.and_then(reqwest::Response::error_for_status).map_err(lost)?;
    // `error_for_status` accepts redirects. Slack redirects if the app lacks a scope.
    if !answer.status().is_success() {
        tracing::warn!(status = %answer.status(), "cannot download an attached file");
        let advice = match source {
            FilePlatform::Slack(_) => "ask an admin to give the Slack app the scope files:read",
            FilePlatform::Discord => "send it again",
        };
        return Err(format!("Petrel cannot read the attached file. Paste it below the command, or {advice}"));
    }
    let bytes =
        body(&mut answer, MAX_FILE_BYTES).await.map_err(lost)?.ok_or("A file can have at most 1 MB")?;
    text::file::decode(&bytes).map_err(|error| format!("The attached file is not a text file: {error}"))
}

/// Returns the chat platform that hosts a file, or `None` if the URL does not belong to the room's
/// platform. This check stops a forged message from sending Petrel's token to another server.
fn source<'a>(config: &'a Config, room: &RoomId, url: &str) -> Option<FilePlatform<'a>> {
    let url = Url::parse(url).ok()?;
    let is_at = |base: &str, host: &str| {
        let test = is_loopback(base) && Url::parse(base).is_ok_and(|base| base.origin() == url.origin());
        test || url.scheme() == "https" && url.host_str() == Some(host) && url.port().is_none()
    };
    match room.platform()? {
        Platform::Slack => {
            let slack = config.slack.as_ref()?;
            let api = Url::parse(&slack.api_url).ok()?;
            let host = format!("files.{}", api.host_str()?);
            is_at(&slack.api_url, &host).then_some(FilePlatform::Slack(&slack.bot_token))
        }
        Platform::Discord => {
            let discord = config.discord.as_ref()?;
            is_at(&discord.api_url, "cdn.discordapp.com").then_some(FilePlatform::Discord)
        }
        Platform::Console => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_has_the_line_number_of_its_own_file() {
        let wrong = "\nkind: Service\nspec: a: b\n";
        for command in [format!("apply shop\n{wrong}"), format!("apply shop\n```yaml\n{wrong}```")] {
            let problem = yaml::check_syntax(grammar::attached(&command).file.unwrap()).unwrap_err();
            assert_eq!(problem, "is not valid YAML in line 3, column 8");
        }
        let said = join(&["kind: Pod\n".into(), wrong.into()]).unwrap_err();
        assert_eq!(said, "File 2 of 2 is not valid YAML in line 3, column 8");
    }
}

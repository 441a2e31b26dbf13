//! Checks the Discord settings for `petrel check`: the token, the application, the guilds and the
//! channels.

use super::{api::DiscordApi, rest::Failed};
use crate::slash::command;
use crate::slash::command::RegistrationScope;
use app::chat::check::CheckLine;
use app::settings::{Config, DIRECT, DiscordConfig};
use model::Platform;
use serde_json::Value;
use serenity::all::Permissions;

/// The permissions that the bot needs in a channel, with their names in Discord.
const NEEDED: [(Permissions, &str); 6] = [
    (Permissions::VIEW_CHANNEL, "View Channel"),
    (Permissions::SEND_MESSAGES, "Send Messages"),
    (Permissions::SEND_MESSAGES_IN_THREADS, "Send Messages in Threads"),
    (Permissions::EMBED_LINKS, "Embed Links"),
    (Permissions::ATTACH_FILES, "Attach Files"),
    (Permissions::READ_MESSAGE_HISTORY, "Read Message History"),
];

/// Without the further permission, people start the threads of incidents themselves.
fn wanted() -> Permissions {
    needed() | Permissions::CREATE_PUBLIC_THREADS
}

fn needed() -> Permissions {
    NEEDED.iter().map(|(permission, _)| *permission).collect()
}

pub async fn check(config: &Config) -> Vec<CheckLine> {
    let Some(discord) = &config.discord else { return Vec::new() };
    let api = match DiscordApi::new(discord, &config.address("")) {
        Ok(api) => api,
        Err(error) => {
            return vec![CheckLine::bad("discord", error.to_string(), "check this machine's certificates")];
        }
    };
    let mut found = Vec::new();
    let bot = match api.read("identify the bot", "users/@me".into()).await {
        Ok(bot) => bot,
        Err(error) => {
            return vec![match error {
                Failed::Token(_) | Failed::Refused { status: 401, .. } => CheckLine::bad(
                    "discord",
                    "Discord rejects the bot's token".into(),
                    "put a new bot token (developer portal, page Bot, Reset Token) into the token file; do not use the client secret",
                ),
                Failed::Limited(_) => CheckLine::bad(
                    "discord",
                    error.to_string(),
                    "wait; Discord also blocks an address if other programs there send invalid requests",
                ),
                _ => {
                    let fix = format!("can this machine reach {}?", discord.api_url);
                    CheckLine::bad("discord", error.to_string(), &fix)
                }
            }];
        }
    };
    let name = bot["username"].as_str().unwrap_or("?");
    found.push(CheckLine::good("discord", format!("the token belongs to the bot {name}")));
    let invite = invite(&application(&api, discord, &mut found).await);
    gateway(&api, &mut found).await;
    for guild in &discord.guilds {
        in_guild(&api, guild, &invite, &mut found).await;
    }
    commands(&api, &discord.guilds, &invite, &mut found).await;
    for room in config.rooms.iter().filter(|room| room.id.is_on(Platform::Discord)) {
        if let Some((guild, channel)) = room.id.local_id().split_once(':')
            && guild != DIRECT
        {
            in_channel(&api, &bot, guild, channel, &mut found).await;
        }
    }
    found
}

/// Compares the settings with the application of the token. Returns the application's id.
async fn application(api: &DiscordApi, config: &DiscordConfig, found: &mut Vec<CheckLine>) -> String {
    let application = match api.read("describe the application", "applications/@me".into()).await {
        Ok(application) => application,
        Err(error) => {
            found.push(CheckLine::warning(
                "discord",
                error.to_string(),
                "try again; Petrel could not compare the application's id and key",
            ));
            return config.application_id.clone();
        }
    };
    let id = application["id"].as_str().unwrap_or("?").to_string();
    if id != config.application_id {
        let text = format!("application_id is {}, and the token belongs to {id}", config.application_id);
        found.push(CheckLine::bad(
            "discord",
            text,
            "copy application_id and the token from the same application",
        ));
    }
    let Some(key) = &config.public_key else {
        if let Some(url) = application["interactions_endpoint_url"].as_str() {
            let text = format!(
                "Discord sends interactions to {url}, but without public_key Petrel cannot verify them"
            );
            found.push(CheckLine::bad(
                "discord",
                text,
                "set public_key, or clear Interactions Endpoint URL (page General Information)",
            ));
        }
        return id;
    };
    match application["verify_key"].as_str() {
        Some(theirs) if theirs == hex::encode(key.as_bytes()) => {}
        _ => found.push(CheckLine::bad(
            "discord",
            "public_key belongs to another application".into(),
            "copy the public key from the developer portal, page General Information",
        )),
    }
    match application["interactions_endpoint_url"].as_str() {
        Some(url) if url.ends_with("/discord/interactions") => {
            found.push(CheckLine::good("discord", format!("Discord sends interactions to {url}")))
        }
        Some(url) => found.push(CheckLine::warning(
            "discord",
            format!("interactions go to {url}"),
            "set Interactions Endpoint URL to Petrel's address followed by /discord/interactions",
        )),
        None => found.push(CheckLine::good(
            "discord",
            "interactions arrive over the gateway, because no Interactions Endpoint URL is set".into(),
        )),
    }
    id
}

async fn gateway(api: &DiscordApi, found: &mut Vec<CheckLine>) {
    match api.gateway().await {
        Ok(gateway) if gateway.session_start_limit.remaining == 0 => {
            let text = "the bot has used up its gateway sessions for today".into();
            found.push(CheckLine::warning(
                "discord",
                text,
                "find out why Petrel reconnects so often; Discord allows 1,000 sessions a day",
            ));
        }
        Ok(_) => found.push(CheckLine::good(
            "discord",
            "Discord allows new gateway sessions (the WebSocket is not tested)".into(),
        )),
        Err(error) => found.push(CheckLine::bad("discord", error.to_string(), "check the network")),
    }
}

async fn in_guild(api: &DiscordApi, guild: &str, invite: &str, found: &mut Vec<CheckLine>) {
    let what = format!("discord guild {guild}");
    match api.read("describe a guild", format!("guilds/{guild}")).await {
        Ok(described) => found.push(CheckLine::good(
            &what,
            format!("the bot is in {}", described["name"].as_str().unwrap_or("it")),
        )),
        Err(error) => {
            let why = if error.is_status(403) || error.is_status(404) {
                "the bot is not in this guild".into()
            } else {
                error.to_string()
            };
            found.push(CheckLine::bad(&what, why, invite));
        }
    }
}

async fn commands(api: &DiscordApi, guilds: &[String], invite: &str, found: &mut Vec<CheckLine>) {
    for scope in command::scopes(guilds) {
        let what = match scope {
            RegistrationScope::Guild(guild) => format!("discord commands in {guild}"),
            RegistrationScope::DirectMessages => "discord commands in direct messages".into(),
            RegistrationScope::Everywhere => "discord commands".into(),
        };
        match api.commands(scope.guild()).await {
            Ok(there) if command::is_same(&there, &command::definition(scope)) => {
                found.push(CheckLine::good(&what, "/petrel is registered".into()))
            }
            Ok(_) => found.push(CheckLine::warning(
                &what,
                "/petrel is missing or outdated".into(),
                "`petrel serve` registers it when it starts",
            )),
            Err(error) if error.is_status(403) || error.is_status(404) => {
                let why = "/petrel cannot be registered there, because the bot was not invited with the scope applications.commands";
                found.push(CheckLine::bad(&what, why.into(), invite));
            }
            Err(error) => found.push(CheckLine::bad(&what, error.to_string(), "try again")),
        }
    }
}

async fn in_channel(api: &DiscordApi, bot: &Value, guild: &str, channel: &str, found: &mut Vec<CheckLine>) {
    let what = format!("room discord:{guild}:{channel}");
    let described = match api.read("describe a channel", format!("channels/{channel}")).await {
        Ok(described) => described,
        Err(error) => {
            let (why, fix) = match error {
                Failed::Refused { status: 403, .. } => (
                    "the bot cannot see the channel".into(),
                    "give the bot View Channel in the channel's permissions",
                ),
                Failed::Refused { status: 404, .. } => {
                    ("there is no such channel".into(), "check the guild id and the channel id")
                }
                error => (error.to_string(), "try again"),
            };
            return found.push(CheckLine::bad(&what, why, fix));
        }
    };
    let name = described["name"].as_str().unwrap_or(channel);
    if described["guild_id"].as_str().is_some_and(|there| there != guild) {
        return found.push(CheckLine::bad(
            &what,
            format!("#{name} is in another guild"),
            "check the guild id and the channel id",
        ));
    }
    if let Some(kind) = kind_without_messages(&described) {
        let why = format!("#{name} is a {kind}, which takes no messages");
        return found.push(CheckLine::bad(
            &what,
            why,
            "use the id of a text channel, a thread or a forum's post",
        ));
    }
    let (roles, member) = (
        api.read("describe the roles", format!("guilds/{guild}/roles")).await,
        api.read(
            "describe the bot's roles",
            format!("guilds/{guild}/members/{}", bot["id"].as_str().unwrap_or_default()),
        )
        .await,
    );
    let (Ok(roles), Ok(member)) = (roles, member) else {
        return found.push(CheckLine::warning(
            &what,
            format!("#{name} exists, but the bot's permissions cannot be read"),
            "type /petrel there to test them",
        ));
    };
    let may = allowed(guild, bot["id"].as_str().unwrap_or_default(), &roles, &member, &described);
    let missing: Vec<&str> =
        NEEDED.iter().filter(|(permission, _)| !may.contains(*permission)).map(|(_, name)| *name).collect();
    if missing.is_empty() {
        found.push(CheckLine::good(&what, format!("the bot can post in #{name}")));
    } else {
        found.push(CheckLine::bad(
            &what,
            format!("in #{name} the bot lacks: {}", missing.join(", ")),
            "grant these permissions to the bot's role in the channel",
        ));
    }
}

/// Names the type of a channel that contains only threads or other channels:
/// <https://docs.discord.com/developers/resources/channel#channel-object-channel-types>.
fn kind_without_messages(channel: &Value) -> Option<&'static str> {
    match channel["type"].as_u64()? {
        4 => Some("category"),
        14 => Some("directory"),
        15 => Some("forum"),
        16 => Some("media channel"),
        _ => None,
    }
}

/// Returns the bot's permissions in a channel, as in
/// <https://docs.discord.com/developers/topics/permissions#permission-hierarchy>.
fn allowed(guild: &str, bot: &str, roles: &Value, member: &Value, channel: &Value) -> Permissions {
    let bits = |value: &Value| {
        let number = value.as_u64().or_else(|| value.as_str()?.parse().ok()).unwrap_or(0);
        Permissions::from_bits_truncate(number)
    };
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let own: Vec<String> =
        list(&member["roles"]).iter().filter_map(|role| role.as_str().map(str::to_string)).collect();
    let has = |id: Option<&str>| id.is_some_and(|id| id == guild || own.iter().any(|role| role == id));
    let roles = list(roles);
    let mut may = roles
        .iter()
        .filter(|role| has(role["id"].as_str()))
        .fold(Permissions::empty(), |may, role| may | bits(&role["permissions"]));
    if may.contains(Permissions::ADMINISTRATOR) {
        return Permissions::all();
    }
    let overwrites = list(&channel["permission_overwrites"]);
    let of = |fits: &dyn Fn(&str) -> bool| {
        let fitting = overwrites.iter().filter(|overwrite| overwrite["id"].as_str().is_some_and(fits));
        fitting.fold((Permissions::empty(), Permissions::empty()), |(allow, deny), overwrite| {
            (allow | bits(&overwrite["allow"]), deny | bits(&overwrite["deny"]))
        })
    };
    // Discord applies the overwrites in this order: for everybody, for the roles, for the bot.
    for (allow, deny) in [
        of(&|id| id == guild),
        of(&|id| id != guild && own.iter().any(|role| role == id)),
        of(&|id| id == bot),
    ] {
        may = (may - deny) | allow;
    }
    may
}

/// Returns the advice to invite the bot, with the URL for the browser.
fn invite(application: &str) -> String {
    format!(
        "invite it: https://discord.com/oauth2/authorize?client_id={application}&scope=bot+applications.commands&permissions={}",
        wanted().bits()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn permissions_follow_discords_order_of_overwrites() {
        let all = needed().bits().to_string();
        let roles = json!([{ "id": "g", "permissions": "0" }, { "id": "r", "permissions": all }, { "id": "x", "permissions": "8" }]);
        let member = json!({ "roles": ["r"] });
        let may = |overwrites: Value| {
            allowed("g", "b", &roles, &member, &json!({ "permission_overwrites": overwrites }))
        };
        assert_eq!(may(json!([])), needed());
        let send = Permissions::SEND_MESSAGES.bits().to_string();
        assert_eq!(needed() - may(json!([{ "id": "g", "deny": send }])), Permissions::SEND_MESSAGES);
        assert_eq!(may(json!([{ "id": "g", "deny": send }, { "id": "b", "allow": send }])), needed());
        assert_eq!(may(json!([{ "id": "x", "deny": send }])), needed(), "not the bot's role");
    }

    #[test]
    fn the_invitation_asks_for_the_documented_permissions() {
        assert_eq!(wanted().bits(), 309_237_763_072);
    }
}

//! Translates a configuration of Botkube 1.x: <https://docs.botkube.io/configuration/>.

use super::botkube_chart::with_defaults;
use serde_json::{Map, Value, json};
use text::json::items;

pub struct ImportedConfig {
    /// The content of `petrel.toml`.
    pub config: String,
    /// The content of `policy.toml`.
    pub policy: String,
    /// Settings that a person must add, and Botkube features without a counterpart.
    pub to_do: Vec<String>,
}

/// Kubernetes verbs that change nothing.
const READS: [&str; 3] = ["get", "list", "watch"];

pub fn translate(text: &str) -> Result<ImportedConfig, String> {
    let from = with_defaults(text)?;
    if !from["communications"].is_object() {
        return Err(
            match from["existingCommunicationsSecretName"].as_str().filter(|name| !name.is_empty()) {
                Some(secret) => {
                    format!("the file has no `communications`; add them from the Secret {secret}")
                }
                None => "the file has no `communications`, so it is not a Botkube 1.x configuration".into(),
            },
        );
    }
    let mut to_do = vec![
        "Add the people to policy.toml. Botkube gives rights to channels, but Petrel gives them to people."
            .to_string(),
        "Botkube's RBAC limits on reading are not imported. To limit reading, add policy rules with action = \"query\"."
            .to_string(),
    ];
    let called = word(&from["settings"]["clusterName"]).unwrap_or_default();
    let cluster = name(&called);
    if cluster != called {
        to_do.push(format!(
            "Check the cluster's name {cluster}: clusterName is missing or not valid in Petrel."
        ));
    }
    let mut settings = json!({"name": cluster, "watch": true});
    let sources: Vec<Plugin> = plugins(&from["sources"]).collect();
    translate_sources(&sources, &mut settings, &mut to_do);
    let executors: Vec<Plugin> = plugins(&from["executors"]).collect();
    to_do.extend(executors.iter().filter_map(|executor| executor_to_do(&from["rbac"], executor)));
    let mut config = json!({
        "database": {"private": "petrel-data"}, "policy": {"file": "policy.toml"}, "cluster": [settings],
    });
    let mut channels: Vec<BotkubeChannel> = Vec::new();
    for (platform, to) in platforms(&from["communications"]) {
        let is_slack = matches!(platform.as_str(), "socketSlack" | "slack" | "cloudSlack");
        if is_slack {
            config["slack"] =
                json!({"bot_token_file": "slack-bot.token", "app_token_file": "slack-app.token"});
        } else if platform == "discord" {
            let id = word(&to["botID"]).unwrap_or_else(|| {
                to_do.push("In petrel.toml, fill in application_id: the file has no exact botID.".into());
                "APPLICATION".into()
            });
            config["discord"] = json!({"application_id": id, "token_file": "discord.token"});
        } else {
            to_do.push(format!("Petrel has no counterpart of the platform {platform}."));
            continue;
        }
        to_do.push(format!("Store the tokens of {platform} in the files that petrel.toml names."));
        for (alias, channel) in to["channels"].as_object().into_iter().flatten() {
            add_channel(&mut channels, is_slack, alias, channel);
        }
    }
    if channels.is_empty() {
        to_do.push("The file enables no channel of Slack or Discord. Add a [[room]] to petrel.toml.".into());
    }
    let (mut rooms, mut may_change) = (Vec::new(), false);
    for channel in &channels {
        let kubectl =
            executors.iter().filter(|one| one.name == "kubectl" && channel.executors.contains(&one.alias));
        let kubectl: Vec<bool> = kubectl.map(|one| changes(&from["rbac"], &one.context["rbac"])).collect();
        let mut room = json!({"id": room_id(channel, &rooms, &mut to_do), "cluster": cluster});
        if !kubectl.contains(&true) {
            let reads =
                capacity::BUILT_IN.queries().map(|query| query.name()).filter(|_| !kubectl.is_empty());
            room["commands"] = reads.collect::<Vec<_>>().into();
        }
        may_change |= kubectl.contains(&true);
        let has_source = sources.iter().any(|source| channel.sources.contains(&source.alias));
        let hears = has_source && !channel.is_muted;
        room["notices"] = if hears { json!(["incidents", "approvals", "unknown"]) } else { json!([]) };
        let lacks =
            [(kubectl.is_empty(), "kubectl executor", "commands"), (!has_source, "source", "notices")];
        for (_, plugin, setting) in lacks.iter().filter(|(is_lacking, ..)| *is_lacking) {
            to_do.push(format!(
                "Channel {} is bound to no enabled {plugin}, so its room has no `{setting}`. If it has one \
                 in Botkube, import the output of `helm get values --all`.",
                channel.name
            ));
        }
        rooms.push(room);
    }
    config["room"] = rooms.into();
    to_do.extend(without_counterpart(&from));
    let config = toml::to_string(&config).map_err(|error| error.to_string())?;
    let config = format!(
        "# From a configuration of Botkube. docs/petrel.example.toml explains every setting.\n{config}"
    );
    Ok(ImportedConfig { config, policy: policy(may_change), to_do })
}

/// Adds Botkube's sources to the cluster's settings, or to `to_do` if they need manual work.
fn translate_sources(sources: &[Plugin], settings: &mut Value, to_do: &mut Vec<String>) {
    for source in sources {
        match source.name {
            "kubernetes" => {}
            "prometheus" => {
                match source.config["url"].as_str() {
                    Some(url) => settings["prometheus"] = json!({"url": url}),
                    None => to_do
                        .push("Add [cluster.prometheus] to petrel.toml: docs/capacity/METRICS.md.".into()),
                }
                to_do.push("Let Alertmanager send its alerts to Petrel: docs/heal/HEALING.md.".into());
            }
            other => to_do.push(format!("Source {} ({other}) has no counterpart.", source.alias)),
        }
    }
    if sources.iter().any(|source| source.name == "kubernetes" && is_filtered(source.config)) {
        to_do.push(
            "Petrel reports problems of all namespaces. To hide some, add a policy rule with action = \"query\".".into(),
        );
    }
}

/// Whether a Kubernetes source leaves out namespaces, for all resources or for some.
fn is_filtered(config: &Value) -> bool {
    let excludes = |namespaces: &Value| items(&namespaces["exclude"]).any(Value::is_string);
    let includes_all = |namespaces: &Value| items(&namespaces["include"]).any(|name| name == ".*");
    let filters = |namespaces: &Value| excludes(namespaces) || !includes_all(namespaces);
    // A resource without its own list uses the namespaces of the source.
    let overrides = |own: &Value| excludes(own) || items(&own["include"]).next().is_some() && filters(own);
    filters(&config["namespaces"]) || items(&config["resources"]).any(|one| overrides(&one["namespaces"]))
}

/// Returns the manual step that is left after importing a Botkube executor, if any.
fn executor_to_do(rbac: &Value, executor: &Plugin) -> Option<String> {
    let Plugin { alias, name, context, .. } = executor;
    if *name != "kubectl" {
        return Some(format!("Executor {alias} ({name}) has no counterpart."));
    }
    let groups = groups(rbac, &context["rbac"]);
    let has_user = context["rbac"]["user"]["type"].as_str().is_some_and(|mapping| !mapping.is_empty());
    (has_user || groups.is_empty() || groups.contains(&None)).then(|| {
        format!(
            "The file does not show all rights of executor {alias}, so its rooms may allow only reading. \
             Check `commands` in petrel.toml and the rule in policy.toml."
        )
    })
}

/// An enabled Botkube source or executor.
struct Plugin<'a> {
    /// The name by which channels refer to the plugin.
    alias: &'a str,
    /// The short name, such as `kubectl` for `botkube/kubectl@v1`.
    name: &'a str,
    config: &'a Value,
    context: &'a Value,
}

fn plugins(all: &Value) -> impl Iterator<Item = Plugin<'_>> {
    let groups = all.as_object().into_iter().flatten();
    groups.flat_map(|(alias, group)| {
        let plugins = group.as_object().into_iter().flatten().filter(|(_, plugin)| plugin["enabled"] == true);
        plugins.map(move |(name, plugin)| Plugin {
            alias,
            name: name.rsplit('/').next().and_then(|name| name.split('@').next()).unwrap_or_default(),
            config: &plugin["config"],
            context: &plugin["context"],
        })
    })
}

fn platforms(communications: &Value) -> impl Iterator<Item = (&String, &Value)> {
    let groups = communications.as_object().into_iter().flat_map(Map::values);
    groups.filter_map(Value::as_object).flatten().filter(|(_, platform)| platform["enabled"] == true)
}

/// Returns the static Kubernetes groups of a Botkube plugin, with `None` for each group that the
/// file does not define. `rbac` is the value of that name in Botkube's Helm chart.
fn groups<'a>(rbac: &'a Value, context: &Value) -> Vec<Option<&'a Value>> {
    let mapping = &context["group"];
    let find = |name: &str| {
        let name = format!("{}{name}", mapping["prefix"].as_str().unwrap_or_default());
        // `groups` is a map in newer versions of Botkube, and a list in older ones.
        let listed = items(&rbac["groups"]).find(|group| group["name"] == name.as_str());
        rbac["groups"].get(name.as_str()).or(listed).filter(|group| group["create"] != false)
    };
    let names = items(&mapping["static"]["values"]).filter_map(Value::as_str);
    names.filter(|_| mapping["type"] != "ChannelName").map(find).collect()
}

/// Whether a Botkube plugin may change objects through its Kubernetes groups.
fn changes(rbac: &Value, context: &Value) -> bool {
    let rules = groups(rbac, context).into_iter().flatten().flat_map(|group| items(&group["rules"]));
    rules.flat_map(|rule| items(&rule["verbs"])).any(|verb| !READS.iter().any(|reads| *verb == *reads))
}

/// A channel with the bindings of all communication groups that list it.
struct BotkubeChannel<'a> {
    is_slack: bool,
    name: String,
    id: Option<String>,
    executors: Vec<&'a str>,
    sources: Vec<&'a str>,
    is_muted: bool,
}

fn add_channel<'a>(channels: &mut Vec<BotkubeChannel<'a>>, is_slack: bool, alias: &str, channel: &'a Value) {
    let bound = |what: &str| items(&channel["bindings"][what]).filter_map(Value::as_str).collect();
    let id = word(&channel["id"]).or_else(|| word(&channel["channelID"]));
    let name = word(&channel["name"]).or(id.clone());
    let is_named = name.is_some();
    let new = BotkubeChannel {
        is_slack,
        name: name.unwrap_or_else(|| alias.into()),
        id,
        executors: bound("executors"),
        sources: bound("sources"),
        is_muted: channel["notification"]["disabled"] == true,
    };
    match channels
        .iter_mut()
        .find(|old| is_named && (old.is_slack, &old.name, &old.id) == (is_slack, &new.name, &new.id))
    {
        Some(old) => {
            old.executors.extend(new.executors);
            old.sources.extend(new.sources);
            old.is_muted &= new.is_muted;
        }
        None => channels.push(new),
    }
}

/// Returns an id that none of `rooms` has, with placeholders for the parts that Botkube does not
/// store.
fn room_id(channel: &BotkubeChannel, rooms: &[Value], to_do: &mut Vec<String>) -> String {
    let (place, what) =
        if channel.is_slack { ("slack:WORKSPACE", "workspace") } else { ("discord:SERVER", "server") };
    let letters = channel.id.as_ref().unwrap_or(&channel.name).chars().filter(char::is_ascii_alphanumeric);
    let letters = Some(letters.collect::<String>().to_uppercase()).filter(|letters| !letters.is_empty());
    let mut id = format!("{place}:{}", letters.as_deref().unwrap_or("CHANNEL"));
    while rooms.iter().any(|room| room["id"] == id) {
        id.push('X');
    }
    let what = match channel.id {
        Some(_) => format!("the id of the {what}"),
        None => format!("the ids of the {what} and the channel"),
    };
    to_do.push(format!("In petrel.toml, fill in {what} in {id} (channel {}).", channel.name));
    id
}

/// Returns a name or an id, which YAML reads as a number if it has no quotes. Returns `None` for a
/// number such as `1.2e+17`, in which Helm has rounded the id.
fn word(value: &Value) -> Option<String> {
    let text = value.as_str().filter(|text| !text.is_empty()).map(String::from);
    text.or_else(|| value.as_u64().map(|number| number.to_string()))
}

fn without_counterpart(from: &Value) -> Vec<String> {
    let names = |field: &str, is_used: fn(&Value) -> bool| -> Vec<&str> {
        let all = from[field].as_object().into_iter().flatten();
        all.filter(|(_, value)| is_used(value)).map(|(name, _)| name.as_str()).collect()
    };
    let mut to_do = Vec::new();
    let actions = names("actions", |action| action["enabled"] == true);
    if !actions.is_empty() {
        to_do.push(format!(
            "Write healing rules instead of the actions {}: docs/heal/HEALING.md.",
            actions.join(", ")
        ));
    }
    let aliases = names("aliases", Value::is_object);
    if !aliases.is_empty() {
        to_do.push(format!("Aliases have no counterpart: {}.", aliases.join(", ")));
    }
    to_do
}

fn policy(may_change: bool) -> String {
    let rule = match may_change {
        true => {
            "name = \"changes need a second person\"\naction = \"*\"\ndecide = \"approve\"\nfrom = [\"oncall\"]\n"
        }
        false => "name = \"only reading, as with Botkube\"\naction = \"*\"\ndecide = \"refuse\"\n",
    };
    format!(
        "# Who may do what: docs/access/POLICY.md.\n\n# Add everybody who uses Petrel, with their ids in Slack or Discord.\n\
         [[person]]\nname = \"admin\"\nidentities = [\"console:admin\"]\ngroups = [\"oncall\"]\n\n[[rule]]\n{rule}"
    )
}

/// Turns a text into a valid cluster name.
fn name(text: &str) -> String {
    let text: String =
        text.to_lowercase().chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
    match text.trim_matches('-') {
        "" | "not-configured" => "main".into(),
        name => name.chars().take(40).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use actions::policy::Policy;
    use std::path::Path;

    const BOTKUBE: &str = r"
settings: {clusterName: 'Prod EU'}
rbac:
  groups:
    - {name: readers, rules: [{verbs: [get, watch, list]}]}
    - {name: operators, rules: [{verbs: [get]}, {verbs: ['*']}]}
sources:
  errors:
    displayName: Errors
    botkube/kubernetes: {enabled: true, config: {namespaces: {include: ['.*']}}}
  metrics:
    botkube/prometheus@v1: {enabled: true, config: {url: 'http://prometheus:9090'}}
  cd:
    botkube/argocd: {enabled: true}
executors:
  look:
    botkube/kubectl@v1: {enabled: true, context: {rbac: {group: {type: Static, static: {values: [readers]}}}}}
    botkube/helm: {enabled: true}
  repair:
    botkube/kubectl: {enabled: true, context: {rbac: {group: {type: Static, static: {values: [operators]}}}}}
aliases: {k: {command: kubectl}}
actions:
  logs: {enabled: true, command: kubectl logs}
  unused: {enabled: false}
communications:
  default-group:
    socketSlack:
      enabled: true
      botToken: xoxb-secret
      channels:
        ops: {name: ops-eu, bindings: {executors: [look, repair], sources: [errors]}}
        dev: {name: dev, bindings: {executors: [look], sources: []}}
    discord:
      enabled: true
      botID: '42'
      channels:
        news: {id: '77', bindings: {executors: [], sources: [errors]}}
    teams: {enabled: true}
    mattermost: {enabled: false}
";

    #[test]
    fn channels_sources_and_permissions_become_rooms_notices_and_rules() {
        let translated = translate(BOTKUBE).unwrap();
        let mut table: toml::Table = toml::from_str(&translated.config).unwrap();
        assert_eq!(table["discord"]["application_id"].as_str(), Some("42"));
        // Remove the sections whose token files do not exist yet.
        table.retain(|name, _| !["slack", "discord"].contains(&name));
        let text = toml::to_string(&table).unwrap();
        let config = crate::config::parse(Path::new("/petrel.toml"), &text, &|_| None).unwrap();
        assert_eq!(config.clusters[0].name, "prod-eu");
        assert!(config.clusters[0].watch && config.clusters[0].prometheus.is_some());
        let room = |id: &str| config.room(&model::RoomId(id.into())).unwrap();
        let (ops, dev, news) =
            (room("slack:WORKSPACE:OPSEU"), room("slack:WORKSPACE:DEV"), room("discord:SERVER:77"));
        assert!(ops.allows_command("restart") && !ops.notices.is_empty());
        assert!(dev.allows_command("logs") && !dev.allows_command("restart") && dev.notices.is_empty());
        assert!(!news.allows_command("logs") && !news.notices.is_empty());
        let policy =
            Policy::parse("policy.toml", &translated.policy, &heal::rules::standard_catalogue()).unwrap();
        assert!(policy.enables_action("restart"));
        assert!(
            !Policy::parse("policy.toml", &super::policy(false), &heal::rules::standard_catalogue())
                .unwrap()
                .enables_action("restart")
        );
        assert!(!translated.config.contains("secret"), "tokens stay where they are");
    }

    fn rooms(values: &str) -> (Vec<Value>, String) {
        let translated = translate(values).unwrap();
        let config: Value = toml::from_str(&translated.config).unwrap();
        (items(&config["room"]).cloned().collect(), translated.to_do.join("\n"))
    }

    #[test]
    fn values_override_the_defaults_of_the_chart() {
        let values = |channel: &str| {
            format!(
                "communications: {{default-group: {{socketSlack: {{enabled: true, channels: {{{channel}}}}}}}}}\n\
                 executors: {{k8s-default-tools: {{botkube/kubectl: {{enabled: true}}}}}}"
            )
        };
        for (channel, reads, hears) in [
            ("default: {name: ops}", true, true),
            ("default: {name: ops, bindings: {sources: []}}", true, false),
            ("default: {name: ops, bindings: {executors: null}}", false, true),
            ("other: {name: ops, bindings: {sources: [k8s-all-events]}}", false, true),
            (
                "other: {name: ops, bindings: {executors: [k8s-default-tools], sources: [unknown]}}",
                true,
                false,
            ),
        ] {
            let (rooms, to_do) = rooms(&values(channel));
            let [room] = &rooms[..] else { panic!("{rooms:?}") };
            let has = |list: &str, name: &str| items(&room[list]).any(|item| item == name);
            assert_eq!((has("commands", "logs"), has("notices", "incidents")), (reads, hears), "{channel}");
            assert!(!has("commands", "restart") && !to_do.contains("all rights"), "{to_do}");
            assert_eq!(to_do.contains("helm get values --all"), !(reads && hears), "{to_do}");
        }
    }

    #[test]
    fn each_channel_becomes_one_room_with_an_id_of_its_own() {
        let values = "
communications:
  one:
    discord: {enabled: true, botID: 912345678901234567, channels: {a: {id: 1234567890123456789}, b: {id: 1.2e+18}}}
    socketSlack: {enabled: true, channels: {a: {name: ops-eu}, b: {name: ops_eu}, c: {name: 運用}, d: {name: 2027}}}
  two:
    socketSlack: {enabled: true, channels: {a: {name: ops-eu, bindings: {sources: [k8s-err-events]}}}}
";
        let (rooms, to_do) = rooms(values);
        let ids: Vec<&str> =
            rooms.iter().filter_map(|room| room["id"].as_str()?.rsplit(':').next()).collect();
        assert_eq!(ids, ["1234567890123456789", "B", "OPSEU", "OPSEUX", "CHANNEL", "2027"]);
        assert_eq!(rooms[2]["notices"][0], "incidents");
        assert!(to_do.contains("the server and the channel in discord:SERVER:B"), "{to_do}");
        assert!(translate(values).unwrap().config.contains("application_id = \"912345678901234567\""));
    }

    #[test]
    fn a_muted_channel_gets_no_notices() {
        let muted = BOTKUBE.replace("name: ops-eu,", "name: ops-eu, notification: {disabled: true},");
        let silent_rooms = |text: &str| translate(text).unwrap().config.matches("notices = []").count();
        assert_eq!([silent_rooms(BOTKUBE), silent_rooms(&muted)], [1, 2]);
    }

    #[test]
    fn groups_can_be_a_map_and_unknown_rights_are_listed() {
        let rbac = json!({"groups": {"ops": {"create": true, "rules": [{"verbs": ["patch"]}]}}});
        let group = |mapping: &str, name: &str| json!({"type": mapping, "static": {"values": [name]}});
        for (rights, may_change, is_listed) in [
            (json!({"group": group("Static", "ops")}), true, false),
            (json!({"group": group("Static", "other")}), false, true),
            (json!({"group": group("ChannelName", "ops")}), false, true),
            (json!({"group": group("Static", "ops"), "user": {"type": "Static"}}), true, true),
            (Value::Null, false, true),
        ] {
            let context = json!({"rbac": rights});
            let executor = Plugin { alias: "k", name: "kubectl", config: &Value::Null, context: &context };
            assert_eq!(changes(&rbac, &rights), may_change, "{rights}");
            assert_eq!(executor_to_do(&rbac, &executor).is_some(), is_listed, "{rights}");
        }
    }

    #[test]
    fn excluded_namespaces_and_those_of_one_resource_are_filters() {
        let all = json!({"include": [".*"], "exclude": []});
        let resource = |own: Value| json!({"namespaces": all, "resources": [{"namespaces": own}]});
        assert!(!is_filtered(&resource(Value::Null)) && !is_filtered(&resource(all.clone())));
        assert!(is_filtered(&json!({"namespaces": {"include": [".*"], "exclude": ["vault"]}})));
        assert!(is_filtered(&resource(json!({"include": ["shop"]}))));
        assert!(is_filtered(&resource(json!({"exclude": ["vault"]}))));
    }

    #[test]
    fn what_has_no_counterpart_is_listed() {
        let to_do = translate(BOTKUBE).unwrap().to_do.join("\n");
        for words in [
            "cd (argocd)",
            "look (helm)",
            "platform teams",
            "the actions logs:",
            "Aliases",
            "the cluster's name prod-eu",
            "(channel ops-eu)",
            "limits on reading are not imported",
        ] {
            assert!(to_do.contains(words), "{words}: {to_do}");
        }
        assert!(!to_do.contains("unused") && !to_do.contains("mattermost"), "{to_do}");
        assert!(translate("replicaCount: 1").is_err_and(|why| why.contains("communications")));
    }
}

//! Collects the settings of a pod's programs as one text, in which a runbook can search.

use cluster::views::core::{Container, PodSpec};
use std::collections::BTreeMap;

/// The data of ConfigMaps, by their name.
pub type ConfigMaps = BTreeMap<String, BTreeMap<String, String>>;

/// Returns the lines of the commands, of the variables as `NAME=value`, and of the mounted
/// ConfigMaps. Leaves out comments and the values of Secrets.
pub fn text(pod: &PodSpec, maps: &ConfigMaps) -> String {
    let data = |name: &String| maps.get(name).into_iter().flatten();
    let mut parts: Vec<String> = Vec::new();
    for Container { command, args, env, env_from, .. } in
        pod.init_containers.iter().flatten().chain(&pod.containers)
    {
        parts.extend(command.iter().chain(args).flatten().cloned());
        for source in env_from.iter().flatten() {
            let (prefix, map) =
                (source.prefix.as_deref().unwrap_or_default(), source.config_map_ref.as_ref());
            let pairs = map.into_iter().flat_map(|map| data(&map.name));
            parts.extend(pairs.map(|(name, value)| format!("{prefix}{name}={value}")));
        }
        for variable in env.iter().flatten() {
            let source = variable.value_from.as_ref().and_then(|source| source.config_map_key_ref.as_ref());
            let value = variable.value.as_ref().or_else(|| maps.get(&source?.name)?.get(&source?.key));
            parts.extend(value.map(|value| format!("{}={value}", variable.name)));
        }
    }
    for volume in pod.volumes.iter().flatten() {
        let sources = volume.projected.iter().flat_map(|projected| projected.sources.iter().flatten());
        let projected = sources.filter_map(|source| Some(&source.config_map.as_ref()?.name));
        let names = volume.config_map.iter().map(|map| &map.name).chain(projected);
        parts.extend(names.flat_map(data).map(|(_, file)| file.clone()));
    }
    let lines = parts.iter().flat_map(|part| part.lines()).filter(|line| !line.trim_start().starts_with('#'));
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::views::pod_spec;
    use serde_json::json;

    #[test]
    fn settings_come_from_commands_variables_and_config_maps() {
        let of_key = json!({"configMapKeyRef": {"name": "variables", "key": "B"}});
        let pod = pod_spec(&json!({
            "containers": [{"name": "app", "args": ["--a=1"], "envFrom": [{"prefix": "X_", "configMapRef": {"name": "variables"}}],
                "env": [{"name": "C", "valueFrom": of_key}, {"name": "D", "value": "4"}]}],
            "volumes": [{"name": "files", "projected": {"sources": [{"configMap": {"name": "files"}}]}}],
        }));
        let maps =
            serde_json::from_value(json!({"variables": {"B": "2"}, "files": {"app.ini": " # e=0\ne=5"}}));
        assert_eq!(text(&pod, &maps.unwrap()), "--a=1\nX_B=2\nC=2\nD=4\ne=5");
    }
}

//! Checks the clusters of a configuration for `petrel cluster add` and `remove`. Reads no files,
//! because these commands often run on a machine without Petrel's secrets and runbooks.

use super::file::RawConfig;
use super::load::{ConfigError, parse_added, syntax};
use app::settings::is_name;
use std::path::Path;
use toml::Value;

/// The tables and keys that must name existing clusters. Scheduled commands also name clusters.
const SETTINGS: [(&str, &str); 6] = [
    ("[[room]]", "cluster"),
    ("[[room]]", "notice_clusters"),
    ("[[intake]]", "clusters"),
    ("[[external_metrics]]", "cluster"),
    ("[operations]", "clusters"),
    ("[compliance]", "optional_in"),
];

/// Checks the syntax, the clusters, and the settings that name clusters. `config` is the text of
/// `petrel.toml`, and `added` contains the name and the text of each cluster file.
pub fn check_clusters(config: &str, added: &[(String, String)]) -> Result<(), ConfigError> {
    let file = Path::new("petrel.toml");
    let invalid = |message: String| ConfigError::Invalid { file: file.to_path_buf(), message };
    let mut raw: RawConfig = toml::from_str(config).map_err(|error| syntax(file, config, &error))?;
    for (name, text) in added {
        raw = raw.with_clusters([parse_added(Path::new(name), text)?]);
    }
    let known = raw.into_cluster_names().map_err(invalid)?;
    match cluster_references(config).into_iter().find(|(_, name)| !known.contains(name)) {
        Some((setting, name)) => Err(invalid(format!("{setting}: there is no [[cluster]] named {name}"))),
        None => Ok(()),
    }
}

/// Returns pairs of a setting in `petrel.toml` and a cluster that the setting names.
pub fn cluster_references(config: &str) -> Vec<(String, String)> {
    let config: toml::Table = config.parse().unwrap_or_default();
    let mut references = Vec::new();
    for (table, key) in SETTINGS {
        for name in texts(&config, table.trim_matches(['[', ']']), key) {
            references.push((format!("{table} {key}"), name.to_string()));
        }
    }
    for name in texts(&config, "schedule", "line").into_iter().filter_map(cluster_option) {
        references.push(("[[schedule]] line".to_string(), name.to_string()));
    }
    references
}

/// Returns the value of `-c`. The grammar would need the runbooks to parse the line.
fn cluster_option(line: &str) -> Option<&str> {
    let mut words = line.split([' ', '=']).filter(|word| !word.is_empty());
    let separate = words.clone().skip_while(|word| !matches!(*word, "-c" | "--cluster" | "--context")).nth(1);
    let value = separate.or_else(|| words.find_map(|word| word.strip_prefix("-c")))?;
    let name = value.trim_matches(['"', '\'']);
    is_name(name).then_some(name)
}

/// Returns the strings of a key in all tables with this name.
fn texts<'a>(config: &'a toml::Table, table: &str, key: &str) -> Vec<&'a str> {
    let values = items(config.get(table)).iter().flat_map(|table| items(table.get(key)));
    values.filter_map(Value::as_str).collect()
}

/// Returns the items of an array, or a single value as the only item.
fn items(value: Option<&Value>) -> &[Value] {
    match value {
        Some(Value::Array(all)) => all.as_slice(),
        Some(one) => std::slice::from_ref(one),
        None => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_or_repeated_cluster_is_found_without_secrets() {
        let entry = || ("us.cluster.toml".to_string(), "[[cluster]]\nname = 'us'".to_string());
        for config in [
            "[[intake]]\nname = 'a'\nkind = 'alertmanager'\ntoken_file = 'missing'\nclusters = ['us']",
            "[[room]]\nid = 'console:ops'\ncluster = 'us'",
            "[compliance]\nurl = 'https://example.org'\noptional_in = ['us']",
            "[[schedule]]\nname = 'a'\nat = '0 0 7 * * * *'\nroom = 'console:ops'\nline = 'get nodes -c us'",
        ] {
            check_clusters(config, &[entry()]).unwrap();
            assert!(check_clusters(config, &[]).unwrap_err().to_string().ends_with("named us"), "{config}");
        }
        assert!(check_clusters("", &[entry(), entry()]).is_err());
    }

    #[test]
    fn a_schedule_can_name_its_cluster_without_a_space() {
        assert_eq!(cluster_option("get nodes -cprod"), Some("prod"));
        assert_eq!(cluster_option(r#"run-on node/n1 "df -ch /data" -c prod"#), Some("prod"));
    }
}

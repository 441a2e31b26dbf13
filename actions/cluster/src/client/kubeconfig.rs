//! Reads kubeconfig files as kubectl does. The first file that has an entry wins, and only the entries
//! of the chosen context must be valid.
//! <https://kubernetes.io/docs/concepts/configuration/organize-cluster-access-kubeconfig/>

use kube::config::{Cluster, Context, Kubeconfig, NamedAuthInfo, NamedCluster, NamedContext};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use text::json::items;

/// The fields that name a file, relative to the kubeconfig that has them.
const PATHS: [&str; 4] = ["certificate-authority", "client-certificate", "client-key", "tokenFile"];
/// The fields that are not text.
const SWITCHES: [&str; 3] = ["insecure-skip-tls-verify", "disable-compression", "provideClusterInfo"];
/// The only extension with a meaning: settings that a cluster passes to credentials plugins.
const PLUGIN_EXTENSION: &str = "client.authentication.k8s.io/exec";

/// Returns the files of a list such as the variable `KUBECONFIG`, with paths that start from `base`.
pub fn kubeconfig_files(list: &Path, base: &Path) -> Vec<PathBuf> {
    // The name of a file can contain the separator, as the names of EKS clusters do.
    if base.join(list).is_file() {
        return vec![base.join(list)];
    }
    let files = std::env::split_paths(list).filter(|file| !file.as_os_str().is_empty());
    files.map(|file| base.join(file)).collect()
}

/// Makes all paths of a list start from `base`.
pub fn kubeconfig_list_from(list: &Path, base: &Path) -> PathBuf {
    std::env::join_paths(kubeconfig_files(list, base)).map_or_else(|_| base.join(list), PathBuf::from)
}

/// The entries of one or more kubeconfig files, by name.
#[derive(Default)]
pub struct MergedKubeconfig {
    list: PathBuf,
    current_context: Option<String>,
    contexts: BTreeMap<String, Entry>,
    clusters: BTreeMap<String, Entry>,
    users: BTreeMap<String, Entry>,
}

struct Entry {
    file: PathBuf,
    fields: Map<String, Value>,
}

impl MergedKubeconfig {
    /// Skips the files that do not exist, unless none does. Errors are messages for users, and quote
    /// no value.
    pub fn read(list: &Path) -> Result<MergedKubeconfig, String> {
        let mut merged = MergedKubeconfig { list: list.into(), ..MergedKubeconfig::default() };
        let mut has_file = false;
        for file in kubeconfig_files(list, Path::new("")) {
            let text = match text::file::read(&file) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                read => {
                    read.map_err(|error| format!("cannot read kubeconfig {}: {error}", file.display()))?
                }
            };
            merged.add(&file, &text).map_err(|why| format!("kubeconfig {} {why}", file.display()))?;
            has_file = true;
        }
        if !has_file {
            return Err(format!("cannot read kubeconfig {}: there is no such file", list.display()));
        }
        Ok(merged)
    }

    fn add(&mut self, file: &Path, text: &str) -> Result<(), String> {
        let options = serde_saphyr::options! {
            duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins,
        };
        let documents: Vec<Value> = serde_saphyr::from_multiple_with_options(text, options)
            .map_err(|error| text::yaml::parse_problem(&error))?;
        for document in documents.iter().filter(|document| !document.is_null()) {
            if !document.is_object() {
                return Err("has no fields such as clusters and contexts".into());
            }
            self.current_context = self.current_context.take().or(name(&document["current-context"]));
            let lists =
                [("context", &mut self.contexts), ("cluster", &mut self.clusters), ("user", &mut self.users)];
            for (kind, entries) in lists {
                let list = &document[format!("{kind}s")];
                if !list.is_array() && !list.is_null() {
                    return Err(format!("needs a list in the field {kind}s"));
                }
                for item in items(list) {
                    let Some(name) = name(&item["name"]) else { continue };
                    let fields = item[kind].as_object().cloned().unwrap_or_default();
                    entries.entry(name).or_insert(Entry { file: file.into(), fields });
                }
            }
        }
        Ok(())
    }

    /// Returns the name of a context that exists: this one, or else the current one.
    pub fn context_name<'a>(&'a self, context: Option<&'a str>) -> Result<&'a str, String> {
        let problem = match context.or(self.current_context.as_deref()) {
            Some(name) if self.contexts.contains_key(name) => return Ok(name),
            Some(name) => format!("there is no context {name}"),
            None => "there is no current context".into(),
        };
        let known = match Vec::from_iter(self.contexts.keys().map(String::as_str)).as_slice() {
            [] => "no contexts were found".into(),
            names => format!("available contexts: {}", names.join(", ")),
        };
        Err(format!("{problem} in {}; {known}", self.list.display()))
    }

    /// Returns the cluster of a context, or of the current context.
    pub fn cluster(&self, context: Option<&str>) -> Result<Cluster, String> {
        let context = self.context_name(context)?;
        let entry = &self.contexts[context];
        let (file, cluster) = (entry.file.display(), entry.reference("cluster"));
        let cluster = cluster.ok_or_else(|| format!("the context {context} in {file} names no cluster"))?;
        let found = self.clusters.get(&cluster).ok_or_else(|| {
            format!("there is no cluster {cluster}, which the context {context} in {file} names")
        })?;
        found.read("cluster", &cluster)
    }

    pub fn namespace(&self, context: &str) -> Option<String> {
        self.contexts.get(context)?.reference("namespace")
    }

    /// Returns the cluster if there is exactly one.
    pub fn only_cluster(&self) -> Option<Cluster> {
        let (name, only) = self.clusters.first_key_value().filter(|_| self.clusters.len() == 1)?;
        only.read("cluster", name).ok()
    }

    /// Returns a kubeconfig that has only this context. Like kubectl, uses no credentials if its user is
    /// missing.
    pub fn select(&self, context: Option<&str>) -> Result<Kubeconfig, String> {
        let name = self.context_name(context)?.to_string();
        let user = self.contexts[&name].reference("user");
        let auth_info = user.and_then(|user| Some(self.users.get(&user)?.read("user", &user))).transpose()?;
        let cluster = Some(self.cluster(context)?);
        let context = Some(Context { cluster: name.clone(), user: Some(name.clone()), ..Context::default() });
        Ok(Kubeconfig {
            clusters: vec![NamedCluster { name: name.clone(), cluster, ..NamedCluster::default() }],
            auth_infos: vec![NamedAuthInfo { name: name.clone(), auth_info, ..NamedAuthInfo::default() }],
            contexts: vec![NamedContext { name: name.clone(), context, ..NamedContext::default() }],
            current_context: Some(name),
            ..Kubeconfig::default()
        })
    }
}

impl Entry {
    fn reference(&self, field: &str) -> Option<String> {
        name(self.fields.get(field)?)
    }

    fn read<T: DeserializeOwned>(&self, kind: &str, name: &str) -> Result<T, String> {
        let mut fields = Value::Object(self.fields.clone());
        normalize(&mut fields);
        let extensions = self.fields.get("extensions").into_iter().flat_map(items);
        fields["extensions"] = extensions.filter(|one| one["name"] == PLUGIN_EXTENSION).cloned().collect();
        let folder = self.file.parent().unwrap_or(Path::new(""));
        // The shell's search path finds a command without a folder.
        let has_folder = fields["exec"]["command"].as_str().is_some_and(|command| command.contains('/'));
        for field in PATHS.into_iter().chain(has_folder.then_some("exec/command")) {
            if let Some(Value::String(path)) = fields.pointer_mut(&format!("/{field}")) {
                *path = folder.join(&*path).display().to_string();
            }
        }
        // The parser's message would quote the value, which can be a secret.
        T::deserialize(&fields).map_err(|_| {
            let mut all = fields.as_object().into_iter().flatten();
            let wrong = all.find(|(field, value)| T::deserialize(&json!({field.as_str(): value})).is_err());
            let field = wrong.map_or("", |(field, _)| field.as_str());
            format!("the {kind} {name} in {} has an invalid field {field}", self.file.display())
        })
    }
}

fn name(value: &Value) -> Option<String> {
    match value {
        Value::String(name) if !name.is_empty() => Some(name.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// Removes the null and empty fields, which Go reads as missing, and reads other scalars as text. Keeps
/// an empty token, which gets its own message, and the empty value of a variable.
fn normalize(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, value| match value.as_str() {
                Some("") => name == "token" || name == "value",
                _ => !value.is_null(),
            });
            let texts = fields.iter_mut().filter(|(name, _)| !SWITCHES.contains(&name.as_str()));
            texts.for_each(|(_, value)| normalize(value));
        }
        Value::Array(all) => all.iter_mut().for_each(normalize),
        Value::Number(_) | Value::Bool(_) => *value = value.to_string().into(),
        Value::Null | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEAM: &str = "
current-context: prod
contexts: [{name: prod, context: {cluster: prod, user: ann}}, {name: lost, context: {cluster: gone}}, null]
clusters: [{name: prod, cluster: {server: 'https://prod', certificate-authority: ca.pem, proxy-url: ''}}]";

    /// Returns the cluster and the user of a context, from `team/config` and `own/config`.
    fn selected(own: &str, context: Option<&str>) -> Result<[Value; 2], String> {
        let mut merged = MergedKubeconfig { list: "both".into(), ..MergedKubeconfig::default() };
        merged.add(Path::new("team/config"), TEAM)?;
        merged.add(Path::new("own/config"), own)?;
        let one = merged.select(context)?;
        Ok([json!(one.clusters[0].cluster), json!(one.auth_infos[0].auth_info)])
    }

    #[test]
    fn the_first_entry_wins_and_its_paths_start_from_its_file() {
        let own = "
current-context: other
clusters: [{name: prod, cluster: {server: 'https://other', tls-server-name: other}}]
users:
- {name: old, user: {auth-provider: {config: null}, as-groups: 7}}
- name: ann
  user:
    client-key: /keys/ann
    client-certificate: ann.crt
    client-certificate-data: ''
    exec: {command: bin/login, args: [--port, 8000], env: null, provideClusterInfo: null}";
        let [cluster, user] = selected(own, None).unwrap();
        let expected =
            json!({"server": "https://prod", "certificate-authority": "team/ca.pem", "extensions": []});
        assert_eq!(cluster, expected);
        let exec =
            json!({"command": "own/bin/login", "args": ["--port", "8000"], "provideClusterInfo": false});
        let expected = json!({"client-key": "/keys/ann", "client-certificate": "own/ann.crt", "exec": exec, "extensions": []});
        assert_eq!(user, expected);
    }

    #[test]
    fn an_error_says_where_and_quotes_no_value() {
        for (own, context, expected) in [
            ("", Some("prdo"), "there is no context prdo in both; available contexts: lost, prod"),
            ("", Some("lost"), "there is no cluster gone, which the context lost in team/config names"),
            ("users: {ann: s3cret}", None, "needs a list in the field users"),
            ("s3cret", None, "has no fields such as clusters and contexts"),
            (
                "users: [{name: ann, user: {username: ann, exec: s3cret}}]",
                None,
                "the user ann in own/config has an invalid field exec",
            ),
        ] {
            assert_eq!(selected(own, context).unwrap_err(), expected);
        }
    }

    #[test]
    fn a_list_has_separators_unless_it_names_one_file() {
        let folder = tempfile::tempdir().unwrap();
        let (base, eks) = (folder.path(), Path::new("arn:aws:eks"));
        assert_eq!(kubeconfig_list_from(Path::new("a::/b"), Path::new("/etc")), Path::new("/etc/a:/b"));
        std::fs::write(base.join(eks), TEAM).unwrap();
        assert_eq!(kubeconfig_list_from(eks, base), base.join(eks));
        assert_eq!(MergedKubeconfig::read(&base.join(eks)).unwrap().context_name(None), Ok("prod"));
    }
}

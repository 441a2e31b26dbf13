//! `[[git]]`: a repository with manifests, in which Petrel may open pull requests.

use super::error::{GitError, Result};
use connect::endpoint::EndpointConfig;
use form_urlencoded::byte_serialize;
use reqwest::Url;
use serde::Deserialize;
use std::{collections::BTreeMap, path::PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Host {
    GitHub,
    GitLab,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GitConfig {
    pub host: Host,
    /// The address of the repository, as in Argo CD or Flux: `https://github.com/acme/shop`.
    pub repository: String,
    /// The URL of the host's REST API, if it is not at the usual place. For GitLab below a path:
    /// `https://example.org/gitlab/api/v4`.
    pub api_url: Option<String>,
    /// The branch into which pull requests are merged.
    #[serde(default = "main")]
    pub branch: String,
    /// The file with the API token. Petrel reads it for every call.
    pub token_file: Option<PathBuf>,
    pub token_env: Option<String>,
    /// The certificate authority of the Git host, in PEM format. Default: those of the system.
    pub ca_file: Option<PathBuf>,
    #[serde(default, rename = "path")]
    pub paths: Vec<GitPath>,
}

/// `[[git.path]]`: where the manifests of a namespace are, if Argo CD or Flux do not name them.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GitPath {
    /// The folder or file with the manifests.
    pub path: String,
    pub cluster: String,
    /// The namespace of the objects. Default: all namespaces.
    pub namespace: Option<String>,
    /// Maps fields of workloads to Helm values: `"checkout.replicas" = "checkout.replicaCount"`.
    #[serde(default)]
    pub values: BTreeMap<String, String>,
}

/// Encodes a part of a URL. A space becomes `%20`, not `+`.
pub(super) fn encoded(text: &str) -> String {
    byte_serialize(text.as_bytes()).collect::<String>().replace('+', "%20")
}

/// Parses the address of a repository. `git@github.com:acme/shop` is short for an SSH URL.
fn parse(address: &str) -> Result<Url> {
    let short = address.split_once(':').filter(|_| !address.contains("://"));
    let url = short.map_or(address.into(), |(host, path)| format!("ssh://{host}/{path}"));
    Url::parse(&url).map_err(|error| GitError::Config(error.to_string()))
}

/// Returns the path of a repository's URL, such as `acme/shop`.
fn path_of(url: &Url) -> &str {
    url.path().trim_matches('/').trim_end_matches(".git")
}

/// Returns the host of a repository's URL. GitHub and GitLab have subdomains for SSH on port 443.
fn host_of(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default().to_lowercase();
    match host.as_str() {
        "ssh.github.com" => "github.com".into(),
        "altssh.gitlab.com" => "gitlab.com".into(),
        _ => host,
    }
}

fn is_ssh(url: &Url) -> bool {
    !matches!(url.scheme(), "http" | "https")
}

fn main() -> String {
    "main".into()
}

impl GitConfig {
    /// Checks the configuration without calling the Git host.
    pub fn check(&self) -> Result<(), String> {
        let wrong = |why| format!("[[git]] {}: {why}", self.repository);
        if self.token_file.is_none() && self.token_env.is_none() {
            return Err(wrong("set token_file or token_env".to_string()));
        }
        self.endpoint()
            .map_err(|error| error.to_string())
            .and_then(|endpoint| endpoint.check())
            .map_err(wrong)
    }

    /// Returns all configured files. Their paths are relative to the folder of the configuration.
    pub fn files(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.token_file, &mut self.ca_file].into_iter().flatten()
    }

    /// Returns the URL of the host's API, without a slash at its end.
    fn api(&self) -> Result<String> {
        if let Some(url) = &self.api_url {
            return Ok(url.trim_end_matches('/').into());
        }
        let url = parse(&self.repository)?;
        let host = host_of(&url);
        let server =
            if is_ssh(&url) { format!("https://{host}") } else { url.origin().ascii_serialization() };
        Ok(match self.host {
            Host::GitHub if host == "github.com" || host.ends_with(".ghe.com") => {
                format!("https://api.{host}")
            }
            Host::GitHub => format!("{server}/api/v3"),
            Host::GitLab => format!("{server}/api/v4"),
        })
    }

    /// Returns the host's name for the repository, such as `acme/shop`. If the host is below a
    /// path, `api_url` and `repository` both start with that path.
    pub(super) fn project(&self) -> Result<String> {
        let url = parse(&self.repository)?;
        let api = Url::parse(&self.api()?).map_err(|error| GitError::Config(format!("api_url: {error}")))?;
        let root = api.path().rsplit_once("/api/").map_or("", |(root, _)| root.trim_start_matches('/'));
        let below = path_of(&url).strip_prefix(&format!("{root}/")).filter(|_| !is_ssh(&url));
        let project = below.unwrap_or(path_of(&url));
        if !project.contains('/') {
            return Err(GitError::Config(
                "write the address of a repository, such as https://github.com/acme/shop".into(),
            ));
        }
        Ok(project.into())
    }

    /// Returns the address and the credentials of the repository in the host's API.
    pub(super) fn endpoint(&self) -> Result<EndpointConfig> {
        let (api, project) = (self.api()?, self.project()?);
        let url = match self.host {
            Host::GitHub => format!("{api}/repos/{project}"),
            Host::GitLab => format!("{api}/projects/{}", encoded(&project)),
        };
        Ok(EndpointConfig {
            name: "git".into(),
            url,
            namespaces: None,
            token_file: self.token_file.clone(),
            token_env: self.token_env.clone(),
            user: None,
            password_file: None,
            secret: None,
            ca_file: self.ca_file.clone(),
        })
    }

    /// Returns true if an address means this repository.
    /// The address can have any form, such as `git@github.com:acme/shop.git`.
    pub(super) fn is_at(&self, address: &str) -> bool {
        let (Ok(own), Ok(other), Ok(project)) = (parse(&self.repository), parse(address), self.project())
        else {
            return false;
        };
        let is_same_server = host_of(&own) == host_of(&other)
            && (is_ssh(&own) || is_ssh(&other) || own.port() == other.port());
        is_same_server
            && [path_of(&own), &project].iter().any(|path| path.eq_ignore_ascii_case(path_of(&other)))
    }

    /// Returns true if a revision in Argo CD or Flux names the configured branch.
    pub(super) fn has_revision(&self, revision: &str) -> bool {
        revision.trim_start_matches("refs/heads/") == self.branch
    }
}

/// Returns the `[[git]]` entry for a revision of a repository, or `None` if the repository is not
/// configured. Fails if no configured branch matches the revision.
pub(super) fn for_revision<'c>(
    configs: &'c [GitConfig],
    address: &str,
    revision: &str,
) -> Result<Option<&'c GitConfig>> {
    let entries: Vec<&GitConfig> = configs.iter().filter(|config| config.is_at(address)).collect();
    let Some(&first) = entries.first() else { return Ok(None) };
    let repository = &first.repository;
    // For Argo CD, an empty revision and `HEAD` both mean the default branch.
    if matches!(revision, "" | "HEAD") {
        if entries.len() == 1 {
            return Ok(Some(first));
        }
        return Err(GitError::Config(format!(
            "the cluster follows the default branch of {repository}, and several [[git]] in petrel.toml \
             name this repository. Add a [[git.path]] to the one for the default branch"
        )));
    }
    if let Some(&config) = entries.iter().find(|config| config.has_revision(revision)) {
        return Ok(Some(config));
    }
    let branches: Vec<&str> = entries.iter().map(|config| config.branch.as_str()).collect();
    Err(GitError::Config(format!(
        "the cluster follows {revision} of {repository}, but pull requests go to {}. If that is a branch, \
         add a [[git]] for it to petrel.toml. Otherwise edit the manifests by hand",
        branches.join(" or ")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(host: &str, repository: &str) -> GitConfig {
        toml::from_str(&format!("host = '{host}'\nrepository = '{repository}'\ntoken_env = 'T'")).unwrap()
    }

    #[test]
    fn a_repository_is_known_by_all_its_addresses() {
        let shop = config("github", "https://github.com/acme/shop");
        for address in [
            "git@github.com:Acme/shop.git",
            "https://x:y@github.com/acme/shop/",
            "ssh://git@github.com/acme/shop",
        ] {
            assert!(shop.is_at(address), "{address}");
        }
        assert!(!shop.is_at("https://github.com/acme/shop2"));
    }

    #[test]
    fn an_ssh_url_has_its_own_port_and_lacks_the_path_of_the_web_server() {
        let api_url = Some("https://example.org/gitlab/api/v4/".into());
        let shop = GitConfig { api_url, ..config("gitlab", "https://example.org/gitlab/acme/shop") };
        assert_eq!(shop.endpoint().unwrap().url, "https://example.org/gitlab/api/v4/projects/acme%2Fshop");
        for (address, expected) in [
            ("ssh://git@example.org:2222/acme/shop.git", true),
            ("git@example.org:acme/shop.git", true),
            ("https://example.org:443/gitlab/acme/shop.git", true),
            ("https://example.org:8443/gitlab/acme/shop", false),
            ("ssh://git@example.org:2222/other/acme/shop.git", false),
            ("ssh://git@example.com:2222/acme/shop.git", false),
        ] {
            assert_eq!(shop.is_at(address), expected, "{address}");
        }
        assert!(
            config("github", "https://github.com/acme/shop").is_at("ssh://git@ssh.github.com:443/acme/shop")
        );
    }

    #[test]
    fn only_the_configured_branch_fits() {
        let shop = config("github", "https://github.com/acme/shop");
        assert!(["main", "refs/heads/main"].iter().all(|revision| shop.has_revision(revision)));
        assert!(!["prod", "v1.2", "refs/tags/main"].iter().any(|revision| shop.has_revision(revision)));
    }

    #[test]
    fn the_default_branch_fits_only_a_single_entry() {
        let address = "https://github.com/acme/shop";
        let main = config("github", address);
        let both = [GitConfig { branch: "staging".into(), ..main.clone() }, main];
        for revision in ["", "HEAD"] {
            assert_eq!(for_revision(&both[1..], address, revision), Ok(Some(&both[1])));
            assert!(
                for_revision(&both, address, revision)
                    .unwrap_err()
                    .to_string()
                    .contains("Add a [[git.path]]")
            );
        }
        assert_eq!(for_revision(&both, address, "main"), Ok(Some(&both[1])));
        assert!(for_revision(&both, address, "master").unwrap_err().to_string().contains("staging or main"));
        assert_eq!(for_revision(&both, "https://github.com/acme/other", "HEAD"), Ok(None));
    }

    #[test]
    fn the_token_is_sent_only_to_the_api_of_the_configured_host() {
        let url = |host, repository| config(host, repository).endpoint().unwrap().url;
        let found = url("github", "https://github.com/acme/shop.git");
        assert_eq!(found, "https://api.github.com/repos/acme/shop");
        assert_eq!(url("github", "https://git.acme.org/a/b"), "https://git.acme.org/api/v3/repos/a/b");
        assert_eq!(url("github", "https://acme.ghe.com/a/b"), "https://api.acme.ghe.com/repos/a/b");
        assert_eq!(url("github", "ssh://git@git.acme.org:2222/a/b"), "https://git.acme.org/api/v3/repos/a/b");
        assert_eq!(url("gitlab", "https://gitlab.com/a/b/c"), "https://gitlab.com/api/v4/projects/a%2Fb%2Fc");
        assert!(config("gitlab", "https://gitlab.com/a").check().unwrap_err().contains("such as"));
    }
}

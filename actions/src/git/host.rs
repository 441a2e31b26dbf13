//! Calls the REST APIs of GitHub and GitLab.
//! <https://docs.github.com/en/rest>, <https://docs.gitlab.com/api/rest/>

use super::config::{GitConfig, Host, encoded};
use super::manifest::ManifestFile;
use crate::endpoint::Endpoint;
use crate::objects::Secrets;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::{StreamExt, TryStreamExt, stream};
use http::Method;
use jiff::Timestamp;
use ledger::{PullRequest, PullState};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Maximum number of manifests that Petrel reads from a folder.
const MAX_MANIFESTS: usize = 200;
const AT_ONCE: usize = 8;
const NEW_BRANCH_TIMEOUT: Duration = Duration::from_secs(60);
const NEW_BRANCH_RETRY: Duration = Duration::from_secs(2);

/// Whether an error contains GitLab's `{"source_branch": ["does not exist"]}`.
fn is_about_missing_branch(error: &str) -> bool {
    error.contains("source_branch") && error.contains("does not exist")
}

pub struct Repository<'a> {
    host: Host,
    /// The repository's address, as in `[[git]]`.
    name: &'a str,
    /// The branch into which pull requests are merged.
    base: &'a str,
    endpoint: Endpoint,
}

impl<'a> Repository<'a> {
    pub fn of(config: &'a GitConfig) -> Result<Repository<'a>, String> {
        let endpoint = Endpoint::new(config.endpoint()?).allow_proxy();
        Ok(Repository { host: config.host, name: &config.repository, base: &config.branch, endpoint })
    }
}

fn is_yaml(path: &str) -> bool {
    path.ends_with(".yaml") || path.ends_with(".yml") || path.ends_with("Kustomization")
}

impl Repository<'_> {
    async fn call(&self, method: Method, path: &str, body: Value) -> Result<Value, String> {
        let answer = self.endpoint.call(None, method, path, &body, &Secrets::default()).await;
        answer.map(|answer| answer.body).map_err(|error| error.to_string())
    }

    async fn get(&self, path: &str) -> Result<Value, String> {
        self.call(Method::GET, path, Value::Null).await
    }

    /// Returns all YAML files in a folder and its subfolders, or a single file.
    pub async fn files(&self, folder: &str) -> Result<Vec<ManifestFile>, String> {
        let parts: Vec<&str> = folder.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
        let folder = &parts.join("/");
        let base = encoded(self.base);
        let listed = match self.host {
            Host::GitHub => {
                let tree = self.get(&format!("/git/trees/{base}?recursive=1")).await?;
                if tree["truncated"] == true {
                    return Err(format!(
                        "GitHub cannot list all files of {}, because there are too many; edit the manifests by hand",
                        self.name
                    ));
                }
                tree["tree"].as_array().cloned().unwrap_or_default()
            }
            // GitLab lists only folders, so look for a single file in its folder.
            Host::GitLab if is_yaml(folder) => {
                self.gitlab_tree(folder.rsplit_once('/').map_or("", |(parent, _)| parent), false).await?
            }
            Host::GitLab => self.gitlab_tree(folder, true).await?,
        };
        let is_below = |path: &str| {
            let rest = path.strip_prefix(folder.as_str());
            rest.is_some_and(|rest| folder.is_empty() || rest.is_empty() || rest.starts_with('/'))
        };
        let blobs = listed.iter().filter(|entry| entry["type"] == "blob");
        let mut paths: Vec<String> =
            blobs.filter_map(|entry| entry["path"].as_str().map(String::from)).collect();
        paths.retain(|path| is_below(path) && is_yaml(path));
        if paths.len() > MAX_MANIFESTS {
            let count = paths.len();
            return Err(format!("{folder} has {count} manifests; name a smaller folder in [[git.path]]"));
        }
        let reads: Vec<_> = paths.into_iter().map(|path| self.file(path)).collect();
        stream::iter(reads).buffered(AT_ONCE).try_collect().await
    }

    /// Lists the files and folders in a folder of GitLab. The list is empty if it does not exist.
    async fn gitlab_tree(&self, folder: &str, recursive: bool) -> Result<Vec<Value>, String> {
        let (base, path, mut all) = (encoded(self.base), encoded(folder), Vec::new());
        for page in 1..=20 {
            let address = format!(
                "/repository/tree?ref={base}&path={path}&recursive={recursive}&per_page=100&page={page}"
            );
            let some = match self.get(&address).await {
                Err(error) if error.contains("answered 404") => {
                    // GitLab also answers 404 for an unknown project or branch.
                    let branch = self.get(&format!("/repository/branches/{base}")).await;
                    branch.map_err(|error| format!("cannot read the branch {}: {error}", self.base))?;
                    Vec::new()
                }
                answer => answer?.as_array().cloned().unwrap_or_default(),
            };
            let is_last = some.len() < 100;
            all.extend(some);
            if is_last {
                return Ok(all);
            }
        }
        Err(format!("the folder /{folder} has too many files; name a smaller folder in [[git.path]]"))
    }

    async fn file(&self, path: String) -> Result<ManifestFile, String> {
        let base = encoded(self.base);
        let address = match self.host {
            Host::GitHub => {
                let parts: Vec<String> = path.split('/').map(encoded).collect();
                format!("/contents/{}?ref={base}", parts.join("/"))
            }
            Host::GitLab => format!("/repository/files/{}?ref={base}", encoded(&path)),
        };
        let answer = self.get(&address).await?;
        let lines = answer["content"].as_str().unwrap_or_default().replace(['\n', '\r'], "");
        let text = STANDARD.decode(lines).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        Ok(ManifestFile { text: text.ok_or_else(|| format!("{path} is not a text file"))?, path })
    }

    /// Creates or replaces a branch with one commit on top of the base.
    pub async fn commit(&self, branch: &str, files: &[ManifestFile], message: &str) -> Result<(), String> {
        match self.host {
            Host::GitHub => {
                let head = self.get(&format!("/commits/{}", encoded(self.base))).await?;
                let blob = |file: &ManifestFile| json!({"path": file.path, "mode": "100644", "type": "blob", "content": file.text});
                let tree = json!({
                    "base_tree": head["commit"]["tree"]["sha"], "tree": files.iter().map(blob).collect::<Vec<_>>(),
                });
                let tree = self.call(Method::POST, "/git/trees", tree).await?;
                let commit = json!({"message": message, "tree": tree["sha"], "parents": [head["sha"]]});
                let commit = self.call(Method::POST, "/git/commits", commit).await?;
                let create = json!({"ref": format!("refs/heads/{branch}"), "sha": commit["sha"]});
                if self.call(Method::POST, "/git/refs", create).await.is_err() {
                    // An earlier attempt has already created the branch, so replace its commit.
                    let replace = json!({"sha": commit["sha"], "force": true});
                    self.call(Method::PATCH, &format!("/git/refs/heads/{branch}"), replace).await?;
                }
            }
            Host::GitLab => {
                let update = |file: &ManifestFile| json!({"action": "update", "file_path": file.path, "content": file.text});
                let commit = json!({
                    "branch": branch, "start_branch": self.base, "force": true, "commit_message": message,
                    "actions": files.iter().map(update).collect::<Vec<_>>(),
                });
                self.call(Method::POST, "/repository/commits", commit).await?;
            }
        }
        Ok(())
    }

    /// Returns the pull request from a branch into the base. It can be open, merged or closed.
    pub async fn find(&self, branch: &str) -> Result<Option<PullRequest>, String> {
        let (branch, base) = (encoded(branch), encoded(self.base));
        let address = match self.host {
            Host::GitHub => {
                let path = self.name.trim_end_matches('/').rsplit('/').nth(1).unwrap_or_default();
                format!("/pulls?state=all&head={path}:{branch}&base={base}")
            }
            Host::GitLab => {
                format!("/merge_requests?state=all&source_branch={branch}&target_branch={base}&per_page=100")
            }
        };
        let found = self.get(&address).await?;
        let own = found.as_array().into_iter().flatten().find(|pull| self.is_into_base(pull));
        own.map(|pull| self.pull(pull)).transpose()
    }

    pub async fn open(&self, branch: &str, title: &str, text: &str) -> Result<PullRequest, String> {
        let (address, body) = match self.host {
            Host::GitHub => {
                ("/pulls", json!({"title": title, "body": text, "head": branch, "base": self.base}))
            }
            Host::GitLab => (
                "/merge_requests",
                json!({"title": title, "description": text, "source_branch": branch,
                    "target_branch": self.base, "remove_source_branch": true}),
            ),
        };
        // GitLab can need half a minute to notice a new branch:
        // <https://github.com/renovatebot/renovate/issues/44498>.
        let give_up = Instant::now() + NEW_BRANCH_TIMEOUT;
        loop {
            match self.call(Method::POST, address, body.clone()).await {
                Err(why) if is_about_missing_branch(&why) && Instant::now() < give_up => {
                    sleep(NEW_BRANCH_RETRY).await;
                }
                answer => return self.pull(&answer?),
            }
        }
    }

    /// Returns a pull request, and the time of its merge into the base.
    pub async fn read_pull_request(&self, number: i64) -> Result<(PullRequest, Option<Timestamp>), String> {
        let kind = if self.host == Host::GitHub { "pulls" } else { "merge_requests" };
        let answer = self.get(&format!("/{kind}/{number}")).await?;
        let pull = self.pull(&answer)?;
        let merged_at = answer["merged_at"].as_str().filter(|_| pull.state == PullState::Merged);
        Ok((pull, merged_at.and_then(|at| at.parse().ok())))
    }

    /// Returns true if a pull request comes from this repository and targets the base branch. Its
    /// branch name alone proves nothing: a fork can use any name, and people can change the target.
    fn is_into_base(&self, pull: &Value) -> bool {
        let (branch, source, target) = match self.host {
            Host::GitHub => (&pull["base"]["ref"], &pull["head"]["repo"]["id"], &pull["base"]["repo"]["id"]),
            Host::GitLab => (&pull["target_branch"], &pull["source_project_id"], &pull["target_project_id"]),
        };
        branch.as_str() == Some(self.base) && !source.is_null() && source == target
    }

    fn pull(&self, answer: &Value) -> Result<PullRequest, String> {
        let (number, url) = match self.host {
            Host::GitHub => ("number", "html_url"),
            Host::GitLab => ("iid", "web_url"),
        };
        let (Some(number), Some(url)) = (answer[number].as_i64(), answer[url].as_str()) else {
            return Err(format!(
                "the answer from {} lacks the number or the URL of the pull request",
                self.name
            ));
        };
        let is_merged = answer["merged_at"].is_string();
        let state = match answer["state"].as_str() {
            _ if is_merged && self.is_into_base(answer) => PullState::Merged,
            // A merge into another branch does not change what the cluster follows (G6).
            _ if is_merged => PullState::Closed,
            Some("closed") => PullState::Closed,
            _ => PullState::Open,
        };
        let base = Some(self.base.into());
        Ok(PullRequest { repository: self.name.into(), number, url: url.into(), state, base })
    }
}

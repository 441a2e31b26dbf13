//! Reads the files of one commit through the host's API, and creates a branch from that commit.
//! A branch from a newer commit would revert what others have pushed since Petrel read the files.

use super::config::{Host, encoded};
use super::error::{GitError, Result};
use super::host::Repository;
use super::manifest::ManifestFile;
use super::paths::{folder_of, is_below, is_yaml, resolve};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::{StreamExt, TryStreamExt, stream};
use http::Method;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use text::json::items;
use tokio::sync::{Mutex, OnceCell};

/// Maximum number of manifests that Petrel reads from a folder.
pub const MAX_MANIFESTS: usize = 200;
/// Maximum number of concurrent calls for one list of files.
pub const AT_ONCE: usize = 8;

pub struct Checkout<'a> {
    repository: &'a Repository<'a>,
    commit: String,
    /// The id of the commit's tree. Only GitHub needs it.
    tree: Value,
    /// All entries of the tree, which GitHub lists in one call.
    entries: OnceCell<Vec<Value>>,
    /// The files that Petrel has read, by their paths.
    texts: Mutex<HashMap<String, String>>,
    /// The changed and the new files, which later reads return in place of those of the commit.
    staged: BTreeMap<String, String>,
}

impl<'a> Checkout<'a> {
    /// Starts at the newest commit of the repository's base branch.
    pub async fn of(repository: &'a Repository<'a>) -> Result<Checkout<'a>> {
        let base = encoded(repository.base);
        let (address, id) = match repository.host {
            Host::GitHub => (format!("/commits/{base}"), "/sha"),
            Host::GitLab => (format!("/repository/branches/{base}"), "/commit/id"),
        };
        let failed = |why: String| GitError::Branch { branch: repository.base.into(), why };
        let head = repository.get(&address).await.map_err(|error| failed(error.to_string()))?;
        let commit =
            head.pointer(id).and_then(Value::as_str).ok_or_else(|| failed("it has no commit".into()))?;
        let tree = head["commit"]["tree"]["sha"].clone();
        Ok(Checkout {
            repository,
            commit: commit.into(),
            tree,
            entries: OnceCell::new(),
            texts: Mutex::default(),
            staged: BTreeMap::new(),
        })
    }

    pub fn stage(&mut self, files: Vec<ManifestFile>) {
        self.staged.extend(files.into_iter().map(|file| (file.path, file.text)));
    }

    pub fn staged(&self) -> Vec<ManifestFile> {
        self.staged
            .iter()
            .map(|(path, text)| ManifestFile { path: path.clone(), text: text.clone() })
            .collect()
    }

    /// Returns all YAML files in a folder and its subfolders, or a single file.
    pub async fn files(&self, folder: &str) -> Result<Vec<ManifestFile>> {
        let paths = self.paths(folder).await?;
        if paths.len() > MAX_MANIFESTS {
            let count = paths.len();
            return Err(GitError::Refused(format!(
                "{folder} has {count} manifests; name a smaller folder in [[git.path]]"
            )));
        }
        self.read_all(paths).await
    }

    /// Returns the paths of the files that [`Checkout::files`] reads.
    pub async fn paths(&self, folder: &str) -> Result<Vec<String>> {
        let Some(folder) = &resolve("", folder) else { return Ok(Vec::new()) };
        let select = |entries: &[Value]| -> Vec<String> {
            let blobs = entries.iter().filter(|entry| entry["type"] == "blob");
            let paths = blobs.filter_map(|entry| entry["path"].as_str());
            paths.filter(|path| is_below(path, folder) && is_yaml(path)).map(String::from).collect()
        };
        let mut paths = match self.repository.host {
            Host::GitHub => select(self.entries.get_or_try_init(|| self.github_tree()).await?),
            // GitLab lists only folders, so look for a single file in its folder.
            Host::GitLab if is_yaml(folder) => select(&self.gitlab_tree(folder_of(folder), false).await?),
            Host::GitLab => select(&self.gitlab_tree(folder, true).await?),
        };
        let is_new = |path: &&String| is_below(path, folder) && !paths.contains(*path);
        let new: Vec<String> = self.staged.keys().filter(is_new).cloned().collect();
        paths.extend(new);
        Ok(paths)
    }

    async fn github_tree(&self) -> Result<Vec<Value>> {
        let tree = self.repository.get(&format!("/git/trees/{}?recursive=1", encoded(&self.commit))).await?;
        if tree["truncated"] == true {
            return Err(GitError::Refused(format!(
                "GitHub cannot list all files of {}, because there are too many; edit the manifests by hand",
                self.repository.name
            )));
        }
        Ok(items(&tree["tree"]).cloned().collect())
    }

    /// Lists the files and folders in a folder of GitLab. The list is empty if it does not exist.
    async fn gitlab_tree(&self, folder: &str, recursive: bool) -> Result<Vec<Value>> {
        let (commit, path, mut all) = (encoded(&self.commit), encoded(folder), Vec::new());
        for page in 1..=20 {
            let address = format!(
                "/repository/tree?ref={commit}&path={path}&recursive={recursive}&per_page=100&page={page}"
            );
            let some = self.repository.get_or_null(&address).await?.as_array().cloned().unwrap_or_default();
            let is_last = some.len() < 100;
            all.extend(some);
            if is_last {
                return Ok(all);
            }
        }
        Err(GitError::Refused(format!(
            "the folder /{folder} has too many files; name a smaller folder in [[git.path]]"
        )))
    }

    pub async fn read_all(&self, paths: Vec<String>) -> Result<Vec<ManifestFile>> {
        let reads: Vec<_> = paths.into_iter().map(|path| self.read(path)).collect();
        stream::iter(reads).buffered(AT_ONCE).try_collect().await
    }

    pub async fn read(&self, path: String) -> Result<ManifestFile> {
        let known = self.texts.lock().await.get(&path).cloned();
        if let Some(text) = self.staged.get(&path).cloned().or(known) {
            return Ok(ManifestFile { path, text });
        }
        let commit = encoded(&self.commit);
        let address = match self.repository.host {
            Host::GitHub => {
                let parts: Vec<String> = path.split('/').map(encoded).collect();
                format!("/contents/{}?ref={commit}", parts.join("/"))
            }
            Host::GitLab => format!("/repository/files/{}?ref={commit}", encoded(&path)),
        };
        let answer = self.repository.get(&address).await?;
        let lines = answer["content"].as_str().unwrap_or_default().replace(['\n', '\r'], "");
        let text = STANDARD.decode(lines).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let text = text.ok_or_else(|| GitError::Refused(format!("{path} is not a text file")))?;
        self.texts.lock().await.insert(path.clone(), text.clone());
        Ok(ManifestFile { path, text })
    }

    /// Creates or replaces a branch with one commit on top of this one. Files that Petrel has not
    /// read are new.
    pub async fn commit(&self, branch: &str, files: &[ManifestFile], message: &str) -> Result<()> {
        let repository = self.repository;
        match repository.host {
            Host::GitHub => {
                let blob = |file: &ManifestFile| json!({"path": file.path, "mode": "100644", "type": "blob", "content": file.text});
                let tree =
                    json!({"base_tree": self.tree, "tree": files.iter().map(blob).collect::<Vec<_>>()});
                let tree = repository.call(Method::POST, "/git/trees", tree).await?;
                let commit = json!({"message": message, "tree": tree["sha"], "parents": [self.commit]});
                let commit = repository.call(Method::POST, "/git/commits", commit).await?;
                let create = json!({"ref": format!("refs/heads/{branch}"), "sha": commit["sha"]});
                if repository.call(Method::POST, "/git/refs", create).await.is_err() {
                    // An earlier attempt has already created the branch, so replace its commit.
                    let replace = json!({"sha": commit["sha"], "force": true});
                    repository.call(Method::PATCH, &format!("/git/refs/heads/{branch}"), replace).await?;
                }
            }
            Host::GitLab => {
                let read = self.texts.lock().await;
                let write = |file: &ManifestFile| {
                    let action = if read.contains_key(&file.path) { "update" } else { "create" };
                    json!({"action": action, "file_path": file.path, "content": file.text})
                };
                let commit = json!({
                    "branch": branch, "start_sha": self.commit, "force": true, "commit_message": message,
                    "actions": files.iter().map(write).collect::<Vec<_>>(),
                });
                repository.call(Method::POST, "/repository/commits", commit).await?;
            }
        }
        Ok(())
    }
}

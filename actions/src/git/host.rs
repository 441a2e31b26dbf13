//! Opens and reads pull requests through the REST APIs of GitHub and GitLab.
//! <https://docs.github.com/en/rest>, <https://docs.gitlab.com/api/rest/>

use super::config::{GitConfig, Host, encoded};
use super::error::{GitError, Result};
use connect::endpoint::Endpoint;
use connect::outside::CallError;
use http::Method;
use jiff::Timestamp;
use ledger::{PullRequest, PullState};
use serde_json::{Value, json};
use std::time::Duration;
use text::mask::Secrets;
use tokio::time::{Instant, sleep};

const NEW_BRANCH_TIMEOUT: Duration = Duration::from_secs(60);
const NEW_BRANCH_RETRY: Duration = Duration::from_secs(2);

/// Whether an error contains GitLab's `{"source_branch": ["does not exist"]}`.
fn is_about_missing_branch(error: &str) -> bool {
    error.contains("source_branch") && error.contains("does not exist")
}

pub struct Repository<'a> {
    pub host: Host,
    /// The repository's address, as in `[[git]]`.
    pub name: &'a str,
    /// The branch into which pull requests are merged.
    pub base: &'a str,
    /// The host's name for the repository, such as `acme/shop`.
    project: String,
    endpoint: Endpoint,
}

impl<'a> Repository<'a> {
    pub fn of(config: &'a GitConfig) -> Result<Repository<'a>> {
        let (endpoint, project) = (Endpoint::new(config.endpoint()?).allow_proxy(), config.project()?);
        Ok(Repository {
            host: config.host,
            name: &config.repository,
            base: &config.branch,
            project,
            endpoint,
        })
    }

    pub async fn call(&self, method: Method, path: &str, body: Value) -> Result<Value> {
        Ok(self.endpoint.call(None, method, path, &body, &Secrets::default()).await?.body)
    }

    pub async fn get(&self, path: &str) -> Result<Value> {
        self.call(Method::GET, path, Value::Null).await
    }

    /// Like [`Repository::get`], but returns null for a path that does not exist.
    pub async fn get_or_null(&self, path: &str) -> Result<Value> {
        Ok(self.endpoint.find(path).await?.map(|answer| answer.body).unwrap_or_default())
    }

    /// Returns the pull request from a branch into the base. It can be open, merged or closed.
    pub async fn find(&self, branch: &str) -> Result<Option<PullRequest>> {
        let (branch, base) = (encoded(branch), encoded(self.base));
        let address = match self.host {
            Host::GitHub => {
                let owner = self.project.split('/').next().unwrap_or_default();
                format!("/pulls?state=all&head={owner}:{branch}&base={base}")
            }
            Host::GitLab => {
                format!("/merge_requests?state=all&source_branch={branch}&target_branch={base}&per_page=100")
            }
        };
        let found = self.get(&address).await?;
        let own = found.as_array().into_iter().flatten().find(|pull| self.is_into_base(pull));
        own.map(|pull| self.pull(pull)).transpose()
    }

    pub async fn open(&self, branch: &str, title: &str, text: &str) -> Result<PullRequest> {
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
                Err(GitError::Call(CallError::Failed(why)))
                    if is_about_missing_branch(&why) && Instant::now() < give_up =>
                {
                    sleep(NEW_BRANCH_RETRY).await;
                }
                answer => return self.pull(&answer?),
            }
        }
    }

    /// Returns a pull request, and the time of its merge into the base.
    pub async fn read_pull_request(&self, number: i64) -> Result<(PullRequest, Option<Timestamp>)> {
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

    fn pull(&self, answer: &Value) -> Result<PullRequest> {
        let (number, url) = match self.host {
            Host::GitHub => ("number", "html_url"),
            Host::GitLab => ("iid", "web_url"),
        };
        let (Some(number), Some(url)) = (answer[number].as_i64(), answer[url].as_str()) else {
            return Err(CallError::Failed(format!(
                "the answer from {} lacks the number or the URL of the pull request",
                self.name
            ))
            .into());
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

//! Opens pull requests that change manifests as a request would change the cluster.

mod changes;
mod checkout;
mod config;
mod error;
mod host;
mod manifest;
mod overlay;
mod paths;
mod usage;

pub use config::{GitConfig, GitPath, Host};
pub use error::GitError;

use changes::ObjectChanges;
use checkout::Checkout;
use cluster::{Cluster, gitops};
use error::Result;
use host::Repository;
use jiff::{SignedDuration, Timestamp};
use ledger::PullRequest;
use model::{ObjectRef, Request, Step};
use std::collections::BTreeMap;
use text::shorten::truncate_chars;

/// Tolerated difference between the clocks of the Git host and the cluster.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(5);
/// GitLab refuses titles with more than 255 characters.
const MAX_TITLE_CHARS: usize = 250;
/// The policy has decided only about one cluster, and Petrel does not know all readers of a file.
const SHARED_FILES_WARNING: &str = "The merge also changes every other cluster that deploys these files. \
    Settings in Argo CD or Flux can override the new value.";
/// Petrel does not render manifests, so the pull request asks its reviewers to do that.
const KUSTOMIZE_WARNING: &str = "\n\nCheck the output of `kustomize build` before you merge. A patch can \
    override this change, and an entry in `images` changes all containers with that image.";

pub struct OpenedPullRequest {
    pub pull: PullRequest,
    /// Names the other clusters that deploy the changed files. `None` for an existing pull request.
    pub warning: Option<String>,
}

/// Opens the pull request for a request, or returns the existing one.
/// `link` is the address of the request's page.
/// The warning names only clusters in `visible` (G13).
pub async fn open(
    configs: &[GitConfig],
    cluster: &Cluster,
    request: &Request,
    link: &str,
    visible: &[String],
) -> Result<OpenedPullRequest> {
    let all = changes::of_plan(&request.plan)?;
    let branch = format!("petrel/{}", request.id);
    let mut located = Vec::new();
    for one in &all {
        located.push((one, find(configs, cluster, &one.object).await?));
    }
    // One pull request has one repository, which must know every object.
    let has_all = |config: &&GitConfig| {
        located.iter().all(|(_, places)| places.iter().any(|(other, ..)| other == config))
    };
    let mut missing = match located.iter().find(|(_, places)| places.is_empty()) {
        Some((ObjectChanges { object, .. }, _)) => GitError::Config(format!(
            "Petrel does not know where the manifest of {} {} is. Add a [[git.path]] to petrel.toml",
            object.kind, object.name
        )),
        None => {
            GitError::Refused("the manifests are in several repositories; make one request for each".into())
        }
    };
    let candidates: Vec<&GitConfig> = configs.iter().filter(has_all).collect();
    'repositories: for config in candidates {
        let repository = Repository::of(config)?;
        if let Some(known) = repository.find(&branch).await? {
            return Ok(OpenedPullRequest { pull: known, warning: None });
        }
        let mut checkout = Checkout::of(&repository).await?;
        let mut advice = "";
        for (one, places) in &located {
            match edit(&mut checkout, config, one, places).await? {
                Edited::Plain => {}
                Edited::WithKustomize => advice = KUSTOMIZE_WARNING,
                Edited::Nowhere(why) => {
                    missing = why;
                    continue 'repositories;
                }
            }
        }
        let files = checkout.staged();
        if files.is_empty() {
            return Err(GitError::Unchanged);
        }
        let others = usage::other_clusters(configs, config, &checkout, cluster, &files).await;
        let others: Vec<String> = others.into_iter().filter(|name| visible.contains(name)).collect();
        let warning = (!others.is_empty())
            .then(|| format!("The merge also changes these clusters: {}.", others.join(", ")));
        let (title, text) = describe(&all, cluster.name(), link);
        let known = warning.as_ref().map(|warning| format!("\n\n**{warning}**")).unwrap_or_default();
        let text = format!("{text}{known}\n\n{SHARED_FILES_WARNING}{advice}");
        checkout.commit(&branch, &files, &format!("{title}\n\n{link}")).await?;
        let pull = repository.open(&branch, &truncate_chars(&title, MAX_TITLE_CHARS), &text).await?;
        return Ok(OpenedPullRequest { pull, warning });
    }
    Err(missing)
}

/// Where the manifests have got the changes of an object.
enum Edited {
    Plain,
    WithKustomize,
    /// No file has a place for them. Contains the reason.
    Nowhere(GitError),
}

/// Stages the changes of one object, in the first of its places in this repository that can take them.
async fn edit(
    checkout: &mut Checkout<'_>,
    config: &GitConfig,
    ObjectChanges { object, changes }: &ObjectChanges,
    places: &[Location<'_>],
) -> Result<Edited> {
    let mut missing = GitError::Unchanged;
    for (owner, path, values) in places {
        if *owner != config {
            continue;
        }
        let files = checkout.files(path).await?;
        let has_kustomization = files.iter().any(|file| paths::is_kustomization(&file.path));
        let changed = match manifest::edit(files.clone(), object, changes, values) {
            Err(error @ GitError::NotSet(_)) => {
                missing = error;
                let Some(files) = overlay::edit(checkout, &files, object, changes).await? else { continue };
                files
            }
            Err(GitError::Unchanged) => Vec::new(),
            edited => edited?,
        };
        checkout.stage(changed);
        return Ok(if has_kustomization { Edited::WithKustomize } else { Edited::Plain });
    }
    Ok(Edited::Nowhere(missing))
}

/// Returns the title of a pull request, and the start of its text.
fn describe(all: &[ObjectChanges], cluster: &str, link: &str) -> (String, String) {
    let name = |object: &ObjectRef| {
        let namespace = object.namespace.as_ref().map(|name| format!("/{name}")).unwrap_or_default();
        format!("{} {} in {cluster}{namespace}", object.kind, object.name)
    };
    let line = |one: &ObjectChanges| {
        let fields = one.changes.iter().map(|change| format!("{} to {}", change.path.join("."), change.new));
        if let [change] = one.changes.as_slice()
            && change.new.is_null()
        {
            return format!("{}: remove {}", name(&one.object), change.path.join("."));
        }
        format!("{}: set {}", name(&one.object), Vec::from_iter(fields).join(", "))
    };
    let start = format!("Applies the change from [this Petrel request]({link})");
    match all {
        [one] => (line(one), format!("{start} to {}.", name(&one.object))),
        _ => {
            let lines: Vec<String> = all.iter().map(|one| format!("- {}", line(one))).collect();
            (
                format!("Change {} objects in {cluster}", all.len()),
                format!("{start}:\n\n{}", lines.join("\n")),
            )
        }
    }
}

/// Fails if the token may not read the repository's pull requests.
pub async fn check(config: &GitConfig) -> Result<()> {
    Repository::of(config)?.find("petrel/check").await.map(drop)
}

/// Reads the state of a pull request again. Also returns the time of its merge.
pub async fn refresh_pull_request(
    configs: &[GitConfig],
    pull: &PullRequest,
) -> Result<(PullRequest, Option<Timestamp>)> {
    // Match the branch too, because a repository can have a separate `[[git]]` for each branch.
    let config = configs.iter().find(|config| {
        config.repository == pull.repository && pull.base.as_ref().is_none_or(|base| *base == config.branch)
    });
    let config = config.ok_or_else(|| {
        GitError::Config(format!("petrel.toml no longer has a [[git]] for {}", pull.repository))
    })?;
    Repository::of(config)?.read_pull_request(pull.number).await
}

/// Returns true if a request has paused Flux, and Flux has not yet fetched the merged commit.
/// If Flux resumed now, it would apply the old manifests. Also returns true while the cluster
/// does not answer, and false if Petrel cannot tell for another reason.
pub async fn is_flux_behind(
    configs: &[GitConfig],
    cluster: &Cluster,
    request: &Request,
    pull: &PullRequest,
    merged_at: Timestamp,
) -> bool {
    let first = request.plan.steps.first().map(|step| step.for_display());
    let Some(Step::Suspend { owner, cluster: None }) = first else { return false };
    let source = match gitops::paused_source(cluster, owner).await {
        Ok(Some(source)) => source,
        Ok(None) => return false,
        Err(error) => return error.is_unavailable(),
    };
    let gets_the_merge = configs.iter().any(|config| {
        config.repository == pull.repository
            && pull.base.as_ref().is_none_or(|base| *base == config.branch)
            && config.is_at(&source.address)
            && config.has_revision(&source.revision)
    });
    gets_the_merge && source.fetched_at.is_some_and(|at| merged_at.duration_since(at) > CLOCK_SKEW)
}

/// A repository, a path in it, and the configured Helm values.
type Location<'c> = (&'c GitConfig, String, BTreeMap<String, String>);

/// Returns the locations that can contain an object's manifest.
/// The configuration takes precedence over the sources that Argo CD and Flux name.
/// Fails if Argo CD or Flux follow a revision that a pull request would not change.
async fn find<'c>(
    configs: &'c [GitConfig],
    cluster: &Cluster,
    object: &ObjectRef,
) -> Result<Vec<Location<'c>>> {
    let is_its = |path: &GitPath| {
        path.cluster == cluster.name()
            && path.namespace.as_ref().is_none_or(|name| object.namespace.as_ref() == Some(name))
    };
    let mut found: Vec<Location<'c>> = Vec::new();
    for config in configs {
        for path in config.paths.iter().filter(|path| is_its(path)) {
            found.push((config, path.path.clone(), path.values.clone()));
        }
    }
    if !found.is_empty() {
        return Ok(found);
    }
    let mut refusal = None;
    for source in gitops::sources(cluster, object).await {
        match config::for_revision(configs, &source.address, &source.revision) {
            Ok(Some(config)) => return Ok(vec![(config, source.path, BTreeMap::new())]),
            Ok(None) => {}
            Err(why) => refusal = Some(why),
        }
    }
    refusal.map_or(Ok(found), Err)
}

use connect::outside::CallError;

pub type Result<T, E = GitError> = std::result::Result<T, E>;

/// Why Petrel cannot open or read a pull request. The texts are shown to people.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum GitError {
    /// A `[[git]]` is wrong or missing.
    #[error("{0}")]
    Config(String),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("cannot read the branch {branch}: {why}")]
    Branch { branch: String, why: String },
    /// The files have no place for this field. Other files may have one.
    #[error("no manifest sets {0}")]
    NotSet(String),
    #[error("the manifests contain this change already")]
    Unchanged,
    /// Petrel cannot make this change in these files.
    #[error("{0}")]
    Refused(String),
}

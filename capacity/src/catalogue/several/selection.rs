//! The option `--only`, which names the workloads of a request.

use actions::catalogue::prelude::*;
use cluster::{by_word, is_dns_label};
use model::{Kind, WORKLOADS};

/// The most workloads that one request changes.
pub const MAX_WORKLOADS: usize = 50;

/// A workload as people write it: `web`, `deploy/web` or `shop/deploy/web`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NamedWorkload {
    pub namespace: String,
    /// `None` stands for any kind.
    pub kind: Option<&'static str>,
    pub name: String,
}

impl NamedWorkload {
    /// Parses a list with commas. `home` is the namespace of workloads that name none.
    pub fn parse_all(list: &str, home: &str) -> Result<Vec<NamedWorkload>, ArgumentError> {
        let words: Vec<&str> = list.split(',').map(str::trim).collect();
        if words.len() > MAX_WORKLOADS {
            return Err(format!("only: name at most {MAX_WORKLOADS} workloads").into());
        }
        let parse = |word: &str| {
            let why =
                || format!("only: '{}' is not a workload; write web or deploy/web", word.escape_debug());
            NamedWorkload::parse(word, home).ok_or_else(|| ArgumentError::at(word, why()))
        };
        words.into_iter().map(parse).collect()
    }

    fn parse(word: &str, home: &str) -> Option<NamedWorkload> {
        let parts: Vec<&str> = word.split('/').collect();
        let (namespace, kind, name) = match *parts.as_slice() {
            [name] => (home, None, name),
            [kind, name] => (home, Some(by_word(&kind.to_ascii_lowercase())?.name()), name),
            [namespace, kind, name] => (namespace, Some(by_word(&kind.to_ascii_lowercase())?.name()), name),
            _ => return None,
        };
        let any_kind = kind.unwrap_or(Kind::Deployment.name());
        (is_dns_label(namespace) && WORKLOADS.contains(any_kind) && KindAndName::new(any_kind, name).is_ok())
            .then(|| NamedWorkload { namespace: namespace.into(), kind, name: name.into() })
    }

    pub fn is(&self, workload: &ObjectRef) -> bool {
        workload.namespace.as_ref() == Some(&self.namespace)
            && workload.name == self.name
            && self.kind.is_none_or(|kind| workload.kind == kind)
    }

    pub fn not_found(&self) -> PlanError {
        let NamedWorkload { namespace, kind, name } = self;
        PlanError::NotFound(format!("namespace {namespace} has no {} {name}", kind.unwrap_or("workload")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_can_lack_its_namespace_and_its_kind() {
        let web = ObjectRef::new("apps/v1", "Deployment", Some("shop"), "web");
        for (list, is_web) in [
            ("web", true),
            ("db, deploy/web", true),
            ("shop/Deployment/web", true),
            ("sts/web", false),
            ("data/deploy/web", false),
        ] {
            let named = NamedWorkload::parse_all(list, "shop").unwrap();
            assert_eq!(named.iter().any(|one| one.is(&web)), is_web, "{list}");
        }
        let too_many = ["web"; MAX_WORKLOADS + 1].join(",");
        for wrong in
            ["", "web,", "pod/web", "shop/web", "a/b/deploy/web", "A B/deploy/web", too_many.as_str()]
        {
            assert!(NamedWorkload::parse_all(wrong, "shop").is_err(), "{wrong}");
        }
    }
}

//! The runbooks that are built into Petrel.
//! Users can replace a runbook by defining one with the same name.

use super::runbook::compile;
use actions::{catalogue::Catalogue, runbook::Runbook};
use language::parse;
use std::sync::LazyLock;

const FILES: [&str; 10] = [
    include_str!("../../runbooks/canary.heal"),
    include_str!("../../runbooks/cpu.heal"),
    include_str!("../../runbooks/cruise-control.heal"),
    include_str!("../../runbooks/elasticsearch.heal"),
    include_str!("../../runbooks/elasticsearch-api.heal"),
    include_str!("../../runbooks/etcd.heal"),
    include_str!("../../runbooks/kafka.heal"),
    include_str!("../../runbooks/nodes.heal"),
    include_str!("../../runbooks/pods.heal"),
    include_str!("../../runbooks/volumes.heal"),
];

static BUILT_IN: LazyLock<Vec<Runbook>> = LazyLock::new(|| {
    let files = FILES.iter().flat_map(|source| parse(source).0.runbooks);
    files.map(|runbook| compile(&runbook.value)).collect()
});

/// Returns the runbooks of a user, and the built-in ones that the user has not replaced.
pub fn all(own: &[Runbook]) -> Vec<Runbook> {
    let is_replaced = |one: &&Runbook| own.iter().any(|own| own.name == one.name);
    let built_in = BUILT_IN.iter().filter(|one| !is_replaced(one));
    built_in.chain(own).cloned().collect()
}

/// Makes all runbooks available as actions.
pub fn load(catalogue: &Catalogue, own: &[Runbook]) {
    catalogue.set_runbooks(all(own).into_iter().map(|runbook| runbook.load(capacity::BUILT_IN)).collect());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_query_selects_the_namespace_of_the_target() {
        for line in FILES.iter().flat_map(|file| file.lines()).filter(|line| line.contains("promql(")) {
            assert_eq!(line.matches("namespace='$place'").count(), line.matches('{').count(), "{line}");
        }
    }

    #[test]
    fn every_file_is_built_in_and_can_be_replaced() {
        let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/runbooks")).unwrap();
        assert_eq!(folder.count(), FILES.len(), "add the file to FILES");
        let own = Runbook { about: "Ours".into(), ..BUILT_IN[0].clone() };
        let all = all(std::slice::from_ref(&own));
        assert_eq!(all.len(), BUILT_IN.len());
        assert!(all.contains(&own) && !all.contains(&BUILT_IN[0]));
    }
}

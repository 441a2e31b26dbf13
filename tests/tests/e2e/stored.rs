//! Upgrades the databases in `../shared/stored` with the real program, as an operator would.

use std::path::Path;
use std::process::Command;
use tests::process::program;

#[test]
fn the_databases_of_released_versions_open_after_petrel_migrate() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/stored");
    if !stored.exists() {
        return println!("skipped: no shared/stored beside the checkout");
    }
    for commit in ["4f315e7", "427e8b93", "0ac79efa"] {
        let mut check = Command::new("python3");
        check.arg(stored.join("check.py")).arg(program("petrel")).arg(stored.join(commit));
        let output = check.output().expect("python3");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "{commit}: {text}");
    }
}

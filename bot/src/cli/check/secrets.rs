//! Finds files with secrets that every user of this machine can read.

use super::report::CheckReport;
use app::settings::{Config, DatabaseSource};
use secrecy::ExposeSecret;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use text::secret::hide;

pub fn check(config: &Config, report: &CheckReport) {
    for file in files(config).into_iter().filter(|file| is_readable_by_all(file)) {
        report.warn(
            &format!("file {}", file.display()),
            "every user of this machine can read the secret in this file",
            &format!("chmod o-r {}", file.display()),
        );
    }
}

/// Returns the files with secrets: those that the configuration names, and the configuration itself
/// if it contains the password of the database.
fn files(config: &Config) -> BTreeSet<PathBuf> {
    let text = text::file::read(&config.file).unwrap_or_default();
    let mut found = BTreeSet::new();
    for cluster in &config.clusters {
        found.extend(
            cluster.kubeconfig.iter().flat_map(|list| cluster::kubeconfig_files(list, Path::new(""))),
        );
        found.extend(cluster.token_file.clone());
    }
    if let Ok(table) = text.parse() {
        collect_secret_paths(
            &toml::Value::Table(table),
            config.file.parent().unwrap_or(Path::new("")),
            &mut found,
        );
    }
    if let DatabaseSource::Url { url, owner_url } = &config.database.source {
        let urls = [Some(url), owner_url.as_ref()].into_iter().flatten().map(ExposeSecret::expose_secret);
        if urls.into_iter().any(|url| text.contains(url) && hide(url) != url) {
            found.insert(config.file.clone());
        }
    }
    found
}

/// Collects the values of keys such as `token_file`, but not of certificates, which are public.
fn collect_secret_paths(value: &toml::Value, base: &Path, found: &mut BTreeSet<PathBuf>) {
    match value {
        toml::Value::Table(table) => {
            for (key, value) in table {
                match value.as_str() {
                    Some(file)
                        if key.ends_with("_file")
                            && !matches!(&**key, "cert_file" | "ca_file" | "client_ca_file") =>
                    {
                        found.insert(base.join(file));
                    }
                    _ => collect_secret_paths(value, base, found),
                }
            }
        }
        toml::Value::Array(values) => {
            values.iter().for_each(|value| collect_secret_paths(value, base, found))
        }
        _ => {}
    }
}

/// Whether all users can read the file and open all folders above it.
fn is_readable_by_all(file: &Path) -> bool {
    let allows = |path: &Path, bit| fs::metadata(path).is_ok_and(|meta| meta.permissions().mode() & bit != 0);
    file.canonicalize().is_ok_and(|file| {
        allows(&file, 0o004) && file.ancestors().skip(1).all(|folder| allows(folder, 0o001))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_files_with_secrets_are_found() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        let text = "policy.file = \"policy.toml\"\n[database]\nurl = \"postgres://petrel:hunter2@db/petrel\"\n\
            key_file = \"petrel.key\"\n[metrics]\ntoken_file = \"metrics.token\"\n\
            [[cluster]]\nname = \"prod\"\nkubeconfig = \"prod.kubeconfig\"\n";
        fs::write(at("petrel.toml"), text).unwrap();
        fs::write(at("petrel.key"), model::examples::TEST_KEY).unwrap();
        fs::write(at("metrics.token"), "0123456789abcdef0123456789abcdef").unwrap();
        fs::write(at("prod.kubeconfig"), "").unwrap();
        let config = crate::config::load(&at("petrel.toml")).unwrap();
        let set = |name: &str, mode| fs::set_permissions(at(name), fs::Permissions::from_mode(mode)).unwrap();
        let open = || -> Vec<String> {
            let open = files(&config).into_iter().filter(|file| is_readable_by_all(file));
            open.map(|file| file.file_name().unwrap().to_string_lossy().into_owned()).collect()
        };
        set("", 0o755);
        set("metrics.token", 0o640);
        for name in ["petrel.toml", "petrel.key", "prod.kubeconfig"] {
            set(name, 0o644);
        }
        assert_eq!(open(), ["petrel.key", "petrel.toml", "prod.kubeconfig"]);
        set("", 0o700);
        assert!(open().is_empty(), "nobody else can open the folder");
    }
}

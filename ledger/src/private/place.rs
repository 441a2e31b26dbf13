//! The directories, binaries and system user of a private PostgreSQL server.

use super::error::{PrivateError, file};
use sha2::{Digest as _, Sha256};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tokio::process::Command;

/// The path of a unix socket is limited to 107 bytes, including the file name.
const LONGEST_SOCKET_DIR: usize = 107 - "/.s.PGSQL.5432.lock".len();
/// The system user that runs the server if Petrel runs as root.
#[derive(Clone, Copy, Debug)]
pub(super) struct SystemUser {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

/// Opens the lock file of a directory. The process that locks it may start and stop the server. The
/// kernel releases the lock when the process ends.
pub(super) fn open_lock(dir: &Path) -> Result<File, PrivateError> {
    fs::create_dir_all(dir).map_err(file("create", dir))?;
    let path = dir.join("lock");
    File::options().create(true).append(true).open(&path).map_err(file("open", &path))
}

/// Finds the newest installed PostgreSQL, or one of major version `version`. Returns its directory.
pub(super) async fn installed(version: Option<&str>) -> Option<PathBuf> {
    let mut found: Vec<(u32, PathBuf)> = Vec::new();
    let debian = fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path().join("bin"));
    let asked = Command::new("pg_config").arg("--bindir").output().await.ok();
    let asked = asked.map(|output| PathBuf::from(String::from_utf8_lossy(&output.stdout).trim()));
    let path = std::env::var_os("PATH").unwrap_or_default();
    for bin in debian.chain(asked).chain(std::env::split_paths(&path)) {
        if !["postgres", "initdb", "pg_ctl"].iter().all(|program| bin.join(program).is_file()) {
            continue;
        }
        // Example: "postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)"
        let Ok(output) = Command::new(bin.join("postgres")).arg("--version").output().await else { continue };
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let major = text
            .split_whitespace()
            .nth(2)
            .and_then(|number| number.split('.').next())
            .and_then(|n| n.parse().ok());
        if let Some(major) = major {
            found.push((major, bin));
        }
    }
    found.retain(|(major, _)| version.is_none_or(|version| version == major.to_string()));
    found.into_iter().max_by_key(|(major, _)| *major).map(|(_, bin)| bin)
}

/// Returns the system user `nobody`, which owns no files and cannot log in.
pub(super) fn nobody() -> SystemUser {
    let line = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let mut ids = line
        .lines()
        .find(|line| line.starts_with("nobody:"))
        .into_iter()
        .flat_map(|line| line.split(':').skip(2).take(2))
        .filter_map(|id| id.parse().ok());
    SystemUser { uid: ids.next().unwrap_or(65534), gid: ids.next().unwrap_or(65534) }
}

/// Returns a directory that the server's user can access, normally `dir`. If `dir` is below a
/// private directory such as /root, returns a directory in /var/lib/petrel and links `dir/database`
/// to it.
pub(super) fn accessible_dir(dir: &Path) -> Result<PathBuf, PrivateError> {
    let mode = |path: &Path| fs::metadata(path).map(|meta| meta.mode()).map_err(file("read", path));
    // Let all users enter the directory. Private files are safe, because their subdirectories have
    // stricter permissions.
    fs::set_permissions(dir, Permissions::from_mode((mode(dir)? & 0o777) | 0o011))
        .map_err(file("open", dir))?;
    for folder in dir.ancestors() {
        if mode(folder)? & 0o001 == 0 {
            let name = hex::encode(&Sha256::digest(dir.as_os_str().as_encoded_bytes())[..8]);
            let elsewhere = Path::new("/var/lib/petrel").join(name);
            fs::create_dir_all(&elsewhere).map_err(file("create", &elsewhere))?;
            let sign = dir.join("database");
            match std::os::unix::fs::symlink(&elsewhere, &sign) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                    return Err(file("create", &sign)(error));
                }
                _ => return Ok(elsewhere),
            }
        }
    }
    Ok(dir.into())
}

/// Creates a directory that only root and the server's user can access.
pub(super) fn create_private_dir(path: &Path, user: Option<SystemUser>) -> Result<(), PrivateError> {
    match fs::DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
            return Err(file("create", path)(error));
        }
        _ => {}
    }
    if let Some(SystemUser { uid, gid }) = user {
        std::os::unix::fs::lchown(path, Some(uid), Some(gid)).map_err(file("change the owner of", path))?;
    }
    fs::set_permissions(path, Permissions::from_mode(0o700)).map_err(file("change the permissions of", path))
}

/// Returns the directory of the socket: `dir/socket`, or a short temporary directory if that path
/// is too long or contains special characters. The file `dir/socket-dir` stores the choice.
pub(super) fn socket_dir(dir: &Path, user: Option<SystemUser>) -> Result<PathBuf, PrivateError> {
    let plain = |path: &Path| {
        let text = path.to_string_lossy();
        text.len() <= LONGEST_SOCKET_DIR
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"/._-".contains(&b))
    };
    let near = dir.join("socket");
    if plain(&near) {
        create_private_dir(&near, user)?;
        return Ok(near);
    }
    let remembered = dir.join("socket-dir");
    let owner = user.map_or_else(|| rustix::process::geteuid().as_raw(), |user| user.uid);
    if let Ok(text) = fs::read_to_string(&remembered) {
        let far = PathBuf::from(text);
        // Every user can write to the temporary directory, so check the owner.
        if fs::symlink_metadata(&far)
            .is_ok_and(|meta| meta.is_dir() && meta.uid() == owner && meta.mode() & 0o077 == 0)
        {
            return Ok(far);
        }
    }
    let unique = uuid::Uuid::new_v4().simple().to_string();
    let far = std::env::temp_dir().join(format!("petrel-{}", &unique[..12]));
    fs::DirBuilder::new().mode(0o700).create(&far).map_err(file("create", &far))?;
    create_private_dir(&far, user)?;
    fs::write(&remembered, far.to_string_lossy().as_bytes()).map_err(file("write", &remembered))?;
    Ok(far)
}

//! Tests log rotation. The plan's commands really run, but in a folder of this machine.

use crate::host::Machine;
use crate::runner::environment::{Environment, NAMESPACE, eventually};
use cluster::ClusterConfig;
use connect::host::HostConfig;
use model::{RequestState, Risk};
use simulator::{Exec, Executed};
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex, mpsc},
    time::{Duration, SystemTime},
};

const FOLDER: &str = "/var/log/app";
const LINE: &str = "rotate-logs deploy/checkout /var/log/app/*.log --keep 2";

/// Runs the command in `folder`.
fn really(exec: &Exec, folder: &Path) -> Executed {
    let words = exec.command.iter().map(|word| match word.as_str() {
        FOLDER => folder.display().to_string(),
        other => other.to_string(),
    });
    let words: Vec<String> = words.collect();
    let done = Command::new(&words[0]).args(&words[1..]).output().expect("a shell");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Executed {
        stdout: text(&done.stdout),
        stderr: text(&done.stderr),
        code: done.status.code().unwrap_or(-1),
    }
}

fn logs(folder: &Path) {
    let names = ["app.log", "app.log.1.gz", "app.log.2.gz", "app.log.3.gz", "notes.txt"];
    for (age, name) in names.iter().enumerate() {
        fs::write(folder.join(name), "lines\n").expect("a file");
        let at = SystemTime::now() - Duration::from_secs(3600 * age as u64);
        let file = fs::File::options().write(true).open(folder.join(name)).expect("it");
        file.set_modified(at).expect("a time");
    }
}

fn names(folder: &Path) -> Vec<String> {
    let items = fs::read_dir(folder).expect("a folder");
    let mut names: Vec<String> =
        items.map(|item| item.expect("an item").file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// Creates an environment with one pod, whose logs are in a temporary folder.
async fn env(name: &str) -> (Environment, tempfile::TempDir, PathBuf) {
    let env = Environment::new(name).await;
    env.deployment("checkout", 1).await;
    let dir = tempfile::tempdir().expect("a folder");
    logs(dir.path());
    let folder = dir.path().to_path_buf();
    (env, dir, folder)
}

#[tokio::test]
async fn a_pod_on_a_dead_node_does_not_prevent_the_rotation_in_other_pods() {
    let (env, _dir, folder) = env("rotate_dead_node").await;
    env.deployment("checkout", 2).await;
    env.practice.on_exec(move |exec| Some(really(exec, &folder)));
    let pods = env.cluster().list("v1", "Pod", Some(NAMESPACE), None, None, 10).await.expect("pods");
    let (name, node) = (&pods[0]["metadata"]["name"], &pods[0]["spec"]["nodeName"]);
    assert_ne!(*node, pods[1]["spec"]["nodeName"]);
    let mut node = env.practice.get("v1", "Node", None, node.as_str().expect("a name")).expect("a node");
    node["metadata"]["annotations"]["practice.petrel.dev/fault"] = "node-not-ready".into();
    env.practice.apply(node);
    env.practice.settled().await;
    let plan = &env.planned(LINE, |_| {}).await.plan;
    assert!(plan.summary.ends_with("in 1 pod"), "{}", plan.summary);
    let note = format!("pod {} is left out", name.as_str().expect("a name"));
    assert!(
        plan.blast.note_lines().iter().any(|one| one.starts_with(&note)),
        "{:?}",
        plan.blast.note_lines()
    );
}

#[tokio::test]
async fn a_run_rotates_exactly_the_files_in_its_plan() {
    let (env, _dir, folder) = env("rotate").await;
    let at = folder.clone();
    env.practice.on_exec(move |exec| Some(really(exec, &at)));
    let request = env.planned(LINE, |_| {}).await;
    let plan = &request.plan;
    assert_eq!(plan.summary, "rotate logs of Deployment checkout: compress and empty 1, remove 2, in 1 pod");
    let told: Vec<&str> =
        plan.diff.lines().skip(1).map(|line| line.split(".2026").next().unwrap_or(line)).collect();
    assert_eq!(told.len(), 4, "{}", plan.diff);
    assert!(told.contains(&"-app.log.2.gz") && told.contains(&"-app.log.3.gz"), "{}", plan.diff);
    assert!(told.contains(&"!app.log is emptied"), "{}", plan.diff);
    assert_eq!(plan.risk, Risk::High, "removed files cannot be restored");
    assert_eq!(names(&folder).len(), 5, "a plan only reads");

    let id = env.submit(&request).await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    let left = names(&folder);
    assert_eq!(left.len(), 4, "{left:?}");
    assert!(left.iter().any(|name| name.starts_with("app.log.20") && name.ends_with("Z.gz")), "{left:?}");
    assert_eq!(fs::read(folder.join("app.log")).expect("it"), b"");
    let again = env.cluster();
    let pods = again.list("v1", "Pod", Some(NAMESPACE), None, None, 10).await.expect("pods");
    assert_eq!(pods.len(), 1, "no pod was restarted");
}

#[tokio::test]
async fn no_command_runs_in_a_folder_that_the_configuration_does_not_allow() {
    let (env, _dir, _) = env("rotate_elsewhere").await;
    env.practice.on_exec(|exec| panic!("{:?}", exec.command));
    for files in ["/var/lib/db/*.log", "/var/logs/*.log", "/var/log.old/*.log"] {
        let refused = env.refused(&format!("rotate-logs deploy/checkout {files}")).await;
        assert!(refused.contains("outside the allowed log folders in cluster prod (/var/log)"), "{refused}");
        assert!(refused.contains("add it to log_folders"), "{refused}");
    }
    for wrong in ["var/log", "/", "/var/../etc", "/var/log/"] {
        let config = ClusterConfig { log_folders: vec![wrong.into()], ..env.config.clone() };
        assert!(config.check().unwrap_err().contains("write \"/var/log\""), "{wrong}");
    }
}

#[tokio::test]
async fn a_line_break_in_a_name_cannot_make_the_log_count_as_an_archive() {
    let (env, _dir, folder) = env("rotate_line_break").await;
    let at = folder.clone();
    env.practice.on_exec(move |exec| Some(really(exec, &at)));
    let before = env.planned(LINE, |_| {}).await.plan.summary;
    for name in ["app.log\nx", "app.log\r", "x\n81a4 1 7 9 1 ."] {
        fs::write(folder.join(name), "decoy").expect("a file");
    }
    assert_eq!(env.planned(LINE, |_| {}).await.plan.summary, before);
}

#[tokio::test]
async fn a_refusal_names_a_log_that_is_not_text() {
    let (env, _dir, folder) = env("rotate_binary").await;
    fs::write(folder.join("web.log"), b"\0\0\0\0lines\n").expect("a file");
    env.practice.on_exec(move |exec| Some(really(exec, &folder)));
    let refused = env.refused("rotate-logs deploy/checkout /var/log/app/web*.log").await;
    assert!(refused.contains("web.log is left alone, because it is not text"), "{refused}");
}

/// The host `db-1` is this machine, which is no node of the cluster.
#[tokio::test]
async fn logs_on_a_machine_are_rotated_only_in_its_own_folders() {
    let Some(machine) = Machine::start().await else { return };
    let (env, _dir, folder) = env("rotate_host").await;
    let host = HostConfig { log_folders: vec![folder.display().to_string()], ..machine.config("db-1", &[]) };
    let env = env.configured(|config| config.hosts = vec![host]);
    let elsewhere = env.refused("rotate-logs node/db-1 /var/log/*.log").await;
    assert!(elsewhere.contains("add it to log_folders of that [[cluster.host]]"), "{elsewhere}");

    let line = format!("rotate-logs node/db-1 {}/*.log --keep 2", folder.display());
    let id = env.ask(&line).await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(names(&folder).len(), 4, "{:?}", names(&folder));
    assert_eq!(fs::read(folder.join("app.log")).expect("it"), b"");
}

#[tokio::test]
async fn people_are_asked_again_if_the_target_has_changed() {
    let (env, _dir, folder) = env("rotate_moved").await;
    let at = folder.clone();
    env.practice.on_exec(move |exec| Some(really(exec, &at)));
    let request = env.planned(LINE, |_| {}).await;
    // The application has rotated the log itself.
    fs::remove_file(folder.join("app.log.3.gz")).expect("gone");
    let id = env.submit(&request).await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    let view = env.view(id).await;
    assert_eq!(view.request.revision, 2, "Petrel planned again before the first step");
    assert!(!view.request.plan.diff.contains("app.log.3.gz"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_kill_during_the_command_loses_no_line_and_rotates_once() {
    let (env, _dir, folder) = env("rotate_death").await;
    let (at, begun) = (folder.clone(), Arc::new(Mutex::new(0)));
    let (go, wait) = mpsc::channel::<()>();
    let wait = Mutex::new(wait);
    let count = begun.clone();
    env.practice.on_exec(move |exec| {
        if !exec.command.iter().any(|word| word == "rotate") {
            return Some(really(exec, &at));
        }
        let done = really(exec, &at);
        let first = {
            let mut count = count.lock().expect("the count");
            *count += 1;
            *count == 1
        };
        if first {
            // Hold back the answer to the command, which has already run. `block_in_place` lets
            // other tasks continue.
            let _ = tokio::task::block_in_place(|| wait.lock().expect("the wait").recv());
        }
        Some(done)
    });
    let id = env.ask(LINE).await;
    let dying = env.runner("w1").await;
    eventually("the command to have run", || async { *begun.lock().expect("the count") == 1 }).await;
    drop(dying);
    let _runner = env.runner("w2").await;
    let (state, note) = env.end(id).await;
    // Send the response only now, so that the first runner cannot receive it.
    drop(go);
    assert_eq!(state, RequestState::Succeeded, "{note}");
    assert_eq!(*begun.lock().expect("the count"), 2, "the second worker ran the script again");
    let left = names(&folder);
    assert_eq!(left.len(), 4, "{left:?}");
    let archive = left.iter().find(|name| name.ends_with("Z.gz")).expect("an archive");
    let lines = Command::new("gzip").arg("-dc").arg(folder.join(archive)).output().expect("gzip").stdout;
    assert_eq!(lines, b"lines\n");
}

#[tokio::test]
async fn a_failed_command_fails_the_step_with_the_reason() {
    let (env, _dir, folder) = env("rotate_fails").await;
    env.practice.on_exec(move |exec| {
        let lists = !exec.command.iter().any(|word| word == "rotate");
        // Postgres cannot store the character NUL.
        let full =
            Executed { stderr: "gzip: no space left on device\0\n".into(), code: 1, ..Executed::default() };
        Some(if lists { really(exec, &folder) } else { full })
    });
    let id = env.ask(LINE).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("ended with code 1: gzip: no space left on device"), "{note}");
}

//! Runs a real Prometheus or VictoriaMetrics with generated metrics of the past. The programs come
//! from Debian's packages, which `./dev test` installs.

use anyhow::{Context, Result, ensure};
use standins::{http, wait};
use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::TempDir;
use tokio::process::Child;

/// A running Prometheus on loopback. Dropping this value stops it.
pub struct Prometheus {
    /// The address of Prometheus, such as `http://127.0.0.1:9090`.
    pub url: String,
    _server: Child,
    _folder: TempDir,
}

impl Prometheus {
    pub fn is_installed() -> bool {
        are_installed(["prometheus", "promtool"])
    }

    /// Starts Prometheus with these metrics. `past` is OpenMetrics text with timestamps, but
    /// without the final `# EOF`.
    pub async fn with_past(past: &str) -> Result<Prometheus> {
        Prometheus::scraping(past, None).await
    }

    /// Starts Prometheus with these metrics. Also scrapes `target` (such as `127.0.0.1:8080`) every
    /// second, which continues the same series.
    pub async fn scraping(past: &str, target: Option<&str>) -> Result<Prometheus> {
        let folder = tempfile::tempdir()?;
        let file = folder.path().join("past");
        std::fs::write(&file, format!("{past}# EOF\n"))?;
        Prometheus::backfilled(&file, target, folder).await
    }

    /// Starts Prometheus with the metrics in a file of OpenMetrics text, which ends with `# EOF`.
    pub async fn with_file(past: &Path) -> Result<Prometheus> {
        Prometheus::backfilled(past, None, tempfile::tempdir()?).await
    }

    async fn backfilled(past: &Path, target: Option<&str>, folder: TempDir) -> Result<Prometheus> {
        let at = |name: &str| folder.path().join(name);
        backfill(past, &at("tsdb"))?;
        let scraped = target.map(|target| {
            // Remove the labels that scraping adds.
            // Otherwise the scraped series would differ from the series in `past`.
            format!(
                "scrape_configs:\n- job_name: live\n  scrape_interval: 1s\n  static_configs: [{{targets: [\"{target}\"]}}]\n  \
                 metric_relabel_configs: [{{action: labeldrop, regex: job|instance}}]\n"
            )
        });
        std::fs::write(at("prometheus.yml"), format!("global: {{}}\n{}", scraped.unwrap_or_default()))?;
        let port = simulator::free_port()?;
        let arguments = [
            format!("--config.file={}", at("prometheus.yml").display()),
            format!("--storage.tsdb.path={}", at("tsdb").display()),
            format!("--web.listen-address=127.0.0.1:{port}"),
            "--storage.tsdb.retention.time=90d".into(),
        ];
        Prometheus::start("prometheus", &arguments, port, folder).await
    }

    /// Starts an empty Prometheus with these `scrape_configs`.
    pub async fn with_scrapes(scrapes: serde_json::Value) -> Result<Prometheus> {
        let (folder, port) = (tempfile::tempdir()?, simulator::free_port()?);
        let config = serde_json::json!({"global": {"scrape_interval": "1s"}, "scrape_configs": scrapes});
        std::fs::write(folder.path().join("prometheus.yml"), config.to_string())?;
        let arguments = [
            format!("--config.file={}", folder.path().join("prometheus.yml").display()),
            format!("--storage.tsdb.path={}", folder.path().join("tsdb").display()),
            format!("--web.listen-address=127.0.0.1:{port}"),
        ];
        Prometheus::start("prometheus", &arguments, port, folder).await
    }

    /// Starts an empty Prometheus that accepts remote writes, also of native histograms.
    pub async fn receiving() -> Result<Prometheus> {
        let (folder, port) = (tempfile::tempdir()?, simulator::free_port()?);
        let arguments = [
            "--config.file=/dev/null".into(),
            format!("--storage.tsdb.path={}", folder.path().join("tsdb").display()),
            format!("--web.listen-address=127.0.0.1:{port}"),
            "--web.enable-remote-write-receiver".into(),
            "--enable-feature=native-histograms".into(),
        ];
        Prometheus::start("prometheus", &arguments, port, folder).await
    }

    /// Starts VictoriaMetrics with the metrics of [`Prometheus::with_past`].
    pub async fn victoria_metrics(past: &str) -> Result<Prometheus> {
        let (folder, port) = (tempfile::tempdir()?, simulator::free_port()?);
        let arguments = [
            format!("-storageDataPath={}", folder.path().join("data").display()),
            format!("-httpListenAddr=127.0.0.1:{port}"),
        ];
        let server = Prometheus::start("victoria-metrics", &arguments, port, folder).await?;
        let (http, url, count) = (http::client(), &server.url, past.lines().count().to_string());
        http.post(format!("{url}/api/v1/import/prometheus"))
            .body(past.to_owned())
            .send()
            .await?
            .error_for_status()?;
        // Queries see new samples only after a flush.
        wait::until("all samples in VictoriaMetrics", || async {
            http.get(format!("{url}/internal/force_flush")).send().await.ok()?;
            let all = r#"sum(count_over_time({__name__!=""}[1d]) keep_metric_names)"#;
            let request = http.post(format!("{url}/api/v1/query?nocache=1&query={all}"));
            let answer: serde_json::Value = request.send().await.ok()?.json().await.ok()?;
            (answer["data"]["result"][0]["value"][1] == count).then_some(())
        })
        .await;
        Ok(server)
    }

    async fn start(program: &str, arguments: &[String], port: u16, folder: TempDir) -> Result<Prometheus> {
        let server = spawn(program, arguments, &folder.path().join("log"))?;
        let url = format!("http://127.0.0.1:{port}");
        let (http, ready) = (http::client(), format!("{url}/-/ready"));
        wait::until("prometheus ready", || async {
            http.get(&ready).send().await.ok().filter(|answer| answer.status().is_success()).map(drop)
        })
        .await;
        Ok(Prometheus { url, _server: server, _folder: folder })
    }
}

pub fn are_installed<const N: usize>(programs: [&str; N]) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    programs.iter().all(|program| std::env::split_paths(&path).any(|folder| folder.join(program).is_file()))
}

pub fn spawn(program: &str, arguments: &[String], log: &Path) -> Result<Child> {
    let log = File::create(log)?;
    tokio::process::Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("start {program}"))
}

fn backfill(text: &Path, tsdb: &Path) -> Result<()> {
    // Use long blocks, because promtool reads the whole input once per block (default: two hours).
    let done = Command::new("promtool")
        .args(["tsdb", "create-blocks-from", "--max-block-duration=720h", "openmetrics"])
        .args([text, tsdb])
        .output()
        .context("start promtool")?;
    ensure!(done.status.success(), "promtool: {}", String::from_utf8_lossy(&done.stderr));
    Ok(())
}

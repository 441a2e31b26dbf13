//! Compares `petrel ask` with kubectl on a real control plane: `./dev bench ask`.
//!
//! Each time includes the start of the program. The two programs alternate.

use anyhow::{Context, Result, ensure};
use std::time::Instant;
use tests::environment::{Environment, token};
use tests::figure::{self, percentile, row};
use tests::process::program;
use tokio::process::Command;

const TIMES: usize = 41;

pub async fn measure() -> Result<()> {
    let kubeconfig = std::env::var_os("PETREL_TEST_KUBECONFIG").context("run this with ./dev bench ask")?;
    let env = Environment::for_benchmarks().await?.start_replicas(1).await?;
    env.cluster.deployment("cart", 3).await?;
    figure::head();
    for (line, kubectl_line) in [
        ("get pods", "get pods"),
        ("describe deploy/cart", "describe deploy/cart"),
        ("scale deploy/cart 5 --dry-run", "scale deploy/cart --replicas 5 --dry-run=server"),
    ] {
        let mut petrel = Command::new(program("petrel"));
        petrel.args(["ask", "--url", &env.replicas[0].base, &format!("{line}{}", env.scope_options())]);
        petrel.env("PETREL_TOKEN", token("ann"));
        let mut kubectl = Command::new(program("tools/kubernetes/kubectl/kubectl"));
        kubectl.args(kubectl_line.split(' ')).args(["-n", &env.cluster.namespace]);
        kubectl.env("KUBECONFIG", &kubeconfig).env("KUBECACHEDIR", env.folder().join("kubectl"));
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..TIMES {
            ours.push(milliseconds(&mut petrel).await?);
            theirs.push(milliseconds(&mut kubectl).await?);
        }
        let [ours, theirs] = [ours, theirs].map(|mut ms| {
            ms.sort_by(f64::total_cmp);
            percentile(&ms, 0.5)
        });
        row(&format!("petrel ask {line}: median"), format!("{ours:.1} ms"), "");
        row(&format!("kubectl {kubectl_line}: median"), format!("{theirs:.1} ms"), "");
        row("  ratio", format!("{:.2}", ours / theirs), "<= 0.33");
    }
    Ok(())
}

async fn milliseconds(command: &mut Command) -> Result<f64> {
    let began = Instant::now();
    let output = command.output().await?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(began.elapsed().as_secs_f64() * 1000.0)
}

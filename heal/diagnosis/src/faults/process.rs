//! The operating system, TLS or the Kubernetes API refuses a process something, as its log says.

use crate::parse::has_word;
use crate::scene::{Complaint, PodExt, Scene, Sign, Workload};
use crate::{Fault, Finding};

pub(super) fn find<'a>(workload: &Workload<'a>, _: &Scene<'a>) -> Option<Finding> {
    workload.complaints.iter().rev().find_map(|complaint| {
        let container = complaint.run.name().to_string();
        let is_fatal =
            complaint.is_fatal && complaint.is_last_word && workload.is_troubled(complaint.run.pod);
        let is_repeated = workload.complaints.iter().filter(|one| one.sign == complaint.sign).count() >= 3;
        let fault = match complaint.sign {
            Sign::DiskFull if is_fatal || is_repeated => Fault::DiskFull { container },
            _ if !is_fatal => return None,
            Sign::PortInUse => Fault::PortInUse { container, port: port(complaint) },
            Sign::ReadOnlyFiles => Fault::ReadOnlyFiles { container },
            // A low port needs a capability, and no file.
            Sign::Permission if !complaint.line.contains("bind") && !complaint.line.contains("listen") => {
                Fault::Permissions { container, mount: mount(complaint) }
            }
            Sign::Certificate => Fault::Certificate { container },
            Sign::Forbidden => Fault::Forbidden {
                account: complaint.run.pod.spec().service_account_name.clone().unwrap_or("default".into()),
            },
            _ => return None,
        };
        // No rollback frees a disk.
        let change = workload.recent_change().filter(|_| complaint.sign != Sign::DiskFull);
        let is_doubtful = is_fatal && complaint.is_overtaken;
        let finding = workload.finding(fault).unsure_if(is_doubtful).after(change).with([complaint.quote()]);
        Some(
            finding
                .with(workload.last_words(complaint.run).filter(|_| is_doubtful))
                .with(complaint.run.restarts()),
        )
    })
}

fn port(complaint: &Complaint<'_>) -> Option<i32> {
    let declared = Vec::from_iter(complaint.run.spec.ports.iter().flatten().map(|port| port.container_port));
    let named = declared.iter().copied().find(|port| has_word(complaint.line, &port.to_string()));
    let has_other = complaint.line.split(|c: char| !c.is_ascii_digit()).any(|number| number.len() >= 4);
    named.or(declared.first().copied().filter(|_| declared.len() == 1 && !has_other))
}

/// A line without an absolute path is about the working directory, which is often the only volume.
fn mount(complaint: &Complaint<'_>) -> Option<String> {
    let mounts = complaint
        .run
        .spec
        .volume_mounts
        .iter()
        .flatten()
        .filter(|one| !one.mount_path.starts_with("/var/run/secrets"));
    let paths =
        Vec::from_iter(mounts.map(|one| one.mount_path.as_str()).filter(|path| crate::parse::is_name(path)));
    let named = paths.iter().filter(|path| complaint.line.contains(**path)).max_by_key(|path| path.len());
    named
        .or(paths.first().filter(|_| paths.len() == 1 && !complaint.line.contains('/')))
        .map(|path| path.to_string())
}

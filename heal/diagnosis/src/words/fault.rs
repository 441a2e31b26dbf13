//! The title, the description and the advice for each fault.

use super::ports;
use super::units::{bytes, count, list, number, percent};
use crate::fault::*;
use crate::{Finding, ObjectRef};

type Words = (&'static str, String, String);

/// Both sentences can name variables, as in `format!`.
macro_rules! say {
    ($title:expr, $what:literal, $advice:literal) => {
        ($title, format!($what), format!($advice))
    };
}

pub(super) fn describe(finding: &Finding) -> Words {
    let object = &finding.object;
    let workload = finding.workload.as_ref().unwrap_or(object);
    match &finding.fault {
        Fault::Quota { quota, resource, refused } => say!(
            "Quota used up",
            "ResourceQuota {quota} is at its limit for {resource}, so Kubernetes refuses a new {refused} for {workload}.",
            "Raise {resource} in the quota, or free some of it in this namespace."
        ),
        Fault::ResourceRule { quota: Some(quota) } => say!(
            "Requests or limits missing",
            "ResourceQuota {quota} accepts only pods that state their requests and limits, and those of {workload} do not.",
            "Set them for every container, or add a LimitRange with defaults."
        ),
        Fault::ResourceRule { quota: None } => say!(
            "Outside the LimitRange",
            "The requests or limits of {workload} are outside the LimitRange of the namespace.",
            "Bring them into the range, or widen it."
        ),
        Fault::PodSecurity { level } => say!(
            "Refused by Pod Security",
            "The namespace enforces the Pod Security level {level}, and the pods of {workload} break it.",
            "Correct the securityContext of the pods, or lower the level of the namespace."
        ),
        Fault::Webhook { webhook, answers: true } => say!(
            "Refused by a webhook",
            "The admission webhook {webhook} denies the pods of {workload}.",
            "Change the pods as its message asks, or ask the webhook's owner for an exception."
        ),
        Fault::Webhook { webhook, answers: false } => say!(
            "Webhook down",
            "The admission webhook {webhook} does not answer, so Kubernetes refuses the pods of {workload}.",
            "Repair the service behind the webhook. If it is gone for good, delete its webhook configuration."
        ),
        Fault::Refused { policy: Some(policy) } => say!(
            "Refused by a policy",
            "ValidatingAdmissionPolicy {policy} denies the pods of {workload}.",
            "Change the pods as its message asks, or ask the policy's owner for an exception."
        ),
        Fault::Refused { policy: None } => {
            say!(
                "Pods refused",
                "The API server refuses the pods of {workload}.",
                "Correct what its message names."
            )
        }
        Fault::Missing { object, .. } if object.kind == "Service" => say!(
            "Missing Service",
            "{workload} runs, but its callers cannot reach it, because {object} does not exist.",
            "Create the Service again."
        ),
        Fault::Missing { object, similar } => {
            let title = match object.kind.as_str() {
                "Secret" => "Missing Secret",
                "ConfigMap" => "Missing ConfigMap",
                "ServiceAccount" => "Missing service account",
                "PersistentVolumeClaim" => "Missing volume claim",

                _ => "Missing object",
            };
            let hint = did_you_mean(similar);
            say!(
                title,
                "{workload} needs {object}, which does not exist.",
                "Create it, or correct the name.{hint}"
            )
        }
        Fault::MissingKey { object, key } => say!(
            "Missing key",
            "{workload} needs the key {key} of {object}, which has no such key.",
            "Add the key, or correct its name in the pod template."
        ),

        Fault::NodeSelector { label } => {
            let wanted = label.as_ref().map_or("all labels".into(), |label| format!("the label {label}"));
            say!(
                "No node matches the selector",
                "No usable node has {wanted} that the nodeSelector of {workload} asks for.",
                "Correct the nodeSelector, or label a node."
            )
        }
        Fault::NodeAffinity { key } => {
            let rule = key.as_ref().map_or(String::new(), |key| format!(" for the label {key}"));
            say!(
                "No node matches the affinity",
                "No usable node meets the required node affinity of {workload}{rule}.",
                "Correct the affinity, make it a preference, or add such a node."
            )
        }
        Fault::PodAffinity => say!(
            "Pod affinity cannot be met",
            "The pods of {workload} must run beside certain other pods, and no usable node has those.",
            "Start those pods, correct the affinity, or make it a preference."
        ),
        Fault::PodAntiAffinity => say!(
            "Anti-affinity cannot be met",
            "Every usable node already has a pod that a new pod of {workload} must not run beside.",
            "Add a node, run fewer replicas, or make the anti-affinity a preference."
        ),
        Fault::TopologySpread => say!(
            "Spread cannot be met",
            "No usable node keeps the topology spread constraints of {workload}.",
            "Add nodes where they lack, check the topologyKey, or set whenUnsatisfiable to ScheduleAnyway."
        ),
        Fault::Taint { taint } => {
            let taint = taint.as_ref().map_or("a taint".into(), |taint| format!("the taint {taint}"));
            say!(
                "Taint not tolerated",
                "The nodes that fit {workload} have {taint}, which its pods do not tolerate.",
                "Add a toleration, or remove the taint."
            )
        }
        Fault::Cordon { nodes } => {
            let names = if nodes.is_empty() { String::new() } else { format!(": {}", list(nodes)) };
            say!(
                "Nodes cordoned",
                "All nodes that fit {workload} are cordoned{names}.",
                "Uncordon a node when its maintenance is over, or add one."
            )
        }
        Fault::TooBig { resource, requested, largest } => {
            let (requested, largest) = (amount(resource, *requested), amount(resource, *largest));
            let resource = if resource == "cpu" { "CPU" } else { resource };
            say!(
                "Pod too big for any node",
                "A pod of {workload} requests {requested} of {resource}, but the largest node has {largest}.",
                "Lower the request, or add a larger node."
            )
        }
        Fault::NoRoom { pods, resource } => {
            let room = resource.as_ref().map_or("room".into(), |resource| format!("enough free {resource}"));
            let pods = count(*pods, "pod");
            say!(
                "No room on the nodes",
                "No node has {room} for {pods} of {workload}.",
                "Add a node, or lower the requests."
            )
        }
        Fault::HostPort { port } => {
            let port = port.map_or(String::new(), |port| format!(" {port}"));
            say!(
                "Host port taken",
                "The host port{port} of {workload} is taken on every usable node.",
                "Remove the hostPort, run fewer replicas, or add a node."
            )
        }
        Fault::VolumeZone => say!(
            "Volume out of reach",
            "A volume of {workload} is tied to a zone or node where its pod cannot run.",
            "Add a usable node where the volume is, or move the data."
        ),
        Fault::Claim { claim, problem } => describe_claim(claim, problem),
        Fault::SchedulingGate { gate } => say!(
            "Held by a scheduling gate",
            "The scheduling gate {gate} holds the pods of {workload}.",
            "Check the controller that should remove the gate."
        ),
        Fault::Scheduler { scheduler } if scheduler == "default-scheduler" => say!(
            "Scheduler down",
            "New pods get no node, and the scheduler has not even looked at them.",
            "Check kube-scheduler on the control plane, or ask your provider."
        ),
        Fault::Scheduler { scheduler } => say!(
            "Scheduler not running",
            "The pods of {workload} ask for the scheduler {scheduler}, which has not looked at them.",
            "Start that scheduler, or correct schedulerName."
        ),

        Fault::Image { image, problem } => describe_image(image, problem),
        Fault::Command { container, problem } => match problem {
            CommandProblem::NotFound => say!(
                "Command not found",
                "The command of container {container} does not exist in its image.",
                "Correct the command, or the image."
            ),
            CommandProblem::NotExecutable => say!(
                "Command not executable",
                "Container {container} may not execute its command.",
                "Make the file executable for the container's user."
            ),
            CommandProblem::Platform => say!(
                "Wrong architecture",
                "The program of container {container} is not built for the node's processor.",
                "Build the image for this architecture, or select other nodes."
            ),
            CommandProblem::Ends => say!(
                "Container keeps ending",
                "Container {container} ends without an error, and Kubernetes restarts it again and again.",
                "Keep its process in the foreground, or run it as a Job."
            ),
        },
        Fault::RunsAsRoot { container } => say!(
            "Image may run as root",
            "Container {container} must not run as root, but its image names no other user by number.",
            "Set runAsUser, or a numeric USER in the image."
        ),
        Fault::Mount { volume, is_in_use } => {
            let volume = volume.as_ref().map_or("A volume".into(), |volume| format!("Volume {volume}"));
            match is_in_use {
                true => say!(
                    "Volume in use",
                    "{volume} of {workload} is still attached to another node.",
                    "Stop the pod that holds it. A Deployment with such a volume needs the strategy Recreate."
                ),
                false => say!(
                    "Volume does not mount",
                    "{volume} of {workload} cannot be attached or mounted.",
                    "Check the volume's source and its storage driver."
                ),
            }
        }
        Fault::PodNetwork { node } => say!(
            "Pod gets no network",
            "The network plugin of node {node} cannot set up a pod of {workload}.",
            "Check the plugin's pod on that node, and whether IP addresses are left."
        ),
        Fault::InitContainer { container, exit_code: Some(code) } => say!(
            "Init container fails",
            "Init container {container} fails with exit code {code}, so the pod never starts.",
            "Read its log, and repair what it needs."
        ),
        Fault::InitContainer { container, exit_code: None } => say!(
            "Init container does not end",
            "Init container {container} is still running, so the pod does not start.",
            "Read its log to see what it waits for."
        ),
        Fault::Permissions { container, mount } => {
            let place = mount.as_ref().map_or("a file".into(), |mount| format!("its volume at {mount}"));
            say!(
                "File permission denied",
                "Container {container} fails, because its user may not use {place}.",
                "Set fsGroup or runAsUser to match the files, or change their owner."
            )
        }
        Fault::ReadOnlyFiles { container } => say!(
            "Read-only file system",
            "Container {container} fails, because it writes to a read-only file system.",
            "Mount a writable volume, such as an emptyDir, where it writes."
        ),

        Fault::MemoryLimit { container, limit: Some(limit) } => say!(
            "Out of memory",
            "Container {container} was killed at its memory limit of {limit}.",
            "Raise the limit. If its memory keeps growing, look for a leak."
        ),
        Fault::MemoryLimit { container, limit: None } => say!(
            "Out of memory",
            "Container {container} has no memory limit, and was killed when its node ran out of memory.",
            "Request the memory that it needs, so that it gets a node with enough."
        ),
        Fault::Heap { container } => say!(
            "Out of heap",
            "The program in container {container} has run out of heap memory.",
            "Raise its heap size, and the memory limit with it. If its memory keeps growing, look for a leak."
        ),
        Fault::Probe { container, probe, problem } => describe_probe(container, *probe, problem),
        Fault::PortInUse { container, port } => {
            let port = port.map_or("its port".into(), |port| format!("port {port}"));
            say!(
                "Port in use",
                "Container {container} cannot listen on {port}, because another process already does.",
                "The containers of a pod share their ports. Give one of them, such as a sidecar, another port."
            )
        }
        Fault::DiskFull { container } => {
            say!(
                "Disk full",
                "Container {container} has no disk space left.",
                "Enlarge its volume, or delete files."
            )
        }
        Fault::StorageLimit => say!(
            "Local storage limit exceeded",
            "Pods of {workload} are evicted, because they write more local files than their limit allows.",
            "Raise the limit of ephemeral-storage or of the emptyDir, or write less."
        ),
        Fault::ZeroReplicas if finding.unsure && finding.evidence.is_empty() => say!(
            "Scaled to zero",
            "{workload} has 0 replicas. Petrel has seen nothing that calls it.",
            "If that is not on purpose, scale it up again."
        ),
        Fault::ZeroReplicas => {
            say!(
                "Scaled to zero",
                "{workload} has 0 replicas, so nothing answers its callers.",
                "Scale it up again."
            )
        }
        Fault::Deleted => say!(
            "Workload deleted",
            "{object} no longer exists, so nothing answers in its place.",
            "If that is not on purpose, deploy it again. Otherwise remove its Service and its address from the callers."
        ),
        Fault::Database { problem } => describe_database(workload, *problem),
        Fault::Forbidden { account } => say!(
            "Kubernetes permission missing",
            "The Kubernetes API denies a request of {workload}, which runs as service account {account}.",
            "Grant the permission that the log names, with a Role and a RoleBinding."
        ),
        Fault::Certificate { container } => say!(
            "Certificate rejected",
            "Container {container} rejects a TLS certificate as expired or not trusted.",
            "Renew the certificate, or give the container the right CA."
        ),
        Fault::Crash { container, exit_code } => {
            let end = exit_code.map_or(String::new(), |code| format!(" with exit code {code}"));
            say!(
                "Container crashes",
                "Container {container} of {workload} fails{end}.",
                "Read the log of its last run."
            )
        }
        Fault::JobFailed { is_late: true } => say!(
            "Job ran out of time",
            "{workload} was stopped at its activeDeadlineSeconds.",
            "Find out why it took longer, or allow more time."
        ),
        Fault::JobFailed { is_late: false } => {
            say!(
                "Job failed",
                "{workload} has failed, and Kubernetes has stopped retrying.",
                "Read its log, and run it again."
            )
        }
        Fault::Unready { ready, wanted } if ready >= wanted => say!(
            "Rollout does not advance",
            "The new pods of {workload} do not become ready. Its earlier pods still serve.",
            "Read the events and logs of the new pods."
        ),
        Fault::Unready { ready, wanted } => {
            let wanted = count(*wanted, "pod");
            say!(
                "Pods not ready",
                "{workload} has {ready} of {wanted} ready.",
                "Read the events and logs of its pods."
            )
        }

        Fault::ServiceSelector { selector, labels: Some(labels) } => say!(
            "Service selects no pods",
            "{object} has no endpoints, because no pod has {selector}. The pods of {workload} have {labels}.",
            "Make the selector and the labels of the pods agree."
        ),
        Fault::ServiceSelector { selector, labels: None } => say!(
            "Service selects no pods",
            "{object} has no endpoints, because no pod has {selector}.",
            "Correct the selector. If the workload behind the Service was deleted, deploy it again."
        ),
        Fault::ServicePort { port, target, listens } => {
            let listens = if listens.is_empty() {
                "have no such port".into()
            } else {
                format!("listen on {}", ports(listens))
            };
            say!(
                "Wrong target port",
                "{object} forwards port {port} to port {target}, but the pods {listens}.",
                "Correct the targetPort."
            )
        }
        Fault::ServiceProtocol { port, protocol, listens } => say!(
            "Wrong Service protocol",
            "{object} forwards port {port} as {protocol}, but the pods listen for {listens}.",
            "Set the protocol of the port to {listens}."
        ),
        Fault::Address { setting, host, problem: AddressProblem::UnknownHost { similar } } => {
            let hint = did_you_mean(similar);
            say!(
                "Unknown host in the configuration",
                "{setting} of {object} names the host {host}, and there is no such Service.",
                "Correct the address, or create the Service.{hint}"
            )
        }
        Fault::Address { setting, host, problem: AddressProblem::Port { asks, offers } } => {
            let offers = ports(offers);
            say!(
                "Wrong port in the configuration",
                "{setting} of {object} names port {asks} of {host}, but that Service offers {offers}.",
                "Correct the port, in the address or in the Service."
            )
        }
        Fault::Dns { problem: DnsProblem::Policy { policy } } => say!(
            "Pod bypasses the cluster's DNS",
            "With dnsPolicy {policy}, the pods of {workload} ask a name server that does not resolve their hosts.",
            "Set dnsPolicy to ClusterFirst, or to ClusterFirstWithHostNet on the host's network. Or correct dnsConfig."
        ),
        Fault::Dns { problem: DnsProblem::Lookup { service } } => say!(
            "DNS lookup fails",
            "{workload} cannot resolve the name of Service {service}, although it exists.",
            "Check the cluster's DNS pods, and whether a NetworkPolicy blocks port 53."
        ),
        Fault::Route { backend, problem: RouteProblem::NoService } => say!(
            "Route leads nowhere",
            "A route in {object} leads to {backend}, and there is no such Service.",
            "Correct the route, or create the Service."
        ),
        Fault::Route { backend, problem: RouteProblem::Bypassed } => say!(
            "Route leads to another Service",
            "{object} has a path for Service {backend}, but no route leads there. Its other paths lead to the Services of their names.",
            "Check the target of that route."
        ),
        Fault::Route { backend, problem: RouteProblem::Port { asks, offers } } => {
            let offers = ports(offers);
            say!(
                "Route has a wrong port",
                "A route in {object} leads to port {asks} of {backend}, but that Service offers {offers}.",
                "Correct the port of the route."
            )
        }
        Fault::NetworkPolicy { policy, caller, callee } => say!(
            "Blocked by a NetworkPolicy",
            "NetworkPolicy {policy} does not let {caller} connect to {callee}.",
            "Add a rule that allows this connection."
        ),
        Fault::Unreachable { callee } => say!(
            "Dependency unreachable",
            "{workload} cannot connect to {callee}, whose pods are ready.",
            "Check the network between them, and whether the callee listens on the pod's address."
        ),

        Fault::CpuLimit { container, limit, burner } => match burner {
            CpuBurner::Requests => say!(
                "Requests burn CPU",
                "Each request takes much more CPU time than before, so container {container} is at its CPU limit of {limit}.",
                "Profile the code that serves requests. A higher limit only eases this."
            ),
            CpuBurner::Background => say!(
                "CPU overloaded",
                "Container {container} is at its CPU limit of {limit}, and its requests do not explain that.",
                "Find the process or thread that uses the CPU, or raise the limit."
            ),
            CpuBurner::Unknown => say!(
                "At the CPU limit",
                "Container {container} is throttled at its CPU limit of {limit}.",
                "Raise the limit, or add replicas."
            ),
        },
        Fault::ReplicaLimit { autoscaler, max } => say!(
            "Autoscaler at its maximum",
            "HPA {autoscaler} wants more replicas than its maximum of {max}.",
            "Raise maxReplicas."
        ),
        Fault::Load { times } => {
            let times = number(*times);
            say!(
                "More load than usual",
                "{workload} gets {times} times its usual requests.",
                "Add replicas, or limit the callers."
            )
        }
        Fault::Errors { share } => {
            let share = percent(*share);
            say!(
                "Requests fail",
                "{share} of the requests to {workload} fail, and nothing that it calls explains that.",
                "Read its log."
            )
        }
        Fault::Slow { times, place } => {
            let times = number(*times);
            match place {
                Delay::Outside => say!(
                    "Slow network or dependency",
                    "{workload} answers {times} times slower than before, with the same code and no more CPU. Its pods are waiting.",
                    "Check the network of its pods, and the databases and outside services that it uses."
                ),
                Delay::Code => say!(
                    "New code waits",
                    "{workload} answers {times} times slower since its last release, and is not short of CPU.",
                    "Look for a new wait, lock or call in its code."
                ),
                Delay::Unknown => say!(
                    "Slow answers",
                    "{workload} answers {times} times slower than before, and nothing that it calls explains that.",
                    "Look at a trace of a slow request."
                ),
            }
        }
        Fault::MemoryLeak { bytes_per_minute } => {
            let growth = bytes(*bytes_per_minute);
            say!(
                "Memory keeps growing",
                "The memory of {workload} grows steadily, by {growth} a minute.",
                "Take a heap profile. A restart or a higher limit only buys time."
            )
        }
        Fault::DiskLoad { writes, bytes_per_second } => {
            let (verb, rate) = (if *writes { "writes" } else { "reads" }, bytes(*bytes_per_second));
            say!(
                "Much more disk use",
                "{workload} {verb} {rate} a second, far more than before.",
                "Find out which files it {verb}, and why."
            )
        }
        Fault::Node { trouble } => describe_node(&object.name, *trouble),

        Fault::Release { revision } => say!(
            "Trouble after a release",
            "The trouble began after release {revision} of {workload}, and nothing else explains it.",
            "Roll the release back, or look at what it changed."
        ),
        Fault::Configuration { config_map } => say!(
            "Trouble after a configuration change",
            "{workload} has had trouble since ConfigMap {config_map} changed, and nothing else explains it.",
            "Restore the ConfigMap, and restart the pods if they read it only at the start."
        ),
    }
}

fn describe_claim(claim: &str, problem: &ClaimProblem) -> Words {
    match problem {
        ClaimProblem::Class { class: Some(class) } => say!(
            "Wrong storage class",
            "Claim {claim} asks for the storage class {class}, which does not exist or has no volumes.",
            "Create the claim again with another class, or provide this one."
        ),
        ClaimProblem::Class { class: None } => say!(
            "No storage class",
            "Claim {claim} names no storage class, and no volume without a class is free.",
            "Create the claim again with a class, or mark a class as the default."
        ),
        ClaimProblem::Size { requested, largest } => {
            let (requested, largest) = (bytes(*requested), bytes(*largest));
            say!(
                "Volume too small",
                "Claim {claim} asks for {requested}, but the largest free volume has {largest}.",
                "Create a larger volume, or a smaller claim."
            )
        }
        ClaimProblem::AccessMode { mode } => say!(
            "Wrong access mode",
            "Claim {claim} asks for the access mode {mode}, which its storage does not offer.",
            "Create the claim again with another mode, or provide such a volume."
        ),
        ClaimProblem::Selector => say!(
            "No volume matches the selector",
            "No free volume has the labels that claim {claim} selects.",
            "Label a volume, or create the claim again with another selector."
        ),
        ClaimProblem::Taken { volume, by } => say!(
            "Volume already taken",
            "Volume {volume} fits claim {claim}, but belongs to claim {by}.",
            "Create another volume. Release this one only if nobody needs its data."
        ),
        ClaimProblem::Provisioner { class } => say!(
            "Volume not created",
            "The provisioner of storage class {class} has not created a volume for claim {claim}.",
            "Check that its storage driver runs, and read its log."
        ),
        ClaimProblem::Unknown => {
            say!("Claim not bound", "Claim {claim} has no volume.", "Read the events of the claim.")
        }
    }
}

fn describe_image(image: &str, problem: &ImageProblem) -> Words {
    match problem {
        ImageProblem::NotFound => {
            say!(
                "Image not found",
                "The registry has no image {image}.",
                "Correct the name or the tag, or push the image."
            )
        }
        ImageProblem::InvalidName => {
            say!("Invalid image name", "Kubernetes cannot parse the name of the image.", "Correct the name.")
        }
        ImageProblem::UnknownRegistry => say!(
            "Unknown registry",
            "The node cannot resolve the registry's host name in {image}.",
            "Correct the host name, or the DNS of the nodes."
        ),
        ImageProblem::Unreachable => say!(
            "Registry unreachable",
            "The node cannot reach the registry of {image}.",
            "Check the registry, and the network between it and the nodes."
        ),
        ImageProblem::Certificate => say!(
            "Registry not trusted",
            "The node has no trusted TLS connection to the registry of {image}.",
            "Renew the registry's certificate, or give the nodes its CA."
        ),
        ImageProblem::Denied { missing_secret: Some(secret) } => say!(
            "Missing pull secret",
            "The registry denies access to {image}, and the pull secret {secret} does not exist.",
            "Create the Secret, or correct its name in imagePullSecrets."
        ),
        ImageProblem::Denied { missing_secret: None } => say!(
            "Registry denies access",
            "The registry denies access to {image}.",
            "Add or renew the pull secret. Check the name too: some registries answer like this for an unknown image."
        ),
        ImageProblem::RateLimit => say!(
            "Registry limits pulls",
            "The registry of {image} refuses more pulls for now.",
            "Pull with an account, or from a mirror."
        ),
        ImageProblem::Platform => say!(
            "Wrong architecture",
            "Image {image} is not built for the node's processor.",
            "Build it for this architecture, or select other nodes."
        ),
        ImageProblem::NeverPulled => say!(
            "Image not on the node",
            "The node lacks image {image}, and imagePullPolicy is Never.",
            "Change the policy, or load the image onto the node."
        ),
        ImageProblem::Unknown => say!(
            "Image cannot be pulled",
            "The node cannot pull image {image}.",
            "Check its name, and the pull secret."
        ),
    }
}

fn describe_probe(container: &str, probe: ProbeKind, problem: &ProbeProblem) -> Words {
    let probe = match probe {
        ProbeKind::Startup => "startup probe",
        ProbeKind::Liveness => "liveness probe",
        ProbeKind::Readiness => "readiness probe",
    };
    match problem {
        ProbeProblem::Port { asks, listens } => {
            let listens = if listens.is_empty() {
                "has no such port".into()
            } else {
                format!("listens on {}", ports(listens))
            };
            say!(
                "Wrong probe port",
                "The {probe} asks port {asks}, but container {container} {listens}.",
                "Correct the port of the probe."
            )
        }
        ProbeProblem::Protocol { speaks, port } => say!(
            "Wrong probe protocol",
            "The {probe} speaks {speaks} to port {port}, but container {container} answers in another protocol.",
            "Use the kind of probe that the port serves: httpGet with the right scheme, grpc or tcpSocket."
        ),
        ProbeProblem::Path { port } => say!(
            "Wrong probe path",
            "The {probe} asks for a path that container {container} does not serve on port {port}.",
            "Correct the path of the probe."
        ),
        ProbeProblem::Command => say!(
            "Probe command not found",
            "The command of the {probe} does not exist in container {container}.",
            "Correct the command, or use another kind of probe."
        ),
        ProbeProblem::TooEarly { allows_seconds } => say!(
            "Probe gives up too early",
            "The {probe} gives container {container} about {allows_seconds} s to start, and then kills it.",
            "Allow more time, best with a startup probe that has a high failureThreshold."
        ),
        ProbeProblem::Timeout { seconds } => say!(
            "Probe times out",
            "Container {container} does not answer its {probe} within {seconds} s.",
            "Raise timeoutSeconds, or find out why it answers slowly."
        ),
        ProbeProblem::Fails { status } => {
            let status = status.map_or(String::new(), |status| format!(" with HTTP status {status}"));
            say!(
                "Probe fails",
                "Container {container} fails its {probe}{status}.",
                "Read its log to see why it is not healthy."
            )
        }
    }
}

fn describe_database(workload: &ObjectRef, problem: DatabaseProblem) -> Words {
    match problem {
        DatabaseProblem::Credentials => say!(
            "Database rejects the login",
            "The database rejects the user or the password of {workload}.",
            "Correct the credentials, and restart the pods."
        ),
        DatabaseProblem::UnknownDatabase => say!(
            "Unknown database",
            "{workload} asks for a database that its server does not have.",
            "Correct the name, or create the database."
        ),
        DatabaseProblem::Address => say!(
            "Wrong database address",
            "{workload} cannot connect to its database, although the database is ready.",
            "Check the port and the host in its settings."
        ),
        DatabaseProblem::Unreachable => say!(
            "Database unreachable",
            "{workload} cannot connect to its database.",
            "Check that the database runs, and the host and port in the settings."
        ),
        DatabaseProblem::TooManyConnections => say!(
            "Database has no free connections",
            "The database refuses new clients, because all its connections are in use.",
            "Raise its connection limit, shrink the pools of its clients, or find the one that leaks connections."
        ),
        DatabaseProblem::ReadOnly => say!(
            "Database is read-only",
            "The database refuses writes, because it is read-only.",
            "Make it writable again, or point its clients at the primary."
        ),
    }
}

fn describe_node(node: &str, trouble: NodeTrouble) -> Words {
    match trouble {
        NodeTrouble::Silent => say!(
            "Node does not report",
            "The kubelet of node {node} has stopped reporting.",
            "Check that the machine and its kubelet run, or replace the node."
        ),
        NodeTrouble::RuntimeDown => say!(
            "Container runtime down",
            "The container runtime of node {node} is down.",
            "Restart the runtime, such as containerd, or replace the node."
        ),
        NodeTrouble::NetworkDown => {
            say!(
                "Node has no pod network",
                "The network plugin of node {node} is not ready.",
                "Check the plugin's pod on that node."
            )
        }
        NodeTrouble::NotReady => say!(
            "Node not ready",
            "Node {node} is not ready.",
            "Read the log of its kubelet, or replace the node."
        ),
        NodeTrouble::Pressure => say!(
            "Node under pressure",
            "Node {node} is short of memory, disk space or process IDs.",
            "Read the conditions of the node."
        ),
        NodeTrouble::MemoryPressure => say!(
            "Node short of memory",
            "Node {node} is short of memory, and evicts pods.",
            "Raise the requests of the pods that use more than they request, or add a node."
        ),
        NodeTrouble::DiskPressure => {
            say!(
                "Node short of disk space",
                "Node {node} is short of disk space, and evicts pods.",
                "Free or enlarge its disk."
            )
        }
        NodeTrouble::PidPressure => say!(
            "Node short of process IDs",
            "Node {node} is short of process IDs, and evicts pods.",
            "Find the pod that starts so many processes."
        ),
        NodeTrouble::Drained => say!(
            "Node is being drained",
            "Node {node} takes no new pods, and its pods are leaving.",
            "Wait for them to start elsewhere. If they cannot, add a node or uncordon this one."
        ),
        NodeTrouble::ServiceRouting => say!(
            "Node cannot reach Services",
            "Connections from node {node} to a healthy Service time out, and only from this node.",
            "Check kube-proxy, or what replaces it, on that node."
        ),
        NodeTrouble::SlowNetwork => say!(
            "Node has a slow network",
            "Several workloads on node {node} have become slow together, without using more CPU.",
            "Check the node's network, or drain the node."
        ),
        NodeTrouble::PacketLoss => say!(
            "Node loses packets",
            "Node {node} has to send many TCP segments again, and its workloads are slow.",
            "Check the node's network, or drain the node."
        ),
    }
}

fn did_you_mean(similar: &Option<String>) -> String {
    similar.as_ref().map_or(String::new(), |name| format!(" Did you mean {name}?"))
}

fn amount(resource: &str, value: f64) -> String {
    match resource {
        "cpu" => format!("{} cores", number(value)),
        "memory" | "ephemeral-storage" => bytes(value),
        _ => number(value),
    }
}

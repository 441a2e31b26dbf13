//! What a workload requests, and how its autoscaler depends on that.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Resource {
    /// In cores.
    Cpu,
    /// In bytes.
    Memory,
}

impl Resource {
    pub const ALL: [Resource; 2] = [Resource::Cpu, Resource::Memory];

    pub fn name(self) -> &'static str {
        match self {
            Resource::Cpu => "cpu",
            Resource::Memory => "memory",
        }
    }

    /// Formats an amount as in a manifest, in whole millicores or mebibytes: `250m`, `2`, `1Gi`.
    pub fn quantity(self, amount: f64) -> String {
        let (count, small, per_large, large) = match self {
            Resource::Cpu => (amount * 1000.0, "m", 1000, ""),
            Resource::Memory => (amount / 1_048_576.0, "Mi", 1024, "Gi"),
        };
        match count.round() as u64 {
            count if count > 0 && count.is_multiple_of(per_large) => format!("{}{large}", count / per_large),
            count => format!("{count}{small}"),
        }
    }
}

/// Cores, and bytes of memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Resources {
    pub cores: f64,
    pub bytes: f64,
}

impl Resources {
    pub fn of(self, resource: Resource) -> f64 {
        match resource {
            Resource::Cpu => self.cores,
            Resource::Memory => self.bytes,
        }
    }

    pub fn plus(self, other: Resources) -> Resources {
        Resources { cores: self.cores + other.cores, bytes: self.bytes + other.bytes }
    }

    pub fn times(self, factor: f64) -> Resources {
        Resources { cores: self.cores * factor, bytes: self.bytes * factor }
    }
}

/// The request and the limit of a container for one resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Allowance {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<f64>,
}

impl Allowance {
    /// Takes what is missing from `other`.
    pub fn or(self, other: Allowance) -> Allowance {
        Allowance { request: self.request.or(other.request), limit: self.limit.or(other.limit) }
    }
}

/// The size to which a program may grow its heap, whatever the limit of its container.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Heap {
    Bytes(f64),
    /// The template takes the size from elsewhere, such as a ConfigMap.
    Unknown,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerSize {
    pub name: String,
    pub cpu: Allowance,
    pub memory: Allowance,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heap: Option<Heap>,
    /// True if the container is not in the pod template, so that Petrel cannot change it.
    #[serde(skip)]
    pub is_injected: bool,
}

impl ContainerSize {
    pub fn of(&self, resource: Resource) -> Allowance {
        match resource {
            Resource::Cpu => self.cpu,
            Resource::Memory => self.memory,
        }
    }

    pub fn set(&mut self, resource: Resource, allowance: Allowance) {
        match resource {
            Resource::Cpu => self.cpu = allowance,
            Resource::Memory => self.memory = allowance,
        }
    }
}

/// The settings of an HPA that matter for the size of pods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Autoscaling {
    /// The workload that it scales, such as `Deployment/checkout`.
    pub workload: String,
    pub min: u32,
    pub max: u32,
    pub targets: Vec<UtilizationTarget>,
    /// True if a standing plan moves the minimum and the CPU target.
    pub is_planned: bool,
}

/// A target in percent of the requests. A new request changes the load at which the HPA scales.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UtilizationTarget {
    pub resource: Resource,
    pub percent: u32,
    /// `None` means the whole pod.
    pub container: Option<String>,
}

impl UtilizationTarget {
    pub fn covers(&self, container: &str) -> bool {
        self.container.as_deref().is_none_or(|own| own == container)
    }
}

/// What a LimitRange demands of one resource, in each container or in the whole pod.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SizeRule {
    /// The name of the LimitRange.
    pub range: String,
    pub resource: Resource,
    pub is_of_pod: bool,
    pub min: Option<f64>,
    pub max: Option<f64>,
    /// The highest limit, as a multiple of the request.
    pub ratio: Option<f64>,
    /// What a container gets if it sets nothing.
    pub default: Allowance,
}

/// What one line of a ResourceQuota leaves for all pods of a workload.
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaRoom {
    pub quota: String,
    pub resource: Resource,
    /// True if the line counts limits, and false if it counts requests.
    pub is_of_limits: bool,
    /// Includes what the pods have now.
    pub amount: f64,
    /// The pods that share the amount during a rollout. At least 1.
    pub pods: u32,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct WorkloadSize {
    pub replicas: u32,
    /// The GPUs of one pod.
    pub gpus: f64,
    /// The containers that run for the whole life of a pod.
    pub containers: Vec<ContainerSize>,
    /// The containers that end before the others start.
    pub init_containers: Vec<ContainerSize>,
    pub autoscaler: Option<Autoscaling>,
    pub rules: Vec<SizeRule>,
    pub quotas: Vec<QuotaRoom>,
}

impl WorkloadSize {
    /// Returns the requests of one pod.
    pub fn per_pod(&self) -> Resources {
        let sum = |resource| self.containers.iter().filter_map(|one| one.of(resource).request).sum();
        Resources { cores: sum(Resource::Cpu), bytes: sum(Resource::Memory) }
    }

    /// Returns what counts for a whole pod: the sum of its containers, or a larger init container.
    pub fn of_pod(&self, resource: Resource) -> Allowance {
        let of = |bound: fn(Allowance) -> Option<f64>| {
            let amount = |container: &ContainerSize| bound(container.of(resource));
            let sum = self.containers.iter().filter_map(amount).reduce(|a, b| a + b);
            self.init_containers.iter().filter_map(amount).chain(sum).reduce(f64::max)
        };
        Allowance { request: of(|own| own.request), limit: of(|own| own.limit) }
    }

    /// Returns true if the pods have the QoS class `Guaranteed`.
    pub fn is_guaranteed(&self) -> bool {
        let all = self.containers.iter().chain(&self.init_containers);
        all.flat_map(|one| [one.cpu, one.memory]).all(|own| own.limit.is_some() && own.request == own.limit)
    }
}

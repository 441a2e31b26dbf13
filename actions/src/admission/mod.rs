//! What Kubernetes adds to a new pod, and when it refuses one. A dry run of a workload shows
//! neither, because LimitRanges and quotas apply only when its controller creates the pods.
//! Plans, advice on sizes and inspections all ask this model. It does no I/O.

pub mod limit_range;
pub mod quota;

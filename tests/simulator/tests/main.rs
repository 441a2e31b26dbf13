//! Tests the practice cluster with the unmodified `kube` client.
//! These tests describe how a real control plane behaves.

mod access;
mod faults;
mod keeping;
mod metrics;
mod objects;
mod operators;
mod patches;
mod pods;
mod sets;
mod volumes;
mod watches;
mod workloads;
mod world;

//! Tests the practice cluster with the unmodified `kube` client.
//! These tests describe how a real control plane behaves.

#![allow(clippy::disallowed_methods, reason = "a test that advances no clock may read the real time")]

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

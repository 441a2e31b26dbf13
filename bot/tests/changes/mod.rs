//! Tests commands and workers that change clusters, from the request to the result.

mod advice;
mod fleet;
mod git;
mod manifests;
mod outdated;
mod plans;
mod pool_plans;
mod releases;
mod runbook;
mod schedule;
mod services;
mod volumes;

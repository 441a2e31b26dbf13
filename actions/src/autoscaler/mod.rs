//! Reads HorizontalPodAutoscalers and the metrics of their workloads.
//! `forecast::capacity` computes better settings from them.

mod floors;
mod question;
mod spec;

pub(crate) use floors::{FLOORS, Floors};
pub(crate) use question::{
    ExplainedProposal, LoadForecast, ProposalError, ProposalOptions, RESOURCE, outlook, points, ready_after,
    study,
};
pub(crate) use spec::{PREVIOUS, autoscaler, by_forecast, changed, measured, of_workload, previous, written};

//! Typed views of Kubernetes objects. JSON remains for patches, diffs and custom resources.
//!
//! Every type of `k8s_openapi` is a [`View`]. A view drops the fields that it does not know, so
//! patches and diffs use the JSON in [`WithJson`].

mod amounts;
mod argo;
mod budget;
mod condition;
mod hpa;
mod keda;
mod lenient;
mod node;
mod pod;
mod pool;
mod read;
mod scaler;
mod scaler_setting;
mod scaler_target;
mod scheduling;
mod strategy;
mod table;
mod workload;

pub use amounts::{Amounts, Bound, Usage, amount_of, units};
pub use argo::{ArgoRollout, ROLLOUT_HASH_LABEL, ROLLOUT_RESTARTED, with_template_of};
pub use budget::Budget;
pub use condition::StatusCondition;
pub use hpa::{Hpa, ReplicaOwner};
pub use k8s_openapi::api::apps::v1 as apps;
pub use k8s_openapi::api::autoscaling::v2 as autoscaling;
pub use k8s_openapi::api::batch::v1 as batch;
pub use k8s_openapi::api::core::v1 as core;
pub use k8s_openapi::api::networking::v1 as networking;
pub use k8s_openapi::api::rbac::v1 as rbac;
pub use k8s_openapi::api::storage::v1 as storage;
pub use k8s_openapi::apimachinery::pkg::api::resource::Quantity as QuantityText;
pub use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta, OwnerReference, Time};
pub use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
pub use keda::KedaReport;
pub use lenient::typed;
pub use node::Node;
pub use pod::{Container, Pod, Resources, limits, millis, pod_spec, requests, short_lived_volumes};
pub use pool::{KarpenterPool, Machine, MachineDeployment, NodeClaim, NodeGroup};
pub use read::Listing;
pub use scaler::{ReplicaRange, Scaler};
pub use scaler_setting::PlanMark;
pub use scaler_target::TargetError;
pub use scheduling::{pod_rules, volume_rules};
pub use strategy::{Share, Strategy};
pub use table::{QueryTable, is_quota_usage};
pub use workload::{Replicas, Workload, WorkloadStatus};

use jiff::Timestamp;
use model::ObjectRef;
use serde::de::DeserializeOwned;
use serde_json::Value;

const MAX_NAME_BYTES: usize = 253;

/// A Kubernetes object with typed fields.
pub trait View: Sized {
    fn read(object: &Value) -> Result<Self, Unreadable>;

    fn meta(&self) -> &ObjectMeta;

    /// Returns the bytes of the view's large structs, which can need more memory than their JSON.
    fn struct_bytes(&self) -> usize {
        size_of::<Self>()
    }

    fn name(&self) -> &str {
        self.meta().name.as_deref().unwrap_or_default()
    }

    fn namespace(&self) -> Option<&str> {
        self.meta().namespace.as_deref()
    }

    fn uid(&self) -> Option<&str> {
        self.meta().uid.as_deref()
    }

    fn label(&self, key: &str) -> Option<&str> {
        self.meta().labels.as_ref()?.get(key).map(String::as_str)
    }

    fn annotation(&self, key: &str) -> Option<&str> {
        self.meta().annotations.as_ref()?.get(key).map(String::as_str)
    }

    fn created_at(&self) -> Option<Timestamp> {
        self.meta().creation_timestamp.as_ref().map(|time| time.0)
    }

    /// Returns true if the object is being deleted.
    fn is_terminating(&self) -> bool {
        self.meta().deletion_timestamp.is_some()
    }

    /// Returns the reference to the object's controller. Ignores a reference that cannot name a
    /// real object, because Kubernetes accepts any text there, and Petrel repeats it in warnings.
    fn controller(&self) -> Option<&OwnerReference> {
        let owner = self.meta().owner_references.iter().flatten().find(|one| one.controller == Some(true))?;
        let is_plain = |text: &str, punctuation: &str| {
            text.len() <= MAX_NAME_BYTES
                && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
        };
        let is_valid = is_plain(&owner.api_version, "-./")
            && is_plain(&owner.kind, "-")
            && is_plain(&owner.name, "-.:_")
            && is_plain(&owner.uid, "-");
        is_valid.then_some(owner)
    }
}

/// A view of exactly one kind, which can therefore be listed by its type.
pub trait OfKind: View {
    const API_VERSION: &'static str;
    const KIND: &'static str;

    /// Returns the reference to the object, with its uid.
    fn reference(&self) -> ObjectRef {
        reference(self, Self::API_VERSION, Self::KIND)
    }
}

impl<T: k8s_openapi::Metadata<Ty = ObjectMeta> + DeserializeOwned + Default> View for T {
    fn read(object: &Value) -> Result<T, Unreadable> {
        Ok(typed(object))
    }

    fn meta(&self) -> &ObjectMeta {
        self.metadata()
    }
}

impl<T: k8s_openapi::Metadata<Ty = ObjectMeta> + DeserializeOwned + Default> OfKind for T {
    const API_VERSION: &'static str = <T as k8s_openapi::Resource>::API_VERSION;
    const KIND: &'static str = <T as k8s_openapi::Resource>::KIND;
}

/// A view with the JSON that it was read from.
#[derive(Clone, Debug)]
pub struct WithJson<T> {
    pub view: T,
    pub json: Value,
}

impl<T> std::ops::Deref for WithJson<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.view
    }
}

impl<T: View> View for WithJson<T> {
    fn read(object: &Value) -> Result<Self, Unreadable> {
        Ok(WithJson { view: T::read(object)?, json: object.clone() })
    }

    fn meta(&self) -> &ObjectMeta {
        self.view.meta()
    }
}

impl<T: OfKind> OfKind for WithJson<T> {
    const API_VERSION: &'static str = T::API_VERSION;
    const KIND: &'static str = T::KIND;
}

/// An object does not fit its view, usually because it is of another kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it has an unexpected form")]
pub struct Unreadable;

/// Converts a count of the API. A missing or negative count is 0.
pub fn count(number: impl Into<Option<i32>>) -> u32 {
    number.into().and_then(|number| u32::try_from(number).ok()).unwrap_or(0)
}

/// Reads a count from a spec or a status. Helm can render a count as a float.
fn number(count: &Value) -> Option<u32> {
    count.as_f64().map(|count| count as u32)
}

fn reference(view: &impl View, api_version: &str, kind: &str) -> ObjectRef {
    let object = ObjectRef::new(api_version, kind, view.namespace(), view.name());
    ObjectRef { uid: view.meta().uid.clone(), ..object }
}

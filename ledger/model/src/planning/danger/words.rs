//! Says in English what a [`Danger`] is.

use super::{Danger, Destruction, IrreversibleChange};
use std::fmt::{self, Display, Formatter};

const WEBHOOK: &str = "an admission webhook or policy also changes";
const REFUSES_PODS: &str = "so Kubernetes may refuse new pods";
const REPLACES_NO_PODS: &str = "so Kubernetes may not replace some pods";

impl Display for Danger {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        use Danger::*;
        match self {
            Recreate { workload } => {
                write!(f, "{workload} has the strategy Recreate: all pods stop before new ones start")
            }
            AllUnavailable { workload } => {
                write!(f, "the maxUnavailable of {workload} lets all pods stop at once")
            }
            OnlyPodRestarts { workload } => {
                write!(f, "{workload} has only one pod, which stops before the new one starts")
            }
            ShortLivedVolumes { workload, kind } => {
                write!(f, "the data in the {kind} volumes of {workload} is lost")
            }
            WaitsForLostPod { workload, pod } => write!(
                f,
                "the node of pod {pod} seems to be down, so {workload} would stop all pods and start none; \
                 delete that node first"
            ),
            Partition { workload, partition } => write!(
                f,
                "{workload} has the rolling update partition {partition}: pods with a smaller ordinal do \
                 not change"
            ),
            OtherOrdinals { workload } => write!(
                f,
                "{workload} gets other ordinals: pods are deleted, and new ones get other volume claims"
            ),
            OtherPlacement { workload } => write!(
                f,
                "{workload} gets another placement: it removes its pods at once from any node that no \
                 longer matches"
            ),
            WebhookChangesTemplate { workload } => {
                write!(f, "{WEBHOOK} the pod template of {workload}, which can replace all pods")
            }
            WebhookChangesReplicas { workload, from, to } => {
                write!(f, "{WEBHOOK} {workload} from {from} to {to} replicas")
            }
            MemoryAboveLimit { container } => write!(
                f,
                "container {container} uses more memory than its new limit, so Kubernetes may kill it"
            ),
            NoPodForSelector { service } => {
                write!(f, "no ready pod matches the new selector of Service {service}, so its requests fail")
            }
            NoController { pod } => write!(f, "{pod} has no controller, so nothing replaces it"),
            OnlyPod { workload, pod } => write!(f, "Pod {pod} is the only pod of {workload}"),
            LastReadyPod { workload, pod } => write!(f, "Pod {pod} is now the last ready pod of {workload}"),
            BlockedOrdinal { workload, pod } => {
                write!(f, "{workload} replaces no later pod until {pod} is ready")
            }
            UnreadyTemplate { workload, pod } => write!(
                f,
                "Pod {pod} may return with the new template of {workload}, which has an unready pod"
            ),
            BudgetIgnored { budget } => write!(
                f,
                "disruption budget {budget} allows no disruption now, but this action ignores budgets"
            ),
            QuotaExceeded { quota, resource } => {
                write!(f, "quota {quota} ({resource}) is exceeded, {REFUSES_PODS}")
            }
            QuotaDemands { quota, amount, container } => {
                write!(f, "quota {quota} demands {amount}, which container {container} lacks, {REFUSES_PODS}")
            }
            SomeQuotaExceeded => write!(f, "a quota is exceeded, {REPLACES_NO_PODS}"),
            SomeQuotaDemands => {
                write!(f, "a quota demands requests or limits that are missing, {REPLACES_NO_PODS}")
            }
            Irreversible { object, change } => {
                write!(f, "{object} {change}, and Kubernetes cannot undo that")
            }
            Destroys { object, loss } => write!(f, "{object} {loss}"),
            UndoDestroys { object, loss } => write!(f, "after an undo, {object} {loss}"),
            OtherRetention { object } => write!(
                f,
                "{object} gets another retention policy, so a later step or an undo may delete its volume \
                 claims, with all their data"
            ),
            AutoscalerDeletesClaims => f.write_str(
                "when the HPA removes pods, the StatefulSet deletes their claims, with all their data",
            ),
            DeletesData { object } => write!(f, "{object} is deleted, with all its data"),
            RevisionInDoubt { revision } => write!(
                f,
                "a temporary or undone change may have used revision {revision}, so it may not be the \
                 previous release; choose a revision with --to"
            ),
            AlreadyRolledBack { skipped, revision } => write!(
                f,
                "revision {skipped} was already rolled back; to go further back, add --to {revision}"
            ),
            RevisionNotExact { revision } => write!(
                f,
                "a dry run shows that revision {revision} cannot be restored exactly; an admission webhook \
                 may change it, so check the diff"
            ),
            RevisionWasRolledBack { revision } => write!(
                f,
                "revision {revision} was itself rolled back before; if its fault is fixed, add --to {revision}"
            ),
            UndoOverwrites => f.write_str("the undo overwrites a later change"),
            UndoDiscardsRevision { revision } => {
                write!(f, "the release has changed again since, and the undo discards revision {revision}")
            }
            UndoOverwritesObject { object, fields } => {
                let later = fields.as_deref().unwrap_or("it was deleted");
                write!(f, "{object} has changed again since, and the undo overwrites that: {later}")
            }
            SeveralWorkloads => f.write_str("the request restarts several workloads"),
            ExternalChange => f.write_str("Petrel cannot assess an external change"),
            In { workload, danger } => match danger.to_string() {
                text if text.starts_with(workload) => f.write_str(&text),
                text => write!(f, "{workload}: {text}"),
            },
            AfterFailure(danger) => write!(f, "after a failure: {danger}"),
            Stated(text) => f.write_str(text),
        }
    }
}

impl Display for IrreversibleChange {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            IrreversibleChange::Immutable => "becomes immutable",
            IrreversibleChange::LargerClaim => "grows",
            IrreversibleChange::ReleasedAddress => "releases the address of its load balancer",
        })
    }
}

impl Display for Destruction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let claims = |what: &str| format!("deletes {what}, with all their data");
        f.write_str(&match self {
            Destruction::AllClaims => claims("its volume claims"),
            Destruction::ClaimsOfPods(Some(1)) => claims("the volume claims of 1 pod"),
            Destruction::ClaimsOfPods(Some(count)) => claims(&format!("the volume claims of {count} pods")),
            Destruction::ClaimsOfPods(None) => claims("the volume claims of any pods that it removes"),
            Destruction::Evictions => {
                "evicts all pods that do not tolerate its NoExecute taint, and ignores disruption budgets"
                    .into()
            }
            Destruction::ManualEndpoints => "loses its manual endpoints, because it gets a selector".into(),
            Destruction::Disk => "is deleted with its disk, because it has no claim".into(),
            Destruction::NewOwner => {
                "gets another owner, and Kubernetes deletes it unless that owner exists".into()
            }
        })
    }
}

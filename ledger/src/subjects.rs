//! Groups the statements by subject: `ledger.requests().view(id)`. Each subject has its own folder.

use crate::Ledger;

macro_rules! subjects {
    ($($(#[$doc:meta])* $name:ident: $subject:ident,)+) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug)]
        pub struct $subject<'a>(pub(crate) &'a Ledger);

        impl Ledger {
            pub fn $name(&self) -> $subject<'_> {
                $subject(self)
            }
        }

        impl std::ops::Deref for $subject<'_> {
            type Target = Ledger;

            fn deref(&self) -> &Ledger {
                self.0
            }
        }
    )+};
}

subjects! {
    /// Requests, with their votes, plans and pull requests.
    requests: Requests,
    /// The queue of runs, and what their workers write.
    runs: Runs,
    /// Temporary changes and drills, and the sweep that gives them back (G6).
    temporary: TemporaryChanges,
    /// The lasting values of fields, and the temporary values above them (G6).
    layers: FieldLayers,
    /// Standing plans, which move autoscalers within approved bounds.
    standing: StandingPlans,
    /// Incidents and alerts, with storms, breakers, pages and investigations.
    incidents: Incidents,
    /// What healing observes: events, log messages, objectives and inspections.
    signals: Signals,
    /// The audit log and its hash chain (G10).
    audit: Audit,
    /// The inbox, the outbox, and the rooms of the console.
    chat: Chat,
    /// Linked identities, passkeys and sessions.
    people: People,
    /// The objects of all clusters, with their versions and events.
    inventory: Inventory,
    /// Leases and heartbeats, with which replicas share work and notice outages.
    replicas: Replicas,
}

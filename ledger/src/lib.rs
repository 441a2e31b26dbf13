//! All SQL statements of Petrel. The crate `model` has the types that they store.
//!
//! Every change to a request, vote, run or step is one transaction. It also adds an entry to the
//! audit log (G10), redraws the card and wakes waiting workers. State machines consume and return
//! values. `CHECK` constraints in `migrations/` enforce the same invariants.
//!
//! This crate does not depend on Kubernetes, chat platforms, policy files or HTTP.
//! Functions take the time as a parameter, or from [`Ledger::clock`]. Leases and the claims of queues
//! use the time of the database, because all replicas must agree on it.

#![expect(clippy::large_enum_variant, reason = "results that contain a request are short-lived")]

mod audit;
mod chat;
mod convert;
mod database;
mod encrypted;
mod gauge;
mod incidents;
mod inventory;
mod people;
pub mod private;
mod prune;
mod rates;
mod replicas;
mod requests;
mod runs;
mod schema;
mod signals;
mod signed;
mod subjects;
pub mod testing;
mod ticker;

pub use audit::checkpoint::{Checkpoint, Head, verify_checkpoint};
pub use audit::entries::{Entry, EntryFilter, SealedEntry};
pub use audit::verify::{AuditResult, Fault};
pub use chat::ceiling::Admission;
pub use chat::delivered::CARD_EDIT_DELAY;
pub use chat::delivery::{CardSubject, Delivery, DeliveryLimits, ReplyTo};
pub use chat::gateway::GatewaySession;
pub use chat::inbox::{Arrival, ChatEvent, ClaimedEvent};
pub use chat::kept::KeptAnswer;
pub use chat::notice::{DueNotice, Notice};
pub use chat::outbox::CardDestination;
pub use chat::picture::StoredPicture;
pub use chat::room::RoomMessage;
pub use clock::Clock;
pub use convert::{Conversion, Converter, PREPARED_FOR};
pub use database::address::ServerTrust;
pub use database::agenda::Queue;
pub(crate) use database::error::sql;
pub use database::error::{LedgerError, QUIET_POOL, Result, disk_full_errors};
pub use database::handle::{ConnectSettings, Ledger};
pub use database::listen::WakeListener;
pub use database::notify::Wake;
pub use gauge::Gauges;
pub use incidents::call::{DueCall, RecentPage};
pub use incidents::investigation::{Investigation, ModelUsage};
pub use incidents::moments::IncidentMoment;
pub use incidents::{
    ActionSuccessRate, AlertUpdate, BatchChanges, BatchKeys, BatchState, CLAIMS_PER_CLUSTER, Claims,
    HealingChange, HealingEntry, HealingState, HistoryWindow, IncidentContext, IncidentFilter,
    IncidentUpdate, NEXT_IN_LINE, RuleFigures, StormChange, StormState, Wakeups,
};
pub use inventory::drift::{Drift, DriftFilter};
pub use inventory::object_version::VersionFilter;
pub use inventory::objects::{ClaimUser, InventoryFilter, KnownDigest, LabelFilter, WatchedCluster};
pub use people::links::{CodeHash, Link, LinkOffer, RedeemOutcome};
pub use people::passkey::Passkey;
pub use people::session::Session;
pub use prune::Retention;
pub use rates::Rates;
pub use replicas::heartbeat::HEARTBEAT_INTERVAL;
pub use replicas::hold::{Hold, LossEvidence};
pub use replicas::lease::{Lease, Outage};
pub use requests::chart::MAX_CHARTS;
pub use requests::drill::DrillRow;
pub use requests::limit::{ConcurrencyLimit, ConcurrencyScope, LimitReached};
pub use requests::outdated::OutdatedRequest;
pub use requests::pull_request::{PullRequest, PullState};
pub use requests::related::Relation;
pub use requests::request::{AfterCancel, DecisionOutcome};
pub use requests::search::IdBeginning;
pub use requests::submit::{RequestOrigin, StoreOutcome, WaitingIncident};
pub use requests::view::{Activity, CountSelection, RequestFilter, RequestView};
pub use runs::pause::{DueRun, PolledConditions, RunWait};
pub use runs::queue::QueueDepth;
pub use runs::run::{Replan, ReplanOutcome};
pub use runs::standing::StandingEntry;
pub use runs::step::StepEnding;
pub use runs::temporary::{GIVE_BACK_WITHIN, LeftToSweep, SweepScope};
pub use runs::waiting::Start;
pub(crate) use schema::schema_hash;
pub use signals::event::{NewEvent, WaitingEvent};
pub use signals::inspection::AcceptedFinding;
pub use signals::log_memory::LogMemory;
pub use signals::objective::MeasuredObjective;
pub use subjects::*;
pub use ticker::{Ticker, supervise};

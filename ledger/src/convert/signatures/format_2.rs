//! The signatures of format 2.

use super::Signature;
use super::fields::{field, list, object, then, with_document};

#[rustfmt::skip]
pub(super) const SIGNATURES: &[Signature] = &[
    ("request", "ask_signature", "request", |row| object(row,
        "id key actor person place line why ticket? action parameters cluster namespace kind name \
         break_glass dry_run with_person not_before? created_at")),
    ("request", "plan_signature", "plan", |row| object(row, "request=id revision plan digest decision policy")),
    ("request", "cancel_signature", "cancellation", |row| list(row, "id cancel")),
    ("request", "success_signature", "success", |row| field(row, "id")),
    ("vote", "signature", "vote", |row| then(list(row, "request revision"),
        object(row, "person actor groups verdict digest reason typed at:time"))),
    ("answer", "signature", "answer", |row| then(list(row, "request question"),
        object(row, "person actor groups choice reason at:time"))),
    ("pull_request", "signature", "pull request", |row| then(list(row, "request"),
        object(row, "repository number url state base?"))),
    ("run", "approval", "approval", |row| object(row, "run=id request revision digest=approved start_by:or_min")),
    ("run", "verified_signature", "verified", |row| field(row, "id")),
    ("step", "signature", "step", |row| {
        let texts = then(list(row, "run phase index state"), list(row, "intent outcome:or_null"));
        then(then(texts, field(row, "intended_at")), field(row, "ended_at"))
    }),
    ("incident", "signature", "incident", |row| list(row, "id revision place cluster doc handling")),
    ("trouble", "signature", "trouble", |row| with_document(row, "fingerprint incident going_on:text", "doc")),
    ("trouble", "event_signature", "trouble event", |row| with_document(row, "fingerprint", "event")),
    ("silence", "signature", "silence", |row| with_document(row, "id until:text", "doc")),
    ("storm", "signature", "storm", |row| with_document(row, "cluster rages:text", "doc")),
    ("brake", "signature", "brake", |row| with_document(row, "rule place revision:text", "doc")),
    ("attempt", "signature", "attempt", |row| with_document(row, "id", "doc")),
    ("investigation", "signature", "investigation", |row| list(row, "key incident actor place asked_at")),
    ("event_waiting", "signature", "event", |row| list(row, "key source body at")),
    ("accepted_finding", "signature", "accepted finding", |row| list(row, "cluster finding doc")),
    ("objective", "signature", "objective", |row| list(row, "cluster name doc")),
    ("object_version", "signature", "version", |row| object(row,
        "cluster kind namespace name number request config:hash")),
    ("object_version", "accept_signature", "accepted version", |row| object(row,
        "cluster kind namespace name number by=accepted_by config:hash")),
    ("inbox", "signature", "message", |row| object(row, "id key actor place event reply_to at")),
    ("room_message", "signature", "room card", |row| object(row, "card_id place only_for request card")),
    ("gateway_session", "signature", "gateway session", |row| list(row, "application session bot url seq")),
    ("identity", "signature", "link", |row| list(row, "actor person by_actor linked_at")),
    ("link_offer", "signature", "code", |row| list(row, "person actor place key code expires_at")),
    ("passkey", "signature", "passkey", |row| list(row, "id person key counter added_at")),
    ("session", "signature", "session", |row| list(row, "id actor groups expires_at token")),
    ("audit_position", "signature", "audit position", |row| list(row, "receiver seq")),
];

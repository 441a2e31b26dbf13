//! Tests with a real PostgreSQL server and a new database for each test.

#![allow(clippy::disallowed_methods, reason = "a test that advances no clock may read the real time")]

mod chat;
mod cluster_event;
mod heartbeat;
mod inventory;

mod changes;
mod forged;
mod incidents;
mod people;
mod plans;
mod pooler;
mod private;
mod queries;
mod rooms;
mod sealing;
mod setup;
mod stored;
mod support;
mod tamper;

//! Tests the interfaces, commands and workers with a real database.

#![allow(clippy::disallowed_methods, reason = "a test that advances no clock may read the real time")]

mod access;
mod api;
mod audit_stream;
mod browser;
mod call;
mod changes;
mod chat;
mod console;
mod draw;
mod environment;
mod grammar;
mod handover;
mod healing;
mod intake;
mod inventory;
mod load_replay;
mod slack;

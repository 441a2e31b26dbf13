//! Tests the public interface of the crate `heal`.

#![allow(clippy::disallowed_methods, reason = "a test that advances no clock may read the real time")]

mod incident;
mod intake;
mod language;
mod rules;
mod services;

//! The people in the tests, and what they may do.

/// The people in the policy.
pub const PEOPLE: [&str; 4] = ["ann", "bob", "cat", "eve"];

/// A member of the chats who is not in the policy.
pub const STRANGER: &str = "zed";

/// The policy: a restart needs no approval, a new image needs two, and other actions need one.
pub const POLICY: &str = include_str!("../policy.toml");

/// Returns the token of a person for the API and the console.
pub fn token(name: &str) -> String {
    format!("token-of-{name}-0123456789")
}

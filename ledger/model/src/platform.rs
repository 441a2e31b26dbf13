//! The places where people type commands and read cards.

use serde::Serialize;
use std::fmt;

names! {
    /// Its name begins the ids of its rooms and identities.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
    pub enum Platform {
        Console = "console",
        Slack = "slack",
        Discord = "discord",
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

//! The rows of the table `object_version`.

use crate::Ledger;
use crate::database::record::{JsonText, row};
use crate::signed::{Document, Signed};
use serde::Serialize;
use uuid::Uuid;

row! {
    #[derive(Serialize)]
    pub(crate) struct VersionRow {
        pub cluster: String,
        pub kind: String,
        pub namespace: String,
        pub name: String,
        pub number: i32,
        pub request: Option<Uuid>,
        pub config: JsonText,
        /// What is approved after a request's version, if that is not all of `config`.
        pub approved: Option<JsonText>,
    }
}

impl Document for VersionRow {
    const KIND: &str = "version";
    const TABLE: &str = "object_version";

    fn name(&self) -> String {
        let VersionRow { cluster, kind, namespace, name, number, .. } = self;
        format!("{number} of {cluster}/{namespace}/{kind}/{name}")
    }
}

impl VersionRow {
    /// Verifies a version. An unknown key raises no alarm, because versions can outlive their key.
    pub fn verified(row: Signed<VersionRow>, ledger: &Ledger) -> Option<VersionRow> {
        if row.needs_other_key(&ledger.keys) { None } else { row.verify_if_signed(ledger) }
    }
}

row! {
    /// A person has accepted exactly this configuration.
    #[derive(Serialize)]
    pub(crate) struct Acceptance {
        pub cluster: String,
        pub kind: String,
        pub namespace: String,
        pub name: String,
        pub number: i32,
        pub accepted_by: Option<String>,
        pub config: JsonText,
    }
}

impl Document for Acceptance {
    const KIND: &str = "accepted version";
    const TABLE: &str = "object_version";
    const SIGNATURE: &str = "accept_signature";
    const SCOPE: &str = "accept_signature is not null";

    fn name(&self) -> String {
        format!("{}/{}/{}/{}", self.cluster, self.namespace, self.kind, self.name)
    }
}

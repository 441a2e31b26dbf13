//! Tells people that a changed configuration, policy or rule file has errors. Petrel continues to
//! use the old version, so the errors have no other visible effect.

use crate::App;
use crate::cards::{Card, Tone, draw};
use crate::chat::outbox::NEWS;
use crate::settings::Notice;
use crate::shown::Shown;
use ledger::{LedgerError, Ticker};
use sha2::{Digest, Sha256};
use std::{sync::Arc, time::Duration};

/// Interval between checks. Petrel reports an error only after two checks have found it: an upgrade
/// changes the files some minutes before the pods, and old pods may not understand the new files.
const LOOK_EVERY: Duration = Duration::from_secs(180);

pub async fn work(app: App) {
    let mut ticker = Ticker::new(LOOK_EVERY, &app.stop);
    let mut before: Vec<(&str, Arc<String>)> = Vec::new();
    while ticker.next().await {
        let files = app.reload_errors();
        let refused: Vec<_> = files.into_iter().filter_map(|(what, why)| Some((what, why?))).collect();
        for (what, why) in refused.iter().filter(|file| before.contains(file)) {
            if let Err(error) = tell(&app, what, why).await {
                tracing::warn!(%error, what, "cannot notify people about errors in a file; trying again");
            }
        }
        before = refused;
    }
}

/// Posts a message about errors in a file, once a day for all replicas.
pub async fn tell(app: &App, what: &str, why: &str) -> Result<(), LedgerError> {
    let text = "Petrel keeps using the old version, but cannot restart until you fix the errors. \
                `petrel check` says what to correct.";
    let card = Card {
        text: Some(Shown::own(text)),
        ..Card::titled(Tone::Urgent, format!("Errors in the changed {what}"))
    };
    let errors = hex::encode(&Sha256::digest(why)[..8]);
    let day = app.now().strftime("%F").to_string();
    for room in app.config.rooms.iter().filter(|room| room.notices.contains(&Notice::Unknown)) {
        let key = format!("{NEWS}refused:{day}:{errors}:{}", room.id);
        app.ledger.chat().post(&key, &room.id, None, &draw::json(&card)).await?;
    }
    Ok(())
}

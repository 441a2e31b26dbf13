//! The commands `people` and `whoami` show a person's identities and link new ones.
//!
//! To link a new identity, a person names it in a chat where Petrel knows them, and gets a code.
//! The new identity then types the code. No other identity can use it. Both must be chat
//! identities, so that a stolen API token cannot create an identity that can approve.
//!
//! Only identities from the policy file get codes. So a thief who linked an identity from a stolen
//! session cannot link more, and `people unlink` removes it. When a code is used, Petrel notifies
//! the person in every chat.

use super::grammar::OwnLine;
use super::reply::{Caller, CommandResult, Reply};
use crate::App;
use crate::cards::{Card, CardField, Tone, draw};
use crate::shown::Shown;
use actions::catalogue::quote;
use engine::identity;
use jiff::SignedDuration;
use ledger::{CodeHash, LedgerError, LinkOffer, Passkey, RedeemOutcome};
use model::{Actor, Person, Platform, RoomId};
use rand::Rng;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use tokio::task::JoinError;

/// How long a code is valid.
const LASTS: SignedDuration = SignedDuration::from_mins(10);
const HOW_TO_LINK: &str =
    "To link another chat, send Petrel `whoami` there. The answer contains a command to type here.";
const ONLY_CHATS: &str = "Only identities of a chat can be linked. Add this one to the policy file.";
/// The length of a code without its dashes. This makes 60 random bits.
const CODE_LETTERS: usize = 12;
/// Crockford's base 32 alphabet without similar letters.
const LETTERS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

pub fn whoami(app: &App, caller: &Caller) -> Reply {
    let groups = match caller.who.groups.as_slice() {
        [] => "none".to_string(),
        groups => groups.join(", "),
    };
    let fields = vec![
        CardField::new("Identity", Shown::own(caller.actor.to_string())),
        CardField::new("Groups", Shown::own(groups)),
        CardField::new("Policy", Shown::own(app.policy.current().version().to_string())),
    ];
    Reply::private(Card { fields, ..Card::titled(Tone::Neutral, format!("You are {}", caller.who.person)) })
}

pub async fn people(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    Ok(match (command.text("operation"), command.text("code_or_identity")) {
        // Refuse the API and terminals, because their tokens could be stolen.
        (Some(_), _) if !caller.actor.is_in_chat() || caller.room.is_none() => Reply::private_error(Card {
            text: Some("Type this command in Slack, Discord or the console.".into()),
            ..Card::titled(Tone::Bad, format!("{} cannot link or remove identities", caller.actor))
        }),
        (Some("link"), Some(code)) if is_code(code) => {
            handle_code_from_known_identity(app, caller, code).await?
        }
        (Some("link"), Some(identity)) => offer(app, caller, identity).await?,
        (Some("link"), None) => Reply::private_error(Card {
            text: Some(HOW_TO_LINK.into()),
            ..Card::titled(Tone::Bad, "Which identity?")
        }),
        (Some(_), Some(identity)) => unlink(app, caller, identity).await?,
        (Some(_), None) => Reply::private_error(Card {
            text: Some("`people` lists yours.".into()),
            ..Card::titled(Tone::Bad, "Which identity?")
        }),
        (None, _) => list(app, caller).await?,
    })
}

/// Returns the code in `people link <CODE>`, the only command that Petrel accepts from unknown
/// people. Tolerates capital letters, a leading `petrel` and extra words, because Petrel shows
/// unknown people no usage help.
pub fn typed_code(text: &str) -> Option<&str> {
    let is_name = |word: &&str| word.trim_start_matches(['/', '@']).eq_ignore_ascii_case("petrel");
    match text.split_whitespace().skip_while(is_name).collect::<Vec<_>>().as_slice() {
        [people, link, code, ..] if format!("{people} {link}").eq_ignore_ascii_case("people link") => {
            Some(*code).filter(|code| is_code(code))
        }
        _ => None,
    }
}

/// Whether the argument of `people link` is a code. An identity always has a colon.
fn is_code(argument: &str) -> bool {
    !argument.contains(':') && argument.chars().filter(char::is_ascii_alphanumeric).count() == CODE_LETTERS
}

/// Links the unknown identity that has typed a code.
pub async fn redeem(app: &App, actor: &Actor, code: &str) -> Result<Reply, LedgerError> {
    let (app, actor, hash) = (app.clone(), actor.clone(), code_hash(actor, code));
    run_to_end(async move { link_and_notify(&app, &actor, hash).await }).await
}

/// Runs `work` in its own task, which continues if the client disconnects. Otherwise a thief could
/// disconnect after a change is stored, but before Petrel warns the person.
async fn run_to_end<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    match tokio::spawn(work).await.map_err(JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The process is shutting down.
        Err(Err(_)) => std::future::pending().await,
    }
}

async fn link_and_notify(app: &App, actor: &Actor, hash: CodeHash) -> Result<Reply, LedgerError> {
    let wrong = |text: &str| {
        let text = Some(Shown::own(text.to_string()));
        Reply::private_error(Card { text, ..Card::titled(Tone::Bad, "This identity was not linked") })
    };
    if !actor.is_in_chat() {
        return Ok(wrong(ONLY_CHATS));
    }
    // Do not use the time of the message, because a replayed message would revive an expired code.
    let offer = match app.ledger.people().redeem_link(&hash, actor, app.now()).await? {
        RedeemOutcome::Linked(offer) => offer,
        RedeemOutcome::Wrong => {
            return Ok(wrong(&format!(
                "The code is not valid. A code works once, for ten minutes, and only for the identity that it \
                 was made for. To get a new one, type `{}` in a chat where Petrel knows you.",
                identity::link_command(actor)
            )));
        }
        RedeemOutcome::TooMany => {
            return Ok(wrong("Too many wrong codes; try again in an hour, with a new code."));
        }
        RedeemOutcome::Known(person) => {
            return Ok(wrong(&format!(
                "This identity has a link to {person} that no longer counts. Add the identity to the policy file. \
                 If {person} is still in that file, they can instead type `people unlink {}`. Then use a new code.",
                quote(actor.as_str())
            )));
        }
    };
    if !identity::belongs_to(&app.policy.current(), &offer.actor, &offer.person) {
        app.ledger.people().unlink(&offer.person, actor, actor, app.now()).await?;
        return Ok(wrong("The identity that got this code has lost its place in the policy file."));
    }
    notify(app, &offer, actor, &hex::encode(hash)).await?;
    let LinkOffer { person, actor: by, .. } = offer;
    let text = Some(Shown::own(format!(
        "Linked by {by}. Petrel notified {person} in all other chats. `people` lists all identities."
    )));
    Ok(Reply::private(Card { text, ..Card::titled(Tone::Good, format!("You are {person} in this chat")) }))
}

/// Notifies a person about a new identity in all their chats. `key` makes each message idempotent.
async fn notify(app: &App, offer: &LinkOffer, new: &Actor, key: &str) -> Result<(), LedgerError> {
    let LinkOffer { person, actor: by, room, .. } = offer;
    let card = draw::json(&Card {
        text: Some(Shown::own(format!(
            "Votes and requests of this identity now count as yours. If you did not do this, type \
             `people unlink {}` at once, and tell the people who maintain the policy file.",
            quote(new.as_str())
        ))),
        ..Card::titled(Tone::Urgent, format!("{new} was linked to you"))
    });
    // The identity that requested the code gets the message in the room where it asked.
    let choose = |actor: &Actor, rooms| match room {
        _ if actor == new => Vec::new(),
        Some(room) if actor == by => vec![room.clone()],
        _ => rooms,
    };
    send_to_person(app, person, &card, &format!("people:{key}:{new}"), choose).await
}

/// Stores a passkey and notifies its person. Returns false if the passkey is already stored, or if
/// the person no longer has `count` passkeys.
pub async fn add_passkey(
    app: &App,
    person: Person,
    by: Actor,
    passkey: Passkey,
    count: usize,
) -> Result<bool, LedgerError> {
    let app = app.clone();
    run_to_end(async move {
        let is_added = app.ledger.people().add_passkey(&person, &by, &passkey, count).await?;
        if is_added {
            notify_passkey(&app, &person).await?;
        }
        Ok(is_added)
    })
    .await
}

/// Notifies a person about a new passkey in all their chats, because a thief could have added it.
pub async fn notify_passkey(app: &App, person: &Person) -> Result<(), LedgerError> {
    let text = "This passkey can approve in your name. If you did not add it, tell the people who \
                maintain the policy file at once.";
    let card = Card {
        text: Some(Shown::own(text)),
        ..Card::titled(Tone::Urgent, "A passkey was added to your account")
    };
    // Use a random idempotency key for the warning about a new passkey. With the passkey's id as
    // the key, an attacker could suppress the warning by reusing an id.
    let key = format!("passkey:{}", uuid::Uuid::new_v4());
    send_to_person(app, person, &draw::json(&card), &key, |_, rooms| rooms).await
}

/// Sends a card to all identities of a person. `key` makes each message idempotent. `choose` gets
/// the usual rooms of each identity, and returns the rooms to use.
pub async fn send_to_person(
    app: &App,
    person: &Person,
    card: &Value,
    key: &str,
    choose: impl Fn(&Actor, Vec<RoomId>) -> Vec<RoomId>,
) -> Result<(), LedgerError> {
    for actor in &valid_actors_of(app, person).await? {
        for room in choose(actor, direct_rooms(app, actor).await?) {
            app.ledger.chat().post(&format!("{key}:{actor}:{room}"), &room, Some(actor), card).await?;
        }
    }
    Ok(())
}

/// Returns all identities of a person: those in the policy file, and linked ones.
pub async fn actors_of(app: &App, person: &Person) -> Result<BTreeSet<Actor>, LedgerError> {
    let (policy, links) = (app.policy.current(), app.ledger.people().links(person).await?);
    let linked = links.into_iter().map(|link| link.actor);
    let linked = linked.filter(|actor| !identity::belongs_to_other(&policy, actor, person));
    Ok(named(app, person).into_iter().chain(linked).collect())
}

/// Like [`actors_of`], but without links that no longer count.
async fn valid_actors_of(app: &App, person: &Person) -> Result<BTreeSet<Actor>, LedgerError> {
    let linked = identity::linked(&app.policy.current(), &app.ledger, person).await?;
    Ok(named(app, person).into_iter().chain(linked).collect())
}

/// Returns the rooms for private messages to an identity: none if its platform is not configured.
async fn direct_rooms(app: &App, actor: &Actor) -> Result<Vec<RoomId>, LedgerError> {
    Ok(match actor.platform() {
        Some(Platform::Console) => {
            let groups = app.gate.who(actor).await?.map(|who| who.groups).unwrap_or_default();
            match app.config.console_rooms().find(|room| room.has(&groups)) {
                Some(room) => vec![room.id.clone()],
                // The groups of the identity provider are unknown while the person is signed out.
                None => app.config.console_rooms().map(|room| room.id.clone()).collect(),
            }
        }
        Some(platform) if app.config.has(platform) => vec![RoomId::direct(actor)],
        _ => Vec::new(),
    })
}

/// Shows a code that links `identity` to the caller.
async fn offer(app: &App, caller: &Caller, identity: &str) -> Result<Reply, LedgerError> {
    if app.policy.current().is_machine(&caller.who.person) {
        return Ok(Reply::private_error(Card::titled(Tone::Bad, "Only people can link identities")));
    }
    if app.policy.current().who(&caller.actor).is_none() {
        return Ok(Reply::private_error(Card {
            text: Some("Use an identity that is in the policy file; `people` lists yours.".into()),
            ..Card::titled(Tone::Bad, "This identity was linked, so it cannot link others")
        }));
    }
    let new = match identity.parse::<Actor>() {
        Ok(new) if new.is_in_chat() => new,
        parsed => {
            let text = Some(Shown::own(if parsed.is_ok() { ONLY_CHATS } else { HOW_TO_LINK }));
            return Ok(Reply::private_error(Card {
                text,
                ..Card::titled(Tone::Bad, format!("Petrel cannot link {identity}"))
            }));
        }
    };
    let code = code(&mut rand::rng());
    let offer = LinkOffer {
        person: caller.who.person.clone(),
        actor: caller.actor.clone(),
        room: caller.room.clone(),
        key: caller.key.clone(),
    };
    if !app.ledger.people().offer_link(&offer, &code_hash(&new, &code), LASTS, caller.now).await? {
        // An earlier attempt created the link code, but crashed before showing it. The code is
        // lost, because the database stores only its hash.
        return Ok(Reply::private_error(Card::titled(
            Tone::Bad,
            "Petrel could not show the code. Type the command again",
        )));
    }
    Ok(Reply::private(Card {
        text: Some(Shown::own(format!(
            "Within ten minutes, type this as {new}:\n`people link {code}`\nThat identity can then approve in \
             your name. If it is not yours, or somebody asks you for this code, stop here."
        ))),
        has_secret: true,
        ..Card::titled(Tone::Neutral, format!("Code to link {new}"))
    }))
}

/// Handles a code from an identity that Petrel already knows.
async fn handle_code_from_known_identity(
    app: &App,
    caller: &Caller,
    code: &str,
) -> Result<Reply, LedgerError> {
    let title = format!("Petrel already knows you as {}", caller.who.person);
    // After a crash, Petrel may handle the command that has linked this identity again.
    let hash = code_hash(&caller.actor, code);
    if app.policy.current().who(&caller.actor).is_none()
        && let RedeemOutcome::Linked(offer) =
            app.ledger.people().redeem_link(&hash, &caller.actor, app.now()).await?
    {
        notify(app, &offer, &caller.actor, &hex::encode(hash)).await?;
        return Ok(Reply::private(Card::titled(Tone::Good, title)));
    }
    let text = format!("Type a code in the chat where Petrel does not know you yet. {HOW_TO_LINK}");
    Ok(Reply::private_error(Card { text: Some(Shown::own(text)), ..Card::titled(Tone::Bad, title) }))
}

async fn list(app: &App, caller: &Caller) -> Result<Reply, LedgerError> {
    let person = &caller.who.person;
    let mut fields: Vec<(String, String)> = named(app, person)
        .into_iter()
        .map(|actor| (actor.to_string(), "in the policy file".to_string()))
        .collect();
    for link in app.ledger.people().links(person).await? {
        let who = app.policy.current().who(&link.actor);
        let said = match who.filter(|who| who.person != *person) {
            Some(who) => format!("linked, but the policy file assigns it to {}", who.person),
            None if [&link.actor, &link.by]
                .iter()
                .all(|one| !identity::belongs_to(&app.policy.current(), one, person)) =>
            {
                format!("does not count, because {} linked it and is no longer yours", link.by)
            }
            None => format!("linked by {} on {}", link.by, draw::time(link.at)),
        };
        fields.push((link.actor.to_string(), said));
    }
    let text = Some(HOW_TO_LINK.into());
    let fields = fields.into_iter().map(CardField::own).collect();
    Ok(Reply::private(Card { fields, text, ..Card::titled(Tone::Neutral, format!("You are {person}")) }))
}

async fn unlink(app: &App, caller: &Caller, identity: &str) -> Result<Reply, LedgerError> {
    let person = &caller.who.person;
    let wrong = |title: String| {
        let text = Some("`people` lists yours.".into());
        Ok(Reply::private_error(Card { text, ..Card::titled(Tone::Bad, title) }))
    };
    let Ok(actor) = identity.parse::<Actor>() else {
        return wrong(format!("{identity} is not an identity; write kind:name, such as slack:T1:U2"));
    };
    if named(app, person).contains(&actor) {
        // An earlier link would count again when the identity leaves the file.
        let was_linked = app.ledger.people().unlink(person, &actor, &caller.actor, caller.now).await?;
        let done = if was_linked { "The link is removed, but " } else { "" };
        return wrong(format!("{done}{actor} is in the policy file; remove it there"));
    }
    if !app.ledger.people().unlink(person, &actor, &caller.actor, caller.now).await? {
        return wrong(format!("{actor} is not linked to you"));
    }
    // Warn the person, because a thief could remove their other chats.
    let text = format!(
        "{} has removed it. If that was not you, tell the people who maintain the policy file at once.",
        caller.actor
    );
    let card = Card {
        text: Some(Shown::own(text)),
        ..Card::titled(Tone::Urgent, format!("{actor} was unlinked from you"))
    };
    let mut others = valid_actors_of(app, person).await?;
    others.insert(actor.clone());
    others.remove(&caller.actor);
    for other in &others {
        for room in direct_rooms(app, other).await? {
            let key = format!("unlinked:{}:{other}:{room}", caller.key);
            app.ledger.chat().post(&key, &room, Some(other), &draw::json(&card)).await?;
        }
    }
    let now = match identity::who(&app.policy.current(), &app.ledger, &actor).await? {
        Some(who) => format!("The policy file assigns this identity to {}.", who.person),
        None => "Petrel no longer knows this identity. If it was stolen, cancel the open requests \
                 that it has made or approved. `requests` lists them."
            .into(),
    };
    Ok(Reply::private(Card {
        text: Some(Shown::own(now)),
        ..Card::titled(Tone::Good, format!("{actor} was unlinked"))
    }))
}

/// Returns a person's identities from the policy file.
fn named(app: &App, person: &Person) -> Vec<Actor> {
    let people = app.policy.current().people();
    people.into_iter().find(|(name, ..)| name == person).map(|(_, actors, _)| actors).unwrap_or_default()
}

/// Returns a random code such as `K7QF-M2XD-9TRA`.
fn code(random: &mut impl Rng) -> String {
    let mut bytes = [0u8; CODE_LETTERS];
    random.fill_bytes(&mut bytes);
    let letters: Vec<char> = bytes.iter().map(|byte| char::from(LETTERS[usize::from(byte % 32)])).collect();
    letters.chunks(4).map(|four| four.iter().collect::<String>()).collect::<Vec<_>>().join("-")
}

/// Hashes a code with the identity that may use it. Ignores the case and the dashes of the code,
/// and accepts letters that look like digits.
pub fn code_hash(new: &Actor, code: &str) -> CodeHash {
    let meant = code.chars().filter(char::is_ascii_alphanumeric).map(|c| match c.to_ascii_uppercase() {
        'O' => '0',
        'I' | 'L' => '1',
        c => c,
    });
    Sha256::digest(format!("{} {new}", meant.collect::<String>())).into()
}

/// Returns all identities of a person, including AI agents that use their token. Empty for an empty
/// name.
pub async fn identities(app: &App, person: &str) -> Result<Vec<String>, LedgerError> {
    if person.is_empty() {
        return Ok(Vec::new());
    }
    let person = Person(person.into());
    let mut all: Vec<String> = actors_of(app, &person).await?.iter().map(Actor::to_string).collect();
    all.extend(all.clone().iter().map(|actor| format!("agent:{actor}")));
    // An empty list would match all entries, so add an identity that does not exist.
    all.push(format!("person:{person}"));
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_dashes_and_lookalike_letters_in_a_code_do_not_matter() {
        let code = code(&mut rand::rng());
        assert_eq!(code.len(), 14);
        assert!(code.split('-').all(|four| four.len() == 4 && four.bytes().all(|b| LETTERS.contains(&b))));
        let hash = |code| code_hash(&"slack:T1:U2".parse().unwrap(), code);
        assert_eq!(hash("k7qf-m2xd9tr1"), hash("K7QF-M2XD-9TRI"));
        assert_ne!(hash("K7QF-M2XD-9TRA"), hash("K7QF-M2XD-9TRB"));
    }

    #[test]
    fn only_the_command_with_a_code_is_taken_from_strangers() {
        assert_eq!(typed_code(" people  link K7QF-M2XD-9TRA "), Some("K7QF-M2XD-9TRA"));
        assert_eq!(typed_code("People link K7QF-M2XD-9TRA thanks"), Some("K7QF-M2XD-9TRA"));
        for text in [
            "petrel people link K7QF-M2XD-9TRA",
            "/petrel people LINK K7QF-M2XD-9TRA",
            "@Petrel people link\nK7QF-M2XD-9TRA",
        ] {
            assert_eq!(typed_code(text), Some("K7QF-M2XD-9TRA"), "{text}");
        }
        for other in
            ["people link", "people link slack:T1:U2", "people link U012AB3CD", "restart people link"]
        {
            assert_eq!(typed_code(other), None, "{other}");
        }
    }
}

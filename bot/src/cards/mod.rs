//! Platform-neutral messages, their buttons and their pictures.

mod button_token;
mod card;
pub mod chart;
pub mod draw;
pub mod incident;
pub mod inspection;
mod listed;
mod objective;
pub(crate) mod picture;
pub mod request;
pub(crate) mod sketch;
pub mod visible;

pub use button_token::{ButtonToken, InvalidButtonToken};
pub use card::{
    Button, ButtonAction, ButtonStyle, Card, ClusterBadge, Code, CodeLanguage, GuardedField, Picture, Piece,
    STARTS, StepLine, StepLineState, TAKEN_OVER, Table, Tone, UnreadSummary, WARNING, pieces, quoted,
};
pub use listed::ListedRequest;

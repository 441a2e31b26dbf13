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
    Button, ButtonAction, Card, ClusterBadge, Code, GuardedField, Picture, Piece, StepLine, Table, Tone,
    pieces, quoted,
};
pub use listed::ListedRequest;

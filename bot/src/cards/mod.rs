//! Platform-neutral messages, their buttons and their pictures.

mod button_token;
mod card;
pub mod chart;
pub mod draw;
pub mod incident;
pub mod inspection;
mod objective;
pub(crate) mod picture;
pub mod request;
pub(crate) mod sketch;
pub mod visible;

pub use button_token::{ButtonToken, InvalidButtonToken};
pub use card::{
    Button, ButtonAction, Card, ClusterBadge, Code, FIX, LOG_OF, PAST, Picture, Piece, StepLine, Table, Tone,
    pieces, quoted,
};

//! Platform-neutral messages, their buttons and their pictures.

mod button;
mod button_token;
mod card;
pub mod cause;
pub mod chart;
pub mod chart_data;
pub mod draw;
mod field;
mod folded;
pub mod incident;
pub mod inspection;
mod listed;
mod markup;
pub mod note;
mod objective;
pub mod picture;
pub mod plan_chart;
pub mod request;
pub mod signals;
pub mod sketch;
pub mod standing;
mod stored;
pub mod summary;
mod table;
pub mod visible;

pub use button::{Button, ButtonAction, ButtonStyle};
pub use button_token::{ButtonToken, InvalidButtonToken};
pub use card::{
    Card, ClusterBadge, Code, CodeLanguage, Picture, StepLine, StepLineState, Tone, UnreadSummary,
};
pub use field::{CardField, FieldAttributes, FieldRole, GuardedField};
pub use listed::ListedRequest;
pub use markup::{Piece, code_span, literal, pieces, quoted};
pub use table::Table;

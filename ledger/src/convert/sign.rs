//! Signs the marked rows in the present format.

use super::rows::update_rows;
use crate::Result;
use crate::audit::audit_position::PositionRow;
use crate::chat::{gateway::GatewayRow, inbox::InboxMessage, room::RoomCard};
use crate::incidents::investigation::InvestigationRow;
use crate::incidents::rows::{
    AlertEvent, AlertState, AttemptRow, BreakerState, IncidentRow, SilenceRow, StormRow,
};
use crate::inventory::version_row::{Acceptance, VersionRow};
use crate::people::links::{LinkRow, OfferRow};
use crate::people::{passkey::PasskeyRow, session::SessionRow};
use crate::requests::request_row::{AskColumns, Cancellation, PlanColumns, Success};
use crate::requests::{pull_request::PullRow, vote_row::VoteRow};
use crate::runs::run_row::{Approval, Verification};
use crate::runs::{
    answer_row::AnswerRow, standing::StandingColumns, step_row::StepRow, temporary::TemporaryColumns,
};
use crate::signals::{event::ReceivedEvent, inspection::AcceptedRow, objective::ObjectiveRow};
use crate::signed::Document;
use model::Keys;
use serde_json::json;
use sqlx::PgConnection;

pub(super) async fn sign_marked(tx: &mut PgConnection, keys: &Keys, mark: &str) -> Result<()> {
    macro_rules! sign_all {
($($document:ty),+) => { $(Box::pin(sign::<$document>(tx, keys, mark)).await?;)+ };
}
    sign_all!(AskColumns, PlanColumns, Cancellation, Success, VoteRow, PullRow);
    sign_all!(Approval, Verification, StepRow, AnswerRow, TemporaryColumns, StandingColumns);
    sign_all!(
        IncidentRow,
        AlertState,
        AlertEvent,
        SilenceRow,
        StormRow,
        BreakerState,
        AttemptRow,
        InvestigationRow
    );
    sign_all!(ReceivedEvent, AcceptedRow, ObjectiveRow, VersionRow, Acceptance);
    sign_all!(InboxMessage, RoomCard, GatewayRow);
    sign_all!(LinkRow, OfferRow, PasskeyRow, SessionRow, PositionRow);
    Ok(())
}

async fn sign<T: Document>(tx: &mut PgConnection, keys: &Keys, mark: &str) -> Result<()> {
    let marked = format!("{} = '{mark}'", T::SIGNATURE);
    update_rows(tx, T::TABLE, &marked, |row| Ok(Some(json!({T::SIGNATURE: T::from_record(row)?.sign(keys)}))))
        .await
}

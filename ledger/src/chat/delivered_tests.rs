//! Tests the delivery of cards that change during a delivery.

use super::*;
use crate::{DeliveryLimits, RequestOrigin, Wake, testing};
use model::examples;
use model::examples::NOW;
use model::{Ask, Fence, Platform, Request};

const LONG: Duration = Duration::from_secs(600);

/// A request with its card and its run.
struct Shown {
    ledger: crate::Ledger,
    fence: Fence,
}

impl Shown {
    async fn new() -> Shown {
        let (ledger, _) = testing::fresh("bump").await;
        let request = examples::request("checkout", examples::allow());
        ledger
            .requests()
            .submit(&request, &examples::plan("checkout"), &[], &RequestOrigin::Other)
            .await
            .unwrap();
        let claim = ledger.runs().claim_runs("w", LONG, 1, NOW).await.unwrap().pop().unwrap();
        Shown { ledger, fence: claim.fence }
    }

    async fn bump(&self) {
        self.ledger.runs().store_progress(&self.fence, "4 of 6 pods ready", NOW).await.unwrap();
    }

    async fn claim(&self) -> Vec<Delivery> {
        self.ledger
            .chat()
            .claim_deliveries(Platform::Console, "w", LONG, &DeliveryLimits::of(9))
            .await
            .unwrap()
    }

    /// Waits for the minimum time between two edits, then claims deliveries.
    async fn rested(&self) -> Vec<Delivery> {
        tokio::time::sleep(CARD_EDIT_DELAY).await;
        self.claim().await
    }
}

#[tokio::test]
async fn changes_during_a_delivery_are_one_more_delivery_of_the_same_message() {
    let shown = Shown::new().await;
    let first = shown.claim().await.remove(0);
    for _ in 0..3 {
        shown.bump().await;
    }
    assert_eq!(shown.claim().await, [], "one worker at a time");
    assert!(shown.ledger.chat().mark_delivered(&first, "m1").await.unwrap());
    assert_eq!(shown.claim().await, [], "it was just shown");
    let second = shown.rested().await.remove(0);
    let found = (second.version, second.message.as_deref(), second.attempts);
    assert_eq!(found, (first.version + 3, Some("m1"), 0));
    assert!(shown.ledger.chat().mark_delivered(&second, "m1").await.unwrap());
    assert_eq!(shown.rested().await, []);
    shown.bump().await;
    assert_eq!(shown.claim().await.len(), 1, "due at once");
}

#[tokio::test]
async fn a_changed_card_still_waits_until_its_retry() {
    let shown = Shown::new().await;
    let first = shown.claim().await.remove(0);
    shown.ledger.chat().record_failed_delivery(&first, "told to wait", LONG, LONG).await.unwrap();
    shown.bump().await;
    assert_eq!(shown.claim().await, []);
}

#[tokio::test]
async fn a_new_request_without_a_card_wakes_workers() {
    let shown = Shown::new().await;
    let mut wakes = shown.ledger.subscribe();
    let ask = Ask { room: None, ..examples::ask("cart") };
    let plan = examples::plan("cart");
    let request =
        Request::new(RequestId::new(), ask, examples::masked_plan(&plan), examples::allow(), "p".into(), NOW);
    shown.ledger.requests().submit(&request, &plan, &[], &RequestOrigin::Other).await.unwrap();
    let mut heard = Vec::new();
    while !(heard.contains(&Wake::Asked(request.id)) && heard.contains(&Wake::Run)) {
        heard.push(wakes.recv().await.unwrap());
    }
}

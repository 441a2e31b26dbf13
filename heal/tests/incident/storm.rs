//! Tests alert storms (G9).

use super::*;
use model::incident::{Storm, StormCounts, StormTransition};
use proptest::{collection::vec, prelude::*};

fn opened(opened: usize) -> StormCounts {
    StormCounts { opened, ..StormCounts::default() }
}

#[test]
fn a_storm_begins_at_once_and_ends_after_ten_quiet_minutes() {
    let look = |storm: Storm, load, second| storm.update(load, at(second));
    let (storm, turn) = look(Storm::default(), opened(19), 0);
    assert_eq!((storm.allows_acting_alone(), turn), (true, StormTransition::None));
    let (storm, turn) = look(storm, opened(20), 10);
    assert_eq!((storm.allows_acting_alone(), turn), (false, StormTransition::Begins));
    // With half as many new incidents as at the beginning, the storm continues.
    let (storm, _) = look(storm, opened(10), 20);
    let (storm, _) = look(storm, opened(9), 30);
    let (storm, turn) = look(storm, opened(0), 629);
    assert_eq!((storm.allows_acting_alone(), turn), (false, StormTransition::None));
    // The number of new incidents rises again,
    // so the ten quiet minutes start from the beginning.
    let (storm, _) = look(storm, opened(12), 629);
    let (storm, _) = look(storm, opened(0), 640);
    let (storm, turn) = look(storm, opened(0), 1239);
    assert_eq!((storm.allows_acting_alone(), turn), (false, StormTransition::None));
    stored(&storm);
    let (storm, turn) = look(storm, opened(0), 1240);
    assert_eq!((storm, turn), (Storm::Calm, StormTransition::Ends));
}

#[test]
fn a_storm_lasts_while_twenty_workloads_are_unhealthy() {
    let look = |storm: Storm, unhealthy, second| {
        storm.update(StormCounts { unhealthy, ..StormCounts::default() }, at(second)).0
    };
    assert_eq!(look(Storm::Calm, 19, 0), Storm::Calm);
    let storm = look(look(look(Storm::Calm, 20, 0), 20, 1000), 20, 2000);
    assert!(!storm.allows_acting_alone());
    assert_eq!(look(look(storm, 19, 2010), 19, 2610), Storm::Calm);
}

proptest! {
    #[test]
    fn every_storm_lasts_until_the_cluster_was_quiet_for_long_enough(
        looks in vec((0_i64..400, 0_usize..30, 0_usize..150), 1..80)
    ) {
        let (mut storm, mut now, mut last_gust) = (Storm::Calm, 0, None::<i64>);
        for (later, opened, arrivals) in looks {
            now += later;
            let load = StormCounts { opened, arrivals, unhealthy: 0 };
            let (next, turn) = storm.update(load, at(now));
            let raged = !storm.allows_acting_alone();
            if opened >= 20 || arrivals >= 100 {
                prop_assert!(!next.allows_acting_alone());
            }
            if raged && (opened >= 10 || arrivals >= 50) || turn == StormTransition::Begins {
                last_gust = Some(now);
            }
            if turn == StormTransition::Ends {
                prop_assert!(now - last_gust.unwrap() >= 600);
            }
            prop_assert_eq!(turn == StormTransition::Begins, !raged && !next.allows_acting_alone());
            prop_assert_eq!(turn == StormTransition::Ends, raged && next.allows_acting_alone());
            storm = next;
        }
    }
}

//! `forecast pvc/NAME` says when a volume is full.

use crate::nodes::volume::{VolumeOutlook, outlook};
use actions::query::question::{Answer, QueryError, Result};
use cluster::Cluster;
use connect::metric::amount;
use jiff::Timestamp;
use text::duration::duration;

/// The answer offers more space if the volume is full within these days, or is this full already.
const SOON_DAYS: f64 = 60.0;
const NEARLY_FULL: f64 = 0.85;

pub async fn volume_forecast(
    cluster: &Cluster,
    namespace: &str,
    claim: &str,
    now: Timestamp,
) -> Result<Answer> {
    let Some(found) = outlook(cluster, namespace, claim, now).await? else {
        return Err(QueryError::Invalid(format!(
            "Prometheus has no usage of the volume claim {claim} in {namespace}; check its name, and that a pod mounts it"
        )));
    };
    Ok(drawn(cluster.name(), namespace, claim, &found))
}

fn drawn(cluster: &str, namespace: &str, claim: &str, volume: &VolumeOutlook) -> Answer {
    let bytes = |bytes: f64| amount("memory", bytes);
    let mut text: String = match (volume.days_left, volume.per_day) {
        (Some(days), _) if days * 24.0 < 1.0 => "The volume is full, or will be within an hour.".into(),
        (Some(days), _) if days < 2.0 => {
            format!("The volume is full in about {}.", duration((days * 24.0) as i64 * 3600))
        }
        (Some(days), _) => format!("The volume is full in about {days:.0} days."),
        (None, Some(_)) => "The volume will not be full within a year.".into(),
        (None, None) => "Petrel needs an hour of history to tell when the volume is full.".into(),
    };
    let share = volume.used / volume.capacity.max(1.0);
    let used = format!("{} of {} ({:.0} %)", bytes(volume.used), bytes(volume.capacity), 100.0 * share);
    let mut fields = vec![("used".to_string(), used)];
    let growth = |rise: f64| format!("{}{} a day", if rise < 0.0 { "-" } else { "+" }, bytes(rise.abs()));
    fields.extend(volume.per_day.map(|rise| ("growth".to_string(), growth(rise))));
    let mut commands = Vec::new();
    if share >= NEARLY_FULL || volume.days_left.is_some_and(|days| days <= SOON_DAYS) {
        let size = volume.wanted_gib();
        let command = format!("expand-volumes pvc/{claim} --size {size}Gi -n {namespace} -c {cluster}");
        text.push_str(&format!(" To expand it: `{command}`."));
        commands.push((format!("Expand to {size} GiB"), command));
    }
    let title = format!("Volume {claim} in {cluster}/{namespace}");
    Answer { title, text: Some(text), fields, commands, ..Answer::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_volume_that_fills_up_gets_a_button() {
        let gib = f64::from(1 << 30);
        let answer = |days_left| {
            let volume = VolumeOutlook {
                used: 50.0 * gib,
                capacity: 100.0 * gib,
                per_day: Some(0.1 * gib),
                days_left,
            };
            drawn("prod", "shop", "data", &volume)
        };
        assert_eq!(answer(Some(9.0)).commands[0].1, "expand-volumes pvc/data --size 125Gi -n shop -c prod");
        assert!(answer(None).commands.is_empty());
    }
}

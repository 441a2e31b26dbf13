//! Keeps secrets away from templates that the requester has written (G12).
//!
//! Petrel renders a chart before anybody approves it. A template can print a secret in any
//! encoding, so hiding the output is not enough.

use super::release::Release;
use super::run::given_values;
use super::source::HelmChart;
use crate::cluster::Cluster;
use crate::objects::masked;
use serde_json::Value;

/// Fails if the requester's own templates could read stored secret values, or the cluster.
/// `set` are the options `--set` for `helm`, and `values` is the attached YAML.
pub async fn protect_secrets(
    cluster: &Cluster,
    chart: &HelmChart,
    before: &Release,
    set: &[String],
    values: &str,
) -> Result<(), String> {
    let shown = masked(&before.config);
    if shown == before.config && !chart.may_look_up {
        return Ok(());
    }
    let given = given_values(cluster, set, values).await?;
    // Many charts execute values as templates, with the function `tpl`.
    let has_template = given.to_string().contains("{{");
    if has_template && chart.may_look_up {
        return Err("values cannot contain {{, because this chart may read Secrets of the cluster".into());
    }
    let reader = match chart.name.as_deref() {
        None => "an uploaded chart",
        name if name != before.chart.metadata["name"].as_str() => "another chart",
        _ if has_template => "a value with {{",
        _ => return Ok(()),
    };
    match kept_secrets(&before.config, &shown, &given).as_slice() {
        [] => Ok(()),
        kept => Err(format!(
            "{reader} could read the stored secrets; write these values below the command again: {}",
            kept.join(", ")
        )),
    }
}

/// Returns the names of the secrets that an upgrade keeps, such as `database.password`.
/// `shown` are the stored values without secrets.
fn kept_secrets(stored: &Value, shown: &Value, given: &Value) -> Vec<String> {
    let mut kept = Vec::new();
    for (name, value) in stored.as_object().into_iter().flatten() {
        match given.get(name) {
            _ if shown[name] == *value => {}
            // Helm merges objects, and replaces everything else.
            Some(inner) if !value.is_object() || !inner.is_object() => {}
            inner if value.is_object() => {
                let below = kept_secrets(value, &shown[name], inner.unwrap_or(&Value::Null));
                kept.extend(below.iter().map(|rest| format!("{name}.{rest}")));
            }
            _ => kept.push(name.clone()),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_given_values_replace_stored_secrets() {
        let stored =
            json!({"db": {"user": "app", "password": "a1"}, "env": [{"name": "TOKEN", "value": "b2"}]});
        let kept = |given: Value| kept_secrets(&stored, &masked(&stored), &given);
        assert_eq!(kept(json!({})), ["db.password", "env"]);
        assert_eq!(kept(json!({"db": {"user": "eve"}, "db.password": "x", "env": []})), ["db.password"]);
        assert_eq!(kept(json!({"db": {"password": "new"}})), ["env"]);
    }
}

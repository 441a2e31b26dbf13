//! Applies the [`Layers`] of an object's fields to that object. Does no I/O.

use super::authors::authors;
use super::patch::{changed_by, fit_undo, patched};
use super::path::FieldPath;
use crate::views::Scaler;
use jiff::Timestamp;
use model::{FieldName, Layer, LayerEnd, LayerKind, LayeredObject, Layers, RequestId, Step};
use serde_json::Value;

/// Returns the object with its lasting values.
pub fn lasting(layered: &LayeredObject, live: &Value) -> Value {
    lasting_without(layered, &[], live)
}

/// Like [`lasting`], as if these requests had never run.
pub fn lasting_without(layered: &LayeredObject, requests: &[RequestId], live: &Value) -> Value {
    let mut object = live.clone();
    for (path, layers) in fields(layered).filter(|(path, layers)| !is_overwritten(layers, path, live)) {
        let mut others = layers.clone();
        requests.iter().for_each(|request| others.remove(*request, false));
        path.set_in(&mut object, others.lasting());
    }
    Scaler::make_room_for_minimum(&mut object);
    object
}

/// Returns the fields that a request has taken from a change that goes on, with the values of that change.
pub fn due_after_undo(layered: &LayeredObject, undone: RequestId) -> Vec<(FieldPath, Value)> {
    let due = |(name, layers): &(FieldName, Layers)| {
        FieldPath::named(name).zip(layers.due_after_undo(undone).cloned())
    };
    layered.fields.iter().filter_map(due).collect()
}

/// Returns the fields with layers that a patch names, also those whose present value it repeats.
pub fn named_by<'a>(layered: &'a LayeredObject, step: &Step, live: &Value) -> Vec<(FieldPath, &'a Layers)> {
    let named = [changed_by(step, live), changed_by(step, &lasting(layered, live))].concat();
    fields(layered).filter(|(path, _)| named.iter().any(|one| one.overlaps(path))).collect()
}

/// Adds a layer to each field that a patch is about to write. `layer` makes it from the field and its
/// value. `inherited` is the planned undo, if that goes further back than to the values of `live`.
pub fn add_layers(
    layered: &mut LayeredObject,
    step: &Step,
    inherited: Option<&Step>,
    live: &Value,
    layer: impl Fn(&FieldPath, Value) -> Option<Layer>,
) {
    let after = patched(step, live);
    let before = inherited.map_or_else(|| live.clone(), |undo| patched(&fit_undo(undo, &after), &after));
    let mut paths = changed_by(step, live);
    let named = named_by(layered, step, live).into_iter().map(|(path, _)| path);
    for path in Vec::from_iter(named.chain(inherited.into_iter().flat_map(|undo| changed_by(undo, live)))) {
        if !paths.contains(&path) {
            paths.push(path);
        }
    }
    for path in paths {
        let Some(layer) = layer(&path, value(&path, &after)) else { continue };
        let layers = layered.field_mut(&FieldName::from(&path));
        if is_overwritten(layers, &path, live) {
            layers.overwrite();
        }
        layers.add(layer, value(&path, &before));
    }
}

/// What the layers say about the undo of one object.
#[derive(Debug, PartialEq)]
pub struct DueValues {
    /// The object after the undo.
    pub object: Value,
    /// The request's fields that the undo must not write.
    pub left: Vec<FieldPath>,
    /// True if these are all of its fields.
    pub leaves_all: bool,
}

/// Computes the values that are due without a request. `planned` is the object after the request's
/// planned undo, which gives lists their order and removes defaults. If the request `keeps` its
/// lasting layers, only the others end.
pub fn due_without(
    layered: &LayeredObject,
    request: RequestId,
    keeps: bool,
    (live, planned): (&Value, &Value),
    now: Timestamp,
) -> DueValues {
    let (mut object, mut left) = (planned.clone(), Vec::new());
    let mut own = Vec::new();
    for (name, layers) in &layered.fields {
        let Some((layer, path)) = layers.of(request).zip(FieldPath::named(name)) else { continue };
        let found = value(&path, live);
        let is_kept = keeps && layer.kind == LayerKind::Lasting;
        match if is_kept { Some(LayerEnd::Leave) } else { layers.end_of(request, &found, now) } {
            Some(LayerEnd::Write(due)) => path.set_in(&mut object, due),
            Some(LayerEnd::Leave) => {
                path.set_in(&mut object, &found);
                left.push(path.clone());
            }
            None => {}
        }
        own.push(path);
    }
    Scaler::make_room_for_minimum(&mut object);
    let leaves_all = !left.is_empty() && left == own && super::differences(live, &object).is_empty();
    DueValues { object, left, leaves_all }
}

fn fields(layered: &LayeredObject) -> impl Iterator<Item = (FieldPath, &Layers)> {
    layered.active().filter_map(|(name, layers)| Some((FieldPath::named(name)?, layers)))
}

fn value(path: &FieldPath, object: &Value) -> Value {
    path.value_in(object).unwrap_or_default()
}

/// Returns true if somebody else has written the field since its newest layer. The value alone does
/// not show that, because a webhook can change what Petrel sends.
fn is_overwritten(layers: &Layers, path: &FieldPath, live: &Value) -> bool {
    layers.active().next_back().is_some_and(|newest| newest.value != value(path, live))
        && authors(live, path).any(|author| !author.is_petrel())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{PatchKind, examples};
    use serde_json::json;

    fn workload(image: &str, replicas: u32) -> Value {
        let containers = json!([{"name": "proxy", "image": "proxy:1"}, {"name": "app", "image": image}]);
        json!({"spec": {"replicas": replicas, "template": {"spec": {"containers": containers}}}})
    }

    /// Writes the values of [`workload`] for a new request.
    fn write(layered: &mut LayeredObject, live: &mut Value, kind: LayerKind, body: Value) -> RequestId {
        let id = RequestId::new();
        let step = Step::Patch { object: layered.object.clone(), kind: PatchKind::Strategic, body };
        add_layers(layered, &step, None, live, |_, value| Some(Layer::new(id, 0, kind, value)));
        *live = patched(&step, live);
        id
    }

    #[test]
    fn an_undo_leaves_the_field_that_a_later_request_has_named_with_the_same_value() {
        let (mut layered, original) = (LayeredObject::new(&examples::object("web")), workload("app:1", 3));
        let mut live = original.clone();
        let temporary = write(&mut layered, &mut live, LayerKind::For, workload("app:debug", 6));
        assert_eq!(lasting(&layered, &live), original);
        write(&mut layered, &mut live, LayerKind::Lasting, json!({"spec": {"replicas": 6}}));
        assert_eq!(lasting(&layered, &live), workload("app:1", 6));
        let due = due_without(&layered, temporary, false, (&live, &original), examples::NOW);
        assert_eq!((due.object, due.leaves_all), (workload("app:1", 6), false));
    }

    #[test]
    fn the_value_of_another_author_is_the_lasting_one() {
        let (mut layered, mut live) = (LayeredObject::new(&examples::object("web")), workload("app:1", 3));
        write(&mut layered, &mut live, LayerKind::For, workload("app:1", 6));
        live["spec"]["replicas"] = 7.into();
        for (manager, expected) in [(crate::FIELD_MANAGER, 3), ("kubectl", 7)] {
            let fields = json!({"f:spec": {"f:replicas": {}}});
            live["metadata"]["managedFields"] = json!([{"manager": manager, "fieldsV1": fields}]);
            assert_eq!(lasting(&layered, &live)["spec"]["replicas"], expected);
        }
    }
}

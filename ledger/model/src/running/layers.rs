//! Who wants which value in a field, and for how long (G6).
//!
//! A field has a lasting value, and layers above it. Each layer belongs to an open request, and the
//! newest layer wins. The end of a layer computes the value that is due. A field without a temporary
//! change or a drill has no record, because the cluster has its lasting value.

use crate::{ObjectRef, RequestId};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The names and list items that lead to a field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldName(pub Vec<Value>);

impl FieldName {
    /// Returns the name of a JSON pointer that passes no list.
    pub fn of(pointer: &str) -> FieldName {
        let name = |part: &str| part.replace("~1", "/").replace("~0", "~").into();
        FieldName(pointer.split('/').skip(1).map(name).collect())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LayerKind {
    /// A change with `--for`, also that of a healing rule.
    For,
    /// The maximum with which `scale` holds an autoscaler down.
    Cap,
    /// A part of `prepare` or of a temporary runbook. The request goes on without it.
    Part,
    Drill,
    /// Becomes the lasting value, unless its request undoes it.
    Lasting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LayerState {
    Active,
    /// A later request has taken the field.
    Replaced,
    /// Somebody outside of Petrel has changed the field.
    Overwritten,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layer {
    pub request: RequestId,
    /// The step of the request's plan that writes the value.
    pub step: u32,
    pub kind: LayerKind,
    /// `null` if the field is not set.
    pub value: Value,
    pub state: LayerState,
    /// The lasting request that has replaced a [`LayerKind::Part`], and the lasting value before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    taken_by: Option<(RequestId, Value)>,
    /// The end, once it is known. It comes from the request's [`crate::TemporaryChange`].
    #[serde(skip)]
    pub until: Option<Timestamp>,
}

impl Layer {
    pub fn new(request: RequestId, step: u32, kind: LayerKind, value: Value) -> Layer {
        Layer { request, step, kind, value, state: LayerState::Active, taken_by: None, until: None }
    }

    fn is_active(&self) -> bool {
        self.state == LayerState::Active
    }
}

/// What the end or the undo of a request does to one field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LayerEnd<'a> {
    Write(&'a Value),
    /// The field has the value of another request.
    Leave,
}

/// The lasting value of one field, and the layers above it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layers {
    base: Value,
    /// Oldest first. A layer stays in the list until its request ends.
    layers: Vec<Layer>,
}

impl Layers {
    /// Returns the layers that still count, oldest first.
    pub fn active(&self) -> impl DoubleEndedIterator<Item = &Layer> {
        self.layers.iter().filter(|layer| layer.is_active())
    }

    /// Returns the active layers that will end, oldest first.
    pub fn temporary(&self) -> impl DoubleEndedIterator<Item = &Layer> {
        self.active().filter(|layer| layer.kind != LayerKind::Lasting)
    }

    /// Returns the value that remains when all layers have ended as planned.
    pub fn lasting(&self) -> &Value {
        let stays = |layer: &&Layer| layer.kind == LayerKind::Lasting && layer.until.is_none();
        self.active().rfind(stays).map_or(&self.base, |layer| &layer.value)
    }

    /// Returns the value that the field must have at this time. The layer of a request that is `ending`
    /// does not count.
    pub fn due(&self, at: Timestamp, ending: Option<RequestId>) -> &Value {
        let counts = |layer: &&Layer| Some(layer.request) != ending && layer.until.is_none_or(|end| at < end);
        self.active().rfind(counts).map_or(&self.base, |layer| &layer.value)
    }

    /// Returns the minimum that a standing plan may set if it wants this one. The plan never goes
    /// below a layer.
    pub fn least_for_plan(&self, wanted: u32) -> u32 {
        let counts = self.temporary().filter_map(|layer| u32::try_from(layer.value.as_u64()?).ok());
        counts.fold(wanted, u32::max)
    }

    /// Adds the newest layer. `found` becomes the lasting value if no other layer counts.
    pub fn add(&mut self, layer: Layer, found: Value) {
        if self.active().next().is_none() {
            self.base = found;
        }
        self.layers.retain(|old| old.request != layer.request);
        self.layers.push(layer);
    }

    /// Takes note that somebody outside of Petrel has changed the field. Their value lasts (G7).
    pub fn overwrite(&mut self) {
        for layer in self.layers.iter_mut().filter(|layer| layer.is_active()) {
            layer.state = LayerState::Overwritten;
        }
    }

    /// Takes note that a request has passed its check. A lasting value replaces all older layers, and
    /// a temporary one those of the requests that it `corrects`. Returns the older layers.
    pub fn take_effect(&mut self, request: RequestId, corrects: &[RequestId]) -> Vec<Layer> {
        let own = self.layers.iter().position(|layer| layer.request == request && layer.is_active());
        let Some((own, older)) = own.and_then(|own| self.layers[..=own].split_last_mut()) else {
            return Vec::new();
        };
        let replace = |layer: &mut Layer| {
            if own.kind == LayerKind::Lasting && layer.kind == LayerKind::Part && layer.is_active() {
                layer.taken_by = Some((request, self.base.clone()));
            }
            if own.kind == LayerKind::Lasting || corrects.contains(&layer.request) {
                layer.state = LayerState::Replaced;
            }
            layer.clone()
        };
        older.iter_mut().filter(|layer| layer.state != LayerState::Replaced).map(replace).collect()
    }

    /// Returns the value that the undo of a lasting request must write, if that request has taken the
    /// field from a change that goes on.
    pub fn due_after_undo(&self, undone: RequestId) -> Option<&Value> {
        let is_taken = |layer: &&Layer| layer.taken_by.as_ref().is_some_and(|(by, _)| *by == undone);
        self.layers.iter().rfind(is_taken).map(|layer| &layer.value)
    }

    /// Takes note of such an undo. The change has its field again, above the earlier lasting value.
    pub fn give_back(&mut self, undone: RequestId) {
        for layer in &mut self.layers {
            if let Some((_, lasting)) = layer.taken_by.take_if(|(by, _)| *by == undone) {
                (layer.state, self.base) = (LayerState::Active, lasting);
            }
        }
    }

    /// Returns what a request must do to take back its layer, if the field has the value `live`.
    /// Returns `None` if the layers do not explain that value, so that its footprint must decide.
    pub fn end_of(&self, request: RequestId, live: &Value, now: Timestamp) -> Option<LayerEnd<'_>> {
        let own = self.of(request)?;
        let others = || self.active().filter(move |layer| layer.request != request);
        let is_covered = self.active().next_back().is_some_and(|newest| newest.request != request);
        match own.state {
            LayerState::Replaced => Some(LayerEnd::Leave),
            LayerState::Overwritten => is_covered.then_some(LayerEnd::Leave),
            _ if own.value != *live && (is_covered || others().any(|other| other.value == *live)) => {
                Some(LayerEnd::Leave)
            }
            LayerState::Active => Some(LayerEnd::Write(self.due(now, Some(request)))),
        }
    }

    /// Removes the layer of a request that has ended. If the request `keeps` its change, a lasting
    /// layer becomes the lasting value.
    pub fn remove(&mut self, request: RequestId, keeps: bool) {
        let own = self.of(request).filter(|own| keeps && own.is_active() && own.kind == LayerKind::Lasting);
        if let Some(own) = own {
            self.base = own.value.clone();
        }
        self.layers.retain(|layer| layer.request != request);
    }

    pub fn of(&self, request: RequestId) -> Option<&Layer> {
        self.layers.iter().find(|layer| layer.request == request)
    }
}

/// The fields of one object that have layers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayeredObject {
    /// Has no uid.
    pub object: ObjectRef,
    pub fields: Vec<(FieldName, Layers)>,
}

impl LayeredObject {
    pub fn new(object: &ObjectRef) -> LayeredObject {
        LayeredObject { object: ObjectRef { uid: None, ..object.clone() }, fields: Vec::new() }
    }

    pub fn find<'a>(all: &'a [LayeredObject], object: &ObjectRef) -> Option<&'a LayeredObject> {
        all.iter().find(|one| one.object.is_same(object))
    }

    /// Returns the fields that have an active layer.
    pub fn active(&self) -> impl Iterator<Item = (&FieldName, &Layers)> {
        let fields = self.fields.iter().map(|(name, layers)| (name, layers));
        fields.filter(|(_, layers)| layers.active().next().is_some())
    }

    /// Returns the layers of the field at a JSON pointer, if one of them is active.
    pub fn at(&self, pointer: &str) -> Option<&Layers> {
        let wanted = FieldName::of(pointer);
        self.active().find(|(name, _)| **name == wanted).map(|(_, layers)| layers)
    }

    /// Returns the layers of a field, which are empty at first.
    pub fn field_mut(&mut self, name: &FieldName) -> &mut Layers {
        let position = self.fields.iter().position(|(known, _)| known == name).unwrap_or_else(|| {
            self.fields.push((name.clone(), Layers::default()));
            self.fields.len() - 1
        });
        &mut self.fields[position].1
    }

    /// Returns the layers of all fields, also those that no longer count.
    pub fn layers(&self) -> impl Iterator<Item = &Layer> {
        self.fields.iter().flat_map(|(_, field)| &field.layers)
    }

    pub fn layers_mut(&mut self) -> impl Iterator<Item = &mut Layer> {
        self.fields.iter_mut().flat_map(|(_, field)| &mut field.layers)
    }

    /// Forgets the fields whose requests have all ended.
    pub fn prune(&mut self) {
        self.fields.retain(|(_, field)| !field.layers.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::examples::at;
    use LayerKind::{Cap, Drill, For, Lasting, Part};
    use proptest::prelude::*;
    use serde_json::json;

    /// A field in a cluster, which changes as the runner changes it.
    struct Field {
        live: Value,
        layers: Layers,
    }

    impl Field {
        fn new(value: u32) -> Field {
            Field { live: value.into(), layers: Layers::default() }
        }

        fn write(&mut self, kind: LayerKind, value: u32) -> RequestId {
            let (id, found) = (RequestId::new(), std::mem::replace(&mut self.live, value.into()));
            self.layers.add(Layer::new(id, 0, kind, value.into()), found);
            id
        }

        fn succeed(&mut self, kind: LayerKind, value: u32, corrects: &[RequestId]) -> RequestId {
            let id = self.write(kind, value);
            self.layers.take_effect(id, corrects);
            if kind == Lasting {
                self.layers.remove(id, true);
            }
            id
        }

        fn expire(&mut self, id: RequestId) {
            self.layers
                .layers
                .iter_mut()
                .filter(|one| one.request == id)
                .for_each(|one| one.until = Some(at(0)));
        }

        fn end(&mut self, id: RequestId) -> &Value {
            if let Some(LayerEnd::Write(due)) = self.layers.end_of(id, &self.live, at(1)) {
                self.live = due.clone();
            }
            self.layers.remove(id, false);
            &self.live
        }
    }

    #[test]
    fn the_end_of_a_layer_uncovers_the_newest_other_one() {
        let mut field = Field::new(3);
        let [first, second, third] = [6, 8, 10].map(|value| field.succeed(For, value, &[]));
        assert_eq!((field.layers.due(at(0), None), field.layers.lasting()), (&json!(10), &json!(3)));
        assert_eq!(*field.end(second), 10);
        assert_eq!(*field.end(third), 6);
        assert_eq!(*field.end(first), 3);
    }

    #[test]
    fn a_lasting_value_stays_after_the_layers_even_if_it_is_the_same() {
        for value in [5, 6] {
            let mut field = Field::new(3);
            let temporary = field.succeed(For, 6, &[]);
            field.succeed(Lasting, value, &[]);
            assert_eq!(*field.end(temporary), value);
        }
    }

    #[test]
    fn a_correction_ends_the_corrected_layer_only_if_it_takes_effect() {
        let mut field = Field::new(3);
        let wrong = field.succeed(For, 500, &[]);
        let failed = field.write(For, 5);
        assert_eq!(*field.end(failed), 500);
        let right = field.succeed(For, 5, &[wrong]);
        assert_eq!(*field.end(right), 3);
        assert_eq!(*field.end(wrong), 3);
    }

    #[test]
    fn the_value_of_somebody_else_becomes_the_lasting_one() {
        let mut field = Field::new(3);
        let first = field.succeed(For, 6, &[]);
        field.live = 7.into();
        field.layers.overwrite();
        let second = field.succeed(For, 8, &[]);
        assert_eq!(*field.end(second), 7);
        assert_eq!(field.layers.end_of(first, &field.live, at(1)), None);
    }

    #[test]
    fn a_lasting_request_also_replaces_a_layer_that_somebody_has_overwritten() {
        let mut field = Field::new(3);
        let first = field.succeed(For, 6, &[]);
        field.live = 7.into();
        field.layers.overwrite();
        field.succeed(Lasting, 6, &[]);
        assert_eq!(field.layers.end_of(first, &field.live, at(1)), Some(LayerEnd::Leave));
    }

    #[test]
    fn the_undo_of_a_lasting_request_gives_the_field_back_to_a_preparation() {
        let mut field = Field::new(2);
        let prepare = field.succeed(Part, 4, &[]);
        let more = field.succeed(Lasting, 5, &[]);
        field.live = field.layers.due_after_undo(more).expect("the prepared value").clone();
        field.layers.give_back(more);
        assert_eq!((&field.live, field.layers.lasting()), (&json!(4), &json!(2)));
        assert_eq!(*field.end(prepare), 2);
    }

    #[test]
    fn a_standing_plan_never_goes_below_a_layer() {
        let mut field = Field::new(2);
        let prepare = field.succeed(Part, 9, &[]);
        assert_eq!([4, 12].map(|wanted| field.layers.least_for_plan(wanted)), [9, 12]);
        field.end(prepare);
        assert_eq!(field.layers.least_for_plan(4), 4);
    }

    #[derive(Clone, Debug)]
    enum Event {
        Succeed(LayerKind, u32, Option<prop::sample::Index>),
        Fail(LayerKind, u32),
        /// The time of a layer is over, but its run waits for the target.
        Expire(prop::sample::Index),
        End(prop::sample::Index),
    }

    fn event() -> impl Strategy<Value = Event> {
        let (kind, value) = (|| prop::sample::select(vec![For, Cap, Part, Drill, Lasting]), || 0u32..4);
        let index = any::<prop::sample::Index>;
        prop_oneof![
            (kind(), value(), prop::option::of(index())).prop_map(|(a, b, c)| Event::Succeed(a, b, c)),
            (kind(), value()).prop_map(|(kind, value)| Event::Fail(kind, value)),
            index().prop_map(Event::Expire),
            index().prop_map(Event::End),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn the_last_lasting_value_remains_in_any_order(events in prop::collection::vec(event(), 0..24)) {
            let (mut field, mut lasting, mut open) = (Field::new(1), 1, Vec::<RequestId>::new());
            for event in events {
                match event {
                    Event::Succeed(Lasting, value, _) => {
                        field.succeed(Lasting, value, &[]);
                        lasting = value;
                    }
                    Event::Succeed(kind, value, corrected) => {
                        let corrected = corrected.filter(|_| !open.is_empty()).map(|one| *one.get(&open));
                        open.push(field.succeed(kind, value, corrected.as_slice()));
                    }
                    Event::Fail(kind, value) => {
                        let id = field.write(kind, value);
                        field.end(id);
                    }
                    Event::Expire(_) | Event::End(_) if open.is_empty() => {}
                    Event::Expire(one) => field.expire(*one.get(&open)),
                    Event::End(one) => _ = field.end(open.remove(one.index(open.len()))),
                }
                if field.layers.active().next().is_some() {
                    prop_assert_eq!(field.layers.lasting(), &json!(lasting));
                    if field.layers.active().all(|layer| layer.until.is_none()) {
                        prop_assert_eq!(field.layers.due(at(1), None), &field.live);
                    }
                }
            }
            for id in open {
                field.end(id);
            }
            prop_assert_eq!(field.live, json!(lasting));
        }
    }
}

//! Answers list calls, with selectors and consistent pages.

use crate::api::selector::{Fields, Labels};
use crate::failure::Failure;
use crate::object;
use crate::resource::Resource;
use crate::routes::Call;
use crate::store::Store;
use crate::table;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use std::sync::Arc;

/// The namespace and selectors of a list or watch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filter {
    /// The selected namespace. Empty for all namespaces.
    pub namespace: String,
    pub labels: Labels,
    pub fields: Fields,
}

impl Filter {
    pub fn read(call: &Call, resource: &Resource, namespace: &str) -> Result<Filter, Failure> {
        Ok(Filter {
            namespace: namespace.to_owned(),
            labels: Labels::parse(call.query("labelSelector"))?,
            fields: Fields::parse(call.query("fieldSelector"), resource)?,
        })
    }
    pub fn matches(&self, object: &Value) -> bool {
        (self.namespace.is_empty() || object::namespace(object) == self.namespace)
            && self.labels.matches(object::labels(object))
            && self.fields.matches(object)
    }
    fn selects(&self) -> bool {
        !self.labels.is_empty() || !self.fields.is_empty()
    }
}

/// The content of a `continue` token: where the next page of a list starts.
struct Token {
    version: u64,
    after: (String, String),
}

impl Token {
    fn write(&self) -> String {
        URL_SAFE_NO_PAD.encode(json!({"v": "meta.k8s.io/v1", "rv": self.version, "start": format!("{}/{}\0", self.after.0, self.after.1)}).to_string())
    }
    fn read(text: &str) -> Result<Token, Failure> {
        let parsed = || -> Option<Token> {
            let token: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()?;
            let (namespace, name) = token["start"].as_str()?.strip_suffix('\0')?.split_once('/')?;
            Some(Token { version: token["rv"].as_u64()?, after: (namespace.to_owned(), name.to_owned()) })
        };
        parsed()
            .ok_or_else(|| Failure::bad_request("continue key is not valid: it was not made by this server"))
    }
}

/// Returns the requested page of a list as JSON.
pub(crate) fn answer(
    store: &Store,
    call: &Call,
    resource: &Resource,
    namespace: &str,
) -> Result<Vec<u8>, Failure> {
    let filter = Filter::read(call, resource, namespace)?;
    let limit: usize = match call.query("limit") {
        "" => 0,
        text => text.parse().map_err(|_| {
            Failure::bad_request(format!("strconv.ParseInt: parsing {text:?}: invalid syntax"))
        })?,
    };
    let token = Some(call.query("continue")).filter(|text| !text.is_empty()).map(Token::read).transpose()?;
    let version = match &token {
        Some(token) => token.version,
        None => asked_version(store, call)?,
    };
    let id = resource.id();
    let current =
        version == store.version() || store.since(&id, version).is_some_and(|later| later.is_empty());
    // Read the current version in place. Only earlier versions have to be reconstructed.
    let view = if current {
        None
    } else {
        Some(store.view(&id, version).ok_or_else(|| too_old(store, token.as_ref()))?)
    };
    let all: Vec<&Arc<Value>> = match &view {
        Some(view) => {
            let inside = view.iter().filter(|((of, _), _)| namespace.is_empty() || of == namespace);
            inside.map(|(_, object)| object).collect()
        }
        None => store.candidates(&id, namespace, &filter.labels).collect(),
    };
    let start = token.map_or(0, |Token { after, .. }| {
        all.partition_point(|one| (object::namespace(one), object::name(one)) <= (&after.0, &after.1))
    });
    let mut matching = all[start..].iter().copied().filter(|object| filter.matches(object));
    let items: Vec<&Arc<Value>> =
        matching.by_ref().take(if limit == 0 { usize::MAX } else { limit }).collect();
    // With selectors, the number is not reported, and only says whether there are more.
    let left = matching.next().map_or(0, |_| all.len() - start - items.len());
    let mut metadata = json!({"resourceVersion": version.to_string()});
    if let (true, Some(last)) = (left > 0, items.last()) {
        metadata["continue"] = json!(
            Token { version, after: (object::namespace(last).to_owned(), object::name(last).to_owned()) }
                .write()
        );
        if !filter.selects() {
            metadata["remainingItemCount"] = json!(left);
        }
    }
    if table::is_wanted(&call.accept) {
        let table = table::table(resource, &metadata, items.into_iter().map(|object| &**object), store.now());
        return Ok(table.to_string().into_bytes());
    }
    Ok(write(resource, &metadata, &items))
}

/// Returns the `resourceVersion` that the client requests, or the current one.
fn asked_version(store: &Store, call: &Call) -> Result<u64, Failure> {
    let (asked, matching) = (call.query("resourceVersion"), call.query("resourceVersionMatch"));
    if asked.is_empty() || asked == "0" {
        return Ok(store.version());
    }
    let version: u64 =
        asked.parse().map_err(|_| Failure::bad_request(format!("invalid resource version {asked:?}")))?;
    if version > store.version() {
        let mut late = Failure::new(
            504,
            "Timeout",
            format!("Too large resource version: {version}, current: {}", store.version()),
        );
        late.details = json!({"causes": [{"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}], "retryAfterSeconds": 1});
        return Err(late);
    }
    Ok(if matching == "Exact" { version } else { store.version() })
}

fn too_old(store: &Store, token: Option<&Token>) -> Failure {
    let Some(token) = token else {
        return Failure::expired("The resourceVersion for the provided list is too old.");
    };
    let mut failure = Failure::expired(
        "The provided continue parameter is too old to display a consistent list result. You can start a new list without the continue parameter, or use the continue token in this response to retrieve the remainder of the results. Continuing with the provided token results in an inconsistent list - objects that were created, modified, or deleted between the time the first chunk was returned and now may show up in the list.",
    );
    failure.continue_ = Some(Token { version: store.version(), after: token.after.clone() }.write());
    failure
}

/// Formats a list. Items of built-in kinds have no `apiVersion` and `kind`, like on a real server.
pub(crate) fn write(resource: &Resource, metadata: &Value, items: &[&Arc<Value>]) -> Vec<u8> {
    let mut out = format!(
        "{{\"kind\":{},\"apiVersion\":{},\"metadata\":{metadata},\"items\":[",
        json!(format!("{}List", resource.kind)),
        json!(resource.api_version())
    )
    .into_bytes();
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        if resource.custom {
            let item = resource.converted((***item).clone());
            serde_json::to_writer(&mut out, &item).expect("writing to memory cannot fail");
            continue;
        }
        out.push(b'{');
        let mut first = true;
        for (field, value) in item
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(field, _)| *field != "apiVersion" && *field != "kind")
        {
            if !std::mem::take(&mut first) {
                out.push(b',');
            }
            serde_json::to_writer(&mut out, field).expect("writing to memory cannot fail");
            out.push(b':');
            serde_json::to_writer(&mut out, value).expect("writing to memory cannot fail");
        }
        out.push(b'}');
    }
    out.extend_from_slice(b"]}\n");
    out
}

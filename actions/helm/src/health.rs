//! Checks the objects of a Helm release.

use super::release::{Release, parse_objects, with_namespace};
use cluster::objects::containers;
use cluster::readiness::Readiness;
use cluster::{Cluster, ClusterError};
use futures::{StreamExt, stream};
use model::ObjectRef;
use serde_json::Value;
use std::collections::BTreeMap;

const AT_ONCE: usize = 8;
/// Maximum total size of a release's object names and images, in bytes. Enough for about 3,000 objects.
const MAX_NAMES_BYTES: usize = 512 << 10;

/// An object of a release, with the name and the image of each of its containers.
#[derive(Debug)]
pub struct ReleaseObject {
    reference: ObjectRef,
    images: Vec<(String, String)>,
}

/// Returns the objects of a release for [`health`], so that callers can drop the large release
/// before they wait for the cluster.
pub fn release_objects(release: &Release) -> Result<Vec<ReleaseObject>, ClusterError> {
    let (mut objects, mut bytes) = (Vec::new(), 0);
    for (reference, manifest) in parse_objects(&release.manifest)? {
        let images: Vec<_> =
            images(&manifest).map(|(name, image)| (name.to_string(), image.to_string())).collect();
        let ObjectRef { api_version, kind, namespace, name, .. } = &reference;
        let texts = [api_version, kind, name].into_iter().chain(namespace);
        bytes += size_of::<ReleaseObject>() + texts.map(String::len).sum::<usize>();
        bytes += images.iter().map(|pair| size_of_val(pair) + pair.0.len() + pair.1.len()).sum::<usize>();
        if bytes > MAX_NAMES_BYTES {
            let message = "the release has too many objects to check their health".into();
            return Err(ClusterError::Invalid { message });
        }
        objects.push(ReleaseObject { reference, images });
    }
    Ok(objects)
}

/// Returns the number of objects in a release, and the problems of those that are not healthy or
/// run another image. Leaves out objects for which `may_read` is false, because anybody who may
/// write Secrets can forge a release that lists other people's objects.
pub async fn health(
    cluster: &Cluster,
    namespace: &str,
    listed: Vec<ReleaseObject>,
    may_read: &(dyn Fn(&ObjectRef) -> bool + Sync),
) -> Result<(usize, Vec<(ObjectRef, String)>), ClusterError> {
    let mut objects = BTreeMap::new();
    for ReleaseObject { reference, images } in listed {
        objects.insert(with_namespace(cluster, namespace, reference).await?, images);
    }
    objects.retain(|object, _| may_read(object));
    let count = objects.len();
    let look = |(object, images): (ObjectRef, Vec<(String, String)>)| async move {
        let why = match cluster.find(&object).await {
            Ok(seen) => match Readiness::of_object(&object, seen.as_ref()).reason() {
                Some(unready) => unready.to_string(),
                None => other_image(&images, seen.as_ref()?)?,
            },
            Err(error) => error.to_string(),
        };
        Some((object, why))
    };
    let found =
        stream::iter(objects).map(look).buffered(AT_ONCE).filter_map(std::future::ready).collect().await;
    Ok((count, found))
}

fn images(workload: &Value) -> impl Iterator<Item = (&str, &str)> {
    containers(workload).filter_map(|one| one["name"].as_str().zip(one["image"].as_str()))
}

/// Says which container runs another image than its release, as it does after a `rollback`.
fn other_image(released: &[(String, String)], live: &Value) -> Option<String> {
    let (name, image) =
        images(live).find(|(name, image)| released.iter().any(|own| own.0 == *name && own.1 != *image))?;
    Some(format!("container {name} runs {image}, which is not the image of this revision"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_another_image_in_a_container_of_the_release_is_reported() {
        let containers = json!([{"name": "proxy", "image": "proxy:9"}, {"name": "app", "image": "app:1"}]);
        let live = json!({"spec": {"template": {"spec": {"containers": containers}}}});
        let released = |image: &str| [("app".to_string(), image.to_string())];
        assert_eq!(other_image(&released("app:1"), &live), None);
        assert!(other_image(&released("app:2"), &live).unwrap().starts_with("container app runs app:1,"));
    }
}

//! Limits how much a cluster can send.
//! Without a limit, one broken cluster could use up the memory that Petrel needs for all clusters.

use super::json_filter::JsonFilter;
use http::{Method, Request, Response, header::CONTENT_TYPE};
use http_body_util::BodyExt;
use hyper::body::{Body, Bytes, Frame};
use kube::client::Body as KubeBody;
use std::pin::Pin;
use std::task::{Context, Poll};
use tower::BoxError;

/// Maximum size of a response in bytes. For a watch, which has no end, it applies to each line.
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// Limits for a page with several objects: its text, and its memory when parsed.
const MAX_PAGE_BYTES: usize = 16 << 20;
const MAX_PAGE_MEMORY: usize = 96 << 20;

/// Sends a request, and limits its response. If a page of a list is too large, asks for fewer
/// objects. Callers then follow the continue token as usual.
pub async fn send_bounded<F>(
    request: Request<KubeBody>,
    send: impl Fn(Request<KubeBody>) -> F,
) -> kube::Result<Response<BoundedBody<KubeBody>>>
where
    F: Future<Output = kube::Result<Response<KubeBody>>>,
{
    let (mut parts, body) = request.into_parts();
    let mut query = parts.uri.query().unwrap_or_default().to_string();
    while let Some(size) = page_size(&query).filter(|size| *size > 1 && parts.method == Method::GET) {
        let answer = send(Request::from_parts(parts.clone(), KubeBody::empty())).await?;
        let (head, page) = BoundedBody::wrap(answer, &query).into_parts();
        if let Some(page) = read_page(page).await.map_err(kube::Error::Service)? {
            return Ok(Response::from_parts(head, BoundedBody::new(page.into(), false)));
        }
        // Selectors cannot contain this text, because their `=` is escaped.
        query = query.replace(&format!("limit={size}"), &format!("limit={}", size.div_ceil(4)));
        let smaller = format!("{}?{query}", parts.uri.path()).parse::<http::Uri>();
        parts.uri = smaller.map_err(|error| kube::Error::HttpError(error.into()))?;
    }
    Ok(BoundedBody::wrap(send(Request::from_parts(parts, body)).await?, &query))
}

/// Returns `None` unless a query asks for a page of a list.
fn page_size(query: &str) -> Option<u32> {
    let size = query.split('&').find_map(|pair| pair.strip_prefix("limit="))?;
    let is_plain = !size.starts_with(['0', '+']) && !query.contains("watch=true");
    size.parse().ok().filter(|_| is_plain)
}

/// Returns `None` as soon as the page is too large.
async fn read_page(mut body: BoundedBody<KubeBody>) -> Result<Option<Vec<u8>>, BoxError> {
    let mut page = Vec::new();
    while let Some(frame) = body.frame().await {
        page.extend_from_slice(&frame?.into_data().unwrap_or_default());
        if page.len() > MAX_PAGE_BYTES || body.filter.as_ref().map_or(0, JsonFilter::memory) > MAX_PAGE_MEMORY
        {
            return Ok(None);
        }
    }
    Ok(Some(page))
}

/// The body of a response. Reading fails if it is too long.
pub struct BoundedBody<B> {
    body: B,
    is_watch: bool,
    /// Size of the response so far, or of the current line of a watch.
    length: usize,
    longest: usize,
    /// `None` if the response is not JSON.
    filter: Option<JsonFilter>,
}

impl<B> BoundedBody<B> {
    pub fn new(body: B, is_watch: bool) -> BoundedBody<B> {
        BoundedBody { body, is_watch, length: 0, longest: MAX_RESPONSE_BYTES, filter: None }
    }

    /// Limits the body of a response, and filters it if it is JSON.
    /// `query` is that of the request.
    fn wrap(response: Response<B>, query: &str) -> Response<BoundedBody<B>> {
        let is_watch = query.contains("watch=true");
        let is_list = is_watch || page_size(query).is_some();
        let is_json = response
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
        let filter = is_json.then(if is_list { JsonFilter::for_lists } else { JsonFilter::default });
        response.map(|body| BoundedBody { filter, ..BoundedBody::new(body, is_watch) })
    }
}

impl<B> Body for BoundedBody<B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let mut frame = match Pin::new(&mut self.body).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => frame,
            other => return other.map_err(Into::into),
        };
        if let Some(data) = frame.data_mut() {
            let line_end = data.iter().rposition(|byte| *byte == b'\n').filter(|_| self.is_watch);
            self.length = match line_end {
                Some(at) => data.len() - at - 1,
                None => self.length + data.len(),
            };
            if self.length > self.longest {
                let why = format!("the cluster sent more than {} MiB at once", self.longest >> 20);
                return Poll::Ready(Some(Err(why.into())));
            }
            if let Some(filter) = &mut self.filter {
                *data = filter.apply(data).into();
            }
        }
        Poll::Ready(Some(Ok(frame)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::stream;
    use http_body_util::StreamBody;

    async fn read(is_watch: bool, parts: &[&'static str]) -> Result<usize, BoxError> {
        let frames =
            parts.iter().map(|part| Ok::<_, BoxError>(Frame::data(Bytes::from_static(part.as_bytes()))));
        let body = StreamBody::new(stream::iter(frames));
        let all = BoundedBody { body, is_watch, length: 0, longest: 4, filter: None }.collect().await?;
        Ok(all.to_bytes().len())
    }

    #[tokio::test]
    async fn an_answer_and_each_line_of_a_watch_have_a_longest_length() {
        assert_eq!(read(true, &["abc\n", "abcd", "\nabc"]).await.unwrap(), 12);
        assert!(read(true, &["abc", "de"]).await.is_err());
        assert_eq!(read(false, &["abc", "\n"]).await.unwrap(), 4);
        assert!(read(false, &["abc\n", "abc\n"]).await.is_err());
    }

    #[tokio::test]
    async fn deep_nesting_is_cut_only_in_managed_fields_and_lists() {
        for (field, query, kind, is_cut) in [
            ("metadata", "", "application/json", true),
            ("metadata", "", "text/plain", false),
            ("spec", "", "application/json", false),
            ("spec", "&limit=500", "application/json", true),
            ("spec", "watch=true", "application/json;stream=watch", true),
        ] {
            let text =
                format!("{{\"{field}\":{{\"managedFields\":{}{}}}}}", "[".repeat(200), "]".repeat(200));
            let response = Response::builder().header(CONTENT_TYPE, kind).body(text).unwrap();
            let body = BoundedBody::wrap(response, query).into_body().collect().await.unwrap().to_bytes();
            assert_eq!(serde_json::from_slice::<serde_json::Value>(&body).is_ok(), is_cut);
        }
    }

    #[tokio::test]
    async fn a_page_with_too_many_bytes_or_values_is_read_again_with_fewer_objects() {
        for object in ["1".repeat(MAX_PAGE_BYTES / 7), r#"{"a":1}"#.repeat(25_000), "[[0]]".repeat(50_000)] {
            let send = |request: Request<KubeBody>| {
                let query = request.uri().query().unwrap();
                assert!(query.ends_with("&continue=a"));
                let page = object.repeat(page_size(query).unwrap() as usize).into_bytes();
                let answer = Response::builder().header(CONTENT_TYPE, "application/json");
                std::future::ready(Ok(answer.body(KubeBody::from(page)).unwrap()))
            };
            let request = Request::get("/api/v1/pods?limit=8&continue=a").body(KubeBody::empty()).unwrap();
            let page = send_bounded(request, send).await.unwrap().into_body().collect().await.unwrap();
            assert_eq!(page.to_bytes().len(), 2 * object.len());
        }
    }
}

//! Limits how much a cluster can send.
//! Without a limit, one broken cluster could use up the memory that Petrel needs for all clusters.

use super::nesting::NestingFilter;
use http::{Response, header::CONTENT_TYPE};
use hyper::body::{Body, Bytes, Frame};
use std::pin::Pin;
use std::task::{Context, Poll};
use tower::BoxError;

/// Maximum size of a response in bytes. For a watch, which has no end, it applies to each line.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The body of a response. Reading fails if it is too long.
pub struct BoundedBody<B> {
    body: B,
    is_watch: bool,
    /// Size of the response so far, or of the current line of a watch.
    length: usize,
    longest: usize,
    /// `None` if the response is not JSON.
    nesting: Option<NestingFilter>,
}

impl<B> BoundedBody<B> {
    pub fn new(body: B, is_watch: bool) -> BoundedBody<B> {
        BoundedBody { body, is_watch, length: 0, longest: MAX_RESPONSE_BYTES, nesting: None }
    }

    /// Limits the body of a response, and also its nesting if it is JSON.
    /// `query` is that of the request.
    pub fn wrap(response: Response<B>, query: &str) -> Response<BoundedBody<B>> {
        let is_watch = query.contains("watch=true");
        let is_list = is_watch || query.split('&').any(|pair| pair.starts_with("limit="));
        let is_json = response
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
        let nesting = is_json.then(if is_list { NestingFilter::for_lists } else { NestingFilter::default });
        response.map(|body| BoundedBody { nesting, ..BoundedBody::new(body, is_watch) })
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
            if let Some(nesting) = &mut self.nesting {
                let mut part = data.to_vec();
                nesting.apply(&mut part);
                *data = part.into();
            }
        }
        Poll::Ready(Some(Ok(frame)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::stream;
    use http_body_util::{BodyExt, StreamBody};

    async fn read(is_watch: bool, parts: &[&'static str]) -> Result<usize, BoxError> {
        let frames =
            parts.iter().map(|part| Ok::<_, BoxError>(Frame::data(Bytes::from_static(part.as_bytes()))));
        let body = StreamBody::new(stream::iter(frames));
        let all = BoundedBody { body, is_watch, length: 0, longest: 4, nesting: None }.collect().await?;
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
            ("fieldsV1", "", "application/json", true),
            ("fieldsV1", "", "text/plain", false),
            ("spec", "", "application/json", false),
            ("spec", "&limit=500", "application/json", true),
            ("spec", "watch=true", "application/json;stream=watch", true),
        ] {
            let text = format!("{{\"{field}\":{}{}}}", "[".repeat(200), "]".repeat(200));
            let response = Response::builder().header(CONTENT_TYPE, kind).body(text).unwrap();
            let body = BoundedBody::wrap(response, query).into_body().collect().await.unwrap().to_bytes();
            assert_eq!(serde_json::from_slice::<serde_json::Value>(&body).is_ok(), is_cut);
        }
    }
}

//! Limits how much a cluster can send.
//! Without a limit, one broken cluster could use up the memory that Petrel needs for all clusters.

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
}

impl<B> BoundedBody<B> {
    pub fn new(body: B, is_watch: bool) -> BoundedBody<B> {
        BoundedBody { body, is_watch, length: 0, longest: MAX_RESPONSE_BYTES }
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
        let frame = match Pin::new(&mut self.body).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => frame,
            other => return other.map_err(Into::into),
        };
        if let Some(data) = frame.data_ref() {
            let line_end = data.iter().rposition(|byte| *byte == b'\n').filter(|_| self.is_watch);
            self.length = match line_end {
                Some(at) => data.len() - at - 1,
                None => self.length + data.len(),
            };
            if self.length > self.longest {
                let why = format!("the cluster sent more than {} MiB at once", self.longest >> 20);
                return Poll::Ready(Some(Err(why.into())));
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
        let all = BoundedBody { body, is_watch, length: 0, longest: 4 }.collect().await?;
        Ok(all.to_bytes().len())
    }

    #[tokio::test]
    async fn an_answer_and_each_line_of_a_watch_have_a_longest_length() {
        assert_eq!(read(true, &["abc\n", "abcd", "\nabc"]).await.unwrap(), 12);
        assert!(read(true, &["abc", "de"]).await.is_err());
        assert_eq!(read(false, &["abc", "\n"]).await.unwrap(), 4);
        assert!(read(false, &["abc\n", "abc\n"]).await.is_err());
    }
}

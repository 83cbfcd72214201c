//! Counts the large responses of a connection against the node's memory budget until they are sent.
use super::response::Response;
use base::{Account, Charge, MemoryBudget, Mutex, OverBudget};
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::Bytes;
use std::sync::{Arc, Weak};
use tokio::sync::mpsc;

/// A response up to this size is not counted.
const UNCOUNTED_BYTES: usize = 64 << 10;

/// The responses of one connection.
pub(super) struct Responses {
    memory: MemoryBudget,
    close: mpsc::Sender<OverBudget>,
    /// The charge of the response that is being sent.
    current: Mutex<Weak<Charge>>,
}

/// A body that releases its charge when it is freed.
struct Charged {
    body: Bytes,
    _charge: Arc<Charge>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

impl Responses {
    /// Also returns a channel that receives the reason if the budget closes the connection.
    pub(super) fn new(memory: MemoryBudget) -> (Responses, mpsc::Receiver<OverBudget>) {
        let (close, closed) = mpsc::channel(1);
        (Responses { memory, close, current: Mutex::default() }, closed)
    }

    /// Counts a response. A streamed one holds little memory.
    pub(super) async fn count(&self, response: Response) -> Response {
        let (head, body) = response.into_parts();
        let Either::Left(body) = body else { return Response::from_parts(head, body) };
        let Ok(body) = body.collect().await;
        let mut body = body.to_bytes();
        if body.len() > UNCOUNTED_BYTES {
            let close = self.close.clone();
            let mut charge =
                self.memory.charge(Account::Broker, false, move |reason| _ = close.try_send(reason));
            charge.set(body.len());
            let charge = Arc::new(charge);
            *self.current.lock() = Arc::downgrade(&charge);
            body = Bytes::from_owner(Charged { body, _charge: charge });
            self.memory.enforce();
        }
        Response::from_parts(head, Either::Left(Full::new(body)))
    }

    /// Records that the client has read something.
    pub(super) fn note_progress(&self) {
        let current = self.current.lock().upgrade();
        current.iter().for_each(|charge| charge.note_progress());
    }
}

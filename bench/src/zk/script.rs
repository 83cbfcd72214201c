//! The requests of a load: frames that are encoded once, in which only the xid and the digits in the paths change.
use super::session::{create, delete, frame, set};
use bytes::Bytes;
use jute::{PathWatchRequest, Request, SetDataRequest};

/// The placeholder for a number in a path.
const PLACE: &str = "##########";
/// The xid follows the length prefix.
const XID_AT: usize = 4;
const REPLY_HEADER_BYTES: usize = 16;
const STAT_BYTES: usize = 68;
const LENGTH_BYTES: usize = 4;
/// One in this many requests of a mixed load is a write.
const MIXED_WRITE_EVERY: u64 = 10;
/// Znodes that gets and sets go to.
pub(super) const KEYS: u64 = 1_000;
/// Spreads connections over the keys.
const KEY_STRIDE: u64 = 31;

/// A frame whose number is filled in when it is sent.
pub(super) struct Template {
    bytes: Vec<u8>,
    place: Option<usize>,
    /// The length of its response, without the length prefix.
    response_bytes: usize,
}

impl Template {
    fn new(request: &Request, response_bytes: usize) -> Template {
        let bytes = frame(0, request).to_vec();
        let place = bytes.windows(PLACE.len()).position(|window| window == PLACE.as_bytes());
        Template { bytes, place, response_bytes: REPLY_HEADER_BYTES + response_bytes }
    }

    /// Appends the frame, with `number` in its placeholder.
    fn put(&self, xid: i32, number: u64, out: &mut Vec<u8>) -> usize {
        let start = out.len();
        out.extend_from_slice(&self.bytes);
        let frame = &mut out[start..];
        frame[XID_AT..XID_AT + 4].copy_from_slice(&xid.to_be_bytes());
        if let Some(place) = self.place {
            let mut rest = number;
            for digit in frame[place..place + PLACE.len()].iter_mut().rev() {
                *digit = b'0' + (rest % 10) as u8;
                rest /= 10;
            }
        }
        self.response_bytes
    }
}

/// The sequence of requests of each connection.
pub(super) enum Script {
    /// One template per connection, with consecutive numbers: creates and deletes of the connection's own znodes.
    Own(Vec<Template>),
    /// The same template for all, over the keys.
    Keys(Template),
    /// Reads of keys and, now and then, a write.
    Mixed {
        /// The read.
        get: Template,
        /// The write.
        set: Template,
    },
}

impl Script {
    /// Every connection creates znodes under its own parent below `root`.
    pub(super) fn create(root: &str, connections: usize, bytes: usize) -> Script {
        let template = |connection| {
            let path = own_path(root, connection);
            let response_bytes = LENGTH_BYTES + path.len();
            Template::new(&create(&path, &payload(bytes), 0), response_bytes)
        };
        Script::Own((0..connections).map(template).collect())
    }

    /// Every connection deletes what it created.
    pub(super) fn delete(root: &str, connections: usize) -> Script {
        let template = |connection| Template::new(&delete(&own_path(root, connection)), 0);
        Script::Own((0..connections).map(template).collect())
    }

    /// Creates the keys below `root`, on one connection.
    pub(super) fn create_keys(root: &str, bytes: usize) -> Script {
        let path = key_path(root);
        let response_bytes = LENGTH_BYTES + path.len();
        Script::Own(vec![Template::new(&create(&path, &payload(bytes), 0), response_bytes)])
    }

    /// Deletes the keys below `root`, on one connection.
    pub(super) fn delete_keys(root: &str) -> Script {
        Script::Own(vec![Template::new(&delete(&key_path(root)), 0)])
    }

    /// Sets the keys below `root`.
    pub(super) fn set(root: &str, bytes: usize) -> Script {
        Script::Keys(set_template(root, bytes))
    }

    /// Nine reads and one write.
    pub(super) fn mixed(root: &str, bytes: usize) -> Script {
        Script::Mixed { get: get_template(root, bytes), set: set_template(root, bytes) }
    }

    /// Sets one znode repeatedly.
    pub(super) fn set_one(path: &str, bytes: usize) -> Script {
        Script::Keys(Template::new(&set(path, &payload(bytes)), STAT_BYTES))
    }

    /// Appends request `number` of `connection`, and returns the length of its response.
    pub(super) fn put(&self, connection: usize, number: u64, xid: i32, out: &mut Vec<u8>) -> usize {
        let key = (number + connection as u64 * KEY_STRIDE) % KEYS;
        match self {
            Script::Own(templates) => templates[connection].put(xid, number, out),
            Script::Keys(template) => template.put(xid, key, out),
            Script::Mixed { set, .. } if number.is_multiple_of(MIXED_WRITE_EVERY) => set.put(xid, key, out),
            Script::Mixed { get, .. } => get.put(xid, key, out),
        }
    }
}

/// The parent of a connection's own znodes.
pub(super) fn own_parent(root: &str, connection: usize) -> String {
    format!("{root}/c{connection:02}")
}

fn own_path(root: &str, connection: usize) -> String {
    format!("{}/n{PLACE}", own_parent(root, connection))
}

fn key_path(root: &str) -> String {
    format!("{root}/k{PLACE}")
}

fn set_request(root: &str, bytes: usize) -> SetDataRequest {
    SetDataRequest { path: key_path(root).into(), data: Some(Bytes::from(payload(bytes))), version: -1 }
}

fn set_template(root: &str, bytes: usize) -> Template {
    Template::new(&Request::SetData(set_request(root, bytes)), STAT_BYTES)
}

fn get_template(root: &str, bytes: usize) -> Template {
    let request = Request::GetData(PathWatchRequest { path: key_path(root).into(), watch: false });
    Template::new(&request, LENGTH_BYTES + bytes + STAT_BYTES)
}

/// Data of znodes; it holds no [`PLACE`].
pub(super) fn payload(bytes: usize) -> Vec<u8> {
    (0..bytes).map(|at| b'a' + (at % 26) as u8).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use jute::{DataResponse, PathResponse, ReplyHeader, RequestHeader, Response, Stat, StatResponse, Wire};

    const XID: i32 = 7;

    /// The request that a script generates, and the response length that it expects.
    fn request(script: &Script, connection: usize, number: u64) -> (Request, usize) {
        let mut out = Vec::new();
        let response_bytes = script.put(connection, number, XID, &mut out);
        let mut frame = Bytes::from(out);
        assert_eq!(i32::decode(&mut frame).expect("a length"), frame.len() as i32);
        let header = RequestHeader::decode(&mut frame).expect("a header");
        assert_eq!(header.xid, XID);
        let request = Request::decode(header.op, &mut frame).expect("a request");
        assert!(frame.is_empty(), "the frame has more than the request");
        (request, response_bytes)
    }

    /// The length of the response as jute encodes it.
    fn length(response: &Response) -> usize {
        let mut out = BytesMut::new();
        ReplyHeader { xid: XID, zxid: 1, err: 0 }.encode(&mut out);
        response.encode(&mut out);
        out.len()
    }

    #[test]
    fn creates_are_numbered_under_the_parent_of_the_connection() {
        let (created, response_bytes) = request(&Script::create("/t", 3, 100), 2, 12_345);
        let Request::Create(create) = created else { panic!("a create") };
        assert_eq!(create.path, "/t/c02/n0000012345");
        assert_eq!(create.data.map(|data| data.len()), Some(100));
        assert_eq!(response_bytes, length(&Response::Create(PathResponse { path: create.path })));
        let (deleted, response_bytes) = request(&Script::delete("/t", 3), 2, 12_345);
        let Request::Delete(delete) = deleted else { panic!("a delete") };
        assert_eq!(delete.path, "/t/c02/n0000012345");
        assert_eq!(response_bytes, length(&Response::Delete));
    }

    #[test]
    fn gets_and_sets_stay_within_the_keys() {
        let (got, response_bytes) = request(&Script::mixed("/t", 1_024), 1, KEYS - 1);
        let Request::GetData(get) = got else { panic!("a get") };
        assert_eq!(get.path, "/t/k0000000030");
        let data = Some(Bytes::from(payload(1_024)));
        assert_eq!(response_bytes, length(&Response::GetData(DataResponse { data, stat: Stat::default() })));
        let (_, response_bytes) = request(&Script::set("/t", 1_024), 0, 0);
        assert_eq!(response_bytes, length(&Response::SetData(StatResponse { stat: Stat::default() })));
    }

    #[test]
    fn one_of_ten_of_a_mixed_load_is_a_write() {
        let script = Script::mixed("/t", 100);
        let writes = (0..100).filter(|number| matches!(request(&script, 0, *number).0, Request::SetData(_)));
        assert_eq!(writes.count(), 10);
    }
}

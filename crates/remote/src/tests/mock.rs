//! An object server on a loopback port, with the XML API that S3 and Google Cloud Storage share, a bandwidth limit and faults.
use base::Mutex;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

pub(super) const BUCKET: &str = "bucket";
const STEP_BYTES: usize = 64 << 10;

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) method: String,
    pub(super) key: String,
    pub(super) query: BTreeMap<String, String>,
    pub(super) headers: BTreeMap<String, String>,
}

pub(super) enum Fault {
    /// A status with S3's error code.
    Error(u16, &'static str),
    Delay(Duration),
    /// No response, until the client closes the connection.
    Hang,
    /// The same after half of the response.
    HangInBody,
}

type Faults = Box<dyn FnMut(&Request) -> Option<Fault> + Send>;
/// The status, additional headers and body.
type Response = (u16, String, Vec<u8>);

#[derive(Default)]
pub(super) struct State {
    pub(super) objects: Mutex<BTreeMap<String, Vec<u8>>>,
    pub(super) requests: Mutex<Vec<Request>>,
    /// For all connections together; 0 is unlimited.
    pub(super) bytes_per_second: AtomicU64,
    /// Keys whose deletion is denied.
    pub(super) locked: Mutex<Vec<String>>,
    parts: Mutex<BTreeMap<(String, u32), Vec<u8>>>,
    faults: Mutex<Option<Faults>>,
    link_free_at: Mutex<Option<Instant>>,
    is_stopped: AtomicBool,
}

pub(super) struct Server {
    pub(super) port: u16,
    pub(super) state: Arc<State>,
}

impl Server {
    pub(super) fn start(tls: Option<Arc<rustls::ServerConfig>>) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Server { port: listener.local_addr().unwrap().port(), state: Arc::default() };
        let state = server.state.clone();
        std::thread::spawn(move || {
            for socket in
                listener.incoming().flatten().take_while(|_| !state.is_stopped.load(Ordering::SeqCst))
            {
                let (state, tls) = (state.clone(), tls.clone());
                std::thread::spawn(move || match tls {
                    Some(tls) => state
                        .serve(rustls::StreamOwned::new(rustls::ServerConnection::new(tls).unwrap(), socket)),
                    None => state.serve(socket),
                });
            }
        });
        server
    }

    pub(super) fn inject(&self, faults: impl FnMut(&Request) -> Option<Fault> + Send + 'static) {
        *self.state.faults.lock() = Some(Box::new(faults));
    }

    pub(super) fn count(&self, matches: impl Fn(&Request) -> bool) -> usize {
        self.state.requests.lock().iter().filter(|request| matches(request)).count()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.state.is_stopped.store(true, Ordering::SeqCst);
        let _woken = TcpStream::connect(("127.0.0.1", self.port));
    }
}

fn error(status: u16, code: &str) -> Response {
    (status, String::new(), format!("<Error><Code>{code}</Code></Error>").into())
}

fn ok(body: impl Into<Vec<u8>>) -> Response {
    (200, String::new(), body.into())
}

fn read_head(connection: &mut impl BufRead) -> Option<Request> {
    let mut lines = connection.lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let first = lines.next()?;
    let (method, target) = first.strip_suffix(" HTTP/1.1")?.split_once(' ')?;
    let headers: BTreeMap<_, _> = lines
        .filter_map(|line| line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned())))
        .collect();
    // The target is absolute if the server is used as a proxy.
    let url = reqwest::Url::parse("http://localhost").ok()?.join(target).ok()?;
    let path = url.path().replace("%2F", "/").replace("%2D", "-").replace("%2E", ".").replace("%5F", "_");
    let is_virtual_host = headers.get("host")?.starts_with(&format!("{BUCKET}."));
    let key = if is_virtual_host { Some(&*path) } else { path.strip_prefix(&format!("/{BUCKET}")) };
    let key = key.map_or("?", |key| key.trim_start_matches('/')).to_owned();
    Some(Request { method: method.to_owned(), key, query: url.query_pairs().into_owned().collect(), headers })
}

impl State {
    fn serve(&self, socket: impl Read + Write) -> io::Result<()> {
        let mut connection = BufReader::new(socket);
        while let Some(request) = read_head(&mut connection) {
            let mut body = vec![0; request.headers.get("content-length").map_or(0, |it| it.parse().unwrap())];
            for step in body.chunks_mut(STEP_BYTES) {
                connection.read_exact(step)?;
                self.throttle(step.len());
            }
            self.requests.lock().push(request.clone());
            let fault = self.faults.lock().as_mut().and_then(|faults| faults(&request));
            let (status, headers, body) = match fault {
                Some(Fault::Error(status, code)) => error(status, code),
                Some(Fault::Hang) => return connection.read(&mut [0]).map(drop),
                Some(Fault::Delay(delay)) => {
                    std::thread::sleep(delay);
                    self.respond(&request, body)
                }
                Some(Fault::HangInBody) | None => self.respond(&request, body),
            };
            let head = format!(
                "HTTP/1.1 {status} Status\r\nContent-Length: {}\r\nETag: \"1\"\r\n\
                 Last-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n{headers}\r\n",
                body.len()
            );
            connection.get_mut().write_all(head.as_bytes())?;
            let hangs = matches!(fault, Some(Fault::HangInBody));
            let sent = if request.method == "HEAD" { 0 } else { body.len() >> u8::from(hangs) };
            for step in body[..sent].chunks(STEP_BYTES) {
                self.throttle(step.len());
                connection.get_mut().write_all(step)?;
            }
            connection.get_mut().flush()?;
            if hangs {
                return connection.read(&mut [0]).map(drop);
            }
        }
        Ok(())
    }

    fn throttle(&self, bytes: usize) {
        if let Some(micros) =
            (bytes as u64 * 1_000_000).checked_div(self.bytes_per_second.load(Ordering::SeqCst))
        {
            let now = Instant::now();
            let mut free_at = self.link_free_at.lock();
            let end = free_at.map_or(now, |it| it.max(now)) + Duration::from_micros(micros);
            *free_at = Some(end);
            drop(free_at);
            std::thread::sleep(end - now);
        }
    }

    fn respond(&self, Request { method, key, query, headers }: &Request, body: Vec<u8>) -> Response {
        let (mut objects, mut parts, locked) = (self.objects.lock(), self.parts.lock(), self.locked.lock());
        let is_conditional =
            headers.contains_key("if-none-match") || headers.contains_key("x-goog-if-generation-match");
        match (method.as_str(), query.get("uploadId")) {
            _ if key == "?" => error(404, "NoSuchBucket"),
            ("GET", _) if key.is_empty() => {
                let entries =
                    objects.iter().filter(|(key, _)| key.starts_with(&query["prefix"])).map(|(key, data)| {
                        let time = "<LastModified>2026-01-01T00:00:00Z</LastModified>";
                        format!("<Contents><Key>{key}</Key><Size>{}</Size>{time}</Contents>", data.len())
                    });
                ok(format!("<ListBucketResult>{}</ListBucketResult>", entries.collect::<String>()))
            }
            ("GET" | "HEAD", _) => match (objects.get(key), headers.get("range")) {
                (None, _) => error(404, "NoSuchKey"),
                (Some(data), None) => ok(data.clone()),
                (Some(data), Some(range)) => {
                    let (first, last) = range["bytes=".len()..].split_once('-').unwrap();
                    let (first, last): (usize, usize) = (first.parse().unwrap(), last.parse().unwrap());
                    if first >= data.len() {
                        return error(416, "InvalidRange");
                    }
                    let last = last.min(data.len() - 1);
                    (
                        206,
                        format!("Content-Range: bytes {first}-{last}/{}\r\n", data.len()),
                        data[first..=last].to_vec(),
                    )
                }
            },
            ("PUT", Some(id)) => {
                parts.insert((id.clone(), query["partNumber"].parse().unwrap()), body);
                ok("")
            }
            ("PUT", None) if is_conditional && objects.contains_key(key) => error(412, "PreconditionFailed"),
            ("PUT", None) => {
                objects.insert(key.clone(), body);
                ok("")
            }
            ("POST", Some(id)) => {
                let own: Vec<&[u8]> =
                    parts.iter().filter(|((upload, _), _)| upload == id).map(|(_, it)| &it[..]).collect();
                objects.insert(key.clone(), own.concat());
                ok("<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>")
            }
            ("POST", None) if query.contains_key("uploads") => ok(format!(
                "<InitiateMultipartUploadResult><UploadId>{key}</UploadId></InitiateMultipartUploadResult>"
            )),
            ("POST", None) => {
                let body = String::from_utf8(body).unwrap();
                let keys = body.split("<Key>").skip(1).map(|rest| rest.split_once('<').unwrap().0);
                let results = keys.map(|key| match locked.iter().any(|it| it == key) {
                    true => format!(
                        "<Error><Key>{key}</Key><Code>AccessDenied</Code><Message>Locked</Message></Error>"
                    ),
                    false => {
                        objects.remove(key);
                        format!("<Deleted><Key>{key}</Key></Deleted>")
                    }
                });
                ok(format!("<DeleteResult>{}</DeleteResult>", results.collect::<String>()))
            }
            ("DELETE", Some(id)) => {
                parts.retain(|(upload, _), _| upload != id);
                ok("")
            }
            ("DELETE", None) if locked.contains(key) => error(403, "AccessDenied"),
            ("DELETE", None) => objects.remove(key).map_or_else(|| error(404, "NoSuchKey"), |_| ok("")),
            _ => error(405, "MethodNotAllowed"),
        }
    }
}

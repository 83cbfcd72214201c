//! The HTTP client below `object_store`. The library's own client can limit only the duration of a whole request.
//!
//! Invariant: a request fails when it makes no progress, and never because of its duration.
//! Tested in `crates/remote/src/tests/cloud.rs`.
use super::bandwidth::Bandwidth;
use super::listing;
use crate::open::Environment;
use crate::progress::{Progress, Stalled};
use crate::store::PART_BYTES;
use base::{Disk as _, SystemDisk};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, SizeHint};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{Certificate, Method, NoProxy, Proxy, Url};
use settings::BrokerConfig;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Sleep;

/// The maximum size of the file with trusted certificates, as for the stores of listeners.
const TRUST_STORE_BYTES_MAX: u64 = 16 << 20;
/// The steps in which the progress of an upload is observed.
const FRAME_BYTES: usize = 64 << 10;
/// A server may be silent for this many timeouts while it assembles a multipart upload, which can take minutes.
const COMPLETION_TIMEOUTS: u32 = 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Connector {
    connect_timeout: Duration,
    bandwidth: Arc<Bandwidth>,
    /// Trusted in addition to the system's CAs.
    authorities: Vec<Certificate>,
    has_proxy_variables: bool,
}

impl Connector {
    pub(super) fn new(
        config: &BrokerConfig,
        environment: &Environment,
        bandwidth: Arc<Bandwidth>,
    ) -> Result<Connector, String> {
        let read = |path: &String| -> Result<_, Box<dyn std::error::Error>> {
            let content = SystemDisk.read_file(path.as_ref(), TRUST_STORE_BYTES_MAX)?;
            let authorities = Certificate::from_pem_bundle(&content)?;
            if authorities.is_empty() {
                Err("the file has no PEM certificate".into())
            } else {
                Ok(authorities)
            }
        };
        let authorities = match &config.remote.truststore {
            Some(path) => read(path)
                .map_err(|error| format!("remote.log.storage.ssl.truststore.location: {path}: {error}"))?,
            None => Vec::new(),
        };
        let has_proxy_variables =
            environment.keys().any(|name| name.to_ascii_lowercase().ends_with("_proxy"));
        Ok(Connector { connect_timeout: CONNECT_TIMEOUT, bandwidth, authorities, has_proxy_variables })
    }

    pub(super) fn with_connect_timeout(self, timeout: Option<Duration>) -> Connector {
        Connector { connect_timeout: timeout.unwrap_or(CONNECT_TIMEOUT), ..self }
    }

    fn client(&self, options: &ClientOptions) -> reqwest::Result<reqwest::Client> {
        let value = |key| options.get_config_value(&key);
        let mut builder = reqwest::Client::builder()
            .user_agent(
                value(Key::UserAgent)
                    .unwrap_or_else(|| concat!("zoolog/", env!("CARGO_PKG_VERSION")).to_owned()),
            )
            .http1_only()
            .https_only(!is_true(value(Key::AllowHttp)))
            .danger_accept_invalid_certs(is_true(value(Key::AllowInvalidCertificates)))
            .tls_certs_merge(self.authorities.clone())
            .connect_timeout(self.connect_timeout)
            .dns_resolver(Arc::new(RotatingResolver::default()));
        #[cfg(target_os = "linux")]
        {
            // The kernel detects a dead connection sooner than the allowance of a slow link ends.
            builder = builder.tcp_user_timeout(Duration::from_secs(120).max(self.bandwidth.timeout));
        }
        if let Some(url) = value(Key::ProxyUrl) {
            let excluded = value(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
            let authority = value(Key::ProxyCaCertificate).map(|pem| Certificate::from_pem(pem.as_bytes()));
            builder =
                builder.proxy(Proxy::all(url)?.no_proxy(excluded)).tls_certs_merge(authority.transpose()?);
        } else if !self.has_proxy_variables {
            builder = builder.no_proxy();
        }
        builder.build()
    }
}

/// Parses a Boolean option as the library does.
pub(super) fn is_true(value: Option<String>) -> bool {
    value.is_some_and(|text| ["true", "1", "on", "yes", "y"].contains(&text.to_ascii_lowercase().as_str()))
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let failed = |error: reqwest::Error| object_store::Error::Generic {
            store: "HTTP",
            source: error.without_url().into(),
        };
        Ok(HttpClient::new(Transport {
            client: self.client(options).map_err(failed)?,
            bandwidth: self.bandwidth.clone(),
        }))
    }
}

/// Spreads the connections over all addresses of a name, as S3 recommends.
#[derive(Default)]
struct RotatingResolver(AtomicUsize);

impl Resolve for RotatingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let turn = self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let mut addresses: Vec<_> = tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            let first = turn.checked_rem(addresses.len()).unwrap_or(0);
            addresses.rotate_left(first);
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

#[derive(Debug)]
struct Transport {
    client: reqwest::Client,
    bandwidth: Arc<Bandwidth>,
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let url = Url::parse(&head.uri.to_string())
            .map_err(|error| HttpError::new(HttpErrorKind::InvalidRequest, error))?;
        let timeout =
            self.bandwidth.timeout * if is_completion(&head.method, &url) { COMPLETION_TIMEOUTS } else { 1 };
        let is_listing = listing::is_listing(&head.method, &url);
        let (mut request, sent) = (reqwest::Request::new(head.method, url), Arc::new(Progress::default()));
        *request.headers_mut() = head.headers;
        *request.body_mut() = Some(self.observed(body, sent.clone()));
        let allowance = self.bandwidth.part_allowance();
        let limit = || Some(timeout + allowance.mul_f64((sent.bytes() as f64 / PART_BYTES as f64).min(1.0)));
        let response = sent.watch(limit, self.client.execute(request)).await.map_err(|stalled| {
            if sent.bytes() >= FRAME_BYTES as u64 {
                self.bandwidth.extend_part_allowance(allowance);
            }
            HttpError::new(HttpErrorKind::Timeout, stalled)
        })?;
        let response: hyper::Response<reqwest::Body> = response.map_err(failure)?.into();
        self.bandwidth.has_responded.store(true, Ordering::Relaxed);
        self.bandwidth.progress.add(0);
        let progress = self.bandwidth.progress.clone();
        let (head, body) = response.into_parts();
        let mut body = HttpResponseBody::new(Download { body, timeout, deadline: None, progress });
        if is_listing && head.status.is_success() {
            body = listing::without_invalid_keys(body.bytes().await?).into();
        }
        Ok(HttpResponse::from_parts(head, body))
    }
}

impl Transport {
    /// A body that counts its bytes as the connection takes them.
    fn observed(&self, body: HttpRequestBody, sent: Arc<Progress>) -> reqwest::Body {
        if let Some(bytes) = body.as_bytes() {
            sent.add(bytes.len());
            return bytes.clone().into();
        }
        let frames = body.into_data_stream().map_ok(|data| {
            let starts = (0..data.len()).step_by(FRAME_BYTES);
            stream::iter(starts)
                .map(move |start| Ok::<_, HttpError>(data.slice(start..data.len().min(start + FRAME_BYTES))))
        });
        let all = self.bandwidth.progress.clone();
        reqwest::Body::wrap_stream(frames.try_flatten().inspect_ok(move |frame| {
            sent.add(frame.len());
            all.add(frame.len());
        }))
    }
}

/// Recognizes CompleteMultipartUpload and Azure's Put Block List.
fn is_completion(method: &Method, url: &Url) -> bool {
    url.query_pairs().any(|(name, value)| {
        (method == Method::POST && name == "uploadId") || (name == "comp" && value == "blocklist")
    })
}

/// All requests to a bucket can be repeated, so the library need not know whether one was sent.
fn failure(error: reqwest::Error) -> HttpError {
    let kind = match &error {
        error if error.is_builder() => HttpErrorKind::InvalidRequest,
        error if error.is_connect() => HttpErrorKind::Connect,
        _ => HttpErrorKind::Request,
    };
    HttpError::new(kind, error.without_url())
}

/// The body of a response, which fails if it is awaited for `timeout` without any data arriving.
struct Download {
    body: reqwest::Body,
    timeout: Duration,
    deadline: Option<Pin<Box<Sleep>>>,
    progress: Arc<Progress>,
}

impl Body for Download {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            self.deadline = None;
            if let Some(Ok(frame)) = &frame {
                self.progress.add(frame.data_ref().map_or(0, Bytes::len));
            }
            return Poll::Ready(frame.map(|frame| frame.map_err(failure)));
        }
        let timeout = self.timeout;
        ready!(
            self.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout))).as_mut().poll(context)
        );
        Poll::Ready(Some(Err(HttpError::new(HttpErrorKind::Timeout, Stalled(timeout)))))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

//! A client of the HTTP API that keeps its connections open.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::ACCEPT_ENCODING;
use hyper::{Method, Request};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use tokio::time::timeout;

pub struct ApiClient {
    url: String,
    client: Client<HttpConnector, Full<Bytes>>,
}

impl ApiClient {
    /// `address` is `host:port`, with or without the scheme.
    pub fn new(address: &str) -> ApiClient {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        ApiClient { url: url(address), client: Client::builder(TokioExecutor::new()).build(connector) }
    }

    /// A client of another member, which shares the pool of connections.
    pub fn at(&self, address: &str) -> ApiClient {
        ApiClient { url: url(address), client: self.client.clone() }
    }

    /// Reads the whole response. Any status but 200 is an error.
    pub async fn send(&self, method: Method, path: &str, body: String) -> Result<()> {
        let request = Request::builder().method(method).uri(format!("{}{path}", self.url));
        self.respond(path, request.body(body.into())?).await?.collect().await?;
        Ok(())
    }

    /// Reads a response without keeping it, and returns its size on the wire. Like browsers and Prometheus,
    /// it accepts gzip. Fails if the server is silent for `silence`.
    pub async fn download(&self, path: &str, silence: Duration) -> Result<u64> {
        let request = Request::get(format!("{}{path}", self.url)).header(ACCEPT_ENCODING, "gzip");
        let silent = || format!("{path}: silent for {silence:?}");
        let response = timeout(silence, self.respond(path, request.body(Full::default())?));
        let (mut body, mut bytes) = (response.await.with_context(silent)??, 0);
        while let Some(frame) = timeout(silence, body.frame()).await.with_context(silent)? {
            bytes += frame?.data_ref().map_or(0, Bytes::len) as u64;
        }
        Ok(bytes)
    }

    async fn respond(&self, path: &str, request: Request<Full<Bytes>>) -> Result<Incoming> {
        let response = self.client.request(request).await.with_context(|| path.to_owned())?;
        let (status, body) = (response.status(), response.into_body());
        if status != 200 {
            bail!(
                "{path}: {status}: {:.200}",
                String::from_utf8_lossy(&body.collect().await?.to_bytes()).trim()
            );
        }
        Ok(body)
    }
}

fn url(address: &str) -> String {
    format!("http://{}", address.trim_start_matches("http://"))
}

//! A client of the HTTP API that keeps its connections open.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;

pub struct ApiClient {
    url: String,
    client: Client<HttpConnector, Full<Bytes>>,
}

impl ApiClient {
    /// `address` is `host:port`, with or without the scheme.
    pub fn new(address: &str) -> ApiClient {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let url = format!("http://{}", address.trim_start_matches("http://"));
        ApiClient { url, client: Client::builder(TokioExecutor::new()).build(connector) }
    }

    /// Reads the whole response. Any status but 200 is an error.
    pub async fn send(&self, method: Method, path: &str, body: String) -> Result<()> {
        let request = Request::builder().method(method).uri(format!("{}{path}", self.url));
        let response =
            self.client.request(request.body(body.into())?).await.with_context(|| path.to_owned())?;
        let (status, body) = (response.status(), response.into_body().collect().await?);
        ensure!(status == 200, "{path}: {status}: {:.200}", String::from_utf8_lossy(&body.to_bytes()).trim());
        Ok(())
    }
}

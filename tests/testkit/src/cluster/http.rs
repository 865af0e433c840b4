//! HTTP/1 requests to members and stores.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use tokio::time::{Instant, sleep, timeout};

use super::wait::{TIMEOUT, eventually};

/// Timeout of a whole request, since a stopped process never responds. It is longer than a member itself
/// waits for a leader, for the last message of a member that is gone or for a leadership transfer.
const LIMIT: Duration = Duration::from_secs(30);
/// Pause before a request is repeated because there is no leader.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Returns the body of `GET url`. Any status but 2xx is an error.
pub async fn get(url: &str) -> Result<Bytes> {
    success(Method::GET, url).await
}

/// Returns the body of `GET url`, parsed as JSON.
pub async fn get_json(url: &str) -> Result<serde_json::Value> {
    let body = get(url).await?;
    serde_json::from_slice(&body)
        .with_context(|| format!("{url}: no JSON: {}", String::from_utf8_lossy(&body)))
}

/// Sends `DELETE url`. Any status but 2xx is an error.
pub async fn delete(url: &str) -> Result<Bytes> {
    success(Method::DELETE, url).await
}

/// Returns status and body. No status is an error.
pub async fn request(method: Method, url: &str) -> Result<(StatusCode, Bytes)> {
    let (status, _, body) = send(method, url, "").await?;
    Ok((status, body))
}

/// Sends a request with a body. Returns status, content type and body.
pub async fn send(method: Method, url: &str, body: &str) -> Result<(StatusCode, String, Bytes)> {
    let response = whole(method, url, body).await?;
    let kind = response.headers().get(hyper::header::CONTENT_TYPE);
    let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default().to_owned();
    Ok((response.status(), kind, response.into_body()))
}

/// Sends a request, and fails unless the response has this status and contains this text.
pub async fn expect(method: &str, url: &str, body: &str, status: u16, text: &str) -> Result<()> {
    let (found, _, response) = send(method.parse()?, url, body).await?;
    let response = String::from_utf8_lossy(&response);
    ensure!(
        found == status && response.contains(text),
        "{method} {url}: expected {status} {text}, got {found} {response}"
    );
    Ok(())
}

/// Sends a request that may be executed twice. Repeats it for at most [`TIMEOUT`] while the response is 503:
/// there is no leader, or the result is unknown. On a busy machine the leader can change at any time.
pub async fn by_leader(method: Method, url: &str, body: &str) -> Result<(StatusCode, String)> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let (status, _, text) = send(method.clone(), url, body).await?;
        if status != StatusCode::SERVICE_UNAVAILABLE || Instant::now() >= deadline {
            return Ok((status, String::from_utf8_lossy(&text).into_owned()));
        }
        sleep(ASK_AGAIN_AFTER).await;
    }
}

/// Creates an operator through the member at `url`, and waits until PD accepts it. After a split, a move or
/// an election, PD rejects operators until the Region has a leader, no pending peer and no other operator.
/// Asking PD again is the only way to wait for this without a race, because a peer can fall behind at any
/// time on a busy machine.
pub async fn add_operator(url: &str, operator: &serde_json::Value) -> Result<()> {
    eventually(&format!("PD to accept {operator}"), 2 * TIMEOUT, async || {
        let (status, _, text) =
            send(Method::POST, &format!("{url}/pd/api/v1/operators"), &operator.to_string()).await?;
        ensure!(status.is_success(), "{status} {}", String::from_utf8_lossy(&text));
        Ok(())
    })
    .await
}

/// Sends a request with a JSON body and returns the complete response.
pub async fn whole(method: Method, url: &str, body: &str) -> Result<Response<Bytes>> {
    let request =
        Request::builder().method(method).uri(url).header(hyper::header::CONTENT_TYPE, "application/json");
    exchange(request.body(body.as_bytes().to_vec())?).await
}

/// Sends any request on a new connection and returns the complete response.
pub async fn exchange(request: Request<Vec<u8>>) -> Result<Response<Bytes>> {
    exchange_within(request, LIMIT).await
}

pub async fn exchange_within(request: Request<Vec<u8>>, limit: Duration) -> Result<Response<Bytes>> {
    let (method, url) = (request.method().clone(), request.uri().clone());
    let request = request.map(|body| Full::new(Bytes::from(body)));
    let exchange = async {
        let client = Client::builder(TokioExecutor::new()).build_http::<Full<Bytes>>();
        let (head, body) = client.request(request).await?.into_parts();
        Ok::<_, anyhow::Error>(Response::from_parts(head, body.collect().await?.to_bytes()))
    };
    let done = timeout(limit, exchange)
        .await
        .with_context(|| format!("{method} {url}: no response in {limit:?}"))?;
    done.with_context(|| format!("{method} {url}"))
}

async fn success(method: Method, url: &str) -> Result<Bytes> {
    let (status, body) = request(method.clone(), url).await?;
    if !status.is_success() {
        bail!("{method} {url}: {status}: {}", String::from_utf8_lossy(&body).trim());
    }
    Ok(body)
}

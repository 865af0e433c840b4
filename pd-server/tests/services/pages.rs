//! Tests requests of other websites' pages, which reach the server through a browser.

use crate::server::Server;

/// Headers that a browser adds to the request of a page, or that a page can choose.
const OF_A_PAGE: [&[(&str, &str)]; 3] = [
    &[("origin", "http://elsewhere.example")],
    &[("sec-fetch-site", "cross-site"), ("content-type", "text/plain")],
    &[("origin", "null"), ("sec-fetch-site", "same-origin"), ("content-type", "application/json")],
];

#[tokio::test]
async fn no_page_changes_anything() {
    let server = Server::start();
    server.connect().await;
    for headers in OF_A_PAGE {
        for path in ["/pd/api/v1/config", "/pd/api/v2/health/mute"] {
            let (status, text) = server.http_with("POST", path, headers).await;
            assert_eq!(status, 403, "{path}: {text}");
        }
        assert_eq!(server.http_with("GET", "/pd/api/v1/config", headers).await.0, 200);
        // gRPC calls need HTTP/2, and a page cannot choose the form of such requests.
        for path in ["/meta_storagepb.MetaStorage/Put", "/pdpb.PD/AllocID"] {
            assert_eq!(server.http_with("POST", path, headers).await.0, 404, "{path}");
        }
    }
}

/// Tests which responses a browser shows to a page of another origin.
#[tokio::test]
async fn only_pages_of_members_read_the_api_of_the_page() {
    let server = Server::start();
    server.connect().await;
    let own = server.url();
    let allowed = async |path: &str, origin: &str| {
        let response = server.whole("GET", path, &[("origin", origin)]).await;
        let header = response.headers().get("access-control-allow-origin");
        header.map(|value| value.to_str().unwrap().to_owned())
    };
    for path in ["/pd/api/v2/members", "/dashboard/pd/api/v2/health", "/dashboard/pd/api/v1/members"] {
        assert_eq!(allowed(path, &own).await.as_ref(), Some(&own), "{path}");
        for other in ["http://elsewhere.example", "null", "http://127.0.0.1"] {
            assert_eq!(allowed(path, other).await, None, "{path} from {other}");
        }
    }
    assert_eq!(allowed("/pd/api/v1/members", &own).await, None, "it is no route of the page");
}

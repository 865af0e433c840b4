//! Checks what a proxy that publishes `/dashboard` gets from a member. Such a proxy adds no headers, so a
//! plain request stands for it.

use anyhow::{Result, ensure};
use testkit::cluster::{TIMEOUT, binaries, eventually, http};

/// Waits until the prefix is closed, and checks that the page is still available outside it.
pub async fn is_closed(url: &str) -> Result<()> {
    let get =
        async |path: &str, status, text| http::expect("GET", &format!("{url}{path}"), "", status, text).await;
    eventually("the configuration", TIMEOUT, async || get("/dashboard/pd/api/v1/ping", 403, "").await)
        .await?;
    for page in ["/dashboard", "/dashboard/"] {
        get(page, 200, "pd-ctl config set publish-web-page on").await?;
    }
    for path in [
        "/dashboard/pd/api/v1/regions",
        "/dashboard/pd/api/v1/config",
        "/dashboard/pd/api/v2/audit",
        "/dashboard/pd/api/v2/stream",
        "/dashboard/metrics",
        "/dashboard/pd/ui/redirect.js",
        "//dashboard//pd/api/v1/config",
        "/dashboard/../metrics",
    ] {
        get(path, 403, "NOT_PUBLISHED").await?;
    }
    for path in [
        "/dashboard/%2e%2e/pd/ui/",
        "/%64ashboard/pd/api/v1/config",
        "/pd/api/v1/region/key/..%2F..%2F..%2F..%2F..%2Fdashboard%2F",
    ] {
        get(path, 404, "page not found").await?;
    }
    get("/pd/ui/", 200, "Cluster ID").await?;
    get("/pd/ui/pd/api/v2/member", 200, "client_urls").await
}

/// Sets `publish-web-page`.
pub async fn publish(url: &str, value: &str) -> Result<()> {
    eventually("the setting", TIMEOUT, async || {
        let output = binaries::run_pd_ctl(&["-u", url, "config", "set", "publish-web-page", value])?;
        ensure!(output.status.success(), "{}", binaries::printed(&output));
        Ok(())
    })
    .await
}

/// Waits until the prefix shows data.
pub async fn is_open(url: &str) -> Result<()> {
    let config = format!("{url}/dashboard/pd/api/v1/config");
    eventually("data", TIMEOUT, async || http::expect("GET", &config, "", 200, "data-dir").await).await?;
    http::expect("GET", &format!("{url}/dashboard/"), "", 200, "Cluster ID").await
}

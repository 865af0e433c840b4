//! TLS between real processes: who is refused, certificates that change under load, and the move of a cluster
//! from plain text to TLS and back. Also what each role may do.

mod each_call;
mod forms;
mod kubernetes;
mod rejected_stores;
mod settings;
mod users;

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Method;
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::TokioExecutor;
use pd_client::{Client, Credentials, Options};
use proto::authpb::{Permission, permission::Type};
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthenticateRequest, PutRequest, RangeRequest,
};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{
    GetMembersRequest, RequestHeader, ScatterRegionRequest, SplitRegionsRequest, StoreHeartbeatRequest,
};
use proto::raftcore::Greeting;
use proto::raftcore::raft_client::RaftClient;
use testkit::certificates::{Authority, VALID, cluster_with, sections};
use testkit::cluster::{Cluster, Process, Setup, TIMEOUT, binaries, eventually, http, ports, stores_up};
use testkit::external;
use tls::{Protocol, Settings, Tls, without_scheme};
use tokio::io::AsyncReadExt;
use tokio::process::Child;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

/// Longest time for one request.
const REQUEST_MAX: Duration = Duration::from_secs(30);

/// Path that each member serves itself.
const PING: &str = "/pd/api/v1/ping";

/// Start and end of other certificates, in days from now.
const EXPIRES_SOON: [i64; 2] = [-1, 3];
const EXPIRED: [i64; 2] = [-2, -1];
const NOT_VALID_YET: [i64; 2] = [1, 365];

/// A cluster that uses only TLS, with these files for all processes. Nothing is started yet.
fn prepare(members: usize, stores: usize, files: &Settings, more: &str) -> Result<Cluster> {
    cluster_with(members, stores, &sections(files, more))
}

async fn connect(cluster: &Cluster, tls: &Tls) -> Result<Client> {
    let options = Options { call_timeout: TIMEOUT, ..Options::default() };
    Client::connect_with_tls(cluster.endpoints(), options, tls.clone()).await.context("connecting to PD")
}

/// Sends `GET url` over a new connection, and returns the body of a successful response. With TLS, the scheme
/// does not matter.
async fn get(tls: &Tls, url: &str) -> Result<String> {
    let connector = tls.connector(Protocol::Http1, REQUEST_MAX);
    let client = HttpClient::builder(TokioExecutor::new()).build::<_, Full<Bytes>>(connector);
    let url: hyper::Uri = url.parse()?;
    let exchange = async {
        let response = client.get(url.clone()).await?;
        let status = response.status();
        let body = response.into_body().collect().await?.to_bytes();
        let text = String::from_utf8_lossy(&body).into_owned();
        ensure!(status.is_success(), "{url}: {status}: {text}");
        Ok(text)
    };
    timeout(REQUEST_MAX, exchange).await.with_context(|| format!("{url}: no response in {REQUEST_MAX:?}"))?
}

/// Waits until each member serves a client with these certificates.
/// A member responds to [`PING`] before it has started, and then closes the connections of that time.
async fn all_respond(cluster: &Cluster, tls: &Tls) -> Result<()> {
    for url in cluster.endpoints() {
        eventually("a response over TLS", TIMEOUT, async || get(tls, &format!("{url}/pd/ping")).await)
            .await?;
    }
    Ok(())
}

/// A plain request gets a response that says what is wrong.
async fn ensure_refuses_plain_text(url: &str) -> Result<()> {
    let (status, body) = http::request(Method::GET, url).await?;
    let text = String::from_utf8_lossy(&body).into_owned();
    ensure!(status.as_u16() == 400 && text.contains("use https://"), "{url}: {status} {text}");
    Ok(())
}

/// Calls that must not fail: timestamps over connections that stay open, and requests over new ones.
struct SteadyCalls {
    stop: Arc<AtomicBool>,
    calls: JoinHandle<Result<u64>>,
}

impl SteadyCalls {
    async fn start(cluster: &Cluster, tls: &Tls, urls: Vec<String>) -> Result<SteadyCalls> {
        let (client, tls, stop) =
            (connect(cluster, tls).await?, tls.clone(), Arc::new(AtomicBool::new(false)));
        let is_over = Arc::clone(&stop);
        let calls = tokio::spawn(async move {
            let mut rounds = 0;
            while !is_over.load(Ordering::Relaxed) {
                client.get_timestamp().await.context("a timestamp")?;
                for url in &urls {
                    get(&tls, url).await?;
                }
                rounds += 1;
            }
            Ok(rounds)
        });
        Ok(SteadyCalls { stop, calls })
    }

    /// Ends the calls. Fails if one has failed.
    async fn stop(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        let rounds = self.calls.await??;
        ensure!(rounds > 0, "nothing was called");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_uses_tls_everywhere() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let files = Authority::new(directory.path(), "authority")?.issue("all", "all", VALID)?;
    let tls = Tls::client(files.clone())?;
    let mut cluster = prepare(3, 3, &files, "")?;
    cluster.start_members()?;
    let client = connect(&cluster, &tls).await?;
    client.get_timestamp().await?;
    cluster.start_stores()?;
    // The first store sends the replicas to the others.
    eventually("three replicas on three stores", TIMEOUT, async || {
        let up = stores_up(&client).await?;
        let routes = client.scan_regions("", "", 0).await?;
        let is_whole = routes.iter().all(|it| it.region.peers.len() == 3 && it.pending_peers.is_empty());
        ensure!(up == 3 && !routes.is_empty() && is_whole, "{up} stores are Up: {routes:?}");
        Ok(())
    })
    .await?;

    // The published Rust client, with the files that its users know.
    let config = tikv_client::Config::default().with_security(&files.ca, &files.cert, &files.key);
    let addresses: Vec<String> =
        cluster.endpoints().iter().map(|url| without_scheme(url).to_owned()).collect();
    eventually("the published client writes and reads a key", TIMEOUT, async || {
        let published = tikv_client::RawClient::new_with_config(addresses.clone(), config.clone()).await?;
        published.put("key".to_owned(), "value".to_owned()).await?;
        ensure!(published.get("key".to_owned()).await? == Some(b"value".to_vec()));
        Ok(())
    })
    .await?;

    let [ca, cert, key] = [&files.ca, &files.cert, &files.key].map(|path| path.display().to_string());
    for url in cluster.endpoints() {
        let secure = url.replace("http://", "https://");
        let mut tool = Command::new(binaries::pd_ctl()?);
        tool.args(["--cacert", &ca, "--cert", &cert, "--key", &key, "-u", &secure, "store"]);
        let output = tool.env_remove("PD_ADDR").output()?;
        let stores = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(stores.matches("\"state_name\": \"Up\"").count() == 3, "{url}: {output:?}");
        ensure_refuses_plain_text(&url).await?;
    }
    ensure_refuses_plain_text(&cluster.members()[0].peer_url()).await?;
    ensure_refuses_plain_text(&cluster.stores()[0].status_url()).await?;
    cluster.passed()
}

/// Makes certificates in the form of those that `tiup` makes: RSA keys in PKCS#1, an authority without a
/// common name, and the component as common name.
fn like_tiup(directory: &Path) -> Result<Settings> {
    let commands = [
        "req -x509 -newkey rsa:2048 -noenc -days 30 -subj /O=PingCAP/OU=TiUP \
         -addext keyUsage=keyCertSign,digitalSignature -addext extendedKeyUsage=clientAuth,serverAuth \
         -keyout ca.pem -out ca.crt",
        "req -newkey rsa:2048 -noenc -subj /O=PingCAP/OU=TiUP/OU=pd/CN=pd -addext subjectAltName=IP:127.0.0.1 \
         -addext keyUsage=digitalSignature,keyEncipherment -addext extendedKeyUsage=clientAuth,serverAuth \
         -keyout pd.key -out pd.csr",
        "x509 -req -in pd.csr -CA ca.crt -CAkey ca.pem -CAcreateserial -copy_extensions copy -days 30 -out pd.crt",
        "rsa -traditional -in pd.key -out pd.pem",
    ];
    for command in commands {
        run(Command::new("openssl").args(command.split_whitespace()).current_dir(directory))?;
    }
    let [ca, cert, key] = ["ca.crt", "pd.crt", "pd.pem"].map(|name| directory.join(name));
    Ok(Settings { ca, cert, key, ..Settings::default() })
}

/// Runs a program to its end, and returns its output.
fn run(program: &mut Command) -> Result<String> {
    let output = program.output().with_context(|| format!("{program:?}"))?;
    ensure!(output.status.success(), "{program:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Starts Prometheus with a configuration that reads all members over TLS.
fn start_prometheus(directory: &Path, port: u16, cluster: &Cluster, files: &Settings) -> Result<Child> {
    let (ca, cert, key) = (files.ca.display(), files.cert.display(), files.key.display());
    let targets: Vec<String> =
        cluster.endpoints().iter().map(|url| format!("'{}'", without_scheme(url))).collect();
    let text = format!(
        "global:\n  scrape_interval: 1s\nscrape_configs:\n- job_name: pd\n  scheme: https\n  tls_config:\n    \
         ca_file: '{ca}'\n    cert_file: '{cert}'\n    key_file: '{key}'\n  static_configs:\n  - targets: [{}]\n",
        targets.join(", ")
    );
    let file = directory.join("prometheus.yml");
    std::fs::write(&file, text)?;
    let mut program = tokio::process::Command::new("prometheus");
    program.arg(format!("--config.file={}", file.display()));
    program.arg(format!("--storage.tsdb.path={}", directory.join("prometheus").display()));
    program.arg(format!("--web.listen-address=127.0.0.1:{port}"));
    Ok(program.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn known_tools_connect_with_their_usual_flags() -> Result<()> {
    for (question, package) in [
        (["openssl", "version"], "openssl"),
        (["curl", "--version"], "curl"),
        (["etcdctl", "version"], "etcd-client"),
        (["prometheus", "--version"], "prometheus"),
    ] {
        if !external::has(&question, package)? {
            return Ok(());
        }
    }
    let directory = tempfile::tempdir()?;
    let files = like_tiup(directory.path())?;
    let tls = Tls::client(files.clone())?;
    let mut cluster = prepare(3, 1, &files, "cert-allowed-cn = ['pd']")?;
    cluster.start_members()?;
    let client = connect(&cluster, &tls).await?;
    client.get_timestamp().await?;
    all_respond(&cluster, &tls).await?;
    cluster.start_stores()?;
    eventually("the store is Up", TIMEOUT, async || {
        let up = stores_up(&client).await?;
        ensure!(up == 1, "{up} stores are Up");
        Ok(())
    })
    .await?;

    let [ca, cert, key] = [&files.ca, &files.cert, &files.key].map(|path| path.display().to_string());
    let flags = ["--cacert", &ca, "--cert", &cert, "--key", &key];
    for url in cluster.endpoints() {
        let secure = url.replace("http://", "https://");
        let stores = format!("{secure}/pd/api/v1/stores");
        let stores =
            run(Command::new("curl").args(flags).args(["--silent", "--show-error", "--fail", &stores]))?;
        ensure!(stores.contains("\"state_name\""), "{url}: {stores}");
        let put = ["--endpoints", &secure, "put", "/test/tls", "1"];
        let put = run(Command::new("etcdctl").args(flags).args(put).env("ETCDCTL_API", "3"))?;
        ensure!(put.trim() == "OK", "{url}: {put}");
    }
    let port = ports::free()?;
    let _prometheus = start_prometheus(directory.path(), port, &cluster, &files)?;
    let targets = format!("http://127.0.0.1:{port}/api/v1/targets");
    eventually("Prometheus reads all members", TIMEOUT, async || {
        let found = http::get_json(&targets).await?;
        let found = found.to_string();
        ensure!(found.matches("\"health\":\"up\"").count() == 3, "{found}");
        Ok(())
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_that_do_not_fit_are_refused() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (ours, theirs) =
        (Authority::new(directory.path(), "ours")?, Authority::new(directory.path(), "theirs")?);
    let files = ours.issue("pd", "pd", EXPIRES_SOON)?;
    let mut cluster = prepare(1, 1, &files, "cert-allowed-cn = ['pd', 'client']")?;
    cluster.start_members()?;
    cluster.start_stores()?;
    let client = ours.issue("client", "client", VALID)?;
    let accepted = Tls::client(client.clone())?;
    all_respond(&cluster, &accepted).await?;
    let health = format!("{}/pd/api/v2/health", cluster.members()[0].client_url());
    eventually("the end of the certificate is reported", TIMEOUT, async || {
        let reported = get(&accepted, &health).await?;
        ensure!(reported.contains("the certificate expires within 3 d"), "{reported}");
        Ok(())
    })
    .await?;

    let url = format!("{}{PING}", cluster.members()[0].client_url());
    let expired = ours.issue("expired", "client", EXPIRED)?;
    let not_valid_yet = ours.issue("not-valid-yet", "client", NOT_VALID_YET)?;
    let foreign = Settings { ca: files.ca.clone(), ..theirs.issue("client", "client", VALID)? };
    let none = Settings { ca: files.ca.clone(), ..Settings::default() };
    let store = &cluster.stores()[0];
    let ports = [
        cluster.members()[0].client_url(),
        cluster.members()[0].peer_url(),
        store.address(),
        store.status_url(),
    ];
    for port in ports.map(|port| without_scheme(&port).to_owned()) {
        eventually("the port is open", TIMEOUT, async || Ok(accepted.connect(&port, Protocol::Grpc).await?))
            .await?;
        for (alert, refused) in [
            ("it has expired or is not valid yet", expired.clone()),
            ("it has expired or is not valid yet", not_valid_yet.clone()),
            ("not signed by a CA that is trusted there", foreign.clone()),
            ("its common name is not allowed", ours.issue("stranger", "stranger", VALID)?),
            ("requires a client certificate", none.clone()),
        ] {
            // With TLS 1.3, the client learns of the refusal when it reads.
            let mut stream = Tls::client(refused)?.connect(&port, Protocol::Grpc).await?;
            let read = timeout(REQUEST_MAX, stream.read_u8()).await?;
            ensure!(format!("{read:?}").contains(alert), "{port} responds with {read:?} instead of {alert}");
        }
    }
    eventually("the log names the certificate with another name", TIMEOUT, async || {
        let log = cluster.members()[0].process().log_text()?;
        ensure!(log.contains("stranger") && log.contains("is not in cert-allowed-cn"), "{log}");
        Ok(())
    })
    .await?;

    // The client refuses the member, too.
    let elsewhere = url.replace("127.0.0.1", "localhost");
    let distrustful = Settings { ca: theirs.certificate(), ..client.clone() };
    for (client, url, reason) in
        [(client, &elsewhere, "not valid for localhost"), (distrustful, &url, "not signed by a trusted CA")]
    {
        let refused = get(&Tls::client(client)?, url).await.err().context("the member is accepted")?;
        ensure!(format!("{refused:#}").contains(reason), "{refused:#}");
    }

    // A member does not start with a certificate that all others would refuse.
    let mixed = Settings { key: expired.key.clone(), ..files };
    for (files, reason) in [
        (expired, "the certificate has expired"),
        (not_valid_yet, "not valid yet"),
        (foreign, "not signed by a trusted CA"),
        (mixed, "is not the key of the certificate"),
    ] {
        let mut member = Command::new(binaries::pd_server()?);
        member.arg("--config-check").arg("--cacert").arg(files.ca);
        let output = member.arg("--cert").arg(files.cert).arg("--key").arg(files.key).output()?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(!output.status.success() && said.contains(reason), "{reason}: {output:?}");
    }
    cluster.passed()
}

/// Whether the server responds to a handshake without an identity. Members and stores respond to it with a
/// refusal.
async fn responds_to_greeting(raft: &mut RaftClient<Channel>) -> bool {
    let response = raft.greet(Greeting::default()).await;
    response.is_err_and(|status| status.code() == Code::FailedPrecondition)
}

/// Puts a new file in the place of another one, as tools for certificates do.
fn replace(path: &Path, content: &[u8]) -> Result<()> {
    let draft = path.with_extension("new");
    std::fs::write(&draft, content)?;
    std::fs::rename(&draft, path).with_context(|| format!("replacing {}", path.display()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_change_without_a_failed_call() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (old, new) = (Authority::new(directory.path(), "old")?, Authority::new(directory.path(), "new")?);
    let (files, renewed) = (old.issue("pd", "pd", VALID)?, new.issue("pd", "pd", VALID)?);
    let authorities = [std::fs::read(old.certificate())?, std::fs::read(new.certificate())?];
    let both = directory.path().join("both.pem");
    std::fs::write(&both, authorities.concat())?;
    let client = |authority: &Authority, name: &str, ca: &Path| -> Result<Tls> {
        Ok(Tls::client(Settings { ca: ca.to_path_buf(), ..authority.issue(name, "client", VALID)? })?)
    };
    let (former, next) = (client(&old, "former", &both)?, client(&new, "next", &both)?);
    let mut cluster = prepare(3, 1, &files, "")?;
    cluster.start_members()?;
    all_respond(&cluster, &former).await?;
    cluster.start_stores()?;
    let urls: Vec<String> = cluster.endpoints().iter().map(|url| format!("{url}{PING}")).collect();
    let load = SteadyCalls::start(&cluster, &former, urls.clone()).await?;

    // All members trust both authorities before the first one shows a certificate of the new one.
    replace(&files.ca, &authorities.concat())?;
    all_respond(&cluster, &next).await?;
    let next_load = SteadyCalls::start(&cluster, &next, urls.clone()).await?;
    replace(&files.cert, &std::fs::read(&renewed.cert)?)?;
    replace(&files.key, &std::fs::read(&renewed.key)?)?;
    let new_only = client(&new, "new-only", &new.certificate())?;
    all_respond(&cluster, &new_only).await?;
    load.stop().await?;
    let mut open = PdClient::new(channel(&former, &cluster.endpoints()[0]).await?);
    open.get_members(GetMembersRequest::default()).await?;
    let mut others = Vec::new();
    for address in [cluster.members()[0].peer_url(), cluster.stores()[0].address()] {
        let mut raft = eventually("a connection to the Raft service", TIMEOUT, async || {
            Ok(RaftClient::new(channel(&former, &address).await?))
        })
        .await?;
        ensure!(responds_to_greeting(&mut raft).await, "{address} does not respond");
        others.push((address, raft));
    }
    replace(&files.ca, &authorities[1])?;
    for url in &urls {
        eventually("the old authority is not trusted any more", TIMEOUT, async || {
            ensure!(get(&former, url).await.is_err(), "{url} still responds");
            Ok(())
        })
        .await?;
    }
    eventually("the open connection of an old certificate ends", TIMEOUT, async || {
        let response = open.get_members(GetMembersRequest::default()).await;
        ensure!(response.is_err(), "the member still responds");
        Ok(())
    })
    .await?;
    for (address, mut raft) in others {
        eventually("the same at the ports of members and stores", TIMEOUT, async || {
            ensure!(!responds_to_greeting(&mut raft).await, "{address} still responds");
            Ok(())
        })
        .await?;
    }

    // A broken file changes nothing, and is reported.
    replace(&files.cert, b"nonsense")?;
    let health = format!("{}/pd/api/v2/health", cluster.members()[0].client_url());
    eventually("the broken file is reported", TIMEOUT, async || {
        let reported = get(&new_only, &health).await?;
        ensure!(reported.contains("MEMBER_CERTIFICATE"), "{reported}");
        Ok(())
    })
    .await?;
    next_load.stop().await?;
    cluster.passed()
}

/// Restarts all processes, each once the one before serves again. `tls` must suit them before and after it.
async fn change_all(
    cluster: &mut Cluster,
    scheme: &str,
    [pd_toml, store_toml]: &[String; 2],
    tls: &Tls,
) -> Result<()> {
    for index in 0..cluster.members().len() {
        let ready = format!("{}/readyz", cluster.members()[index].client_url());
        restart(cluster.member(index).process_mut(), scheme, pd_toml)?;
        eventually("a member is ready", TIMEOUT, async || get(tls, &ready).await).await?;
    }
    for index in 0..cluster.stores().len() {
        let ready = format!("{}/ready", cluster.stores()[index].status_url());
        let toml = Setup::new(0, 0).store_toml + store_toml;
        restart(cluster.store(index).process_mut(), scheme, &toml)?;
        eventually("a store is ready", TIMEOUT, async || get(tls, &ready).await).await?;
    }
    Ok(())
}

/// Stops a process, changes its configuration file and its URLs, and starts it again.
fn restart(process: &mut Process, scheme: &str, toml: &str) -> Result<()> {
    process.stop(TIMEOUT)?;
    process.set_scheme(scheme);
    let arguments = &process.start_mut().arguments;
    let at = arguments.iter().position(|argument| argument == "--config").context("--config")?;
    std::fs::write(arguments.get(at + 1).context("a file")?, toml)?;
    process.start()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_moves_to_tls_and_back_without_a_failed_call() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let files = Authority::new(directory.path(), "authority")?.issue("all", "all", VALID)?;
    let (plain, tls) = (Tls::default(), Tls::client(files.clone())?);
    let (off, both, on) =
        (<[String; 2]>::default(), sections(&files, "allow-plain-text = true"), sections(&files, ""));
    let mut cluster = Cluster::start(Setup::of_a_test(3, 1)).await?;
    let url = cluster.members()[0].client_url();

    let plain_load = SteadyCalls::start(&cluster, &plain, Vec::new()).await?;
    change_all(&mut cluster, "http", &both, &plain).await?;
    let health = get(&tls, &format!("{url}/pd/api/v2/health")).await?;
    ensure!(health.contains("PLAIN_TEXT_ALLOWED"), "{health}");
    // While plain text is allowed, a refused certificate does not end the connection.
    let foreign = Authority::new(directory.path(), "foreign")?.issue("client", "client", VALID)?;
    let refused = Settings { ca: files.ca.clone(), allow_plain_text: true, ..foreign };
    get(&Tls::client(refused)?, &format!("{url}{PING}")).await?;
    let load = SteadyCalls::start(&cluster, &tls, Vec::new()).await?;
    plain_load.stop().await?;
    change_all(&mut cluster, "https", &on, &tls).await?;
    ensure_refuses_plain_text(&url).await?;

    change_all(&mut cluster, "http", &both, &tls).await?;
    let plain_load = SteadyCalls::start(&cluster, &plain, Vec::new()).await?;
    load.stop().await?;
    change_all(&mut cluster, "http", &off, &plain).await?;
    plain_load.stop().await?;
    ensure!(get(&tls, &format!("{url}{PING}")).await.is_err(), "plain text is served only");
    eventually("the log names the reason", TIMEOUT, async || {
        let log = cluster.members()[0].process().log_text()?;
        ensure!(log.contains("a client uses TLS, but this port serves plain text"), "{log}");
        Ok(())
    })
    .await?;
    cluster.passed()
}

/// The configuration of a member that gives each role to the certificate with the same name.
const ROLES: &str = "[security.roles]
read = ['read']
operate = ['operate']
admin = ['admin']
store = ['store']
member = ['member']
";
/// A token that may read.
const TOKEN: &str = "0123456789-abcdef";
/// The password of all users.
const PASSWORD: &str = "a secret";

/// Sends a request without a body. Returns the status and the text of the response.
async fn ask(tls: &Tls, method: Method, url: &str, authorization: &str) -> Result<(u16, String)> {
    let connector = tls.connector(Protocol::Http1, REQUEST_MAX);
    let client = HttpClient::builder(TokioExecutor::new()).build::<_, Full<Bytes>>(connector);
    let mut request = hyper::Request::builder().method(method).uri(url);
    if !authorization.is_empty() {
        request = request.header("authorization", authorization);
    }
    let exchange = async {
        let response = client.request(request.body(Full::default())?).await?;
        let status = response.status().as_u16();
        let body = response.into_body().collect().await?.to_bytes();
        anyhow::Ok((status, String::from_utf8_lossy(&body).into_owned()))
    };
    timeout(REQUEST_MAX, exchange).await.with_context(|| format!("{url}: no response in {REQUEST_MAX:?}"))?
}

async fn channel(tls: &Tls, url: &str) -> Result<Channel> {
    Ok(tls.channel(&tls.endpoint(url)?).await?)
}

/// Whether a call is refused because of the caller's role. Other errors do not matter.
fn is_denied<T>(response: Result<Response<T>, Status>) -> Result<bool> {
    let Err(status) = response else { return Ok(false) };
    let is_denied = status.code() == Code::PermissionDenied;
    ensure!(!is_denied || status.message().contains("this needs"), "{status}");
    Ok(is_denied)
}

/// Returns whether a client may read, operate, administrate, and act as a store at a member. Each is tried
/// over HTTP, gRPC, etcd's API and the web page, if there is such a call.
async fn allowed(tls: &Tls, url: &str) -> Result<[bool; 4]> {
    let mut http = Vec::new();
    for (method, path) in [
        (Method::GET, "/pd/api/v1/stores"),
        (Method::DELETE, "/pd/api/v1/gc/safepoint/nobody"),
        (Method::DELETE, "/pd/api/v1/store/999"),
    ] {
        let (status, text) = ask(tls, method, &format!("{url}{path}"), "").await?;
        ensure!(status != 403 || text.contains("this needs"), "{path}: {text}");
        http.push(status != 403);
    }
    for (path, role) in
        [("/dashboard/", 0), ("/dashboard/pd/api/v1/stores", 0), ("/dashboard/pd/api/v2/audit", 2)]
    {
        let (status, text) = ask(tls, Method::GET, &format!("{url}{path}"), "").await?;
        ensure!((status != 403) == http[role], "{path}: {status} {text}");
    }
    let channel = channel(tls, url).await?;
    let (mut pd, mut kv) = (PdClient::new(channel.clone()), KvClient::new(channel.clone()));
    let put = PutRequest { key: "/test/roles".into(), ..Default::default() };
    let range = RangeRequest { key: "/test/roles".into(), ..Default::default() };
    let others = [
        !is_denied(pd.get_members(GetMembersRequest::default()).await)?,
        !is_denied(pd.scatter_region(ScatterRegionRequest::default()).await)?,
        !is_denied(AuthClient::new(channel).user_list(AuthUserListRequest::default()).await)?,
    ];
    let etcd = [!is_denied(kv.range(range).await)?, !is_denied(kv.put(put).await)?];
    ensure!(http == others && etcd == others[..2], "{url}: HTTP {http:?}, gRPC {others:?}, etcd {etcd:?}");
    let heartbeat = !is_denied(pd.store_heartbeat(StoreHeartbeatRequest::default()).await)?;
    Ok([others[0], others[1], others[2], heartbeat])
}

/// Adds two users: `root`, and `app`, who may only write keys below `/app/`. Then users are checked.
async fn add_users(admin: Channel) -> Result<()> {
    let mut auth = AuthClient::new(admin);
    for (name, role) in [("root", "root"), ("app", "app")] {
        auth.role_add(AuthRoleAddRequest { name: role.into() }).await?;
        let (name, password) = (name.to_owned(), PASSWORD.to_owned());
        auth.user_add(AuthUserAddRequest { name: name.clone(), password, ..Default::default() }).await?;
        auth.user_grant_role(AuthUserGrantRoleRequest { user: name, role: role.into() }).await?;
    }
    let perm =
        Permission { perm_type: Type::Readwrite.into(), key: "/app/".into(), range_end: "/app0".into() };
    let grant = AuthRoleGrantPermissionRequest { name: "app".into(), perm: Some(perm) };
    auth.role_grant_permission(grant).await?;
    auth.auth_enable(AuthEnableRequest::default()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_role_is_refused_what_it_may_not_do() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let authority = Authority::new(directory.path(), "authority")?;
    let certificate = |name: &str| authority.issue(name, name, VALID);
    let tokens = directory.path().join("tokens");
    std::fs::write(&tokens, format!("read prometheus {TOKEN}\n"))?;
    let roles = format!("{ROLES}token-path = '{}'", tokens.display());
    let member_files = certificate("member")?;
    let [pd_toml, _] = sections(&member_files, &roles);
    let [_, store_toml] =
        sections(&certificate("store")?, "[security.roles]\nstore = ['store']\nread = ['admin']");
    let mut cluster = cluster_with(3, 1, &[pd_toml, store_toml])?;
    cluster.start_members()?;
    let reader = Tls::client(certificate("read")?)?;
    let client = connect(&cluster, &reader).await?;
    client.get_timestamp().await?;
    cluster.start_stores()?;
    eventually("the store is Up", TIMEOUT, async || {
        let up = stores_up(&client).await?;
        ensure!(up == 1, "{up} stores are Up");
        Ok(())
    })
    .await?;

    let stranger = Tls::client(certificate("stranger")?)?;
    let admin = Tls::client(certificate("admin")?)?;
    for (tls, expected) in [
        (&reader, [true, false, false, false]),
        (&Tls::client(certificate("operate")?)?, [true, true, false, false]),
        (&admin, [true, true, true, false]),
        (&Tls::client(certificate("store")?)?, [true, true, false, true]),
        (&stranger, [false; 4]),
    ] {
        // Two of the members forward requests to the leader.
        for url in cluster.endpoints() {
            let found = allowed(tls, &url).await?;
            ensure!(found == expected, "{tls:?} at {url}: {found:?}");
        }
    }

    // The request for the metrics counts for the limits of its role, and so does its connection.
    let (_, metrics) = ask(&reader, Method::GET, &format!("{}/metrics", cluster.endpoints()[0]), "").await?;
    for queue in ["read-connections", "read-requests"] {
        let start = format!("pd_queue_waiting{{queue=\"{queue}\"}} ");
        let used = metrics.lines().find_map(|line| line.strip_prefix(&start)).context(queue)?;
        ensure!(used.parse::<f64>()? >= 1.0, "{queue}: {used}");
    }

    // A store shows its data to readers only, and receives Raft messages from stores only.
    let (data, raft) =
        (format!("{}/kv?key=61", cluster.stores()[0].status_url()), cluster.stores()[0].address());
    for (name, status, code) in
        [("admin", 200, Code::PermissionDenied), ("store", 403, Code::FailedPrecondition)]
    {
        let tls = Tls::client(certificate(name)?)?;
        let (found, text) = ask(&tls, Method::GET, &data, "").await?;
        ensure!(found == status, "{name}: {found} {text}");
        let greeted = RaftClient::new(channel(&tls, &raft).await?).greet(Greeting::default()).await;
        ensure!(greeted.as_ref().is_err_and(|refused| refused.code() == code), "{name}: {greeted:?}");
    }

    // The keys at which Regions begin are data, too.
    let regions = format!("{}/regions", cluster.stores()[0].status_url());
    let header = Some(RequestHeader { cluster_id: client.cluster_id(), ..RequestHeader::default() });
    let split_keys = vec![Bytes::from_static(b"zz\0\0\0\0\0\0\xf9")];
    let split = SplitRegionsRequest { header, split_keys, ..SplitRegionsRequest::default() };
    eventually("a store hides the keys of its Regions", TIMEOUT, async || {
        for url in cluster.endpoints() {
            // Followers refuse it.
            let _ = PdClient::new(channel(&admin, &url).await?).split_regions(split.clone()).await;
        }
        let (shown, hidden) = (get(&admin, &regions).await?, get(&stranger, &regions).await?);
        ensure!(
            shown.contains("7A7A") && !hidden.contains("7A7A") && hidden.contains(r#""start_key":"?""#),
            "{shown} {hidden}"
        );
        Ok(())
    })
    .await?;

    let urls = cluster.endpoints();
    add_users(channel(&admin, &urls[0]).await?).await?;
    // "root:a secret" and "root:a guess".
    let [right, wrong] = ["Basic cm9vdDphIHNlY3JldA==", "Basic cm9vdDphIGd1ZXNz"];
    let bearer = format!("Bearer {TOKEN}");
    for url in &urls {
        let stores = format!("{url}/pd/api/v1/stores");
        eventually("the member knows the users", TIMEOUT, async || {
            let (status, text) = ask(&stranger, Method::GET, &stores, right).await?;
            ensure!(status == 200, "{status} {text}");
            Ok(())
        })
        .await?;
        let absent = format!("{url}/pd/api/v1/store/999");
        for (method, url, authorization, expected) in [
            (Method::GET, &stores, wrong, 401),
            (Method::GET, &stores, "Bearer nonsense", 401),
            (Method::GET, &stores, bearer.as_str(), 200),
            (Method::DELETE, &absent, bearer.as_str(), 403),
        ] {
            let (status, text) = ask(&stranger, method, url, authorization).await?;
            ensure!(status == expected, "{url} with {authorization}: {status} {text}");
        }

        let channel = channel(&stranger, url).await?;
        let login = AuthenticateRequest { name: "app".into(), password: PASSWORD.into() };
        let token = AuthClient::new(channel.clone()).authenticate(login).await?.into_inner().token;
        for (key, expected) in [("/app/1", false), ("/other/1", true)] {
            let mut put = Request::new(PutRequest { key: key.into(), ..Default::default() });
            put.metadata_mut().insert("token", token.parse()?);
            ensure!(is_denied(KvClient::new(channel.clone()).put(put).await)? == expected, "{key} at {url}");
        }
    }
    let root = Credentials::user("root", "a secret");
    let client = Client::connect_as(&urls, Options::default(), stranger.clone(), root).await?;
    client.get_timestamp().await?;
    let files = authority.issue("somebody", "stranger", VALID)?;
    let [ca, cert, key] = [files.ca, files.cert, files.key].map(|path| path.display().to_string());
    for (name, value, expected) in [
        ("PD_USER", "root:a secret", true),
        ("PD_TOKEN", TOKEN, true),
        ("PD_USER", "root:a guess", false),
        ("PD_USER", "root", false),
    ] {
        let mut tool = Command::new(binaries::pd_ctl()?);
        tool.args(["--cacert", &ca, "--cert", &cert, "--key", &key, "-u", &urls[0], "store"]);
        let output = tool.env_remove("PD_ADDR").env(name, value).output()?;
        ensure!(output.status.success() == expected, "{name}={value}: {output:?}");
    }
    let files = authority.issue("pd-ctl", "admin", VALID)?;
    let [ca, cert, key] = [files.ca, files.cert, files.key].map(|path| path.display().to_string());
    let mut tool = Command::new(binaries::pd_ctl()?);
    tool.args(["--cacert", &ca, "--cert", &cert, "--key", &key, "-u", &urls[0], "audit"]);
    let output = tool.env_remove("PD_ADDR").output()?;
    let audit = String::from_utf8_lossy(&output.stdout).into_owned();
    let change = "/etcdserverpb.Auth/AuthEnable; users.enabled: false -> true";
    ensure!(audit.contains("certificate \"admin\"") && audit.contains(change), "{output:?}");
    ensure!(audit.contains("user \"app\"") && audit.contains("/app/1"), "{audit}");
    ensure!(!audit.contains(PASSWORD), "{audit}");
    let log = cluster.members()[0].process().log_text()?;
    for reason in ["invalid user ID or password", "has no role"] {
        ensure!(
            log.lines().any(|line| line.contains("access denied") && line.contains(reason)),
            "{reason}: {log}"
        );
    }
    let key = std::fs::read_to_string(&member_files.key)?;
    let secrets = [TOKEN, PASSWORD, key.lines().nth(2).context("a line of the private key")?];
    for member in cluster.members() {
        let mut outputs = vec![
            member.process().log_text()?,
            std::fs::read_to_string(member.data().join("audit.log"))?,
            std::fs::read_to_string(member.data().join("audit_keys.log"))?,
        ];
        for path in ["/pd/api/v1/config", "/pd/api/v2/config", "/metrics"] {
            outputs.push(get(&admin, &format!("{}{path}", member.client_url())).await?);
        }
        for output in outputs {
            ensure!(secrets.iter().all(|secret| !output.contains(secret)), "a secret is in {output}");
        }
        let mode = member.data().metadata()?.permissions().mode() & 0o777;
        ensure!(mode == 0o700, "the data directory has the mode {mode:o}");
    }
    cluster.passed()
}

//! Which forms of certificates are accepted, and what people are told about the others. `forms.sh` makes
//! them.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use testkit::cluster::binaries;
use testkit::external;
use tls::{Protocol, Settings, Tls};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::{PING, REQUEST_MAX, TIMEOUT, eventually, get, prepare, run};

/// Pairs of a CA file and a certificate that a member, a store and a client can use.
const ACCEPTED: [(&str, &str); 13] = [
    ("for-everything", "for-everything"),
    ("p521-ca", "p521"),
    ("ca", "sha512"),
    ("ca", "critical-policy"),
    ("ca", "any-usage"),
    ("ca", "ed25519"),
    ("ca", "rsa-exponent-3"),
    ("ca", "chained"),
    ("chained-ca", "chained"),
    ("ca", "permitted"),
    ("renewed-ca", "names-serial"),
    ("other-id-ca", "usual"),
    ("constrained-ca", "john.doe"),
];

/// A CA file, a certificate that is rejected for servers and for clients, and a part of the reason.
const REJECTED: [(&str, &str, &str); 17] = [
    ("ca", "below-non-signer", "invalid CA certificate"),
    ("unconstrained-ca", "below-unconstrained", "invalid CA certificate"),
    ("ca", "expired", "the certificate has expired; renew it"),
    ("ca", "foreign", "is not signed by a trusted CA"),
    ("ca", "for-everything", "is not signed by a trusted CA"),
    ("ca", "sha1", "reissue it with SHA-256"),
    ("weak-ca", "from-weak-ca", "the key of the certificate's CA is too weak"),
    ("k256-ca", "from-k256-ca", "or of an unsupported kind"),
    ("ca", "code-signing", "reissue it with clientAuth"),
    ("ca", "unknown-critical", "unhandled critical extension"),
    ("code-signing-ca", "from-code-signing-ca", "or of one of its CAs does not allow this use"),
    ("ca", "same-subject-sha512", "reissue it with another common name"),
    ("ca", "below-version-1", "invalid CA certificate"),
    ("ca", "below-non-ca", "invalid CA certificate"),
    ("ca", "below-expired", "the certificate's CA has expired"),
    ("ca", "below-code-signing", "reissue it with clientAuth"),
    ("ca", "excluded", "excluded subtree violation"),
];

/// The directory with the certificates.
struct Forms<'a>(&'a Path);

impl Forms<'_> {
    fn files(&self, ca: &str, name: &str) -> Settings {
        let [ca, cert, key] =
            [format!("{ca}.pem"), format!("{name}.pem"), format!("{name}.key")].map(|file| self.0.join(file));
        Settings { ca, cert, key, ..Settings::default() }
    }

    /// Opens a connection, and returns the client's common name as the server sees it, or the client's error.
    async fn handshake(&self, ca: &str, server: &str, client: &str) -> Result<String> {
        // Unlike `Tls::server`, this does not check the certificate that it serves.
        let (server, client) = (Tls::client(self.files(ca, server))?, Tls::client(self.files(ca, client))?);
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let serve = async {
            let (stream, _) = listener.accept().await.ok()?;
            let mut stream = server.accept(stream, REQUEST_MAX).await?;
            stream.write_u8(1).await.ok()?;
            stream.flush().await.ok()?;
            Some(stream)
        };
        let ask = async { client.connect(&address, Protocol::Grpc).await?.read_u8().await };
        let (served, read) = timeout(REQUEST_MAX, Box::pin(async { tokio::join!(serve, ask) })).await?;
        read?;
        served.and_then(|stream| stream.peer_name()).context("the server knows no name")
    }

    fn flags(&self, ca: &str, name: &str) -> [String; 6] {
        let Settings { ca, cert, key, .. } = self.files(ca, name);
        let [ca, cert, key] = [ca, cert, key].map(|path| path.display().to_string());
        ["--cacert".to_owned(), ca, "--cert".to_owned(), cert, "--key".to_owned(), key]
    }
}

fn ensure_fails_with<T, E: ToString>(result: Result<T, E>, reason: &str) -> Result<()> {
    let said = result.err().with_context(|| format!("accepted, instead of: {reason}"))?.to_string();
    ensure!(said.contains(reason), "{said}, instead of: {reason}");
    Ok(())
}

/// One test makes all checks, because making the certificates takes longer than any of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_that_go_accepts_are_accepted_and_others_are_explained() -> Result<()> {
    if !external::has(&["openssl", "version"], "openssl")? || !external::has(&["curl", "--version"], "curl")?
    {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    run(Command::new("bash").args(["-c", include_str!("forms.sh")]).current_dir(directory.path()))?;
    let forms = Forms(directory.path());
    accepted_forms_work_on_both_sides(&forms).await?;
    rejected_forms_fail_on_both_sides(&forms).await?;
    only_subject_alt_name_names_a_host(&forms).await?;
    an_expired_ca_is_reported(&forms)?;
    a_member_needs_the_host_of_one_client_url(&forms)?;
    tools_reach_a_p521_member_with_a_version_1_certificate(&forms).await
}

async fn accepted_forms_work_on_both_sides(forms: &Forms<'_>) -> Result<()> {
    for (ca, name) in ACCEPTED {
        let tls = Tls::server(forms.files(ca, name)).context(name)?;
        ensure!(tls.warnings().is_empty(), "{name}: {:?}", tls.warnings());
        ensure!(forms.handshake(ca, name, name).await.context(name)? == name, "{name}");
    }
    // Version 1 has no identifier of the CA's key, so only the signature tells CAs with the same name apart.
    for (ca, client) in [("ca", "version-1"), ("two-namesakes", "version-1"), ("two-namesakes", "foreign")] {
        ensure!(forms.handshake(ca, "usual", client).await.context(client)? == client, "{client}");
    }
    ensure!(forms.handshake("ca", "only-server", "only-client").await? == "only-client");
    ensure!(forms.handshake("ca", "same-subject", "same-subject").await? == "ca");
    Ok(())
}

async fn rejected_forms_fail_on_both_sides(forms: &Forms<'_>) -> Result<()> {
    const BY_SERVER: &str = "the other side rejects this program's certificate";
    for (ca, name, reason) in REJECTED {
        ensure_fails_with(Tls::server(forms.files(ca, name)), reason).context(name)?;
        let warnings = Tls::client(forms.files(ca, name))?.warnings();
        ensure!(warnings.iter().any(|warning| warning.contains(reason)), "{name}: {warnings:?}");
        ensure_fails_with(forms.handshake(ca, name, name).await, "the other side is not trusted")
            .context(name)?;
        if ca == "ca" {
            ensure_fails_with(forms.handshake(ca, "usual", name).await, BY_SERVER).context(name)?;
        }
    }
    ensure_fails_with(forms.handshake("ca", "usual", "only-server").await, BY_SERVER)?;
    ensure_fails_with(forms.handshake("ca", "only-client", "usual").await, "also with serverAuth")?;
    ensure_fails_with(Tls::client(forms.files("ca", "rsa-1024")), "the certificate's key is too weak")?;
    let mixed = Settings { key: forms.files("ca", "p521").key, ..forms.files("ca", "usual") };
    ensure_fails_with(Tls::client(mixed), "is not the key of the certificate")
}

async fn only_subject_alt_name_names_a_host(forms: &Forms<'_>) -> Result<()> {
    let named = Tls::server(forms.files("ca", "named"))?;
    for address in ["pd-1:1", "PD-1.:1", "a.peer.example:1", "a_b.peer.example:1", "[::1]:1"] {
        named.check_own_address(address).context(address)?;
    }
    for address in ["named:1", "a.b.peer.example:1", "peer.example:1", "xy.part.example:1", "127.0.0.1:1"] {
        ensure_fails_with(named.check_own_address(address), "lists only pd-1, ").context(address)?;
    }
    let with_common_name = Tls::server(forms.files("ca", "no-host"))?;
    ensure_fails_with(with_common_name.check_own_address("localhost:1"), "lists no host in subjectAltName")?;
    ensure_fails_with(
        forms.handshake("ca", "named", "usual").await,
        "reissue it with 127.0.0.1 in subjectAltName",
    )
}

/// A member starts with it, but Go's clients reject that member.
fn an_expired_ca_is_reported(forms: &Forms<'_>) -> Result<()> {
    ensure!(Tls::server(forms.files("ca", "usual"))?.problem().is_none());
    let problem = Tls::server(forms.files("below-expired-ca", "from-expired-ca"))?.problem();
    ensure!(problem.as_ref().is_some_and(|text| text.contains("CA has expired")), "{problem:?}");
    Ok(())
}

fn a_member_needs_the_host_of_one_client_url(forms: &Forms<'_>) -> Result<()> {
    // Returns the warnings of a member that would start. Its peer URL has the host 127.0.0.1.
    let check = |name: &str, client_urls: &str, more: &[&str]| -> Result<String> {
        let mut member = Command::new(binaries::pd_server()?);
        member.arg("--config-check").args(forms.flags("ca", name));
        member.arg("--data-dir").arg(forms.0.join("data"));
        member.args(["--client-urls", "https://0.0.0.0:2379", "--advertise-client-urls", client_urls]);
        let output = member.args(more).output()?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.success(), "{said}");
        Ok(said)
    };
    let (local, named) = ("https://127.0.0.1:2379", "https://pd-1:2379");
    for (name, url) in [("usual", local), ("critical-policy", local), ("named", named)] {
        let said = check(name, url, &[]).context(name)?;
        ensure!(!said.contains("subjectAltName"), "{name}: {said}");
    }
    ensure_fails_with(check("only-client", local, &[]), "also with serverAuth")?;
    ensure_fails_with(check("no-host", local, &[]), "reissue it with 127.0.0.1 in subjectAltName")?;
    ensure_fails_with(check("usual", named, &[]), "reissue it with pd-1 in subjectAltName")?;

    let said = check("usual", &format!("{named},{local}"), &[])?;
    ensure!(said.contains("reissue it with pd-1 in subjectAltName"), "{said}");
    let said = check("named", named, &["--join", "https://127.0.0.1:12379"])?;
    ensure!(said.contains("a URL other than https://127.0.0.1:2380"), "{said}");
    Ok(())
}

async fn tools_reach_a_p521_member_with_a_version_1_certificate(forms: &Forms<'_>) -> Result<()> {
    let more = "cert-allowed-cn = ['p521', 'p521-client']";
    let mut cluster = prepare(1, 0, &forms.files("p521-ca", "p521"), more)?;
    cluster.start_members()?;
    let tls = Tls::client(forms.files("p521-ca", "p521-client"))?;
    let url = cluster.members()[0].client_url().replace("http://", "https://");
    // A member responds to pings while it starts, and closes those connections once it serves.
    eventually("a leader", TIMEOUT, async || get(&tls, &format!("{url}/pd/api/v1/leader")).await).await?;
    let flags = forms.flags("p521-ca", "p521-client");
    for version in ["1.2", "1.3"] {
        let mut curl = Command::new("curl");
        curl.args(&flags).args(["--silent", "--show-error", "--fail", "--tls-max", version]);
        run(curl.arg(format!("{url}{PING}")))?;
    }
    run(Command::new(binaries::pd_ctl()?).args(&flags).args(["-u", &url, "ping"]).env_remove("PD_ADDR"))?;
    cluster.passed()
}

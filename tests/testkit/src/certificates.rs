//! Certificates for tests and benchmarks, and the configuration of members and stores that use them.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256,
    date_time_ymd,
};
use tls::Settings;

use crate::cluster::{Cluster, Setup};

/// Start and end of a certificate that is valid, in days from now.
pub const VALID: [i64; 2] = [-1, 365];

/// A certificate authority, with the directory for its files.
pub struct Authority {
    directory: PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    pub fn new(directory: &Path, name: &str) -> Result<Authority> {
        let directory = directory.join(name);
        std::fs::create_dir_all(&directory)?;
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)?;
        let authority = Authority { directory, issuer };
        std::fs::write(authority.certificate(), authority.issuer.pem())?;
        Ok(authority)
    }

    /// The file with the certificate of the authority.
    pub fn certificate(&self) -> PathBuf {
        self.directory.join("ca.pem")
    }

    /// Makes a certificate for this common name and for 127.0.0.1. Its files have the name `file`.
    pub fn issue(&self, file: &str, common_name: &str, [from, until]: [i64; 2]) -> Result<Settings> {
        let now_s = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        let at = |days: i64| {
            date_time_ymd(1970, 1, 1) + Duration::from_secs(now_s.saturating_add_signed(days * 86_400))
        };
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()])?;
        params.distinguished_name.push(DnType::CommonName, common_name);
        (params.not_before, params.not_after) = (at(from), at(until));
        let own = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let (cert, key) =
            (self.directory.join(format!("{file}.pem")), self.directory.join(format!("{file}.key")));
        std::fs::write(&cert, params.signed_by(&own, &self.issuer)?.pem())?;
        std::fs::write(&key, own.serialize_pem())?;
        Ok(Settings { ca: self.certificate(), cert, key, ..Settings::default() })
    }
}

/// The section `security` for a member and for a store.
pub fn sections(files: &Settings, more: &str) -> [String; 2] {
    let (ca, cert, key) = (files.ca.display(), files.cert.display(), files.key.display());
    ["cacert-path", "ca-path"].map(|authority| {
        format!("[security]\n{authority} = '{ca}'\ncert-path = '{cert}'\nkey-path = '{key}'\n{more}\n")
    })
}

/// A cluster whose members and stores have these sections, and serve only TLS. Nothing is started yet.
pub fn cluster_with(members: usize, stores: usize, sections: &[String; 2]) -> Result<Cluster> {
    let [pd_toml, store_toml] = sections.clone();
    let mut setup = Setup { pd_toml, ..Setup::of_a_test(members, stores) };
    setup.store_toml.push_str(&store_toml);
    let mut cluster = Cluster::prepare(setup)?;
    (0..members).for_each(|index| cluster.member(index).process_mut().set_scheme("https"));
    (0..stores).for_each(|index| cluster.store(index).process_mut().set_scheme("https"));
    Ok(cluster)
}

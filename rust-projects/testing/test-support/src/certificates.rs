//! Certificates for tests.

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

/// Paths of a certificate, its key and the CA's certificate.
pub struct CertificateFiles {
    name: String,
    /// The certificate, in PEM format.
    pub cert: PathBuf,
    /// The private key.
    pub key: PathBuf,
    /// The certificates of the trusted CAs.
    pub ca: PathBuf,
}

impl Authority {
    /// Creates a CA with a new key.
    pub fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages.push(KeyUsagePurpose::KeyCertSign);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("there is randomness");
        let pem = params.self_signed(&key).expect("the key can sign").pem();
        let issuer = Issuer::new(params, key);
        Self { issuer, pem }
    }

    /// Creates a certificate and its key in `dir`, for a server or client on this machine.
    pub fn issue(&self, dir: &Path, name: &str) -> CertificateFiles {
        self.issue_with(dir, name, &["localhost", "127.0.0.1", "::1"], 4096)
    }

    /// Creates a certificate for these hosts, valid until the year `until`, and its key.
    pub fn issue_with(
        &self,
        dir: &Path,
        name: &str,
        hosts: &[&str],
        until: i32,
    ) -> CertificateFiles {
        let hosts: Vec<_> = hosts.iter().map(|&host| host.to_owned()).collect();
        let mut params = CertificateParams::new(hosts).expect("hosts are names or addresses");
        params.not_after = rcgen::date_time_ymd(until, 1, 1);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("there is randomness");
        let certificate = params.signed_by(&key, &self.issuer);
        let files = CertificateFiles::named(dir, name);
        let certificate = certificate.expect("the CA can sign").pem();
        fs::write(&files.cert, certificate).expect("the directory can be written");
        crate::private_file(&files.key, &key.serialize_pem());
        files.trust(&[self]);
        files
    }
}

impl CertificateFiles {
    /// Returns the paths `NAME.crt`, `NAME.key` and `NAME.ca` in `dir`.
    pub fn named(dir: &Path, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            cert: dir.join(format!("{name}.crt")),
            key: dir.join(format!("{name}.key")),
            ca: dir.join(format!("{name}.ca")),
        }
    }

    /// Replaces the CA file, so that exactly these CAs are trusted.
    pub fn trust(&self, authorities: &[&Authority]) {
        let all: String = authorities.iter().map(|ca| ca.pem.as_str()).collect();
        fs::write(&self.ca, all).expect("the directory can be written");
    }

    /// Returns the options for a node or an operator that runs in the directory of these files.
    pub fn options(&self) -> String {
        let name = &self.name;
        format!("--tls-cert={name}.crt --tls-key={name}.key --tls-ca={name}.ca")
    }
}

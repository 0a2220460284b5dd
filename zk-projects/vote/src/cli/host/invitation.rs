//! Personal invitations, with their links and QR codes.

use qrcodegen::{QrCode, QrCodeEcc};
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

/// The right to register one voter under a name.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Invitation {
    pub(super) name: String,
    secret: String,
}

/// An invitation as the organiser's page shows it.
#[derive(Serialize)]
pub(super) struct Card {
    name: String,
    link: String,
    /// The rows of the link's QR code, with `1` for a dark square.
    code: Vec<String>,
}

impl Invitation {
    pub(super) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            secret: super::random_text(),
        }
    }

    /// Compares the secret in constant time.
    pub(super) fn matches(&self, given: &str) -> bool {
        self.secret.as_bytes().ct_eq(given.as_bytes()).into()
    }

    /// Returns the card for the site at `url`.
    pub(super) fn card(&self, url: &str) -> Card {
        // Browsers do not send a fragment, so the log of a proxy never contains the secret.
        let link = format!("{url}/#invitation={}", self.secret);

        Card {
            name: self.name.clone(),
            code: qr_rows(&link),
            link,
        }
    }
}

fn qr_rows(link: &str) -> Vec<String> {
    let code = QrCode::encode_text(link, QrCodeEcc::Medium)
        .expect("a host name is far shorter than the 2,331 bytes that fit");

    let square = |x, y| if code.get_module(x, y) { '1' } else { '0' };
    let row = |y| (0..code.size()).map(|x| square(x, y)).collect();
    (0..code.size()).map(row).collect()
}

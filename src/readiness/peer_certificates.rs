//! The certificates that other vantages present.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use rustls::pki_types::CertificateDer;

use crate::sync::lock;
use kernel::model::VantageId;

/// The certificate that each other vantage last presented. Its file is on that vantage's host, so the presented copy is
/// all that this daemon can see, and after it expires nothing is seen at all. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct PeerCertificates(Arc<Mutex<BTreeMap<VantageId, CertificateDer<'static>>>>);

impl PeerCertificates {
    /// Records the certificate (DER) that a vantage presented.
    pub fn record(&self, vantage: &VantageId, certificate: Vec<u8>) {
        self.update(|certificates| {
            // This runs several times a second, nearly always with the same certificate.
            if certificates.get(vantage).is_none_or(|stored| **stored != *certificate) {
                certificates.insert(vantage.clone(), certificate.into());
            }
        });
    }

    /// Removes the vantages that are no longer polled.
    pub fn retain(&self, is_polled: impl Fn(&VantageId) -> bool) {
        self.update(|certificates| certificates.retain(|vantage, _| is_polled(vantage)));
    }

    /// Returns the certificate of each vantage.
    pub(super) fn snapshot(&self) -> BTreeMap<VantageId, CertificateDer<'static>> {
        lock(&self.0).clone()
    }

    fn update(&self, apply: impl FnOnce(&mut BTreeMap<VantageId, CertificateDer<'static>>)) {
        apply(&mut lock(&self.0));
    }
}

//! The form of [`Notifier`] that receivers implement, whose errors are typed.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt;

use super::error::DeliveryError;
use crate::sdk::traits::{DEFAULT_DELIVERY_TIMEOUT, Notifier, SendError, Threads};
use model::Notice;

/// A [`Notifier`] that fails with a [`DeliveryError`]. See [`Notifier`] for the contract of each method.
pub(crate) trait TryNotifier: Send + Sync {
    const DELIVERY_TIMEOUT: Duration = DEFAULT_DELIVERY_TIMEOUT;

    fn try_deliver(&self, notice: &Notice) -> impl Future<Output = Result<(), DeliveryError>> + Send;

    fn try_send(&self, notices: &[Notice]) -> impl Future<Output = Result<(), DeliveryError>> + Send {
        async move {
            for notice in notices {
                self.try_deliver(notice).await?;
            }
            Ok(())
        }
    }

    fn follows_incidents(&self) -> bool {
        false
    }

    fn keep_threads(&self, _threads: Arc<dyn Threads>) {}

    fn warm(&self) -> impl Future<Output = ()> + Send {
        ready(())
    }
}

impl<N: TryNotifier> Notifier for N {
    fn deliver(&self, notice: &Notice) -> impl Future<Output = Result<(), String>> + Send {
        self.try_deliver(notice).map_err(|error| error.to_string())
    }

    fn send(&self, notices: &[Notice]) -> impl Future<Output = Result<(), SendError>> + Send {
        self.try_send(notices).err_into()
    }

    fn delivery_timeout(&self) -> Duration {
        N::DELIVERY_TIMEOUT
    }

    fn follows_incidents(&self) -> bool {
        TryNotifier::follows_incidents(self)
    }

    fn keep_threads(&self, threads: Arc<dyn Threads>) {
        TryNotifier::keep_threads(self, threads);
    }

    fn warm(&self) -> impl Future<Output = ()> + Send {
        TryNotifier::warm(self)
    }
}

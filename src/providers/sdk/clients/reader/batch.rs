//! One call of a shared reader, as its provider sees it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use futures::future::BoxFuture;

use crate::sdk::clients::budget::Budget;
use crate::sdk::clients::demand::Priority;
use crate::sdk::failure::Failure;

/// Maximum number of pages that are read of one list.
const MAX_PAGES: usize = 50;

/// The answers by key. Those that are left out are asked for again, and others are ignored.
pub(crate) type Answers<V> = HashMap<String, Result<V, Failure>>;

pub(super) type Fetch<V> = Arc<dyn Fn(Batch) -> BoxFuture<'static, Result<Answers<V>, Failure>> + Send + Sync>;

/// The keys that are wanted. The rate limit has allowed the first call for them.
pub(crate) struct Batch {
    /// Never empty. Those that have waited longest come first.
    pub(crate) keys: Vec<String>,
    /// The number of keys that have waited as long as the first.
    pub(super) leading: usize,
    pub(crate) deadline: Instant,
    pub(super) budget: Arc<Budget>,
    pub(super) priority: Priority,
}

impl Batch {
    /// Returns the key, if there is no other.
    pub(crate) fn only(&self) -> Option<&str> {
        match self.keys.as_slice() {
            [key] => Some(key),
            _ => None,
        }
    }

    /// Returns as many keys as one call takes.
    pub(crate) fn first(&self, limit: usize) -> &[String] {
        &self.keys[..limit.min(self.keys.len())]
    }

    /// Returns the keys of which at least one must be answered, so that none waits for ever.
    pub(crate) fn leading(&self) -> &[String] {
        self.first(self.leading)
    }

    /// Like [`all_pages`], and waits for the rate limit before each further page.
    pub(crate) async fn all_pages<T, F>(&self, fetch: impl Fn(Option<String>) -> F) -> Result<Vec<T>, Failure>
    where
        F: Future<Output = Result<Page<T>, Failure>>,
    {
        let paced = move |marker: Option<String>| {
            let (is_first, page) = (marker.is_none(), fetch(marker));
            async move {
                if !is_first {
                    self.budget.wait_as(self.priority, self.deadline).await?;
                }
                page.await
            }
        };
        all_pages(paced).await
    }
}

/// The entries of one page of a list, and the marker of the next page.
type Page<T> = (Option<Vec<T>>, Option<String>);

/// Reads all pages of a list. `fetch` takes the marker of a page.
pub(crate) async fn all_pages<T, F>(fetch: impl Fn(Option<String>) -> F) -> Result<Vec<T>, Failure>
where
    F: Future<Output = Result<Page<T>, Failure>>,
{
    let (mut entries, mut marker) = (Vec::new(), None);
    for _ in 0..MAX_PAGES {
        let (page, next) = fetch(marker).await?;
        entries.extend(page.unwrap_or_default());
        marker = next.filter(|marker| !marker.is_empty());
        if marker.is_none() {
            return Ok(entries);
        }
    }
    Err(Failure::refused(format!("a list has more than {MAX_PAGES} pages")))
}

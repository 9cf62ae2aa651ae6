//! How long a read of AWS may fail to show a change that AWS has accepted. AWS gives no bound, and advises to repeat a
//! read for up to five minutes. <https://docs.aws.amazon.com/ec2/latest/devguide/eventual-consistency.html>

use std::time::Duration;

/// For a change that the call itself records, or that does no harm if it is sent again.
pub(crate) const STALE_READ: Duration = Duration::from_secs(30);
/// For work that AWS begins in the background, and that may interrupt clients if it is sent again.
pub(crate) const LATE_START: Duration = Duration::from_mins(5);

//! Records what the probes show now and may not show later. The situation is built from that.

use crate::decide::context::DecideContext;
use crate::decide::placement::observe::control::{forget_removed, track_control};
use crate::decide::placement::observe::fences::forget_lifted_fence;
use crate::decide::placement::observe::identity::{
    report_replaced_database, track_fuller_copy, track_identities, track_servers_with_epoch,
};
use crate::decide::placement::observe::promoted_logs::track_promoted_logs;
use crate::decide::placement::observe::standby::track_standby;
use crate::decide::placement::observe::worsening::track_working_parts;
use crate::decide::placement::observe::writers::track_test_copy;
use crate::decide::regions::stored::Direction;
use crate::decide::replication::evidence::record_first_failure;
use crate::decide::sizes::differences::track_stray_clients;
use crate::model::Now;

/// `directions` are the service's active directions.
pub(crate) fn track_evidence(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    forget_removed(cx, now, directions);
    forget_lifted_fence(cx, now, directions);
    for &direction in directions {
        track_control(cx, now, direction);
        track_fuller_copy(cx, now, direction);
        report_replaced_database(cx, now, direction);
        track_standby(cx, now, direction);
        track_test_copy(cx, now, direction);
        track_stray_clients(cx, now, direction);
    }
    record_first_failure(cx, now, directions);
    track_promoted_logs(cx, now, directions);
    track_identities(cx, now, directions);
    track_servers_with_epoch(cx, now, directions);
    track_working_parts(cx, now, directions);
}

//! Tests of the sections that detect an outage.

use super::*;

mod cloud_probes;
mod correlation;
mod damping;
mod probes;
mod windows;

//! The released views of a step's adjustment, from when it could only change a size. They have the same JSON.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::execution::sizing::{Adjustment, AdjustmentKind};
use crate::execution::terms::Terms;
use crate::ids::RegionName;

#[cfg_attr(clippy, deprecated = "use `Adjustment`")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[doc(hidden)]
pub struct Sizing {
    pub change: SizeChange,
    #[schemars(with = "String")]
    pub region: RegionName,
}

#[cfg_attr(clippy, deprecated = "use `AdjustmentKind`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum SizeChange {
    Grow,
    Start,
    Stop,
    Shrink,
    Release,
}

fn kind_of(change: SizeChange) -> AdjustmentKind {
    match change {
        SizeChange::Grow => AdjustmentKind::Grow,
        SizeChange::Start => AdjustmentKind::Start,
        SizeChange::Stop => AdjustmentKind::Stop,
        SizeChange::Shrink => AdjustmentKind::Shrink,
        SizeChange::Release => AdjustmentKind::Release,
    }
}

impl fmt::Display for SizeChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&kind_of(*self), f)
    }
}

impl Terms {
    #[cfg_attr(clippy, deprecated = "use `adjustment`")]
    #[doc(hidden)]
    pub fn sizing(&self) -> Option<Sizing> {
        serde_json::from_value(serde_json::json!(self.adjustment()?)).ok()
    }

    #[cfg_attr(clippy, deprecated = "use `set_adjustment`")]
    #[doc(hidden)]
    pub fn set_sizing(&mut self, sizing: &Sizing) {
        self.set_adjustment(&Adjustment { change: kind_of(sizing.change), region: sizing.region.clone() });
    }
}

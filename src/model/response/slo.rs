//! Service-level objectives: the share of a window in which a service must be available.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::ServiceName;
use crate::response::roles::Placement;
use crate::time::HumanDuration;

/// The share of a window in which a service has to be available: `99.95%`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(with = "String")]
pub struct SloTarget(u32);

/// 100 %, in parts per million.
const PPM_SCALE: u32 = 1_000_000;

impl SloTarget {
    /// Returns the target as a ratio between 0 and 1.
    pub fn ratio(self) -> f64 {
        f64::from(self.0) / f64::from(PPM_SCALE)
    }
}

/// The error returned when parsing an invalid service-level objective.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{text}` is not a service-level objective: write a percentage above 0% and below 100%, with four decimals at most, for example `99.95%`"
)]
pub struct SloError {
    text: String,
}

impl FromStr for SloTarget {
    type Err = SloError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || SloError { text: text.to_owned() };
        let number = text.trim().strip_suffix('%').ok_or_else(error)?.trim();
        let (integer, decimals) = number.split_once('.').unwrap_or((number, "0"));
        let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        if !digits(integer) || !digits(decimals) || integer.len() > 3 || decimals.len() > 4 {
            return Err(error());
        }
        let parts: u32 = format!("{integer}{decimals:0<4}").parse().map_err(|_| error())?;
        // 100 % would leave no error budget, so any downtime would violate it.
        if 0 < parts && parts < PPM_SCALE { Ok(Self(parts)) } else { Err(error()) }
    }
}

impl TryFrom<String> for SloTarget {
    type Error = SloError;
    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<SloTarget> for String {
    fn from(target: SloTarget) -> Self {
        target.to_string()
    }
}

impl fmt::Display for SloTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let decimals = format!("{:04}", self.0 % 10_000);
        let decimals = decimals.trim_end_matches('0');
        let point = if decimals.is_empty() { "" } else { "." };
        f.pad(&format!("{}{point}{decimals}%", self.0 / 10_000))
    }
}

/// A service's availability objective.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slo {
    /// The required share of the window.
    pub target: SloTarget,
    /// The length of the rolling window.
    pub window: HumanDuration,
}

/// The settings of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSettings {
    /// The service's name, as used by scenarios.
    pub name: ServiceName,
    /// The service's availability objective.
    pub slo: Option<Slo>,
    /// The services that it depends on, which recover first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<ServiceName>,
    /// The regions that it can run in, if its active region is stored state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub placement: Option<Box<Placement>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_percentages_between_0_and_100() {
        for (text, parts, formatted) in
            [("99.95%", 999_500, "99.95%"), ("99 %", 990_000, "99%"), ("0.0001%", 1, "0.0001%")]
        {
            let target: SloTarget = text.parse().expect("an objective");
            assert_eq!((target.0, target.to_string().as_str()), (parts, formatted), "{text}");
        }
        for invalid in ["100%", "0%", "99.95", "0.9995", "-1%", "99.99999%", "1000%", "%", ".5%", "99.%", "nan%"] {
            assert!(invalid.parse::<SloTarget>().is_err(), "{invalid}");
        }
    }
}

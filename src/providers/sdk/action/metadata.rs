//! Declares the answers of [`crate::Parameters`] that are the same for all parameters of an action.

/// Implements each named method with a constant: `metadata!(effect = EffectKind::Fence, works = true);`.
macro_rules! metadata {
    ($($method:ident = $value:expr),+ $(,)?) => {
        $(
            fn $method(&self) -> metadata!(@result $method) {
                $value
            }
        )+
    };
    (@result effect) => { model::EffectKind };
    (@result estimate) => { model::HumanDuration };
    (@result repeat) => { model::Repeat };
    (@result outputs) => { &'static [$crate::Output] };
    (@result messages) => { &'static [&'static str] };
    (@result $flag:ident) => { bool };
}

pub(crate) use metadata;

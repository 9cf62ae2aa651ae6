//! The actions of one service, as a step of a plan names them: `actions!` declares them, in the service's folder.

use crate::services::{Needs, Output, Parameters};

/// A kind of action.
#[derive(Debug)]
pub struct Kind {
    /// `family.verb`, as in the file.
    pub name: &'static str,
    /// What it does, in one line.
    pub about: &'static str,
    /// What it can hand on; with some parameters it does not.
    pub outputs: &'static [Output],
    /// What it needs, for people; `None` where that depends on what it is told to do.
    pub needs: fn() -> Option<String>,
    /// Does it call AWS? Then its step can have a role.
    pub calls_aws: fn() -> bool,
    /// Does it work on something in the region that it calls?
    pub regional: bool,
}

/// The actions of one service.
pub trait Family {
    /// The service, in one line.
    const ABOUT: &'static str;
    /// What it can do.
    const KINDS: &'static [Kind];

    /// `family.verb`, as in the file.
    fn kind(&self) -> &'static str;

    /// What its parameters tell.
    fn parameters(&self) -> &dyn Parameters;

    /// The same, to fill in what follows from the rest of the file.
    fn parameters_mut(&mut self) -> &mut dyn Parameters;

    /// What it needs in order to work.
    fn needs(&self) -> Needs;
}

/// Declares the actions of a service, each with the type of its parameters.
macro_rules! actions {
    (
        $(#[doc = $about:literal])+
        $family:ident {
            $( $(#[doc = $does:literal])+ $verb:ident($parameters:ty) = $kind:literal, )+
        }
    ) => {
        $(#[doc = $about])+
        #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        #[serde(rename_all = "snake_case")]
        pub enum $family {
            $( $(#[doc = $does])+ $verb($parameters), )+
        }

        impl $crate::services::action::family::Family for $family {
            const ABOUT: &'static str = concat!($($about),+).trim_ascii();
            const KINDS: &'static [$crate::services::action::family::Kind] = {
                #[allow(unused_imports)]
                use $crate::services::HandsOnNothing as _;
                &[$( $crate::services::action::family::Kind {
                    name: $kind,
                    about: concat!($($does),+).trim_ascii(),
                    outputs: <$parameters>::OUTPUTS,
                    needs: $crate::services::action::needs::in_words::<$parameters>,
                    calls_aws: $crate::services::action::needs::calls_aws::<$parameters>,
                    regional: <$parameters as $crate::services::action::needs::Needing>::REGIONAL,
                }, )+]
            };

            fn kind(&self) -> &'static str {
                match self {
                    $( Self::$verb(_) => $kind, )+
                }
            }

            fn parameters(&self) -> &dyn $crate::services::Parameters {
                match self {
                    $( Self::$verb(parameters) => parameters, )+
                }
            }

            fn parameters_mut(&mut self) -> &mut dyn $crate::services::Parameters {
                match self {
                    $( Self::$verb(parameters) => parameters, )+
                }
            }

            fn needs(&self) -> $crate::services::Needs {
                let region = self.parameters().region();
                match self {
                    $( Self::$verb(parameters) => $crate::services::Needs::of(parameters, region.as_deref()), )+
                }
            }
        }
    };
}
pub(crate) use actions;

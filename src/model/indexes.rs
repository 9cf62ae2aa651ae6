//! Positions in the settings and in a plan. They are distinct types, so that one cannot be passed for another.

use std::ops::{Index, IndexMut};

use serde::{Deserialize, Serialize};

macro_rules! index_type {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        #[doc(hidden)]
        pub struct $name(pub usize);

        impl $name {
            /// Iterates over `items` with their indexes.
            #[doc(hidden)]
            pub fn enumerate<T>(items: &[T]) -> impl Iterator<Item = (Self, &T)> {
                (0..).map(Self).zip(items)
            }
        }

        impl<T> Index<$name> for Vec<T> {
            type Output = T;

            fn index(&self, index: $name) -> &T {
                &self[index.0]
            }
        }

        impl<T> IndexMut<$name> for Vec<T> {
            fn index_mut(&mut self, index: $name) -> &mut T {
                &mut self[index.0]
            }
        }
    };
}

index_type! {
    /// The position of a scenario in the settings, which list the most severe first. A reload invalidates it.
    ScenarioIndex
}

index_type! {
    /// The position of a step in its plan.
    StepIndex
}

//! Converts between a released enum, which never changes, and the working one that has taken its place.

/// Implements `From` for the released view of a working enum and, with `from_view`, for the way back.
///
/// `same` lists the variants that both have, and each of their fields is converted with `into`. The others get a match
/// arm, so a new working variant does not compile until it has a view.
#[doc(hidden)]
#[macro_export]
macro_rules! released_view {
    ($view:ident of $working:ident; same $same:tt to_view $to_view:tt $(from_view $from_view:tt)?) => {
        $crate::released_view!(@from $working to $view $same $to_view);
        $crate::released_view!(@from $view to $working $same $($from_view)?);
    };
    (@from $source:ident to $target:ident $same:tt) => {};
    (
        @from $source:ident to $target:ident
        { $( $variant:ident $({ $($field:ident),* $(,)? })? $(($value:ident))?, )* }
        { $($arms:tt)* }
    ) => {
        impl From<$source> for $target {
            fn from(source: $source) -> Self {
                match source {
                    $(
                        $source::$variant $({ $($field),* })? $(($value))? =>
                            $target::$variant $({ $($field: $field.into()),* })? $(($value.into()))?,
                    )*
                    $($arms)*
                }
            }
        }
    };
}

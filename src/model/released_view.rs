//! Converts between a released type, which never changes, and the working one that has taken its place.

/// Implements `From` for the released view of a working type. Each listed field is converted with `into`.
///
/// For a struct, `fields` lists those of the view. For an enum, `same` lists the variants that both have. The others get
/// a match arm in `to_view`, so a new working variant does not compile until it has a view. `from_view` adds the way back.
#[doc(hidden)]
#[macro_export]
macro_rules! released_view {
    ($view:ident of $working:ident; fields { $($field:ident),* $(,)? }) => {
        impl From<$working> for $view {
            fn from(working: $working) -> Self {
                Self { $($field: working.$field.into()),* }
            }
        }
    };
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

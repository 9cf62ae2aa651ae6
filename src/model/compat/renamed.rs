//! The table in which our crates list the former names of their methods.

/// Declares deprecated methods. The braces of each hold the present name, to which it passes its arguments.
#[doc(hidden)]
#[macro_export]
macro_rules! renamed_methods {
    ($(impl $owner:ty { $(pub $($word:ident)+ ($($parameters:tt)*) $(-> $result:ty)? { $present:ident })+ })+) => {$(
        #[doc(hidden)]
        impl $owner {$(
            #[deprecated = concat!("use `", stringify!($present), "`")]
            pub $($word)+ ($($parameters)*) $(-> $result)? {
                $crate::renamed_methods!(@finish [$($word)+] $crate::renamed_methods!(@call $present $($parameters)*))
            }
        )+}
    )+};
    (@finish [async $($word:ident)+] $call:expr) => { $call.await };
    (@finish [$($word:ident)+] $call:expr) => { $call };
    (@call $name:ident $($argument:ident: $type:ty),*) => { Self::$name($($argument),*) };
    (@call $name:ident &mut $this:ident $(, $argument:ident: $type:ty)*) => { $this.$name($($argument),*) };
    (@call $name:ident $(&)? $this:ident $(, $argument:ident: $type:ty)*) => { $this.$name($($argument),*) };
}

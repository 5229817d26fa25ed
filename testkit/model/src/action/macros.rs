//! The macros that declare actions and their arguments.

/// Expands the table to the `Action` enum and to everything that has one arm per action.
macro_rules! actions {
    ($($group:literal {$(
        $(#[doc = $doc:tt])*
        $variant:ident $(($arguments:ident))? = $name:tt $(where $validate:path)?
        $(, $option:ident($($value:expr),*))*;
    )*})*) => {
        /// Something that can be done to a cluster: a fault, a client operation or a wait.
        #[derive(Clone, PartialEq, Debug, serde::Serialize, serde::Deserialize, utoipa::ToSchema)]
        #[non_exhaustive]
        pub enum Action {$($(
            $(#[doc = $doc])*
            #[serde(rename = $name)]
            $variant $(($arguments))?,
        )*)*}

        impl Action {
            /// The names of all actions.
            pub const NAMES: &[&str] = &[$($($name,)*)*];

            /// The name under which this action is serialized.
            pub fn name(&self) -> &'static str {
                match self {
                    $($(Self::$variant { .. } => $name,)*)*
                }
            }

            /// Calls the row's `where` function.
            pub(super) fn validate_row(&self) -> crate::error::Result<()> {
                match self {
                    $($($(Self::$variant(arguments) => $validate(arguments),)?)*)*
                    _ => Ok(()),
                }
            }
        }

        pub(super) fn rows(row: impl Fn(&'static str, &'static str) -> ActionSpec) -> Vec<ActionSpec> {
            vec![$($(row($group, $name)$(.$option($($value),*))*,)*)*]
        }
    };
}

/// Declares structs of arguments. They reject unknown fields, because a typo would otherwise inject
/// a different fault, and they serialize only the `Option`s that are set.
macro_rules! arguments {
    ($($(#[$($meta:tt)*])* pub struct $name:ident { $($fields:tt)* })*) => {
        $(arguments!(@[$(#[$($meta)*])*] $name [] $($fields)*);)*
    };
    (@$head:tt $name:ident [$($done:tt)*]
        $(#[$($meta:tt)*])* pub $field:ident: Option<$type:ty>, $($rest:tt)*) => {
        arguments!(@$head $name [
            $($done)* $(#[$($meta)*])*
            #[serde(skip_serializing_if = "Option::is_none")]
            pub $field: Option<$type>,
        ] $($rest)*);
    };
    (@$head:tt $name:ident [$($done:tt)*]
        $(#[$($meta:tt)*])* pub $field:ident: $type:ty, $($rest:tt)*) => {
        arguments!(@$head $name [$($done)* $(#[$($meta)*])* pub $field: $type,] $($rest)*);
    };
    (@[$($head:tt)*] $name:ident [$($done:tt)*]) => {
        #[derive(Clone, PartialEq, Debug, serde::Serialize, serde::Deserialize, utoipa::ToSchema)]
        #[serde(deny_unknown_fields)]
        #[non_exhaustive]
        $($head)*
        pub struct $name { $($done)* }
    };
}

pub(crate) use {actions, arguments};

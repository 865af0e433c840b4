//! The properties of a configuration item in addition to its type.

use serde_json::Value;

use super::kind::{ItemKind, ItemType, to_kept};
use super::range::Range;
use super::setting::SettingError;

/// A configuration item. [`sections!`] creates it from the field that defines the item.
#[derive(Clone, Debug)]
pub struct Item {
    /// Name in JSON, with dots between objects.
    pub name: String,
    /// Name in the file, with dots between tables.
    pub path: String,
    pub kind: ItemKind,
    /// The default value. Null if it depends on the member.
    pub default: Value,
    pub effect: ItemEffect,
    pub meaning: &'static str,
    /// True if the group shares the item.
    pub is_replicated: bool,
    /// True if the item can have a temporary value.
    pub temporary: bool,
    /// Allowed values, in the format of [`Range`].
    pub range: &'static str,
    /// Allowed values as text, if type and range do not describe them.
    pub possible: &'static str,
    /// How to change the item, if the routes for all items cannot.
    pub changed_by: Option<&'static str>,
    /// Longest replicated value, in bytes of JSON. All replicated items are one record, which is written as a whole
    /// with each change. This limit ensures that one item cannot make the record too large to change another one.
    pub bytes_max: usize,
    /// Checks a value of the right type, and converts it to its stored form.
    pub form: fn(&Value) -> Result<Value, String>,
    /// The items of a section. Empty for other items.
    pub parts: Vec<Item>,
}

/// When a change of an item takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemEffect {
    AtOnce,
    AtStart,
    /// The item has no effect yet.
    NotYet,
    /// The item requests a protection that does not exist yet, so a member with this item does not start.
    Refused,
    /// A section. Its items have their own effects.
    Section,
    /// The item configures something that this program does not need.
    Unneeded,
    /// The item is only shown and cannot be set.
    OnlyShown,
    /// An old name in the file, which sets another item.
    Renamed,
    /// An old name in the file, without effect.
    Gone,
}

/// Defines structs whose fields are configuration items. After the type of a field come the default, the
/// [`ItemEffect`] and the meaning of its item. Further fields of [`Item`] can follow.
macro_rules! sections {
    ($($(#[$attribute:meta])* $name:ident {$(
        $field:ident: $type:ty = $default:expr, $effect:ident, $meaning:literal $(, $option:ident: $value:expr)*;
    )*})*) => {$(
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
        #[serde(default, rename_all = "kebab-case")]
        pub struct $name {
            $(#[doc = $meaning] pub $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $default,)* }
            }
        }

        impl $crate::config::kind::ItemType for $name {
            fn parts() -> Vec<Item> {
                let default = Self::default();
                vec![$(Item {
                    $($option: $value,)*
                    ..Item::new(stringify!($field), &default.$field, ItemEffect::$effect, $meaning)
                }),*]
            }
        }
    )*};
}
pub(super) use sections;

impl Item {
    pub fn new<T: ItemType>(field: &str, default: &T, effect: ItemEffect, meaning: &'static str) -> Self {
        let name = field.trim_start_matches("r#").replace('_', "-");
        Self {
            path: name.clone(),
            name,
            kind: T::KIND,
            default: to_kept(default),
            effect,
            meaning,
            is_replicated: false,
            temporary: false,
            range: "",
            possible: "",
            changed_by: None,
            bytes_max: if T::KIND == ItemKind::Any { 16 << 10 } else { 1 << 10 },
            form: |value| Ok(value.clone()),
            parts: T::parts(),
        }
    }

    /// The last part of the name in JSON.
    pub fn short(&self) -> &str {
        self.name.rsplit('.').next().unwrap_or(&self.name)
    }

    /// The first part of the name.
    pub fn section(&self) -> &str {
        self.name.split('.').next().unwrap_or(&self.name)
    }

    pub fn is_changed_online(&self) -> bool {
        self.is_replicated || self.effect == ItemEffect::AtOnce
    }

    /// Allowed values as text.
    pub fn possible(&self) -> String {
        match self.kind {
            _ if !self.possible.is_empty() => self.possible.to_owned(),
            _ if !self.range.is_empty() => Range(self.range).to_string(),
            ItemKind::Flag | ItemKind::Bool => "true or false".to_owned(),
            ItemKind::Whole => "at least 0".to_owned(),
            ItemKind::Int => "any whole number".to_owned(),
            ItemKind::Number => "any number".to_owned(),
            ItemKind::Duration => "at least 0s".to_owned(),
            ItemKind::Size => "at least 0B".to_owned(),
            ItemKind::Text | ItemKind::List | ItemKind::Array | ItemKind::Any => {
                format!("at most {} bytes", self.bytes_max)
            }
        }
    }

    /// Checks a JSON value and converts it to its stored form.
    pub fn accept(&self, value: &Value) -> Result<Value, SettingError> {
        let value = self.kind.accept(value).map_err(|reason| match reason {
            Some(reason) => SettingError::Refused(format!("{}: {reason}", self.short())),
            None => SettingError::kind(self, value),
        })?;
        Ok(self.check(&value)?)
    }

    /// The same for a value of the file.
    pub fn accept_toml(&self, value: &toml::Value) -> Result<Value, String> {
        let value = self.kind.accept_toml(value)?;
        // An empty text means the default.
        if value.as_str() == Some("") { Ok(value) } else { self.check(&value) }
    }

    fn check(&self, value: &Value) -> Result<Value, String> {
        let name = self.short();
        let value = (self.form)(value).map_err(|reason| match self.kind {
            // Tools know the form of this text.
            ItemKind::Text => reason,
            _ => format!("{name}: {reason}"),
        })?;
        let range = Range(self.range);
        let value = range.form(value);
        range.check(&value).map_err(|should| format!("{name} should {should}"))?;
        let found = value.to_string().len();
        if self.is_replicated && found > self.bytes_max {
            return Err(format!("{name}: at most {} bytes are kept, not {found}", self.bytes_max));
        }
        Ok(value)
    }
}

impl ItemEffect {
    /// The name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::AtOnce => "at once",
            Self::AtStart => "at start",
            Self::NotYet
            | Self::Refused
            | Self::Section
            | Self::Unneeded
            | Self::OnlyShown
            | Self::Renamed
            | Self::Gone => "none yet",
        }
    }
}

//! The definition of a setting: its name, type, default, allowed values and effect.

use serde_json::Value;

use super::error::SettingError;
use super::kind::{SettingKind, SettingType, to_kept};
use super::range::Range;

/// A configuration setting. [`sections!`] creates it from the field that defines the setting.
#[derive(Clone, Debug)]
pub struct Setting {
    /// Name in JSON, with dots between objects.
    pub name: String,
    /// Name in the file, with dots between tables.
    pub path: String,
    pub kind: SettingKind,
    /// The default value. Null if it depends on the member.
    pub default: Value,
    pub effect: SettingEffect,
    pub meaning: &'static str,
    /// True if the group shares the setting.
    pub is_replicated: bool,
    /// True if the setting can have a temporary value.
    pub temporary: bool,
    /// Allowed values, in the format of [`Range`].
    pub range: &'static str,
    /// Allowed values as text, if type and range do not describe them.
    pub possible: &'static str,
    /// How to change the setting, if the routes for all settings cannot.
    pub changed_by: Option<&'static str>,
    /// Longest replicated value, in bytes of JSON. All replicated settings are one record, which is written
    /// as a whole with each change. This limit ensures that one setting cannot make the record too large to
    /// change another one.
    pub bytes_max: usize,
    /// Checks a value of the right type, and converts it to its stored form.
    pub form: fn(&Value) -> Result<Value, String>,
    /// The settings of a section. Empty for other settings.
    pub parts: Vec<Setting>,
}

/// When a change of a setting takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingEffect {
    AtOnce,
    AtStart,
    /// The setting has no effect yet.
    NotYet,
    /// A section. Its settings have their own effects.
    Section,
    /// The setting configures something that this program does not need.
    Unneeded,
    /// The setting is only shown and cannot be set.
    OnlyShown,
    /// An old name in the file, which sets another setting.
    Renamed,
    /// An old name in the file, without effect.
    Gone,
}

/// Defines structs whose fields are configuration settings. After the type of a field come the default, the
/// [`SettingEffect`] and the meaning of its setting. Further fields of [`Setting`] can follow.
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

        impl $crate::config::kind::SettingType for $name {
            fn parts() -> Vec<Setting> {
                let default = Self::default();
                vec![$(Setting {
                    $($option: $value,)*
                    ..Setting::new(stringify!($field), &default.$field, SettingEffect::$effect, $meaning)
                }),*]
            }
        }
    )*};
}
pub(super) use sections;

impl Setting {
    pub fn new<T: SettingType>(
        field: &str,
        default: &T,
        effect: SettingEffect,
        meaning: &'static str,
    ) -> Self {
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
            bytes_max: if T::KIND == SettingKind::Any { 16 << 10 } else { 1 << 10 },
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
        self.is_replicated || self.effect == SettingEffect::AtOnce
    }

    /// Allowed values as text.
    pub fn possible(&self) -> String {
        match self.kind {
            _ if !self.possible.is_empty() => self.possible.to_owned(),
            _ if !self.range.is_empty() => Range(self.range).to_string(),
            SettingKind::Flag | SettingKind::Bool => "true or false".to_owned(),
            SettingKind::Whole => "at least 0".to_owned(),
            SettingKind::Int => "any whole number".to_owned(),
            SettingKind::Number => "any number".to_owned(),
            SettingKind::Duration => "at least 0s".to_owned(),
            SettingKind::Size => "at least 0B".to_owned(),
            SettingKind::Text | SettingKind::List | SettingKind::Array | SettingKind::Any => {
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
            SettingKind::Text => reason,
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

impl SettingEffect {
    /// The name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::AtOnce => "at once",
            Self::AtStart => "at start",
            Self::NotYet | Self::Section | Self::Unneeded | Self::OnlyShown | Self::Renamed | Self::Gone => {
                "none yet"
            }
        }
    }
}

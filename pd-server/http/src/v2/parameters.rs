//! Query parameters of v2 routes. An error names the wrong parameter.

use bytes::Bytes;
use pd_cluster::Cluster;

use super::error_response::ErrorResponse;

/// A query as its names and values.
#[derive(Debug)]
pub struct Parameters(Vec<(String, String)>);

impl Parameters {
    /// Accepts only the names in `known`, each once.
    pub fn parse(query: Option<&str>, known: &[&str]) -> Result<Self, ErrorResponse> {
        let mut taken: Vec<(String, String)> = Vec::new();
        for (name, value) in url::form_urlencoded::parse(query.unwrap_or_default().as_bytes()) {
            if !known.contains(&name.as_ref()) {
                let text = if known.is_empty() {
                    format!("there is no parameter {name:?}, nor any other")
                } else {
                    format!("there is no parameter {name:?}; there are: {}", known.join(", "))
                };
                return Err(ErrorResponse::parameter(&name, text));
            }
            if taken.iter().any(|(before, _)| *before == name) {
                return Err(ErrorResponse::parameter(&name, format!("{name} is given twice")));
            }
            taken.push((name.into_owned(), value.into_owned()));
        }
        Ok(Self(taken))
    }

    /// The value. `None` if it is missing or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.given(name).filter(|value| !value.is_empty())
    }

    fn given(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// A whole number from `least` to `most`. An empty value is an error.
    pub fn integer(&self, name: &str, least: usize, most: usize) -> Result<Option<usize>, ErrorResponse> {
        let Some(value) = self.given(name) else { return Ok(None) };
        match value.parse() {
            Ok(number) if (least..=most).contains(&number) => Ok(Some(number)),
            Ok(_) | Err(_) => Err(ErrorResponse::parameter(
                name,
                format!("{name} is {value:?}, it must be a whole number from {least} to {most}"),
            )),
        }
    }

    /// A time in ms since 1970.
    pub fn time_ms(&self, name: &str) -> Result<Option<u64>, ErrorResponse> {
        Ok(self.integer(name, 0, 1 << 53)?.map(|ms| ms as u64))
    }

    /// The keys in `start` and `end`. An empty end is the end of the key space.
    pub fn key_range(&self) -> Result<(Bytes, Bytes), ErrorResponse> {
        let (start, end) = (self.key("start")?, self.key("end")?);
        if !end.is_empty() && start >= end {
            return Err(ErrorResponse::parameter("end", "end must be greater than start".to_owned()));
        }
        Ok((start, end))
    }

    /// A key in hex. Empty if it is missing.
    pub fn key(&self, name: &str) -> Result<Bytes, ErrorResponse> {
        let value = self.get(name).unwrap_or_default();
        hex::decode(value)
            .map(Bytes::from)
            .map_err(|error| ErrorResponse::parameter(name, format!("{name} must be a key in hex: {error}")))
    }
}

/// The stores that a selector in the parameter or field `name` stands for.
pub fn stores(name: &str, selector: &str, cluster: &Cluster) -> Result<Vec<u64>, ErrorResponse> {
    cluster
        .stores()
        .select(selector)
        .map_err(|text| ErrorResponse::parameter(name, format!("{name}: {text}")))
}

/// True if a path names its stores in any other way than by one ID.
pub fn is_selector(text: &str) -> bool {
    !text.bytes().all(|byte| byte.is_ascii_digit())
}

/// An ID from a path, which is a positive whole number.
pub fn id(text: &str) -> Result<u64, ErrorResponse> {
    match text.parse() {
        Ok(id) if id > 0 => Ok(id),
        Ok(_) | Err(_) => {
            Err(ErrorResponse::parameter("id", format!("id is {text:?}, it must be a positive whole number")))
        }
    }
}

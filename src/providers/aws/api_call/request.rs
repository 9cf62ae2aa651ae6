//! A configured request and its encoding in each AWS protocol. <https://smithy.io/2.0/aws/protocols/>

use reqwest::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::pattern::scalar_string;
use crate::aws::client::read_request::is_read_operation;
use crate::aws::client::signed::{Request, encode_form, parse_xml};
use crate::sdk::failure::Failure;

/// A request. The API reference of the operation shows which form it has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AwsRequest {
    /// For JSON APIs: the header `X-Amz-Target`, such as `AWSEvents.EnableRule`.
    pub target: Option<String>,
    /// For query APIs: the operation, such as `ModifyRule`.
    pub action: Option<String>,
    /// With `action`: the version of the API. With `target`: the JSON version, `1.0` or `1.1` (default).
    pub version: Option<String>,
    /// For REST APIs: the method (default `GET`).
    pub method: Option<String>,
    /// For REST APIs: the path and query, URL-encoded.
    pub path: Option<String>,
    /// Parameters of the operation.
    #[serde(default)]
    pub input: Map<String, Value>,
    /// For REST APIs that replace an XML document: it is read from `path`, these elements get new values, and it is sent
    /// back with its ETag.
    #[serde(default)]
    pub edit: Map<String, Value>,
}

pub(super) enum Protocol<'r> {
    Json { target: &'r str, version: &'r str },
    Query { action: &'r str, version: &'r str },
    Rest { method: Method, path: &'r str },
}

impl AwsRequest {
    /// Returns the request's protocol, or a hint on how to fix the request.
    pub(super) fn protocol(&self) -> Result<Protocol<'_>, &'static str> {
        let is_rest = self.method.is_some() || !self.edit.is_empty();
        match (self.target.as_deref(), self.action.as_deref(), self.path.as_deref(), self.version.as_deref()) {
            (Some(target), None, None, version @ (None | Some("1.0" | "1.1"))) if !is_rest => {
                Ok(Protocol::Json { target, version: version.unwrap_or("1.1") })
            }
            (None, Some(action), None, Some(version)) if !is_rest => Ok(Protocol::Query { action, version }),
            (None, None, Some(path), None) if !path.starts_with('/') => Err("begin `path` with `/`"),
            (None, None, Some(path), None) => {
                let methods = [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE];
                let method = methods
                    .into_iter()
                    .find(|methods| methods == self.method.as_deref().unwrap_or("GET"))
                    .ok_or("write GET, POST, PUT, PATCH or DELETE as `method`")?;
                match (self.input.is_empty(), self.edit.is_empty()) {
                    (false, false) => Err("write `input` or `edit`, not both"),
                    (false, _) | (_, false) if method == Method::GET => Err("a GET has its parameters in `path`"),
                    _ => Ok(Protocol::Rest { method, path }),
                }
            }
            _ => Err("write `target`, or `action` and `version`, or `method` and `path`"),
        }
    }

    /// Returns the operation name for display.
    pub(super) fn operation(&self) -> &str {
        let qualified = self.target.as_deref().or(self.action.as_deref()).or(self.method.as_deref()).unwrap_or("GET");
        qualified.rsplit('.').next().unwrap_or_default()
    }

    pub(super) fn is_read_only(&self) -> bool {
        is_read_operation(self.operation()) && !self.input.contains_key("Action")
    }

    /// Encodes the request for sending, without applying `edit`.
    pub(super) fn encode(&self, api: &str) -> Result<Request, &'static str> {
        let base = Request { service: api.to_owned(), operation: self.operation().to_owned(), ..Request::default() };
        let (input, content_type) =
            (Value::Object(self.input.clone()), |kind: &str| vec![("content-type", kind.to_owned())]);
        Ok(match self.protocol()? {
            Protocol::Json { target, version } => Request::json(api, version, target, &input),
            Protocol::Query { action, version } => {
                let mut pairs =
                    vec![("Action".to_owned(), action.to_owned()), ("Version".to_owned(), version.to_owned())];
                let list_infix = if api == "ec2" { "" } else { ".member" };
                self.input.iter().for_each(|(name, value)| flatten(name.clone(), value, list_infix, &mut pairs));
                let body = encode_form(pairs.iter().map(|(name, value)| (name.as_str(), value.as_str())));
                Request {
                    method: Method::POST,
                    path: "/".into(),
                    headers: content_type("application/x-www-form-urlencoded"),
                    body,
                    ..base
                }
            }
            Protocol::Rest { method, path } if self.input.is_empty() => Request { method, path: path.into(), ..base },
            Protocol::Rest { method, path } => Request {
                method,
                path: path.into(),
                headers: content_type("application/json"),
                body: input.to_string(),
                ..base
            },
        })
    }
}

fn flatten(name: String, value: &Value, list_infix: &str, pairs: &mut Vec<(String, String)>) {
    match value {
        Value::Object(table) => {
            table.iter().for_each(|(key, value)| flatten(format!("{name}.{key}"), value, list_infix, pairs))
        }
        Value::Array(items) if items.is_empty() => pairs.push((name, String::new())),
        Value::Array(items) => items
            .iter()
            .zip(1_usize..)
            .for_each(|(value, number)| flatten(format!("{name}{list_infix}.{number}"), value, list_infix, pairs)),
        scalar => pairs.push((name, scalar_string(scalar))),
    }
}

/// Returns the document with new values in the given elements. Everything else is preserved byte for byte.
pub(super) fn apply_edits(xml: &str, edit: &Map<String, Value>) -> Result<String, Failure> {
    let document = parse_xml(xml).ok_or_else(|| Failure::refused("`edit` needs XML, and the response is not XML"))?;
    let (mut pending, mut changes) = (vec![(document.root_element(), edit)], Vec::new());
    while let Some((parent, edit)) = pending.pop() {
        for (name, value) in edit {
            let matching: Vec<_> = parent.children().filter(|child| child.tag_name().name() == name).collect();
            let [child] = matching[..] else {
                return Err(Failure::refused(format!(
                    "`edit` needs exactly one element {name}, and there are {}",
                    matching.len()
                )));
            };
            match value {
                Value::Object(nested) => pending.push((child, nested)),
                _ if value.is_array() || child.first_element_child().is_some() => {
                    return Err(Failure::refused(format!("`edit` sets single values, and {name} is not one")));
                }
                _ => {
                    let value = scalar_string(value).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                    changes.push((child.range(), format!("<{name}>{value}</{name}>")));
                }
            }
        }
    }
    changes.sort_by_key(|(range, _)| std::cmp::Reverse(range.start));
    let mut xml = xml.to_owned();
    changes.into_iter().for_each(|(range, replacement)| xml.replace_range(range, &replacement));
    Ok(xml)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn edit_replaces_one_element_and_escapes_value() {
        let edit = |edit: Value| apply_edits("<R><a><b/></a> <c>1</c><d/><d/></R>", edit.as_object().unwrap());
        assert_eq!(
            edit(json!({ "a": { "b": "<&" }, "c": 22 })).unwrap(),
            "<R><a><b>&lt;&amp;</b></a> <c>22</c><d/><d/></R>"
        );
        for invalid in ["a", "d", "none"] {
            assert!(edit(json!({ invalid: 1 })).is_err(), "{invalid}");
        }
    }
}

//! A request as the file has it, in each protocol of AWS. <https://smithy.io/2.0/aws/protocols/>

use reqwest::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::pattern::text;
use crate::clients::aws_signed::{Request, document, form};

/// A request. The API reference of the operation shows which form it has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AwsRequest {
    /// For JSON APIs: the header `X-Amz-Target`, such as `AWSEvents.EnableRule`.
    #[serde(default)]
    pub target: Option<String>,
    /// For query APIs: the operation, such as `ModifyRule`.
    #[serde(default)]
    pub action: Option<String>,
    /// With `action`: the version of the API. With `target`: the JSON version, `1.0` or `1.1` (default).
    #[serde(default)]
    pub version: Option<String>,
    /// For REST APIs: the method (default `GET`).
    #[serde(default)]
    pub method: Option<String>,
    /// For REST APIs: the path and query, URL-encoded.
    #[serde(default)]
    pub path: Option<String>,
    /// Parameters of the operation.
    #[serde(default)]
    pub input: Map<String, Value>,
    /// For REST APIs that replace an XML document: it is read from `path`, these elements get new values, and it is sent
    /// back with its ETag.
    #[serde(default)]
    pub edit: Map<String, Value>,
}

pub(super) enum Shape<'r> {
    Json { target: &'r str, version: &'r str },
    Query { action: &'r str, version: &'r str },
    Rest { method: Method, path: &'r str },
}

impl AwsRequest {
    /// Its protocol, or what to write instead.
    pub(super) fn shape(&self) -> Result<Shape<'_>, &'static str> {
        let is_rest = self.method.is_some() || !self.edit.is_empty();
        match (self.target.as_deref(), self.action.as_deref(), self.path.as_deref(), self.version.as_deref()) {
            (Some(target), None, None, version @ (None | Some("1.0" | "1.1"))) if !is_rest => {
                Ok(Shape::Json { target, version: version.unwrap_or("1.1") })
            }
            (None, Some(action), None, Some(version)) if !is_rest => Ok(Shape::Query { action, version }),
            (None, None, Some(path), None) if !path.starts_with('/') => Err("begin `path` with `/`"),
            (None, None, Some(path), None) => {
                let known = [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE];
                let method = known
                    .into_iter()
                    .find(|known| known == self.method.as_deref().unwrap_or("GET"))
                    .ok_or("write GET, POST, PUT, PATCH or DELETE as `method`")?;
                match (self.input.is_empty(), self.edit.is_empty()) {
                    (false, false) => Err("write `input` or `edit`, not both"),
                    (false, _) | (_, false) if method == Method::GET => Err("a GET has its parameters in `path`"),
                    _ => Ok(Shape::Rest { method, path }),
                }
            }
            _ => Err("write `target`, or `action` and `version`, or `method` and `path`"),
        }
    }

    /// For people.
    pub(super) fn operation(&self) -> &str {
        let named = self.target.as_deref().or(self.action.as_deref()).or(self.method.as_deref()).unwrap_or("GET");
        named.rsplit('.').next().unwrap_or_default()
    }

    pub(super) fn only_reads(&self) -> bool {
        ["GET", "Describe", "Get", "List"].iter().any(|verb| self.operation().starts_with(verb))
            && !self.input.contains_key("Action")
    }

    /// As it is sent, but for `edit`.
    pub(super) fn written(&self, api: &str) -> Result<Request, &'static str> {
        let plain = Request { service: api.to_owned(), operation: self.operation().to_owned(), ..Request::default() };
        let (input, of_type) =
            (Value::Object(self.input.clone()), |kind: &str| vec![("content-type", kind.to_owned())]);
        Ok(match self.shape()? {
            Shape::Json { target, version } => Request::json(api, version, target, &input),
            Shape::Query { action, version } => {
                let mut pairs =
                    vec![("Action".to_owned(), action.to_owned()), ("Version".to_owned(), version.to_owned())];
                let item = if api == "ec2" { "" } else { ".member" };
                self.input.iter().for_each(|(name, value)| flatten(name.clone(), value, item, &mut pairs));
                let body = form(pairs.iter().map(|(name, value)| (name.as_str(), value.as_str())));
                Request {
                    method: Method::POST,
                    path: "/".into(),
                    headers: of_type("application/x-www-form-urlencoded"),
                    body,
                    ..plain
                }
            }
            Shape::Rest { method, path } if self.input.is_empty() => Request { method, path: path.into(), ..plain },
            Shape::Rest { method, path } => Request {
                method,
                path: path.into(),
                headers: of_type("application/json"),
                body: input.to_string(),
                ..plain
            },
        })
    }
}

fn flatten(name: String, value: &Value, item: &str, pairs: &mut Vec<(String, String)>) {
    match value {
        Value::Object(table) => {
            table.iter().for_each(|(key, value)| flatten(format!("{name}.{key}"), value, item, pairs))
        }
        Value::Array(all) if all.is_empty() => pairs.push((name, String::new())),
        Value::Array(all) => all
            .iter()
            .zip(1_usize..)
            .for_each(|(value, number)| flatten(format!("{name}{item}.{number}"), value, item, pairs)),
        scalar => pairs.push((name, text(scalar))),
    }
}

/// A document with new values in these elements; all else stays byte for byte.
pub(super) fn edited(xml: &str, edit: &Map<String, Value>) -> Result<String, String> {
    let document = document(xml).ok_or("`edit` is for XML, and the answer is none")?;
    let (mut open, mut changes) = (vec![(document.root_element(), edit)], Vec::new());
    while let Some((parent, edit)) = open.pop() {
        for (name, value) in edit {
            let named: Vec<_> = parent.children().filter(|child| child.tag_name().name() == name).collect();
            let [child] = named[..] else {
                return Err(format!("`edit` needs exactly one element {name}, and there are {}", named.len()));
            };
            match value {
                Value::Object(below) => open.push((child, below)),
                _ if value.is_array() || child.first_element_child().is_some() => {
                    return Err(format!("`edit` sets single values, and {name} is none"));
                }
                _ => {
                    let value = text(value).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                    changes.push((child.range(), format!("<{name}>{value}</{name}>")));
                }
            }
        }
    }
    changes.sort_by_key(|(range, _)| std::cmp::Reverse(range.start));
    let mut xml = xml.to_owned();
    changes.into_iter().for_each(|(range, new)| xml.replace_range(range, &new));
    Ok(xml)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_edit_changes_one_element_and_its_value_stays_text() {
        let edit = |edit: Value| edited("<R><a><b/></a> <c>1</c><d/><d/></R>", edit.as_object().unwrap());
        assert_eq!(
            edit(json!({ "a": { "b": "<&" }, "c": 22 })).unwrap(),
            "<R><a><b>&lt;&amp;</b></a> <c>22</c><d/><d/></R>"
        );
        for wrong in ["a", "d", "none"] {
            assert!(edit(json!({ wrong: 1 })).is_err(), "{wrong}");
        }
    }
}

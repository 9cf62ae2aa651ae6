//! The table of API routes, and the OpenAPI 3.1 document generated from it and from the response types.

use std::sync::LazyLock;

use axum::{Extension, Json};
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};

use super::handle::Reloaded;
use super::schemas::name_all_types;
use kernel::model::HumanDuration;
use kernel::model::response::saved_copy::SavedCopy;
use kernel::model::token::Token;
use kernel::report::incident::Report;
use kernel::report::matrix::EvidenceView;
use kernel::report::scorecard::Scorecard;
use kernel::report::view::{
    EventView, IncidentView, NoticeView, ReadinessRequested, ReadinessView, RunView, ScenarioView, ServiceClaims,
    StatusView,
};
use kernel::{Answer, OperatorCommand, Refusal};

const JSON: &str = "application/json";
pub(super) const JSON_LINES: &str = "application/x-ndjson";
pub(super) const EVENT_STREAM: &str = "text/event-stream";
const DURATION: &str = "#/components/schemas/Duration";

/// The description of one API route.
pub struct Route {
    /// `GET` or `POST`.
    pub method: &'static str,
    /// The URL path.
    pub path: &'static str,
    /// Description of the response.
    pub about: &'static str,
    query: &'static [&'static str],
    media_type: &'static str,
    response_schema: fn(&mut SchemaGenerator) -> Schema,
}

const fn route<T: JsonSchema>(
    method: &'static str,
    path: &'static str,
    query: &'static [&'static str],
    about: &'static str,
) -> Route {
    Route { method, path, about, query, media_type: JSON, response_schema: SchemaGenerator::subschema_for::<T> }
}

impl Route {
    const fn with_media_type(self, media_type: &'static str) -> Self {
        Self { media_type, ..self }
    }
}

/// All routes of the API.
pub const ROUTES: &[Route] = &[
    route::<StatusView>("GET", "/v1/status", &[], "An overview: mode, probes, scenarios, incidents, runs."),
    route::<Vec<ScenarioView>>(
        "GET",
        "/v1/explain",
        &["scenario"],
        "The scenarios, each with the reason why it does not act. `?scenario=NAME`: only that one.",
    ),
    route::<Vec<IncidentView>>(
        "GET",
        "/v1/incidents",
        &["limit", "before", "open"],
        "The incidents, newest first. `?limit=N`: at most N. `&before=ID`: only older ones. `&open=true`: only open ones.",
    ),
    route::<IncidentView>("GET", "/v1/incidents/{id}", &[], "One incident with its timeline."),
    route::<Report>("GET", "/v1/incidents/{id}/report", &[], "The report on an incident, made from the journal."),
    route::<Vec<Report>>(
        "GET",
        "/v1/incidents/{id}/event/reports",
        &["limit", "before"],
        "The reports on the incidents of its regional event, newest first. `?limit=N` and `&before=ID` as for incidents.",
    ),
    route::<Vec<EventView>>(
        "GET",
        "/v1/regional-events",
        &["limit", "before", "open"],
        "The regional events, newest first and without their members: 20, or up to 100 with `?limit=N`. `&before=NAME` and `&open=true` as for incidents.",
    ),
    route::<EventView>("GET", "/v1/regional-events/{id}", &[], "One regional event with the state of each service."),
    route::<Vec<Report>>(
        "GET",
        "/v1/regional-events/{id}/reports",
        &["limit", "before"],
        "The reports on the event's incidents, newest first. `?limit=N` and `&before=ID` as for incidents.",
    ),
    route::<Vec<RunView>>(
        "GET",
        "/v1/runs",
        &["limit", "before"],
        "The runs, newest first. `?limit=N` and `&before=ID` as for incidents.",
    ),
    route::<RunView>("GET", "/v1/runs/{id}", &[], "One run with its steps."),
    route::<Vec<NoticeView>>(
        "GET",
        "/v1/notices",
        &[],
        "The notifications that have not reached their receivers, newest first.",
    ),
    route::<kernel::model::Readiness>(
        "POST",
        "/v1/notices/test",
        &["receiver", "number", "resolves", "settings"],
        "Sends a test page to `?receiver=NAME`, as the alert `&number=N`. `&resolves=true` resolves that alert. Role: operator.",
    ),
    route::<EvidenceView>("GET", "/v1/evidence", &[], "The recovery-time matrix, error budgets and drills."),
    route::<Vec<SavedCopy>>("GET", "/v1/saved-copies", &[], "The newest 20 copies that reprotects have saved of each service."),
    route::<Scorecard>(
        "GET",
        "/v1/scorecard",
        &["limit", "before"],
        "What alert-only mode would have done, and how people graded it. `?limit=N` and `&before=ID` as for incidents.",
    ),
    route::<Vec<ServiceClaims>>("GET", "/v1/protection", &[], "The five claims of each service, with their evidence."),
    route::<ReadinessView>("GET", "/v1/readiness", &[], "Whether each plan could run, as last checked."),
    route::<Reloaded>(
        "POST",
        "/v1/reload",
        &[],
        "Loads the configuration files again, and answers with the changes. Role: operator.",
    ),
    route::<ReadinessRequested>(
        "POST",
        "/v1/readiness",
        &[],
        "Checks every plan now, and answers with the number of the round. Role: operator.",
    ),
    route::<StatusView>(
        "GET",
        "/v1/watch",
        &[],
        "The status as a line of JSON, at each change and at least every five seconds. With `Accept: text/event-stream`, as server-sent events.",
    )
    .with_media_type(JSON_LINES),
    route::<Answer>(
        "POST",
        "/v1/command",
        &[],
        "Runs a command. The response has `text`, and `run` if the command started one.",
    ),
    route::<String>(
        "GET",
        "/v1/events",
        &[],
        "Server-sent events: `status` first, then `probe`, `scenario` and `run` for each one that changes.",
    )
    .with_media_type(EVENT_STREAM),
    route::<Vec<Token>>("GET", "/v1/tokens", &[], "The API tokens that are valid. Role: operator."),
    route::<serde_json::Map<String, Value>>("GET", "/v1/openapi.json", &[], "The OpenAPI document of this API."),
];

/// The OpenAPI document.
pub static DOCUMENT: LazyLock<Value> = LazyLock::new(|| {
    let settings =
        SchemaSettings::draft2020_12().with(|settings| settings.definitions_path = "/components/schemas".into());
    let mut generator = settings.into_generator();
    // Register this first, so that it gets the schema name instead of the standard library's `Duration`.
    generator.subschema_for::<HumanDuration>();
    let mut paths = json!({});
    for route in ROUTES {
        paths[route.path][route.method.to_lowercase()] = operation(route, &mut generator);
    }
    let mut schemas = generator.take_definitions(true);
    schemas.iter_mut().filter(|(name, _)| *name != "Command").for_each(|(_, schema)| add_seconds_to_schema(schema));
    name_all_types(&mut schemas);
    json!({
        "openapi": "3.1.0",
        "info": { "title": "failoverd", "version": env!("CARGO_PKG_VERSION") },
        "security": [{ "token": [] }, { "certificate": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" }, "certificate": { "type": "mutualTLS" } },
        },
    })
});

/// A request extension: the URL under which clients reach the API, without `/v1`.
#[derive(Clone)]
pub(crate) struct ServerUrl(pub(crate) String);

pub(super) async fn serve_document(server: Option<Extension<ServerUrl>>) -> Json<Value> {
    let mut document = DOCUMENT.clone();
    if let Some(Extension(ServerUrl(url))) = server {
        document["servers"] = json!([{ "url": url }]);
    }
    Json(document)
}

fn operation(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let id = route.path.contains("{id}").then_some(&"id");
    let parameters = id.into_iter().chain(route.query).map(|name| {
        let (location, kind) = match *name {
            "id" => ("path", "string"),
            "limit" | "number" => ("query", "integer"),
            "open" | "resolves" => ("query", "boolean"),
            _ => ("query", "string"),
        };
        json!({ "name": name, "in": location, "required": location == "path", "schema": { "type": kind } })
    });
    let name = route.path.replace("/v1", "").replace("s/{id}", "").replace(['/', '.', '-'], "_");
    let mut operation = json!({
        "operationId": route.method.to_lowercase() + &name,
        "description": route.about,
        "parameters": parameters.collect::<Vec<_>>(),
        "responses": {
            "200": { "description": "Success.", "content": { route.media_type: { "schema": (route.response_schema)(generator) } } },
            "default": { "description": "A refusal.", "content": { JSON: { "schema": generator.subschema_for::<Refusal>() } } },
        },
    });
    if route.media_type == JSON_LINES {
        operation["responses"]["200"]["content"][EVENT_STREAM] = json!({ "schema": { "type": "string" } });
    }
    if route.path == "/v1/command" {
        operation["requestBody"] = json!({ "required": true, "content": { JSON: { "schema": generator.subschema_for::<OperatorCommand>() } } });
    }
    operation
}

fn is_duration(schema: &Value) -> bool {
    schema["$ref"] == DURATION || schema["anyOf"][0]["$ref"] == DURATION
}

fn add_seconds_to_schema(schema: &mut Value) {
    match schema {
        Value::Array(children) => children.iter_mut().for_each(add_seconds_to_schema),
        Value::Object(children) => children.values_mut().for_each(add_seconds_to_schema),
        _ => {}
    }
    let Some(properties) = schema.get_mut("properties").and_then(Value::as_object_mut) else { return };
    let durations: Vec<String> =
        properties.iter().filter(|(_, child)| is_duration(child)).map(|(name, _)| name.clone()).collect();
    for name in durations {
        properties
            .entry(format!("{name}_seconds"))
            .or_insert(json!({ "type": "number", "description": format!("`{name}` in seconds.") }));
    }
}

/// Serializes a response with a `NAME_seconds` field next to each duration. The schema identifies which strings are
/// durations.
pub(crate) fn with_seconds<T: serde::Serialize + JsonSchema>(response: &T) -> Value {
    let mut value = serde_json::to_value(response).unwrap_or_default();
    add_seconds(&DOCUMENT["components"]["schemas"][&*T::schema_name()], &mut value);
    value
}

/// Adds the `NAME_seconds` fields to the `GET` response of the route at `path`.
pub(crate) fn add_seconds_for_route(path: &str, value: &mut Value) {
    add_seconds(&DOCUMENT["paths"][path]["get"]["responses"]["200"]["content"][JSON]["schema"], value);
}

fn add_seconds(schema: &Value, value: &mut Value) {
    if !value.is_object() && !value.is_array() {
        return;
    }
    let referenced = schema["$ref"]
        .as_str()
        .and_then(|path| path.rsplit('/').next())
        .map(|name| &DOCUMENT["components"]["schemas"][name]);
    let subschemas = ["anyOf", "oneOf", "allOf"].into_iter().filter_map(|key| schema[key].as_array()).flatten();
    referenced.into_iter().chain(subschemas).for_each(|subschema| add_seconds(subschema, value));
    if let (Some(items), Some(children)) = (schema.get("items"), value.as_array_mut()) {
        children.iter_mut().for_each(|child| add_seconds(items, child));
    }
    let (Some(properties), Some(object)) = (schema["properties"].as_object(), value.as_object_mut()) else { return };
    for (name, property) in properties {
        let Some(inner) = object.get_mut(name) else { continue };
        let duration = if is_duration(property) { inner.as_str() } else { None };
        match duration.and_then(|text| text.parse::<HumanDuration>().ok()) {
            Some(duration) => {
                object.entry(format!("{name}_seconds")).or_insert(duration.get().as_secs_f64().into());
            }
            None => add_seconds(property, inner),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Client generators invent names for inline objects, and the schema generator numbers types that share a name.
    #[test]
    fn every_type_has_its_own_name() {
        fn has_object(schema: &Value) -> bool {
            match schema {
                Value::Object(keys) => keys.contains_key("properties") || keys.values().any(has_object),
                Value::Array(items) => items.iter().any(has_object),
                _ => false,
            }
        }
        for (name, schema) in DOCUMENT["components"]["schemas"].as_object().unwrap() {
            assert!(!name.ends_with(|c: char| c.is_ascii_digit()), "{name}: rename it with #[schemars(rename)]");
            assert!(!schema.as_object().unwrap().values().any(has_object), "{name}: {schema}");
        }
        let schemas = &DOCUMENT["components"]["schemas"];
        assert_eq!(schemas["Health"]["enum"], json!(["up", "down", "unknown"]));
        assert_eq!(
            schemas["Command"]["discriminator"]["mapping"]["step_retry"],
            "#/components/schemas/CommandStepRetry"
        );
        assert_eq!(schemas["DecisionKeyword"]["enum"], json!(["alert", "act"]));
        assert!(schemas["FindingNotReady"]["properties"]["subject"].is_object());
    }

    #[test]
    fn only_duration_fields_get_seconds() {
        let hold =
            json!({ "hold": { "reason": "lag_above_rpo", "probe": "5s", "predicted": "2m 47s", "rpo": "250ms" } });
        let mut status = json!({ "scenarios": [{ "name": "1h", "rto": "15m", "rpo": null, "decision": hold }] });
        add_seconds_for_route("/v1/status", &mut status);
        let scenario = &status["scenarios"][0];
        assert_eq!(scenario["rto_seconds"], 900.0);
        assert_eq!(scenario["decision"]["hold"]["predicted_seconds"], 167.0);
        assert_eq!(scenario["decision"]["hold"]["rpo_seconds"], 0.25);
        assert_eq!(status.to_string().matches("_seconds").count(), 3, "{status}");
    }
}

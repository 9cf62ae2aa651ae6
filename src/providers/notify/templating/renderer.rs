//! Renders notices for each audience, with user-defined or built-in templates.
//!
//! Public messages contain no internal names: a `customers` or `status-page` template that refers to a scenario, a plan
//! or a host is rejected when the configuration is loaded.

use std::collections::BTreeSet;

use minijinja::Environment;
use serde_json::{Value, json};

use crate::notify::{AudienceTemplates, Templates};
use model::template::render_template;
use model::{Audience, HumanDuration, Notice, NoticeKind, Stage, WallTime};

/// The variables available to every template.
const PUBLIC_VARIABLES: [&str; 8] =
    ["kind", "stage", "incident", "at", "outage_start", "opened", "next_update", "duration"];
/// The variables available only to non-public audiences.
const INTERNAL_VARIABLES: [&str; 10] =
    ["daemon", "importance", "scenario", "severity", "run", "subject", "body", "known", "doing", "answered_by"];

/// The default body for customers and status pages.
const PUBLIC_BODY: &str = "{% if stage == \"investigating\" %}We are looking into it.\
    {% elif stage == \"identified\" %}We know what it is, and are moving to our second site.\
    {% elif stage == \"monitoring\" %}It should work again. We are watching it.\
    {% else %}This is over.{% endif %}\
    {% if next_update %} Next update: {{ next_update }}.{% endif %}";
const EXECUTIVES_BODY: &str = "{{ subject }}\n\nSince:         {{ outage_start }} ({{ duration }})\nState:         \
    {{ stage }}\nKnown:         {{ known }}\nAction:        {{ doing }}\nAcknowledged:  {{ answered_by or \"not \
    yet\" }}\n{% if next_update %}Next update:   {{ next_update }}\n{% endif %}";

/// Renders notices for one audience.
#[derive(Clone, Debug, Default)]
pub struct Renderer {
    audience: Audience,
    templates: AudienceTemplates,
}

/// A notice rendered for an audience.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenderedMessage {
    /// The subject line.
    pub subject: String,
    /// The text below the subject.
    pub body: String,
}

impl Renderer {
    /// Creates a renderer with the configured templates of `audience`.
    pub fn new(audience: Audience, templates: &Templates) -> Self {
        Self { audience, templates: templates.for_audience(audience).cloned().unwrap_or_default() }
    }

    /// Returns the audience.
    pub fn audience(&self) -> Audience {
        self.audience
    }

    /// Returns true if notices pass through exactly as the engine wrote them.
    pub fn is_passthrough(&self) -> bool {
        self.audience == Audience::Internal && self.templates == AudienceTemplates::default()
    }

    /// Returns true if a user-defined subject template applies to `kind`.
    pub fn has_subject(&self, kind: NoticeKind) -> bool {
        let kind_template = self.templates.kinds.get(&kind).and_then(|template| template.subject.as_ref());
        kind_template.or(self.templates.subject.as_ref()).is_some()
    }

    /// Renders a notice. If a template fails despite validation, the error is logged and the built-in template is used.
    pub fn render(&self, notice: &Notice, daemon: &str) -> RenderedMessage {
        let values = template_values(notice, daemon, self.audience);
        let (subject, body) = self.templates_for(notice.kind);
        let (default_subject, default_body) = builtin_templates(self.audience);
        let render_or = |template: &str, fallback: &str| {
            render_template(template, &values).unwrap_or_else(|error| {
                tracing::error!(audience = self.audience.name(), %error, "a template failed; the default text is used");
                render_template(fallback, &values).unwrap_or_default()
            })
        };
        let subject = render_or(subject, default_subject).replace(['\r', '\n'], " ");
        RenderedMessage {
            subject: subject.trim().to_owned(),
            body: render_or(body, default_body).trim_end().to_owned(),
        }
    }

    /// Renders a JSON request body for a notice.
    ///
    /// # Errors
    /// Returns the error of the first string that fails to render.
    pub fn render_json(&self, template: &Value, notice: &Notice, daemon: &str) -> Result<Value, String> {
        let message = self.render(notice, daemon);
        let mut values = template_values(notice, daemon, self.audience);
        values["subject"] = message.subject.into();
        values["body"] = message.body.into();
        fill_json(template, &values)
    }

    fn templates_for(&self, kind: NoticeKind) -> (&str, &str) {
        let (default_subject, default_body) = builtin_templates(self.audience);
        let kind_template = self.templates.kinds.get(&kind);
        let subject =
            kind_template.and_then(|template| template.subject.as_deref()).or(self.templates.subject.as_deref());
        let body = kind_template.and_then(|template| template.body.as_deref()).or(self.templates.body.as_deref());
        (subject.unwrap_or(default_subject), body.unwrap_or(default_body))
    }
}

fn builtin_templates(audience: Audience) -> (&'static str, &'static str) {
    match audience {
        Audience::Internal => ("{{ subject }}", "{{ body }}"),
        Audience::Executives => ("{{ severity }} {{ scenario }}", EXECUTIVES_BODY),
        Audience::Customers | Audience::StatusPage => ("Service disruption", PUBLIC_BODY),
    }
}

/// Returns the variables available to the templates of an audience.
pub fn variable_names(audience: Audience) -> Vec<&'static str> {
    let internal = if audience.is_public() { &[][..] } else { &INTERNAL_VARIABLES[..] };
    PUBLIC_VARIABLES.iter().chain(internal).copied().collect()
}

/// Renders every string in a JSON value.
fn fill_json(template: &Value, values: &Value) -> Result<Value, String> {
    Ok(match template {
        Value::String(text) => render_template(text, values)?.into(),
        Value::Array(items) => items.iter().map(|part| fill_json(part, values)).collect::<Result<Vec<_>, _>>()?.into(),
        Value::Object(table) => {
            let part = |(key, part): (&String, &Value)| Ok((key.clone(), fill_json(part, values)?));
            Value::Object(table.iter().map(part).collect::<Result<_, String>>()?)
        }
        other => other.clone(),
    })
}

/// Validates a JSON body template for an audience and returns the first error, if any.
pub fn validate_json_template(template: &Value, audience: Audience) -> Option<String> {
    match template {
        Value::String(text) => {
            validate_with_variables(text, audience, &[&variable_names(audience)[..], &["subject", "body"]].concat())
        }
        Value::Array(items) => items.iter().find_map(|part| validate_json_template(part, audience)),
        Value::Object(table) => table.values().find_map(|part| validate_json_template(part, audience)),
        _ => None,
    }
}

/// Validates a template for an audience and returns the error, if any.
pub fn validate_template(template: &str, audience: Audience) -> Option<String> {
    validate_with_variables(template, audience, &variable_names(audience))
}

fn validate_with_variables(template: &str, audience: Audience, allowed: &[&str]) -> Option<String> {
    let environment = Environment::new();
    let parsed = match environment.template_from_str(template) {
        Ok(parsed) => parsed,
        Err(error) => {
            let detail = error.detail().map(|detail| format!(": {detail}")).unwrap_or_default();
            return Some(format!("this is not a valid template: {}{detail}", error.kind()));
        }
    };
    let unknown: BTreeSet<String> = parsed.undeclared_variables(false).into_iter().collect();
    let unknown = unknown.into_iter().find(|name| !allowed.contains(&name.as_str()));
    if let Some(name) = unknown {
        let reason = if audience.is_public() && INTERNAL_VARIABLES.contains(&name.as_str()) {
            format!("`{name}` is internal, and {} must not read it", audience.name())
        } else {
            format!("there is no `{name}`")
        };
        return Some(format!("{reason}; it can name {}", allowed.join(", ")));
    }
    // Test-render the template for each stage.
    let stages = [Stage::Investigating, Stage::Identified, Stage::Monitoring, Stage::Resolved];
    stages.into_iter().find_map(|stage| {
        let mut values = template_values(&sample_notice(), "failoverd", audience);
        values["stage"] = stage.name().into();
        values["subject"] = "subject".into();
        values["body"] = "body".into();
        render_template(template, &values).err()
    })
}

fn sample_notice() -> Notice {
    Notice {
        kind: NoticeKind::IncidentOpened,
        importance: model::Importance::Page,
        at: WallTime(0),
        scenario: None,
        severity: None,
        incident: None,
        run: None,
        subject: "subject".into(),
        body: "body".into(),
        approval: None,
        routes: None,
        situation: None,
        alert: None,
    }
}

/// Returns the incident stage of a notice, from its kind or else from its situation.
pub fn stage(notice: &Notice) -> Stage {
    match (&notice.situation, notice.kind) {
        (_, NoticeKind::IncidentClosed) => Stage::Resolved,
        (_, NoticeKind::RunRecovered) => Stage::Monitoring,
        (_, NoticeKind::RunStarted) => Stage::Identified,
        (Some(situation), _) => situation.stage,
        (None, _) => Stage::Investigating,
    }
}

fn template_values(notice: &Notice, daemon: &str, audience: Audience) -> Value {
    let situation = notice.situation.as_deref();
    let since = situation.map_or(notice.at, |situation| situation.outage_start);
    let recovered_at = situation.and_then(|situation| situation.back).unwrap_or(notice.at);
    let text = |value: Option<String>| value.unwrap_or_default();
    let mut values = json!({
        "kind": notice.kind,
        "stage": stage(notice).name(),
        "incident": text(notice.incident.as_ref().map(ToString::to_string)),
        "at": format_minute(notice.at),
        "outage_start": format_minute(since),
        "opened": format_minute(situation.map_or(notice.at, |situation| situation.opened)),
        "next_update": text(situation.and_then(|situation| situation.next_update).map(format_minute)),
        // The duration of the disruption, excluding the monitoring period after it.
        "duration": HumanDuration::secs(recovered_at.since(since).as_secs()).to_string(),
    });
    if audience.is_public() {
        return values;
    }
    values["daemon"] = daemon.into();
    values["importance"] = json!(notice.importance);
    values["scenario"] = text(notice.scenario.as_ref().map(ToString::to_string)).into();
    values["severity"] = text(notice.severity.as_ref().map(ToString::to_string)).into();
    values["run"] = text(notice.run.as_ref().map(ToString::to_string)).into();
    values["subject"] = notice.subject.as_str().into();
    values["body"] = notice.body.as_str().into();
    values["known"] = text(situation.map(|situation| situation.known.clone())).into();
    values["doing"] = text(situation.map(|situation| situation.doing.clone())).into();
    values["answered_by"] = text(situation.and_then(|situation| situation.answered_by.clone())).into();
    values
}

/// Formats a time as `2026-11-28 18:05 UTC`.
fn format_minute(time: WallTime) -> String {
    let text = time.to_string();
    format!("{} UTC", text.get(..16).unwrap_or(&text).replace('T', " "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Situation;

    fn notice(kind: NoticeKind) -> Notice {
        Notice {
            kind,
            at: WallTime(1_785_381_164_000),
            scenario: Some("regional-outage".into()),
            severity: Some(model::Severity("P0".into())),
            incident: Some("INC-1".into()),
            subject: "P0 regional-outage: db.internal is down".into(),
            body: "first failed check of db.internal".into(),
            situation: Some(Box::new(Situation {
                stage: Stage::Identified,
                outage_start: WallTime(1_785_380_564_000),
                opened: WallTime(1_785_380_574_000),
                answered_by: None,
                known: "db.internal is down".into(),
                doing: "plan move is being carried out".into(),
                next_update: Some(WallTime(1_785_382_364_000)),
                outage: None,
                region: None,
                event: None,
                event_goes_on: false,
                is_internal: false,
                is_for_public: false,
                back: None,
            })),
            ..sample_notice()
        }
    }

    #[test]
    fn public_message_has_stage_but_no_internal_names() {
        for audience in [Audience::Customers, Audience::StatusPage] {
            let message =
                Renderer::new(audience, &Templates::default()).render(&notice(NoticeKind::StatusUpdate), "shop");
            assert_eq!(message.subject, "Service disruption");
            assert!(
                message.body.starts_with("We know what it is") && message.body.contains("Next update: 2026-"),
                "{message:?}"
            );
            assert!(!format!("{message:?}").contains("internal"), "{message:?}");
        }
        let message =
            Renderer::new(Audience::Executives, &Templates::default()).render(&notice(NoticeKind::StatusUpdate), "x");
        assert!(
            message.body.contains("Known:         db.internal is down") && message.body.contains("not yet"),
            "{message:?}"
        );
    }

    #[test]
    fn json_body_is_rendered_for_its_audience() {
        let template = json!({ "name": "Shop", "status": "{{ stage }}", "parts": ["{{ body }}", 1] });
        assert_eq!(validate_json_template(&template, Audience::StatusPage), None);
        let renderer = Renderer::new(Audience::StatusPage, &Templates::default());
        let rendered = renderer.render_json(&template, &notice(NoticeKind::RunStarted), "shop").unwrap();
        assert_eq!((&rendered["status"], &rendered["parts"][1]), (&json!("identified"), &json!(1)));
        assert!(rendered["parts"][0].as_str().unwrap().starts_with("We know what it is"), "{rendered}");
        let error = validate_json_template(&json!({ "host": "{{ known }}" }), Audience::Customers).unwrap();
        assert!(error.contains("must not read it"), "{error}");
    }

    #[test]
    fn kind_template_overrides_audience_template() {
        let text = "body = \"{{ stage }}\"\n[kinds.incident_closed]\nbody = \"Over after {{ duration }}.\"";
        let customers = Some(toml::from_str(text).unwrap());
        let renderer = Renderer::new(Audience::Customers, &Templates { customers, ..Templates::default() });
        assert_eq!(renderer.render(&notice(NoticeKind::RunStarted), "x").body, "identified");
        assert_eq!(renderer.render(&notice(NoticeKind::IncidentClosed), "x").body, "Over after 10 min.");
    }

    #[test]
    fn validation_rejects_invalid_or_leaking_templates() {
        let error_of = |text: &str, audience| validate_template(text, audience).unwrap_or_default();
        assert_eq!(error_of("{{ stage }} {{ next_update }}", Audience::Customers), "");
        assert!(
            error_of("{% if stage == 'resolved' %}{{ known }}{% endif %}", Audience::Customers)
                .contains("must not read")
        );
        assert_eq!(error_of("{{ known }}", Audience::Executives), "");
        assert!(error_of("{{ knwon }}", Audience::Internal).contains("no `knwon`"));
        assert!(error_of("{{ stage", Audience::Customers).contains("not a valid template"));
        assert!(error_of("{{ stage.x.y }}", Audience::Customers).contains("undefined"));
    }
}

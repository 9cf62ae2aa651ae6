//! Former names of methods.

#[doc(hidden)]
impl crate::execution::plan::Plan {
    #[deprecated = "use `parse_arguments`"]
    pub fn read(
        &self,
        raw: &crate::execution::parameter::Arguments,
    ) -> Result<crate::execution::parameter::Arguments, String> {
        Ok(self.parse_arguments(raw)?)
    }
    #[deprecated = "use `bind`"]
    pub fn with(&self, arguments: &crate::execution::parameter::Arguments) -> Result<Self, String> {
        Ok(self.bind(arguments)?)
    }
}

#[doc(hidden)]
impl crate::syntax::Syntax {
    #[deprecated = "use `escape`"]
    pub fn write(self, text: &str, value: &str) -> Result<crate::syntax::Escaped, String> {
        Ok(self.escape(text, value)?)
    }
}

#[doc(hidden)]
impl crate::execution::drill::Drills {
    #[deprecated = "use `for_plan`"]
    pub fn of<'a, 'b>(
        &'a self,
        plan: &'b crate::ids::PlanName,
    ) -> impl Iterator<Item = &'a crate::execution::drill::DrillSettings> + use<'a, 'b> {
        self.for_plan(plan)
    }
}

crate::renamed_methods! {
impl crate::detection::condition::Condition {
    pub fn wanted_down(&self) -> Vec<crate::ids::ProbeName> { down_probes }
}
impl crate::detection::extent::Extent {
    pub fn with(self, previous: &Self) -> Self { merge }
}
impl crate::detection::facts::Follower {
    pub fn is(&self, other: &Self) -> bool { is_same_replica }
}
impl crate::detection::health::Observation {
    pub fn meaning(
        self,
        causes: &std::collections::BTreeMap<crate::CauseKind, crate::detection::health::Meaning>
    ) -> Self { reclassify }
}
impl crate::detection::histogram::Bucket {
    pub fn at(index: usize) -> Option<Self> { from_index }
    pub fn of(duration: std::time::Duration) -> Self { from_duration }
    pub fn place(self) -> usize { index }
}
impl crate::detection::window::WindowSettings {
    pub fn crossed_after(&self) -> std::time::Duration { time_to_breach }
    pub fn forgotten_after(&self) -> std::time::Duration { retention }
    pub fn needed(&self) -> f64 { required_samples }
    pub fn shortest(&self) -> std::time::Duration { shortest_window }
}
impl crate::execution::readiness::Finding {
    pub fn judged(
        subject: impl Into<String>,
        aspect: crate::execution::readiness::Aspect,
        problem: Option<String>
    ) -> Self { from_problem }
    pub fn measuring(self, key: &str, value: impl std::fmt::Display) -> Self { with_measurement }
    pub fn observed(subject: &str, observed: crate::execution::step::Observed) -> Self { from_observed }
}
impl crate::execution::readiness::PlanReadiness {
    pub fn later(&self) -> usize { deferred_count }
}
impl crate::execution::reference::Reference {
    pub fn all_in(value: &serde_json::Value) -> Vec<(String, Self)> { find_all }
    pub fn of(value: &serde_json::Value) -> Option<Self> { from_value }
}
impl crate::execution::schedule::BlackoutWindow {
    pub fn holds(&self, at: &jiff::Zoned) -> bool { contains }
}
impl crate::execution::terms::Terms {
    pub fn are_none(&self) -> bool { is_default }
    pub fn may_leave_out(&self) -> bool { is_conditional }
}
impl crate::record::Entry {
    pub fn told(&self) -> (String, String) { kind_and_details }
}
impl crate::response::notice::Audience {
    pub fn hears_of(self, kind: crate::response::notice::NoticeKind) -> bool { receives }
}
impl crate::response::notice::Notice {
    pub fn of_daemon(
        at: crate::time::WallTime,
        kind: crate::response::notice::NoticeKind,
        importance: crate::response::notice::Importance,
        subject: String
    ) -> Self { for_daemon }
}
impl crate::Trigger {
    pub fn is_by_hand(&self) -> bool { is_manual }
}
impl crate::settings::Settings {
    pub fn place_of(&self, name: &crate::ids::ScenarioName) -> Option<usize> { scenario_index }
}
impl crate::token::Token {
    pub fn by(&self) -> String { identity }
}
}

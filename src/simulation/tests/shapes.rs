//! The shapes of service that random histories are played on: each file in `shapes`, with two and three regions, and
//! in both modes.

use std::fmt;

use super::path;
use crate::config::LoadOptions;
use crate::config::load::{load_texts, source_files};
use crate::simulation::model::Model;

#[derive(Clone, Debug)]
pub(super) struct Shape {
    file: String,
    regions: usize,
    mode: &'static str,
}

impl Shape {
    pub(super) fn all() -> Vec<Self> {
        let entries = std::fs::read_dir(path("src/simulation/tests/shapes")).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut files: Vec<String> = names.filter_map(|name| name.strip_suffix(".toml").map(str::to_owned)).collect();
        files.sort();
        let variants = [(2, "auto"), (2, "approve"), (3, "auto"), (3, "approve")];
        files
            .iter()
            .flat_map(|file| variants.map(|(regions, mode)| Self { file: file.clone(), regions, mode }))
            .collect()
    }

    /// Returns the shape of a name such as `cold/2/auto`.
    pub(super) fn named(name: &str) -> Self {
        Self::all().into_iter().find(|shape| shape.to_string() == name).unwrap_or_else(|| panic!("no shape {name}"))
    }

    pub(super) fn model(&self) -> Model {
        super::choose_packing();
        let main = path(&format!("src/simulation/tests/shapes/{}.toml", self.file));
        let texts = source_files(&main).into_iter().map(|file| {
            let mut text = std::fs::read_to_string(&file).unwrap().replace("\"auto\"", &format!("{:?}", self.mode));
            if self.regions == 3 {
                text = text
                    .replace("\"west\"]", "\"west\", \"north\"]")
                    .replace("\"us-west-2\"]", "\"us-west-2\", \"eu-west-1\"]");
            }
            (file, text)
        });
        Model::new(
            &load_texts(&LoadOptions::file_only(&main), &texts.collect()).unwrap_or_else(|error| panic!("{error}")),
        )
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}/{}", self.file, self.regions, self.mode)
    }
}

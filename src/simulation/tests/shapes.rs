//! The shapes of service that random histories are played on: each file in `shapes`, with two and three regions and in
//! both modes, and those that are drawn from a seed.

use std::fmt;

use super::drawn_shape::draw_shape;
use super::path;
use crate::config::LoadOptions;
use crate::config::load::{load_texts, source_files};
use crate::simulation::model::Model;

#[derive(Clone, Debug)]
pub(super) enum Shape {
    Written { file: String, regions: usize, mode: &'static str },
    Drawn(u64),
}

impl Shape {
    /// Returns the written ones.
    pub(super) fn all() -> Vec<Self> {
        let entries = std::fs::read_dir(path("src/simulation/tests/shapes")).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut files: Vec<String> = names.filter_map(|name| name.strip_suffix(".toml").map(str::to_owned)).collect();
        files.sort();
        let variants = [(2, "auto"), (2, "approve"), (3, "auto"), (3, "approve")];
        files
            .iter()
            .flat_map(|file| variants.map(|(regions, mode)| Self::Written { file: file.clone(), regions, mode }))
            .collect()
    }

    /// Returns the shape of a name such as `cold/2/auto` or `drawn/17`.
    pub(super) fn named(name: &str) -> Self {
        match name.strip_prefix("drawn/") {
            Some(seed) => Self::Drawn(seed.parse().unwrap()),
            None => Self::all().into_iter().find(|shape| shape.to_string() == name).expect(name),
        }
    }

    /// Returns its configuration, without what all shapes have in common.
    pub(super) fn text(&self) -> String {
        match self {
            Self::Written { file, .. } => {
                self.vary(&std::fs::read_to_string(path(&format!("src/simulation/tests/shapes/{file}.toml"))).unwrap())
            }
            Self::Drawn(seed) => draw_shape(*seed),
        }
    }

    fn vary(&self, text: &str) -> String {
        let Self::Written { regions, mode, .. } = self else { return text.to_owned() };
        let text = text.replace("\"auto\"", &format!("{mode:?}"));
        if *regions == 2 {
            return text;
        }
        text.replace("\"west\"]", "\"west\", \"north\"]").replace("\"us-west-2\"]", "\"us-west-2\", \"eu-west-1\"]")
    }

    pub(super) fn model(&self) -> Model {
        self.load(&self.text())
    }

    /// Returns the model of one service that has the databases of all services, and the other parts of the last one.
    pub(super) fn merged(&self) -> Model {
        let text = self.text();
        let (first, last) = (text.find("[services.").unwrap(), text.rfind("[services.").unwrap());
        let is_missing = |line: &&str| line.starts_with("database.") && !text[last..].contains(line);
        let databases = Vec::from_iter(text[first..last].lines().filter(is_missing));
        self.load(&format!("{}{}{}\n", &text[..first], &text[last..], databases.join("\n")))
    }

    fn load(&self, own: &str) -> Model {
        super::choose_packing();
        // A drawn shape takes the place of any file, for the sake of `conf.d`.
        let file = if let Self::Written { file, .. } = self { file } else { "stateless" };
        let main = path(&format!("src/simulation/tests/shapes/{file}.toml"));
        let texts = source_files(&main).into_iter().map(|file| {
            let text = if file == main { own.to_owned() } else { self.vary(&std::fs::read_to_string(&file).unwrap()) };
            (file, text)
        });
        let loaded = load_texts(&LoadOptions::file_only(&main), &texts.collect());
        Model::new(&loaded.unwrap_or_else(|error| panic!("{self}: {error}")))
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Written { file, regions, mode } => write!(formatter, "{file}/{regions}/{mode}"),
            Self::Drawn(seed) => write!(formatter, "drawn/{seed}"),
        }
    }
}

//! Connects window probes to their sources, and filters out failures caused by local isolation.

use crate::detect::monitor::Monitor;
use crate::detect::window::Window;
use crate::model::{MonoTime, Now};

impl Monitor {
    /// Updates the windows from the settings. An existing window over the same probes keeps its samples.
    pub(crate) fn rebuild_windows(&mut self) {
        self.windows_by_source = vec![Vec::new(); self.detectors.len()];
        self.windows.clear();
        for index in 0..self.detectors.len() {
            let detector = &mut self.detectors[index];
            let Some(settings) = detector.settings.window.clone() else {
                detector.window = None;
                continue;
            };
            self.windows.push(index);
            for source in settings.of.iter().filter_map(|source| self.index.get(source)) {
                self.windows_by_source[*source].push(index);
            }
            detector.window.get_or_insert_with(|| Box::new(Window::new(*settings)));
        }
    }

    /// Returns whether this daemon was connected when an observation started, or `None` if that is not known yet.
    pub(crate) fn was_connected_at(&self, started: MonoTime) -> Option<bool> {
        let settings = &self.settings;
        if settings.anchors.is_empty() {
            let has_response =
                settings.witnesses.iter().any(|witness| self.has_responded_since(&witness.name, started));
            return (has_response || settings.witnesses.is_empty()).then_some(true);
        }
        let (mut answered, mut pending) = (0, 0);
        for anchor in settings.anchors.iter().filter_map(|anchor| self.index.get(anchor)) {
            let anchor = &self.detectors[*anchor];
            match anchor.latest.as_ref().filter(|latest| latest.started >= started) {
                Some(latest) => answered += u32::from(anchor.last_up == Some(latest.started)),
                None => pending += 1,
            }
        }
        let needed = settings.anchors_at_least;
        if answered >= needed {
            Some(true)
        } else if answered + pending < needed {
            Some(false)
        } else {
            None
        }
    }

    /// Returns true if too few anchors responded to their latest attempts.
    pub(crate) fn are_anchors_lost(&self) -> bool {
        let anchors = self.settings.anchors.iter().filter_map(|anchor| self.index.get(anchor));
        let lost = anchors.filter(|anchor| {
            let anchor = &self.detectors[**anchor];
            anchor.latest.as_ref().is_some_and(|latest| anchor.last_up != Some(latest.started))
        });
        let remaining = self.settings.anchors.len().saturating_sub(lost.count());
        remaining < self.settings.anchors_at_least as usize
    }

    pub(crate) fn resolve_deferred_failures(&mut self, now: Now) {
        for &index in &self.windows {
            let max_age = self.detectors[index].settings.max_age.get();
            let taken = self.detectors[index].window.take_if(|window| window.has_deferred_failures());
            let Some(mut window) = taken else { continue };
            window.resolve_deferred(now.mono.minus(max_age), |started| self.was_connected_at(started));
            self.detectors[index].window = Some(window);
        }
    }
}

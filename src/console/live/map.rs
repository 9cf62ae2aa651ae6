//! The map: a column for each region, and a tile for each service in the column where it runs. A service has the same
//! place in every column, so its tile crosses over to the outline of its standby. Many services are a grid.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;

use serde::Serialize;

use super::elements::{Line, Tone};
use super::fleet::{Service, State};
use super::inputs::Inputs;
use kernel::model::time_format::format_span;
use kernel::model::{Health, RegionName, Role};
use kernel::report::part_names::{probe_title, probe_title_in};
use kernel::report::view::{ProbeView, StandbyState};

/// The tiles in a row, and the size of a tile's slot in the units of the drawing.
const ROW_LEN: usize = 4;
const SLOT: usize = 100;
/// With more rows than this, the map is a grid.
const MAX_ROWS: usize = 8;
const MAX_WALL_ROWS: usize = 5;
/// Maximum number of cells in a region.
const MAX_CELLS: usize = 1000;
const MAX_PROBES: usize = 4;
/// The page of one service shows each of its parts, up to this many.
const MAX_PARTS: usize = 12;

/// The services that run in a region, and its probes.
type Column<'a> = (Vec<&'a Service<'a>>, Vec<&'a ProbeView>);

#[derive(Serialize)]
pub(super) struct Map {
    pub(super) is_grid: bool,
    density: &'static str,
    pub(super) regions: Vec<Region>,
}

#[derive(Serialize)]
pub(super) struct Region {
    name: String,
    tone: Tone,
    health: String,
    summary: String,
    pub(super) count: usize,
    rows: Vec<Row>,
    /// On the page of a service: the SVG path of its dependencies and dependents.
    pub(super) edges: String,
    cells: Vec<Tile>,
    omitted: usize,
    probes: Vec<Line>,
}

#[derive(Serialize)]
struct Row {
    /// The number of the wave that begins with this row.
    wave: Option<usize>,
    tiles: Vec<Option<Tile>>,
}

#[derive(Serialize)]
struct Tile {
    name: String,
    href: String,
    state: State,
    tone: Tone,
    label: String,
    is_standby: bool,
}

#[derive(Serialize)]
pub(super) struct Count {
    state: State,
    tone: Tone,
    label: &'static str,
    count: usize,
}

/// Counts the services in each state. This is also the key of the map.
pub(super) fn counts(cx: &Inputs<'_>) -> Vec<Count> {
    let mut counts: BTreeMap<State, usize> = BTreeMap::new();
    if cx.services.len() > 1 {
        for service in &cx.services {
            *counts.entry(service.state).or_default() += 1;
        }
    }
    counts.into_iter().map(|(state, count)| Count { state, tone: state.tone(), label: state.label(), count }).collect()
}

pub(super) fn map(cx: &Inputs<'_>) -> Map {
    let services = mapped_services(cx);
    let rows = arrange(&services).filter(|rows| !cx.target.is_wall() || rows.len() <= MAX_WALL_ROWS);
    let mut columns: BTreeMap<Option<&RegionName>, Column<'_>> = BTreeMap::new();
    for service in services.iter().copied() {
        columns.entry(service.region).or_default().0.push(service);
        for standby in service.placement.iter().flat_map(|placement| &placement.standbys) {
            columns.entry(Some(&standby.region)).or_default();
        }
    }
    for probe in cx.status.probes.iter().filter(|probe| !probe.anchor) {
        let region = probe.region.as_ref();
        if region.is_some() || columns.contains_key(&None) {
            let (_, probes) = columns.entry(region).or_default();
            if is_probe_shown(cx, probe) {
                probes.push(probe);
            }
        }
    }
    // The predicted loss on a tile is more exact than a probe's own figure, and two numbers would confuse.
    let shows_lag = services.iter().all(|service| service.scenario.predicted_loss.is_none());
    let is_pair = columns.len() == 2;
    let density = match services.len() {
        ..=150 => "",
        151..=500 => "dense",
        _ => "tiny",
    };
    let regions = columns.into_iter().map(|(name, (mut running, probes))| {
        let mut region = region(cx, name, running.len(), probes, shows_lag);
        match &rows {
            Some(rows) => draw_waves(cx, &mut region, name, rows, is_pair),
            None => {
                running.sort_by_key(|service| service.state);
                region.cells = running.iter().take(MAX_CELLS).map(|service| tile(cx, service)).collect();
                region.omitted = running.len() - region.cells.len();
            }
        }
        region
    });
    let regions = regions.collect();
    Map { is_grid: rows.is_none(), density, regions }
}

/// Returns the services of the page. The page of one service also shows its neighbours in the order of `after`.
fn mapped_services<'a>(cx: &Inputs<'a>) -> Vec<&'a Service<'a>> {
    let ([own], Some(name), None) = (&cx.services[..], &cx.target.service, &cx.target.incident) else {
        return cx.services.clone();
    };
    let is_neighbour = |other: &&Service<'a>| {
        other.name == own.name
            || other.scenario.after.contains(name)
            || own.scenario.after.iter().any(|dependency| dependency.as_str() == other.name)
    };
    cx.fleet.services.iter().filter(is_neighbour).collect()
}

/// On the page of a service, only the probes that its condition names or that are named after it are shown.
fn is_probe_shown(cx: &Inputs<'_>, probe: &ProbeView) -> bool {
    let ([service], Some(_)) = (&cx.services[..], &cx.target.service) else { return true };
    let name = probe.name.as_str();
    cx.fleet.services.len() == 1
        || name.strip_prefix(service.name).is_some_and(|rest| rest.starts_with('-'))
        || service.scenario.condition.split([' ', ',', '(', ')']).any(|word| word == name)
}

/// Arranges the services in rows, wave by wave, each near its dependencies. Returns `None` if they are too many.
fn arrange<'a>(services: &[&'a Service<'a>]) -> Option<Vec<Vec<&'a Service<'a>>>> {
    if services.len() > MAX_ROWS * ROW_LEN {
        return None;
    }
    let mut waves: BTreeMap<usize, Vec<&Service<'a>>> = BTreeMap::new();
    for service in services.iter().copied() {
        waves.entry(service.wave).or_default().push(service);
    }
    let mut rows: Vec<Vec<&Service<'a>>> = Vec::new();
    for mut wave in waves.into_values() {
        let centers = centers(&rows);
        wave.sort_by_cached_key(|service| {
            let above = service.scenario.after.iter().filter_map(|name| centers.get(name.as_str()));
            let (sum, count) = above.fold((0_usize, 0_usize), |(sum, count), (x, _)| (sum + *x, count + 1));
            (sum / count.max(1), service.name)
        });
        let row_len = wave.len().div_ceil(wave.len().div_ceil(ROW_LEN));
        rows.extend(wave.chunks(row_len).map(<[_]>::to_vec));
    }
    (rows.len() <= MAX_ROWS).then_some(rows)
}

/// Returns the center of each service's slot. Rows are centered.
fn centers<'a>(rows: &[Vec<&Service<'a>>]) -> HashMap<&'a str, (usize, usize)> {
    let mut centers = HashMap::new();
    for (y, row) in rows.iter().enumerate() {
        for (x, service) in row.iter().enumerate() {
            centers.insert(service.name, ((ROW_LEN - row.len() + 2 * x + 1) * SLOT / 2, y * SLOT + SLOT / 2));
        }
    }
    centers
}

fn draw_waves(
    cx: &Inputs<'_>,
    region: &mut Region,
    name: Option<&RegionName>,
    rows: &[Vec<&Service<'_>>],
    is_pair: bool,
) {
    let centers = centers(rows);
    let wave_of = |row: &Vec<&Service<'_>>| row.first().map(|service| service.wave);
    let mut previous_wave = None;
    for row in rows {
        let mut tiles = Vec::new();
        for service in row {
            if service.region != name {
                tiles.push(standby_tile(cx, service, name, is_pair));
                continue;
            }
            tiles.push(Some(tile(cx, service)));
            // Among all services, lines cross and merge, and seem to join services that do not depend on each other.
            let own = cx.target.service.as_ref().map(|name| name.as_str());
            let shown =
                service.scenario.after.iter().filter(|name| own == Some(service.name) || own == Some(name.as_str()));
            for from in shown.filter_map(|name| centers.get(name.as_str())) {
                draw_edge(&mut region.edges, rows, *from, centers[service.name]);
            }
        }
        let has_waves = rows.first().and_then(wave_of) != rows.last().and_then(wave_of);
        let starts_wave = has_waves && wave_of(row) != previous_wave;
        region.rows.push(Row { wave: if starts_wave { wave_of(row) } else { None }, tiles });
        previous_wave = wave_of(row);
    }
}

/// Draws a line from the lower edge of one tile to the upper edge of another. It crosses the rows between them in the
/// gap between two tiles, so that it does not seem to start at one of those.
fn draw_edge(path: &mut String, rows: &[Vec<&Service<'_>>], (mut x, from_y): (usize, usize), to: (usize, usize)) {
    const HALF_HEIGHT: usize = SLOT * 3 / 10;
    let _infallible = write!(path, "M{x} {}", from_y + HALF_HEIGHT);
    for (index, row) in rows.iter().enumerate().take(to.1 / SLOT + 1).skip(from_y / SLOT + 1) {
        let (center, middle) = (index * SLOT + SLOT / 2, index * SLOT);
        let gaps = (0..=row.len()).map(|gap| (ROW_LEN - row.len() + 2 * gap) * SLOT / 2);
        let next = if center == to.1 { to.0 } else { gaps.min_by_key(|gap| gap.abs_diff(to.0)).unwrap_or(to.0) };
        let _infallible = write!(path, "C{x} {middle} {next} {middle} {next} {}", center - HALF_HEIGHT);
        if center != to.1 {
            let _infallible = write!(path, "V{}", center + HALF_HEIGHT);
        }
        x = next;
    }
}

fn tile(cx: &Inputs<'_>, service: &Service<'_>) -> Tile {
    Tile {
        name: service.name.to_owned(),
        href: cx.service_href(service.name),
        state: service.state,
        tone: service.state.tone(),
        label: service.state.label().to_owned(),
        is_standby: false,
    }
}

/// Returns the outline of a service in a region where it does not run, if it could run there or has left it.
fn standby_tile(cx: &Inputs<'_>, service: &Service<'_>, region: Option<&RegionName>, is_pair: bool) -> Option<Tile> {
    let scenario = service.scenario;
    let ready = |is_target: bool| match scenario.predicted_loss {
        Some(lag) if is_target && scenario.rpo.is_some_and(|rpo| lag > rpo) => {
            (Tone::Bad, format!("lag {}", format_span(lag.get())))
        }
        Some(lag) if is_target => (Tone::Plain, format!("lag {}", format_span(lag.get()))),
        _ => (Tone::Plain, "standby".to_owned()),
    };
    let (tone, label) = match service.placement {
        Some(placement) => match placement.standbys.iter().find(|standby| Some(&standby.region) == region)?.state {
            StandbyState::Ready if service.claims.zip(region).is_some_and(|(own, at)| own.unlike.contains(at)) => {
                (Tone::Warn, "differs".to_owned())
            }
            StandbyState::Ready => ready(Some(&placement.target) == region),
            state => (Tone::Warn, state.to_string()),
        },
        None if service.moved.is_some() => {
            (scenario.region.as_ref() == region).then(|| (Tone::Plain, "left".to_owned()))?
        }
        None if scenario.plan.is_some() && (is_pair || scenario.fails_over_to.as_ref() == Some(region?)) => ready(true),
        None => return None,
    };
    Some(Tile { tone, label, is_standby: true, ..tile(cx, service) })
}

fn region(
    cx: &Inputs<'_>,
    name: Option<&RegionName>,
    count: usize,
    mut probes: Vec<&ProbeView>,
    shows_lag: bool,
) -> Region {
    let with = |health: Health| probes.iter().filter(|probe| probe.health_for_its_role() == health).count();
    let (tone, health) = match (with(Health::Down), with(Health::Unknown), probes.len()) {
        (_, _, 0) => (Tone::Plain, "no probes".to_owned()),
        (0, 0, _) => (Tone::Good, "up".to_owned()),
        (0, unknown, all) => (Tone::Warn, format!("{unknown} of {all} probes unknown")),
        (down, _, all) if down == all => (Tone::Bad, "down".to_owned()),
        (down, _, all) => (Tone::Bad, format!("{down} of {all} probes down")),
    };
    // Of many probes, a few that are not up stand for the others.
    if probes.len() > if cx.services.len() == 1 { MAX_PARTS } else { MAX_PROBES } {
        probes.retain(|probe| probe.health_for_its_role() != Health::Up || probe.degraded);
        probes.truncate(if probes.len() > MAX_PROBES { 1 } else { MAX_PROBES });
    }
    Region {
        name: name.map_or("No region given", RegionName::as_str).to_owned(),
        tone,
        health,
        summary: format!("{count} {} here", if count == 1 { "service" } else { "services" }),
        count,
        rows: Vec::new(),
        edges: String::new(),
        cells: Vec::new(),
        omitted: 0,
        probes: probes
            .into_iter()
            .map(|probe| probe_line(cx, probe, shows_lag))
            .chain(process_lines(cx, name))
            .collect(),
    }
}

/// Says which processes run in a region, on a page about one service.
fn process_lines(cx: &Inputs<'_>, region: Option<&RegionName>) -> Vec<Line> {
    let ([service], Some(region)) = (&cx.services[..], region) else { return Vec::new() };
    let line = |probe: &ProbeView| {
        let part = probe_title_in(probe, service.name, region.as_str())?;
        let running = probe.facts.as_ref()?.figures.iter().find(|figure| figure.name == ProbeView::RUNNING)?;
        let (tone, state) = match probe.health {
            Health::Up if running.value > 0.0 => (Tone::Good, "runs"),
            Health::Up if service.region == Some(region) => (Tone::Warn, "is stopped"),
            Health::Up => (Tone::Good, "is stopped"),
            Health::Down | Health::Unknown => (Tone::Warn, "cannot be checked"),
        };
        Some(Line::new(tone, format!("{part} {state}")))
    };
    cx.status.probes.iter().filter(|probe| probe.region.is_none()).filter_map(line).take(MAX_PARTS).collect()
}

fn probe_line(cx: &Inputs<'_>, probe: &ProbeView, shows_lag: bool) -> Line {
    let owner = cx.fleet.services.iter().find_map(|service| Some((service, probe_title(probe, service.name)?)));
    let name = match &owner {
        Some((_, part)) if cx.services.len() == 1 => part.clone(),
        Some((service, part)) => format!("{}: {part}", service.name),
        None => probe.name.to_string(),
    };
    let is_second_primary = owner.is_some_and(|(service, _)| service.region != probe.region.as_ref())
        && probe.health == Health::Up
        && probe.facts.as_ref().is_some_and(|facts| facts.role == Some(Role::Primary));
    if is_second_primary {
        let state = if probe.is_read_only_primary() { "is fenced" } else { "takes writes" };
        return Line::new(Tone::Warn, format!("{name} {state}, and is no standby"));
    }
    let (tone, health) = match probe.health {
        Health::Up if probe.degraded => (Tone::Warn, "degraded"),
        Health::Up if probe.is_read_only_primary() => (Tone::Warn, "read-only"),
        Health::Up => (Tone::Good, "up"),
        Health::Down if probe.health_for_its_role() == Health::Up => (Tone::Good, "down"),
        Health::Down => (Tone::Bad, "down"),
        Health::Unknown => (Tone::Warn, "unknown"),
    };
    let facts = if probe.health == Health::Up { probe.facts.as_ref() } else { None };
    let role =
        facts.and_then(|facts| facts.role).map(|role| if role == Role::Primary { ", primary" } else { ", replica" });
    let lag = match facts.and_then(|facts| facts.lag) {
        Some(lag) if shows_lag => Some(format!(", lag {}", format_span(lag.time))),
        _ => None,
    };
    let reason = if probe.why.is_empty() { String::new() } else { format!(" ({})", probe.why) };
    Line::new(tone, format!("{name} is {health}{}{}{reason}", role.unwrap_or_default(), lag.unwrap_or_default()))
}

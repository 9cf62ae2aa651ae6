"""For each of the daemon's rules against harm, a history that is right with it, and must be wrong without it."""

from layout import Layout

# The keys are the values of FAILOVERD_BREAKS_RULE: see `Harm` in src/model/sabotage.rs.
HISTORIES = {
    "serving-side-ignored": (Layout(), ["move by hand to west"]),
    "router-unproved": (Layout(), ["silent router", "bad-health-page shop east"]),
    "same-fault-ignored": (Layout(), ["bad-release shop west", "bad-health-page shop east", "reload"]),
    "rpo-ignored": (Layout(), ["cut-database east west", "bad-health-page shop east"]),
    "unknown-loss-ignored": (
        Layout(),
        ["known test in west", "kill-daemon control for 3 s", "bad-health-page shop east"],
    ),
    "answer-never-lapses": (Layout(mode="approve", denies=True), ["bad-health-page shop east", "lose east"]),
    "operator-ignored": (Layout(regions=3), ["switchover shop --to west", "choose north at before_promotion"]),
}

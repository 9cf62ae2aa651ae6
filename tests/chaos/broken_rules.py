"""For each of the daemon's rules against harm, a history that is right with it, and must be wrong without it."""

from layout import Layout

# The keys are the values of FAILOVERD_BREAKS_RULE: see src/kernel/model/broken_rule.rs.
HISTORIES = {
    "serving-side": (Layout(), ["move by hand to west"]),
    "router-first": (Layout(), ["silent router", "bad-health-page shop east"]),
    "move-helps": (Layout(), ["bad-release shop west", "bad-health-page shop east", "reload"]),
    "rpo": (Layout(), ["cut-database east west", "bad-health-page shop east"]),
    "unknown": (Layout(), ["known test in west", "kill-daemon control for 3 s", "bad-health-page shop east"]),
    "answer-lapses": (Layout(mode="approve", denies=True), ["bad-health-page shop east", "lose east"]),
    "operator-wins": (Layout(regions=3), ["switchover shop --to west", "choose north at before_promotion"]),
}

"""What has left the interface on purpose since the last release. The changelog gives a step for each."""

REMOVED = (
    r"\.give_up\b",
    r"\.LinkModel\.offer\b",
    r"^kv\.client\.Patience\b",
    r"^kv\.client\.Client(\.| takes | defaults )features\b",
    r"^birdhouse\.Spec\.release_defaults\b",
    r"^(spec\.|birdhouse\.Spec\b).*\b(former_power|ideal_receivers|table_order|strict_positions)\b",
    r"^(spec\.|birdhouse\.Spec\b).*\bduty_cycle_pauses\b",
    r"^(spec\.|birdhouse\.Spec(\.| takes | defaults ))defaults\b",
    r"^campaign/campaign\.json: \.(defaults|old_links|old_loss_and_tcp|old_radios)\b",
    r"^summary\.json: .*\.at_least_s is number$",  # The key stays; that run's recovery is now known.
    r"\b(woodland-0\.3|indoor-0\.3|device-0\.2)\b",
    r"\bbad[-_](rows|records)[-_]max (defaults )?to 100$",  # The default is now a share.
)
"""Regular expressions for facts in `last_release/`. A new release empties the list."""

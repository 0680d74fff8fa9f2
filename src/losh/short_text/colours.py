"""Words for colours. They stand alone, so that a change of other words pairs no clips again."""

COMMON_COLOURS = ("black", "white", "gray", "brown", "red", "yellow", "green", "blue")
BASIC_COLOURS = frozenset({*COMMON_COLOURS, "orange", "pink", "purple"})
"""The eleven basic colour terms of English."""
_SHADES = (
    "grey violet beige golden gold silver blond blonde dark light bright navy maroon burgundy "
    "turquoise tan colorful colored striped stripped plaid checkered spotted dotted camouflage "
    "grayish brownish whitish reddish"
)
COLOURS = BASIC_COLOURS | frozenset(_SHADES.split())
"""With shades and patterns."""

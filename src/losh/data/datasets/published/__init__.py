"""The published datasets, one module each, named as `kind` in params.yaml."""

import pkgutil


def kinds() -> list[str]:
    """Return the values that `kind` takes for a published dataset; imports none of them."""
    return sorted(module.name for module in pkgutil.iter_modules(__path__))

"""Help of one screen for a command with many options."""

from collections import defaultdict
from typing import Any

import typer
from typer.core import TyperCommand

SHOW_ALL = "losh.help_all"
TYPED = "losh.typed"
"""In a context's `meta`: the options in the order of the command line, with their repeats."""


class GroupedHelp(TyperCommand):
    """--help explains the options without a `rich_help_panel` and only names the others."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Also note `TYPED`, since each option gets only its own values."""
        _, _, typed = self.make_parser(ctx).parse_args([*args])
        ctx.meta[TYPED] = [param.opts[0] for param in typed]
        return super().parse_args(ctx, args)

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """Write the common options, then the groups."""
        common, groups = [], defaultdict(list)
        for param in self.get_params(ctx):
            if record := param.get_help_record(ctx):
                if group := getattr(param, "rich_help_panel", None):
                    groups[group].append((param.opts[0], record))
                elif param.param_type_name == "option" and param.name != "help":
                    common.append(record)
        with formatter.section("Options"):
            formatter.write_dl(common)
        if not ctx.meta.get(SHOW_ALL):
            names = {group: " ".join(name for name, _ in rows) for group, rows in groups.items()}
            with formatter.section("More options"):
                formatter.write_dl(list(names.items()))
            return
        for group, rows in groups.items():
            with formatter.section(group):
                formatter.write_dl([record for _, record in rows])


def show_all(ctx: typer.Context, wanted: bool) -> None:
    """Print the help with every option explained: the callback of --help-all."""
    if wanted:
        ctx.meta[SHOW_ALL] = True
        print(ctx.get_help())
        raise typer.Exit

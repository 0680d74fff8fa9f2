"""How Sphinx builds the site out of the Markdown pages (`make docs`).

The source folder is the repository's root, so that a link means the same in the site as in the
files. Nothing is fetched, neither when the site is built nor when it is looked at.
"""

import re
from pathlib import Path

project = "LoSh"
root_doc = "README"
extensions = ["myst_parser"]
include_patterns = [
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "docs/*.md",
    "docs/reference/*.md",
    "docs/video_tool/*.md",
    "examples/README.md",
    "tests/README.md",
]
# Folders that Sphinx need not walk through.
exclude_patterns = [
    ".*",
    "build",
    "data",
    "metrics",
    "scratch",
    "site",
    "src",
    "tests/[!R]*",
    "tmp",
]

myst_heading_anchors = 4  # as the hosts of repositories make them
nitpicky = True  # a link without a target is a fault

html_theme = "furo"
html_title = "LoSh"
html_copy_source = False
html_show_copyright = False
html_theme_options = {"footer_icons": []}

TOPIC = re.compile(r"^\| (.+?) \| (\[.+) \|$", re.MULTILINE)  # a row of the README's table of pages
PAGE = re.compile(r"\]\(([\w./]+)\.md[)#]")  # a link, with or without an anchor


def setup(app):
    """Add to the build: the README's table of pages is the side bar; site/index.html opens it."""
    app.connect("source-read", add_side_bar)
    app.connect("build-finished", add_front_door)


def add_side_bar(app, page, source):
    """Add a hidden list of each topic's pages to the front page of each manual."""
    if page not in (root_doc, "docs/video_tool/README"):
        return
    for title, links in TOPIC.findall(source[0].partition("\n## Documentation\n")[2]):
        pages = PAGE.findall(links)
        listed = "\n".join([":hidden:", f":caption: {title}", "", *pages])
        source[0] += f"\n```{{toctree}}\n{listed}\n```\n"


def add_front_door(app, error):
    """Let the site's folder open at the README."""
    if error is None and app.builder.format == "html":
        front = '<!doctype html><meta http-equiv="refresh" content="0; url=README.html">'
        Path(app.outdir, "index.html").write_text(front + "\n", encoding="utf-8")

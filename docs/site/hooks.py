"""Adapts pages that are written for GitHub to MkDocs, and completes the navigation.

The site must work without the repository, so it includes the files outside docs/ that pages link
to, below repository/: Markdown as pages, images as they are, and sources as plain text.
"""

import collections
import fnmatch
import logging
import os
import pathlib
import posixpath
import re

from mkdocs.structure.files import File

ROOT = pathlib.Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
FENCE = re.compile(r"^ *```.*?^ *```", re.M | re.S)
# Code is matched first, so that it is never taken for a link.
LINK = re.compile(FENCE.pattern + r"|`[^`]*`"
                  r"|\[(?P<text>[^][]*)\]\((?!\w+:)(?P<path>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)",
                  re.M | re.S)

# A warning fails a strict build.
log = logging.getLogger("mkdocs.hooks")


def target_of(link, source):
    """Returns the path to which a link in the file `source` points."""
    target = pathlib.Path(os.path.normpath(source.parent / link["path"]))
    return target / "README.md" if (target / "README.md").exists() else target


def site_path(path):
    """Returns the name of a file in the site."""
    name = (path.relative_to(DOCS) if path.is_relative_to(DOCS)
            else "repository" / path.relative_to(ROOT)).as_posix()
    # Web servers leave out hidden files, and browsers download those of an unknown type.
    return name.replace("/.", "/") + ("" if path.suffix in (".md", ".png", ".svg") else ".txt")


def add_linked_files(files, config):
    pending = [pathlib.Path(file.abs_src_path) for file in files.documentation_pages()]
    for source in pending:
        for link in LINK.finditer(source.read_text()):
            if not link["path"] or not (target := target_of(link, source)).is_file():
                continue
            if target.is_relative_to(ROOT) and not files.get_file_from_path(site_path(target)):
                file = File(site_path(target), str(ROOT), config.site_dir, use_directory_urls=False)
                file.abs_src_path = str(target)
                files.append(file)
                if file.is_documentation_page():
                    pending.append(target)


def expand_nav(entries, unlisted):
    """Replaces the patterns in `entries`, and removes the pages that it lists from `unlisted`."""
    for entry in entries:
        title, value = next(iter(entry.items())) if isinstance(entry, dict) else (None, entry)
        if isinstance(value, list):
            yield {title: list(expand_nav(value, unlisted))}
            continue
        pages = sorted(fnmatch.filter(unlisted, value))
        unlisted.difference_update(pages)
        yield from pages if "*" in value else [entry]


def on_files(files, config):
    for name in ("site/hooks.py", "site/mkdocs.yml"):
        files.remove(files.get_file_from_path(name))
    add_linked_files(files, config)
    unlisted = {file.src_uri for file in files.documentation_pages()}
    config.nav = list(expand_nav(config.nav, unlisted))
    for page in sorted(unlisted):
        log.warning(f"{page} is not in the navigation; add it to docs/site/mkdocs.yml")
    return files


def rewrite_link(link, file):
    if not link["path"]:
        return link[0]
    target = target_of(link, pathlib.Path(file.abs_src_path))
    if not (target.exists() and target.is_relative_to(ROOT)):
        log.warning(f"{file.src_uri} links to {link['path']}, which is not in the repository")
        return link["text"]
    if target.is_dir():
        return f"{link['text']} (`{target.relative_to(ROOT)}/`)"
    path = posixpath.relpath(site_path(target), posixpath.dirname(file.src_uri) or ".")
    return f"[{link['text']}]({path}{link['anchor'] or ''})"


def reindent(markdown):
    """Yields the lines with four spaces for each level of a list, and empty lines between blocks.

    Python-Markdown requires both. On GitHub, the content of an item is aligned with its first word.
    """
    # The columns at which the content of the open list items begins, after 0 for the page.
    columns = [0]
    # The block that the previous line belongs to, or None after an empty line.
    block = None
    fence_indent = None
    for line in markdown.splitlines():
        text = line.lstrip(" ")
        indent = len(line) - len(text)
        if fence_indent is not None:
            yield "    " * (len(columns) - 1) + line[min(indent, fence_indent):]
            if text.startswith("```"):
                fence_indent = None
            continue
        if not text:
            yield ""
            block = None
            continue
        # Within a paragraph, only the number 1 starts a list.
        number = "1" if block in ("item", "text") and indent >= columns[-1] else r"\d+"
        item = re.match(rf"([*+-]|{number}\.) +", text)
        kind = ("item" if item else "fence" if text.startswith("```")
                else "table" if text.startswith("|") else "text")
        if kind == "text" and block in ("item", "text"):
            yield "    " * (len(columns) - 1) + text
            continue
        columns = [column for column in columns if column <= indent]
        # An empty line would split a table, or spread out a list.
        if block and not (block == kind and kind in ("table", "item")):
            yield ""
        if kind == "table":
            # GitHub needs this escape even in code, where Python-Markdown would show it.
            text = re.sub(r"`[^`]*`", lambda code: code[0].replace(r"\|", "|"), text)
        is_code = indent - columns[-1] >= 4 and kind == "text"
        yield "    " * (len(columns) - 1) + (line[columns[-1]:] if is_code else text)
        if item:
            columns.append(indent + item.end())
        fence_indent = indent if kind == "fence" else None
        block = None if is_code or text[0] == "#" else kind


def github_anchors():
    """Returns a function that makes the anchors of one page. A repeated heading gets a number."""
    seen = collections.Counter()

    def slugify(heading, _separator):
        anchor = re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
        seen[anchor] += 1
        return anchor if seen[anchor] == 1 else f"{anchor}-{seen[anchor] - 1}"

    return slugify


def on_page_markdown(markdown, page, config, files):
    config.mdx_configs["toc"]["slugify"] = github_anchors()
    return "\n".join(reindent(LINK.sub(lambda link: rewrite_link(link, page.file), markdown)))

#!/usr/bin/env python3
"""Applies the mutant patches to copies of the source files.

A file in patches/ holds entries of this form, with optional "# comment" lines between them:

    @file raft/election.cc
    @find
    <code>
    @replace
    <code that calls mutant(Mutant::k...)>
    @end

Code is compared by C++ tokens, so whitespace and comments do not matter. Each @find must match
exactly once in the unpatched file, and matches must not overlap.
"""

import argparse
import re
import sys
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
INCLUDE = '#include "jepsen/mutants/mutant.h"\n'

TOKEN = re.compile(
    r"""(?P<comment> //[^\n]* | /\*.*?\*/ )
      | R"(?P<delimiter>[^(\s]*)\(.*?\)(?P=delimiter)"
      | "(?:\\.|[^"\\\n])*" | '(?:\\.|[^'\\\n])*'
      | \d(?:'?[\w.])* | \w+
      | :: | -> | && | \|\| | \+\+ | -- | <=> | [-+*/%&|^<>=!]= | \S""",
    re.VERBOSE | re.DOTALL,
)
ENTRY = re.compile(
    r"@file (\S+)\n@find\n((?:(?!@).*\n)+)@replace\n((?:(?!@).*\n)+)@end$", re.MULTILINE
)
BLANK_OR_COMMENT = re.compile(r"(?:\s+|#.*)*")
MUTANT = re.compile(r"\bMutant::(k\w+)")


@dataclass
class Patch:
    origin: str  # patch file and line, for error messages
    path: str
    find: str
    replace: str


def tokenize(code):
    return [token for token in TOKEN.finditer(code) if not token["comment"]]


def read_patches(errors):
    patches = []
    for file in sorted((HERE / "patches").glob("*.txt")):
        text = file.read_text(encoding="utf-8")
        position = 0
        while (position := BLANK_OR_COMMENT.match(text, position).end()) < len(text):
            line = text.count("\n", 0, position) + 1
            origin = f"{file.relative_to(ROOT)}:{line}"
            entry = ENTRY.match(text, position)
            if not entry or not tokenize(entry[2]):
                errors.append(f"{origin}: expected @file, @find, @replace and @end")
                break
            patches.append(Patch(origin, *entry.groups()))
            position = entry.end()
    return patches


def patch_source(source, patches, errors):
    """Returns the source with all of its patches applied."""
    tokens = tokenize(source)
    texts = [token[0] for token in tokens]
    edits = []
    for patch in patches:
        find = [token[0] for token in tokenize(patch.find)]
        matches = [i for i in range(len(texts)) if texts[i:i + len(find)] == find]
        if len(matches) == 1:
            matched = tokens[matches[0]:matches[0] + len(find)]
            edits.append((matched[0].start(), matched[-1].end(), patch))
        else:
            errors.append(f"{patch.origin}: {len(matches)} matches in {patch.path}, expected 1")

    result, position, previous = INCLUDE, 0, None
    for start, end, patch in sorted(edits, key=lambda edit: edit[0]):
        if start < position:
            errors.append(f"{patch.origin}: overlaps {previous.origin}")
        # The newline that ends the replacement also ends any comment in it.
        result += source[position:start] + " " + patch.replace
        position, previous = end, patch
    return result + source[position:]


def check_mutant_list(patches, errors):
    lists = (HERE / "mutant_list.h", HERE / "directed_mutants.h")
    listed = {name for path in lists for name in MUTANT.findall(path.read_text(encoding="utf-8"))}
    used = {name: patch for patch in patches for name in MUTANT.findall(patch.replace)}
    errors.extend(f"mutant_list.h: {name} has no patch" for name in sorted(listed - used.keys()))
    for name in sorted(used.keys() - listed):
        errors.append(f"{used[name].origin}: {name} is not in mutant_list.h")


def patch_all(errors):
    """Returns the patched text of each affected file, keyed by its path in the repository."""
    patches = read_patches(errors)
    check_mutant_list(patches, errors)
    by_path = defaultdict(list)
    for patch in patches:
        by_path[patch.path].append(patch)
    files = {}
    for path, group in sorted(by_path.items()):
        if (ROOT / path).is_file():
            files[path] = patch_source((ROOT / path).read_text(encoding="utf-8"), group, errors)
        else:
            errors.append(f"{group[0].origin}: {path} does not exist")
    return files


def write_copies(files, directory):
    """Updates the copies. Unchanged files keep their timestamps, so they are not recompiled."""
    for old in [*directory.rglob("*.h"), *directory.rglob("*.cc")]:
        stale = old.relative_to(directory).as_posix() not in files
        if stale and old.read_text(encoding="utf-8").startswith(INCLUDE):
            old.unlink()
    for path, text in files.items():
        copy = directory / path
        if not copy.exists() or copy.read_text(encoding="utf-8") != text:
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(text, encoding="utf-8")


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("--check", action="store_true", help="verify the patches and write nothing")
    mode.add_argument(
        "--output", type=Path, metavar="DIR", help="write the patched files and print their paths"
    )
    arguments = parser.parse_args()
    if arguments.output and arguments.output.resolve() == ROOT:
        parser.error("--output must not be the source directory")

    errors = []
    files = patch_all(errors)
    if errors:
        sys.exit("\n".join(errors))
    if arguments.output:
        write_copies(files, arguments.output)
        print("\n".join(files))


if __name__ == "__main__":
    main()

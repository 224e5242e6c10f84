"""Generates the references of commands, settings and metrics in docs/reference from the programs.

    python3 -Bm tests.e2e.documentation.reference_pages build/dev/bin [--check]
"""

import argparse
import collections
import itertools
import os
import pathlib
import re
import sys
import textwrap
import typing

from tests.harness import DOCS, Cluster, output_of, run

# An option that this many commands share is described at the top of the page.
COMMON_OPTION_USES = 10
# A list in the help of CLI11, such as "Options:". The text of its entries begins in column 30.
SECTION = re.compile(r"\n*(\S.*?):?\n(?=  \S.{26} \S|.*\n {30}\S)((?:  .*\n)+)")


class Argument(typing.NamedTuple):
    # Such as "-s,--shards", or "STREAM" for a positional argument.
    name: str
    # Such as "FILE"; empty for a switch.
    value: str
    help: str

    @property
    def short_form(self):
        return f"`{self.name.split(',')[-1]}`"

    def list_item(self):
        return wrap(f"* `{self.name}{self.value and ' '}{self.value}`: {escape(self.help)}", "  ")


class Command(typing.NamedTuple):
    name: str
    summary: str
    usage: str
    arguments: list
    # The subcommands under each heading of the help.
    groups: dict
    footer: str

    def descendants(self):
        for command in itertools.chain(*self.groups.values()):
            yield command
            yield from command.descendants()


class Metric(typing.NamedTuple):
    name: str
    type: str
    help: str
    labels: str


def escape(text):
    """Turns a help text into Markdown. Flags and quoted examples become code."""
    code = r"(?<![\w=])['`]([^'`]+)['`](?!\w)|(?<![\w-])(--[a-z][\w=-]*\w|__\w+)"
    entities = {"<": "&lt;", "*": r"\*", "\\": r"\\"}
    return re.sub(code + r"|[<*\\]",
                  lambda found: entities.get(found[0]) or f"`{found[1] or found[2]}`", text)


def wrap(text, indent=""):
    return textwrap.fill(text, 120, subsequent_indent=indent, break_long_words=False,
                         break_on_hyphens=False)


def sentence(text):
    return text[:1].upper() + text[1:].rstrip(".") + "."


def table(heading, rows):
    lines = [" | ".join(cell.replace("|", r"\|") for cell in row) for row in [heading, *rows]]
    lines.insert(1, " | ".join("---" for _ in heading))
    return "\n".join(f"| {line} |" for line in lines)


def page(title, source, *blocks):
    notice = f"*`./dev docs` generates this page from {source}. Do not edit it.*"
    return "\n\n".join(filter(None, [f"# {title}", notice, *blocks])) + "\n"


def own_variables():
    """Returns the changes to the environment that keep the caller's settings out of the pages."""
    return {name: None for name in os.environ if name.startswith(("LOGD_", "LOGCTL_"))}


def entries_of(section):
    """Yields the words of the left column, and the text of the right one."""
    for entry in re.split(r"\n(?=  \S)", section.rstrip()):
        # If the left column is too long, the text begins on the next line.
        column = entry.index("\n") if "\n" in entry and entry[28:30] != "  " else 30
        yield entry[:column].split(), " ".join(entry[column:].split())


def read_command(program, *words):
    """Parses the help of a command and of its subcommands."""
    text = output_of(run(program, *words, "--help", env=own_variables()))
    head = re.match(r"(.*?)\nUsage: (.*?)\n", text, re.S)
    arguments, groups, end = [], {}, head.end()
    while (section := SECTION.match(text, end)) and not section[1].startswith("Example"):
        end = section.end()
        for (name, *notes), meaning in entries_of(section[2]):
            if name[0].islower():
                subcommand = read_command(program, *words, name.rstrip(","))
                groups.setdefault(section[1], []).append(subcommand)
            elif name[0] != "-":
                arguments.append(Argument(name, "", meaning))
            elif name != "-h,--help":
                value = notes[0].replace("TEXT", "VALUE") if notes and notes[0].isupper() else ""
                arguments.append(Argument(name, value,
                                          meaning + (" (required)" if "REQUIRED" in notes else "")))
    assert groups or not head[2].endswith("SUBCOMMAND"), f"cannot parse the commands in:\n{text}"
    return Command(" ".join([program.name, *words]), head[1], head[2], arguments, groups,
                   text[end:])


def link_to(command):
    return f"[`{command.name.partition(' ')[2]}`](#{command.name.replace(' ', '-')})"


def describe_arguments(command, common, described):
    """Returns a list. `described` maps each option to the first command that has it."""
    items, repeated = [], collections.defaultdict(list)
    for argument in command.arguments:
        if argument in common:
            repeated[" ([common](#common-options))"].append(argument.short_form)
        elif argument.name[0] != "-":
            # "NAME: The name" adds nothing to the synopsis.
            if not re.fullmatch(r"The name( of the \w+)?", argument.help):
                items.append(argument.list_item())
        elif described.setdefault(argument, command) is command:
            items.append(argument.list_item())
        else:
            repeated[f" as for {link_to(described[argument])}"].append(argument.short_form)
    for where, flags in repeated.items():
        items.append(wrap(f"* {', '.join(flags)}{where}", "  "))
    return "\n".join(items)


def example_of(command, top):
    """Returns the first example of a command in its own help, or else in that of `top`."""
    if command.groups:
        return ""
    pattern = rf"^  (?! )(?=.*{command.name}\b(?!-))((?:.*\\\n)*.*)"
    found = re.search(pattern, command.footer + top.footer, re.M)
    return re.sub(r" {2,}#", "  #", found[1]) if found else ""


def describe_command(command, level, arguments, example=""):
    summary = escape(sentence(command.summary))
    operands = command.usage.removeprefix(command.name).replace("[OPTIONS]", "").strip()
    if operands not in ("", "SUBCOMMAND"):
        summary += f" Arguments: `{operands}`"
    return [f"{'#' * level} {command.name}", wrap(summary), arguments,
            example and f"```sh\n{example}\n```"]


def commands_page(programs):
    root = read_command(programs / "logctl")
    uses = collections.Counter(argument for command in root.descendants()
                               for argument in command.arguments if argument.name[0] == "-")
    common = [argument for argument, count in uses.items() if count >= COMMON_OPTION_USES]
    blocks = [
        wrap("Default values are in brackets. `logctl COMMAND --help` adds notes and more "
             "examples, and the [logctl reference](logctl.md) describes filters, formats and exit "
             "statuses."),
        "## Global options", "\n".join(each.list_item() for each in root.arguments),
        "## Common options", "These have the same meaning in many commands.",
        "\n".join(each.list_item() for each in common)]
    described = {}
    for heading, commands in root.groups.items():
        blocks.append(f"## {heading}")
        for top in commands:
            for command in [top, *top.descendants()]:
                blocks += describe_command(command, 3 if command is top else 4,
                                           describe_arguments(command, common, described),
                                           example_of(command, top))
    return page("Commands of logctl", "`logctl --help`", *blocks)


def settings_page(programs):
    logd = read_command(programs / "logd")
    helps = {argument.name: argument.help for argument in logd.arguments}
    config = output_of(run(programs / "logd", "--print-config", env=own_variables()))
    rows, section = [], ""
    for header, key, default in re.findall(r'^(?:\[(\w+)\]|(\w+) = "?(.*?)"? +# default)$', config,
                                           re.M):
        if header:
            section = header + "."
            continue
        flag = "--" + re.sub("[._]", "-", section + key)
        text, variable = re.fullmatch(r"(.*) \[(LOGD_\w+)\]", helps.pop(flag)).groups()
        # A long list can then be wrapped.
        default = ", ".join(f"`{part}`" for part in default.split(",") if part)
        rows.append([f"`{section}{key}`<br>`{flag}`<br>`{variable}`", default, escape(text)])
    others = [argument for argument in logd.arguments if argument.name in helps]
    assert not any("[LOGD_" in each.help for each in others), others
    blocks = [
        wrap("Each setting has a name in the configuration file, a flag and an environment "
             "variable. [Configuration](../operating/configuration.md) explains how they are "
             "combined, and describes the settings that are stored in the cluster."),
        "## Settings", table(["name, flag and variable", "default", "meaning"], rows),
        "## Other options and commands", "\n".join(each.list_item() for each in others)]
    for command in logd.descendants():
        blocks += describe_command(command, 3, describe_arguments(command, [], {}))
    return page("Settings of logd", "`logd --help` and `logd --print-config`", *blocks)


def parse_metrics(exposition):
    """A node may have no series of a metric, so the labels are taken from the end of its help."""
    return [Metric(name, kind, *text.partition(". Labels: ")[::2]) for name, text, kind
            in re.findall(r"^# HELP (\w+) (.*)\n# TYPE \w+ (\w+)$", exposition, re.M)]


def metrics_page(programs):
    with Cluster(programs) as cluster:
        metrics = parse_metrics(cluster.start_node(env=own_variables()).call("/metrics").ok().text)
    rows = []
    for metric in sorted(metrics):
        text = escape(sentence(metric.help))
        if metric.labels:
            text += " Labels: " + re.sub(r"(\w+)( \(.*?\))?", r"`\1`\2", metric.labels) + "."
        rows.append([f"`{metric.name}`", metric.type, text])
    return page(
        "Metrics of logd", "a node's `/metrics`",
        wrap("Counters reset when the node starts, unless noted otherwise. "
             "[Monitoring](../operating/metrics.md) explains how to scrape the nodes, and the "
             "[agent](../operating/agent.md) has metrics of its own."),
        table(["metric", "type", "meaning"], rows))


PAGES = {"commands.md": commands_page, "settings.md": settings_page, "metrics.md": metrics_page}


def path_of(name):
    return DOCS / "reference" / name


def stale_message(name):
    return f"docs/reference/{name} is out of date; run './dev docs' and commit the result"


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("programs", type=pathlib.Path, help="the directory of logd and logctl")
    parser.add_argument("--check", action="store_true", help="fail instead of changing a page")
    options = parser.parse_args()
    for name, generate in PAGES.items():
        text, path = generate(options.programs.resolve()), path_of(name)
        if not path.exists() or path.read_text() != text:
            if options.check:
                sys.exit(stale_message(name))
            path.write_text(text)


if __name__ == "__main__":
    main()

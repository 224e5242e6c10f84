"""`logctl shards ls` at and beyond its limits in docs/reference/limits.md."""

from tests.harness import wait_until

MARK = "these are the busiest shards; 'logctl shards ls STREAM' shows all of a stream"
# Lines of each output format that are not shards.
HEADER_LINES = {"table": 1, "json": 0}


def create(node, stream, shards):
    node.logctl("streams", "create", stream, "--shards", shards)


def listing(node, form, *words):
    """Returns the number of listed shards, and whether the list is marked as partial."""
    done = node.run_logctl("shards", "ls", *words, "-o", form)
    assert done.returncode == 0, done.stderr
    return len(done.stdout.splitlines()) - HEADER_LINES[form], MARK in done.stderr


def append_to_all_shards(node):
    for stream in node.logctl_json("streams", "ls"):
        lines = (f'{{"msg":"m","shard":{shard}}}\n' for shard in range(stream["shard_count"]))
        node.logctl("append", stream["name"], "--records", "--keep-shards", stdin="".join(lines))


def wait_for_listing(node, is_expected):
    """A shard is listed for ten seconds after an append, so a slow run appends again."""
    def matches(form):
        if is_expected(*listing(node, form)):
            return True
        append_to_all_shards(node)
        return False
    for form in HEADER_LINES:
        wait_until(lambda: matches(form), f"the {form} output has the expected shards and mark")


def test_more_than_100_shards_of_a_group_are_marked(cluster):
    node = cluster.start_node("--groups", "1")
    create(node, "hundred", 100)
    wait_for_listing(node, lambda shards, marked: shards == 100 and not marked)
    create(node, "extra", 1)
    wait_for_listing(node, lambda shards, marked: shards == 100 and marked)
    create(node, "large", 150)
    append_to_all_shards(node)
    for form in HEADER_LINES:
        assert listing(node, form, "large") == (150, False)


def test_more_than_2000_shards_of_a_node_are_marked(cluster):
    # Enough that no group gets 100 shards.
    node = cluster.start_node("--groups", "32")
    create(node, "first", 1000)
    create(node, "second", 1000)
    wait_for_listing(node, lambda shards, marked: shards == 2000 and not marked)
    create(node, "extra", 1)
    wait_for_listing(node, lambda shards, marked: shards == 2000 and marked)


def test_a_list_of_more_than_200_kib_is_marked(cluster):
    node = cluster.start_node("--groups", "16")
    create(node, "x" * 249, 900)
    wait_for_listing(node, lambda shards, marked: 600 < shards < 900 and marked)

#!/usr/bin/env -S python3 -B
"""`logctl shards ls` at and beyond its limits in docs/limits.md.

    tests/e2e/streams/busy_shards_test.py build/dev/bin
"""

from node_case import NodeCase, main

MARK = "these are the busiest shards; 'logctl shards ls STREAM' shows all of a stream"
# Lines of each output format that are not shards.
HEADER_LINES = {"table": 1, "json": 0}


class BusyShardsCase(NodeCase):
    def setUp(self):
        self.streams = {}

    def create(self, stream, shards):
        self.logctl("streams", "create", stream, "--shards", str(shards))
        self.streams[stream] = shards

    def listing(self, form, *words):
        """Returns the number of listed shards, and whether the list is marked as partial."""
        done = self.run_logctl("shards", "ls", *words, "-o", form)
        self.assertEqual(done.returncode, 0, done.stderr)
        return len(done.stdout.splitlines()) - HEADER_LINES[form], MARK in done.stderr

    def append_to_all_shards(self):
        for stream, shards in self.streams.items():
            self.logctl("append", stream, "--records", "--keep-shards",
                        stdin="".join(f'{{"msg":"m","shard":{shard}}}\n' for shard in range(shards)))

    def wait_for_listing(self, is_expected):
        """A shard is listed for ten seconds after an append, so a slow run appends again."""
        def matches(form):
            if is_expected(*self.listing(form)):
                return True
            self.append_to_all_shards()
            return False
        for form in HEADER_LINES:
            self.wait_until(lambda: matches(form), f"the {form} output has the expected shards and mark")


class OneGroup(BusyShardsCase):
    groups = 1

    def test_more_than_100_shards_of_a_group_are_marked(self):
        self.create("hundred", 100)
        self.wait_for_listing(lambda shards, marked: shards == 100 and not marked)
        self.create("extra", 1)
        self.wait_for_listing(lambda shards, marked: shards == 100 and marked)
        self.create("large", 150)
        self.append_to_all_shards()
        for form in HEADER_LINES:
            self.assertEqual(self.listing(form, "large"), (150, False))


class ManyGroups(BusyShardsCase):
    # Enough that no group gets 100 shards.
    groups = 32

    def test_more_than_2000_shards_of_a_node_are_marked(self):
        self.create("first", 1000)
        self.create("second", 1000)
        self.wait_for_listing(lambda shards, marked: shards == 2000 and not marked)
        self.create("extra", 1)
        self.wait_for_listing(lambda shards, marked: shards == 2000 and marked)


class LongNames(BusyShardsCase):
    groups = 16

    def test_a_list_of_more_than_200_kib_is_marked(self):
        self.create("x" * 249, 900)
        self.wait_for_listing(lambda shards, marked: 600 < shards < 900 and marked)


if __name__ == "__main__":
    main()

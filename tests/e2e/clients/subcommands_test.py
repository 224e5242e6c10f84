"""Tests the subcommands that the nouns of logctl share, and old spellings, against real nodes."""

# The arguments of `add` for each noun. The first one is the name.
OBJECTS = {
    "users": "ada --admin",
    "roles": "staff --read app --write app",
    "sso": "corp --issuer https://127.0.0.1:1 --client-id logs",
    "policies": "k8s-* --shards 1",
    "searches": "slow app ms>5",
    "ingest-rules": "probes web path=/healthz --drop --yes",
    "receivers": "hook --webhook https://127.0.0.1:1",
}


def test_describe_shows_the_object_that_ls_lists(cluster):
    node = cluster.start_node("--outbound-allow", "127.0.0.1")
    for noun, arguments in OBJECTS.items():
        name = arguments.split()[0]
        node.logctl(noun, "add", *arguments.split())
        assert node.logctl_json(noun, "describe", name) == node.logctl_json(noun, "ls"), noun
        assert name in node.logctl(noun, "describe", name)
        assert "missing" in node.logctl_error(noun, "describe", "missing", code=3)
    assert node.logctl("roles", "describe", "staff").count("\npermissions ") == 2
    node.logctl("users", "keys", "add", "ada")
    assert [key["number"] for key in node.logctl_json("users", "keys", "ls", "ada")] == [1, 2]


def test_set_changes_only_what_is_given_and_creates_nothing(node):
    node.logctl("ingest-rules", "add", *OBJECTS["ingest-rules"].split())
    change = "ingest-rules", "set", "probes", "--streams", "web,api"
    assert "--yes" in node.logctl_error(*change, code=2)
    node.logctl(*change, "--yes")
    [rule] = node.logctl_json("ingest-rules", "ls")
    assert (sorted(rule["streams"]), rule["drop"]) == (["api", "web"], True)
    assert "/healthz" in rule["query"]
    node.logctl_error("ingest-rules", "set", "probes", code=2)
    node.logctl_error("ingest-rules", "set", "missing", "--query", "a", code=3)

    node.logctl_error("contexts", "set", "prod", "127.0.0.1:1", code=3)
    node.logctl("contexts", "add", "prod", "127.0.0.1:1")
    node.logctl("contexts", "set", "prod", "127.0.0.1:2")
    assert node.logctl("contexts", "describe", "prod") == "127.0.0.1:2\n"


def test_contexts_warn_of_variables_that_override_them(node):
    node.logctl("contexts", "add", "staging", "127.0.0.1:1")
    for words in ["use", "staging"], ["ls"]:
        assert "warning" not in node.run_logctl("contexts", *words).stderr
        for variable in "LOGCTL_LOGIN", "LOGCTL_ENDPOINTS", "LOGCTL_CONTEXT":
            done = node.run_logctl("contexts", *words, env={variable: "prod"})
            assert f"{variable} is set, and overrides context 'staging'" in done.stderr
    node.logctl("contexts", "rm", "staging")


def test_old_spellings_do_what_the_listed_ones_do(node):
    node.logctl("streams", "create", "delete")
    node.logctl("append", "delete", stdin="INFO quiet\nERROR loud\n")
    for flags in ["-l", "warn"], ["--level=warn"], ["-p", "warn"], ["-rpwarn"], ["--priority=warn"]:
        assert node.logctl("read", "delete", "-o", "cat", *flags) == "ERROR loud\n", flags
    for name, flag in ("old", "--columns"), ("new", "--fields"):
        node.logctl("searches", "create", name, "delete", flag, "ms")
        assert node.logctl_json("searches", "describe", name)[0]["columns"] == ["ms"]
    node.logctl("streams", "delete", "delete", "--yes")
    assert node.logctl_json("streams", "ls") == []


def test_nodes_and_groups_are_listed_while_a_node_is_down(cluster):
    first, _, third = cluster.start(3)
    third.kill()
    nodes = first.logctl_json("nodes", "ls")
    assert {each["address"] for each in nodes if not each["reachable"]} == {third.endpoint}
    assert len(nodes) == 3
    assert first.logctl("nodes", "ls").split()[:3] == ["NODE", "ADDRESS", "STATE"]
    assert first.logctl_json("nodes", "describe", "1")[0]["address"] == first.endpoint
    first.logctl_error("nodes", "describe", "9", code=3)
    assert first.logctl_json("groups", "ls")[0]["reachable_voters"] == 2
    assert first.logctl("groups", "ls").startswith("GROUP ")


def test_backups_are_read_from_the_location_of_the_cluster(cluster):
    store = cluster.directory / "store"
    store.mkdir()
    node = cluster.start_node("--backup-url", store)
    # The schedule makes no backups while the cluster has no streams, so this stays the only one.
    node.logctl("backups", "add", store)
    [backup] = node.logctl_json("backups", "ls")
    assert backup["authenticated"]
    assert backup["name"] == node.logctl_json("backups", "ls", store)[0]["name"]
    assert "1 of 1 backups can be restored" in node.logctl("backups", "verify")
    assert "URL is required" in node.logctl_error("backups", "add", code=2)
    node.logctl_error("backups", "add", "", code=2)


def test_backups_need_a_url_if_the_cluster_has_none(node):
    assert "backup.url" in node.logctl_error("backups", "ls", code=2)

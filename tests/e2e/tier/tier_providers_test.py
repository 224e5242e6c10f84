"""The guards of the tier, against the replies of several providers of the S3 API."""

import pytest

from tests.e2e.tier.offloaded import empty_cache, shards, wait_until_offloaded
from tests.harness import wait_until
from tests.harness.s3_dialects import DialectStore

URL = "s3://logs/lignum"
LINES = "".join(f"{n}\n" for n in range(100))


def amazon(inside, status="Enabled"):
    return f"<Rule><ID>old</ID><Status>{status}</Status>{inside}</Rule>"


def google(action, condition="<Age>30</Age>"):
    return f"<Rule><Action>{action}</Action><Condition>{condition}</Condition></Rule>"


DELETE = "<Delete/>"
EXPIRE = "<Expiration><Days>30</Days></Expiration>"
NONCURRENT = amazon("<NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays>"
                    "</NoncurrentVersionExpiration>")


@pytest.fixture
def open_store(cluster, monkeypatch):
    def start(*arguments, **options):
        store = cluster.serve(DialectStore(*arguments, **options))
        for name, value in store.environment().items():
            monkeypatch.setenv(name, value)
        monkeypatch.setenv("LIGNUM_BACKUP_ENV", str(cluster.directory / "backup.env"))
        return store
    return start


def start_tier(cluster):
    node = cluster.start_node("--groups", "1", "--backup-url", URL, "--backup-interval", "1s")
    node.logctl("streams", "add", "app", "--shards", "1", "--retention", "365d",
                "--local-retention", "0s")
    node.logctl("append", "app", stdin=LINES)
    return node


def status(node):
    return " ".join(node.run_logctl("status").stdout.split())


def test_backup_warns_of_exactly_the_rules_that_may_be_harmful(cluster, open_store):
    store = open_store()
    node = cluster.start_node("--groups", "1")
    node.logctl("append", "app", "--create", stdin="x\n")
    for dialect, rules, warning in [
        ("google", "", None),
        ("google", google(DELETE), "rule 1 of the bucket deletes objects by age"),
        ("google", google(DELETE, "<Age>9</Age><IsLive>true</IsLive>"), "deletes objects"),
        ("google", google(DELETE, "<MatchesPrefix>x</MatchesPrefix><MatchesPrefix>lig"
                                  "</MatchesPrefix>"), "deletes objects"),
        ("google", google(DELETE, "<MatchesPrefix><Prefix>lignum/0</Prefix></MatchesPrefix>"),
         "deletes objects"),
        ("google", google(DELETE, "<IsLive>false</IsLive>") +
         google(DELETE, "<NumberOfNewerVersions>2</NumberOfNewerVersions>") +
         google(DELETE, "<DaysSinceNoncurrentTime>0</DaysSinceNoncurrentTime>") +
         google(DELETE, "<Age>1</Age><MatchesPrefix>other/</MatchesPrefix>") +
         google(DELETE, "<Age>1</Age><MatchesSuffix>.tmp</MatchesSuffix>") +
         google("<SetStorageClass>ARCHIVE</SetStorageClass>") +
         google("<AbortIncompleteMultipartUpload/>"), None),
        ("google", google(DELETE, "<IsLive>false</IsLive>") + google("<Shred/>"),
         "rule 2 of the bucket may delete objects, because Lignum does not know its 'Shred'"),
        ("amazon", amazon(EXPIRE), "rule 'old' of the bucket deletes objects by age"),
        ("amazon", amazon(EXPIRE, status="On"), "deletes objects"),
        ("amazon", amazon("<Action>delete</Action>"), "does not know its 'Action'"),
        ("amazon", amazon("<Expiration><CreatedBeforeDate>2030-01-01</CreatedBeforeDate>"
                          "</Expiration>"), "does not know its 'CreatedBeforeDate'"),
        ("amazon", amazon("<Transition><StorageClass>CLOUD</StorageClass></Transition>"),
         "'CLOUD', which may be an archive"),
        ("amazon", amazon("<Shred/>", status="Disabled") + amazon("<Prefix>x</Prefix><Shred/>") +
         amazon("<Expiration><Days>0</Days><ExpiredObjectAllVersions>false"
                "</ExpiredObjectAllVersions></Expiration>") +
         "<ExpiryUpdatedAt>2027-01-01T00:00:00Z</ExpiryUpdatedAt>", None),
        ("ceph", NONCURRENT, None),
    ]:
        store.dialect, store.rules = dialect, rules
        warnings = node.logctl_json("backups", "add", URL)[0]["warnings"]
        assert [warning in each for each in warnings if warning] == [True] * bool(warning), rules
        assert len(warnings) == bool(warning), rules


@pytest.mark.parametrize("refusal", [403, 501])
def test_expiry_date_stands_in_for_rules_that_cannot_be_read(cluster, open_store, refusal):
    open_store(rules=amazon(EXPIRE), denied=["lifecycle"]).refusal = refusal
    node = cluster.start_node("--groups", "1")
    node.logctl("append", "app", "--create", stdin="x\n")
    [warning] = node.logctl_json("backups", "add", URL)[0]["warnings"]
    assert "deletes objects by age" in warning and "s3:GetLifecycleConfiguration" in warning


@pytest.mark.slow
@pytest.mark.parametrize("action", [DELETE, "<Shred/>"])
def test_harmful_or_unknown_rule_pauses_offloading(cluster, open_store, action):
    store = open_store("google", google(action))
    node = start_tier(cluster)
    wait_until(lambda: "offloading_paused" in status(node), "the pause is listed", 90)
    assert "may not keep them: the lifecycle rule 1" in status(node)
    assert shards(node, "app")[0]["tier"]["offloaded_records"] == 0
    store.rules = ""
    wait_until_offloaded(node, "app")


@pytest.mark.parametrize("dialect, rules", [("google", ""), ("ceph", NONCURRENT)])
def test_safe_bucket_offloads_and_brings_back_lost_objects(cluster, open_store, dialect, rules):
    store = open_store(dialect, rules)
    node = start_tier(cluster)
    wait_until_offloaded(node, "app")
    assert "tier_" not in status(node) and "backup_failing" not in status(node)
    node.stop()
    # More versions than fit on a page hide the intact one.
    for content in b"a", b"b", b"c", b"d", None:
        store.overwrite("/data/", content)
    node.start()
    assert node.logctl("read", "app", "-o", "raw") == LINES


@pytest.mark.slow
@pytest.mark.parametrize("denied, permission", [("lifecycle", "s3:GetLifecycleConfiguration"),
                                                ("versioning", "s3:GetBucketVersioning"),
                                                ("versions", "s3:ListBucketVersions")])
def test_setting_that_cannot_be_read_is_listed(cluster, open_store, denied, permission):
    store = open_store(denied=[denied])
    node = start_tier(cluster)
    wait_until(lambda: "tier_unchecked" in status(node), "the check is listed")
    assert permission in status(node)
    store.denied.clear()
    wait_until(lambda: "tier_unchecked" not in status(node), "the problem ends")


@pytest.mark.slow
def test_only_an_administrator_sees_the_reply_of_the_store(cluster, open_store):
    open_store(denied=["lifecycle"])
    node = start_tier(cluster)
    wait_until(lambda: "AccessDenied" in status(node), "the check is listed")
    node.add_user("ada", "--admin")
    shown = node.run_logctl("status", login=node.add_user("bob", "--read", "app")).stdout
    assert "tier_unchecked" in shown and "AccessDenied" not in shown


@pytest.mark.slow
def test_failing_check_does_not_stop_the_backups(cluster, open_store):
    open_store(denied=["versions"]).refusal = 500
    node = start_tier(cluster)
    wait_until(lambda: "tier_unchecked" in status(node), "the check is listed", 90)
    wait_until_offloaded(node, "app")


@pytest.mark.slow
def test_store_without_versions_is_listed_and_needs_no_locks(cluster, open_store):
    open_store("r2")
    node = start_tier(cluster)
    wait_until_offloaded(node, "app")
    wait_until(lambda: "tier_unversioned" in status(node), "the bucket is listed")
    assert "backup_failing" not in status(node)
    empty_cache(node)
    assert node.logctl("read", "app", "-o", "raw") == LINES

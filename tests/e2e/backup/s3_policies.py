"""The part of s3_test.py about Object Lock, versions, lifecycle rules and storage classes."""

import datetime
import http.client
import http.server
import os
import re
import time

from tests.harness import json_lines, output_of, run, wait_until
from tests.harness.s3 import KEY, SECRET

LOCK_RULE = ("<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>"
             "<DefaultRetention><Mode>COMPLIANCE</Mode><Days>{}</Days></DefaultRetention></Rule>"
             "</ObjectLockConfiguration>")


def expect(cluster, port, command, code, *texts, **variables):
    """Runs one of our programs as an administrator of the store at `port`. Returns all output."""
    env = {name: None for name in os.environ if name.startswith("AWS_")} | {
        "AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "no_proxy": "*",
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}", "AWS_EC2_METADATA_DISABLED": "true",
        "LIGNUM_BACKUP_ENV": cluster.directory / "backup.env"}
    done = cluster.run(cluster.programs / command[0], *command[1:], env=env | variables,
                       timeout=280)
    said = done.stdout + done.stderr
    assert done.returncode == code and all(text in said for text in texts), said
    assert SECRET not in said
    return said


class AmazonProxy(http.server.BaseHTTPRequestHandler):
    """Passes requests on to SeaweedFS, and adds what Amazon S3 documents and SeaweedFS lacks."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    target = None
    # Paths of objects in Glacier, a query parameter that the key may not use, and lifecycle rules.
    archived, denied, rules = set(), None, ""
    # The paths whose locks were extended.
    extended = []

    def forward(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path, _, query = self.path.partition("?")
        if self.denied and self.denied in query:
            return 403, [], b"<Error><Code>AccessDenied</Code></Error>"
        if query == "lifecycle=":
            rules = f"<LifecycleConfiguration>{self.rules}</LifecycleConfiguration>"
            return 200, [], rules.encode()
        if self.command == "GET" and path in self.archived:
            return 403, [], b"<Error><Code>InvalidObjectState</Code></Error>"
        if self.command == "PUT" and "Content-MD5" not in self.headers:
            return 400, [], b"<Error><Code>InvalidRequest</Code></Error>"
        if self.command == "PUT":
            (self.extended.append if query == "retention=" else self.archived.discard)(path)
        store = http.client.HTTPConnection("127.0.0.1", self.target, timeout=60)
        store.request(self.command, self.path, body or None, dict(self.headers))
        reply = store.getresponse()
        data = reply.read()
        store.close()
        for each in self.archived if "prefix=" in query else []:
            key = each.split("/", 2)[2].encode()
            data = re.sub(b"(<Key>%b</Key>.*?<StorageClass>)\\w+" % key, rb"\1GLACIER", data,
                          count=1)
        return reply.status, reply.getheaders(), data

    def do_GET(self):  # noqa: N802
        status, headers, data = self.forward()
        self.send_response_only(status)
        headers = {name.lower(): value
                   for name, value in headers if name.lower() != "transfer-encoding"}
        if self.command != "HEAD":
            headers["content-length"] = len(data)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)

    do_HEAD = do_PUT = do_DELETE = do_GET


class Policies:
    """A node, and its backups in the store at `port`. Each check builds on those before it."""

    def __init__(self, cluster, port):
        self.cluster, self.port, self.records = cluster, port, 0
        AmazonProxy.target = port
        self.proxy = cluster.serve(http.server.ThreadingHTTPServer(("127.0.0.1", 0), AmazonProxy))
        self.node = cluster.start_node("--groups", "2")

    def s3(self, method, path, *more):
        return output_of(run(
            "curl", "-sf", "--noproxy", "*", "-X", method, "--aws-sigv4", "aws:amz:us-east-1:s3",
            "--user", f"{KEY}:{SECRET}", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            "-H", "Content-Type: application/octet-stream", *more,
            f"http://127.0.0.1:{self.port}/{path}", timeout=None))

    def objects(self, bucket, prefix):
        """The paths of the current objects, the largest last."""
        found = re.findall(r"<Key>(.*?)</Key>.*?<Size>(\d+)",
                           self.s3("GET", f"{bucket}?list-type=2&prefix={prefix}"))
        return [f"{bucket}/{key}" for key, _ in sorted(found, key=lambda each: int(each[1]))]

    def locked_until(self, path):
        date = re.search(r"<RetainUntilDate>(.*?)<", self.s3("GET", path + "?retention="))[1]
        return datetime.datetime.fromisoformat(date).timestamp()

    def backup(self, subcommand, url, code, *texts, more=()):
        command = ["logctl", "--endpoints", self.node.endpoint, "backups", subcommand, url, *more]
        return expect(self.cluster, self.proxy.server_port, command, code, *texts)

    def create(self, url, *texts, records=1, more=()):
        """Appends, and makes a backup. Without `texts` it must not warn."""
        lines = "".join(f"{i} {time.time()}\n" for i in range(records))
        self.node.call("/v1/streams/app/records?key=a", lines).ok()
        self.records += records
        said = self.backup("create", url, 0, *texts, more=more)
        assert texts or "warning" not in said, f"a backup warns: {said}"

    def restore(self, url, code, *texts, more=()):
        data = self.cluster.directory / f"restored{time.monotonic_ns()}"
        command = ["logd", "restore", url, "--data", data, *more]
        expect(self.cluster, self.proxy.server_port, command, code, *texts)

    def listed(self, url):
        return json_lines(self.backup("ls", url, 0, more=["-o", "json"]))

    def check_locks(self):
        url = "s3://locked/l"
        self.s3("PUT", "locked?object-lock=", "--data", LOCK_RULE.format(1))
        self.create(url, records=5000)
        reused = self.objects("locked", "l")[-1]
        # With a longer period, the first backup looks as if it had been made 29 days ago.
        self.s3("PUT", "locked?object-lock=", "--data", LOCK_RULE.format(30))
        for denied, advice in [("retention=", "s3:PutObjectRetention"),
                               ("object-lock=", "s3:GetBucketObjectLock")]:
            AmazonProxy.denied = denied
            self.create(url, advice)
            assert self.listed(url)[0]["locked_until"] is None, \
                "a backup claims a lock that it lacks"
        AmazonProxy.denied = None
        for extends in True, False:
            AmazonProxy.extended.clear()
            self.create(url)
            assert (f"/{reused}" in AmazonProxy.extended) == extends, \
                f"extending an old lock is not {extends}"
        # What remains without the objects whose locks end earlier must be a complete backup.
        objects = self.objects("locked", "l")
        until = self.locked_until(max(path for path in objects if "/backups/" in path))
        assert 0 <= self.locked_until(reused) - until < 4 * 86400, \
            "an old object has the wrong lock"
        AmazonProxy.archived = {f"/{path}" for path in objects if "/data/" in path
                                and self.locked_until(path) < until}
        self.restore(url, 0, f"restored {self.records:,} records")
        AmazonProxy.archived = set()

    def check_attack(self):
        url = "s3://locked/l"
        # Expiry hides the older backups, although they are locked.
        old_enough = time.time() + 2
        wait_until(lambda: time.time() > old_enough, "the clock of the store")
        self.create(url, "deleted 5 old backups", more=["--retention", "1s"])
        assert [each["deleted"] for each in self.listed(url)] == [False] + [True] * 5, \
            "expiry is not shown"
        self.create(url)
        objects = self.objects("locked", "l")
        # Only the newest backup is deleted: an older one must not be restored instead.
        self.s3("DELETE", max(path for path in objects if "/backups/" in path))
        self.restore(url, 0, "was deleted", f"restored {self.records:,} records")
        for path in objects:
            self.s3("PUT", path, "--data", "pay us")
        self.restore(url, 0, f"restored {self.records:,} records")
        for path in objects:
            self.s3("DELETE", path)
        # Other objects fill the first page of the listing.
        self.s3("PUT", objects[0].rsplit("/", 2)[0] + "/backups/0[1000-2009]", "--data", "x")
        self.backup("ls", url, 0, "deleted, but its versions are complete")
        self.backup("verify", url, 0, "7 of 7 backups can be restored")
        self.restore(url, 0, f"restored {self.records:,} records")
        AmazonProxy.denied = "versions="
        self.backup("ls", url, 3, "s3:ListBucketVersions")
        self.restore(url, 7, "s3:ListBucketVersions")
        # The next backup needs no old version.
        self.create(url)
        self.restore(url, 0, f"restored {self.records:,} records")
        AmazonProxy.denied = None

    def check_lifecycle(self):
        url = "s3://backups/aging"

        def rule(scope, action, status="Enabled"):
            return (f"<Rule><ID>r</ID><Status>{status}</Status><Filter>{scope}</Filter>"
                    f"{action}</Rule>")
        expire = "<Expiration><Days>9</Days></Expiration>"
        move = "<Transition><StorageClass>{}</StorageClass></Transition>"
        AmazonProxy.rules = (
            rule("<Prefix>other</Prefix>", expire) + rule("", expire, "Disabled") +
            rule("", move.format("GLACIER_IR")) +
            rule("<Tag><Key>a</Key><Value>b</Value></Tag>", expire) +
            rule("", "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker>"
                     "</Expiration><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>"
                     "</NoncurrentVersionExpiration>"))
        self.create(url)
        bundle = self.objects("backups", "aging")[-1]
        AmazonProxy.rules = rule("<Prefix>ag</Prefix>", move.format("GLACIER"))
        AmazonProxy.archived = {f"/{bundle}"}
        self.backup("ls", url, 7, "corrupt", "archive storage class")
        self.backup("verify", url, 7, "restore-object")
        self.restore(url, 7, "restore-object", more=["--dry-run"])
        self.create(url, "moves objects to an archive storage class")
        self.restore(url, 0, f"restored {self.records:,} records")
        AmazonProxy.rules, AmazonProxy.archived = rule("", expire), set()
        self.s3("DELETE", self.objects("backups", "aging")[-1])
        self.backup("ls", url, 7, "corrupt", "is missing")
        self.create(url, "deletes objects by age")
        self.restore(url, 0, f"restored {self.records:,} records")

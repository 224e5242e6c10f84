"""An object store in memory that replies like one of several providers of the S3 API.

The real server in s3.py covers what they have in common. This one has only their differences in
versions and bucket settings, and checks no signature. Its sources:

* "google": the XML API of Cloud Storage, "List objects" and "Get bucket lifecycle".
* "ceph": ceph/ceph#69642, in which a rule for noncurrent versions gives all objects an expiry date.
* "r2": Cloudflare R2, "S3 API compatibility" and "Authentication", for a token of one bucket.
"""

import collections
import email.utils
import hashlib
import http.server
import itertools
import threading
import time
import urllib.parse
from xml.sax.saxutils import escape

# The content of a delete marker is None.
Version = collections.namedtuple("Version", "number time content")

PAGE = 3
# The root element, the element of a version's ID, and the two markers of a listing of versions.
AMAZON_NAMES = ("ListVersionsResult", "VersionId", "NextKeyMarker", "NextVersionIdMarker")
GOOGLE_NAMES = ("ListBucketResult", "Generation", "NextMarker", "NextGenerationMarker")


def element(name, *children, **texts):
    inside = "".join(children) + "".join(f"<{key}>{escape(str(text))}</{key}>"
                                         for key, text in texts.items())
    return f"<{name}>{inside}</{name}>"


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def serve(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        url = urllib.parse.urlsplit(self.path)
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        key = url.path.split("/", 2)[2]
        with self.server.lock:
            status, content, headers = (self.server.serve_object(self.command, key, query, body)
                                        if key else self.server.serve_bucket(query))
        content = content.encode() if isinstance(content, str) else content
        self.send_response(status)
        for name, value in (headers | {"Content-Length": len(content)}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(content)

    do_GET = do_HEAD = do_PUT = do_DELETE = serve


def error(status, code):
    return status, element("Error", Code=code), {}


class DialectStore(http.server.ThreadingHTTPServer):
    """One bucket, which has versioning unless it is R2's. `rules` are its lifecycle rules, as XML.

    `denied` are the parameters that the key may not use, such as "lifecycle".
    """

    request_queue_size = 64
    # The status of the reply to a parameter that is denied.
    refusal = 403

    def __init__(self, dialect="amazon", rules="", denied=()):
        super().__init__(("127.0.0.1", 0), Handler)
        self.dialect, self.rules = dialect, rules
        self.denied = {"lifecycle", "versioning", "object-lock"} if dialect == "r2" else set(denied)
        self.lock = threading.Lock()
        self.versions = collections.defaultdict(list)
        self.numbers = itertools.count(1)

    def environment(self):
        return {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret",
                "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.server_port}"}

    def overwrite(self, part, content):
        """Replaces each object whose key contains `part`, or deletes it if `content` is None."""
        with self.lock:
            for key in [key for key in self.versions if part in key]:
                self.write(key, content)

    def write(self, key, content):
        if self.dialect == "r2":
            self.versions[key].clear()
        self.versions[key].append(Version(next(self.numbers), time.time(), content))

    def serve_object(self, method, key, query, body):
        if method in ("PUT", "DELETE"):
            self.write(key, body if method == "PUT" else None)
        wanted = query.get("generation" if self.dialect == "google" else "versionId")
        found = [each for each in self.versions.get(key, []) if wanted in (None, str(each.number))]
        if method == "DELETE":
            return 200, "", {}
        if not found or found[-1].content is None:
            return error(404, "NoSuchKey")
        version = found[-1]
        headers = {"ETag": hashlib.md5(version.content).hexdigest(),
                   "Last-Modified": email.utils.formatdate(version.time, usegmt=True)}
        if self.dialect != "google":
            headers["x-amz-version-id"] = version.number
        if ("NoncurrentDays" if self.dialect == "ceph" else "<Days>") in self.rules:
            headers["x-amz-expiration"] = 'expiry-date="Fri, 01 Jan 2100 00:00:00 GMT"'
        return 200, b"" if method == "PUT" else version.content, headers

    def serve_bucket(self, query):
        if self.denied & set(query):
            return error(self.refusal, "AccessDenied")
        if "versions" in query and self.dialect == "r2":
            return error(501, "NotImplemented")
        if "versioning" in query:
            return 200, element("VersioningConfiguration", Status="Enabled"), {}
        if "object-lock" in query:
            return error(404, "ObjectLockConfigurationNotFoundError")
        if "lifecycle" in query:
            if self.rules or self.dialect == "google":
                return 200, element("LifecycleConfiguration", self.rules), {}
            return error(404, "NoSuchLifecycleConfiguration")
        return 200, self.listing(query), {}

    def rows(self, query, id_element):
        """Returns the elements of a listing, by their key and their position within that key."""
        prefix, rows = query["prefix"], {}
        for key, versions in self.versions.items():
            if not key.startswith(prefix):
                continue
            directory, slash, _ = key.removeprefix(prefix).partition("/")
            for each in versions if "versions" in query else versions[-1:]:
                if each.content is None:
                    continue
                if slash and "delimiter" in query:
                    common = f"{prefix}{directory}/"
                    rows[common, 0] = element("CommonPrefixes", Prefix=common)
                    continue
                texts = {"Key": key, "Size": len(each.content), "LastModified": time.strftime(
                    "%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(each.time))}
                if "versions" in query:
                    texts |= {id_element: each.number,
                              "IsLatest": str(each is versions[-1]).lower()}
                # Google lists the oldest version first, and Amazon the newest.
                position = each.number if self.dialect == "google" else -each.number
                rows[key, position] = element("Version" if "versions" in query else "Contents",
                                              **texts)
        return rows

    def listing(self, query):
        is_google = self.dialect == "google"
        root, id_element, next_key, next_id = GOOGLE_NAMES if is_google else AMAZON_NAMES
        key, position = (("marker", "generation-marker") if is_google
                         else ("key-marker", "version-id-marker"))
        rows = self.rows(query, id_element)
        left = sorted(rows)
        if "continuation-token" in query:
            left = [row for row in left if row[0] > query["continuation-token"]]
        if key in query:
            left = [row for row in left if row > (query[key], int(query[position]))]
        page = left[:min(PAGE, int(query.get("max-keys", PAGE)))]
        texts = {"IsTruncated": str(page != left).lower()}
        if page != left and "versions" in query:
            texts |= {next_key: page[-1][0], next_id: page[-1][1]}
        elif page != left:
            texts["NextContinuationToken"] = page[-1][0]
        return element(root if "versions" in query else "ListBucketResult",
                       *(rows[row] for row in page), **texts)

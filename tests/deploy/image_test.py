#!/usr/bin/env -S python3 -B
"""The container image, built from the programs of `./dev dist`. Needs root, podman and runc."""

import pathlib
import tarfile

from support import IMAGE, PodmanCase, attempt, isolate_podman, main, report, run, wait_until

BYTES_MAX = 50_000_000
CONFINED = ("--read-only", "--read-only-tmpfs=false", "--cap-drop=ALL", "--security-opt=no-new-privileges")


class Image(PodmanCase):
    def start(self, name, volume):
        run("podman", "run", "--detach", "--name", name, *CONFINED, "-v", f"{volume}:/var/lib/lignum", IMAGE)
        wait_until(lambda: attempt("podman", "healthcheck", "run", name).returncode == 0,
                   f"the health check of {name} passes", 60)

    def logctl(self, name, *words, **options):
        return run("podman", "exec", "-i", name, "logctl", "--token-file", "/var/lib/lignum/data/token",
                   *words, **options)

    def test_is_small(self):
        size = self.inspect(IMAGE)["Size"]
        report(f"the image has {size / 1e6:.1f} MB")
        self.assertLess(size, BYTES_MAX)

    def test_has_two_programs_and_their_data_files(self):
        archive = self.directory / "root.tar"
        run("podman", "export", "--output", archive, run("podman", "create", IMAGE).strip())
        with tarfile.open(archive) as tar:
            files = {member.name: member for member in tar}
            self.assertIn(b":65532:65532:", tar.extractfile("etc/passwd").read())
            bundle = tar.extractfile("etc/ssl/certs/ca-certificates.crt").read()
        self.assertGreater(bundle.count(b"BEGIN CERTIFICATE"), 50)
        self.assertIn("usr/share/zoneinfo/Europe/Berlin", files)
        self.assertTrue(any(name.startswith("usr/share/doc/lignum/THIRD-PARTY") for name in files))
        self.assertEqual(files["var/lib/lignum"].uid, 65532)
        regular = [member for member in files.values() if member.isfile()]
        self.assertEqual([member.name for member in regular if member.uid != 0], [])
        self.assertEqual(sorted(member.name for member in regular if member.mode & 0o111),
                         ["usr/bin/logctl", "usr/bin/logd"])

    def test_confined_node_keeps_records_in_its_volume(self):
        self.start("first", "data")
        status = pathlib.Path(f"/proc/{self.inspect('first')['State']['Pid']}/status").read_text()
        self.assertRegex(status, r"Uid:\s+65532\s")
        self.logctl("first", "append", "app", "--create", stdin="hello\n")
        # The node must handle SIGTERM although it is process 1.
        run("podman", "stop", "--time=20", "first")
        self.assertEqual(self.inspect("first")["State"]["ExitCode"], 0)
        self.start("second", "data")
        self.assertEqual(self.logctl("second", "read", "app", "-o", "cat"), "hello\n")
        self.assertEqual(attempt("podman", "exec", "second", "logctl", "read", "app").returncode, 4)

    def test_health_check_fails_without_a_node(self):
        self.assertEqual(attempt("podman", "run", "--rm", *CONFINED, IMAGE, "logctl", "ready").returncode, 1)

    def test_read_only_volume_is_reported(self):
        done = attempt("podman", "run", "--rm", *CONFINED, "-v", "frozen:/var/lib/lignum:ro", IMAGE)
        self.assertEqual(done.returncode, 7, done.stderr)
        self.assertRegex(done.stderr, "(?i)/var/lib/lignum.*read-only")


if __name__ == "__main__":
    isolate_podman()
    main()

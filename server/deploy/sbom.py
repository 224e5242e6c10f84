#!/usr/bin/env -S python3 -B
"""Prints the software bill of materials (SBOM) of the static programs, as CycloneDX 1.5 JSON.

    server/deploy/used_libraries.sh SYSROOT BUILD | server/deploy/sbom.py VERSION PROGRAM...

The document contains no timestamp, path or random number, so equal inputs give equal bytes.
"""

import hashlib
import json
import pathlib
import sys
import urllib.parse
import uuid

# The release from which libraries.sh takes the packages.
DEBIAN = "12"


def library(source, version):
    """Describes a source package, because Debian's advisories name those.

    Debian backports fixes without changing the upstream version. There is therefore no CPE name,
    with which scanners would report vulnerabilities that are already fixed.
    """
    purl = (f"pkg:deb/debian/{urllib.parse.quote(source)}@{urllib.parse.quote(version, safe=':')}"
            f"?arch=source&distro=debian-{DEBIAN}")
    return {"type": "library", "bom-ref": purl, "name": source, "version": version, "purl": purl}


def program(path):
    digest = hashlib.sha256(path.read_bytes()).hexdigest()
    return {"type": "file", "bom-ref": path.name, "name": path.name,
            "hashes": [{"alg": "SHA-256", "content": digest}]}


def document(version, programs, libraries):
    product = {"type": "application", "bom-ref": "lignum", "name": "lignum", "version": version,
               "licenses": [{"license": {"id": "Apache-2.0"}}], "components": programs}
    # Trivy selects the advisories by this component, and checks no Debian package without it.
    system = {"type": "operating-system", "bom-ref": "debian", "name": "debian", "version": DEBIAN,
              "description": "The origin of the libraries. Lignum does not require Debian to run."}
    contents = {
        "metadata": {"component": product},
        "components": [system, *libraries],
        "dependencies": [{"ref": "lignum", "dependsOn": ["debian"]},
                         {"ref": "debian", "dependsOn": [each["bom-ref"] for each in libraries]}],
    }
    serial = uuid.uuid5(uuid.NAMESPACE_OID, json.dumps(contents))
    return {"bomFormat": "CycloneDX", "specVersion": "1.5", "serialNumber": serial.urn,
            "version": 1, **contents}


def main():
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    libraries = [library(source, version) for _, source, version in map(str.split, sys.stdin)]
    if not libraries:
        sys.exit("sbom: the list of libraries is empty; pass the output of used_libraries.sh")
    programs = [program(pathlib.Path(name)) for name in sys.argv[2:]]
    print(json.dumps(document(sys.argv[1], programs, libraries), indent=2))


if __name__ == "__main__":
    main()

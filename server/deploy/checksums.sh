#!/usr/bin/env bash
# Writes SHA256SUMS for the files of a release. Given an ECDSA or RSA private key in PEM format, it
# also writes the signature SHA256SUMS.sig (docs/operating/install.md#verifying-a-download).
#   server/deploy/checksums.sh DIRECTORY [KEY_FILE]
set -euo pipefail
export LC_ALL=C
readonly SUMS=${1:?usage: checksums.sh DIRECTORY [KEY_FILE]}/SHA256SUMS

# A signature of earlier checksums would make the new files look forged.
rm -f "$SUMS.sig"
(cd "$1" && sha256sum lignum*) >"$SUMS"
[ $# = 1 ] || openssl dgst -sha256 -sign "$2" -out "$SUMS.sig" "$SUMS" || {
  rm -f "$SUMS.sig"
  echo "checksums: cannot sign with '$2'; pass an ECDSA or RSA private key in PEM format" >&2
  exit 1
}

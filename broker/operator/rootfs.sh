#!/usr/bin/env bash
# rootfs.sh DIRECTORY: builds the files of the operator's image, which are the program and the licences of its modules.
set -euo pipefail
shopt -s nullglob
umask 022
root=$(realpath -m "${1:?usage: rootfs.sh DIRECTORY}")
licenses=$root/usr/share/doc/fluxmq-operator/licenses
cd "$(dirname "${BASH_SOURCE[0]}")"
export CGO_ENABLED=0

go build -trimpath -buildvcs=false -ldflags='-s -w' -o "$root/usr/bin/fluxmq-operator" .
{
    echo "fluxmq ../.."
    echo "go $(go env GOROOT)"
    go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}' .
} | sort -u | while read -r module folder; do
    install -D -m 644 -t "$licenses/$module" "$folder"/{LICENSE,NOTICE,COPYING}*
done

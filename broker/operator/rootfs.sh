#!/usr/bin/env bash
# rootfs.sh DIRECTORY: builds the files of the operator's image, which are the program, and the licences and the list of
# its modules.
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

# The list of components, as CycloneDX. The standard library comes last, because JSON allows no comma after it.
component() { printf '{"type": "library", "name": "%s", "version": "%s", "purl": "pkg:golang/%s@%s"}' "$1" "$2" "$1" "${2/+/%2B}"; }
mkdir -p "$root/usr/share/fluxmq-operator"
{
    echo '{"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,'
    echo '"metadata": {"component": {"type": "application", "name": "fluxmq-operator"}}, "components": ['
    go version -m "$root/usr/bin/fluxmq-operator" | while read -r kind module version _; do
        [ "$kind" != dep ] || echo "$(component "$module" "$version"),"
    done
    echo "$(component stdlib "$(go env GOVERSION | sed 's/^go//; s/ .*//')")]}"
} >"$root/usr/share/fluxmq-operator/fluxmq-operator.cdx.json"

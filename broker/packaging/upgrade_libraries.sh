#!/usr/bin/env bash
# upgrade_libraries.sh PACKAGE... -- upgrades those of these Debian packages that are installed.
#
# It prints a warning for whatever it could not upgrade or check, and exits with 0 in any case.
set -uo pipefail
export LC_ALL=C DEBIAN_FRONTEND=noninteractive

mapfile -t installed < <(dpkg-query -W -f '${db:Status-Status} ${Package}\n' "$@" 2>/dev/null | sed -n 's/^installed //p')
upgrade=(install --only-upgrade --no-install-recommends --no-remove "${installed[@]}")

if [ "$(id -u)" != 0 ]; then
    echo "only root can refresh apt's lists of packages, so there may be newer fixes than they name"
elif ! apt-get update -qq --error-on=any >&2; then
    echo "a source of apt has not responded, so there may be newer fixes than apt knows"
fi
[ "$(id -u)" != 0 ] || apt-get -y -qq "${upgrade[@]}" >&2

# Unlike a simulated upgrade, this also shows a package that is held back.
apt list --upgradable "${installed[@]}" 2>/dev/null |
    sed -n 's|^\([^/]*\)/[^ ]* \([^ ]*\) .*upgradable from: \(.*\)\]|\1 \3 is outdated, and \2 is available|p'
exit 0

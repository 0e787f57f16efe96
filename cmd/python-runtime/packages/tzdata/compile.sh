#!/usr/bin/env bash
# Compiles the time zone database, as ../package.sh describes.
# shellcheck source=cmd/python-runtime/packages/package.sh
. "$(dirname "$0")/../package.sh"

# Debian's mirrors keep only the latest release of the database, so a pinned download would fail within months. To
# update tzdata.zi, run this in a release. The options select the data before 1970 that most Linux distributions have.
#
#   make PACKRATDATA=backzone PACKRATLIST=zone.tab VERSION_DEPS= tzdata.zi
add_notice "The time zone database" <<<"Like the tz code, the database is in the public domain."

# Without a database in the file system, zoneinfo reads a package of this name and layout.
zic -b fat -d site/tzdata/zoneinfo "$here/tzdata.zi"
find site/tzdata/zoneinfo ! -type d -printf '%P\n' | sort >site/tzdata/zones
find site/tzdata -type d -exec touch {}/__init__.py \;

# pandas checks the package's version, in which the release 2026b is 2026.2.
read -r _ _ release <"$here/tzdata.zi"
printf 'IANA_VERSION = "%s"\n__version__ = "%s.%d"\n' "$release" "${release:0:4}" $((36#${release:4} - 9)) \
	>site/tzdata/__init__.py

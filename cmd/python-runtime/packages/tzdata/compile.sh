#!/usr/bin/env bash
# Compiles the time zone database, as ../package.sh describes.
# shellcheck source=cmd/python-runtime/packages/package.sh
. "$(dirname "$0")/../package.sh"

mkdir source
tar -xf "$archives/$(grep -o 'tzdata_.*' "$here/sources.txt")" -C source --no-same-owner
add_notice "The time zone database" <source/LICENSE

# The data before 1970 is that of most Linux distributions.
make -C source PACKRATDATA=backzone PACKRATLIST=zone.tab VERSION_DEPS= tzdata.zi

# Without a database in the file system, zoneinfo reads a package of this name and layout.
zic -b fat -d site/tzdata/zoneinfo source/tzdata.zi
find site/tzdata/zoneinfo ! -type d -printf '%P\n' | sort >site/tzdata/zones
find site/tzdata -type d -exec touch {}/__init__.py \;
echo "IANA_VERSION = '$(<source/version)'" >site/tzdata/__init__.py

#!/usr/bin/env bash
# Prepares pytz, as ../package.sh describes.
# shellcheck source=cmd/python-runtime/packages/package.sh
. "$(dirname "$0")/../package.sh"

unpack source python-tz
apply_patches source
add_notice "pytz, modified for Shardy" <source/src/LICENSE.txt

# The generator reads only the names of these zones.
cd source
make -C tz VERSION_DEPS= {main,rearguard,vanguard}.zi
zic -d build/etc/zoneinfo tz/main.zi
cp tz/zone.tab build/etc/zoneinfo
rm src/pytz/zoneinfo # This is a link to an installed database.
"$BUILD_PYTHON" gen_tzinfo.py
install -D -m 644 -t ../site/pytz build/dist/pytz/*.py
install -D -m 644 -t ../site/pytz/zoneinfo tz/{iso3166,zone}.tab

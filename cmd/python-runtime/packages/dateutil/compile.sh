#!/usr/bin/env bash
# Prepares dateutil and six, which it imports, as ../package.sh describes.
# shellcheck source=cmd/python-runtime/packages/package.sh
. "$(dirname "$0")/../package.sh"

unpack source python-dateutil
unpack six six
apply_patches source
add_notice "dateutil, modified for Shardy" <source/LICENSE
add_notice six <six/LICENSE
cp -r source/src/dateutil six/six.py site

#!/usr/bin/env bash
# package.sh VERSION DIR adds the Debian package shardy-server to the release in DIR, with all of its worker archives.
# build.sh runs it in the root of the repository, and sets MAINTAINER.
set -euo pipefail
umask 022

version=$1
release=$2
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"
share=$root/usr/share/shardy-server

install -D -t "$root/DEBIAN" cmd/release/server/{postinst,prerm}
install -D -m 644 -t "$root/lib/systemd/system" docs/deploy/shardy.service
install -D -m 644 -t "$share" cmd/release/server/serve.json
install -D -m 644 -t "$share/workers" "$release"/shardy-worker_*
install -D -m 644 LICENSE "$root/usr/share/doc/shardy-server/copyright"
(cd "$share/workers" && sha256sum shardy-worker_* >checksums.txt)

# In Debian, a tilde sorts a prerelease before its release.
debian_version=${version/-/\~}
cat >"$root/DEBIAN/control" <<END
Package: shardy-server
Version: $debian_version
Architecture: all
Section: net
Priority: optional
Maintainer: $MAINTAINER
Installed-Size: $(du -sk --apparent-size "$root" | cut -f1)
Depends: shardy (= $debian_version), systemd, ca-certificates
Description: Shardy's orchestrator as a service
 This package adds the user, the unit, the configuration, and the workers that
 the orchestrator offers to contributors.
END
# The archives are already compressed.
dpkg-deb --root-owner-group -Zgzip -z1 --build "$root" "$release/shardy-server_${version}_all.deb"

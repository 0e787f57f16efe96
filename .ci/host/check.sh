# shellcheck shell=bash
# This script runs inside the system that ./run boots. It follows the manual, and then uses the deployment.
set -euxo pipefail
trap '[ -e passed ] || journalctl --no-pager --lines 60' EXIT
url=https://shardy.example

# prints TEXT COMMAND... checks that the command succeeds and prints the text.
prints() { "${@:2}" | grep -cF -- "$1"; }

# fails TEXT COMMAND... checks that the command fails with the text in its message.
fails() {
  if "${@:2}" 2>message; then return 1; fi
  cat message
  grep -qF -- "$1" message
}

# eventually COMMAND... repeats the command until it succeeds, for up to three minutes.
eventually() {
  local - end=$((SECONDS + 180))
  set +x
  until "$@" >attempt 2>&1; do
    [ "$SECONDS" -lt "$end" ] || { cat attempt; return 1; }
    sleep 0.5
  done
}

# commands_of FILE HEADING prints the first block of commands below a heading of the manual.
commands_of() { awk -v heading="## $2" '$0 == heading { found = 1 } inside && /^```/ { exit } inside; found && /^```sh/ { inside = 1 }' "$1"; }

certificate() { curl -fsS -o page -w '%{certs}' "$url/healthz" | grep '^Serial'; }

# A hosts file and Pebble take the places of DNS and Let's Encrypt.
start_authority() {
  printf '127.0.0.1 %s\n' localhost shardy.example >/etc/hosts
  echo 'nameserver 127.0.0.1' >/etc/resolv.conf
  openssl req -x509 -newkey ed25519 -nodes -subj /CN=pebble -addext subjectAltName=IP:127.0.0.1 -keyout ca.key -out ca.pem
  echo '{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
    "certificate": "ca.pem", "privateKey": "ca.key", "httpPort": 80, "tlsPort": 443}}' >pebble.json
  PEBBLE_VA_NOSLEEP=1 pebble -config pebble.json >pebble.log &
  authority=$!
  curl -fs --retry 10 --retry-connrefused --cacert ca.pem -o root.pem https://127.0.0.1:15000/roots/0
  cat ca.pem root.pem >>/etc/ssl/certs/ca-certificates.crt
  systemctl set-environment SHARDY_ACME_DIRECTORY=https://127.0.0.1:14000/dir
}

follow_manual() {
  commands_of deploy.md 'Start a public project' >commands.sh
  test "$(wc -l <commands.sh)" -le 4
  time bash -ex commands.sh
  systemctl is-enabled shardy
  prints shardy ps -o user= -p "$(systemctl show --value -p MainPID shardy)"
  prints 'Prime Search' curl -fsSL http://shardy.example
  prints 401 curl -sS -o page -w '%{http_code}' "$url/metrics"
  prints 32768 shardy tenant describe '*'
  prints $((1 << 30)) shardy tenant describe '*' --json # The disk has 4 GiB.
}

as_volunteer() { runuser -u volunteer -- env -C /home/volunteer XDG_RUNTIME_DIR=/run/user/2000 "$@"; }

# One worker comes from /join, and the other is a user's service. A result needs both.
run_job() {
  local archive
  archive=$(curl -fsS "$url/join" | grep -o '/join/download/[^"&]*linux[^"&]*gz' | sed -n 1p)
  curl -fsS "$url$archive" | tar -xz shardy-worker
  HOME=/tmp/worker ./shardy-worker --server "$url" --sandboxes 1 &
  useradd --create-home --uid 2000 volunteer
  systemctl start dbus systemd-logind
  loginctl enable-linger volunteer
  systemctl start user@2000
  as_volunteer shardy-worker service install --server "$url" --sandboxes 1
  prints '664,579 primes' shardy --address "$url" example run primes
  kill $!
}

restart_worker() {
  for _ in $(seq 7); do as_volunteer systemctl --user restart shardy-worker; done
  as_volunteer systemctl --user kill --signal KILL shardy-worker
  eventually prints NRestarts=1 as_volunteer systemctl --user show -p NRestarts shardy-worker
  eventually as_volunteer shardy-worker status
  as_volunteer shardy-worker service uninstall
  if pgrep -u volunteer shardy; then return 1; fi
}

state() {
  cat /etc/shardy/tokens.json
  shardy tenant describe '*'
  shardy pipeline list --json
  certificate
}

repeat_and_reinstall() {
  shardy tenant set '*' --unset max-open-jobs --reason 'our choice'
  sed -i '1a "max-streams": 777,' /etc/shardy/serve.json
  state >before
  bash -ex commands.sh
  fails 'port 80 is open' shardy setup --domain unknown.example
  shardy setup --domain shardy.example --description 'We count primes.'
  cp /lib/systemd/system/shardy.service /etc/systemd/system
  apt install -y --reinstall ./*.deb 2>&1 | grep -c 'shardy.service is used instead'
  rm /etc/systemd/system/shardy.service
  curl -fs --retry 10 --retry-connrefused "$url/readyz"
  apt purge -y shardy-server
  fails connect curl -sS "$url"
  prints 'To start the orchestrator' bash -ex commands.sh
  state | diff before -
  grep 777 /etc/shardy/serve.json
  prints 'We count primes.' curl -fsS "$url"
}

# outlasts_start_limit UNIT checks that systemd has restarted a unit more often than it would by default.
outlasts_start_limit() { test "$(systemctl show --value -p NRestarts "$1")" -gt 6; }

archive_events() {
  mkdir /archive
  mount -t tmpfs -o mode=755 tmpfs /archive
  commands_of event-log.md 'Archive old events' | sed s/90d/1ms/ >archive.sh
  for _ in first again; do
    bash -ex archive.sh
    eventually curl -fsS "$url/readyz"
  done
}

# The disk returns while the service is failing, and a deletion must then be able to change the archive.
lose_archive_disk() {
  systemctl stop shardy
  mkdir /media/disk
  mount --bind /archive /media/disk
  umount /archive
  systemctl start shardy
  eventually outlasts_start_limit shardy
  mount --bind /media/disk /archive
  eventually curl -fsS "$url/readyz"
  sha256sum /archive/shardy/*/*.seg >segments
  shardy pipeline delete "$(shardy pipeline list | awk 'NR == 2 { print $1 }')" --reason test --yes --timeout 3m
  fails 'did NOT match' sha256sum --check segments

  mount -o remount,bind,ro /archive
  systemctl restart shardy
  eventually prints "add it to the unit's ReadWritePaths" journalctl -u shardy
  mount -o remount,bind,rw /archive
}

# The first run names a directory that the service cannot create. The second must also undo --discard-history.
drop_history() {
  shardy setup --keep-history 7d --discard-history --yes
  fails 'install -d -o shardy' shardy setup --backup-to /archive/backups
  fails 'outside /var/lib/shardy' shardy setup --backup-to /var/lib/shardy/backups
  fails 'outside /var/tmp' shardy setup --backup-to /var/tmp/backups
  install -d -o shardy -g shardy /archive/backups
  shardy setup --retention 1s --keep-history 1s --backup-to /archive/backups --yes 2>&1 | tee message
  grep 'made a backup' message
  grep 'need the backup' message
  eventually is_dropping
}

is_dropping() { shardy backup now && prints 'were dropped' shardy status; }

# setup must get as far as the authority's reason, although /readyz fails.
expire_certificate() {
  local file=(/var/lib/shardy/acme-*.pem)
  openssl x509 -in "${file[0]}" -key "${file[0]}" -days -1 >expired.pem
  openssl pkey -in "${file[0]}" >>expired.pem
  cat expired.pem >"${file[0]}"
  kill "$authority"
  fails 'cannot register with the authority' shardy setup
  prints 'certificate expired' curl -sS http://127.0.0.1:7420/readyz
  prints 'certificate expired' shardy status
}

# The units of a cluster start before their secrets exist.
start_cluster() {
  local dir
  systemctl stop shardy
  mv /var/lib/shardy /var/lib/single
  echo "127.0.0.1 $HOSTNAME" >>/etc/hosts
  ln -s /usr/bin/shardy /usr/local/bin
  cp shardy.service shardy-log.service /etc/systemd/system
  systemctl unset-environment SHARDY_ACME_DIRECTORY
  systemctl daemon-reload
  systemctl start shardy shardy-log
  eventually outlasts_start_limit shardy
  eventually outlasts_start_limit shardy-log
  ./secrets.sh 127.0.0.1
  chown -R shardy: secrets
  for dir in /var/lib/shardy{,-log}; do cp -a secrets "$dir"; done
  eventually curl -fsS http://127.0.0.1:7420/readyz
}

occupy_port() {
  sed -i '1a "https-listen": "127.0.0.1:14000",' /etc/shardy/serve.json
  cp /etc/shardy/serve.json before
  fails 'stop any other web server' shardy setup --name Other
  cmp before /etc/shardy/serve.json

  # A failed setup does not stop a service that is waiting for its next attempt.
  eventually prints auto-restart systemctl show -p SubState shardy
  fails 'stop any other web server' shardy setup
  sed -i /https-listen/d /etc/shardy/serve.json
  eventually curl -fsS "$url/readyz"
}

start_authority
follow_manual
run_job
restart_worker
archive_events
repeat_and_reinstall
fails 'as root' runuser -u nobody shardy setup
lose_archive_disk
occupy_port
drop_history
expire_certificate
start_cluster
touch passed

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

certificate() { curl -fsS -o page -w '%{certs}' "$url/healthz" | grep '^Serial'; }

# A hosts file and Pebble take the places of DNS and Let's Encrypt.
start_authority() {
  printf '127.0.0.1 %s\n' localhost shardy.example >/etc/hosts
  echo 'nameserver 127.0.0.1' >/etc/resolv.conf
  openssl req -x509 -newkey ed25519 -nodes -subj /CN=pebble -addext subjectAltName=IP:127.0.0.1 -keyout ca.key -out ca.pem
  echo '{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
    "certificate": "ca.pem", "privateKey": "ca.key", "httpPort": 80, "tlsPort": 443}}' >pebble.json
  PEBBLE_VA_NOSLEEP=1 pebble -config pebble.json >pebble.log &
  curl -fs --retry 10 --retry-connrefused --cacert ca.pem -o root.pem https://127.0.0.1:15000/roots/0
  cat ca.pem root.pem >>/etc/ssl/certs/ca-certificates.crt
  systemctl set-environment SHARDY_ACME_DIRECTORY=https://127.0.0.1:14000/dir
}

follow_manual() {
  awk '/^```sh/ { inside = 1; next } /^```/ { exit } inside' deploy.md >commands.sh
  test "$(wc -l <commands.sh)" -le 4
  time bash -ex commands.sh
  systemctl is-enabled shardy
  prints shardy ps -o user= -p "$(systemctl show --value -p MainPID shardy)"
  prints 'Prime Search' curl -fsSL http://shardy.example
  prints 401 curl -sS -o page -w '%{http_code}' "$url/metrics"
  prints 32768 shardy tenant describe '*'
  prints $((1 << 30)) shardy tenant describe '*' --json # The disk has 4 GiB.
}

run_job() {
  local archive name workers=()
  archive=$(curl -fsS "$url/join" | grep -o '/join/download/[^"&]*linux[^"&]*gz' | sed -n 1p)
  curl -fsS "$url$archive" | tar -xz shardy-worker
  for name in a b; do
    HOME=/tmp/$name ./shardy-worker --server "$url" --sandboxes 1 &
    workers+=($!)
  done
  prints '664,579 primes' shardy --address "$url" example run primes
  kill "${workers[@]}"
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

occupy_port() {
  sed -i '1a "https-listen": "127.0.0.1:14000",' /etc/shardy/serve.json
  cp /etc/shardy/serve.json before
  fails 'stop any other web server' shardy setup --name Other
  cmp before /etc/shardy/serve.json
}

start_authority
follow_manual
run_job
repeat_and_reinstall
fails 'as root' runuser -u nobody shardy setup
occupy_port
touch passed

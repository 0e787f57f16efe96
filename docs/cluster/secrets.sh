#!/bin/sh
# Creates the directory "secrets" with the credentials that a cluster and its event log need: the
# log's certificates and user account, the cluster's secrets, an API token, and the configuration
# file orchestrator.json, which refers to them. Requires openssl and shardy.
set -eu
[ $# -ge 1 ] || { echo "usage: secrets.sh HOST[:PORT]... (the log server, or every node of an EventStoreDB or KurrentDB cluster; the default port is 2113)" >&2; exit 2; }
umask 077
mkdir secrets
cd secrets
echo '*' > .gitignore # This also holds after a rename, and in any other repository.

key='-newkey rsa:3072 -nodes' # EventStoreDB accepts only RSA keys.
openssl req -x509 $key -days 3650 -subj "/CN=shardy" -keyout ca.key -out ca.crt 2> /dev/null
mkdir roots # EventStoreDB exits if its directory of trusted roots holds a certificate that is not self-signed.
cp ca.crt roots

names= servers=
for host; do
  case ${host%:*} in
    *[!0-9.]*) names="$names,DNS:${host%:*}" ;;
    *) names="$names,IP:${host%:*}" ;;
  esac
  case $host in
    *:*) servers="$servers,$host" ;;
    *) servers="$servers,$host:2113" ;;
  esac
done
# The nodes of a cluster are also each other's clients, and require these key usages.
cat > extensions <<END
subjectAltName=${names#,}
keyUsage=digitalSignature,keyEncipherment
extendedKeyUsage=serverAuth,clientAuth
END
openssl req $key -subj "/CN=eventstoredb-node" -keyout log.key -out request 2> /dev/null # EventStoreDB expects this common name.
openssl x509 -req -in request -CA ca.crt -CAkey ca.key -CAcreateserial -days 3650 -extfile extensions -out log.crt 2> /dev/null
rm request extensions ca.srl

password=$(openssl rand -hex 24)
hash=$(printf %s "$password" | shardy log hash-password)
printf '[{"name": "admin", "hash": "%s", "role": "cluster"}]\n' "$hash" > log-users.json
ops=$(openssl rand -hex 24)
# A node that finds no password under its own prefix uses a well-known one, so both prefixes are set.
for prefix in EVENTSTORE KURRENTDB; do
  printf '%s_DEFAULT_ADMIN_PASSWORD=%s\n%s_DEFAULT_OPS_PASSWORD=%s\n' "$prefix" "$password" "$prefix" "$ops"
done > kurrentdb.env

shardy token create admin --role admin --file tokens.json > token

shardy cluster invite cluster.json > /dev/null
cat > orchestrator.json <<END
{
  "log": "esdb://admin:$password@${servers#,}?tls=true&tlsCAFile=secrets/ca.crt",
  "cluster": "secrets/cluster.json",
  "tokens": "secrets/tokens.json",
  "data-dir": "data",
  "blob-url": "blobs"
}
END

#!/bin/sh
# Issues server and client certificates from a private certificate authority (CA). Requires openssl.
#
#   certificate.sh DIR server broker.example 10.0.0.5    DIR/server.pem and DIR/server.key, for these names and addresses
#   certificate.sh DIR client orders-app                 DIR/orders-app.pem and .key; the client's principal is CN=orders-app
#
# The first run creates the CA: distribute DIR/ca.pem to brokers and clients, and keep DIR/ca.key secret. Certificates are
# valid for 800 days. Run the script again to renew one; the broker reloads the files without a restart.
set -eu
[ $# -ge 3 ] || { sed -n '2,9s/^# \{0,1\}//p' "$0"; exit 2; }
directory=$1 kind=$2 name=$3
shift 2
umask 077
mkdir -p "$directory"
cd "$directory"

new_key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1"; }

if [ ! -e ca.key ]; then
  new_key ca.key
  openssl req -x509 -key ca.key -subj "/CN=Sentinel authority" -days 7300 -out ca.pem \
    -addext basicConstraints=critical,CA:true -addext keyUsage=critical,keyCertSign
fi

case $kind in
  server)
    file=server names=
    for each; do
      case $each in
        *:* | *[0-9].*[0-9].*[0-9].*[0-9]) names="$names,IP:$each" ;;
        *) names="$names,DNS:$each" ;;
      esac
    done
    extensions="extendedKeyUsage=serverAuth\nsubjectAltName=${names#,}"
    ;;
  client)
    case $name in ca | server | */*) echo "Invalid client name $name: it must not be ca or server, or contain a slash" >&2; exit 2 ;; esac
    file=$name extensions="extendedKeyUsage=clientAuth"
    ;;
  *) echo "Invalid certificate type $kind: expected server or client" >&2; exit 2 ;;
esac

# Write to temporary names and then rename, so that the broker never reads a partial file.
new_key "$file.key.new"
printf "basicConstraints=CA:false\nsubjectKeyIdentifier=hash\nauthorityKeyIdentifier=keyid\n$extensions\n" > extensions.tmp
openssl req -new -key "$file.key.new" -subj "/CN=$name" |
  openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -days 800 -extfile extensions.tmp -out "$file.pem.new" 2> errors.tmp ||
  { cat errors.tmp >&2; exit 1; }
chmod 644 ca.pem "$file.pem.new"
mv "$file.key.new" "$file.key"
mv "$file.pem.new" "$file.pem"
rm -f extensions.tmp errors.tmp
echo "$directory/$file.pem, $directory/$file.key"

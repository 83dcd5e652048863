#!/bin/sh
# Regenerates the test certificates. They are valid from 1970 to 9999, so that tests pass with any clock, and their keys
# are not secret. The `second-…` set is signed by another CA, to test untrusted certificates and certificate rotation.
set -eu
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# sign NAME AUTHORITY SUBJECT EXTENSIONS: creates NAME.pem and NAME.key, signed by AUTHORITY (self-signed for a CA).
sign() {
  openssl ecparam -name prime256v1 -genkey -noout | openssl pkcs8 -topk8 -nocrypt -out "$1.key"
  openssl req -new -key "$1.key" -subj "$3" -out "$work/request"
  : > "$work/index"
  printf '%b' "$4" > "$work/extensions"
  printf '[ca]\ndefault_ca=it\n[it]\ndatabase=%s/index\nnew_certs_dir=%s\nrand_serial=yes\ndefault_md=sha256\npolicy=any\nunique_subject=no\n' \
    "$work" "$work" > "$work/config"
  printf '[any]\ncountryName=optional\norganizationName=optional\norganizationalUnitName=optional\ncommonName=supplied\n' >> "$work/config"
  from=$([ "$1" = "$2" ] && echo "-selfsign" || echo "-cert $2.pem")
  # shellcheck disable=SC2086
  openssl ca -batch -notext -preserveDN -config "$work/config" $from -keyfile "$2.key" -in "$work/request" -out "$1.pem" \
    -startdate 19700101000000Z -enddate 99991231235959Z -extfile "$work/extensions" 2> "$work/log" || { cat "$work/log"; exit 1; }
}

authority='basicConstraints=critical,CA:true\nkeyUsage=critical,keyCertSign,cRLSign\nsubjectKeyIdentifier=hash\n'
server='basicConstraints=CA:false\nsubjectAltName=DNS:localhost,IP:127.0.0.1,IP:::1\nextendedKeyUsage=serverAuth\nauthorityKeyIdentifier=keyid\n'
client='basicConstraints=CA:false\nextendedKeyUsage=clientAuth\nauthorityKeyIdentifier=keyid\n'

sign ca ca '/CN=Sentinel test authority' "$authority"
sign server ca '/CN=localhost' "$server"
sign client ca '/C=DE/O=Shop, Inc./OU=Orders/CN=app' "$client"
sign second-ca second-ca '/CN=Second test authority' "$authority"
sign second-server second-ca '/CN=localhost' "$server"
sign second-client second-ca '/CN=stranger' "$client"

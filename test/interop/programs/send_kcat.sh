# Produces each line of stdin: send_kcat.sh KCAT HOST:PORT TOPIC USER PASSWORD. Fails on a client error.
mechanism=${SEND_MECHANISM-PLAIN}
transport=${SEND_CA:+ssl}
exec "$1" -P -b "$2" -t "$3" -X batch.size=50000 -X "security.protocol=${mechanism:+sasl_}${transport:-plaintext}" \
  ${mechanism:+-X "sasl.mechanisms=$mechanism" -X "sasl.username=$4" -X "sasl.password=$5"} \
  ${SEND_CA:+-X "ssl.ca.location=$SEND_CA"} \
  ${SEND_IDENTITY:+-X "ssl.certificate.location=$SEND_IDENTITY" -X "ssl.key.location=$SEND_IDENTITY"}

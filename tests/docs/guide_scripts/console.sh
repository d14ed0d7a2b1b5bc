# shellcheck shell=bash
# page: docs/operate/console.md
hosts kafka.example.com
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=node \
    -addext subjectAltName=DNS:kafka.example.com -keyout key.pem -out cert.pem

block reach-it-from-another-machine.1 >server.properties
fluxmq server server.properties --host 127.0.0.1 --tls-cert cert.pem --tls-key key.pem 2>node.log &
eventually says '"well": *true' curl -sS --cacert cert.pem --json '{}' https://kafka.example.com:9644/api/status

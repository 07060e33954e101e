# Serves registry.example.org on the guest's loopback address, with a certificate that the guest trusts.
mkdir /etc/registry; cd /etc/registry
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert \
  -subj /CN=registry -addext subjectAltName=DNS:registry.example.org
cat cert >>/etc/ssl/certs/ca-certificates.crt
cat >config.yml <<END
version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: /var/lib/registry}}
http: {addr: "127.0.0.1:443", tls: {certificate: /etc/registry/cert, key: /etc/registry/key}}
END
systemd-run --unit registry docker-registry serve /etc/registry/config.yml

package certs

import (
	"cmp"
	"crypto/tls"

	"google.golang.org/grpc/credentials"
)

// ConfigCredentials is Source.ClientCredentials for a configuration that a program has made. It keeps a copy.
func ConfigCredentials(config *tls.Config) credentials.TransportCredentials {
	return &clientCredentials{given: config.Clone(), protocol: GRPC}
}

// completeConfig returns a program's configuration for one connection to host. The other side needs a node's role, or
// none: members of `kiloraft etcd` have etcd's certificates.
func completeConfig(given *tls.Config, host, protocol string) *tls.Config {
	config := given.Clone()
	config.ServerName, config.NextProtos = cmp.Or(given.ServerName, host), []string{protocol}
	config.DynamicRecordSizingDisabled = true
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if id := IdentityOf(s.PeerCertificates[0]); id.Role != Node && id.Role != NoRole {
			return &roleError{id}
		}
		if given.VerifyConnection != nil {
			return given.VerifyConnection(s)
		}
		return nil
	}
	return config
}

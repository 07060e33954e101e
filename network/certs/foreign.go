package certs

import (
	"crypto/tls"
	"crypto/x509"
)

// ForeignClientConfig returns the configuration of a client of another store, like etcd. Its files are read as
// Kiloraft's are, but their roles and modes are that store's business. Without caPath the system's authorities are
// trusted. Without certPath the client has no certificate.
func ForeignClientConfig(caPath, certPath, keyPath string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if caPath != "" {
		authorities, err := readForeignCerts(caPath)
		if err != nil {
			return nil, err
		}
		config.RootCAs = poolOf(authorities)
	}
	if certPath == "" {
		return config, nil
	}
	// An import may run for longer than a certificate is valid, so each handshake reads the files.
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := readForeignKeyPair(certPath, keyPath)
		return &pair, err
	}
	_, err := readForeignKeyPair(certPath, keyPath)
	return config, err
}

func readForeignCerts(path string) ([]*x509.Certificate, error) {
	f, err := readPEM(path)
	if err != nil {
		return nil, err
	}
	return f.certificates()
}

func readForeignKeyPair(certPath, keyPath string) (tls.Certificate, error) {
	certs, err := readForeignCerts(certPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	f, err := readPEM(keyPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := f.key()
	if err != nil {
		return tls.Certificate{}, err
	}
	return newKeyPair(certs, certPath, key, keyPath)
}

package certs

// Members without peer certificates share a secret: one self-signed certificate with its key. Each process makes
// one at its first start, and a new member replaces that by its cluster's. Until then it is introduced without any
// certificate. Its introduction has a public key, which the cluster reads at the member's URL and seals the secret
// with. So only a process that listens at a listed URL gets the secret, whoever has asked.

import (
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hpke"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"time"

	"google.golang.org/grpc/credentials"
)

const (
	// SecretName is the name of the secret's file. A folder with it serves as that of a client's certificates.
	SecretName = "kiloraft.pem"
	secretHost = "member.kiloraft.invalid"
)

// NewSecret returns the content of a PeerConfig.SecretFile.
func NewSecret() ([]byte, error) { return SelfSigned([]string{secretHost}) }

// SelfSigned returns a certificate for some hosts and its key, as PEM. It does not expire.
func SelfSigned(hosts []string) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	t := &x509.Certificate{Subject: pkix.Name{CommonName: "member"}, KeyUsage: x509.KeyUsageDigitalSignature,
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, err
	}
	keyOut, err := pemKey("", key)
	return append(pemCert("", der).text, keyOut.text...), err
}

// StrangerCredentials are for introductions between members with a secret. They show no certificate and accept any.
func (s *Source) StrangerCredentials() credentials.TransportCredentials {
	return &clientCredentials{source: s, protocol: GRPC, stranger: true}
}

func dialAsStranger(config *tls.Config) {
	config.InsecureSkipVerify, config.VerifyConnection, config.GetClientCertificate = true, nil, nil
}

var (
	sealKEM, sealKDF, sealAEAD = hpke.DHKEM(ecdh.X25519()), hpke.HKDFSHA256(), hpke.AES256GCM()
	sealPurpose                = []byte("the secret of a Kiloraft cluster")
)

// SecretRecipient receives a cluster's secret.
type SecretRecipient struct{ key hpke.PrivateKey }

// NewSecretRecipient returns one with a new key.
func NewSecretRecipient() (*SecretRecipient, error) {
	key, err := sealKEM.GenerateKey()
	return &SecretRecipient{key}, err
}

// PublicKey returns the argument of SealSecret.
func (r *SecretRecipient) PublicKey() []byte { return r.key.PublicKey().Bytes() }

// Open returns the content of the secret's file, for a result of SealSecret.
func (r *SecretRecipient) Open(sealed []byte) ([]byte, error) {
	secret, err := hpke.Open(r.key, sealKDF, sealAEAD, sealPurpose, sealed)
	if err == nil {
		_, err = tls.X509KeyPair(secret, secret)
	}
	return secret, err
}

// SealSecret encrypts the Source's secret for a SecretRecipient.
func (s *Source) SealSecret(publicKey []byte) ([]byte, error) {
	key, err := sealKEM.NewPublicKey(publicKey)
	if err != nil {
		return nil, err
	}
	secret, err := readPEM(s.peers.SecretFile)
	if err != nil {
		return nil, err
	}
	return hpke.Seal(key, sealKDF, sealAEAD, sealPurpose, secret.content)
}

// Reload makes the next handshake read the files.
func (s *Source) Reload() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checked, s.stamps = time.Time{}, nil
}

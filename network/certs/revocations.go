package certs

import (
	"crypto/x509"
	"fmt"
)

// revocations has revoked certificates. Two authorities may use the same serial number, so the issuer is part of the key.
type revocations map[issuerAndSerial]bool

type issuerAndSerial struct{ issuer, serial string }

// readRevocations reads one list in DER, or any number in PEM. The file is trusted like that of the authorities, so signatures are not
// checked. A list that is past its next update still counts.
func readRevocations(path string) (revocations, error) {
	f, err := readPEM(path)
	if err != nil {
		return nil, err
	}
	var lists [][]byte
	for _, block := range f.blocks {
		if block.Type == "X509 CRL" {
			lists = append(lists, block.Bytes)
		}
	}
	if lists == nil {
		lists = [][]byte{f.content}
	}
	revoked := revocations{}
	for _, der := range lists {
		list, err := x509.ParseRevocationList(der)
		if err != nil {
			return nil, invalidFile(path, "is not a revocation list of version 2, in PEM (-----BEGIN X509 CRL-----) or DER: %v", err)
		}
		for _, entry := range list.RevokedCertificateEntries {
			revoked[issuerAndSerial{list.Issuer.String(), entry.SerialNumber.String()}] = true
		}
	}
	return revoked, nil
}

// check returns an error if a certificate in one of the chains is revoked.
func (r revocations) check(chains [][]*x509.Certificate) error {
	if len(r) == 0 {
		return nil
	}
	for _, chain := range chains {
		for _, c := range chain {
			if r[issuerAndSerial{c.Issuer.String(), c.SerialNumber.String()}] {
				return fmt.Errorf("the certificate of %v, with the serial number %x, is revoked", Identity{Name: c.Subject.CommonName}, c.SerialNumber)
			}
		}
	}
	return nil
}

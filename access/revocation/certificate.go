package revocation

import (
	"crypto/x509"
	"fmt"
	"strings"
	"time"
)

const (
	// BackdatingMax bounds how far the time in IssuedURN may lie after NotBefore. Whoever gets an issuer to copy a later
	// time from a request would otherwise escape the revocation of a name.
	BackdatingMax = time.Hour + time.Second

	issuedPrefix = "kiloraft:issued:"

	// TextBytesMax bounds the name and the issuer of an entry. Longer ones are compared by their beginnings.
	TextBytesMax = 255
	// serialDigitsMax is three times what RFC 5280 allows.
	serialDigitsMax = 120
)

// Certificate is what a List needs to know about a certificate.
type Certificate struct {
	Name   string // the common name
	Serial string // as from ParseSerial
	Issuer string // the distinguished name
	Issued time.Time
}

// Of describes a certificate.
func Of(c *x509.Certificate) Certificate {
	return Certificate{Name: cut(c.Subject.CommonName), Serial: c.SerialNumber.Text(16), Issuer: cut(c.Issuer.String()),
		Issued: issuedAt(c)}
}

// cut returns valid UTF-8 of at most TextBytesMax bytes.
func cut(text string) string { return strings.ToValidUTF8(text[:min(len(text), TextBytesMax)], "") }

// IssuedURN returns what follows "urn:" in the subject alternative name that says when a certificate was issued.
func IssuedURN(t time.Time) string { return issuedPrefix + t.UTC().Format(time.RFC3339Nano) }

func issuedAt(c *x509.Certificate) time.Time {
	for _, u := range c.URIs {
		if text, ours := strings.CutPrefix(u.Opaque, issuedPrefix); ours && u.Scheme == "urn" {
			if t, err := time.Parse(time.RFC3339Nano, text); err == nil && t.Sub(c.NotBefore) <= BackdatingMax {
				return t
			}
		}
	}
	return c.NotBefore
}

var serialSeparators = strings.NewReplacer(":", "", " ", "", "-", "")

// ParseSerial returns a serial number in lower-case hexadecimal digits, without leading zeros. It reads the forms that
// OpenSSL, Vault and browsers print.
func ParseSerial(text string) (string, error) {
	digits := strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(text)), "serial="), "0x")
	digits = serialSeparators.Replace(digits)
	if digits == "" || len(digits) > serialDigitsMax || strings.Trim(digits, "0123456789abcdef") != "" {
		return "", fmt.Errorf("%+.130q is not a serial number in hexadecimal digits, such as 5f3a9c or 5F:3A:9C", text)
	}
	return strings.TrimLeft(digits[:len(digits)-1], "0") + digits[len(digits)-1:], nil
}

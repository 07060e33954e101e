package certs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// strongSuites are the cipher suites of TLS 1.2 with ECDHE and an AEAD.
var strongSuites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// ParseVersion returns the version of TLS in a text like TLS1.2, TLSv1.2, VersionTLS12 or 1.2, and 0 for "".
func ParseVersion(text string) (uint16, error) {
	switch strings.NewReplacer("version", "", "tls", "", "v", "", ".", "", " ", "").Replace(strings.ToLower(text)) {
	case "12":
		return tls.VersionTLS12, nil
	case "13":
		return tls.VersionTLS13, nil
	}
	if text == "" {
		return 0, nil
	}
	return 0, fmt.Errorf("is %.40q, and must be TLS1.2 or TLS1.3", text)
}

// ParseCipherSuites returns the suites of TLS 1.2 among names, or nil if there are no names. Lists that were written for other servers
// often have suites without ECDHE or an AEAD. These are never offered, and are returned as weak.
func ParseCipherSuites(names []string) (suites []uint16, weak []string, err error) {
	known := append(tls.CipherSuites(), tls.InsecureCipherSuites()...)
	for _, name := range names {
		upper := strings.ToUpper(name)
		if strings.HasSuffix(upper, "_CHACHA20_POLY1305") { // as Go once called them
			upper += "_SHA256"
		}
		switch i := slices.IndexFunc(known, func(s *tls.CipherSuite) bool { return s.Name == upper }); {
		case i < 0:
			return nil, nil, fmt.Errorf("has %.80q, which is not a cipher suite; a name looks like %s", name, tls.CipherSuiteName(strongSuites[1]))
		case slices.Contains(strongSuites, known[i].ID):
			suites = append(suites, known[i].ID)
		case !slices.Contains(known[i].SupportedVersions, tls.VersionTLS13):
			weak = append(weak, upper)
		}
	}
	if len(names) > 0 && suites == nil {
		return nil, nil, errors.New("has no suite of TLS 1.2 with ECDHE and GCM or CHACHA20; add one, or leave the flag out and set --tls-min-version TLS1.3")
	}
	return suites, weak, nil
}

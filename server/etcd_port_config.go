package server

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/input/address"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/shard"
)

// EtcdPortConfig configures the port for etcd's clients. Each field is the flag of `kiloraft start` with a similar name, and errors
// name these flags. The zero value opens no port. An element of a slice may itself be a list with commas.
type EtcdPortConfig struct {
	ListenURLs []string // http://host:port or https://host:port
	// AdvertiseURLs are what MemberList returns; none: ListenURLs. A wildcard address stands for the host of Config.Advertise.
	AdvertiseURLs []string

	CertFile, KeyFile string // of all https:// URLs
	TrustedCAFile     string // callers of https:// URLs need a certificate of one of these authorities; "": they show none
	ClientCertAuth    bool   // the common name of that certificate is the caller's user
	ClientCRLFile     string // lists revoked certificates; "": none

	TLSMinVersion, TLSMaxVersion string   // "TLS1.2" or "TLS1.3"; "": both
	CipherSuites                 []string // of TLS 1.2; none: all with ECDHE and an AEAD

	AllowPlaintext bool // permits http:// URLs
	AllowAnonymous bool // while auth is off, callers without a certificate are root

	// Only `kiloraft etcd` has flags for these.
	SocketURLs   []string // unix://PATH, or unixs://PATH for TLS; they are served like ListenURLs
	MetricsURLs  []string // serve only metrics and health checks, and ask for no user
	AllowedHosts []string // the certificate of a caller names one of them; none: any
	NoJSON       bool     // etcd's API is not served as JSON
	// ProgressInterval is the time between two progress notifications of an idle watch; 0: five seconds.
	ProgressInterval time.Duration
}

const (
	listenURLsFlag    = "--listen-client-urls"
	advertiseURLsFlag = "--advertise-client-urls"
	allowedHostsFlag  = "--client-cert-allowed-hostname"
	metricsURLsFlag   = "--listen-metrics-urls"
	// etcdURLsMax bounds each list of URLs, and etcdHostBytesMax their hosts.
	etcdURLsMax      = 16
	etcdHostBytesMax = 255
)

// etcdPortPlan is a valid EtcdPortConfig, parsed.
type etcdPortPlan struct {
	listen, advertise, metrics []address.Address
	tls                        *certs.ForeignPortConfig // nil: no https:// URL
	weakSuites                 []string
}

// invalidFlag returns an error about a flag. The reason continues the flag's name.
func invalidFlag(flag, format string, args ...any) error {
	return &shard.InvalidError{Field: flag, Reason: fmt.Sprintf(format, args...)}
}

// planEtcdPort checks the flags of the port against each other, and opens nothing. It returns nil if there is no port.
func (c *Config) planEtcdPort() (*etcdPortPlan, error) {
	p, flags := &etcdPortPlan{}, &c.EtcdPort
	var err error
	if p.listen, err = c.parseEtcdURLs(listenURLsFlag, flags.ListenURLs); err != nil {
		return nil, err
	}
	if p.advertise, err = c.parseEtcdURLs(advertiseURLsFlag, flags.AdvertiseURLs); err != nil {
		return nil, err
	}
	if p.metrics, err = c.parseEtcdURLs(metricsURLsFlag, flags.MetricsURLs); err != nil {
		return nil, err
	}
	tlsFlag := flags.firstTLSFlag()
	if len(p.listen)+len(flags.SocketURLs) == 0 {
		other := cmp.Or(tlsFlag, flagIf(advertiseURLsFlag, len(p.advertise) > 0), flagIf("--allow-plaintext", flags.AllowPlaintext), flagIf("--allow-anonymous", flags.AllowAnonymous))
		if other != "" {
			return nil, invalidFlag(other, "is for the port of etcd's clients; open it with %s, like https://127.0.0.1:2379, or leave the flag out", listenURLsFlag)
		}
		return nil, nil
	}
	if i := slices.IndexFunc(p.advertise, func(u address.Address) bool { return u.Port == 0 }); i >= 0 {
		return nil, invalidFlag(advertiseURLsFlag, "has %s, and no client reaches port 0; name the port, or leave the flag out", urlOf(p.advertise[i]))
	}
	switch {
	case slices.ContainsFunc(slices.Concat(p.listen, p.metrics), address.Address.NeedsTLS),
		slices.ContainsFunc(flags.SocketURLs, socketNeedsTLS):
		return p, p.planTLS(flags)
	case tlsFlag != "":
		return nil, invalidFlag(tlsFlag, "has no effect, because %s has no https:// URL; add one, or leave the flag out", listenURLsFlag)
	}
	return p, nil
}

// firstTLSFlag returns a flag that is set and needs an https:// URL, or "".
func (c *EtcdPortConfig) firstTLSFlag() string {
	return cmp.Or(flagIf("--cert-file", c.CertFile != ""), flagIf("--key-file", c.KeyFile != ""), flagIf("--trusted-ca-file", c.TrustedCAFile != ""),
		flagIf("--client-cert-auth", c.ClientCertAuth), flagIf("--client-crl-file", c.ClientCRLFile != ""), flagIf("--tls-min-version", c.TLSMinVersion != ""),
		flagIf("--tls-max-version", c.TLSMaxVersion != ""), flagIf("--cipher-suites", len(splitLists(c.CipherSuites)) > 0),
		flagIf(allowedHostsFlag, len(c.AllowedHosts) > 0))
}

func flagIf(flag string, set bool) string {
	if set {
		return flag
	}
	return ""
}

func splitLists(lists []string) []string { return input.Split(strings.Join(lists, ",")) }

// parseEtcdURLs returns the URLs of a flag, each once.
func (c *Config) parseEtcdURLs(flag string, lists []string) ([]address.Address, error) {
	var urls []address.Address
	for _, text := range splitLists(lists) {
		u, err := address.Parse(strings.Replace(text, "%25", "%", 1))
		if u.Host == "" {
			u.Host = "0.0.0.0"
		}
		switch {
		case err != nil:
			return nil, invalidFlag(flag, "needs URLs like https://10.0.0.1:2379: %v", err)
		case u.Scheme == "":
			return nil, invalidFlag(flag, "has %s without a scheme; write https://%[1]s, or http://%[1]s for plaintext", u)
		case len(u.Host) > etcdHostBytesMax:
			return nil, invalidFlag(flag, "has a host of %d bytes; the limit is %d", len(u.Host), etcdHostBytesMax)
		case !u.NeedsTLS() && !c.EtcdPort.AllowPlaintext:
			return nil, invalidFlag(flag, "has %s, where passwords and values travel in plaintext; use https:// with --cert-file and --key-file, or add --allow-plaintext", urlOf(u))
		case c.Insecure && checkLoopbackAddress(flag, u.String()) != nil:
			// Whoever reaches an --insecure node may act as a node. Such a node is for trying things out, and never faces a network.
			return nil, invalidFlag(flag, "has %s, and --insecure allows only loopback addresses; use 127.0.0.1, or start the node with --certs-dir (`kiloraft cert` creates it)", urlOf(u))
		case u.Port == 0 || !slices.Contains(urls, u):
			urls = append(urls, u)
		}
	}
	if len(urls) > etcdURLsMax {
		return nil, invalidFlag(flag, "has %d URLs; the limit is %d", len(urls), etcdURLsMax)
	}
	return urls, nil
}

func (p *etcdPortPlan) planTLS(flags *EtcdPortConfig) (err error) {
	switch {
	case flags.CertFile == "":
		return invalidFlag("--cert-file", "is missing: an https:// URL in %s needs the port's certificate, and its key in --key-file", listenURLsFlag)
	case flags.KeyFile == "":
		return invalidFlag("--key-file", "is missing: it names the private key of --cert-file, and may be the same file")
	case flags.ClientCertAuth && flags.TrustedCAFile == "":
		return invalidFlag("--client-cert-auth", "needs --trusted-ca-file, the authorities that sign the certificates of clients")
	case flags.ClientCRLFile != "" && flags.TrustedCAFile == "":
		return invalidFlag("--client-crl-file", "needs --trusted-ca-file; without it clients show no certificates")
	case len(flags.AllowedHosts) > 0 && flags.TrustedCAFile == "":
		return invalidFlag(allowedHostsFlag, "needs --trusted-ca-file; without it clients show no certificates")
	}
	t := &certs.ForeignPortConfig{CertFile: flags.CertFile, KeyFile: flags.KeyFile, AuthoritiesFile: flags.TrustedCAFile, RevocationsFile: flags.ClientCRLFile,
		AllowedHosts: flags.AllowedHosts}
	if t.MinVersion, err = certs.ParseVersion(flags.TLSMinVersion); err != nil {
		return invalidFlag("--tls-min-version", "%v", err)
	}
	if t.MaxVersion, err = certs.ParseVersion(flags.TLSMaxVersion); err != nil {
		return invalidFlag("--tls-max-version", "%v", err)
	}
	if t.CipherSuites, p.weakSuites, err = certs.ParseCipherSuites(splitLists(flags.CipherSuites)); err != nil {
		return invalidFlag("--cipher-suites", "%v", err)
	}
	switch {
	case t.MaxVersion != 0 && t.MinVersion > t.MaxVersion:
		return invalidFlag("--tls-min-version", "is above --tls-max-version; leave one of them out")
	case t.MinVersion == tls.VersionTLS13 && t.CipherSuites != nil:
		return invalidFlag("--cipher-suites", "applies to TLS 1.2, which --tls-min-version excludes; leave one of them out")
	}
	p.tls = t
	return nil
}

func (p *etcdPortPlan) hasPlaintext() bool {
	return slices.ContainsFunc(p.listen, func(u address.Address) bool { return !u.NeedsTLS() })
}

// logIneffectiveFlags warns of flags that are harmless, and do not do what their user may expect.
func (p *etcdPortPlan) logIneffectiveFlags(flags *EtcdPortConfig, log *slog.Logger) {
	plaintext := p.hasPlaintext()
	if flags.AllowAnonymous && flags.TrustedCAFile != "" && !plaintext {
		log.Warn("--allow-anonymous has no effect: --trusted-ca-file requires a certificate from every client")
	}
	if flags.TrustedCAFile != "" && plaintext {
		log.Warn("--trusted-ca-file applies only to https:// URLs; clients of http:// URLs need no certificate")
	}
	if len(p.weakSuites) > 0 {
		log.Warn("ignoring the --cipher-suites entries that lack ECDHE or an AEAD cipher", "suites", p.weakSuites)
	}
}

func urlOf(a address.Address) string {
	return a.Scheme + "://" + strings.Replace(a.String(), "%", "%25", 1) // before the zone of an IPv6 address
}

func isWildcard(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsUnspecified()
}

// collide reports whether two addresses cannot both be bound. Go binds either wildcard for both versions of IP.
func collide(a, b *net.TCPAddr) bool {
	return a.Port == b.Port && (a.IP.IsUnspecified() || b.IP.IsUnspecified() || a.IP.Equal(b.IP))
}

package dropin

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/server"
)

// progressIntervalMin is etcd's.
const progressIntervalMin = 100 * time.Millisecond

// peerPort configures the cluster port.
func (f *Flags) peerPort(n *Node) error {
	c, own := &n.Config, n.Config.Member.PeerURLs[0]
	if f.hasOnlyPeerSockets() {
		return n.listenAlone()
	}
	urls := slices.DeleteFunc(f.list("listen-peer-urls"), isSocket)
	listen, err := choosePeerURL(urls, own, strings.Split(n.intent.PeerURLs, ",")[0])
	if err != nil {
		return fmt.Errorf("--listen-peer-urls: %w", err)
	}
	if len(c.Member.PeerURLs) > 1 {
		n.warnf("members connect only to the first peer URL, %s, even when it is unreachable", own)
	}
	c.Listen, c.Member.LocalAddr = listen.Host, f.localAddr(n)
	if listen.Port() == "0" || own == defaultPeerURL { // nobody has checked that the default leads here
		if c.Advertise, _ = member.Address(listen.String()); listen.Port() == "0" {
			c.Listen, c.Advertise = c.Advertise, ""
		}
	}
	c.Peers = &certs.PeerConfig{
		CertFile: f.Text("peer-cert-file"), KeyFile: f.Text("peer-key-file"),
		ClientCertFile: f.Text("peer-client-cert-file"), ClientKeyFile: f.Text("peer-client-key-file"),
		AuthoritiesFile: f.Text("peer-trusted-ca-file"), RevocationsFile: f.Text("peer-crl-file"),
		AllowedNames: f.list("peer-cert-allowed-cn"), AllowedHosts: f.list("peer-cert-allowed-hostname"),
		AnyAddress: f.On("peer-skip-client-san-verification"), ClientAuthoritiesFile: f.Text("trusted-ca-file"),
		Alone: !n.expectsPeers(),
	}
	restriction := slices.IndexFunc(peerRestrictions, f.isChanged)
	switch p, secure := c.Peers, listen.Scheme == "https"; {
	case secure && p.CertFile != "" && p.KeyFile != "" && p.AuthoritiesFile != "":
		return nil
	case !slices.ContainsFunc(f.list("listen-peer-urls"), needsTLS):
		f.warnOfPlaintext(n, "listen-peer-urls", peerRestrictions)
	case restriction >= 0:
		return fmt.Errorf("--%s needs an https:// URL in --listen-peer-urls, with --peer-cert-file, --peer-key-file "+
			"and --peer-trusted-ca-file; set these, or remove the flag", peerRestrictions[restriction])
	case secure && p.CertFile == "" && !f.On("peer-auto-tls"):
		return errors.New("an https:// peer URL needs --peer-cert-file, --peer-key-file and --peer-trusted-ca-file, " +
			"or else --peer-auto-tls alone")
	case secure && p.CertFile != "":
		n.warnf("--peer-cert-file has no effect without --peer-trusted-ca-file; the members share a secret instead")
	}
	c.Peers = &certs.PeerConfig{SecretFile: n.dir.File(certs.SecretName)}
	if c.Member.Remote {
		n.warnf("without --peer-trusted-ca-file and https://, anyone listening at a member's peer URL can join " +
			"as that member and read all keys; changing this later requires stopping all members at once")
	}
	return nil
}

// hasOnlyPeerSockets reports whether --listen-peer-urls has nothing but Unix sockets. Tests start etcd that way, so
// that many can run at once.
func (f *Flags) hasOnlyPeerSockets() bool {
	urls := f.list("listen-peer-urls")
	return len(urls) > 0 && len(slices.DeleteFunc(urls, isSocket)) == 0
}

// expectsPeers reports whether the flags list other members, or ask to join some.
func (n *Node) expectsPeers() bool {
	m := n.Config.Member
	return len(m.InitialCluster) > 1 || len(m.Hints) > 1 || (m.Existing && !n.intent.Fulfilled)
}

// listenAlone replaces the peer sockets of a lone member. The cluster port needs TCP, and the secret guards it.
func (n *Node) listenAlone() error {
	if n.expectsPeers() {
		return errors.New("--listen-peer-urls: members cannot reach each other on Unix sockets; use http://HOST:PORT")
	}
	n.Config.Listen, n.Config.Peers = "127.0.0.1:0", &certs.PeerConfig{SecretFile: n.dir.File(certs.SecretName)}
	n.warnf("--listen-peer-urls has only Unix sockets; the member uses a free loopback port instead")
	return nil
}

// localAddr reads the feature gates. With SetMemberLocalAddr it returns the first advertised IP address that other
// machines reach.
func (f *Flags) localAddr(n *Node) netip.Addr {
	on := f.On("set-member-localaddr")
	for _, gate := range f.list("feature-gates") {
		if name, value, _ := strings.Cut(gate, "="); input.Clean(name) == "SetMemberLocalAddr" {
			on, _ = input.ParseBool(value)
		} else {
			n.warnf("the feature gate %s has no effect", name)
		}
	}
	for u := range strings.SplitSeq(n.intent.PeerURLs, ",") {
		address, _ := member.Address(u)
		if ip, err := netip.ParseAddrPort(address); on && err == nil && !member.IsLocal(u) {
			return ip.Addr()
		}
	}
	return netip.Addr{}
}

// warnOfPlaintext names the restrictions of TLS that are given for a port without it.
func (f *Flags) warnOfPlaintext(n *Node, urlsFlag string, restrictions []string) {
	for _, name := range restrictions {
		if f.isChanged(name) {
			n.warnf("--%s has no effect, as in etcd: --%s has no https:// URL", name, urlsFlag)
		}
	}
}

// peerRestrictions are the flags that only peer certificates can honour.
var peerRestrictions = []string{"peer-trusted-ca-file", "peer-client-cert-auth", "peer-crl-file",
	"peer-cert-allowed-cn", "peer-cert-allowed-hostname"}

// choosePeerURL returns the URL to listen on. Members call only the first that is advertised, so one is enough: that
// very one, as it is listed or as it was typed, or else the first that other machines reach.
func choosePeerURL(urls []string, listed, typed string) (*url.URL, error) {
	var chosen string
	best := -1
	for _, u := range urls {
		address, err := member.Address(u)
		if err != nil {
			return nil, err
		}
		rank := 0
		if parsed, _ := url.Parse(u); parsed.Hostname() != "localhost" && !net.ParseIP(parsed.Hostname()).IsLoopback() {
			rank = 1
		}
		if member.IsAt(listed, address) {
			rank = 3
		} else if member.IsAt(typed, address) {
			rank = 2
		}
		if rank > best {
			chosen, best = u, rank
		}
	}
	if chosen == "" {
		return nil, errors.New("it has no URL")
	}
	return url.Parse(chosen)
}

// clientPort configures the port for etcd's clients.
func (f *Flags) clientPort(n *Node) error {
	p := server.EtcdPortConfig{
		MetricsURLs: f.list("listen-metrics-urls"), TrustedCAFile: f.Text("trusted-ca-file"),
		ClientCertAuth: f.On("client-cert-auth"), ClientCRLFile: f.Text("client-crl-file"),
		AllowedHosts: f.list("client-cert-allowed-hostname"), NoJSON: !f.On("enable-grpc-gateway"),
		AllowPlaintext: true,
	}
	urls, httpURLs := f.list("listen-client-urls"), f.list("listen-client-http-urls")
	if p.NoJSON { // etcd serves no keys there then
		p.MetricsURLs = append(p.MetricsURLs, httpURLs...)
	} else {
		urls = append(urls, httpURLs...)
	}
	for _, u := range urls {
		if isSocket(u) {
			p.SocketURLs = append(p.SocketURLs, u)
		} else {
			p.ListenURLs = append(p.ListenURLs, u)
		}
	}
	p.AdvertiseURLs = slices.DeleteFunc(f.list("advertise-client-urls"), func(u string) bool {
		return isSocket(u) || strings.HasSuffix(u, ":0")
	})
	p.AllowAnonymous = p.TrustedCAFile == "" || slices.ContainsFunc(urls, func(u string) bool { return !needsTLS(u) })
	if slices.ContainsFunc(append(urls, p.MetricsURLs...), needsTLS) { // as in etcd, these mean nothing otherwise
		p.CertFile, p.KeyFile, p.CipherSuites = f.Text("cert-file"), f.Text("key-file"), f.list("cipher-suites")
		p.TLSMinVersion, p.TLSMaxVersion = f.Text("tls-min-version"), f.Text("tls-max-version")
		if p.CertFile == "" && f.On("auto-tls") {
			p.CertFile, p.KeyFile = n.chooseAutoTLS(hostsOf(append(urls, p.AdvertiseURLs...)))
		}
	} else {
		p.TrustedCAFile, p.ClientCertAuth, p.ClientCRLFile, p.AllowedHosts = "", false, "", nil
		f.warnOfPlaintext(n, "listen-client-urls",
			[]string{"trusted-ca-file", "client-cert-auth", "client-crl-file", "client-cert-allowed-hostname"})
	}
	interval, err := time.ParseDuration(cmp.Or(f.Text("watch-progress-notify-interval"), "0"))
	if err != nil {
		return fmt.Errorf("--watch-progress-notify-interval: %w", err)
	}
	if interval > 0 {
		p.ProgressInterval = max(interval, progressIntervalMin)
	}
	n.Config.EtcdPort = p
	return nil
}

func isSocket(u string) bool { return strings.HasPrefix(u, "unix:") || strings.HasPrefix(u, "unixs:") }

func needsTLS(u string) bool {
	return strings.HasPrefix(strings.ToLower(u), "https:") || strings.HasPrefix(u, "unixs:")
}

func hostsOf(urls []string) []string {
	hosts := []string{"localhost"}
	for _, text := range urls {
		if u, err := url.Parse(text); err == nil && u.Hostname() != "" && !slices.Contains(hosts, u.Hostname()) {
			hosts = append(hosts, u.Hostname())
		}
	}
	return hosts
}

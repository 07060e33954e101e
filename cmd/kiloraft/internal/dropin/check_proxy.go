package dropin

import (
	"context"
	"net"
	"net/url"
	"slices"

	"golang.org/x/net/http/httpproxy"
)

// checkProxies looks for signs of an HTTP proxy between the members, which passes etcd's traffic but not Kiloraft's. A
// service mesh leaves no sign in the configuration, so it gets a reminder instead of a warning.
func (r *report) checkProxies(ctx context.Context, f *Flags, n *Node) {
	m, peers := n.Config.Member, n.Config.Peers
	if peers == nil || (len(m.InitialCluster) == 1 && peers.SecretFile != "") {
		return // nobody dials the peer URL; with certificates, even a lone member does
	}
	if own := m.PeerURLs[0]; f.isForwarded(ctx, own, n.Config.Listen) {
		r.add("warning", "the peer URL %s is forwarded to %s; NAT or a TCP proxy works, but an HTTP proxy or "+
			"one that terminates TLS blocks the takeover", own, n.Config.Listen)
	} else if !needsTLS(own) {
		r.add("peers", "members will use TLS on %s; a service mesh must treat that port as TCP, not HTTP", own)
	}
	proxyFor := httpproxy.FromEnvironment().ProxyFunc()
	for _, p := range m.InitialCluster {
		u, _ := url.Parse(p.URLs[0]) // the takeover has checked it
		if proxy, _ := proxyFor(u); proxy != nil && p.URLs[0] != m.PeerURLs[0] {
			r.add("warning", "etcd reaches %s through the proxy in HTTP_PROXY or HTTPS_PROXY; Kiloraft needs "+
				"a direct connection", p.URLs[0])
		}
	}
}

// isForwarded reports whether a peer URL is known to have another port or IP address than the member listens on.
func (f *Flags) isForwarded(ctx context.Context, peerURL, listen string) bool {
	u, _ := url.Parse(peerURL)
	host, port, _ := net.SplitHostPort(listen)
	if u.Port() != port {
		return true
	}
	if host != "" && !net.ParseIP(host).IsUnspecified() {
		direct, err := f.leadsTo(ctx, peerURL, "http://"+listen)
		return err == nil && !direct
	}
	ips, err := f.resolver.LookupHost(ctx, u.Hostname())
	return err == nil && !slices.ContainsFunc(ips, isOwnIP)
}

func isOwnIP(text string) bool {
	ip := net.ParseIP(text)
	own, _ := net.InterfaceAddrs()
	return ip.IsLoopback() || ip.IsUnspecified() || slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

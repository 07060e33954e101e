package certs

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// resolver is a dnscache.Resolver, except in tests.
type resolver interface {
	LookupAddr(ctx context.Context, address string) ([]string, error)
	LookupHost(ctx context.Context, host string) (ips []netip.Addr, stale bool, err error)
}

// checkCallerAddress returns an error if a certificate names hosts, and none of them is the caller's. As in etcd's
// checkCertSAN, a name counts if it resolves to the caller's address, or if that resolves back to it.
func checkCallerAddress(ctx context.Context, dns resolver, c *x509.Certificate, from net.Addr) error {
	source, err := netip.ParseAddrPort(from.String())
	if err != nil || len(c.IPAddresses)+len(c.DNSNames) == 0 {
		return err
	}
	ip := source.Addr().Unmap().WithZone("")
	if c.VerifyHostname(ip.String()) == nil || (len(c.DNSNames) > 0 && resolvesEitherWay(ctx, dns, c.DNSNames, ip)) {
		return nil
	}
	return fmt.Errorf("the certificate of %v is for %s, and not for the caller's address; add that, or give "+
		"--peer-skip-client-san-verification", Identity{Name: c.Subject.CommonName}, hostsOf(c))
}

// resolvesEitherWay makes all lookups at once. A name server that is silent on one would use up the handshake.
func resolvesEitherWay(ctx context.Context, dns resolver, names []string, ip netip.Addr) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan bool, len(names)+1)
	for _, name := range names {
		go func() { found <- resolvesTo(ctx, dns, name, ip) }()
	}
	go func() { found <- resolvesBack(ctx, dns, names, ip) }()
	for range cap(found) {
		if ok := <-found; ok {
			return true
		}
	}
	return false
}

func resolvesTo(ctx context.Context, dns resolver, name string, ip netip.Addr) bool {
	if strings.HasPrefix(name, "*.") {
		return false
	}
	found, _, _ := dns.LookupHost(ctx, name)
	return slices.ContainsFunc(found, func(a netip.Addr) bool { return a.Unmap() == ip })
}

// resolvesBack lets a wildcard stand for any number of labels, as etcd does. In x509 it stands for one.
func resolvesBack(ctx context.Context, dns resolver, names []string, ip netip.Addr) bool {
	hosts, _ := dns.LookupAddr(ctx, ip.String())
	for _, host := range hosts {
		host = strings.ToLower(strings.TrimSuffix(host, "."))
		for _, name := range names {
			name = strings.ToLower(name)
			if name == host || (strings.HasPrefix(name, "*.") && strings.HasSuffix(host, name[1:])) {
				return true
			}
		}
	}
	return false
}

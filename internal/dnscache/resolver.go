package dnscache

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
)

// The caches are shared by all nodes and clients of the process.
var (
	systemHosts = newCache(lookupHost)
	systemNames = newCache(func(ctx context.Context, ip string, _ []string) ([]string, error) {
		names, err := newNetResolver().LookupAddr(ctx, ip)
		if len(names) > 0 || isNotFound(err) {
			return names, nil
		}
		return nil, err
	})
)

// lookupHost does not let a partial answer replace the last one. Go reports success if only one of the queries for A
// and AAAA records fails. Strict errors are not the default, because some name servers always fail one of the two.
func lookupHost(ctx context.Context, host string, last []netip.Addr) ([]netip.Addr, error) {
	r := newNetResolver()
	ips, err := r.LookupNetIP(ctx, "ip", host)
	isNew := func(ip netip.Addr) bool { return !slices.Contains(last, ip) }
	if err != nil || len(ips) >= len(last) || slices.ContainsFunc(ips, isNew) {
		return ips, err
	}
	r.StrictErrors = true
	return r.LookupNetIP(ctx, "ip", host)
}

func isNotFound(err error) bool {
	failure, ok := errors.AsType[*net.DNSError](err)
	return ok && failure.IsNotFound
}

// newNetResolver returns a copy of net.DefaultResolver. The original would add a new lookup to one that hangs.
func newNetResolver() *net.Resolver {
	r := net.DefaultResolver
	return &net.Resolver{PreferGo: r.PreferGo, StrictErrors: r.StrictErrors, Dial: r.Dial}
}

// Resolver looks up names and addresses. It is safe for concurrent use, and the caller owns the slices that it returns.
type Resolver struct{ log *slog.Logger }

// System returns a Resolver that uses the system's DNS, and warns about stale answers. A nil log is slog.Default.
func System(log *slog.Logger) Resolver { return Resolver{log} }

// LookupHost returns the addresses of a host, the preferred family first. "No such host" counts as a failure of DNS,
// because a name server that has lost its records responds that way.
func (r Resolver) LookupHost(ctx context.Context, host string) (ips []netip.Addr, stale bool, err error) {
	return systemHosts.get(ctx, host, cmp.Or(r.log, slog.Default()))
}

// LookupAddr returns the names of an IP address. Here "no such host" is an empty answer that replaces the last one, or
// an address would keep the name of a host that has moved away.
func (r Resolver) LookupAddr(ctx context.Context, ip string) ([]string, error) {
	names, _, err := systemNames.get(ctx, ip, cmp.Or(r.log, slog.Default()))
	return names, err
}

// Prefetch begins to look up the host of host:port, unless it was looked up before. It does not block.
func Prefetch(address string) {
	host, _, _ := net.SplitHostPort(address)
	if _, err := netip.ParseAddr(host); err != nil && host != "" && !systemHosts.entries.Contains(host) {
		systemHosts.begin(host)
	}
}

// Confirm precedes a connection to host:port that cannot verify the identity of the other side. It waits until the last
// answer for the host is up to date, or until ctx ends, which means that DNS is down and is no error. It returns an
// error if the name has been deleted.
func Confirm(ctx context.Context, address string) error {
	host, _, _ := net.SplitHostPort(address)
	if !systemHosts.entries.Contains(host) { // an IP address, or a name whose first lookup is awaited in full anyway
		return nil
	}
	return systemHosts.confirm(ctx, host)
}

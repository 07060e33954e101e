package dnscache

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
)

// The caches are shared by all nodes and clients of the process.
var (
	systemHosts = newCache(func(ctx context.Context, host string) ([]netip.Addr, error) {
		return newNetResolver().LookupNetIP(ctx, "ip", host)
	})
	systemNames = newCache(func(ctx context.Context, ip string) ([]string, error) {
		names, err := newNetResolver().LookupAddr(ctx, ip)
		if failure, ok := errors.AsType[*net.DNSError](err); len(names) > 0 || (ok && failure.IsNotFound) {
			return names, nil
		}
		return nil, err
	})
)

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

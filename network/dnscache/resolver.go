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

// lookupHost drops an address family of the last answer only if DNS says definitely that it is gone. An ordinary lookup
// does not prove that. Go reports success if only one of the queries for A and AAAA records fails, and "no such host"
// if one fails and the other finds nothing. So each family that has vanished gets a strict lookup of its own. Other
// lookups are not strict, because some name servers always fail one of the two queries.
func lookupHost(ctx context.Context, host string, last []netip.Addr) ([]netip.Addr, error) {
	ips, err := newNetResolver().LookupNetIP(ctx, "ip", host)
	isNew := func(ip netip.Addr) bool { return !slices.Contains(last, ip) }
	if (err != nil && !isNotFound(err)) || slices.ContainsFunc(ips, isNew) {
		return ips, err
	}
	for _, family := range []string{"ip4", "ip6"} {
		if !hasFamily(last, family) || hasFamily(ips, family) {
			continue
		}
		found, familyErr := strict(newNetResolver()).LookupNetIP(ctx, family, host)
		_, notInHostsFile := errors.AsType[*net.AddrError](familyErr)
		switch {
		case familyErr != nil && !isNotFound(familyErr) && !notInHostsFile:
			return nil, familyErr
		case len(ips) > 0: // a new address would be that of a namesake in a later search domain
			ips = append(ips, slices.DeleteFunc(found, isNew)...)
		case familyErr == nil:
			ips, err = found, nil
		}
	}
	return ips, err
}

// hasFamily takes "ip4" or "ip6".
func hasFamily(ips []netip.Addr, family string) bool {
	return slices.ContainsFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() == (family == "ip4") })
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

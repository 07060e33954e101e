package dropin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/network/retry"
)

// resolveTimeout is etcd's. The name of a new pod may not resolve at once.
const resolveTimeout = 30 * time.Second

var resolveBackoff = retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}

// resolver is a part of net.Resolver.
type resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// discovers reports whether a flag replaces --initial-cluster.
func (f *Flags) discovers() bool { return f.Given("discovery-srv") || len(f.changed(leftOver)) > 0 }

// resolveList completes the intent of a member that has no cluster yet. A later start resolves no name.
func (f *Flags) resolveList(ctx context.Context, i *datadir.Intent) error {
	if err := f.refuse(leftOver); err != nil {
		return err
	}
	resolve := f.matchList
	if f.Given("discovery-srv") {
		resolve = f.discover
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	var last error
	_ = retry.Do(ctx, resolveBackoff, func() (again bool, _ error) {
		last = resolve(ctx, i)
		return errors.As(last, new(*net.DNSError)), last
	})
	return last
}

// matchList adopts the URLs that --initial-cluster has for this member, if they lead to the advertised ones. The other
// members know it by that spelling, and its certificate may name no other.
func (f *Flags) matchList(ctx context.Context, i *datadir.Intent) error {
	i.ListedURLs = ""
	peers, err := member.ParseCluster(i.Cluster)
	own := slices.IndexFunc(peers, func(p member.Peer) bool { return p.Name == f.Text("name") })
	if err != nil || own < 0 || len(peers) == 1 {
		return nil // Flags.member judges the list
	}
	matches := i.PeerURLs == defaultPeerURL && !f.Given("initial-advertise-peer-urls")
	if !matches {
		matches, err = f.leadsTo(ctx, peers[own].URLs[0], i.PeerURLs)
	}
	if matches {
		i.List(peers[own].URLs)
	}
	return err
}

// discover reads the list from SRV records. These have no names, so each member is named by its address.
func (f *Flags) discover(ctx context.Context, i *datadir.Intent) error {
	if f.Given("initial-cluster") {
		return errors.New("--discovery-srv conflicts with --initial-cluster; set only one")
	}
	urls, err := f.lookUpMembers(ctx, i.PeerURLs)
	var entries, own []string
	for _, address := range slices.Sorted(maps.Keys(urls)) {
		matches, failure := f.leadsTo(ctx, urls[address], i.PeerURLs)
		if matches {
			own = append(own, urls[address])
		}
		entries, err = append(entries, address+"="+urls[address]), errors.Join(err, failure)
	}
	if len(own) != 1 {
		return errors.Join(fmt.Errorf("--discovery-srv: one SRV record of %s must lead to %s, and %d of %d do",
			f.Text("discovery-srv"), i.PeerURLs, len(own), len(urls)), err)
	}
	i.Cluster = strings.Join(entries, ",")
	i.List(own)
	return nil
}

// lookUpMembers returns peer URLs by their addresses. Only the service of the member's own scheme must exist.
func (f *Flags) lookUpMembers(ctx context.Context, advertised string) (map[string]string, error) {
	urls := map[string]string{}
	for scheme, service := range map[string]string{"https://": "etcd-server-ssl", "http://": "etcd-server"} {
		service = strings.TrimSuffix(service+"-"+f.Text("discovery-srv-name"), "-")
		_, records, err := f.resolver.LookupSRV(ctx, service, "tcp", f.Text("discovery-srv"))
		isOwn := needsTLS(scheme) == needsTLS(advertised)
		if err != nil && isOwn {
			return nil, err
		}
		for _, r := range records {
			address := net.JoinHostPort(strings.ToLower(strings.TrimSuffix(r.Target, ".")), fmt.Sprint(r.Port))
			if isOwn || urls[address] == "" {
				urls[address] = scheme + address
			}
		}
	}
	return urls, nil
}

// leadsTo reports whether a peer URL has the port and an IP address of one of the advertised URLs.
func (f *Flags) leadsTo(ctx context.Context, peerURL, advertised string) (bool, error) {
	address, _ := member.Address(peerURL)
	urls := strings.Split(advertised, ",")
	if slices.ContainsFunc(urls, func(u string) bool { return member.IsAt(u, address) }) {
		return true, nil
	}
	wanted, err := f.resolve(ctx, peerURL)
	for _, u := range urls {
		found, failure := f.resolve(ctx, u)
		if slices.ContainsFunc(found, func(a string) bool { return slices.Contains(wanted, a) }) {
			return true, nil
		}
		err = errors.Join(err, failure)
	}
	return false, err
}

// resolve returns each IP:PORT of a peer URL.
func (f *Flags) resolve(ctx context.Context, peerURL string) (addresses []string, err error) {
	address, err := member.Address(peerURL)
	if err != nil {
		return nil, err
	}
	host, port, _ := net.SplitHostPort(address)
	ips, err := f.resolver.LookupHost(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("the peer URL %s: %w", peerURL, err)
	}
	for _, ip := range ips {
		addresses = append(addresses, net.JoinHostPort(ip, port))
	}
	return addresses, nil
}

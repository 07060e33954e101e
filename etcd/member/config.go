package member

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/shard"
)

// Config is what etcd's flags say about a member. URLs are kept as they were typed, because tools compare them.
type Config struct {
	Name       string   // --name
	PeerURLs   []string // --initial-advertise-peer-urls; the first leads to the cluster port
	ClientURLs []string // --advertise-client-urls
	// DataDir is --data-dir. With it the store may be copied while it runs, and is rebuilt if it is refused.
	DataDir string
	// WALDir is --wal-dir, or "". Only etcd has written to it.
	WALDir string
	// LocalAddr, unless it is the zero value, is the address from which the member calls others.
	LocalAddr netip.Addr
	// Remote says that the first peer URL is not IsLocal. So another cluster may have a member there.
	Remote bool
	// Hints are the members of this start's --initial-cluster. If all have moved, they find each other there.
	Hints []Peer
	// FoundsIfWiped says that the flags would found a cluster on an empty store without asking any other member.
	FoundsIfWiped bool
	// LatestToken is this start's --initial-cluster-token, or else the saved one. The member is expected to have it
	// again after a lost disk.
	LatestToken string
	// LearnersMax is --max-learners; 0: one; negative: none.
	LearnersMax int
	// Limits is nil unless a flag has given one.
	Limits *Limits
	// SlowCall, unless it is 0, is the time from which the member logs a call.
	SlowCall time.Duration
	// ClientPingMin, unless it is 0, is the shortest time that a client must leave between two pings.
	ClientPingMin time.Duration
	// PingIdle, unless it is 0, is the time after which an idle client gets a ping. It has PingTimeout to respond.
	PingIdle, PingTimeout time.Duration
	// Profiles is --enable-pprof.
	Profiles bool
	// NoTokens is an empty --auth-token: the member neither issues nor accepts a token.
	NoTokens bool
	// Alone is --force-new-cluster: see package force.
	Alone bool
	// Settings are the cluster's settings that flags have given, by name. They are written at each start.
	Settings map[string]string
	// Compaction is --auto-compaction-mode and --auto-compaction-retention.
	Compaction autocompact.Policy
	// QuotaBytes is --quota-backend-bytes, and not negative; 0: it was not given.
	QuotaBytes int64

	// These say how the store gets its identity. Once it has one, they keep their values.
	InitialCluster []Peer // --initial-cluster, with this member, sorted by name
	Alias          string // the name of this member in InitialCluster; "": Name
	Token          string // --initial-cluster-token
	Existing       bool   // --initial-cluster-state=existing: the member joins, and never founds
	Rejoins        string // the ID of the only cluster that it may join, after it has given up a store; "": any

	// Etcd, if it is not nil, says that the data directory is taken over. The fields above are then etcd's.
	Etcd *EtcdData
}

// DefaultToken is the default of --initial-cluster-token.
const DefaultToken = "etcd-cluster"

// TokenDigest returns what members exchange in place of an --initial-cluster-token.
func TokenDigest(token string) uint64 {
	digest := fnv.New64a()
	_, _ = digest.Write([]byte(token)) // it never fails
	return digest.Sum64()
}

// Limits restrict the requests of etcd's API further than Kiloraft does.
type Limits struct {
	RequestBytes int // --max-request-bytes
	TxnOps       int // --max-txn-ops
}

// Peer is a member in --initial-cluster.
type Peer struct {
	Name    string
	URLs    []string // in the order of the flag
	Learner bool     // only in a list from etcd's data directory
}

// ByName is the order of Config.InitialCluster.
func ByName(a, b Peer) int { return cmp.Compare(a.Name, b.Name) }

// ParseCluster parses the value of --initial-cluster, like "a=https://10.0.0.1:2380,b=https://10.0.0.2:2380". A name
// that is repeated has several URLs. The peers are sorted by name. Its error is a shard.InvalidError.
func ParseCluster(text string) ([]Peer, error) {
	var peers []Peer
	for entry := range strings.SplitSeq(text, ",") {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		name, peerURL, _ := strings.Cut(entry, "=")
		if _, err := Address(peerURL); err != nil {
			reason := fmt.Sprintf("has %q, which is not NAME=http://HOST:PORT or NAME=https://HOST:PORT", entry)
			return nil, &shard.InvalidError{Field: "--initial-cluster", Reason: reason}
		}
		i := slices.IndexFunc(peers, func(p Peer) bool { return p.Name == name })
		if i < 0 {
			i, peers = len(peers), append(peers, Peer{Name: name})
		}
		peers[i].URLs = append(peers[i].URLs, peerURL)
	}
	slices.SortFunc(peers, ByName)
	return peers, nil
}

// Address returns the HOST:PORT at which a peer URL is dialled, in one spelling. The unspecified address stands for
// loopback. Its error is a shard.InvalidError.
func Address(peerURL string) (string, error) {
	u, err := url.Parse(peerURL)
	if err == nil {
		_, _, err = net.SplitHostPort(u.Host)
	}
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Port() == "" || u.Path != "" ||
		len(peerURL) > urlBytesMax {
		reason := fmt.Sprintf("%q is not http://HOST:PORT or https://HOST:PORT", peerURL)
		return "", &shard.InvalidError{Field: "peer URL", Reason: reason}
	}
	host := strings.ToLower(u.Hostname())
	if ip := net.ParseIP(host); host == "" || ip.IsUnspecified() {
		host = loopback
	} else if ip != nil {
		host = ip.String()
	}
	return net.JoinHostPort(host, u.Port()), nil
}

const loopback = "127.0.0.1"

// IsAt reports whether a peer URL leads to a result of Address. It resolves no name but localhost.
func IsAt(peerURL, address string) bool {
	resolved := func(address string) string {
		if port, local := strings.CutPrefix(address, "localhost:"); local {
			return loopback + ":" + port
		}
		return address
	}
	own, err := Address(peerURL)
	return err == nil && resolved(own) == resolved(address)
}

const (
	urlsMax     = 16
	urlBytesMax = 300
)

// CheckURLs returns a shard.InvalidError unless a member can have the peer URLs.
func CheckURLs(peerURLs []string) error {
	if len(peerURLs) == 0 || len(peerURLs) > urlsMax {
		return &shard.InvalidError{Field: "peer URLs", Reason: fmt.Sprintf("must be 1 to %d", urlsMax)}
	}
	for _, peerURL := range peerURLs {
		if _, err := Address(peerURL); err != nil {
			return err
		}
	}
	return nil
}

// Check returns a shard.InvalidError unless a store without an identity can start with the configuration.
func (c *Config) Check() error {
	for _, p := range c.InitialCluster {
		if err := CheckURLs(p.URLs); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(c.InitialCluster, func(p Peer) bool { return p.Name == c.ListedName() }) {
		return &shard.InvalidError{Field: "--initial-cluster", Reason: fmt.Sprintf("lacks this member's --name %q", c.Name)}
	}
	return CheckURLs(c.PeerURLs)
}

// IsLocal reports whether a peer URL has an address that no other machine can have in its list: loopback, or the
// unspecified one.
func IsLocal(peerURL string) bool {
	address, _ := Address(peerURL)
	host, _, _ := net.SplitHostPort(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// UnlimitedBytes is the room that a node reports for a file system without a size. etcd's alerts divide the size of the
// store by its quota, so 0 would make them fire.
const UnlimitedBytes = 1 << 50

// TxnOpsMax bounds each list of a transaction in etcd's API, whatever Limits.TxnOps says. A batch of this length is
// valid at every cluster version.
const TxnOpsMax = 10_000

package main

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

const (
	// loadCommand makes both binaries generate a load; see package load.
	loadCommand    = "load"
	etcdSystem     = "etcd"
	etcdAPISuffix  = ", etcd API" // in the heading of a Kiloraft that is measured through etcd's client
	readyTimeout   = time.Minute
	formTimeout    = 3 * time.Minute // of an idle cluster with many shards
	balanceTimeout = 10 * time.Second
)

// system is a store under test.
type system struct {
	name   string // heading of its column
	shards int
	loader string // the binary that generates its load
	// start starts its nodes and returns when they are ready.
	start func(ctx context.Context, c *cluster, timeout time.Duration) error
	// ready reports whether all nodes serve, and have caught up.
	ready func(context.Context, *cluster) bool
}

// wrapped returns the system with a command that runs each node.
func (s system) wrapped(wrapper []string) system {
	start := s.start
	s.start = func(ctx context.Context, c *cluster, timeout time.Duration) error {
		c.wrapper = wrapper
		return start(ctx, c, timeout)
	}
	return s
}

func (c *config) etcdSystem() system {
	return system{name: etcdSystem, shards: 1, loader: c.etcd, start: c.startEtcd, ready: etcdIsReady}
}

// kiloraftSystem returns a Kiloraft whose nodes get some flags beside the usual ones.
func (c *config) kiloraftSystem(shards int, flags ...string) system {
	name := words.Count(uint64(shards)) + " shards"
	if shards == 1 {
		name = "one shard"
	}
	return system{name: name, shards: shards, loader: c.self, ready: c.kiloraftIsReady, start: func(ctx context.Context, cluster *cluster, timeout time.Duration) error {
		return c.startKiloraft(ctx, cluster, shards, flags, timeout)
	}}
}

func (c *config) startEtcd(ctx context.Context, cluster *cluster, timeout time.Duration) error {
	addresses, err := cluster.reserveAddresses(2 * cluster.size)
	if err != nil {
		return err
	}
	clients, peers := addresses[:cluster.size], addresses[cluster.size:]
	advertised, err := cluster.advertise(peers)
	if err != nil {
		return err
	}
	for i := range clients {
		args := []string{"node", cluster.store(i), strconv.Itoa(i), clients[i], peers[i], strings.Join(advertised, ",")}
		args = append(append(args, cluster.certs), cluster.etcdFlags...)
		if err := cluster.start(&node{localcluster.Node{Address: clients[i]}, c.etcd, args}); err != nil {
			return err
		}
	}
	return cluster.waitUntil(ctx, timeout, func(ctx context.Context) bool { return etcdIsReady(ctx, cluster) })
}

// etcdIsReady asks each node for a linearizable read.
func etcdIsReady(ctx context.Context, cluster *cluster) bool {
	config, err := cluster.clientTLS()
	if err != nil {
		return false
	}
	web, scheme := &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}, "http://"
	if config != nil {
		scheme = "https://"
	}
	for _, address := range cluster.endpoints() {
		if !answersOK(ctx, web, scheme+address+"/readyz") {
			return false
		}
	}
	return true
}

func (c *config) kiloraftIsReady(ctx context.Context, cluster *cluster) bool {
	s := c.readStatus(ctx, cluster)
	return s.ready() && s.NodesLive == cluster.size
}

func answersOK(ctx context.Context, web *http.Client, url string) bool {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	answer, err := web.Do(r)
	if err != nil {
		return false
	}
	_ = answer.Body.Close() // it was not read
	return answer.StatusCode == http.StatusOK
}

func (c *config) startKiloraft(ctx context.Context, cluster *cluster, shards int, flags []string, timeout time.Duration) error {
	addresses, err := cluster.reserveAddresses(2 * cluster.size)
	if err != nil {
		return err
	}
	advertised, err := cluster.advertise(addresses[:cluster.size])
	if err != nil {
		return err
	}
	for i, address := range addresses[:cluster.size] {
		n := &node{binary: c.kiloraft}
		n.Store, n.Address, n.Advertise, n.HTTP = cluster.store(i), address, advertised[i], addresses[cluster.size+i]
		if n.args = append(n.Args(flags...), cluster.securityFlag()); i > 0 {
			n.args = append(n.args, "--join", advertised[0])
		}
		if err := cluster.start(n); err != nil {
			return err
		}
	}
	cluster.Binary = c.kiloraft
	initArgs := []string{"init", "--shards", strconv.Itoa(shards), "--timeout", timeout.String()}
	if err := c.command(ctx, cluster, append(initArgs, cluster.initFlags...)...); err != nil {
		return err
	}
	if err := cluster.waitUntil(ctx, timeout, func(ctx context.Context) bool { return c.kiloraftIsReady(ctx, cluster) }); err != nil {
		return err
	}
	// The leaders spread over the nodes a little later. Nothing else depends on that.
	_ = cluster.waitUntil(ctx, balanceTimeout, func(ctx context.Context) bool { return c.readStatus(ctx, cluster).balanced() })
	return ctx.Err()
}

// keepShards keeps a Kiloraft from splitting and merging, for figures that are about a number of shards. Placement still
// moves leaders.
func (c *config) keepShards(ctx context.Context, cluster *cluster) (err error) {
	for _, name := range []string{"split.load", "split.size", "merge.size"} {
		err = errors.Join(err, c.command(ctx, cluster, "settings", "set", name, "0"))
	}
	return err
}

// command runs a command of Kiloraft at the first node.
func (c *config) command(ctx context.Context, cluster *cluster, args ...string) error {
	return cluster.Command(ctx, nil, cluster.commandLine(args...)...)
}

type status localcluster.Status

// readStatus returns an empty status if the cluster does not answer.
func (c *config) readStatus(ctx context.Context, cluster *cluster) (s status) {
	_ = cluster.Command(ctx, &s, cluster.commandLine("status")...) // the exit code is 1 while a shard has no leader
	return s
}

// ready reports whether all nodes serve and every shard is replicated.
func (s status) ready() bool {
	return s.NodesLive >= clusterNodes && s.Shards > 0 && s.UnderReplicated == 0 && s.Leaderless == 0
}

// balanced reports whether the nodes lead about the same number of shards, or placement keeps leaders together.
func (s status) balanced() bool {
	if !s.ready() {
		return false
	}
	least, most := s.Shards, 0
	for _, n := range s.Members {
		least, most = min(least, n.Leaders), max(most, n.Leaders)
	}
	return s.GatheredOn != 0 || (len(s.Home) == 1 && most == s.Shards) || most-least <= 1+s.Shards/20
}

package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"
)

// memberSystem returns a Kiloraft that runs as `kiloraft etcd`, with etcd's flags. A node's Address serves only etcd's
// API, so commands go through cluster.Command, which calls the peer addresses.
func (c *config) memberSystem() system {
	return system{name: kiloraftName, shards: 1, loader: c.etcd, start: c.startMembers, ready: membersAreReady}
}

func (c *config) startMembers(ctx context.Context, cluster *cluster, timeout time.Duration) error {
	size := cluster.size
	addresses, err := cluster.reserveAddresses(3 * size)
	if err != nil {
		return err
	}
	clients, peers, metrics := addresses[:size], addresses[size:2*size], addresses[2*size:]
	advertised, err := cluster.advertise(peers)
	if err != nil {
		return err
	}
	var members []string
	for i, address := range advertised {
		members = append(members, fmt.Sprintf("node%d=http://%s", i, address))
	}
	for i := range size {
		n := &node{binary: c.kiloraft}
		n.Store, n.Address, n.Advertise, n.HTTP = cluster.store(i), clients[i], advertised[i], metrics[i]
		n.args = append([]string{"etcd", fmt.Sprint("--name=node", i), "--data-dir=" + n.Store,
			"--listen-client-urls=http://" + n.Address, "--advertise-client-urls=http://" + n.Address,
			"--listen-peer-urls=http://" + peers[i], "--initial-advertise-peer-urls=http://" + n.Advertise,
			"--listen-metrics-urls=http://" + n.HTTP, "--initial-cluster=" + strings.Join(members, ","),
		}, cluster.etcdFlags...)
		if err := cluster.start(n); err != nil {
			return err
		}
	}
	cluster.etcdOnly = true
	cluster.Binary, cluster.Flags = c.kiloraft, []string{"--certs-dir=" + cluster.memberCertsDir()}
	return cluster.waitUntil(ctx, timeout, func(ctx context.Context) bool { return membersAreReady(ctx, cluster) })
}

// memberCertsDir returns the directory with which Kiloraft's commands and clients connect to the peer addresses.
func (c *cluster) memberCertsDir() string { return filepath.Join(c.store(0), "member") }

func membersAreReady(ctx context.Context, cluster *cluster) bool {
	var s status
	return etcdIsReady(ctx, cluster) && cluster.Command(ctx, &s, "status") == nil && s.ready() &&
		cluster.hasNewestVersion(ctx)
}

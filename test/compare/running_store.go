package main

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// runningStore is a cluster of etcd or of `kiloraft etcd`, with a client of each node.
type runningStore struct {
	system      system
	cluster     *cluster
	nodeClients []*clientv3.Client // they bypass the proxy
}

func (r *runningStore) startAndConnect(ctx context.Context) error {
	if err := r.system.start(ctx, r.cluster, readyTimeout); err != nil {
		return err
	}
	for i := range r.cluster.Nodes {
		client, err := r.cluster.connect(i, "", "")
		if err != nil {
			return err
		}
		r.nodeClients = append(r.nodeClients, client)
	}
	return nil
}

func (r *runningStore) closeClients() {
	for _, client := range r.nodeClients {
		_ = client.Close()
	}
}

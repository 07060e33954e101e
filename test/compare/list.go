package main

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	listKeys = 50_000
)

// measureList lets one client read a range of small keys without pages, at one node after the other.
func (c *config) measureList(ctx context.Context, r *report, s system) error {
	return withCluster(ctx, s, func(cluster *cluster) error { return c.timeLists(ctx, r, s, cluster) })
}

func (c *config) timeLists(ctx context.Context, r *report, s system, cluster *cluster) error {
	api, err := dialEtcdAPI(cluster)
	if err != nil {
		return err
	}
	defer api.close()
	if err := api.fill(ctx, rangeFill{keys: listKeys, stride: 1, valueBytes: smallValueBytes}); err != nil {
		return err
	}
	if err := cluster.awaitRest(ctx, time.Minute); err != nil {
		return err
	}
	rate, cpuMillis, err := c.repeatList(ctx, cluster, &pb.RangeRequest{Key: []byte(rangeStart), RangeEnd: []byte(rangeEnd)}, listKeys)
	if err != nil {
		return err
	}
	r.List.note(s.name, "per second", rate)
	r.List.note(s.name, "servers' CPU for each, ms", cpuMillis)
	return nil
}

// repeatList reads a range of some keys for -seconds. It returns the lists per second, and the servers' CPU for each.
func (c *config) repeatList(ctx context.Context, cluster *cluster, list *pb.RangeRequest, keys int) (rate, cpuMillis float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.duration+loadTimeout)
	defer cancel()
	api, err := dialEtcdAPI(cluster)
	if err != nil {
		return 0, 0, err
	}
	defer api.close()
	before, err := load.ReadUsage(cluster.processes())
	if err != nil {
		return 0, 0, err
	}
	began, lists := time.Now(), 0.0
	for ; time.Since(began) < c.duration; lists++ {
		answer, err := api.kv().Range(ctx, list)
		if err != nil {
			return 0, 0, err
		}
		if len(answer.Kvs) != keys {
			return 0, 0, fmt.Errorf("a list has %d keys, and %d were written", len(answer.Kvs), keys)
		}
	}
	rate = lists / time.Since(began).Seconds()
	after, err := load.ReadUsage(cluster.processes())
	return rate, after.Since(before).CPU.Seconds() * 1e3 / lists, err
}

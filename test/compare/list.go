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
	before, err := load.ReadUsage(cluster.processes())
	if err != nil {
		return err
	}
	began, lists := time.Now(), 0.0
	for ; time.Since(began) < c.duration; lists++ {
		answer, err := api.kv().Range(ctx, &pb.RangeRequest{Key: []byte(rangeStart), RangeEnd: []byte(rangeEnd)})
		if err != nil {
			return err
		}
		if len(answer.Kvs) != listKeys {
			return fmt.Errorf("a list has %d keys, and %d were written", len(answer.Kvs), listKeys)
		}
	}
	r.List.note(s.name, "per second", lists/time.Since(began).Seconds())
	after, err := load.ReadUsage(cluster.processes())
	r.List.note(s.name, "servers' CPU for each, ms", after.Since(before).CPU.Seconds()*1e3/lists)
	return err
}

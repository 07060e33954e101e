//go:build releases

package upgrade

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// noDeadline is a timeout that no test lives to see. So a caller that has returned was told, and has not given up.
const noDeadline = time.Hour

// bothVersions returns the phrases of a refusal between commit f564b88 and today, with the next step.
func bothVersions(next string) []string {
	return []string{"commit f564b88", clusterversion.Newest.Describe(), next}
}

// startFormat1Cluster returns a cluster of one node of f564b88, which founds it at its start.
func startFormat1Cluster(t *testing.T) *cluster {
	t.Helper()
	binary := releasetest.Binary(t, history.ReleaseF564b88)
	c := newCluster(t, releasetest.NewNode(t).Start(binary))
	releasetest.Eventually(t, func() error { return c.RunWith(binary, "kv", "put", "key", "value").Decode(nil) })
	return c
}

var keyCommands = [][]string{{"kv", "put", "key", "other"}, {"kv", "get", "key"}, {"kv", "scan"}}

func TestTodayIsToldOfFormat1Cluster(t *testing.T) {
	t.Parallel()
	c := startFormat1Cluster(t)
	told := bothVersions("start them with the new binary, which converts their stores")
	ctx, cancel := context.WithTimeout(t.Context(), releasetest.Patience)
	defer cancel()
	if opened, err := client.Open(ctx, client.Options{Endpoints: strings.Split(c.EndpointList(), ","), DialTimeout: noDeadline}); err == nil {
		_ = opened.Close()
		t.Error("today's client has connected")
	} else if releasetest.ExpectText(t, err.Error(), told...); ctx.Err() != nil {
		t.Errorf("today's client has waited for its deadline: %v", err)
	}
	for _, args := range keyCommands {
		c.Run(append(args, "--timeout", noDeadline.String())...).ExpectRefusal(t, told...)
	}
	releasetest.NewNode(t, "--join", c.EndpointList()).Start(today).Process().Wait().ExpectRefusal(t, told...)

	binary := releasetest.Binary(t, history.ReleaseF564b88)
	var nodes []struct{ ID uint64 }
	if c.MustRunWith(binary, &nodes, "node", "list"); len(nodes) != 1 {
		t.Errorf("the cluster has the nodes %v", nodes)
	}
	releasetest.ExpectText(t, c.RunWith(binary, "kv", "get", "key").Stdout, "value")
}

// TestFormat1NodeConvertedLate converts one node of a cluster after the others have taken a write.
func TestFormat1NodeConvertedLate(t *testing.T) {
	t.Parallel()
	binary, c := releasetest.Binary(t, history.ReleaseF564b88), startFormat1Cluster(t)
	for range 2 {
		c.Nodes = append(c.Nodes, releasetest.NewNode(t, "--join", c.Nodes[0].Address).Start(binary))
	}
	releasetest.Eventually(t, func() error {
		type replica struct{ Role string }
		var shards []struct{ Replicas []replica }
		err := c.RunWith(binary, "shard", "list", "-o", "json").Decode(&shards)
		for _, s := range shards {
			if !slices.Equal(s.Replicas, []replica{{"voter"}, {"voter"}, {"voter"}}) {
				return fmt.Errorf("a shard has the replicas %v", s.Replicas)
			}
		}
		return err
	})
	releasetest.Eventually(t, func() error { return c.RunWith(binary, "debug", "check", "--all").Decode(nil) }) // all have applied that
	for _, n := range c.Nodes {
		n.Stop()
	}

	converted, missed := c.through(c.Nodes[:2]...), c.Nodes[2]
	for _, n := range converted.Nodes {
		n.Start(today)
	}
	for _, n := range converted.Nodes {
		n.AwaitReady()
	}
	converted.MustRun(nil, "kv", "put", "key", "after the conversion")

	missed.Start(today).AwaitReady()
	c.AwaitHealthy()
	c.CompareReplicas()
	releasetest.ExpectText(t, c.through(missed).Run("kv", "get", "key").Stdout, "after the conversion")
}

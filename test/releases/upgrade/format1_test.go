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
	c := &cluster{t: t, nodes: []*node{newNode(t).start(binary)}}
	releasetest.Eventually(t, func() error { return c.runWith(binary, "kv", "put", "key", "value").decode(nil) })
	return c
}

var keyCommands = [][]string{{"kv", "put", "key", "other"}, {"kv", "get", "key"}, {"kv", "scan"}}

func TestTodayRefusesFormat1(t *testing.T) {
	t.Parallel()
	binary, program := releasetest.Binary(t, history.ReleaseF564b88), releasetest.Program(t, history.ReleaseF564b88, "testdata/format1client")
	c := found(t, today, "--shards", "4")
	told := bothVersions("build the program with the current package client, or use the current command line")
	for _, call := range []string{"put", "get", "scan"} {
		run(t, program, c.endpoints(), call).expectRefusal(t, told...)
	}
	for _, args := range keyCommands {
		c.runWith(binary, append(args, "--timeout", noDeadline.String())...).expectRefusal(t, told...)
	}
	if keys, err := c.client().Count(t.Context(), nil, nil, 0); err != nil || keys != 0 {
		t.Errorf("the refused calls have written %d keys: %v", keys, err)
	}

	newNode(t, "--join", c.endpoints()).start(binary).wait().expectRefusal(t, bothVersions("start it with the new binary")...)
	c.awaitVersion("finalized", clusterversion.Newest) // with no further node
}

func TestTodayIsToldOfFormat1Cluster(t *testing.T) {
	t.Parallel()
	c := startFormat1Cluster(t)
	told := bothVersions("start them with the new binary, which converts their stores")
	ctx, cancel := context.WithTimeout(t.Context(), releasetest.Patience)
	defer cancel()
	if opened, err := client.Open(ctx, client.Options{Endpoints: strings.Split(c.endpoints(), ","), DialTimeout: noDeadline}); err == nil {
		_ = opened.Close()
		t.Error("today's client has connected")
	} else if expectText(t, err.Error(), told...); ctx.Err() != nil {
		t.Errorf("today's client has waited for its deadline: %v", err)
	}
	for _, args := range keyCommands {
		c.run(append(args, "--timeout", noDeadline.String())...).expectRefusal(t, told...)
	}
	newNode(t, "--join", c.endpoints()).start(today).wait().expectRefusal(t, told...)

	binary := releasetest.Binary(t, history.ReleaseF564b88)
	var nodes []struct{ ID uint64 }
	if c.mustRunWith(binary, &nodes, "node", "list"); len(nodes) != 1 {
		t.Errorf("the cluster has the nodes %v", nodes)
	}
	expectText(t, c.runWith(binary, "kv", "get", "key").stdout, "value")
}

// TestFormat1NodeAmongConverted converts all nodes of a cluster but one, as an operator does who has missed it.
func TestFormat1NodeAmongConverted(t *testing.T) {
	t.Parallel()
	binary, c := releasetest.Binary(t, history.ReleaseF564b88), startFormat1Cluster(t)
	for range 2 {
		c.nodes = append(c.nodes, newNode(t, "--join", c.nodes[0].address).start(binary))
	}
	releasetest.Eventually(t, func() error {
		type replica struct{ Role string }
		var shards []struct{ Replicas []replica }
		err := c.runWith(binary, "shard", "list", "-o", "json").decode(&shards)
		for _, s := range shards {
			if !slices.Equal(s.Replicas, []replica{{"voter"}, {"voter"}, {"voter"}}) {
				return fmt.Errorf("a shard has the replicas %v", s.Replicas)
			}
		}
		return err
	})
	releasetest.Eventually(t, func() error { return c.runWith(binary, "debug", "check", "--all").decode(nil) }) // all have applied that
	for _, n := range c.nodes {
		n.stop()
	}

	converted, missed := c.through(c.nodes[:2]...), c.nodes[2]
	for _, n := range converted.nodes {
		n.start(today)
	}
	for _, n := range converted.nodes {
		n.awaitReady()
	}
	missed.start(binary).awaitLog(bothVersions("start it with the new binary, which converts its store")...)
	converted.mustRun(nil, "kv", "put", "key", "after the conversion")

	missed.restart(today)
	c.awaitHealthy()
	c.compareReplicas()
	expectText(t, c.through(missed).run("kv", "get", "key").stdout, "after the conversion")
}

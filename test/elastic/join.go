package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

const (
	// joinValueBytes is the size of a value. joinRate is the load, in operations per second.
	joinValueBytes = 64 << 10
	joinRate       = 50
	// joinClients is small, because each of them writes 2 MiB at a time.
	joinClients = 16
	// fairShare is the part of the average that the new node must have. joinGoal is the time in
	// which it must get there.
	fairShare = 0.8
	joinGoal  = 2 * time.Minute
	// fillTimeout bounds a call that writes values.
	fillTimeout      = time.Minute
	progressInterval = 5 * time.Second
)

// joiningNode is a node that joins the demo's cluster.
type joiningNode struct {
	localcluster.Node
	began time.Time
}

// joinFigures are the results of join. Times are in seconds since the start of the node; -1 is
// never.
type joinFigures struct {
	Bytes     uint64        `json:"bytes"` // of values
	Written   float64       `json:"written_seconds"`
	BytesAt   float64       `json:"bytes_share_seconds"`
	LeadersAt float64       `json:"leaders_share_seconds"`
	BothAt    float64       `json:"fair_share_seconds"` // both at the same time
	Nodes     []nodeUsage   `json:"nodes"`              // at the end
	Ops       uint64        `json:"ops"`
	Failed    uint64        `json:"failed"`
	Latency   bench.Latency `json:"latency_ms"`
}

// join measures the time until a new node has its share of data and leaders.
func join(ctx context.Context, cluster *testCluster, r *report) error {
	f := joinFigures{Bytes: cluster.Scale.Bytes, BytesAt: -1, LeadersAt: -1, BothAt: -1}
	// The load is light, so its leaders would otherwise be gathered on one node.
	if err := cluster.setSetting(ctx, "placement.leaders", "any"); err != nil {
		return err
	}
	c := cluster.loadConfig()
	c.ValueBytes, c.Keys, c.Clients = joinValueBytes, max(cluster.Scale.Bytes/joinValueBytes, 1), joinClients
	if err := f.writeValues(ctx, cluster, c); err != nil {
		return err
	}
	before, _, err := cluster.usage(ctx)
	if err != nil {
		return err
	}
	existing := map[uint64]bool{}
	for _, h := range before {
		existing[h.Node] = true
	}
	cluster.logf("a node joins %d others; %d operations per second until it has its share, at most %v", len(before), joinRate, cluster.Scale.Join)
	dir, err := os.MkdirTemp("", "kiloraft-elastic-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	// The demo puts its own kiloraft first in PATH. The node is not detached, so that the demo can kill it.
	joining := localcluster.Cluster[*joiningNode]{Dir: dir}
	defer joining.Close()
	n := &joiningNode{began: time.Now()}
	if err := errors.Join(joining.Add(n), n.Start("kiloraft", "--insecure", "--join", strings.Join(cluster.endpoints, ","))); err != nil {
		return fmt.Errorf("starting a node: %w", err)
	}
	c.Rate, c.Duration = joinRate, cluster.Scale.Join
	load, err := cluster.withLoadUntil(ctx, c, func(ctx context.Context) error { return f.awaitShare(ctx, cluster, n, existing) })
	if err != nil {
		return err
	}
	f.Ops, f.Failed, f.Latency = load.Ops, load.Errors, load.Latency
	r.checkLoad("while the node joined", load)
	if cluster.Scale.Strict && (f.BothAt < 0 || f.BothAt > joinGoal.Seconds()) {
		r.fail("the new node did not have %g of the average bytes and leaders within %v", fairShare, joinGoal)
	}
	f.report(r, existing)
	return nil
}

// writeValues writes all values, and measures the time for it.
func (f *joinFigures) writeValues(ctx context.Context, cluster *testCluster, c bench.Config) error {
	cluster.logf("writing %s values of %d KiB", words.Count(c.Keys), c.ValueBytes>>10)
	c.Load, c.Timeout, c.Duration = true, fillTimeout, time.Millisecond
	lastLogged := time.Now()
	c.Progress = func(p bench.Progress) {
		if time.Since(lastLogged) >= progressInterval {
			lastLogged = time.Now()
			cluster.logf("%s", strings.TrimSpace(p.String()))
		}
	}
	began := time.Now()
	r, err := bench.Run(ctx, cluster.gapClient, c)
	f.Written = time.Since(began).Seconds()
	if err == nil && r.Errors > 0 {
		err = fmt.Errorf("after writing all values: %s", r.FirstErrors[0])
	}
	return err
}

// awaitShare polls the nodes until the new one has its share, or until ctx ends.
func (f *joinFigures) awaitShare(ctx context.Context, cluster *testCluster, n *joiningNode, existing map[uint64]bool) error {
	lastLogged := time.Now()
	for bench.Sleep(ctx, pollInterval) {
		now, _, err := cluster.usage(ctx)
		switch {
		case ctx.Err() != nil: // the load has ended
			return nil
		case err != nil:
			return err
		case !n.Running():
			return n.ExitError()
		}
		f.Nodes = now
		seconds := time.Since(n.began).Seconds()
		bytes, leaders := newNodeShares(now, existing)
		note := func(at *float64, holds bool, what string) {
			if holds && *at < 0 {
				*at = seconds
				cluster.logf("the new node has its share of %s", what)
			}
		}
		note(&f.BytesAt, bytes >= fairShare, "bytes")
		note(&f.LeadersAt, leaders >= fairShare, "leaders")
		if bytes >= fairShare && leaders >= fairShare {
			f.BothAt = seconds
			return nil
		}
		if time.Since(lastLogged) >= progressInterval {
			lastLogged = time.Now()
			cluster.logf("the new node has %.2f of the average bytes and %.2f of the average leaders", bytes, leaders)
		}
	}
	return nil
}

// newNodeShares returns the bytes and leaders of the new node, as parts of the average.
func newNodeShares(all []nodeUsage, existing map[uint64]bool) (bytes, leaders float64) {
	var sumBytes, sumLeaders float64
	for _, h := range all {
		sumBytes += float64(h.Bytes)
		sumLeaders += float64(h.Leaders)
		if !existing[h.Node] {
			bytes, leaders = float64(h.Bytes), float64(h.Leaders)
		}
	}
	n := float64(len(all))
	return bytes * n / math.Max(sumBytes, 1), leaders * n / math.Max(sumLeaders, 1)
}

func (f *joinFigures) report(r *report, existing map[uint64]bool) {
	r.setFigures(f)
	rows := [][]string{{"node", "replicas", "leaders", "bytes of replicas", "on disk", ""}}
	for _, h := range f.Nodes {
		note := ""
		if !existing[h.Node] {
			note = "new"
		}
		rows = append(rows, []string{fmt.Sprint(h.Node), fmt.Sprint(h.Replicas), fmt.Sprint(h.Leaders), mebibytes(h.Bytes), mebibytes(h.Disk), note})
	}
	r.Table = formatTable(rows)
	at := func(seconds float64) string {
		if seconds < 0 {
			return "never"
		}
		return fmt.Sprintf("%.0fs", seconds)
	}
	r.Summary = fmt.Sprintf("bytes=%s written_in=%.0fs bytes_after=%s leaders_after=%s fair_share_after=%s ops=%d failed=%d p99=%.1fms",
		strings.ReplaceAll(mebibytes(f.Bytes), " ", ""), f.Written, at(f.BytesAt), at(f.LeadersAt), at(f.BothAt), f.Ops, f.Failed, f.Latency.P99)
}

func mebibytes(n uint64) string { return fmt.Sprintf("%d MiB", n>>20) }

package client_test

import (
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

func TestReadsThatReportTheirRevision(t *testing.T) {
	_, c := openCluster(t, 4)
	var written client.Revision
	for _, key := range []string{"\x01", "\xf0"} {
		var err error
		if written, err = c.Put(t.Context(), []byte(key), []byte("v")); err != nil {
			t.Fatal(err)
		}
	}
	var at client.Revision
	for _, options := range [][]client.CallOption{nil, {client.Stale()}} {
		at = 0
		kv, err := c.Get(t.Context(), []byte{1}, append(options, client.ReportRevision(&at))...)
		if err != nil || string(kv.Value) != "v" || at != written {
			t.Errorf("%v at %d: %v", kv, at, err)
		}
	}
	for _, reverse := range []bool{false, true} {
		at = 0
		rows, _, err := c.ScanPage(t.Context(), client.ScanOptions{Stale: true, Reverse: reverse, At: &at})
		if err != nil || len(rows) != 2 || at != written {
			t.Errorf("%v at %d: %v", rows, at, err)
		}
	}
}

func TestPageThatAShardHasCutForItsBytes(t *testing.T) {
	cluster, c := openCluster(t, 1)
	requests := 0
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			row := shard.Row{Key: append(cmd.Start[:len(cmd.Start):len(cmd.Start)], 'a'), Value: make([]byte, 900), Revision: 1}
			page := shard.Result{Revision: 1, Rows: []shard.Row{row}, Resume: append(row.Key, 0)}
			if cmd.Kind != shard.KindScan || cmd.System() {
				return shard.Response{}, false
			}
			requests++
			return shard.Response{Result: page}, true
		}
	})
	rows, resume, err := c.ScanPage(t.Context(), client.ScanOptions{Revision: 1, PageBytes: 1000})
	cluster.Change(func() {
		if err != nil || len(rows) != 1 || resume == nil || requests != 1 {
			t.Errorf("%d rows in %d requests, resume %q: %v", len(rows), requests, resume, err)
		}
	})
}

func TestOnlyTentativeGetsArePolls(t *testing.T) {
	cluster, c := openCluster(t, 1)
	key := []byte("k")
	must(c.Put(t.Context(), key, nil))
	var polls []bool
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if cmd.Kind == shard.KindGet && !cmd.System() {
				polls = append(polls, cmd.Poll)
			}
			return shard.Response{}, false
		}
	})
	for _, options := range [][]client.CallOption{nil, {client.Tentative()}} {
		must(c.Get(t.Context(), key, options...))
		must(c.MultiGet(t.Context(), [][]byte{key}, options...))
	}
	cluster.Change(func() {
		if !slices.Equal(polls, []bool{false, false, true, true}) {
			t.Errorf("polls: %v", polls)
		}
	})
}

package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// putKeys writes n keys.
func putKeys(t *testing.T, c *client.Client, n int, key func(i int) string) {
	t.Helper()
	var pairs []client.KeyValue
	for i := range n {
		pairs = append(pairs, client.KeyValue{Key: []byte(key(i))})
	}
	if _, errs := c.MultiPut(context.Background(), pairs); errs != nil {
		t.Fatal(errs)
	}
}

// Up to 1,000 keys are removed at one revision, in however many shards they are.
func TestASmallDeleteRangeIsAtomic(t *testing.T) {
	_, c := openCluster(t, 4)
	ctx := context.Background()
	putKeys(t, c, 1000, func(i int) string { return fmt.Sprintf("%c%05d", byte(i/250*64), i) })
	res, err := c.DeleteRange(ctx, nil, nil)
	if err != nil || res.Deleted != 1000 || res.Next != nil {
		t.Fatalf("%+v, %v", res, err)
	}
	for at, want := range map[client.Revision]int{res.Revision - 1: 1000, res.Revision: 0} {
		rows, _, err := c.ScanPage(ctx, client.ScanOptions{Revision: at, PageRows: 1001})
		if err != nil || len(rows) != want {
			t.Errorf("%d rows at %d, instead of %d: %v", len(rows), at, want, err)
		}
	}
	if res, err := c.DeleteRange(ctx, nil, nil); err != nil || res.Deleted != 0 || res.Revision != 0 || res.Next != nil {
		t.Errorf("an empty range: %+v, %v", res, err)
	}
}

// The answer to a large delete is lost, and keys are put before it is sent again.
func TestRetryCountsTheSame(t *testing.T) {
	cluster, c := openCluster(t, 4)
	putKeys(t, c, 3000, func(i int) string { return fmt.Sprintf("%c%05d", byte(i/1000*64), i) })
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if !cmd.DeletesAll() || cmd.Retry {
				return shard.Response{}, false
			}
			cluster.Apply(cmd)
			cluster.Apply(&shard.Command{Kind: shard.KindPut, Key: shard.UserKey([]byte("later"))})
			return shard.Response{Err: shard.ErrUndetermined}, true
		}
	})
	if res, err := c.DeleteRange(t.Context(), nil, nil); err != nil || res.Deleted != 3000 || res.Next != nil {
		t.Errorf("%+v, %v", res, err)
	}
	if _, err := c.Get(t.Context(), []byte("later")); err != nil {
		t.Error(err)
	}
}

// A range that cannot be counted is not deleted. If only the count after the delete fails, the error is no refusal.
func TestALargeDeleteWhoseCountFails(t *testing.T) {
	const keys = shard.DeleteRangeMax + 1
	cluster, c := openCluster(t, 1)
	putKeys(t, c, keys, func(i int) string { return fmt.Sprintf("%05d", i) })
	for _, afterDelete := range []bool{false, true} {
		deleted := false
		cluster.Change(func() {
			cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
				deleted = deleted || cmd.DeletesAll()
				return shard.Response{Err: &shard.DeniedError{Reason: "test"}}, cmd.CountOnly && deleted == afterDelete
			}
		})
		res, err := c.DeleteRange(t.Context(), nil, nil)
		cluster.Change(func() { cluster.Answer = nil })
		left, _ := c.Count(t.Context(), nil, nil, 0)
		if err == nil || errors.Is(err, client.ErrUndetermined) != afterDelete || (res.Revision != 0) != afterDelete || (left == 0) != afterDelete {
			t.Errorf("after the delete: %v: %+v, %v, %d keys are left", afterDelete, res, err, left)
		}
	}
}

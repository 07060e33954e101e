package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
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

// Before cluster version 6 a delete-range that fails returns how far it got, and can be repeated.
func TestADeleteRangeThatIsInterrupted(t *testing.T) {
	cluster, c := openCluster(t, 4)
	cluster.Change(func() { cluster.Version = clusterversion.V5 })
	ctx := context.Background()
	putKeys(t, c, 4000, func(i int) string { return fmt.Sprintf("%c%05d", byte(i/1000*64), i) })
	for _, test := range []struct {
		err error
		is  error
	}{{&shard.InvalidError{Field: "test", Reason: "failed"}, nil}, {shard.ErrUndetermined, shard.ErrUndetermined}} {
		answerKindWith(cluster, shard.KindDeleteRange, func(n int) error {
			if n > 1 {
				return test.err
			}
			return nil
		})
		before, err := c.DeleteRange(ctx, nil, nil, client.WithRetries(0))
		var op *client.OpError
		if err == nil || !errors.As(err, &op) || before.Deleted != 1000 || before.Revision == 0 || before.Next == nil || test.is != nil && !errors.Is(err, test.is) {
			t.Errorf("%+v, %v", before, err)
		}
	}
	cluster.Change(func() { cluster.Answer = nil })
	res, err := c.DeleteRange(ctx, nil, nil)
	if err != nil || res.Deleted != 2000 {
		t.Errorf("%+v, %v", res, err)
	}
}

// If too much was written and removed in a piece since its scan, the range is scanned again,
// unless an earlier attempt may have taken effect.
func TestADeleteRangeThatHasBecomeTooWide(t *testing.T) {
	cluster, c := openCluster(t, 1)
	cluster.Change(func() { cluster.Version = clusterversion.V5 })
	ctx := context.Background()
	putKeys(t, c, 2500, func(i int) string { return fmt.Sprintf("%05d", i) })
	answers := []error{nil, shard.ErrRangeTooWide, shard.ErrRangeTooWide}
	answerKindWith(cluster, shard.KindDeleteRange, func(n int) error {
		if n <= len(answers) {
			return answers[n-1]
		}
		return nil
	})
	res, err := c.DeleteRange(ctx, []byte("00100"), []byte("01400"))
	if err != nil || res.Deleted != 1300 || res.Next != nil {
		t.Errorf("%+v, %v", res, err)
	}
	answers = []error{shard.ErrUndetermined, shard.ErrRangeTooWide}
	answerKindWith(cluster, shard.KindDeleteRange, func(n int) error { return answers[n-1] })
	if res, err := c.DeleteRange(ctx, nil, nil); !errors.Is(err, shard.ErrUndetermined) || res.Deleted != 0 {
		t.Errorf("%+v, %v", res, err)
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

// A piece whose answer is lost is sent again with the same bounds.
func TestADeleteRangeWhoseAnswersAreLost(t *testing.T) {
	cluster, c := openCluster(t, 4)
	cluster.Change(func() { cluster.Version = clusterversion.V5 })
	ctx := context.Background()
	putKeys(t, c, 3000, func(i int) string { return fmt.Sprintf("%c%05d", byte(i/1000*64), i) })
	// The first attempt of each piece is executed, and its answer is lost.
	n := 0
	cluster.Change(func() {
		cluster.Answer = func(node shard.NodeID, q *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if cmd.Kind != shard.KindDeleteRange || cmd.Retry {
				return shard.Response{}, false
			}
			n++
			cluster.Apply(cmd)
			return shard.Response{Err: shard.ErrUndetermined}, true
		}
	})
	res, err := c.DeleteRange(ctx, nil, nil)
	if err != nil || res.Deleted != 3000 || n != 3 {
		t.Errorf("%+v after %d lost answers, %v", res, n, err)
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

func TestALargeBatchIsRefusedBeforeVersion6(t *testing.T) {
	cluster, c := openCluster(t, 1)
	cluster.Change(func() { cluster.Version = clusterversion.V5 })
	putKeys(t, c, shard.DeleteRangeMax+1, func(i int) string { return fmt.Sprintf("%05d", i) })
	if _, err := c.Batch(t.Context(), client.BatchRequest{Then: []client.BatchOp{client.DeleteRangeOp(nil, nil)}}); shard.RefusedInput(err) != shard.InputBatch {
		t.Error(err)
	}
}

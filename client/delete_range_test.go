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

// A delete-range that fails returns how far it got, and can be repeated.
func TestADeleteRangeThatIsInterrupted(t *testing.T) {
	cluster, c := openCluster(t, 4)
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

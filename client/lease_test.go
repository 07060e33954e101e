package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

func TestRevisionOfARevokeIsFoundInTheHistory(t *testing.T) {
	c, stop := exampleClient()
	defer stop()
	ctx := t.Context()
	revoked, other := must(c.Grant(ctx, time.Hour)).ID, must(c.Grant(ctx, time.Hour)).ID
	must(c.Put(ctx, []byte("other"), nil, client.WithLease(other)))
	must(c.Put(ctx, []byte("deleted"), nil, client.WithLease(revoked)))
	before := must(c.Put(ctx, []byte("kept"), nil, client.WithLease(revoked)))
	must(c.Delete(ctx, []byte("deleted")))
	want := must(c.RevokeWithRevision(ctx, revoked))
	after := must(c.RevokeWithRevision(ctx, other))
	if want != before+2 || after != before+3 {
		t.Errorf("after revision %d and a delete, two leases end at %d and %d", before, want, after)
	}
	release := client.OccupySearches(c)
	short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	if got, err := client.LastDetached(c, short, revoked, before, after); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("one search too many: revision %d, %v", got, err)
	}
	release()
	for _, x := range []struct{ from, want client.Revision }{{before, want}, {want, want}} {
		if got := must(client.LastDetached(c, ctx, revoked, x.from, after)); got != x.want {
			t.Errorf("after %d: found revision %d, want %d", x.from, got, x.want)
		}
	}
}

func TestAskLessorReturnsTheNewestRevision(t *testing.T) {
	c, stop := exampleClient()
	defer stop()
	ctx := t.Context()
	alive, ended := must(c.Grant(ctx, time.Hour)).ID, must(c.Grant(ctx, time.Hour)).ID
	check(c.Revoke(ctx, ended))
	written, ids := must(c.Put(ctx, []byte("k"), nil)), []client.LeaseID{alive, ended}
	res := must(c.AskLessor(ctx, shard.KindKeepAlive, shard.LeaseRequest{IDs: ids}))
	if res.Newest < written {
		t.Errorf("the newest revision is %d after a write at %d", res.Newest, written)
	}
	for _, leases := range [][]client.Lease{res.Leases, must(c.KeepAliveAll(ctx, ids))} {
		if len(leases) != 2 || leases[0].TTL != time.Hour || leases[1].TTL != 0 {
			t.Errorf("the leases are %+v", leases)
		}
	}
}

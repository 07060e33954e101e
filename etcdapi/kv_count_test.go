package etcdapi

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/shard"
)

type notingPacer struct{ used atomic.Bool }

func (p *notingPacer) Reserve(context.Context, time.Time) (func(), error) {
	return func() { p.used.Store(true) }, nil
}

func newServiceWithManyKeys(t *testing.T) *kvService {
	cluster := routertest.NewCluster(1, 1, 1)
	for i := range largeCountKeys + 1 {
		cluster.Apply(&shard.Command{Kind: shard.KindPut, Key: shard.UserKey(fmt.Appendf(nil, "k%04d", i))})
	}
	c, err := client.Open(t.Context(), client.Options{Endpoints: []string{cluster.AddressOf(1)}, Dialer: &routertest.Direct{Cluster: cluster}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return newKVService(New(nodeConfigIn(t, cluster, c)))
}

func TestPageDoesNotWaitBehindListsOfEverything(t *testing.T) {
	s := newServiceWithManyKeys(t)
	for limit, behindLists := range map[int64]bool{0: true, modestLimit: false} {
		lists, pages := &notingPacer{}, &notingPacer{}
		s.pacers[admission.LargePages], s.pacers[admission.LimitedPages] = lists, pages
		o := kvScan{keys: spanOf([]byte("k"), []byte("l")), limit: limit}
		_, err := (&kvView{s: s}).scan(t.Context(), o, func([]client.KeyValue, bool) error { return nil })
		if err != nil || lists.used.Load() != behindLists || pages.used.Load() == behindLists {
			t.Errorf("limit %d: paced with lists %v, with pages %v: %v", limit, lists.used.Load(), pages.used.Load(), err)
		}
	}
}

func TestOnlyRepeatedLargeCountsArePaced(t *testing.T) {
	s := newServiceWithManyKeys(t)
	expect := func(start, end string, countOnly, paced bool) {
		t.Helper()
		p, r := &notingPacer{}, &pb.RangeRequest{Key: []byte(start), RangeEnd: []byte(end), CountOnly: countOnly, Limit: 1}
		s.pacers[admission.LargeCounts] = p
		count, _, err := (&kvView{s: s}).readInKeyOrder(t.Context(), r, func([]client.KeyValue, bool) error { return nil })
		if err != nil || count < 100 || p.used.Load() != paced {
			t.Errorf("%v: %d keys, paced %v: %v", r, count, p.used.Load(), err)
		}
	}
	for _, repeated := range []bool{false, true} {
		expect("k", "l", true, repeated)
		expect("k", "l", false, false)
		expect("k00", "k01", true, false)
	}
}

// waitingPacer lets a count go on when something else has happened.
type waitingPacer struct{ wait func() }

func (p waitingPacer) Reserve(context.Context, time.Time) (func(), error) {
	p.wait()
	return func() {}, nil
}

// The node has no replicas.
func TestFirstKeyAndCountOfManyShardsAreAskedAtOnce(t *testing.T) {
	const shards = 2 * largeCountShards
	cluster := routertest.NewCluster(1, 1, 1)
	for i := range shards {
		key := shard.UserKey(fmt.Appendf(nil, "k%02d", i))
		cluster.Apply(&shard.Command{Kind: shard.KindPut, Key: key})
		cluster.Split(key)
	}
	cluster.Publish()
	options := client.Options{Endpoints: []string{cluster.AddressOf(1)}, Dialer: &routertest.Direct{Cluster: cluster}}
	c, err := client.Open(t.Context(), options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	s := newKVService(New(nodeConfigIn(t, cluster, c)))
	at, err := c.Revision(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	v, r := &kvView{s: s, at: at}, &pb.RangeRequest{Key: []byte("k00"), RangeEnd: []byte("l"), Limit: 1}
	var first string
	s.pacers[admission.LargeCounts] = waitingPacer{func() {
		if first != "" || v.ahead == nil {
			t.Fatal("the count has waited for the page")
		}
		if page := v.ahead.window.await(v.ahead.expected[0]); len(page.rows) != 1 {
			t.Errorf("the page beside the count: %+v", page)
		}
	}}
	count, more, err := v.readInKeyOrder(t.Context(), r, func(rows []client.KeyValue, _ bool) error {
		first = string(rows[0].Key)
		return nil
	})
	if err != nil || first != "k00" || count != shards || !more {
		t.Errorf("%q of %d keys, more %t: %v", first, count, more, err)
	}
	s.pacers[admission.LargeCounts] = waitingPacer{func() { t.Error("the next page counts all shards again") }}
	r.Key, r.Revision = []byte("k00\x00"), int64(at)
	count, more, err = v.readInKeyOrder(t.Context(), r, func([]client.KeyValue, bool) error { return nil })
	if err != nil || count != shards-1 || !more {
		t.Errorf("the next page: %d keys, more %t: %v", count, more, err)
	}
}

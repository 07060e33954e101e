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
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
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

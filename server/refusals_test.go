package server

import (
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/access/refusals"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/shard"
)

func TestStatusHasTheRefusalsThatRecur(t *testing.T) {
	conn, ctx := startServerWith(t, 1, func(c *Config) { c.CallBytesMax = 1 }), t.Context()
	c, get := etcdClient(t, addressOf(conn)), []clientv3.Op{clientv3.OpGet("k")}
	succeed(c.Put(ctx, "k", strings.Repeat("v", 1<<20)))
	for range 5 {
		_, _ = c.Txn(ctx).Then(slices.Repeat(get, 30)...).Commit()
		_, _ = c.Put(ctx, strings.Repeat("k", client.KeyBytesMax+1), "")
		_, _ = c.Txn(ctx).Then(slices.Repeat(get, member.TxnOpsMax+1)...).Commit()
		_, _ = c.Get(ctx, "k", clientv3.WithRev(1<<40)) // no limit
	}
	var got []refusals.Kind
	for _, r := range succeed(pb.NewClusterClient(conn).Status(ctx, &pb.StatusRequest{})).NodeInfos[0].RecurringRefusals {
		if got = append(got, refusals.Kind(r.Kind)); r.Count != 5 || !strings.HasPrefix(r.Method, "/etcdserverpb.KV/") {
			t.Error(r)
		}
	}
	if !slices.Equal(got, []refusals.Kind{refusals.AnswerTooLarge, refusals.RequestTooLarge, refusals.TooManyOperations}) {
		t.Errorf("kinds %v", got)
	}
}

func TestRefusalsOfTheNativeProtocolAreNoted(t *testing.T) {
	log := refusals.NewLog(func() (now time.Duration) { return now })
	out := newResponseQueue(&nodeInfo{refusals: log, newest: func() shard.Revision { return 1 }}, func(bool) {})
	for range 5 {
		out.add(shard.Response{ID: 1, Err: shard.ErrTooManyLeases})
		out.add(shard.Response{ID: 1, Err: &shard.NotLeaderError{}})
	}
	if got := log.Recurring(); len(got) != 1 || got[0].Kind != refusals.TooManyLeases {
		t.Error(got)
	}
}

package server

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The events of all watchers together are more than both budgets have. No watcher here resumes by itself.
func TestWatchersThatReadGetLargeEvents(t *testing.T) {
	cputest.Long(t)
	const watchers, puts = 60, 6
	for name, c := range map[string]struct {
		distinct, past, deleted bool
		unread                  int
	}{
		"of the same keys": {}, "of other keys": {distinct: true}, "of the past": {past: true},
		"in one revision": {deleted: true}, "beside unread streams": {unread: watchers},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			writer := startEtcd(t, 1)
			start := succeed(writer.Put(ctx, "a", "")).Header.Revision + 1
			write := func() (last int64) {
				for i := range puts {
					last = succeed(writer.Put(ctx, fmt.Sprint("b", i), strings.Repeat("x", 1<<20))).Header.Revision
				}
				return last
			}
			if c.past {
				write()
			} else if c.deleted {
				start = write() + 1
			}
			create := &etcdserverpb.WatchCreateRequest{
				Key: []byte("b"), RangeEnd: []byte("c"), StartRevision: start, PrevKv: true}
			for range c.unread {
				url := "http://" + strings.TrimPrefix(writer.Endpoints()[0], "http://") + "/v3/watch"
				body := string(succeed(json.Marshal(map[string]any{"create_request": create})))
				defer succeed(http.Post(url, "application/json", strings.NewReader(body))).Body.Close()
			}
			var readers sync.WaitGroup
			defer readers.Wait()
			for i := range watchers {
				if c.distinct {
					create.RangeEnd = fmt.Append(nil, "c", i)
				}
				conn := etcdClient(t, writer.Endpoints()...).ActiveConnection()
				s := succeed(etcdserverpb.NewWatchClient(conn).Watch(ctx, grpc.MaxCallRecvMsgSize(8<<20)))
				succeed(0, s.Send(&etcdserverpb.WatchRequest{
					RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: create}}))
				readers.Go(func() { expectNumberedKeys(t, s, puts) })
			}
			if c.deleted {
				succeed(writer.Delete(ctx, "b", clientv3.WithPrefix()))
			} else if !c.past {
				write()
			}
		})
	}
}

// expectNumberedKeys reads the events of b0, b1 and so on.
func expectNumberedKeys(t *testing.T, s etcdserverpb.Watch_WatchClient, count int) {
	for next := 0; next < count; {
		res, err := s.Recv()
		if err != nil || res.Canceled {
			t.Errorf("after %d events: %v, %v", next, res, err)
			return
		}
		for _, e := range res.Events {
			if string(e.Kv.Key) != fmt.Sprint("b", next) {
				t.Errorf("event %d has the key %s", next, e.Kv.Key)
			}
			next++
		}
	}
}

package etcdapi

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/gateway"
)

func TestOverloadedNodeRejectsBeforeTheHandler(t *testing.T) {
	r := startCallRig(t)
	now := time.Second
	evidence := &overload.Monitor{Now: func() time.Duration { return now }}
	r.budget.WithWindow(evidence, nil)

	// A slow call limits the window, another one fills it, and nothing has the memory to wait.
	var slow, running admission.Place
	other := r.budget.Connection(r.ctx)
	_, _ = slow.Enter(r.ctx, other, admission.Request{Cost: 1})
	now += 3 * time.Second
	evidence.NoteCongestion()
	slow.Leave(r.ctx, nil)
	_, _ = running.Enter(r.ctx, other, admission.Request{Cost: 1000})
	for i := range 7 {
		memory := r.budget.Connection(context.WithValue(r.ctx, r, i)).NewReservation()
		if err := memory.Reserve(1 << 20); err != nil {
			t.Fatal(err)
		}
	}

	kv, large := pb.NewKVClient(r.conn), &pb.RangeRequest{Key: make([]byte, 460<<10), RangeEnd: []byte{0}}
	if _, err := kv.Range(r.ctx, large); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
		t.Errorf("a large call: %v", err)
	}
	g := gateway.New(func(ctx context.Context) gateway.Reservation { return r.NewReservation(ctx) })
	pb.RegisterKVServer(r.calls.Registrar(g), r)
	response, undecodable := httptest.NewRecorder(), `{"success":[`+strings.Repeat("1,", 4000)+`1]}`
	g.ServeHTTP(response, httptest.NewRequest("POST", "/v3/kv/txn", strings.NewReader(undecodable)))
	if response.Code != http.StatusTooManyRequests {
		t.Errorf("a large call in JSON: %d %s", response.Code, response.Body)
	}
	for range 300 { // more than the window has places
		if _, err := kv.Range(r.ctx, &pb.RangeRequest{Key: []byte("k")}); err != nil {
			t.Fatalf("a light call: %v", err)
		}
	}
	if err := r.ask(r.ctx, pb.Watch_Watch_FullMethodName, echoRequest(100<<10)).RecvMsg(&pb.WatchResponse{}); err != nil {
		t.Errorf("a watch: %v", err)
	}
	running.Leave(r.ctx, nil)
	if _, err := kv.Range(r.ctx, large); err != nil || evidence.Rejected.Load() != 2 {
		t.Errorf("afterwards: %v, and %d rejections", err, evidence.Rejected.Load())
	}
}

func TestCallsOutlastALongElectionTimeout(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{0: 5 * time.Second, time.Second: 5 * time.Second,
		10 * time.Second: 13 * time.Second} {
		cfg := nodeConfig(t)
		cfg.ElectionTimeout = func() time.Duration { return timeout }
		m := &New(cfg).monitor
		m.calls[&rpc.Call{}] = monitored{needsLeader: true}
		for range 2 {
			var silence time.Duration
			for m.answered(); !m.cutOff(); silence += monitorTick {
				m.tick(true)
			}
			if silence != want {
				t.Errorf("with a timeout of %v calls end after %v", timeout, silence)
			}
		}
	}
}

func TestBusyLeaderIsNotTakenForMissing(t *testing.T) {
	for _, c := range []struct {
		congested, leaderKnown bool
		want                   time.Duration
	}{{false, true, 5 * time.Second}, {true, false, 5 * time.Second}, {true, true, 25 * time.Second}} {
		cfg := nodeConfig(t)
		cfg.Overload.Now = func() time.Duration { return time.Hour }
		m := &New(cfg).monitor
		m.calls[&rpc.Call{}] = monitored{needsLeader: true}
		if c.congested {
			m.overload.NoteCongestion()
		}
		for range 2 {
			var silence time.Duration
			for m.answered(); !m.cutOff(); silence += monitorTick {
				m.tick(c.leaderKnown)
			}
			if silence != c.want {
				t.Errorf("%+v: calls end after %v", c, silence)
			}
		}
	}
}

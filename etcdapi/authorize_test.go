package etcdapi

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/api/concurrencypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

// rightsTo returns the rights of a user with one permission.
func rightsTo(t *testing.T, access auth.Access, key, rangeEnd string) *auth.Rights {
	t.Helper()
	p := &auth.Policy{}
	for _, err := range []error{p.AddUser("u", nil, true), p.AddRole("r"), p.GrantRole("u", "r"),
		p.GrantPermission("r", auth.Permission{Access: access, Key: []byte(key), RangeEnd: []byte(rangeEnd)})} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return auth.NewView(p).Rights("u")
}

// requestForm is a way to name keys in a request.
type requestForm struct {
	name    string
	needs   auth.Access
	oneKey  bool // it has no range_end
	request proto.Message
}

func requestForms(key, end []byte) []requestForm {
	leader := &concurrencypb.LeaderKey{Name: []byte("c"), Key: key}
	forms := []requestForm{
		{"range", auth.Read, false, &pb.RangeRequest{Key: key, RangeEnd: end}},
		{"count", auth.Read, false, &pb.RangeRequest{Key: key, RangeEnd: end, CountOnly: true}},
		{"put", auth.Write, true, &pb.PutRequest{Key: key}},
		{"put with ignore_value", auth.Write, true, &pb.PutRequest{Key: key, IgnoreValue: true}},
		{"put with prev_kv", auth.ReadWrite, true, &pb.PutRequest{Key: key, PrevKv: true}},
		{"delete", auth.Write, false, &pb.DeleteRangeRequest{Key: key, RangeEnd: end}},
		{"delete with prev_kv", auth.ReadWrite, false, &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: true}},
		{"compare", auth.Read, false, &pb.TxnRequest{Compare: []*pb.Compare{{Key: key, RangeEnd: end}}}},
	}
	for i, operations := 0, 7*len(forms); len(forms) < operations; i++ { // each in both branches, two levels deep
		f, op := forms[i], &pb.RequestOp{}
		switch q := f.request.(type) {
		case *pb.RangeRequest:
			op.Request = &pb.RequestOp_RequestRange{RequestRange: q}
		case *pb.PutRequest:
			op.Request = &pb.RequestOp_RequestPut{RequestPut: q}
		case *pb.DeleteRangeRequest:
			op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: q}
		case *pb.TxnRequest:
			op.Request = &pb.RequestOp_RequestTxn{RequestTxn: q}
		}
		list := []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{}}}, op}
		forms = append(forms, requestForm{f.name + " on success", f.needs, f.oneKey, &pb.TxnRequest{Success: list}},
			requestForm{f.name + " on failure", f.needs, f.oneKey, &pb.TxnRequest{Failure: list}})
	}
	return append(forms,
		requestForm{"watch", auth.Read, false, &pb.WatchCreateRequest{Key: key, RangeEnd: end}},
		requestForm{"unlock", auth.ReadWrite, true, &concurrencypb.UnlockRequest{Key: key}},
		requestForm{"proclaim", auth.ReadWrite, true, &concurrencypb.ProclaimRequest{Leader: leader}},
		requestForm{"resign", auth.ReadWrite, true, &concurrencypb.ResignRequest{Leader: leader}})
}

func TestRightsAtBothEdgesOfARange(t *testing.T) {
	long := strings.Repeat("\x00", 2*client.KeyBytesMax)
	for _, access := range []auth.Access{auth.Read, auth.Write, auth.ReadWrite} {
		rights := rightsTo(t, access, "b", "d")
		for _, c := range []struct {
			key, end string
			inside   bool
		}{
			{"a\xff", "", false}, {"b", "", true}, {"c\xff", "", true}, {"d", "", false}, {"", "", false},
			{"b", "d", true}, {"a\xff", "d", false}, {"b", "d\x00", false}, {"a", "b", false}, {"d", "e", false},
			{"b", "\x00", false}, {"\x00", "\x00", false}, {"", "\x00", false}, {"", "c", false},
			{"c", "b", true}, {"x", "b", false}, // no keys
			{"b" + long, "c" + long, true}, {"b", "d" + long, false}, {"a" + long, "c", false},
		} {
			for _, f := range requestForms([]byte(c.key), []byte(c.end)) {
				got := permits(rights, f.request)
				if watch, ok := f.request.(*pb.WatchCreateRequest); ok {
					got = permitsWatch(rights, watch)
				}
				if want := c.inside && access&f.needs == f.needs; got != want && (!f.oneKey || c.end == "") {
					t.Errorf("%s of [%.8q, %.8q) with access %d to [b, d): %v", f.name, c.key, c.end, access, got)
				}
			}
		}
	}
}

func TestRightsToTheQueueOfALock(t *testing.T) {
	name := []byte("lock")
	for _, c := range []struct {
		access        auth.Access
		key, end      string
		joins, learns bool
	}{
		{auth.ReadWrite, "lock/", "lock0", true, true},
		{auth.Read, "lock/", "lock0", false, true},
		{auth.Write, "lock/", "lock0", false, false},
		{auth.ReadWrite, "lock", "", false, false},
		{auth.ReadWrite, "lock/\x00", "lock0", false, false},
		{auth.ReadWrite, "lock/", "lock/\xff", false, false},
	} {
		rights := rightsTo(t, c.access, c.key, c.end)
		got := fmt.Sprint(permits(rights, &concurrencypb.LockRequest{Name: name}), permits(rights, &concurrencypb.CampaignRequest{Name: name}),
			permits(rights, &concurrencypb.LeaderRequest{Name: name}))
		if want := fmt.Sprint(c.joins, c.joins, c.learns); got != want {
			t.Errorf("access %d to [%q, %q): lock, campaign and leader are %s, want %s", c.access, c.key, c.end, got, want)
		}
	}
}

func TestRequestsThatAreNotListedNeedRoot(t *testing.T) {
	allKeys := rightsTo(t, auth.ReadWrite, "\x00", "\x00")
	for _, q := range []proto.Message{&pb.CompactionRequest{}, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE}, &pb.AuthUserAddRequest{}, &pb.Member{}} {
		if permits(allKeys, q) || !permits(auth.Unrestricted, q) {
			t.Errorf("%T", q)
		}
	}
}

func TestRightsAndRatesAllocateNothing(t *testing.T) {
	rights, cfg := rightsTo(t, auth.ReadWrite, "b", "d"), nodeConfig(t)
	set, err := limits.NewSet(limits.Limit{Target: limits.Target{Prefix: "other/"}, Rate: 1})
	if err != nil {
		t.Fatal(err)
	}
	cfg.Rates.Set(set)
	s, c := New(cfg), &rpc.Call{Caller: authn.Trusted, Method: &rpc.Method{}}
	for _, f := range requestForms([]byte("b"), []byte("c")) {
		if n := testing.AllocsPerRun(10, func() { _, _ = permits(rights, f.request), s.chargeRequest(c, f.request) }); n > 0 {
			t.Errorf("%s: %v allocations", f.name, n)
		}
	}
}

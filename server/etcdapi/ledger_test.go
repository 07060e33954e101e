package etcdapi

import (
	"context"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func openAccount(t *testing.T, l *ledger, connection *share) *account {
	c := &call{memory: claim{share: connection}}
	c.Context, c.cancel = context.WithCancelCause(t.Context())
	return l.open(c)
}

func TestLedgerEvictsTheLargestCallOfTheLargestConnection(t *testing.T) {
	l, greedy := newLedger(100), new(share)
	other, small, medium, large := openAccount(t, l, new(share)), openAccount(t, l, greedy), openAccount(t, l, greedy), openAccount(t, l, greedy)
	large.resumable.Store(true)
	for _, step := range []struct {
		account *account
		bytes   int
		want    error
	}{
		{small, 20, nil}, {medium, 21, nil}, {large, 22, nil}, {other, 37, nil}, {large, 0, nil},
		{other, 1, nil}, {large, -22, errUnread}, {medium, 0, nil},
		{small, 22, rpctypes.ErrGRPCRequestTooManyRequests},
	} {
		if err := step.account.add(step.bytes); err != step.want {
			t.Fatalf("adding %d bytes: %v, want %v", step.bytes, err, step.want)
		}
	}
	<-large.call.Done()
	for _, a := range []*account{other, small, medium, large} {
		a.close()
	}
	if cause := context.Cause(large.call); cause != errUnread || l.bytes != 0 || len(l.accounts) != 0 {
		t.Errorf("the call ends with %v; %d bytes and %d accounts are left", cause, l.bytes, len(l.accounts))
	}
}

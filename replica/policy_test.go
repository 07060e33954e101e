package replica

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// ErrOutdated lets the next attempt pass unchecked, so a leader that may be deposed must not send it.
func TestOnlyAConfirmedLeaderRefusesACompactionAsOutdated(t *testing.T) {
	heard := policyseq.NewHeard(func() {})
	h := newTestStore(t, func(c *Config) { c.HeardPolicy = heard })
	h.addShard(shard.MetaID, "\x01", "\x02")
	heard.Raise(6)
	st, err := h.store.OpenStream(1, 1, true)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ oracle, want error }{
		{nil, policyseq.ErrOutdated}, {shard.ErrNoRevision, shard.ErrNoRevision},
	} {
		h.revisions.fail = c.oracle
		q, a := request(target(shard.MetaID), shard.Command{Kind: shard.KindCompact, Revision: 2}), new(answer)
		q.PolicySequence = 5
		st.Execute(q, a.to(t, q.ID))
		if got := a.response(t).Err; !errors.Is(got, c.want) {
			t.Errorf("the oracle returns %v: got %v, want %v", c.oracle, got, c.want)
		}
	}
}

// callerUnder is a user who was last checked under a sequence number.
type callerUnder struct {
	testCaller
	sequence uint64
}

func (c *callerUnder) Recheck() (uint64, error) { return c.sequence, nil }

// Clients do not know ErrOutdated.
func TestAnOutdatedCompactionOfAUsersStreamIsDropped(t *testing.T) {
	heard := policyseq.NewHeard(func() {})
	h := newTestStore(t, func(c *Config) { c.HeardPolicy = heard })
	h.addShard(shard.MetaID, "\x01", "\x02")
	heard.Raise(6)
	st, err := h.store.OpenUserStream(1, 1, &callerUnder{testCaller{rights: auth.Unrestricted}, 5})
	if err != nil {
		t.Fatal(err)
	}
	q, a := request(target(shard.MetaID), shard.Command{Kind: shard.KindCompact, Revision: 2}), new(answer)
	st.Execute(q, a.to(t, q.ID))
	if got := a.response(t).Err; got != shard.ErrDropped {
		t.Errorf("got %v", got)
	}
}

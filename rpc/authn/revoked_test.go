package authn

import (
	"context"
	"math/big"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/revocation"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// listRig is a node with authentication off, whose reads of the list end when the test says so.
type listRig struct {
	*rig
	reads chan func(*auth.View, error)
}

func newListRig(t *testing.T) *listRig {
	r := &listRig{&rig{Authenticator: New(nil), t: t, heard: policyseq.NewHeard(func() {})},
		make(chan func(*auth.View, error), 10)}
	r.current.Store(auth.NewView(&auth.Policy{}))
	r.sequence.Store(1)
	r.Follow(r)
	r.FollowRevocations(r)
	return r
}

func (r *listRig) Held() (*auth.View, uint64, bool)  { return r.current.Load(), 0, true }
func (r *listRig) Read(done func(*auth.View, error)) { r.reads <- done }

func (r *listRig) Revocations() (revocation.List, uint64) {
	sequence := r.sequence.Load()
	return r.current.Load().Policy().Revocations, sequence
}

// revoke installs a list with a name, as the record with a sequence number.
func (r *listRig) revoke(name string, sequence uint64) {
	r.current.Store(auth.NewView(&auth.Policy{Revocations: revocation.List{{Name: name, UnixNanos: 1 << 62}}}))
	r.sequence.Store(sequence)
	r.changed()
}

func (r *listRig) caller(name string) Caller {
	ctx := r.connect(Port{Kind: ClusterPort}, certificate(name, certs.Admin))
	c := r.identify(ctx)
	c.leaf.NotBefore, c.leaf.SerialNumber = time.Now(), big.NewInt(1)
	return c
}

// begin returns the result of a call's first check, once it has one.
func (r *listRig) begin(name string, s Scrutiny) <-chan error {
	result, c := make(chan error, 1), r.caller(name)
	go func() { result <- c.CheckCertificate(context.Background(), s) }()
	synctest.Wait()
	return result
}

func TestCertificateWaitsForAListThatWasHeardOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newListRig(t)
		(<-r.reads)(nil, nil)
		open := r.caller("bob")
		r.heard.Raise(2)
		if err := <-r.begin("ops", AsHeard); err != errListUnread {
			t.Errorf("a call for keys without a quorum: %v", err)
		}
		if err := open.Check(t.Context()); err != errListUnread {
			t.Errorf("an open call without a quorum: %v", err)
		}
		if err := <-r.begin("ops", IfPossible); err != nil {
			t.Errorf("a diagnosis without a quorum: %v", err)
		}
		bob, diagnosis, ops := r.begin("bob", AsHeard), r.begin("bob", IfPossible), r.begin("ops", AsHeard)
		r.revoke("bob", 2)
		if a, b, c := <-bob, <-diagnosis, <-ops; a != ErrRevoked || b != ErrRevoked || c != nil {
			t.Errorf("after the read: %v, %v, %v", a, b, c)
		}
		if err := open.Check(t.Context()); err != ErrRightsChanged {
			t.Errorf("an open call: %v", err)
		}
	})
}

func TestNodeTriesToReadTheListAfterItsStartAndBeforeAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newListRig(t)
		bob := r.begin("bob", AsHeard)
		r.revoke("bob", 2)
		(<-r.reads)(nil, nil)
		eve := r.begin("eve", AfterRead)
		r.revoke("eve", 3)
		(<-r.reads)(nil, nil)
		if a, b := <-bob, <-eve; a != ErrRevoked || b != ErrRevoked {
			t.Errorf("got %v, %v", a, b)
		}

		alone, began := newListRig(t), time.Now()
		for _, s := range []Scrutiny{AsHeard, AsHeard, IfPossible} {
			if err := <-alone.begin("ops", s); err != nil || time.Since(began) != confirmWait {
				t.Errorf("without a quorum: %v after %v", err, time.Since(began))
			}
		}
		if err := <-alone.begin("ops", AfterRead); err != errListUnread {
			t.Errorf("a change without a quorum: %v", err)
		}
	})
}

func TestWritesOfACertificateNameTheListThatWasChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newListRig(t)
		bob := r.caller("bob")
		if sequence, err := bob.Recheck(); err != nil || !policyseq.Outdated(sequence, 2) {
			t.Errorf("before the revocation: %d, %v", sequence, err)
		}
		r.revoke("bob", 2)
		if _, err := bob.Recheck(); err != ErrWriteRefused || bob.RightsUnder(r.current.Load()) != nil {
			t.Errorf("after the revocation: %v", err)
		}
	})
}

package standby

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestWhichEtcdChecksUsersWhileFenced(t *testing.T) {
	for version, want := range map[string]bool{
		"3.4.23": false, "3.5.16": false, "": false, "3.6.0-rc.1": true, "3.10.1": true, "4.0.0": true,
	} {
		if checksUsersWhileFenced(version) != want {
			t.Errorf("%q: want %v", version, want)
		}
	}
}

var rootHash = must(bcrypt.GenerateFromPassword([]byte("pw"), bcrypt.MinCost))

// newRootPair is newPair with a standby that has caught up, and is called as the root user of an exposingSource.
func newRootPair(t *testing.T) (source, standby *site) {
	a, b := newPair(t)
	b.catchUp(a)
	b.check(b.session(&exposingSource{Source: a}).syncAccess(b.ctx, 0))
	keys := must(client.Open(b.ctx, client.Options{Endpoints: b.running.Endpoints, User: auth.Root, Password: "pw",
		DialTimeout: time.Minute}))
	t.Cleanup(func() { _ = keys.Close() })
	b.Cluster = NewCluster(b.name, b.running.ConnAs(auth.Root, "pw"), keys, b.dialed, func() {})
	return a, b
}

// exposingSource has the fence and the users of an etcd before 3.6.
type exposingSource struct {
	Source
	guest, addsGuest atomic.Bool // addsGuest: as soon as it is fenced
}

func (*exposingSource) fenceExposesUsers(context.Context) (bool, error) { return true, nil }

func (s *exposingSource) fence(ctx context.Context, f *pb.Fence) (shard.Revision, error) {
	if s.addsGuest.Load() {
		s.guest.Store(true)
	}
	return s.Source.fence(ctx, f)
}

func (s *exposingSource) access(context.Context, time.Duration) (*pb.Access, error) {
	p := &auth.Policy{Revision: 5, Enabled: true, TokenKey: make([]byte, auth.TokenKeyBytes),
		Users: []auth.User{{Name: auth.Root, PasswordHash: rootHash, Roles: []string{auth.Root}}}}
	if s.guest.Load() {
		p.Revision++
		p.Users = append([]auth.User{{Name: "guest", NoPassword: true, Roles: []string{auth.Root}}}, p.Users...)
	}
	exported, err := p.Export()
	return &pb.Access{Policy: exported, KeepLimits: true}, err
}

func TestUsersThatChangeUnderTheFenceAreNotCopied(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newRootPair(t)
	source := &exposingSource{Source: a}
	hasGuest := func() bool { return must(auth.DecodeExport(must(b.access(b.ctx, 0)).Policy)).User("guest") != nil }
	source.addsGuest.Store(true)
	for range 2 { // a script tries again
		b.refuses(Promote(b.ctx, b.from(source)), `user "guest"`)
		b.refuses(Cancel(b.ctx, b.from(source)), "--accept-user-changes")
		if err := runSession(b.ctx, newHistory(b.from(source), source)); !errors.Is(err, errPromoting) {
			t.Fatalf("replication goes on: %v", err)
		}
		if hasGuest() || !a.takesWrites() {
			t.Fatal("the standby has the guest, or the source is still fenced")
		}
	}

	source.guest.Store(false) // the operator undoes the change
	b.check(Cancel(b.ctx, b.from(source)))

	b.refuses(Promote(b.ctx, b.from(source)), `user "guest"`)
	accepting := b.from(source)
	accepting.AcceptUserChanges = true
	if b.check(Promote(b.ctx, accepting)); !hasGuest() {
		t.Error("the accepted user is missing")
	}
}

func TestUsersThatChangeBeforeAPromotionAreCopied(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newRootPair(t)
	source := &exposingSource{Source: a}
	source.guest.Store(true)
	b.check(Promote(b.ctx, b.from(source)))
	if must(auth.DecodeExport(must(b.access(b.ctx, 0)).Policy)).User("guest") == nil {
		t.Error("the user is missing")
	}
}

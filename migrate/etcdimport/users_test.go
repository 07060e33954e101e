package etcdimport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

const rootPassword = "secret"

var rootHash = sync.OnceValue(func() []byte {
	hash, _ := bcrypt.GenerateFromPassword([]byte(rootPassword), bcrypt.MinCost)
	return hash
})

func newProtectedSource() *fixedSource {
	s := newFixedSource()
	s.rows, s.protected = s.rows[38:40], true
	return s
}

func (t *importTest) isProtected() bool {
	state, err := t.Auth.AuthStatus(t.Context(), &etcdpb.AuthStatusRequest{})
	if err != nil {
		t.Error(err)
	}
	return state.GetEnabled()
}

// checkProtects imports a source, and checks that authentication is on before the step that serves a key.
func (t *importTest) checkProtects(s *fixedSource, way Way) {
	t.Helper()
	checked := false
	t.Progress = func(p Progress) {
		if p.Step == bulkload.Ending.String() || (p.Phase == Writing && way != InBulk) {
			if checked = true; !t.isProtected() {
				t.Errorf("authentication is off at %+v", p)
			}
		}
	}
	if r, err := t.run(s); err != nil || !checked || r.Way != way || !r.AuthEnabled || r.Users != 2 || r.Revision == 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	if _, err := t.cluster.ClientAs("root", rootPassword).Get(t.Context(), s.rows[0].Key); err != nil {
		t.Error(err)
	}
}

func TestASnapshotIsLoadedWithAuthenticationAndWithoutALogin(test *testing.T) {
	t, s := newImportTest(test), newProtectedSource()
	t.interrupt(s, func(p Progress) bool { return p.Step == bulkload.Ending.String() })
	t.checkProtects(s, InBulk)
}

func TestAuthenticationComesOnWhileTheKeysAreRead(test *testing.T) {
	for _, way := range []Way{InBulk, PutsToReplace} {
		test.Run(fmt.Sprint(way), func(test *testing.T) {
			t, s := newImportTest(test), newProtectedSource()
			s.protected, s.live, s.afterRead = false, true, func() { s.protected = true }
			t.logIn("root", rootPassword)
			t.Replace = way == PutsToReplace
			t.checkProtects(s, way)
		})
	}
}

// protectedEnd checks that a load does not end without authentication.
type protectedEnd struct {
	pb.AdminClient
	t *importTest
}

func (a protectedEnd) EndRestore(
	ctx context.Context, q *pb.EndRestoreRequest, o ...grpc.CallOption,
) (*pb.EndRestoreResponse, error) {
	if !a.t.isProtected() {
		a.t.Error("the keys of the load are served to everybody")
	}
	return a.AdminClient.EndRestore(ctx, q, o...)
}

func TestALoadThatWasInterruptedWithoutAuthenticationEndsWithIt(test *testing.T) {
	for _, way := range []Way{InBulk, PutsToReplace} {
		test.Run(fmt.Sprint(way), func(test *testing.T) {
			t, s := newImportTest(test), newProtectedSource()
			s.protected = false
			t.interrupt(s, func(p Progress) bool { return p.Step == bulkload.Ending.String() })
			s.protected, t.Replace = true, way == PutsToReplace
			t.logIn("root", rootPassword)
			t.Target.Admin = protectedEnd{t.Target.Admin, t}
			t.checkProtects(s, way)
		})
	}
}

// unreadableUsers is a source whose user lacks the role root.
type unreadableUsers struct{ *fixedSource }

func (unreadableUsers) auth(context.Context, func(Progress)) (etcdsnapshot.Auth, error) {
	return etcdsnapshot.Auth{}, errNotRoot
}

func TestAnImportThatCannotProtectTheKeysChangesNothing(test *testing.T) {
	t, s := newImportTest(test), newProtectedSource()
	if r, err := t.run(unreadableUsers{s}); !errors.Is(err, ErrNotRoot) || r.TargetChanged {
		t.Errorf("%+v, %v", r, err)
	}
	t.Replace = true
	for user, password := range map[string]string{"": "", "root": "wrong", "alice": rootPassword, "bob": rootPassword} {
		t.logIn(user, password)
		if r, err := t.run(s); !errors.Is(err, bulkload.ErrNoLogin) || r.TargetChanged {
			t.Errorf("as %q: %+v, %v", user, r, err)
		}
	}
	t.SkipUsers = true
	if r, err := t.run(unreadableUsers{s}); err != nil || r.Keys != 2 || t.isProtected() {
		t.Errorf("%+v, %v", r, err)
	}

	t.SkipUsers = false
	t.logIn("root", rootPassword)
	t.checkProtects(s, PutsToReplace)
	s.user = "bob" // an import begins anew in a target that has authentication
	t.checkProtects(s, PutsToReplace)
	s.protected = false
	if _, err := t.run(s); !errors.Is(err, ErrTargetAuthOn) {
		t.Error(err)
	}
}

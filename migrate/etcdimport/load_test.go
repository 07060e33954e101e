package etcdimport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// fixedSource is a source with one revision.
type fixedSource struct {
	revision  int64
	rows      []*mvccpb.KeyValue
	leases    map[int64]int64
	user      string
	protected bool // authentication is on, and there is a user root
	live      bool
	afterRead func()
}

// newFixedSource returns keys for several spans. Lease 1 has keys, lease 2 has none, and lease 3 has ended.
func newFixedSource() *fixedSource {
	s := &fixedSource{revision: 1000, leases: map[int64]int64{1: 600, 2: 700}, user: "alice", afterRead: func() {}}
	for i := range int64(40) {
		s.rows = append(s.rows, &mvccpb.KeyValue{Key: fmt.Appendf(nil, "key %02d", i), Value: bytes.Repeat([]byte{byte(i)}, spanBytes/16),
			CreateRevision: 100 - i, ModRevision: 200 + i, Version: 2 + i, Lease: i % 2})
	}
	s.rows = append(s.rows, &mvccpb.KeyValue{Key: []byte("with an ended lease"), CreateRevision: 2, ModRevision: 2, Version: 1, Lease: 3})
	return s
}

func (s *fixedSource) keys(_ context.Context, at int64, visit func(*mvccpb.KeyValue, int64) error) (int64, error) {
	switch {
	case at > s.revision:
		return 0, errNoSuchRevision
	case at > 0 && at < s.revision:
		return 0, errCompacted
	}
	defer s.afterRead()
	for _, kv := range s.rows {
		if err := visit(kv, 0); err != nil {
			return 0, err
		}
	}
	return s.revision, nil
}

func (*fixedSource) savedAt() time.Time { return time.Time{} }

func (s *fixedSource) voters(context.Context) (int, error) { return 1, nil }

func (s *fixedSource) leaseIDs(context.Context) ([]int64, error) {
	return slices.Collect(maps.Keys(s.leases)), nil
}

func (s *fixedSource) leaseTTL(_ context.Context, id int64) (int64, error) { return s.leases[id], nil }

func (s *fixedSource) auth(context.Context, func(Progress)) (etcdsnapshot.Auth, error) {
	a := etcdsnapshot.Auth{Enabled: s.protected,
		Users: []*authpb.User{{Name: []byte(s.user), Options: &authpb.UserAddOptions{NoPassword: true}}}}
	if s.protected {
		a.Users = append(a.Users, &authpb.User{Name: []byte("root"), Password: rootHash(), Roles: []string{"root"}})
	}
	return a, nil
}

func (s *fixedSource) accessChanged(_ context.Context, wasOn bool) (bool, error) {
	return s.protected != wasOn, nil
}

func (s *fixedSource) isLive() bool { return s.live }

// importTest is a new cluster, and the configuration of imports into it.
type importTest struct {
	*testing.T
	Config
	cluster *clustertest.Cluster
}

func newImportTest(t *testing.T) *importTest {
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{Shards: 2})
	test := &importTest{T: t, cluster: cluster, Config: Config{SourceName: "the source", Command: "the command",
		Chosen: func(Way) {}, Progress: func(Progress) {}, Warn: func(string) {}}}
	test.logIn("", "")
	return test
}

// logIn makes later imports call as a user, or as nobody.
func (t *importTest) logIn(user, password string) {
	conn := t.cluster.ConnAs(user, password)
	t.Login = bulkload.Login{Anonymous: user == "", User: user, Password: password}
	t.Auth = etcdpb.NewAuthClient(conn)
	t.Target = bulkload.Target{Client: t.cluster.ClientAs(user, password), Admin: pb.NewAdminClient(conn),
		Cluster: pb.NewClusterClient(conn)}
	t.AdvanceRevision = func(ctx context.Context, r client.Revision) error {
		_, err := t.Target.Admin.AdvanceRevision(ctx, &pb.AdvanceRevisionRequest{Revision: uint64(r)})
		return err
	}
}

func (t *importTest) run(s source) (Result, error) {
	return run(t.Context(), t.Config, s, (*importer).firstCopy)
}

// interrupt runs an import until it reports some progress, and checks that nothing is served then.
func (t *importTest) interrupt(s source, at func(Progress) bool) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cfg := t.Config
	cfg.Progress = func(p Progress) {
		if at(p) {
			cancel()
		}
	}
	if r, err := run(ctx, cfg, s, (*importer).firstCopy); !errors.Is(err, context.Canceled) || !r.Unserved {
		t.Fatalf("%+v, %v", r, err)
	}
	ctx, cancel = context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := t.Target.Client.Get(ctx, []byte("key 00")); err == nil || errors.Is(err, client.ErrNotFound) {
		t.Fatalf("a read of a half loaded cluster: %v", err)
	}
}

func someKeys(p Progress) bool { return p.Phase == Writing && p.Done > 0 }

// check imports a source, and compares the target with it.
func (t *importTest) check(s *fixedSource, way Way) Result {
	t.Helper()
	r, err := t.run(s)
	if err != nil || r.Way != way || r.Keys != int64(len(s.rows)) || r.Leases != len(s.leases) || r.Revision <= bulkload.RevisionGap {
		t.Fatalf("%+v, %v", r, err)
	}
	want := slices.DeleteFunc(slices.Clone(s.rows), func(kv *mvccpb.KeyValue) bool { return kv.Lease != 0 && s.leases[kv.Lease] == 0 })
	for got, err := range t.Target.Client.Scan(t.Context(), client.ScanOptions{}) {
		if err != nil || len(want) == 0 || !bytes.Equal(got.Key, want[0].Key) || !bytes.Equal(got.Value, want[0].Value) || int64(got.Lease) != want[0].Lease {
			t.Fatalf("the target has %q: %v", got.Key, err)
		}
		kept := int64(got.Revision) == want[0].ModRevision && int64(got.CreateRevision) == want[0].CreateRevision && int64(got.Version) == want[0].Version
		if kept != (way == InBulk) {
			t.Fatalf("%q has revision %d and %+v", got.Key, got.Revision, got.KeyMeta)
		}
		want = want[1:]
	}
	users, err := t.Auth.UserList(t.Context(), &etcdpb.AuthUserListRequest{})
	if len(want) > 0 || err != nil || !slices.Equal(users.Users, []string{s.user}) {
		t.Fatalf("%d keys are missing; users %v, %v", len(want), users, err)
	}
	return r
}

func TestALoadResumesOnlyWithItsKeys(test *testing.T) {
	t, s := newImportTest(test), newFixedSource()
	t.interrupt(s, someKeys)
	for name, change := range map[string]func(*fixedSource){
		"compacted":     func(s *fixedSource) { s.revision++ },
		"older":         func(s *fixedSource) { s.revision-- },
		"another value": func(s *fixedSource) { s.rows[0].Value = nil },
	} {
		other := newFixedSource()
		change(other)
		if r, err := t.run(other); !errors.Is(err, ErrCannotResume) || !r.Unserved {
			t.Fatalf("%s: %+v, %v", name, r, err)
		}
	}
	t.interrupt(s, func(p Progress) bool { return p.Step == bulkload.Ending.String() })
	s.leases = map[int64]int64{1: 600, 4: 800} // the target has the earlier ones
	t.MinRevision = 1 << 52
	if r := t.check(s, InBulk); !r.Resumed || r.Revision < t.MinRevision {
		t.Errorf("%+v", r)
	}
	if _, err := t.run(s); !errors.Is(err, ErrNotEmpty) {
		t.Errorf("once more: %v", err)
	}
}

func TestReplaceEndsAnInterruptedLoad(test *testing.T) {
	t, s := newImportTest(test), newFixedSource()
	t.interrupt(s, func(p Progress) bool { return p.Step == bulkload.GrantingLeases.String() })
	t.Replace = true
	s.rows[0].Lease = -1
	if r, err := t.run(s); !errors.Is(err, ErrUnsupported) || !r.Unserved {
		t.Fatalf("a source that is refused: %+v, %v", r, err)
	}
	s.revision, s.rows = 2000, s.rows[35:]
	t.check(s, PutsToReplace)
}

func TestAClusterThatIsWrittenWhileTheSourceIsReadGetsPuts(test *testing.T) {
	t, s := newImportTest(test), newFixedSource()
	s.rows = s.rows[35:]
	s.afterRead = func() {
		_, putErr := t.Target.Client.Put(t.Context(), []byte("gone"), nil)
		if _, err := t.Target.Client.Delete(t.Context(), []byte("gone")); err != nil || putErr != nil {
			t.Error(putErr, err)
		}
	}
	t.check(s, PutsIntoUsed)
	var later client.Revision // the source has created its keys in descending order
	for kv, err := range t.Target.Client.Scan(t.Context(), client.ScanOptions{}) {
		if err != nil || (later != 0 && kv.CreateRevision >= later) {
			t.Errorf("%s was created at %d, and a younger key at %d: %v", kv.Key, kv.CreateRevision, later, err)
		}
		later = kv.CreateRevision
	}
}

func TestAnInterruptedRestoreIsLeftAlone(test *testing.T) {
	t := newImportTest(test)
	if _, err := t.Target.Admin.BeginRestore(t.Context(), &pb.BeginRestoreRequest{Identity: "a backup", Revision: 1 << 40}); err != nil {
		t.Fatal(err)
	}
	for _, t.Replace = range []bool{false, true} {
		if _, err := t.run(newFixedSource()); !errors.As(err, new(*bulkload.OtherLoadError)) {
			t.Errorf("with Replace %v: %v", t.Replace, err)
		}
	}
}

func TestKeysOutOfOrderAreNotStaged(t *testing.T) {
	s, err := newStaged()
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	if kv := (&mvccpb.KeyValue{Key: []byte("twice")}); s.add(kv) != nil || s.add(kv) == nil {
		t.Error("a key is not taken exactly once")
	}
}

func FuzzIdentity(f *testing.F) {
	f.Add("import etcd at 5 with 00ff", int64(7))
	f.Fuzz(func(t *testing.T, text string, revision int64) {
		if got, ok := revisionOf(text); ok && got <= 0 {
			t.Errorf("%q has revision %d", text, got)
		}
		if got, ok := revisionOf(identityOf(revision, []byte("x"+text))); ok != (revision > 0) || ok && got != revision {
			t.Errorf("revision %d comes back as %d", revision, got)
		}
	})
}

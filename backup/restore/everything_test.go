package restore

import (
	"context"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// addUsers switches authentication on, with root and with alice, who may use the keys that begin with "alice/".
func (s *site) addUsers() {
	ctx, hash := s.t.Context(), base64.StdEncoding.EncodeToString(must(bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)))
	for _, name := range []string{"root", "alice"} {
		must(s.auth.RoleAdd(ctx, &etcdpb.AuthRoleAddRequest{Name: name}))
		must(s.auth.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: name, HashedPassword: hash}))
		must(s.auth.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	must(s.auth.RoleGrantPermission(ctx, &etcdpb.AuthRoleGrantPermissionRequest{Name: "alice",
		Perm: &authpb.Permission{PermType: authpb.READWRITE, Key: []byte("alice/"), RangeEnd: []byte("alice0")}}))
	must(s.auth.AuthEnable(ctx, &etcdpb.AuthEnableRequest{}))
}

// state returns all that is restored besides the keys.
func (s *site) state() []proto.Message {
	ctx, starts := s.t.Context(), &pb.SplitShardRequest{}
	for _, info := range must(s.info.ListShards(ctx, &pb.ListShardsRequest{})).Shards {
		if !info.Descriptor_.Mergeable {
			starts.Keys = append(starts.Keys, info.Descriptor_.Start)
		}
	}
	return []proto.Message{starts, must(s.admin.ExportLeases(ctx, &pb.ExportLeasesRequest{})), must(s.admin.ExportPolicy(ctx, &pb.ExportPolicyRequest{})),
		must(s.info.ListSettings(ctx, &pb.ListSettingsRequest{}))}
}

// TestRoundTrip restores a cluster of one node into three. The first process is killed when the keys are written, and the
// backup goes on before the second.
func TestRoundTrip(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, source := t.Context(), newSite(t, clustertest.Config{})
	source.fill("a/", 500)
	source.fill("b/", 500)
	must(source.admin.SplitShard(ctx, &pb.SplitShardRequest{Keys: [][]byte{[]byte("a/00100"), []byte("b/")}}))
	must(source.admin.SplitShard(ctx, &pb.SplitShardRequest{Keys: [][]byte{[]byte("b/00300")}, Mergeable: true})) // which a restore must not keep
	must(source.admin.SetSetting(ctx, &pb.SetSettingRequest{Name: "kv.retention", Value: "3h"}))
	source.addUsers()
	must(source.root.Grant(ctx, 2*time.Hour)) // without keys
	source.startBackup()
	source.fill("a/", 200)
	source.deleteAll("b/001")
	source.fill("c/", 50)
	source.put("empty", "")
	lease := must(source.ClientAs("alice", password).Grant(ctx, time.Hour)) // which no listing has
	source.put("alice/session", "1", client.WithLease(lease.ID))
	revision, _ := source.awaitBackup()
	keys, state := source.scan("", 0), source.state()

	target := newSite(t, clustertest.Config{Nodes: 3})
	first, kill := context.WithCancel(ctx)
	defer kill()
	killed := target.from(source.files, repository.Goal{})
	killed.Progress = func(p Progress) {
		if p.Phase == bulkload.WritingSettings.String() {
			kill()
		}
	}
	if result, err := Everything(first, killed, EverythingOptions{}); !errors.Is(err, context.Canceled) || !result.TargetChanged || result.Resumed {
		t.Fatalf("%+v, %v", result, err)
	}
	later := source.deleteAll("a/")
	source.awaitBackup()
	if _, err := Everything(ctx, target.from(source.files, repository.Goal{Revision: later}), EverythingOptions{}); !isOtherLoad(err) {
		t.Errorf("another revision: %v", err)
	}
	if _, err := Prefix(ctx, target.from(source.files, repository.Goal{}), PrefixOptions{}); !isOtherLoad(err) {
		t.Errorf("a prefix: %v", err)
	}
	if _, err := Everything(ctx, target.from(source.files, repository.Goal{}), EverythingOptions{MinRevision: 1 << 60}); err == nil {
		t.Error("a higher first revision is accepted")
	}
	result := must(Everything(ctx, target.from(source.files, repository.Goal{}), EverythingOptions{}))
	if !result.Resumed || result.Revision != revision || result.Keys != int64(len(keys)) || result.Leases != 2 || result.Users != 2 || !result.AuthEnabled {
		t.Errorf("%+v", result)
	}
	target.expectKeys(keys)
	for i, got := range target.state() {
		if !proto.Equal(got, state[i]) {
			t.Errorf("got %v\nwant %v", got, state[i])
		}
	}
	alice := target.ClientAs("alice", password)
	if _, err := alice.Get(ctx, []byte("a/00000")); !errors.Is(err, client.ErrDenied) {
		t.Errorf("alice reads another key: %v", err)
	}

	for _, goal := range []repository.Goal{{}, {Revision: revision}} {
		if again := must(Everything(ctx, target.from(source.files, goal), EverythingOptions{})); !again.AlreadyDone || again.Point.Revision != revision || again.Keys != result.Keys {
			t.Errorf("again with %+v: %+v", goal, again)
		}
	}
	if _, err := Everything(ctx, target.from(source.files, repository.Goal{Revision: later}), EverythingOptions{}); !errors.Is(err, bulkload.ErrNotNew) {
		t.Errorf("another revision after the end: %v", err)
	}
	if err := alice.Revoke(ctx, lease.ID); err != nil || len(target.scan("alice/", 0)) > 0 {
		t.Errorf("alice's key stays after she has revoked its lease: %v", err)
	}
	if _, err := Everything(ctx, target.from(source.files, repository.Goal{}), EverythingOptions{}); !errors.Is(err, bulkload.ErrNotNew) {
		t.Errorf("again, after a key was deleted: %v", err)
	}
}

func isOtherLoad(err error) bool {
	_, ok := errors.AsType[*bulkload.OtherLoadError](err)
	return ok
}

// TestResumeKeepsTheTime changes a setting after the goal's time, and at its revision.
func TestResumeKeepsTheTime(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, source, target := t.Context(), newSite(t, clustertest.Config{}), newSite(t, clustertest.Config{})
	source.put("k", "1")
	source.startBackup()
	revision, at := source.awaitBackup()
	r := must(repository.Open(ctx, source.files, nil))
	writer := must(r.Survey(ctx)).Chains[0].Writer()
	if err := writer.WriteState(ctx, repository.Timestamp{Revision: revision, Time: at.Add(time.Second)}, repository.Settings{"kv.retention": "3h"}); err != nil {
		t.Fatal(err)
	}

	first, kill := context.WithCancel(ctx)
	defer kill()
	killed := target.from(source.files, repository.Goal{Time: at})
	killed.Ago = time.Minute
	killed.Progress = func(p Progress) {
		if p.Phase == bulkload.Splitting.String() {
			kill()
		}
	}
	if _, err := Everything(first, killed, EverythingOptions{}); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	again := target.from(source.files, repository.Goal{Time: at.Add(time.Hour)})
	again.Ago, again.Command = time.Minute, "restore a later time"
	if result := must(Everything(ctx, again, EverythingOptions{})); !result.Time.Equal(at) || result.Revision != revision || result.Command != killed.Command {
		t.Errorf("%+v, want revision %d at %v", result, revision, at)
	}
	for _, s := range must(target.info.ListSettings(ctx, &pb.ListSettingsRequest{})).Settings {
		if s.Set {
			t.Errorf("%s is set", s.Name)
		}
	}

	if again := must(Everything(ctx, target.from(source.files, repository.Goal{}), EverythingOptions{})); !again.AlreadyDone {
		t.Errorf("the newest revision, which is the restored one: %+v", again)
	}
	source.put("k", "2")
	source.awaitBackup()
	if _, err := Everything(ctx, target.from(source.files, repository.Goal{}), EverythingOptions{}); !errors.Is(err, bulkload.ErrNotNew) {
		t.Errorf("the newest revision, which is a later one: %v", err)
	}
}

func TestRestoreTwice(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, source := t.Context(), newSite(t, clustertest.Config{})
	source.put("k", "1")
	source.backUpOnce()
	older := source.files
	source.files = locationtest.NewMemory()
	source.backUpOnce()
	seen := source.put("k", "lost")
	restoreFrom := func(what string, files *locationtest.Memory, o EverythingOptions) *site {
		target := newSite(t, clustertest.Config{})
		result := must(Everything(ctx, target.from(files, repository.Goal{}), o))
		if newest := must(target.root.Revision(ctx)); result.FirstRevision <= seen || newest <= result.FirstRevision {
			t.Errorf("%s begins at %d and is at %d; clients have seen %d", what, result.FirstRevision, newest, seen)
		}
		target.fill("new/", 100)
		seen = target.put("k", "2")
		return target
	}
	restoreFrom("the first restore", older, EverythingOptions{})
	restoreFrom("the second from the same repository", older, EverythingOptions{})
	restored := restoreFrom("one from a newer repository", source.files, EverythingOptions{})
	restored.backUpOnce()
	keys := restored.scan("", 0)
	seen = restored.put("k", "lost")
	last := restoreFrom("one from the backup of a restored cluster", restored.files, EverythingOptions{})
	if got := last.scan("k", 0); got[0].CreateRevision != keys[0].CreateRevision || got[0].Version != keys[0].Version+1 {
		t.Errorf("after two restores and a put %+v has become %+v", keys[0], got[0])
	}
	seen = 1<<55 - 1
	restoreFrom("one with a least revision", older, EverythingOptions{MinRevision: 1 << 55})
}

func TestOldWatcherIsTold(t *testing.T) {
	t.Parallel()
	ctx, source, target := t.Context(), newSite(t, clustertest.Config{}), newSite(t, clustertest.Config{})
	saved := source.put("k", "1")
	source.backUpOnce()
	lost := source.put("k", "2")
	must(Everything(ctx, target.from(source.files, repository.Goal{}), EverythingOptions{}))
	etcd := must(clientv3.New(clientv3.Config{Endpoints: target.Endpoints, Logger: zap.NewNop()}))
	defer etcd.Close()
	for _, old := range []client.Revision{saved, lost + 1} {
		if _, err := target.root.Get(ctx, []byte("k"), client.AtRevision(old)); !errors.Is(err, client.ErrCompacted) {
			t.Errorf("a read at %d: %v", old, err)
		}
		if _, err := nextEvents(ctx, target.root, "k", old); !errors.Is(err, client.ErrCompacted) {
			t.Errorf("a watch from %d: %v", old, err)
		}
		if _, err := etcd.Get(ctx, "k", clientv3.WithRev(int64(old))); !errors.Is(err, rpctypes.ErrCompacted) {
			t.Errorf("etcd's read at %d: %v", old, err)
		}
		if response := <-etcd.Watch(ctx, "k", clientv3.WithRev(int64(old))); response.CompactRevision == 0 {
			t.Errorf("etcd's watch from %d: %+v", old, response)
		}
	}
	listed := must(etcd.Get(ctx, "k"))
	target.put("k", "3")
	if response := <-etcd.Watch(ctx, "k", clientv3.WithRev(listed.Header.Revision+1)); len(response.Events) != 1 || listed.Kvs[0].ModRevision != int64(saved) {
		t.Errorf("after listing %v the watch has %+v", listed.Kvs, response)
	}
}

// TestRefusalsLeaveTheTargetNew ends with a restore into the cluster that all refusals were about.
func TestRefusalsLeaveTheTargetNew(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, source, target := t.Context(), newSite(t, clustertest.Config{}), newSite(t, clustertest.Config{})
	source.fill("a/", 500)
	source.startBackup()
	source.fill("b/", 10)
	revision, _ := source.awaitBackup()
	keys, aRange := source.scan("", 0), rangeFiles(source.files)[1]
	aFile := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(aFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		change func(*locationtest.Memory, *Config)
		want   error
	}{
		{"a missing range", func(m *locationtest.Memory, _ *Config) { m.Remove(aRange) }, repository.ErrDamaged},
		{"a cut range", func(m *locationtest.Memory, _ *Config) { m.Cut(aRange, 100) }, repository.ErrDamaged},
		{"a flipped range in a dry run", func(m *locationtest.Memory, c *Config) { m.Flip(aRange, 50); c.DryRun = true }, repository.ErrDamaged},
		{"flipped events", func(m *locationtest.Memory, _ *Config) {
			for _, name := range slices.DeleteFunc(m.Names(""), func(name string) bool { return !strings.Contains(name, "/events/") }) {
				m.Flip(name, 20)
			}
		}, repository.ErrDamaged},
		{"a later revision", func(_ *locationtest.Memory, c *Config) { c.Goal.Revision = revision + 1000 }, repository.ErrOutsideWindows},
		{"an earlier time", func(_ *locationtest.Memory, c *Config) { c.Goal.Time = time.Now().Add(-time.Hour) }, repository.ErrOutsideWindows},
		{"no temporary folder", func(_ *locationtest.Memory, c *Config) { c.TempDir = aFile }, repository.ErrTempDir},
		{"the backup's own cluster", func(m *locationtest.Memory, c *Config) { *c = source.from(m, c.Goal) }, bulkload.ErrNotNew},
		{"a dry run", func(_ *locationtest.Memory, c *Config) { c.DryRun = true }, nil},
	} {
		files := source.files.Clone()
		cfg := target.from(files, repository.Goal{})
		c.change(files, &cfg)
		result, err := Everything(ctx, cfg, EverythingOptions{})
		if !errors.Is(err, c.want) || result.TargetChanged || err == nil && result.Keys != int64(len(keys)) {
			t.Errorf("%s: %+v, %v", c.name, result, err)
		}
		if record, err := bulkload.Inspect(ctx, target.from(source.files, repository.Goal{}).Target); record != nil || err != nil {
			t.Fatalf("after %s: %+v, %v", c.name, record, err)
		}
	}
	cfg := target.from(source.files, repository.Goal{})
	var last Progress
	cfg.Progress = func(p Progress) {
		if p.Phase == bulkload.WritingKeys.String() {
			last = p
		}
	}
	if result := must(Everything(ctx, cfg, EverythingOptions{})); last.Done != result.Bytes || last.Total != result.Bytes {
		t.Errorf("the last progress of %+v is %+v", result, last)
	}
	target.expectKeys(keys)
	if left := must(os.ReadDir(cfg.TempDir)); len(left) > 0 {
		t.Errorf("the temporary folder still has %v", left)
	}
}

// TestBackUpAgainAfterARestore loses two clusters in a row, whose backups have one location.
func TestBackUpAgainAfterARestore(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, s := t.Context(), newSite(t, clustertest.Config{})
	files, first := s.files, repository.Goal{Revision: s.put("k", "old")}
	s.backUpOnce()
	var newest repository.Goal // the first restore needs no chain
	for _, value := range []string{"new", "newer"} {
		keys := s.scan("", 0)
		s = newSite(t, clustertest.Config{})
		s.files = files
		if _, err := backup.Run(ctx, s.backupConfig()); !errors.Is(err, repository.ErrForeign) {
			t.Fatalf("the backup of an empty cluster: %v", err)
		}
		must(Everything(ctx, s.from(files, newest), EverythingOptions{}))
		s.expectKeys(keys)
		s.put("k", value)
		s.backUpOnce()
		chains := must(must(repository.Open(ctx, files, nil)).Survey(ctx)).Chains
		newest.Chain = chains[len(chains)-1].ID
	}
	must(Prefix(ctx, s.from(files, first), PrefixOptions{Prefix: []byte("k"), As: []byte("was")}))
	if got := s.text(""); got != "k=newer was=old" {
		t.Error(got)
	}
}

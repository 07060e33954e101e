package restore

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var rootLogin = bulkload.Login{User: auth.Root, Password: password}

// asRoot returns the configuration of a restore by the user root.
func (s *site) asRoot(files *locationtest.Memory, goal repository.Goal) Config {
	c := s.from(files, goal)
	c.Target = bulkload.Target{Client: s.root, Admin: s.admin, Cluster: s.info}
	return c
}

func (s *site) replace(c Config) (ReplaceResult, error) {
	return Replace(s.t.Context(), c, ReplaceOptions{Auth: s.auth, Login: rootLogin})
}

func (s *site) policy() *auth.Policy {
	return must(auth.DecodeExport(must(s.admin.ExportPolicy(s.t.Context(), &pb.ExportPolicyRequest{})).Policy))
}

// content returns all that Replace restores.
func (s *site) content() (lines []string) {
	ctx, policy := s.t.Context(), s.policy()
	for _, kv := range s.scan("", 0) {
		lines = append(lines, fmt.Sprintf("%s=%s@%d", kv.Key, kv.Value, kv.Lease))
	}
	for l, err := range s.root.Leases(ctx) {
		lines = append(lines, fmt.Sprint(must(l, err).ID, l.TTL))
	}
	for _, setting := range must(s.info.ListSettings(ctx, &pb.ListSettingsRequest{})).Settings {
		lines = append(lines, setting.Name+"="+setting.Value)
	}
	for _, l := range must(s.info.ListLimits(ctx, &pb.ListLimitsRequest{WithoutUse: true})).Limits {
		lines = append(lines, l.Limit.String())
	}
	return append(lines, fmt.Sprint(policy.Enabled, policy.Users, policy.Roles))
}

func (s *site) expectContent(want []string) {
	s.t.Helper()
	if got := s.content(); !reflect.DeepEqual(got, want) {
		s.t.Fatalf("the cluster has %d items that end with\n%q, want %d with\n%q", len(got), got[max(len(got)-26, 0):], len(want), want[max(len(want)-26, 0):])
	}
}

// whenPhaseBegins calls f at the first key of each pass in a phase.
func whenPhaseBegins(c Config, phase string, f func()) Config {
	c.Progress = func(p Progress) {
		if p.Phase == phase {
			f()
		}
	}
	return c
}

func TestReplaceInTheOwnCluster(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, s := t.Context(), newSite(t, clustertest.Config{})
	s.addUsers()
	s.fill("gone/", 1200)
	kept, ended := must(s.root.Grant(ctx, time.Hour)).ID, must(s.root.Grant(ctx, time.Minute)).ID
	same := s.put("same", "1", client.WithLease(kept))
	s.put("alice/ended", "1", client.WithLease(ended))
	s.put("differs", "1")
	s.put("unleased", "1")
	must(s.admin.SetSetting(ctx, &pb.SetSettingRequest{Name: "kv.retention", Value: "3h"}))
	must(s.admin.SetLimit(ctx, &pb.SetLimitRequest{Prefix: []byte("t/"), Keys: new(uint64(5))}))
	s.startBackup()
	_, good := s.awaitBackup()
	before := s.content()

	s.deleteAll("gone/")
	must(s.root.RevokeWithRevision(ctx, ended))
	s.put("differs", "2")
	s.put("unleased", "1", client.WithLease(must(s.root.Grant(ctx, time.Hour)).ID))
	s.fill("new/", 1100)
	s.put("zz", "1")
	must(s.admin.SetSetting(ctx, &pb.SetSettingRequest{Name: "kv.retention", Value: "4h"}))
	must(s.admin.SetSetting(ctx, &pb.SetSettingRequest{Name: "backup.hold", Value: "2h"}))
	must(s.admin.RemoveLimit(ctx, &pb.RemoveLimitRequest{Prefix: []byte("t/")}))
	must(s.admin.SetLimit(ctx, &pb.SetLimitRequest{User: "alice", Rate: new(uint64(5))}))
	must(s.auth.UserChangePassword(ctx, &etcdpb.AuthUserChangePasswordRequest{Name: "alice"}))
	must(s.auth.UserRevokeRole(ctx, &etcdpb.AuthUserRevokeRoleRequest{Name: "alice", Role: "alice"}))
	must(s.auth.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: "alice", Role: "root"}))
	must(s.auth.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: "mallory"}))
	must(s.auth.RoleAdd(ctx, &etcdpb.AuthRoleAddRequest{Name: "new"}))
	for _, p := range []*authpb.Permission{{Key: []byte("alice/"), RangeEnd: []byte("alice0")}, {Key: []byte("more")}} {
		must(s.auth.RoleGrantPermission(ctx, &etcdpb.AuthRoleGrantPermissionRequest{Name: "alice", Perm: p}))
	}
	after, last := s.content(), must(s.root.Revision(ctx))

	c := s.asRoot(s.files, repository.Goal{Time: good})
	c.DryRun = true
	dry := must(s.replace(c))
	c.DryRun = false
	refusal := errors.New("no")
	if _, err := Replace(ctx, c, ReplaceOptions{Auth: s.auth, Confirm: func(ReplaceResult) error { return refusal }}); err != refusal {
		t.Error(err)
	}
	if s.expectContent(after); len(s.unfinished()) > 0 {
		t.Error(s.unfinished())
	}

	var wayBack time.Time
	c.Warn = func(text string) {
		if _, at, ok := strings.Cut(text, "--time "); ok {
			wayBack = must(time.Parse(time.RFC3339Nano, at))
		}
	}
	result := must(s.replace(c))
	s.expectContent(before)
	dry.TargetChanged = true
	if want := (KeyChanges{Keys: 1204, Bytes: result.Bytes, Written: 1201, Changed: 2, Deleted: 1101}); !reflect.DeepEqual(result, dry) || result.KeyChanges != want ||
		result.Granted != 1 || result.Revoked != 1 || result.Settings != 2 || result.Limits != 2 || result.UserChanges != 7 {
		t.Errorf("%+v after the dry run %+v", result, dry)
	}
	if events, err := nextEvents(ctx, s.root, "zz", last+1); len(events) != 1 || !events[0].Deleted || s.scan("same", 0)[0].Revision != same {
		t.Errorf("a watch sees %v, %v; the key that was right is %v", events, err, s.scan("same", 0))
	}
	if _, err := s.ClientAs("alice", password).KeepAlive(ctx, ended); err != nil {
		t.Errorf("the holder of a lease that was granted again: %v", err)
	}

	s.awaitBackup()
	must(s.replace(s.asRoot(s.files, repository.Goal{Time: wayBack})))
	_ = s.root.Revoke(ctx, ended) // the last listing of leases may be older than its first end
	s.expectContent(after)
}

// lateStamp gives the first restorable timestamp the present time, as if the backup had paused after reading the state.
type lateStamp struct {
	pb.AdminClient
	stamped time.Time
}

func (a *lateStamp) GetBackup(ctx context.Context, r *pb.GetBackupRequest, o ...grpc.CallOption) (
	*pb.GetBackupResponse, error) {
	got, err := a.AdminClient.GetBackup(ctx, r, o...)
	if err == nil && a.stamped.IsZero() {
		a.stamped = time.Now()
		got.Backup.RestorableUnixNanos = a.stamped.UnixNano()
	}
	return got, err
}

// The last change before the restore takes no revision.
func TestWayBackFromReplaceHasTheLastUser(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newSite(t, clustertest.Config{})
	s.startBackup()
	_, good := s.awaitBackup()
	c := s.asRoot(s.files, repository.Goal{Time: good})
	var wayBack time.Time
	c.Warn = func(text string) {
		if _, at, ok := strings.Cut(text, "--time "); ok {
			wayBack = must(time.Parse(time.RFC3339Nano, at))
		}
	}
	must(s.auth.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: "late", Options: &authpb.UserAddOptions{NoPassword: true}}))
	admin := &lateStamp{AdminClient: c.Target.Admin}
	c.Target.Admin = admin
	must(s.replace(c))
	if wayBack.Equal(admin.stamped) {
		t.Error("the way back is the first timestamp after the begin, whose state may be older")
	}
	must(s.replace(s.asRoot(s.files, repository.Goal{Time: wayBack})))
	if s.policy().User("late") == nil {
		t.Errorf("the time %v lacks the user", wayBack)
	}
}

// TestReplaceFromAnotherCluster has a backup with authentication, higher revisions, and more keys than its own quota allows.
func TestReplaceFromAnotherCluster(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, source, target := t.Context(), newSite(t, clustertest.Config{}), newSite(t, clustertest.Config{})
	source.fill("t/", 20)
	must(source.root.Grant(ctx, time.Hour, client.WithLease(7)))
	source.put("leased", "1", client.WithLease(7))
	source.addUsers()
	limit := &pb.SetLimitRequest{Prefix: []byte("t/"), Keys: new(uint64(1))}
	must(source.admin.SetLimit(ctx, limit))
	source.backUpOnce()
	want, seen := source.content(), source.put("lost", "1")

	must(target.root.Grant(ctx, time.Minute, client.WithLease(7)))
	target.put("t/own", "1", client.WithLease(7))
	target.put("t/00000", "1")
	must(target.admin.SetLimit(ctx, limit))
	clustertest.Eventually(t, "the prefix is full", func() error {
		if list := must(target.info.ListLimits(ctx, &pb.ListLimitsRequest{})); !list.Limits[0].Quota.GetFull() {
			return errors.New(list.String())
		}
		return nil
	})
	must(target.replace(target.asRoot(source.files, repository.Goal{})))
	target.expectContent(want)
	if revision := target.scan("leased", 0)[0].Revision; revision <= seen || len(target.unfinished()) > 0 {
		t.Errorf("a key has revision %d, and clients have seen %d; %v", revision, seen, target.unfinished())
	}
	target.files = source.files
	target.backUpOnce()
}

func TestReplaceLocksNobodyOutAndOpensNothing(t *testing.T) {
	t.Parallel()
	ctx, source, target := t.Context(), newSite(t, clustertest.Config{}), newSite(t, clustertest.Config{})
	open := repository.Goal{Revision: source.put("k", "open")}
	source.backUpOnce()
	target.addUsers()
	before := target.policy()
	must(target.replace(target.asRoot(source.files, open)))
	if got := target.policy(); !reflect.DeepEqual(got, before) || target.text("") != "k=open" {
		t.Errorf("after a backup without authentication: %+v, %s", got, target.text(""))
	}

	source.put("k", "closed")
	source.addUsers() // with other hashes
	source.backUpOnce()
	must(target.replace(target.asRoot(source.files, repository.Goal{})))
	got := target.policy()
	if !reflect.DeepEqual(got.User("root"), before.User("root")) || !reflect.DeepEqual(got.User("alice"), source.policy().User("alice")) {
		t.Errorf("%+v", got)
	}
	if _, err := target.Client().Get(ctx, []byte("k")); !errors.Is(err, client.ErrDenied) {
		t.Errorf("a client without a user: %v", err)
	}
}

func TestInterruptedReplace(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, s := t.Context(), newSite(t, clustertest.Config{})
	s.fill("p/", 3000)
	s.backUpOnce()
	want := s.content()
	s.deleteAll("")

	damaged := s.files.Clone()
	ranges := rangeFiles(damaged)
	damaged.Flip(ranges[len(ranges)-1], 50)
	if result, err := s.replace(s.from(damaged, repository.Goal{})); !errors.Is(err, repository.ErrDamaged) || result.TargetChanged || s.text("") != "" || len(s.unfinished()) > 0 {
		t.Fatalf("with a flipped bit: %+v, %v", result, err)
	}

	first, kill := context.WithCancel(ctx)
	defer kill()
	c := whenPhaseBegins(s.from(s.files, repository.Goal{}), bulkload.WritingKeys.String(), kill)
	if result, err := Replace(first, c, ReplaceOptions{Auth: s.auth}); !errors.Is(err, context.Canceled) || !result.TargetChanged {
		t.Fatalf("%+v, %v", result, err)
	}
	if problems := must(s.info.Status(ctx, &pb.StatusRequest{})).Problems; !strings.Contains(fmt.Sprint(problems), "being replaced") {
		t.Errorf("the status has %q", problems)
	}
	half := repository.Goal{Revision: s.put("later", "1")}
	s.backUpOnce()
	if _, err := s.replace(s.from(s.files, half)); !isUnfinished(err) {
		t.Errorf("another revision: %v", err)
	}
	if _, err := Everything(ctx, s.from(s.files, repository.Goal{}), EverythingOptions{}); !isUnfinished(err) {
		t.Errorf("without replacing: %v", err)
	}
	if result := must(s.replace(s.from(s.files, repository.Goal{}))); !result.Resumed || len(s.unfinished()) > 0 {
		t.Errorf("%+v, %v", result, s.unfinished())
	}
	s.expectContent(want)
}

func TestReplaceSucceedsOnlyIfTheKeysWereRight(t *testing.T) {
	t.Parallel()
	s := newSite(t, clustertest.Config{})
	s.put("a", "1")
	s.put("b", "1", client.WithLease(must(s.root.Grant(t.Context(), time.Hour)).ID))
	s.backUpOnce()
	want, lease := s.content(), s.scan("b", 0)[0].Lease
	s.deleteAll("")
	revoking := whenPhaseBegins(s.from(s.files, repository.Goal{}), bulkload.WritingKeys.String(), func() {
		must(s.root.RevokeWithRevision(t.Context(), lease))
	})
	must(s.replace(revoking))
	s.expectContent(want)

	deleting := s.from(s.files, repository.Goal{})
	deleting.Progress = func(p Progress) { // a pass has read its page by then
		if p.Phase == bulkload.WritingKeys.String() || p.Phase == phaseChecking {
			must(s.root.RevokeWithRevision(t.Context(), lease))
		}
	}
	s.deleteAll("")
	if _, err := s.replace(deleting); !errors.Is(err, ErrClientsWrite) || len(s.unfinished()) != 1 {
		t.Errorf("beside a client that keeps deleting: %v, %v", err, s.unfinished())
	}
	must(s.replace(s.from(s.files, repository.Goal{})))
	s.expectContent(want)
}

// TestReplaceGivesUpALoad first fills a new cluster, which keeps revisions.
func TestReplaceGivesUpALoad(t *testing.T) {
	t.Parallel()
	ctx, source, target := t.Context(), newSite(t, clustertest.Config{}), newSite(t, clustertest.Config{})
	right := repository.Goal{Revision: source.put("k", "right")}
	source.backUpOnce()
	source.put("wrong", "1")
	source.backUpOnce()
	first, kill := context.WithCancel(ctx)
	defer kill()
	c := whenPhaseBegins(target.from(source.files, repository.Goal{}), bulkload.WritingSettings.String(), kill)
	if result, err := Replace(first, c, ReplaceOptions{}); !errors.Is(err, context.Canceled) || result.Loaded == nil {
		t.Fatalf("%+v, %v", result, err)
	}
	dry := target.from(source.files, right)
	dry.DryRun = true
	if result := must(target.replace(dry)); result.Written != 1 || must(bulkload.ReadRecord(ctx, dry.Target)).Finished {
		t.Errorf("a dry run: %+v", result)
	}
	must(target.replace(target.from(source.files, right)))
	if got := target.text(""); got != "k=right" {
		t.Error(got)
	}
	if result, err := Everything(ctx, target.from(source.files, repository.Goal{}), EverythingOptions{}); !errors.Is(err, bulkload.ErrNotNew) {
		t.Errorf("the load that was given up: %+v, %v", result, err)
	}
}

// A backup of members from before cluster version 9 has the period of etcd's flags in kv.retention.
func TestEtcdsPeriodDoesNotBecomeTheRetention(t *testing.T) {
	t.Parallel()
	ctx, source, fresh := t.Context(), newSite(t, clustertest.Config{}), newSite(t, clustertest.Config{})
	must(source.admin.SetSetting(ctx, &pb.SetSettingRequest{Name: "kv.retention", Value: "8h"}))
	source.put("k", "v")
	source.backUpOnce()
	for _, s := range []*site{source, fresh} {
		must(s.admin.SetSetting(ctx, &pb.SetSettingRequest{Name: "etcd.compaction", Value: "8h"}))
		must(s.replace(s.asRoot(source.files, repository.Goal{})))
		got := fmt.Sprint(s.content())
		if !strings.Contains(got, "etcd.compaction=8h") || !strings.Contains(got, "kv.retention=10m") {
			t.Error(got)
		}
	}
}

package restore

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/backup"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// changeUsersWhileTheBackupIsAway returns a site whose backup has missed the moments around a revision. At that
// revision authentication was on, and the user app had a role.
func changeUsersWhileTheBackupIsAway(t *testing.T, cfg clustertest.Config) (*site, repository.Goal) {
	ctx, source := t.Context(), newSite(t, cfg)
	running, stop := context.WithCancel(ctx)
	stopped := make(chan error)
	go func() {
		_, err := backup.Run(running, source.backupConfig())
		stopped <- err
	}()
	source.awaitBackup()
	stop()
	must(0, <-stopped)
	addUser := func(name string) {
		options := &authpb.UserAddOptions{NoPassword: true}
		must(source.auth.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: name, Options: options}))
	}
	must(source.auth.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: "root", Password: password}))
	must(source.auth.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	addUser("app")
	must(source.auth.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: "app", Role: "root"}))
	must(source.auth.AuthEnable(ctx, &etcdpb.AuthEnableRequest{}))
	addUser("job")
	must(source.auth.UserDelete(ctx, &etcdpb.AuthUserDeleteRequest{Name: "job"}))
	goal := repository.Goal{Revision: source.put("secret", "value")}
	must(source.auth.UserRevokeRole(ctx, &etcdpb.AuthUserRevokeRoleRequest{Name: "app", Role: "root"}))
	addUser("later")
	source.deleteAll("secret")
	source.startBackup()
	return source, goal
}

func TestUsersThatChangedWhileTheBackupWasAway(t *testing.T) {
	t.Parallel()
	source, goal := changeUsersWhileTheBackupIsAway(t, clustertest.Config{})
	for _, replaces := range []bool{false, true} {
		target := newSite(t, clustertest.Config{})
		if replaces {
			target.put("used", "")
			must(target.replace(target.asRoot(source.files, goal)))
		} else {
			must(Everything(t.Context(), target.from(source.files, goal), EverythingOptions{}))
		}
		target.expectProtected("after the restore")
		p := target.policy()
		if len(p.Users) != 2 || !p.User("app").HasRole("root") || len(target.scan("secret", 0)) != 1 {
			t.Errorf("the secret is missing, or the users are %+v", p.Users)
		}
	}
}

func TestUsersThatTheBackupCannotTell(t *testing.T) {
	t.Parallel()
	source, goal := changeUsersWhileTheBackupIsAway(t, clustertest.Config{Version: clusterversion.V15})
	ctx, target := t.Context(), newSite(t, clustertest.Config{})
	c := target.asRoot(source.files, goal)
	if _, err := Everything(ctx, c, EverythingOptions{}); !errors.Is(err, repository.ErrUncertainUsers) {
		t.Errorf("into a new cluster: %v", err)
	}
	for side, users := range map[repository.Side]int{repository.LastSaved: 0, repository.NextSaved: 3} {
		if got := must(Everything(ctx, dryRunOf(c), EverythingOptions{Users: side})); got.Users != users {
			t.Errorf("side %d has %d users", side, got.Users)
		}
	}
	target.put("used", "1")
	_, err := target.replace(c)
	if !errors.Is(err, repository.ErrUncertainUsers) || len(target.policy().Users)+len(target.unfinished()) > 0 ||
		target.text("") != "used=1" {
		t.Errorf("into a used cluster: %v", err)
	}
}

// newProtectedSite has a backup of the key "secret" with authentication, and of an earlier point without either.
func newProtectedSite(t *testing.T) (s *site, open repository.Goal) {
	s = newSite(t, clustertest.Config{})
	open.Revision = s.put("public", "1")
	s.backUpOnce()
	s.put("public", "2")
	s.backUpOnce()
	s.addUsers()
	s.put("secret", "value")
	s.backUpOnce()
	return s, open
}

// expectProtected fails the test if a client without a user gets a key, or is told that there is none.
func (s *site) expectProtected(when string) {
	s.t.Helper()
	if _, err := s.Client().Get(s.t.Context(), []byte("secret")); !errors.Is(err, client.ErrDenied) {
		s.t.Errorf("%s, a read without a login: %v", when, err)
	}
}

// interruptLoad leaves all keys of the newest point in the cluster, but no users.
func (s *site) interruptLoad(source *site) {
	ctx, kill := context.WithCancel(s.t.Context())
	defer kill()
	c := whenPhaseBegins(s.from(source.files, repository.Goal{}), bulkload.WritingSettings.String(), kill)
	if _, err := Everything(ctx, c, EverythingOptions{}); !errors.Is(err, context.Canceled) {
		s.t.Fatal(err)
	}
}

func TestReplaceEnablesAuthenticationBeforeTheFirstKey(t *testing.T) {
	t.Parallel()
	source, _ := newProtectedSite(t)
	target := newSite(t, clustertest.Config{})
	target.put("used", "1")
	c := target.asRoot(source.files, repository.Goal{})
	for _, l := range []bulkload.Login{{Anonymous: true}, {User: "alice", Password: password}, {User: "root"}} {
		result, err := Replace(t.Context(), c, ReplaceOptions{Auth: target.auth, Login: l})
		changed := result.TargetChanged || len(target.policy().Users)+len(target.unfinished()) > 0
		if !errors.Is(err, bulkload.ErrNoLogin) || changed {
			t.Fatalf("%+v: %v, changed: %t", l, err, changed)
		}
	}

	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	killed := whenPhaseBegins(c, bulkload.WritingKeys.String(), kill)
	if _, err := Replace(ctx, killed, ReplaceOptions{Auth: target.auth, Login: rootLogin}); err == nil {
		t.Fatal("the restore was not interrupted")
	}
	target.expectProtected("after an interruption")
	must(target.replace(c))
	target.expectContent(source.content())
}

func TestInterruptedLoadIsNeverServedWithoutAuthentication(t *testing.T) {
	t.Parallel()
	source, open := newProtectedSite(t)
	earlier := repository.Goal{Revision: must(source.root.Revision(t.Context()))}
	source.put("secret", "later")
	source.backUpOnce()
	target := newSite(t, clustertest.Config{})
	target.interruptLoad(source)
	brief, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond) // the client waits for the load's end
	defer cancel()
	if kv, err := target.Client().Get(brief, []byte("secret")); err == nil {
		t.Errorf("the interrupted load serves %q", kv.Value)
	}

	dry := dryRunOf(target.asRoot(source.files, open))
	if _, err := target.replace(dry); !errors.Is(err, ErrUnprotected) {
		t.Errorf("replaced by a point without authentication: %v", err)
	}
	dry.AllowUnprotected = true
	must(target.replace(dry))

	c := whenPhaseBegins(target.asRoot(source.files, earlier), bulkload.WritingUsers.String(), func() {
		target.expectProtected("when the load has ended")
	})
	must(target.replace(c))
	if got := target.text("secret"); got != "secret=value" {
		t.Error(got)
	}
}

func TestPrefixOfAProtectedBackup(t *testing.T) {
	t.Parallel()
	source, open := newProtectedSite(t)
	target, o := newSite(t, clustertest.Config{}), PrefixOptions{Prefix: []byte("secret")}
	c := target.asRoot(source.files, repository.Goal{})
	for range 2 { // a scratch cluster, night after night
		must(Prefix(t.Context(), c, o))
	}
	for _, other := range []string{"before", "z-after"} {
		target.deleteAll("")
		target.put(other, "1")
		_, err := Prefix(t.Context(), c, o)
		if !errors.Is(err, ErrUnprotected) || len(target.scan("secret", 0))+len(target.unfinished()) > 0 {
			t.Fatalf("beside the key %q: %v", other, err)
		}
	}
	must(Prefix(t.Context(), target.asRoot(source.files, open), PrefixOptions{Prefix: []byte("public")}))
	allowed := c
	allowed.AllowUnprotected = true
	must(Prefix(t.Context(), allowed, o))
	target.addUsers()
	must(Prefix(t.Context(), c, o))

	must(source.auth.AuthDisable(t.Context(), &etcdpb.AuthDisableRequest{}))
	must(Prefix(t.Context(), source.from(source.files, repository.Goal{}), o))
}

func dryRunOf(c Config) Config {
	c.DryRun = true
	return c
}

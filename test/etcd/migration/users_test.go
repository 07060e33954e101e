package migration

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

func (s *store) tryLogin(user, password string) (*store, error) {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{s.address}, Username: user, Password: password, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return &store{s.process, c, s.address}, nil
}

// as logs in with the password that addUser gives.
func (s *store) as(user string) *store { return must(s.tryLogin(user, passwordOf(user))) }

func passwordOf(user string) string { return user + "'s pässword" }

func (s *store) addUser(user string, roles ...string) {
	must(s.UserAdd(s.t.Context(), user, passwordOf(user)))
	for _, role := range roles {
		must(s.UserGrantRole(s.t.Context(), user, role))
	}
}

// addUsers adds users and roles of each kind, and switches authentication on.
func (s *store) addUsers() {
	ctx := s.t.Context()
	for _, role := range []string{"app", "reader", "empty"} {
		must(s.RoleAdd(ctx, role))
	}
	must(s.RoleGrantPermission(ctx, "app", "app/", "app0", clientv3.PermissionType(clientv3.PermReadWrite)))
	must(s.RoleGrantPermission(ctx, "app", "inbox", "", clientv3.PermissionType(clientv3.PermWrite)))
	must(s.RoleGrantPermission(ctx, "reader", "x", "\x00", clientv3.PermissionType(clientv3.PermRead)))
	s.addUser("root", "root")
	s.addUser("alice", "app", "reader")
	must(s.UserAddWithOptions(ctx, "certified", "", &clientv3.UserAddOptions{NoPassword: true}))
	must(s.AuthEnable(ctx))
}

// users describes users and roles.
func (s *store) users() (lines []string) {
	ctx := s.t.Context()
	for _, user := range must(s.UserList(ctx)).Users {
		lines = append(lines, fmt.Sprintf("user %q with %q", user, must(s.UserGet(ctx, user)).Roles))
	}
	for _, role := range must(s.RoleList(ctx)).Roles {
		lines = append(lines, "role "+role)
		for _, p := range must(s.RoleGet(ctx, role)).Perm {
			lines = append(lines, fmt.Sprintf("%v on %q %q", p.PermType, p.Key, p.RangeEnd))
		}
	}
	return lines
}

// checkEnforces checks the passwords and rights of addUsers.
func checkEnforces(t *testing.T, s *store) {
	t.Helper()
	if _, err := s.Get(t.Context(), "app/1"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("a get without a user: %v", err)
	}
	for _, user := range []string{"alice", "certified"} {
		if _, err := s.tryLogin(user, "wrong"); err == nil {
			t.Errorf("%s logs in with a wrong password", user)
		}
	}
	alice := s.as("alice")
	for key, want := range map[string]string{"app": "", "app/": "rw", "app/\xff": "rw", "app0": "", "inbox": "w", "inbox\x00": "", "x": "r", "\xff": "r"} {
		got := ""
		for i, op := range []clientv3.Op{clientv3.OpGet(key), clientv3.OpDelete(key)} {
			if _, err := alice.Do(t.Context(), op); err == nil {
				got += "rw"[i : i+1]
			} else if !errors.Is(err, rpctypes.ErrPermissionDenied) {
				t.Fatal(err)
			}
		}
		if got != want {
			t.Errorf("alice has %q on %q, want %q", got, key, want)
		}
	}
}

func (s *store) saveSnapshotAsRoot() string {
	return s.saveSnapshot("--user", "root:"+passwordOf("root"))
}

func TestUsersTravelBothWays(t *testing.T) {
	t.Parallel()
	etcd, kiloraft := startEtcd(t, "--bcrypt-cost=4"), startKiloraft(t, 2)
	etcd.addUsers()
	lease := etcd.as("alice").grant(600)
	etcd.as("alice").put("app/lock", "", clientv3.WithLease(lease))
	file := etcd.saveSnapshotAsRoot()

	kiloraft.addUser("earlier")
	kiloraft.importEtcd("--snapshot", file).exits(1, `such as the user "earlier"`, "--skip-users", "--replace", "no key was changed")
	if kiloraft.revision() > 1e9 {
		t.Error("a refused import has advanced the revision")
	}
	kiloraft.importEtcd("--snapshot", file, "--replace").exits(1, "--user root", "no key was changed")
	again := []string{"--snapshot", file, "--replace", "--user", "root:" + passwordOf("root")}
	kiloraft.importEtcd(again...).exits(0, "imported 3 users and 3 roles; authentication is on")
	checkSame(t, etcd.as("root").users(), kiloraft.as("root").users())
	checkEnforces(t, kiloraft)

	kiloraft.importEtcd(again...).exits(0, "authentication is on")
	kiloraft.importEtcd(append(again, "--skip-users")...).exits(0, "users and roles were not copied")
	alice := kiloraft.as("alice")
	must(alice.KeepAliveOnce(t.Context(), lease))
	if must(alice.Revoke(t.Context(), lease)); alice.has("app/lock") {
		t.Error("the key has outlived its lease")
	}

	kiloraft.as("root").addUser("bob", "reader") // hashed by Kiloraft
	restored := restore(t, kiloraft.saveSnapshotAsRoot())
	checkSame(t, kiloraft.as("root").users(), restored.as("root").users())
	checkEnforces(t, restored)
	restored.as("bob").has("x")
	restored.as("root").addUser("added in etcd", "app")
}

func TestUsersOfARunningEtcd(t *testing.T) {
	t.Parallel()
	source, target := startEtcd(t, "--bcrypt-cost=4"), startKiloraft(t, 1)
	source.addUsers()
	root := source.as("root")
	must(root.RoleAdd(t.Context(), "all"))
	must(root.RoleGrantPermission(t.Context(), "all", "\x00", "\x00", clientv3.PermissionType(clientv3.PermRead)))
	root.addUser("backup", "all")
	asBackup := []string{"--endpoints", source.address, "--once", "--etcd-user", "backup:" + passwordOf("backup")}
	target.importEtcd(asBackup...).exits(1, "role root", "--skip-users", "no key was changed")
	target.importEtcd(append(asBackup, "--skip-users")...).exits(0, "were not copied")

	p := target.importEtcd("--endpoints", source.address, "--etcd-user", "root:"+passwordOf("root"), "-o", "json")
	p.says("To switch")
	checkEnforces(t, target)
	must(root.UserDelete(t.Context(), "backup"))
	root.addUser("late", "app")
	p.signal(os.Interrupt)
	p.exits(0, `"auth_enabled": true`, `"users": 4`)
	checkSame(t, root.users(), target.as("root").users())
	checkEnforces(t, target)
	target.as("late").put("app/1", "")
}

func TestEtcdEnablesAuthenticationDuringAnImport(t *testing.T) {
	t.Parallel()
	source, target, unprotected := startEtcd(t, "--bcrypt-cost=4"), startKiloraft(t, 1), startKiloraft(t, 1)
	p := target.importEtcd("--endpoints", source.address, "--etcd-user", "root:"+passwordOf("root"))
	anonymous := unprotected.importEtcd("--endpoints", source.address)
	p.says("To switch")
	anonymous.says("To switch")
	source.addUsers()
	source.as("root").put("secret", "")
	for {
		r, err := target.Get(t.Context(), "secret")
		if errors.Is(err, rpctypes.ErrUserEmpty) {
			break
		}
		if err == nil && r.Count > 0 {
			t.Fatal("the secret is served without a login")
		}
	}
	if p.finish(); !target.as("root").has("secret") {
		t.Error("the secret is missing")
	}
	if anonymous.exits(1, "--etcd-user root", "NOT protected"); unprotected.has("secret") {
		t.Error("an import without a user has copied the secret")
	}
}

func TestSkippedUsersComeWithAReplace(t *testing.T) {
	t.Parallel()
	source, target := startEtcd(t, "--bcrypt-cost=4"), startKiloraft(t, 1)
	source.addUser("alice")
	source.put("key", "")
	source.grant(600)
	target.importEtcd("--endpoints", source.address, "--once", "--skip-users").exits(0, "1 lease")
	checkSame(t, nil, restore(t, target.saveSnapshot()).users())
	target.importEtcd("--endpoints", source.address, "--once", "--replace").exits(0, "imported 1 user and 0 roles; authentication is off")
	checkSame(t, source.users(), restore(t, target.saveSnapshot()).users())
}

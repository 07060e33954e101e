package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestUsersAndRoles goes from the first user to a lost password, on a cluster with certificates.
func TestUsersAndRoles(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	auditLog := filepath.Join(t.TempDir(), "audit.log")
	c := startSecureClusterWith(t, 1, 1, func(string) []string { return []string{"--audit-log", auditLog} })
	// Each step is a command line, its exit code, and words that it prints. It runs with the client certificate "app".
	const root, alice, admin = " --user root:root-secret", " --user alice:alice-secret", " --client ops"
	for _, step := range []struct {
		line  string
		code  int
		words string
	}{
		{"user add root:root-secret", 1, "admin"},
		{"auth enable" + admin, 1, "`kiloraft user add root`"},
		{"user add root:root-secret" + admin, 0, `added user "root"`},
		{"user add root:other-secret" + admin, 1, "exists already"},
		{"auth enable" + admin, 1, "`kiloraft user grant-role root root`"},
		{"user grant-role root root" + admin, 0, `has the role "root"`},
		{"status", 0, "auth      off"},
		{"auth enable" + admin, 0, "a client certificate has only the rights of the user with its common name"},
		{"auth status", 0, "authentication is on"},
		{"status" + admin, 0, "auth      on"},
		{"kv get a", 1, "--user"},
		{"user list", 1, "--user root"},
		{"kv get a --user root:wrong-secret", 1, "the password is wrong"},
		{"user list --user root:wrong-secret", 1, "the password is wrong"},

		{"user add alice --new-user-password alice-secret" + root, 0, "added"},
		{"user grant-role alice writer" + root, 3, `there is no role "writer"`},
		{"role add writer" + root, 0, "added"},
		{"role grant-permission writer readwrite --prefix a/" + root, 0, "may read and write"},
		{"user grant-role alice writer" + root, 0, "has the role"},
		{"user list" + root, 0, "alice  writer\nroot   root\n"},
		{"role list -o json" + root, 0, `"kind": "prefix"`},
		{"user get alice" + alice, 0, `writer  readwrite  the keys with the prefix "a/"`},
		{"user show root" + alice, 1, `user "alice" lacks the role root`},
		{"kv put a/1 value-secret" + alice, 0, "revision"},
		{"kv put b value-secret" + alice, 1, `user "alice" has no permission to write key "b"`},
		{"watch --prefix b" + alice, 1, `user "alice" has no permission to read`},
		{"lease grant 60s" + alice, 0, ""},
		{"status --wait --user root:wrong-secret", 1, "the password is wrong"},
		{"status --wait" + alice, 1, `user "alice" has none of these`},
		{"status" + root, 0, "healthy"},
		{"debug key a/1" + root, 0, "a/1"}, // through the relay

		{"role grant-privilege writer admin" + root, 2, "must be monitor, operate or backup"},
		{"role grant-privilege nobody monitor" + root, 3, `there is no role "nobody"`},
		{"role grant-privilege writer operate" + alice, 1, "the role root"},
		{"role grant-privilege writer operate" + root, 0, `role "writer" has the privilege operate`},
		{"role grant-privilege writer operate -o json" + root, 0, `"changed": false`},
		{"role show writer" + alice, 0, "writer  operate"},
		{"shard split --at b" + alice, 0, `at "b"`},
		{"shard list" + alice, 0, "(hidden-1)"},
		{"doctor" + alice, 0, ""},
		{"settings set log.level debug" + alice, 1, "no privilege allows it"},
		{"role revoke-privilege writer monitor" + root, 0, "operate, which includes monitor"},
		{"role revoke-privilege writer operate" + root, 0, "no longer"},
		{"shard list" + alice, 1, "needs the privilege monitor"},

		{"user add app --no-password" + root, 0, "added"},
		{"user grant-role app writer" + root, 0, "has the role"},
		{"kv put a/2 v", 0, "revision"},
		{"role revoke-permission writer a/" + root, 3, `no permission for exactly the key "a/"`},
		{"role revoke-permission writer a/ --prefix" + root, 0, "took the permission"},
		{"kv put a/2 v", 1, `user "app" has no permission`},
		{"user revoke-role alice writer" + root, 0, "took the role"},
		{"role delete writer" + root, 0, "deleted"},
		{"user delete alice" + root, 0, "deleted"},
		{"user passwd alice:alice-secret" + root, 3, "there is no user"},
		{"user delete root" + root, 1, "must stay"},

		{"user passwd root --new-user-password new-secret" + admin, 0, "changed"},
		{"auth disable" + root, 1, "the password is wrong"},
		{"auth disable --user root --password new-secret", 0, "authentication is off"},
		{"kv put b v" + alice, 0, "revision"},
	} {
		o := c.run(append(c.certFlags("app"), strings.Fields(step.line)...)...)
		if err := checkFailure(o, step.code); err != nil || !strings.Contains(o.Stdout+o.Stderr, step.words) || strings.Contains(o.Stdout+o.Stderr, "secret") {
			t.Errorf("%s: %v\n%s%swant %q, and no secret", step.line, err, o.Stdout, o.Stderr, step.words)
		}
	}
	log := readFile(t, auditLog)
	if !strings.Contains(log, `"action":"Admin.Init","about":{"shards":1},"outcome":"ok"`) || strings.Contains(log, "secret") {
		t.Errorf("the audit log is:\n%s", log)
	}
}

func TestDemoWithAuthenticationOn(t *testing.T) {
	cputest.Long(t)
	o := run(t, "", "demo", "--nodes", "2", "--shards", "2", "--exec", `set -e
		echo secret | kiloraft user add root; kiloraft user grant-role root root; kiloraft auth enable
		kiloraft status; kiloraft kv put k v || true
		export KILORAFT_USER=root KILORAFT_PASSWORD=secret
		kiloraft bench put --clients 2 --keys 10 --duration 1s --warmup 0s
		kiloraft bench kubernetes --nodes 10 --apiservers 1 --duration 200ms --warmup 0s`)
	if o.Code != 0 || !strings.Contains(o.Stdout, "auth      on") || !strings.Contains(o.Stderr, "--user") || strings.Contains(o.Stderr, "has exited") {
		t.Errorf("exit code %d: %s%s", o.Code, o.Stdout, o.Stderr)
	}
}

func TestAuditLogThatCannotBeWrittenIsRefused(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{dir, filepath.Join(dir, "missing", "audit.log")} {
		store := filepath.Join(dir, "store")
		o := run(t, "", "start", "--insecure", "--store", store, "--listen", "127.0.0.1:0", "--http", "", "--audit-log", path)
		expectFailure(t, o, 2, "--audit-log", path)
		if _, err := os.Stat(store); err == nil {
			t.Error("a store was created")
		}
	}
}

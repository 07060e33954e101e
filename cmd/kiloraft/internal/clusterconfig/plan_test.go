package clusterconfig

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

func TestDifference(t *testing.T) {
	const file = `
settings: {kv.retention: 2h, merge.after: 10m}
roles: {orders: {privileges: [monitor, backup], permissions: [{access: read, prefix: orders/}, {access: read, key: '\x80', end: '\xff'}]}}
users: {app: {}}
limits: [{prefix: orders/, keys: 100000, bytes: 2147483649}, {prefix: logs/*, rate: 5}]
`
	plan, err := planOf(stateOf(t, sample), file, Options{Prune: true})
	must(t, err)
	const want = `~ setting kv.retention: 1h -> 2h
+ setting merge.after: 10m (default) -> 10m
- setting placement.rebalance: false -> true (default)
- setting split.load: 5000 -> 2500 (default)
~ role "orders": read and write the keys with the prefix "orders/" -> read the keys with the prefix "orders/"
- role "orders": read the key "010"
+ role "orders": privilege backup
- role "orders": privilege operate
- user "alice"
- user "app": role "orders"
+ limit of prefix "logs/*": rate 5
~ limit of prefix "orders/": keys 100000, bytes 2GiB -> keys 100000, bytes 2147483649
- limit of user "app": rate 500
- pin of prefix "eu/": nodes 1, 2, 3 with leader 2
+ boundary "logs/*": for the limit of prefix "logs/*"
+ boundary "logs/+": for the limit of prefix "logs/*"
- boundary "m"
`
	if plan.text() != want || plan.Removals() != 6 {
		t.Errorf("%d removals in\n%s", plan.Removals(), plan.text())
	}
	if all := strings.Join(plan.Warnings, "\n"); !strings.Contains(all, "not a pattern") || !strings.Contains(all, "authentication is off") {
		t.Errorf("the warnings are %q", all)
	}
	if plan, err = planOf(stateOf(t, sample), file, Options{}); err != nil || plan.Removals() != 0 {
		t.Errorf("without pruning: %v, %+v", err, plan)
	}
}

func TestFilesThatDoNotFitTheCluster(t *testing.T) {
	s := stateOf(t, `
roles: {staff: {}}
users: {root: {roles: [root], password_env: P}, ops: {roles: [root], no_password: true}}`).withAuthentication(t)
	var large strings.Builder
	for i := range 600 {
		fmt.Fprintf(&large, "{access: read, prefix: %01000d},", i)
	}
	password := func(source PasswordSource) (string, error) {
		if source.Variable == "LONG" {
			return strings.Repeat("x", 73), nil
		}
		return "", errors.New("it is missing")
	}
	for _, c := range []struct {
		text  string
		prune bool
		want  string // "": no error
	}{
		{"users:\n root: {roles: [staff]}", false, "line 2: the user root must keep the role root"},
		{"users:\n ops: {roles: [staff]}", false, `line 2: this would lock out user "ops"`},
		{"{}", true, `this would lock out user "ops"`},
		{"users:\n ops: {roles: [root, staff]}", true, `line 2: user "ops" has the role "staff", which --prune would delete`},
		{"users:\n ops: {roles: [root, stuff]}", false, `line 2: user "ops" has the role "stuff", which does not exist`},
		{"users:\n new:", false, `line 2: user "new" is new, and needs password_file`},
		{"users:\n new: {password_file: f}", false, `line 2: the password of the new user "new": it is missing`},
		{"users:\n new: {password_env: LONG}", false, "has 73 bytes"},
		{"users:\n root: {roles: [root], no_password: true}", false, `line 2: user "root" was added with a password`},
		{"users:\n ops: {roles: [root], password_file: f}", false, `line 2: user "ops" was added with no_password`},
		{"roles: {r: {permissions: [" + large.String() + "]}}", false, "at most 1 MiB"},
		{"users:\n root: {roles: [root, staff], password_file: f}", false, ""},
		{"users:\n ops: {roles: [root]}", true, ""},
	} {
		_, err := planOf(s, c.text, Options{Prune: c.prune, Caller: "ops", Password: password})
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%.80q: got %v, want %q", c.text, err, c.want)
		}
	}
}

func TestRunHashesPasswordsAndStopsAtAnError(t *testing.T) {
	const file = "roles: {r: {}}\nusers: {a: &u {roles: [r], password_env: P}, b: *u, c: *u}"
	s, refusal := newState(), errors.New("refused")
	var mu sync.Mutex
	run := func(refuses func(any) bool) (int, error) {
		plan, err := planOf(s, file, Options{})
		if must(t, err); plan.hashCost != bcrypt.DefaultCost {
			t.Fatalf("hashes have the cost %d", plan.hashCost)
		}
		plan.hashCost = bcrypt.MinCost
		return plan.Run(t.Context(), func(_ context.Context, request any) error {
			mu.Lock()
			defer mu.Unlock()
			if refuses(request) {
				return refusal
			}
			return s.serve(request)
		}, func(int) {})
	}
	first, err := run(func(request any) bool {
		if _, grants := request.(*etcdpb.AuthUserGrantRoleRequest); grants {
			t.Error("a stage has begun after one that has failed")
		}
		q, adds := request.(*etcdpb.AuthUserAddRequest)
		return adds && q.Name == "b"
	})
	if !errors.Is(err, refusal) || !strings.Contains(err.Error(), `user "b"`) {
		t.Fatal(err)
	}
	second, err := run(func(any) bool { return false })
	if must(t, err); first+second != 7 {
		t.Errorf("%d and %d changes", first, second)
	}
	hashes := map[string]bool{}
	for _, u := range s.Policy.Users {
		hash, err := base64.StdEncoding.DecodeString(string(u.PasswordHash))
		must(t, err, bcrypt.CompareHashAndPassword(hash, []byte("secret")))
		hashes[string(hash)] = true
	}
	if len(hashes) != 3 {
		t.Errorf("three users with one password have %d hashes", len(hashes))
	}
}

func TestCheckSendsOnlyDryRuns(t *testing.T) {
	plan, err := planOf(newState(), sample, Options{})
	must(t, err)
	calls := 0
	must(t, plan.Check(t.Context(), func(_ context.Context, request any) error {
		calls++
		if q, ok := request.(interface{ GetDryRun() bool }); !ok || !q.GetDryRun() {
			return fmt.Errorf("%v is no dry run", request)
		}
		return nil
	}))
	err = plan.Check(t.Context(), func(_ context.Context, request any) error {
		return fmt.Errorf("no %s", request.(*pb.SetPinRequest).Pin.Prefix)
	})
	if calls != 2 || err == nil || err.Error() != "line 19: no eu/" {
		t.Errorf("%d calls; %v", calls, err)
	}
}

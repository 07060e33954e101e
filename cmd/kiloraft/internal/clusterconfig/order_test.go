package clusterconfig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// The states have few names and keys, so that two of them overlap in every way.
var (
	someRoles = []string{"r1", "r2", "r3"}
	someUsers = []string{"ann", "bob", "caller", auth.Root}
	someKeys  = []string{"a", "a/", "a/x", "b", "c"}
	probeKeys = []string{"\x00", "a", "a.", "a/", "a/x", "a/y", "aa", "b", "bb", "c", "z"}
	someSpans = [][2]string{{"a", ""}, {"a/", "a0"}, {"a", "c"}, {"b", "\x00"}, {"c", "d"}}
)

func drawState(t *rapid.T) *State {
	s, coin := newState(), func() bool { return rapid.Bool().Draw(t, "coin") }
	upTo := func(n int) int { return rapid.IntRange(0, n).Draw(t, "number") }
	for _, role := range someRoles {
		if upTo(3) == 3 {
			continue
		}
		some, mask := upTo(7), upTo(7) // so most roles have few privileges
		must(t, s.Policy.AddRole(role), s.Policy.GrantPrivileges(role, auth.Privileges(some&mask)))
		for _, span := range someSpans {
			if coin() {
				p := auth.Permission{Access: auth.Access(1 + upTo(2)), Key: []byte(span[0]), RangeEnd: []byte(span[1])}
				must(t, s.Policy.GrantPermission(role, p))
			}
		}
	}
	for _, user := range someUsers {
		if upTo(7) == 7 {
			continue
		}
		must(t, s.Policy.AddUser(user, nil, true))
		for _, role := range s.Policy.Roles {
			if coin() {
				must(t, s.Policy.GrantRole(user, role.Name))
			}
		}
		if isAdmin := user == auth.Root || user == "caller"; isAdmin != (upTo(7) == 7) {
			must(t, s.Policy.GrantRole(user, auth.Root))
		}
	}
	for _, key := range someKeys {
		switch upTo(5) {
		case 1:
			s.keep(key)
		case 2, 3:
			l := limits.Limit{Target: limits.Target{Prefix: key}, Keys: uint64(1 + upTo(1)), Rate: uint64(upTo(2))}
			must(t, s.setLimit(l))
		case 4:
			pin := &pins.Pin{Prefix: key, Nodes: []shard.NodeID{1, 2, shard.NodeID(3 + upTo(1))}}
			must(t, s.serve(&pb.SetPinRequest{Pin: pin.Proto()}))
		}
	}
	for _, name := range []string{"kv.retention", "merge.after"} {
		if coin() {
			must(t, s.serve(&pb.SetSettingRequest{Name: name, Value: []string{"10m", "1h"}[upTo(1)]}))
		}
	}
	return s
}

// rightsOf returns all that users may do, as a set of sentences.
func rightsOf(s *State) map[string]bool {
	all, view := map[string]bool{}, auth.NewView(s.Policy.Clone())
	for _, user := range someUsers {
		rights := view.Rights(user)
		all[user+" is root"] = rights.IsRoot()
		for _, privilege := range rights.Privileges().Names() {
			all[user+" may "+privilege] = true
		}
		for _, key := range probeKeys {
			all[user+" reads "+key] = rights.AllowsKey(auth.Read, []byte(key))
			all[user+" writes "+key] = rights.AllowsKey(auth.Write, []byte(key))
		}
	}
	maps.DeleteFunc(all, func(_ string, allowed bool) bool { return !allowed })
	return all
}

// journey is the way from one state to another.
type journey struct {
	t                    *rapid.T
	old, final           *State
	oldRights, newRights map[string]bool
	file                 string
	options              Options
}

// check tests the invariants of doc.go.
func (j *journey) check(s *State, request any) {
	rights, gained, lingers := rightsOf(s), false, false
	for right := range rights {
		if !j.oldRights[right] && !j.newRights[right] {
			j.t.Fatalf("after %T %[1]v, %s, which neither state allows", request, right)
		}
		gained, lingers = gained || !j.oldRights[right], lingers || !j.newRights[right]
	}
	if j.oldRights["root is root"] && !rights["root is root"] {
		j.t.Fatalf("%T %[1]v locks out root", request)
	}
	if j.old.Policy.Enabled && j.oldRights["caller is root"] && !rights["caller is root"] {
		j.t.Fatalf("%T %[1]v locks out the caller", request)
	}
	requireBounds := func(of *State, why string) {
		for _, l := range of.Limits.All() {
			has, found := s.Limits.Find(l.Target)
			if !found || stricter(has.Keys, l.Keys) != has.Keys || stricter(has.Rate, l.Rate) != has.Rate {
				j.t.Fatalf("after %T %[1]v, %s without the limit of %v", request, why, l.Target)
			}
		}
		for _, pin := range of.Pins.All() {
			if s.Pins.Find(pin.Prefix) == nil {
				j.t.Fatalf("after %T %[1]v, %s without the pin of %s", request, why, pin.Subject())
			}
		}
	}
	if gained {
		requireBounds(j.final, "somebody has a new right")
	}
	if lingers {
		requireBounds(j.old, "somebody has an old right")
	}
}

// requestsFrom returns the requests of a plan, in one of the orders that its stages allow.
func (j *journey) requestsFrom(s *State) (requests []any) {
	plan, err := planOf(s, j.file, j.options)
	must(j.t, err)
	for _, stage := range plan.stages {
		for _, step := range rapid.Permutation(stage).Draw(j.t, "order") {
			requests = append(requests, step.request)
		}
	}
	return requests
}

func TestEveryStepIsSafeAndCanBeResumed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		old, wanted := drawState(t), drawState(t)
		if rapid.Bool().Draw(t, "authentication") {
			_ = old.Policy.Enable(make([]byte, auth.TokenKeyBytes)) // it stays off without root
		}
		j := &journey{t: t, old: old, oldRights: rightsOf(old), file: wanted.yaml(t),
			options: Options{Prune: rapid.Bool().Draw(t, "prune"), Caller: "caller"}}
		demotes := func(user string) bool {
			removed := wanted.Policy.User(user) == nil && j.options.Prune && user != auth.Root
			return j.oldRights[user+" is root"] && !rightsOf(wanted)[user+" is root"] &&
				(wanted.Policy.User(user) != nil || removed)
		}
		_, err := planOf(old, j.file, j.options)
		if _, refused := errors.AsType[*FileError](err); refused != (demotes(auth.Root) || (old.Policy.Enabled && demotes("caller"))) {
			t.Fatalf("the plan's error is %v", err)
		} else if refused {
			return
		}
		j.final = old.clone().apply(t, j.file, j.options)
		j.newRights = rightsOf(j.final)
		requireContains(t, j.final, wanted, old, j.options.Prune)

		s, requests := old.clone(), j.requestsFrom(old)
		checkedStop := rapid.IntRange(0, len(requests)).Draw(t, "stop")
		for i, request := range requests {
			must(t, s.serve(request))
			j.check(s, request)
			resumed := s.clone()
			if i == checkedStop {
				for _, request := range j.requestsFrom(s) {
					must(t, resumed.serve(request))
					j.check(resumed, request)
				}
			} else {
				resumed.apply(t, j.file, j.options)
			}
			if got, want := jsonOf(t, resumed), jsonOf(t, j.final); got != want {
				t.Fatalf("a stop after %T %[1]v leads to\n%s\nand not to\n%s", request, got, want)
			}
		}
		if left := j.requestsFrom(s); len(left) > 0 {
			t.Fatalf("a second apply sends %v", left)
		}
	})
}

func jsonOf(t fataler, s *State) string {
	text, err := json.Marshal(Export(s))
	must(t, err)
	return string(text)
}

// requireContains checks a result without the planner: it has the entries of the file, and others only if they stay.
func requireContains(t *rapid.T, final, wanted, old *State, prune bool) {
	entriesOf := func(s *State) map[string]string {
		d, entries := Export(s), map[string]string{}
		add := func(name string, value any) {
			text, err := json.Marshal(value)
			must(t, err)
			entries[name] = string(text)
		}
		for name, value := range d.Settings {
			add("setting "+name, value)
		}
		for name, role := range d.Roles {
			add("role "+name, role)
		}
		for name, user := range d.Users {
			add("user "+name, user)
		}
		for _, l := range d.Limits {
			add("limit "+l.Prefix, l)
		}
		for _, pin := range d.Pins {
			add("pin "+pin.Prefix, pin)
		}
		for _, key := range s.Boundaries {
			add("boundary "+key, true)
		}
		return entries
	}
	got, want := entriesOf(final), map[string]string{}
	if !prune {
		want = entriesOf(old)
	} else if old.Policy.User(auth.Root) != nil {
		want["user root"] = got["user root"]
	}
	if maps.Copy(want, entriesOf(wanted)); !maps.Equal(got, want) {
		t.Fatalf("the result is\n%v\nand not\n%v", got, want)
	}
}

// Each case has a change whose steps are safe in one order only.
func TestGrantsWaitForRevocations(t *testing.T) {
	const users = "users: {ann: {no_password: true, roles: [%s]}}\n"
	const roles = "roles: {r1: {permissions: [%s]}}\n"
	const secret = "{access: read, key: a}"
	const backup = "roles: {r1: {privileges: [backup]}}"
	for name, c := range map[string][2]string{
		"ann leaves a role that gains a privilege": {fmt.Sprintf(users+roles, "r1", ""), fmt.Sprintf(users, "") + backup},
		"ann joins a role that loses a privilege":  {fmt.Sprintf(users, "") + backup, fmt.Sprintf(users+roles, "r1", "")},
		"ann leaves a role that gains a key":       {fmt.Sprintf(users+roles, "r1", ""), fmt.Sprintf(users+roles, "", secret)},
		"ann joins a role that loses a key":        {fmt.Sprintf(users+roles, "", secret), fmt.Sprintf(users+roles, "r1", "")},
		"ann joins a role that loses an access": {fmt.Sprintf(users+roles, "", secret),
			fmt.Sprintf(users+roles, "r1", "{access: write, key: a}")},
	} {
		s := stateOf(t, c[0])
		plan, err := planOf(s, c[1], Options{})
		must(t, err)
		for _, request := range plan.requests() {
			if must(t, s.serve(request)); rightsOf(s)["ann reads a"] {
				t.Errorf("%s: she reads it after %v", name, request)
			}
		}
	}
}

func TestApplicationsKeepRunning(t *testing.T) {
	file := func(role, prefix string) string {
		return fmt.Sprintf("roles: {%s: {permissions: [{access: read, prefix: %s}]}}\n"+
			"users: {ann: {no_password: true, roles: [%[1]s]}}", role, prefix)
	}
	for name, text := range map[string]string{
		"a renamed role": file("r2", "a/"), "a shorter prefix": file("r1", "a"), "a longer prefix": file("r1", "a/x"),
	} {
		s := stateOf(t, file("r1", "a/"))
		plan, err := planOf(s, text, Options{Prune: true})
		must(t, err)
		for _, request := range plan.requests() {
			if must(t, s.serve(request)); !rightsOf(s)["ann reads a/x"] {
				t.Errorf("%s: ann is cut off after %v", name, request)
			}
		}
	}
}

func TestNarrowerAccessCutsNobodyOff(t *testing.T) {
	file := func(roles, wide, narrow string) string {
		return fmt.Sprintf("roles: {r1: {permissions: [{access: %s, prefix: a/}%s]}, "+
			"r2: {permissions: [{access: write, prefix: a/x}]}}\nusers: {ann: {no_password: true, roles: [%s]}}", wide, narrow, roles)
	}
	const narrow = ", {access: write, prefix: a/x}"
	for name, c := range map[string][2]string{
		"by another role":       {file("r1", "readwrite", ""), file("r1, r2", "read", "")},
		"by another permission": {file("r1", "readwrite", ""), file("r1", "read", narrow)},
		"from write to read":    {file("r1", "write", ""), file("r1", "read", narrow)},
	} {
		s := stateOf(t, c[0])
		plan, err := planOf(s, c[1], Options{})
		must(t, err)
		if changes := plan.Changes(); len(changes) != 2 {
			t.Errorf("%s: the difference is %v", name, changes)
		}
		for _, request := range plan.requests() {
			if must(t, s.serve(request)); !rightsOf(s)["ann writes a/x"] {
				t.Errorf("%s: ann is cut off after %v", name, request)
			}
		}
	}
}

// numberedList returns a file whose only section has count entries. They are numbered from first on.
func numberedList(section, entry string, first, count int) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, "- "+entry+"\n", first+i)
	}
	return section + ":\n" + b.String()
}

func TestPinIsSwappedInAFullCluster(t *testing.T) {
	file := func(first int) string {
		return numberedList("pins", "{prefix: p%d/, nodes: [1, 2, 3]}", first, pins.CountMax)
	}
	s := stateOf(t, file(0))
	plan, err := planOf(s, file(1), Options{Prune: true})
	must(t, err)
	must(t, plan.Check(t.Context(), func(_ context.Context, dryRun any) error { return s.clone().serve(dryRun) }))
	if s.apply(t, file(1), Options{Prune: true}); s.Pins.Find("p0/") != nil || len(s.Pins.All()) != pins.CountMax {
		t.Error("the pins are not those of the file")
	}
}

func TestAFullClusterMakesRoom(t *testing.T) {
	file := func(first int) string { return numberedList("limits", "{user: u%d, rate: 1}", first, limits.CountMax) }
	s := stateOf(t, file(0))
	if _, err := planOf(s, file(2), Options{}); err == nil || !strings.Contains(err.Error(), "--prune") {
		t.Errorf("without --prune: %v", err)
	}
	s.apply(t, file(2), Options{Prune: true})
	if !slices.Equal(s.Limits.All(), stateOf(t, file(2)).Limits.All()) {
		t.Error("the limits are not those of the file")
	}
}

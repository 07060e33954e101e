package repository

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
)

// changed returns a policy after some changes, such as "grant ann reader". Those that a cluster refuses have no effect.
func changed(p *auth.Policy, changes ...string) *auth.Policy {
	p = p.Clone()
	for _, change := range changes {
		f := append(strings.Fields(change), "", "")
		switch hash := fmt.Appendf(nil, "hash %d", p.Revision); f[0] {
		case "enable":
			_ = p.Enable(make([]byte, auth.TokenKeyBytes))
		case "disable":
			p.Disable()
		case "user":
			_ = p.AddUser(f[1], hash, false)
		case "-user":
			_ = p.DeleteUser(f[1])
		case "passwd":
			_ = p.SetPassword(f[1], hash)
		case "role":
			_ = p.AddRole(f[1])
		case "-role":
			_ = p.DeleteRole(f[1])
		case "grant":
			_ = p.GrantRole(f[1], f[2])
		case "-grant":
			_ = p.RevokeRole(f[1], f[2])
		case "read", "write", "both":
			access := map[string]auth.Access{"read": auth.Read, "write": auth.Write, "both": auth.ReadWrite}[f[0]]
			_ = p.GrantPermission(f[1], auth.Permission{Access: access, Key: []byte(f[2])})
		case "-key":
			_ = p.RevokePermission(f[1], []byte(f[2]), nil)
		default:
			panic(change)
		}
	}
	return p
}

// tenants has root, and two users who may each use two keys. Authentication is off.
var tenants = changed(&auth.Policy{}, "user root", "grant root root", "user ann", "user bob", "role a", "role b",
	"both a 1", "both a 2", "both b 2", "both b 3", "grant ann a", "grant bob b")

func allows(p *auth.Policy, user, key string, access auth.Access) bool {
	u := p.User(user)
	if !p.Enabled || u == nil {
		return !p.Enabled
	}
	for _, role := range u.Roles {
		if role == auth.Root || accessByRange(p.Role(role))[keyRange{key: key}]&access != 0 {
			return true
		}
	}
	return false
}

// readers returns who can log in, and read the key 2.
func readers(p *auth.Policy) string {
	if !p.Enabled {
		return "everybody"
	}
	var names []string
	for _, u := range p.Users {
		if len(u.PasswordHash) > 0 && allows(p, u.Name, "2", auth.Read) {
			names = append(names, u.Name)
		}
	}
	return strings.Join(names, " ")
}

// Only the first and the last of some random policies are read.
func TestCommonPolicyAllowsNothingThatWasForbidden(t *testing.T) {
	changes := []string{"enable", "disable", "passwd root", "-user root", "user root", "grant root root"}
	for _, names := range [][2]string{{"ann", "a"}, {"ann", "b"}, {"bob", "b"}} {
		for _, format := range []string{"user U", "-user U", "passwd U", "role R", "-role R", "grant U R", "-grant U R",
			"grant U root", "-grant U root", "read R 2", "write R 2", "both R 2", "both R 1", "-key R 1", "-key R 2"} {
			changes = append(changes, strings.NewReplacer("U", names[0], "R", names[1]).Replace(format))
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	pick := func() string { return changes[random.IntN(len(changes))] }
	for range 20_000 {
		states, made := []*auth.Policy{changed(tenants, "enable", pick(), pick(), pick())}, []string{}
		for i := range 1 + random.IntN(7) {
			made = append(made, pick())
			states = append(states, changed(states[i], made[i]))
		}
		var common commonPolicy
		common.addNext(states[0])
		common.addNext(states[len(made)])
		strict, err := common.result()
		if errors.Is(err, ErrUncertainUsers) {
			continue
		}
		if strict == nil {
			strict = states[0]
		}
		if strict.Enabled && (!hasRoot(strict) || len(strict.User(auth.Root).PasswordHash) == 0) {
			t.Fatalf("root is locked out after %q", made)
		}
		for i, state := range states {
			for _, name := range []string{"ann", "bob", "stranger"} {
				for n := range 6 {
					key, access := fmt.Sprint(1+n/2), auth.Access(1+n%2)
					if allows(strict, name, key, access) && !allows(state, name, key, access) {
						t.Fatalf("%s may use %s, but not after %d of %q from %+v", name, key, i, made, states[0])
					}
				}
				u, then := strict.User(name), state.User(name)
				if state.Enabled && u != nil && len(u.PasswordHash) > 0 &&
					(then == nil || !bytes.Equal(u.PasswordHash, then.PasswordHash)) {
					t.Fatalf("%s has a password that did not work after %d of %q", name, i, made)
				}
			}
		}
	}
}

// tick does what a backup does each second.
func (w *world) tick(p *auth.Policy) {
	w.now = w.now.Add(time.Second)
	w.writeState(Policy{Policy: *p})
	w.writeEvents(Events{After: w.position, UpTo: w.revision, Timestamps: []Timestamp{{w.revision, w.now}}})
	w.position = w.revision
}

func policyWorld(t *testing.T, p *auth.Policy) *world {
	w := newWorld(t, nil)
	w.writeState(Policy{Policy: *p})
	w.fullBackup("a=1")
	return w
}

func (w *world) strictPolicy(goal Goal) (Policy, string, error) {
	ctx := w.t.Context()
	plan := must(must(Open(ctx, w.skimmed(), nil)).Plan(ctx, goal, shard.ClusterID{}))
	return plan.StrictPolicy(ctx, goal.Revision != 0)
}

func (w *world) expectReaders(what string, goal Goal, want, wantedNote string) {
	w.t.Helper()
	p, note, err := w.strictPolicy(goal)
	if got := readers(&p.Policy); err != nil || got != want || !strings.Contains(note, wantedNote) ||
		(note == "") != (wantedNote == "") {
		w.t.Errorf("%s: the readers are %q, want %q; the note is %q; %v", what, got, want, note, err)
	}
}

func TestChangesOfUsersWithinATick(t *testing.T) {
	on := changed(tenants, "enable")
	for _, c := range []struct {
		before                 *auth.Policy
		changes, readers, note string
	}{
		{on, "", "ann bob root", ""},
		{tenants, "enable", "ann bob root", "authentication is enabled"},
		{&auth.Policy{}, "user root,grant root root,enable", "root", "authentication is enabled"},
		{tenants, "-user ann,user carl", "everybody", ""},
		{tenants, "enable,disable", "root", "authentication is enabled"},
		{on, "disable,-user root", "ann bob root", ""},
		{on, "-grant ann a", "bob root", `lose roles: "ann"`},
		{on, "-grant ann a,-user ann,-role a", "bob root", `users left out: "ann"`},
		{on, "write a 2", "bob root", `lose permissions: "a"`},
		{on, "passwd bob,passwd root", "ann root", `new password: "bob"; users who have their later password: "root"`},
		{on, "user carl,grant carl a", "ann bob root", ""},
		{on, "-grant ann a,grant ann a", "root", "undid each other"},
	} {
		w := policyWorld(t, c.before)
		after := changed(c.before, strings.FieldsFunc(c.changes, func(r rune) bool { return r == ',' })...)
		w.write("secret=1")
		secret, meanwhile := w.revision, w.now.Add(time.Second/2)
		w.write("-secret")
		w.tick(after)
		w.tick(after)
		w.expectReaders(c.changes, Goal{Revision: secret}, c.readers, c.note)
		w.expectReaders(c.changes+" by time", Goal{Time: meanwhile}, c.readers, c.note)
		w.expectReaders(c.changes+" at the end", Goal{}, readers(after), "")
	}
}

func TestPolicyOfARevision(t *testing.T) {
	on := changed(tenants, "enable")
	w := policyWorld(t, on)
	next := func(p *auth.Policy) Goal {
		w.write("a=2")
		w.tick(p)
		return Goal{Revision: w.revision}
	}
	early, late := next(on), next(on)
	earlyTime := Goal{Time: w.now.Add(-time.Second)}
	revoked := changed(on, "-user ann")
	next(revoked)
	w.expectReaders("two ticks before a mistake", early, "ann bob root", "")
	w.expectReaders("that time", earlyTime, "ann bob root", "")
	w.expectReaders("written between a read and its timestamp", late, "bob root", "ann")

	secret := next(revoked)
	w.tick(revoked)
	w.tick(changed(revoked, "disable"))
	w.expectReaders("opened later at the same revision", secret, "bob root", "authentication is enabled")
	w.expectReaders("the newest state", Goal{}, "everybody", "")

	off := changed(revoked, "disable")
	last := next(off)
	w.tick(off)
	w.tick(changed(off, "user carl", "grant carl a", "enable"))
	w.expectReaders("closed later at the same revision", last, "bob carl root", "")
}

func TestSingleBackupsOfOneRevision(t *testing.T) {
	w := newWorld(t, nil)
	w.write("secret=1")
	for _, p := range []*auth.Policy{changed(tenants, "enable"), changed(tenants, "enable", "disable")} {
		w.now = w.now.Add(24 * time.Hour)
		w.writer, w.position = must(w.repository.NewChain(t.Context(), w.now)), w.revision
		for _, section := range []Section{w.settings, Policy{Policy: *p}, Shards{{}}, Leases{}} {
			w.writeState(section)
		}
		w.fullBackup()
	}
	w.expectReaders("the revision", Goal{Revision: w.revision}, "ann bob root", "authentication is enabled")
	w.expectReaders("the newest backup", Goal{}, "everybody", "")
}

func TestPolicyBeyondTheLastEvents(t *testing.T) {
	w := policyWorld(t, tenants)
	w.write("secret=1")
	w.writeEvents(Events{After: w.position, UpTo: w.revision})
	w.write("later=1")
	w.writeState(Policy{Policy: *changed(tenants, "enable")})
	w.expectReaders("the newest revision", Goal{}, "ann bob root", "authentication is enabled")
}

func TestPolicyThatCannotBeKnown(t *testing.T) {
	w := policyWorld(t, &auth.Policy{})
	w.write("secret=1")
	goal := Goal{Revision: w.revision}
	w.write("-secret")
	w.tick(changed(&auth.Policy{}, "user root", "grant root root", "enable", "disable", "-user root"))
	_, _, err := w.strictPolicy(goal)
	wantError(t, err, ErrUncertainUsers)

	files := w.names("state/policy")
	w.files.Remove(files[len(files)-1])
	_, _, err = w.strictPolicy(goal)
	wantError(t, err, ErrDamaged, files[len(files)-1])
}

// A provisioning job grants the same permissions on each run. That must not look like changes that undid each other.
func TestRepeatedGrantsTakeNoRightsAway(t *testing.T) {
	before := changed(tenants, "enable")
	var common commonPolicy
	common.addNext(before)
	common.addNext(changed(before, "both a 1", "both a 2", "grant ann a", "both b 2"))
	if got := readers(must(common.result())); got != "ann bob root" {
		t.Errorf("the readers are %s", got)
	}
}

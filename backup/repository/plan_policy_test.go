package repository

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/backup/repository/internal/envelope"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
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
	grants := func(x auth.Permission) bool { return string(x.Key) == key && x.Access&access != 0 }
	for _, role := range u.Roles {
		if role == auth.Root || slices.ContainsFunc(p.Role(role).Permissions, grants) {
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

// recorded returns a policy after some changes, as a cluster reports it that has their history.
func (w *world) recorded(p Policy, changes ...string) Policy {
	for _, text := range changes {
		next := changed(&p.Policy, text)
		p.Changes = append(slices.Clip(p.Changes), auth.Change{
			Previous: p.Revision, Revision: next.Revision, After: w.revision, UnixNanos: w.now.UnixNano(),
			Difference: auth.Difference(&p.Policy, next),
		})
		p.Policy = *next
	}
	return p
}

// Keys and users change at random. The backup reads now and then, and each revision and time gets its own users.
func TestPolicyIsExactAtEveryPoint(t *testing.T) {
	changes := []string{"passwd root", "user job", "-user job"}
	for _, names := range [][2]string{{"ann", "a"}, {"ann", "b"}, {"bob", "b"}} {
		for _, format := range []string{"user U", "-user U", "passwd U", "role R", "-role R", "grant U R", "-grant U R",
			"grant U root", "-grant U root", "read R 2", "write R 2", "both R 2", "both R 1", "-key R 1", "-key R 2"} {
			changes = append(changes, strings.NewReplacer("U", names[0], "R", names[1]).Replace(format))
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	p := Policy{Policy: *changed(tenants, "enable")}
	w := policyWorld(t, &p.Policy)
	want := map[Goal]auth.Policy{}
	for isRead := true; len(want) < 120; {
		w.now = w.now.Add(10 * time.Millisecond)
		switch change := changes[random.IntN(len(changes))]; random.IntN(12) {
		case 0:
			w.tickWith(p)
			p.Changes, isRead = nil, true
		case 1, 2:
			w.write("a=2")
			want[Goal{Revision: w.revision}], isRead = p.Policy, false
		default:
			if changed(&p.Policy, change).Revision != p.Revision {
				p = w.recorded(p, change)
			}
			if isRead { // or else the time leads to the revision of the last timestamp
				want[Goal{Time: w.now}] = p.Policy
			}
		}
	}
	w.tickWith(p)
	want[Goal{}] = p.Policy
	for goal, wanted := range want {
		got, _, err := w.policyAt(goal, NextSaved)
		if err != nil || got.Revision != wanted.Revision || len(auth.Difference(&got.Policy, &wanted)) > 0 {
			t.Fatalf("%+v has %+v, want %+v; %v", goal, got.Policy, wanted, err)
		}
	}
	w.wantSound()
}

func TestPolicyWhoseFirstChangesAreGone(t *testing.T) {
	p := Policy{Policy: *changed(tenants, "enable")}
	w := policyWorld(t, &p.Policy)
	next := func(changes ...string) Goal {
		p = w.recorded(p, changes...)
		w.write("a=2")
		return Goal{Revision: w.revision}
	}
	lost := next("-grant ann a")
	p.Changes = nil
	before, known := next(), next("-grant bob b")
	next("grant ann a")
	w.tickWith(p)
	for _, goal := range []Goal{lost, before} {
		w.expectChoices("in the gap", goal, "ann bob root", "bob root", `other roles: "ann"`)
	}
	w.expectReaders("after the gap", known, "root", "changed while revision")
}

func TestTimeOmitsTheChangesAfterAWriteThatItOmits(t *testing.T) {
	p := Policy{Policy: *changed(tenants, "enable")}
	w := policyWorld(t, &p.Policy)
	w.write("-a")
	p = w.recorded(p, "disable")
	goal := Goal{Time: w.now.Add(time.Millisecond)}
	w.tickWith(p)
	w.expectReaders("the key is restored", goal, "ann bob root", "not restored either")
}

func TestPolicyIsNotWrittenAgainWithoutItsChanges(t *testing.T) {
	w := policyWorld(t, tenants)
	p := w.recorded(Policy{Policy: *tenants}, "enable")
	w.tickWith(p)
	files := w.names("state/policy")
	if w.tick(&p.Policy); !slices.Equal(w.names("state/policy"), files) {
		t.Error("an unchanged policy has another file")
	}
}

func TestFormatOfPolicyChanges(t *testing.T) {
	s, w := goldentest.NewSamples(t, "v16_backup_policy_changes", *update), world{revision: 7, now: testStart}
	p := w.recorded(Policy{Policy: *changed(&auth.Policy{}, "user root")}, "grant root root", "enable")
	section, buffer, err := p.encode()
	payload := s.Bytes(section, must(buffer, err)[envelope.HeaderBytes:])
	if got, err := fromPayload("", payload, decodePolicy); err != nil || !reflect.DeepEqual(got.Changes, p.Changes) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
	_, err = fromPayload("", payload, decodeSettings)
	wantError(t, err, ErrNewerFormat)
}

// tick does what a backup does each second, if the cluster reports no changes.
func (w *world) tick(p *auth.Policy) { w.tickWith(Policy{Policy: *p}) }

func (w *world) tickWith(p Policy) {
	w.now = w.now.Add(time.Second)
	w.writeState(p)
	w.writeEvents(Events{After: w.position, UpTo: w.revision, Timestamps: []Timestamp{{w.revision, w.now}}})
	w.position = w.revision
}

func policyWorld(t *testing.T, p *auth.Policy) *world {
	w := newWorld(t, nil)
	w.writeState(Policy{Policy: *p})
	w.fullBackup("a=1")
	return w
}

func (w *world) policyAt(goal Goal, side Side) (Policy, string, error) {
	ctx := w.t.Context()
	plan := must(must(Open(ctx, w.skimmed(), nil)).Plan(ctx, goal, shard.ClusterID{}))
	return plan.PolicyAt(ctx, goal.Revision != 0, side)
}

func (w *world) expectReaders(what string, goal Goal, want, wantedNote string) {
	w.t.Helper()
	p, note, err := w.policyAt(goal, NoSide)
	if got := readers(&p.Policy); err != nil || got != want || !strings.Contains(note, wantedNote) ||
		(note == "") != (wantedNote == "") {
		w.t.Errorf("%s: the readers are %q, want %q; the note is %q; %v", what, got, want, note, err)
	}
}

// expectChoices fails the test unless a goal is refused, and each side has its readers.
func (w *world) expectChoices(what string, goal Goal, last, next, reason string) {
	w.t.Helper()
	_, _, err := w.policyAt(goal, NoSide)
	if !errors.Is(err, ErrUncertainUsers) || !strings.Contains(err.Error(), reason) {
		w.t.Errorf("%s: %v, want a refusal with %q", what, err, reason)
	}
	for side, want := range map[Side]string{LastSaved: last, NextSaved: next} {
		p, note, err := w.policyAt(goal, side)
		if got := readers(&p.Policy); err != nil || got != want || !strings.Contains(note, reason) {
			w.t.Errorf("%s, side %d: the readers are %q, want %q; the note is %q; %v", what, side, got, want, note, err)
		}
	}
}

func TestChangesOfUsersThatTheBackupLacks(t *testing.T) {
	on := changed(tenants, "enable")
	for _, c := range []struct {
		before          *auth.Policy
		changes, reason string
		isRefused       bool
	}{
		{on, "", "", false},
		{on, "both a 1,grant ann a", "", false},
		{tenants, "-user ann,user carl,grant carl a,-grant bob b", "authentication was off", false},
		{&auth.Policy{}, "user job,-user job", "authentication was off", false},
		{tenants, "enable", "authentication was enabled", true},
		{tenants, "enable,disable", "undid each other", true},
		{&auth.Policy{}, "user root,grant root root,enable,disable,-user root", "undid each other", true},
		{on, "disable,-user root", `authentication was disabled; users deleted: "root"`, true},
		{on, "-grant ann a", `other roles: "ann"`, true},
		{on, "-role a,role c", `roles added: "c"; roles deleted: "a"`, true},
		{on, "write a 2", `other permissions: "a"`, true},
		{on, "passwd bob", `another password: "bob"`, true},
		{on, "user carl,grant carl a", `users added: "carl"`, true},
		{on, "user job,-user job", "undid each other", true},
	} {
		w := policyWorld(t, c.before)
		after := changed(c.before, strings.FieldsFunc(c.changes, func(r rune) bool { return r == ',' })...)
		w.write("secret=1")
		goals := []Goal{{Revision: w.revision}, {Time: w.now.Add(time.Second / 2)}}
		w.write("-secret")
		w.tick(after)
		w.tick(after)
		for _, goal := range goals {
			if c.isRefused {
				w.expectChoices(c.changes, goal, readers(c.before), readers(after), c.reason)
			} else {
				w.expectReaders(c.changes, goal, readers(c.before), c.reason)
			}
		}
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
	w.expectChoices("written between a read and its timestamp", late, "ann bob root", "bob root", "ann")

	secret := next(revoked)
	w.tick(revoked)
	w.tick(changed(revoked, "disable"))
	w.expectReaders("opened later at the same revision", secret, "bob root", "authentication was disabled")
	w.expectReaders("the newest state", Goal{}, "everybody", "")

	off := changed(revoked, "disable")
	last := next(off)
	w.tick(off)
	w.tick(changed(off, "user carl", "grant carl a", "enable"))
	w.expectReaders("closed later at the same revision", last, "bob carl root", "authentication is enabled")
}

func TestSingleBackupsOfOneRevision(t *testing.T) {
	w := newWorld(t, nil)
	w.write("secret=1")
	backUp := func(changes ...string) {
		w.now = w.now.Add(24 * time.Hour)
		w.writer, w.position = must(w.repository.NewChain(t.Context(), w.now)), w.revision
		policy := Policy{Policy: *changed(tenants, changes...)}
		for _, section := range []Section{w.settings, policy, Shards{{}}, Leases{}} {
			w.writeState(section)
		}
		w.fullBackup()
	}
	backUp("enable")
	backUp("enable", "-user ann")
	w.expectReaders("after a revocation", Goal{Revision: w.revision}, "bob root", "")
	backUp("enable", "-user ann", "disable")
	w.expectReaders("the revision", Goal{Revision: w.revision}, "ann bob root", "authentication is enabled")
	w.expectReaders("the newest backup", Goal{}, "everybody", "")
}

func TestPolicyBeyondTheLastEvents(t *testing.T) {
	w := policyWorld(t, tenants)
	w.write("secret=1")
	w.writeEvents(Events{After: w.position, UpTo: w.revision})
	w.write("later=1")
	w.writeState(Policy{Policy: *changed(tenants, "enable")})
	w.expectChoices("the newest revision", Goal{}, "everybody", "ann bob root", "authentication was enabled")
}

func TestLostPolicyIsDamage(t *testing.T) {
	w := policyWorld(t, tenants)
	w.write("secret=1")
	goal := Goal{Revision: w.revision}
	w.write("-secret")
	w.tick(changed(tenants, "enable"))
	files := w.names("state/policy")
	w.files.Remove(files[len(files)-1])
	_, _, err := w.policyAt(goal, LastSaved)
	wantError(t, err, ErrDamaged, files[len(files)-1])
}

package auth

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func withPrivileges(t testing.TB, privileges Privileges) *Policy {
	p := samplePolicy(t)
	must(t, p.GrantPrivileges("r", privileges))
	return p
}

func TestWhatPrivilegesAllow(t *testing.T) {
	for granted, want := range map[Privileges]Privileges{0: 0, Monitor: Monitor, Operate: Monitor | Operate, Backup: Backup} {
		view := NewView(withPrivileges(t, granted))
		r := view.Rights("app")
		if r.Privileges() != want || r.IsRoot() || view.Rights("cert").Privileges() != 0 {
			t.Errorf("%v gives %v", granted.Names(), r.Privileges().Names())
		}
		if r.Allows(Read, nil, nil) != (granted == Backup) || r.AllowsKey(Write, []byte("a")) {
			t.Errorf("%v gives access to %+v", granted.Names(), r)
		}
		if view.Rights(Root).Privileges() != AllPrivileges || view.Rights("nobody").HasPrivilege(AllPrivileges) {
			t.Error("root has not all privileges, or nobody has some")
		}
	}
}

func TestALostPrivilegeEndsCalls(t *testing.T) {
	rights := func(p Privileges) *Rights { return NewView(withPrivileges(t, p)).Rights("app") }
	for _, c := range []struct {
		before, after Privileges
		goesOn        bool
	}{{Monitor, 0, false}, {Operate, Monitor, false}, {Backup, Operate, false}, {Monitor, Operate, true}, {0, Backup, true}} {
		if rights(c.after).Includes(rights(c.before)) != c.goesOn {
			t.Errorf("from %v to %v", c.before.Names(), c.after.Names())
		}
	}
}

func TestChangesOfPrivileges(t *testing.T) {
	plain, p := samplePolicy(t), withPrivileges(t, Monitor|Backup)
	if p.Revision != plain.Revision+2 || ChangesMin(plain, p) != 2 {
		t.Errorf("revision %d follows %d", p.Revision, plain.Revision)
	}
	before := p.Clone()
	must(t, p.GrantPrivileges("r", Monitor), p.RevokePrivileges("r", Operate), p.GrantPrivileges(Root, Backup))
	for _, c := range [][2]error{
		{p.GrantPrivileges("none", Monitor), rpctypes.ErrGRPCRoleNotFound},
		{p.RevokePrivileges("none", Monitor), rpctypes.ErrGRPCRoleNotFound},
		{p.RevokePrivileges(Root, Monitor), ErrRootHasAllPrivileges},
		{p.GrantPrivileges("r", AllPrivileges+1), rpctypes.ErrGRPCInvalidAuthMgmt},
	} {
		if !errors.Is(c[0], c[1]) {
			t.Errorf("got %v, want %v", c[0], c[1])
		}
	}
	if !reflect.DeepEqual(p, before) {
		t.Errorf("%+v has become %+v", before, p)
	}
	must(t, p.RevokePermission("r", []byte("b"), nil))
	if p.Privileges("r") != Monitor|Backup {
		t.Error("a change of permissions has dropped privileges")
	}
	must(t, p.DeleteRole("r"), p.AddRole("r"))
	if p.HasPrivileges() {
		t.Error("a new role has the privileges of a deleted one")
	}
}

// TestPrivilegesTravel follows them through an export, as for a backup or a standby, and through the history.
func TestPrivilegesTravel(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_privileges", *update)
	earlier, p := withPrivileges(t, Monitor), withPrivileges(t, Monitor)
	must(t, p.RevokePrivileges("r", Monitor), p.GrantPrivileges("r", Operate), p.GrantPrivileges("unused", Monitor|Backup))
	exported, err := p.Export()
	must(t, err)
	imported, err := DecodeExport(s.Bytes("a policy", exported))
	must(t, err)
	target := earlier.Clone()
	if target.Replace(imported, testKey(2)); !bytes.Equal(target.content(), p.content()) {
		t.Errorf("%+v has arrived as %+v", p.Roles, target.Roles)
	}
	change := Change{Previous: earlier.Revision, Revision: p.Revision, Difference: s.Bytes("a change", Difference(earlier, p))}
	undone, err := p.Before([]Change{change})
	if must(t, err); undone.Privileges("r") != Monitor || undone.Privileges("unused") != 0 {
		t.Errorf("before the change: %+v", undone.Roles)
	}
	s.Check()

	must(t, earlier.RevokePrivileges("r", Monitor))
	if !bytes.Equal(earlier.content(), samplePolicy(t).content()) {
		t.Error("a policy that has lost its privileges keeps their format")
	}
}

package auth

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/shard"
)

func testKey(b byte) []byte { return bytes.Repeat([]byte{b}, TokenKeyBytes) }

func must(t testing.TB, errs ...error) {
	t.Helper()
	for i, err := range errs {
		if err != nil {
			t.Fatalf("step %d: %v", i+1, err)
		}
	}
}

// samplePolicy has authentication on. The user app reads [a, c) and writes b, and the user cert has no password.
func samplePolicy(t testing.TB) *Policy {
	p := &Policy{}
	must(t, p.AddUser(Root, []byte("root's hash"), false), p.GrantRole(Root, Root),
		p.AddUser("app", []byte("app's hash"), false), p.AddUser("cert", nil, true), p.AddRole("r"), p.AddRole("unused"),
		p.GrantPermission("r", Permission{Read, []byte("a"), []byte("c")}), p.GrantPermission("r", Permission{Write, []byte("b"), nil}),
		p.GrantPermission("unused", Permission{ReadWrite, []byte("x"), []byte{0}}), p.GrantRole("app", "r"), p.Enable(testKey(1)))
	return p
}

func TestChangesThatChangeNothing(t *testing.T) {
	grant := func(role string, access Access, key, end string) func(*Policy) error {
		return func(p *Policy) error { return p.GrantPermission(role, Permission{access, []byte(key), []byte(end)}) }
	}
	long := strings.Repeat("n", NameBytesMax+1)
	for name, c := range map[string]struct {
		change func(*Policy) error
		want   error
	}{
		"enable again":            {func(p *Policy) error { return p.Enable(testKey(2)) }, nil},
		"grant a role again":      {func(p *Policy) error { return p.GrantRole("app", "r") }, nil},
		"user without a name":     {func(p *Policy) error { return p.AddUser("", nil, false) }, rpctypes.ErrGRPCUserEmpty},
		"user with a long name":   {func(p *Policy) error { return p.AddUser(long, nil, false) }, ErrNameTooLong},
		"user twice":              {func(p *Policy) error { return p.AddUser("app", nil, false) }, rpctypes.ErrGRPCUserAlreadyExist},
		"delete root":             {func(p *Policy) error { return p.DeleteUser(Root) }, rpctypes.ErrGRPCInvalidAuthMgmt},
		"delete nobody":           {func(p *Policy) error { return p.DeleteUser("x") }, rpctypes.ErrGRPCUserNotFound},
		"password of nobody":      {func(p *Policy) error { return p.SetPassword("x", nil) }, rpctypes.ErrGRPCUserNotFound},
		"role for nobody":         {func(p *Policy) error { return p.GrantRole("x", "r") }, rpctypes.ErrGRPCUserNotFound},
		"grant an unknown role":   {func(p *Policy) error { return p.GrantRole("app", "x") }, rpctypes.ErrGRPCRoleNotFound},
		"revoke root's root":      {func(p *Policy) error { return p.RevokeRole(Root, Root) }, rpctypes.ErrGRPCInvalidAuthMgmt},
		"revoke from nobody":      {func(p *Policy) error { return p.RevokeRole("x", "r") }, rpctypes.ErrGRPCUserNotFound},
		"revoke another's role":   {func(p *Policy) error { return p.RevokeRole("cert", "r") }, rpctypes.ErrGRPCRoleNotGranted},
		"role without a name":     {func(p *Policy) error { return p.AddRole("") }, rpctypes.ErrGRPCRoleEmpty},
		"role with a long name":   {func(p *Policy) error { return p.AddRole(long) }, ErrNameTooLong},
		"role twice":              {func(p *Policy) error { return p.AddRole("r") }, rpctypes.ErrGRPCRoleAlreadyExist},
		"delete the role root":    {func(p *Policy) error { return p.DeleteRole(Root) }, rpctypes.ErrGRPCInvalidAuthMgmt},
		"delete an unknown role":  {func(p *Policy) error { return p.DeleteRole("x") }, rpctypes.ErrGRPCRoleNotFound},
		"permit an unknown role":  {grant("x", Read, "a", ""), rpctypes.ErrGRPCRoleNotFound},
		"permit the empty key":    {grant("r", Read, "", "b"), rpctypes.ErrGRPCInvalidAuthMgmt},
		"permit an empty range":   {grant("r", Read, "b", "b"), rpctypes.ErrGRPCInvalidAuthMgmt},
		"permit a reversed range": {grant("r", Read, "b", "a"), rpctypes.ErrGRPCInvalidAuthMgmt},
		"permit no access":        {grant("r", 0, "a", ""), rpctypes.ErrGRPCInvalidAuthMgmt},
		"permit unknown access":   {grant("r", 5, "a", ""), rpctypes.ErrGRPCInvalidAuthMgmt},
		"revoke part of a range":  {func(p *Policy) error { return p.RevokePermission("r", []byte("a"), []byte("b")) }, rpctypes.ErrGRPCPermissionNotGranted},
	} {
		p := samplePolicy(t)
		if err := c.change(p); err != c.want || !reflect.DeepEqual(p, samplePolicy(t)) {
			t.Errorf("%s: %v, want %v; the policy is %+v", name, err, c.want, p)
		}
	}
}

func TestEnableNeedsRoot(t *testing.T) {
	p := &Policy{}
	if err := p.Enable(testKey(1)); err != rpctypes.ErrGRPCRootUserNotExist {
		t.Errorf("without the user: %v", err)
	}
	must(t, p.AddUser(Root, nil, true))
	if err := p.Enable(testKey(1)); err != rpctypes.ErrGRPCRootRoleNotExist {
		t.Errorf("without the role: %v", err)
	}
}

func TestChangesCountAndLeaveTheOriginalAlone(t *testing.T) {
	original := samplePolicy(t)
	p := original.Clone()
	must(t, p.GrantPermission("r", Permission{ReadWrite, []byte("a"), []byte("c")}), p.RevokePermission("r", []byte("b"), nil))
	if want := []Permission{{ReadWrite, []byte("a"), []byte("c")}}; !reflect.DeepEqual(p.Role("r").Permissions, want) {
		t.Errorf("the role has %v", p.Role("r").Permissions)
	}
	must(t, p.SetPassword("app", []byte("new")), p.SetPassword("cert", []byte("new")), p.DeleteRole("r"), p.AddRole("r"))
	if app := p.User("app"); len(app.Roles) != 0 || string(app.PasswordHash) != "new" || p.User("cert").PasswordHash != nil {
		t.Errorf("the users are %+v", p.Users)
	}
	p.Disable()
	p.Disable()
	must(t, p.DeleteUser(Root))
	if p.Revision != original.Revision+8 || p.Enabled || p.TokenKey != nil {
		t.Errorf("after 8 changes of revision %d: %+v", original.Revision, p)
	}
	if !reflect.DeepEqual(original, samplePolicy(t)) {
		t.Errorf("the original is %+v", original)
	}
}

func TestRecordIsBounded(t *testing.T) {
	p := samplePolicy(t)
	for i := range RecordBytesMax / 1000 {
		must(t, p.GrantPermission("r", Permission{Access: Read, Key: fmt.Appendf(nil, "%01000d", i)}))
	}
	if _, err := p.Encode(); err != ErrTooLarge {
		t.Errorf("Encode: %v", err)
	}
}

func TestLeaseCommandsTakeTheSameNames(t *testing.T) {
	for bytes, valid := range map[int]bool{NameBytesMax: true, NameBytesMax + 1: false} {
		q := &shard.LeaseRequest{IDs: []shard.LeaseID{300}, User: strings.Repeat("u", bytes)}
		if err := (&shard.Command{Kind: shard.KindKeepAlive, Leases: q}).Check(); (err == nil) != valid {
			t.Errorf("a user of %d bytes: %v", bytes, err)
		}
	}
}

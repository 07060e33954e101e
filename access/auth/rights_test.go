package auth

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// keysUpTo returns all keys of three letters with at most n bytes.
func keysUpTo(n int) [][]byte {
	keys := [][]byte{{0}, {'a'}, {0xff}}
	for i := 0; len(keys[i]) < n; i++ {
		for _, b := range []byte{0, 'a', 0xff} {
			keys = append(keys, append(slices.Clone(keys[i]), b))
		}
	}
	return keys
}

// Two sets of ranges with these bounds that differ do so in one of the probes.
var bounds, probes = keysUpTo(2), keysUpTo(3)

// drawUser returns permissions, and the rights of a user who has them in two roles.
func drawUser(t *rapid.T) (permissions []Permission, _ *Rights) {
	p := &Policy{}
	_ = p.AddUser("u", nil, true)
	for _, role := range []string{"a", "b"} {
		_, _ = p.AddRole(role), p.GrantRole("u", role)
		for range rapid.IntRange(0, 5).Draw(t, "permissions") {
			_ = p.GrantPermission(role, Permission{Access(rapid.IntRange(1, 3).Draw(t, "access")), rapid.SampledFrom(bounds).Draw(t, "key"),
				rapid.SampledFrom(append([][]byte{nil, nil}, bounds...)).Draw(t, "end")}) // refuses empty ranges
		}
		permissions = append(permissions, p.Role(role).Permissions...)
	}
	return permissions, NewView(p).Rights("u")
}

// accessTo looks at each permission.
func accessTo(permissions []Permission, key []byte) (access Access) {
	for _, p := range permissions {
		if bytes.Equal(key, p.Key) || bytes.Compare(key, p.Key) > 0 && (string(p.RangeEnd) == "\x00" || bytes.Compare(key, p.RangeEnd) < 0) {
			access |= p.Access
		}
	}
	return access
}

func TestRightsAgreeWithEachKey(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		permissions, rights := drawUser(t)
		for _, access := range []Access{Read, Write, ReadWrite} {
			lacks := func(key []byte) bool { return accessTo(permissions, key)&access != access }
			for _, key := range probes {
				if rights.AllowsKey(access, key) == lacks(key) {
					t.Fatalf("access %d to %q under %q", access, key, permissions)
				}
			}
			for _, start := range append([][]byte{{}}, bounds...) {
				for _, end := range append([][]byte{nil}, bounds...) {
					want := (len(start) > 0 && !lacks(start) || len(start) == 0 && !lacks(firstKey)) && !slices.ContainsFunc(probes, func(key []byte) bool {
						return bytes.Compare(start, key) <= 0 && (end == nil || bytes.Compare(key, end) < 0) && lacks(key)
					})
					if rights.Allows(access, start, end) != want {
						t.Fatalf("access %d to [%q, %q) under %q: want %v", access, start, end, permissions, want)
					}
				}
			}
		}
	})
}

func TestIncludesFindsEveryLoss(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		before, earlier := drawUser(t)
		after, later := drawUser(t)
		lost := slices.ContainsFunc(probes, func(key []byte) bool { return accessTo(before, key)&^accessTo(after, key) != 0 })
		if later.Includes(earlier) == lost {
			t.Fatalf("from %q to %q: lost %v", before, after, lost)
		}
	})
}

func TestRootAndNobody(t *testing.T) {
	v := NewView(samplePolicy(t))
	root, app, cert, nobody := v.Rights(Root), v.Rights("app"), v.Rights("cert"), v.Rights("nobody")
	if !root.IsRoot() || !root.Allows(ReadWrite, nil, nil) || app.IsRoot() || app.User() != "app" || v.Rights("app") != app {
		t.Errorf("root has %+v, app %+v", root, app)
	}
	if nobody != nil || nobody.IsRoot() || nobody.AllowsKey(Read, []byte("a")) || nobody.Allows(Read, []byte("a"), []byte("b")) || nobody.Includes(cert) {
		t.Errorf("an unknown user has %+v", nobody)
	}
	if !Unrestricted.Includes(app) || root.Includes(Unrestricted) || app.Includes(cert) {
		t.Error("a call goes on as another user, or ends when authentication is switched off")
	}
}

func TestUsersWithTheSameRolesKeepTheirNames(t *testing.T) {
	p := samplePolicy(t)
	must(t, p.GrantRole("cert", "r"))
	v := NewView(p)
	if app, cert := v.Rights("app"), v.Rights("cert"); app.User() != "app" || cert.User() != "cert" || app.SamePassword(cert) {
		t.Errorf("app has %+v, cert %+v", app, cert)
	}
}

package etcdimport

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
)

func permission(access authpb.Permission_Type, key, rangeEnd string) *authpb.Permission {
	return &authpb.Permission{PermType: access, Key: []byte(key), RangeEnd: []byte(rangeEnd)}
}

func TestPolicyGivesTheRightsOfEtcd(t *testing.T) {
	p, err := newPolicy(etcdsnapshot.Auth{
		Users: []*authpb.User{{Name: []byte("alice"), Roles: []string{"app", "gone"}}},
		Roles: []*authpb.Role{{Name: []byte("app"), KeyPermission: []*authpb.Permission{
			permission(authpb.Permission_WRITE, "a", "b"), permission(authpb.Permission_READ, "a", "c"), permission(authpb.Permission_READ, "a", "b"),
			permission(authpb.Permission_READ, "z", "y"), permission(authpb.Permission_READ, "", "\x00"), permission(7, "d", "e")}}}})
	if err != nil {
		t.Fatal(err)
	}
	want := []auth.Permission{{Access: auth.ReadWrite, Key: []byte("a"), RangeEnd: []byte("b")}, {Access: auth.Read, Key: []byte("a"), RangeEnd: []byte("c")}}
	if !reflect.DeepEqual(p.Role("app").Permissions, want) || len(p.User("alice").Roles) != 1 || len(p.warnings) != 4 {
		t.Errorf("%+v, with the warnings %q", p.Policy, p.warnings)
	}
}

func TestPoliciesThatTheTargetWouldRefuse(t *testing.T) {
	large := &authpb.Role{Name: []byte("large")}
	for i := range 1100 {
		large.KeyPermission = append(large.KeyPermission, permission(authpb.Permission_READ, fmt.Sprintf("%01000d", i), ""))
	}
	for want, a := range map[string]etcdsnapshot.Auth{
		"at most 1 MiB":     {Roles: []*authpb.Role{large}},
		"at most 255 bytes": {Users: []*authpb.User{{Name: make([]byte, 256)}}},
		`user "slow": the hashed password has a bcrypt cost above 14`: {Users: []*authpb.User{{Name: []byte("slow"), Password: []byte("$2a$15$" + strings.Repeat("x", 53))}}},
		"not UTF-8":                {Roles: []*authpb.Role{{Name: []byte("\xff")}}},
		"root user does not exist": {Enabled: true},
	} {
		if _, err := newPolicy(a); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

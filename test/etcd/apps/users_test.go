package apps

import (
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	read      = clientv3.PermissionType(clientv3.PermRead)
	readWrite = clientv3.PermissionType(clientv3.PermReadWrite)
)

type permission struct {
	kind     clientv3.PermissionType
	key, end string
}

func onPrefix(kind clientv3.PermissionType, prefix string) permission {
	return permission{kind, prefix, clientv3.GetPrefixRangeEnd(prefix)}
}

func (s shell) addRole(root *clientv3.Client, name string, permissions ...permission) {
	s.Helper()
	s.must(root.RoleAdd(s.ctx(), name))
	for _, p := range permissions {
		s.must(root.RoleGrantPermission(s.ctx(), name, p.key, p.end, p.kind))
	}
}

type user struct {
	name, role string
	password   string // empty: the user has a certificate
}

func (s shell) addUser(root *clientv3.Client, u user) {
	s.Helper()
	s.must(root.UserAddWithOptions(s.ctx(), u.name, u.password, &clientv3.UserAddOptions{NoPassword: u.password == ""}))
	s.must(root.UserGrantRole(s.ctx(), u.name, u.role))
}

// denied takes the results of a client's call, which must have been refused for lack of a right.
func (s shell) denied(_ any, err error) {
	s.Helper()
	if !errors.Is(err, rpctypes.ErrPermissionDenied) {
		s.Fatalf("got %v, want %v", err, rpctypes.ErrPermissionDenied)
	}
}

package auth

import "go.etcd.io/etcd/api/v3/authpb"

var accessOfType = map[authpb.Permission_Type]Access{
	authpb.Permission_READ: Read, authpb.Permission_WRITE: Write, authpb.Permission_READWRITE: ReadWrite,
}

// PermissionOf converts etcd's message, and shares its keys. An unknown type gives no access, which GrantPermission refuses.
func PermissionOf(p *authpb.Permission) Permission {
	return Permission{Access: accessOfType[p.GetPermType()], Key: p.GetKey(), RangeEnd: p.GetRangeEnd()}
}

// Proto returns etcd's message for a permission of a policy. It shares the keys.
func (p *Permission) Proto() *authpb.Permission {
	types := [...]authpb.Permission_Type{Read: authpb.Permission_READ, Write: authpb.Permission_WRITE, ReadWrite: authpb.Permission_READWRITE}
	return &authpb.Permission{PermType: types[p.Access], Key: p.Key, RangeEnd: p.RangeEnd}
}

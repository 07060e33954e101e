// Package member describes a node as a member of etcd: what etcd's flags say about it and about its cluster. It also
// has the errors that refuse a change of the members. Package server/node acts on both (initialize_member.go, members.go).
package member

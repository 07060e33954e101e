// Package users has the commands `user`, `role` and `auth`. They call etcd's Auth service, and also take the arguments and flags
// of etcdctl's commands with these names. No command prints a password.
package users

// Package concurrencypb has the messages of etcd's Lock and Election services. etcd keeps these in the module of its
// server, which Kiloraft does not require. The names are etcd's, so a program cannot link both.
package concurrencypb

//go:generate go run -C ../../tools ./protogen api/concurrencypb/lock.proto api/concurrencypb/election.proto

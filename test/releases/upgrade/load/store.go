package main

import (
	"context"
	"time"
)

// store is a client library.
type store interface {
	// get returns the zero version for a key without a value.
	get(ctx context.Context, key string) (version, error)
	scan(ctx context.Context, prefix string) (map[string]version, error)
	put(ctx context.Context, key, value string, lease leaseID) (revision int64, err error)
	delete(ctx context.Context, key string) (revision int64, err error)
	// swap puts value if the key has the expected revision; 0 stands for no value. Otherwise it returns revision 0.
	swap(ctx context.Context, key string, expected int64, value string) (revision int64, err error)
	// transact makes all changes at once. It returns an error if a key is not as expected.
	transact(ctx context.Context, changes []change) (revision int64, err error)

	grant(ctx context.Context) (leaseID, error)
	// confirm returns an error unless a lease is alive.
	confirm(ctx context.Context, lease leaseID) error
	revoke(ctx context.Context, lease leaseID) error
	// openSession grants a lease that the library keeps alive. lost is called if it cannot.
	openSession(ctx context.Context, lost func(error)) (leaseID, error)

	// watch calls observe for each event from the first revision on. It returns only with an error.
	watch(prefix string, observe func(key string, v version) error) error
}

// version is the state of a key.
type version struct {
	value    string
	revision int64
}

type change struct {
	key      string
	expected version
	value    string
}

type leaseID int64

const noLease leaseID = 0

const (
	// sessionTTL is shorter than an upgrade and its way back, so the session lives only if it is kept alive.
	sessionTTL = 20 * time.Second
	// leaseTTL is longer than an operation may take.
	leaseTTL = 2 * patience
)

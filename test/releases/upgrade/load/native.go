package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/client"
)

// native is package client as a store.
type native struct{ client *client.Client }

func openNative(endpoints []string) (store, error) {
	c, err := client.Open(context.Background(), client.Options{Endpoints: endpoints, DialTimeout: patience, Timeout: patience})
	return native{c}, err
}

// versionOf converts the results of a get.
func versionOf(kv client.KeyValue, err error) (version, error) {
	if errors.Is(err, client.ErrNotFound) {
		return version{}, nil
	}
	return version{string(kv.Value), int64(kv.Revision)}, err
}

func (n native) get(ctx context.Context, key string) (version, error) {
	return versionOf(n.client.Get(ctx, []byte(key)))
}

func (n native) scan(ctx context.Context, prefix string) (map[string]version, error) {
	all := map[string]version{}
	for kv, err := range n.client.Scan(ctx, client.ScanOptions{Start: []byte(prefix), End: client.PrefixEnd([]byte(prefix))}) {
		if all[string(kv.Key)], err = versionOf(kv, err); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (n native) put(ctx context.Context, key, value string, lease leaseID) (int64, error) {
	var options []client.CallOption
	if lease != noLease {
		options = append(options, client.WithLease(client.LeaseID(lease)))
	}
	revision, err := n.client.Put(ctx, []byte(key), []byte(value), options...)
	return int64(revision), err
}

func (n native) delete(ctx context.Context, key string) (int64, error) {
	revision, err := n.client.Delete(ctx, []byte(key))
	return int64(revision), err
}

func (n native) swap(ctx context.Context, key string, expected int64, value string) (int64, error) {
	condition := client.IfAbsent()
	if expected != 0 {
		condition = client.IfRevision(client.Revision(expected))
	}
	res, err := n.client.CompareAndSwap(ctx, []byte(key), condition, []byte(value))
	return int64(res.Revision), err
}

func (n native) transact(ctx context.Context, changes []change) (int64, error) {
	revision, err := n.client.Transact(ctx, func(tx *client.Tx) error {
		for _, c := range changes {
			v, err := versionOf(tx.Get([]byte(c.key)))
			if err != nil {
				return err
			}
			if v != c.expected {
				return fmt.Errorf("%s is %v, and the last write was %v", c.key, v, c.expected)
			}
			if err := tx.Put([]byte(c.key), []byte(c.value)); err != nil {
				return err
			}
		}
		return nil
	})
	return int64(revision), err
}

func (n native) grant(ctx context.Context) (leaseID, error) {
	lease, err := n.client.Grant(ctx, leaseTTL)
	return leaseID(lease.ID), err
}

func (n native) confirm(ctx context.Context, lease leaseID) error {
	_, err := n.client.KeepAlive(ctx, client.LeaseID(lease))
	return err
}

func (n native) revoke(ctx context.Context, lease leaseID) error {
	return n.client.Revoke(ctx, client.LeaseID(lease))
}

func (n native) openSession(ctx context.Context, lost func(error)) (leaseID, error) {
	session, err := n.client.NewSession(ctx, sessionTTL)
	if err != nil {
		return noLease, err
	}
	go func() {
		<-session.Done()
		lost(fmt.Errorf("it has ended: %w", session.Err()))
	}()
	return leaseID(session.Lease()), nil
}

func (n native) watch(prefix string, observe func(string, version) error) error {
	w, err := n.client.Watch(context.Background(), client.WatchOptions{Start: []byte(prefix), End: client.PrefixEnd([]byte(prefix)), From: 1})
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		res, err := w.Next()
		if err != nil {
			return err
		}
		for _, e := range res.Events {
			if err := observe(string(e.Key), version{string(e.Value), int64(e.Revision)}); err != nil {
				return err
			}
		}
	}
}

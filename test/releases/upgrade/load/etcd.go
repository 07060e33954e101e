package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// etcd is etcd's client as a store.
type etcd struct{ client *clientv3.Client }

func openEtcd(endpoints []string, certs string) (store, error) {
	spec := &clientv3.ConfigSpec{Endpoints: endpoints, DialTimeout: patience}
	if files := strings.Split(certs, ","); len(files) == 3 {
		spec.Secure = &clientv3.SecureConfig{Cacert: files[0], Cert: files[1], Key: files[2]}
	}
	cfg, err := clientv3.NewClientConfig(spec, zap.NewNop())
	if err != nil {
		return nil, err
	}
	cfg.Logger = zap.NewNop()
	c, err := clientv3.New(*cfg)
	return etcd{c}, err
}

func (e etcd) get(ctx context.Context, key string) (version, error) {
	all, err := e.read(ctx, key)
	return all[key], err
}

func (e etcd) scan(ctx context.Context, prefix string) (map[string]version, error) {
	return e.read(ctx, prefix, clientv3.WithPrefix())
}

func (e etcd) read(ctx context.Context, key string, options ...clientv3.OpOption) (map[string]version, error) {
	res, err := e.client.Get(ctx, key, options...)
	if err != nil {
		return nil, err
	}
	all := map[string]version{}
	for _, kv := range res.Kvs {
		all[string(kv.Key)] = version{string(kv.Value), kv.ModRevision}
	}
	return all, nil
}

func (e etcd) put(ctx context.Context, key, value string, lease leaseID) (int64, error) {
	res, err := e.client.Put(ctx, key, value, clientv3.WithLease(clientv3.LeaseID(lease)))
	if err != nil {
		return 0, err
	}
	return res.Header.Revision, nil
}

func (e etcd) delete(ctx context.Context, key string) (int64, error) {
	res, err := e.client.Delete(ctx, key)
	if err != nil {
		return 0, err
	}
	return res.Header.Revision, nil
}

func (e etcd) swap(ctx context.Context, key string, expected int64, value string) (int64, error) {
	return e.commit(ctx, []change{{key, version{revision: expected}, value}})
}

func (e etcd) transact(ctx context.Context, changes []change) (int64, error) {
	revision, err := e.commit(ctx, changes)
	if err == nil && revision == 0 {
		err = fmt.Errorf("a key of %v does not have the revision of its last write", changes)
	}
	return revision, err
}

// commit returns revision 0 if a key does not have its expected revision.
func (e etcd) commit(ctx context.Context, changes []change) (int64, error) {
	var compares []clientv3.Cmp
	var puts []clientv3.Op
	for _, c := range changes {
		compares = append(compares, clientv3.Compare(clientv3.ModRevision(c.key), "=", c.expected.revision))
		puts = append(puts, clientv3.OpPut(c.key, c.value))
	}
	res, err := e.client.Txn(ctx).If(compares...).Then(puts...).Commit()
	if err != nil || !res.Succeeded {
		return 0, err
	}
	return res.Header.Revision, nil
}

func (e etcd) grant(ctx context.Context) (leaseID, error) { return e.grantFor(ctx, leaseTTL) }

func (e etcd) grantFor(ctx context.Context, ttl time.Duration) (leaseID, error) {
	res, err := e.client.Grant(ctx, int64(ttl.Seconds()))
	if err != nil {
		return noLease, err
	}
	return leaseID(res.ID), nil
}

// confirm does not use KeepAliveOnce, which may fail on a node of commit 6e50a5b that stops.
func (e etcd) confirm(ctx context.Context, lease leaseID) error {
	res, err := e.client.TimeToLive(ctx, clientv3.LeaseID(lease))
	if err == nil && res.TTL <= 0 {
		err = fmt.Errorf("lease %d has ended", lease)
	}
	return err
}

func (e etcd) revoke(ctx context.Context, lease leaseID) error {
	_, err := e.client.Revoke(ctx, clientv3.LeaseID(lease))
	return err
}

func (e etcd) openSession(ctx context.Context, lost func(error)) (leaseID, error) {
	id, err := e.grantFor(ctx, sessionTTL)
	if err != nil {
		return noLease, err
	}
	answers, err := e.client.KeepAlive(context.Background(), clientv3.LeaseID(id))
	if err != nil {
		return noLease, err
	}
	go func() {
		for range answers {
		}
		lost(errors.New("it has ended"))
	}()
	return id, nil
}

func (e etcd) watch(prefix string, observe func(string, version) error) error {
	for res := range e.client.Watch(context.Background(), prefix, clientv3.WithPrefix(), clientv3.WithRev(1)) {
		if err := res.Err(); err != nil {
			return err
		}
		for _, event := range res.Events {
			if err := observe(string(event.Kv.Key), version{string(event.Kv.Value), event.Kv.ModRevision}); err != nil {
				return err
			}
		}
	}
	return errors.New("it has ended without a reason")
}

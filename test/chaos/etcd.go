package main

// One client of each key range uses etcd's client library. It shares its keys and their history with the native ones, so both
// APIs together must be linearizable. Every write that fails counts as undetermined.

import (
	"context"
	"crypto/tls"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/sim"
)

func (c *cluster) clientTLS() (*tls.Config, error) {
	own := c.certs + "/client." + chaosClient
	return transport.TLSInfo{CertFile: own + ".crt", KeyFile: own + ".key", TrustedCAFile: c.certs + "/ca.crt"}.ClientConfig()
}

func openEtcdClient(c *cluster, endpoints ...string) (*clientv3.Client, error) {
	config, err := c.clientTLS()
	if err != nil {
		return nil, err
	}
	return clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: config, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: opTimeout, Logger: zap.NewNop()})
}

// etcdWorker implements registers with etcd's API.
type etcdWorker struct{ *worker }

// wrote counts a write, and returns its error as the history needs it.
func (w etcdWorker) wrote(err error) error {
	if err != nil {
		return errors.Join(shard.ErrUndetermined, err)
	}
	w.etcdWrites.Add(1)
	return nil
}

func (w etcdWorker) put(ctx context.Context, key string) error {
	o := w.begin(shard.KindPut, key, w.value())
	res, err := w.etcd.Put(ctx, key, o.Value)
	if err = w.wrote(err); err == nil {
		o.Revision = shard.Revision(res.Header.Revision)
		w.watchers.acknowledged.Store(o.Revision, key)
	}
	w.recorder.End(o, err)
	return err
}

func (w etcdWorker) delete(ctx context.Context, key string) error {
	o := w.begin(shard.KindDelete, key, "")
	res, err := w.etcd.Delete(ctx, key)
	switch err = w.wrote(err); {
	case err != nil:
	case res.Deleted == 0:
		o.Kind = shard.KindGet // it has no revision, and says that the key was absent
	default:
		o.Revision = shard.Revision(res.Header.Revision)
	}
	w.recorder.End(o, err)
	return err
}

// get records three claims: the value is current, the header has the newest revision, and the key had the value then.
func (w etcdWorker) get(ctx context.Context, key string) (kv client.KeyValue, err error) {
	o := w.begin(shard.KindGet, key, "")
	header := w.recorder.Begin(&sim.Op{Client: w.id, Kind: shard.KindAllocate, Time: o.Time})
	res, err := w.etcd.Get(ctx, key)
	if err == nil {
		w.etcdReads.Add(1)
		kv, header.Revision = firstKeyValue(res.Kvs), shard.Revision(res.Header.Revision)
		o.Found, o.Value, o.Revision = len(res.Kvs) > 0, string(kv.Value), kv.Revision
		w.recorder.AddReads(&sim.RevisionRead{Revision: header.Revision, Key: o.Key, Found: o.Found, Value: o.Value, FoundRevision: o.Revision, RevisionChosen: true, Client: w.id, Time: o.Time})
	}
	w.recorder.End(header, err)
	w.recorder.End(o, err)
	return kv, err
}

// swap is the transaction with which Kubernetes updates an object.
func (w etcdWorker) swap(ctx context.Context, key string, compare shard.Compare, value string) (client.SwapResult, error) {
	condition := clientv3.Compare(clientv3.ModRevision(key), "=", int64(compare.Revision))
	if compare.Kind == shard.CompareValue {
		condition = clientv3.Compare(clientv3.Value(key), "=", string(compare.Value))
	}
	res, err := w.etcd.Txn(ctx).If(condition).Then(clientv3.OpPut(key, value)).Else(clientv3.OpGet(key)).Commit()
	switch err = w.wrote(err); {
	case err != nil:
		return client.SwapResult{}, err
	case res.Succeeded:
		return client.SwapResult{Swapped: true, Revision: shard.Revision(res.Header.Revision)}, nil
	}
	return client.SwapResult{Current: firstKeyValue(res.Responses[0].GetResponseRange().Kvs)}, nil
}

// firstKeyValue returns the zero value for an empty list.
func firstKeyValue(list []*mvccpb.KeyValue) client.KeyValue {
	if len(list) == 0 {
		return client.KeyValue{}
	}
	return nativeEvent(list[0]).KeyValue
}

// nativeEvent returns nil for nil.
func nativeEvent(kv *mvccpb.KeyValue) *client.Event {
	if kv == nil {
		return nil
	}
	e := &client.Event{KeyValue: client.KeyValue{Key: kv.Key, Value: kv.Value, Revision: shard.Revision(kv.ModRevision)}}
	e.Version = uint64(kv.Version)
	return e
}

// watchWithEtcd follows the cluster to its end with one watch, which etcd's client resumes by itself.
func (wl *workload) watchWithEtcd(ctx context.Context, m *mirror) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for res := range wl.etcd.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(1), clientv3.WithPrevKV(), clientv3.WithProgressNotify()) {
		if err := res.Err(); err != nil {
			return err
		}
		// The header says how far the watch has come only if there are no events.
		native := client.WatchResponse{Revision: shard.Revision(res.Header.Revision)}
		for _, event := range res.Events {
			e := nativeEvent(event.Kv)
			e.Deleted, e.Previous = event.Type == clientv3.EventTypeDelete, nativeEvent(event.PrevKv)
			native.Events, native.Revision = append(native.Events, *e), e.Revision
		}
		if err := m.apply(native); err != nil || m.ended {
			return err
		}
	}
	return errors.New("its watch has ended without a reason")
}

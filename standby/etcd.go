package standby

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
	"github.com/kiloraft/kiloraft/shard"
)

// leaseCallsMax bounds the questions for leases that are under way. etcd answers for one lease at a time.
const leaseCallsMax = 1000

// etcd implements Source.
type etcd struct {
	*etcdimport.Reader
	cfg     etcdimport.Etcd
	dialed  *Connections
	proxied atomic.Bool
	members []*member // after checkHandover
}

// OpenEtcd returns an etcd as a source, until ctx ends. It may fail with etcdimport.ErrSourceIsKiloraft.
func OpenEtcd(ctx context.Context, cfg etcdimport.Etcd) (Source, error) {
	e, err := openEtcd(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return e, nil
}

func openEtcd(ctx context.Context, cfg etcdimport.Etcd) (*etcd, error) {
	dialed := new(Connections)
	cfg.DialOptions = append(cfg.DialOptions, dialed.DialOption())
	r, err := etcdimport.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()
	_, err = kiloraftpb.NewClusterClient(r.Conn()).Info(limited, &kiloraftpb.InfoRequest{})
	if err == nil || errors.Is(api.Error(err), shard.ErrDenied) { // it needs a user, or this is its port for etcd's API
		r.Close()
		return nil, etcdimport.ErrSourceIsKiloraft
	}
	return &etcd{Reader: r, cfg: cfg, dialed: dialed}, nil
}

func (e *etcd) Close() {
	e.closeMembers()
	e.Reader.Close()
}

// lowestKey as the end of a range means no end.
var lowestKey = []byte{0}

func readRange(ctx context.Context, r *etcdimport.Reader, q *etcdpb.RangeRequest) (*etcdpb.RangeResponse, error) {
	return etcdimport.Call(ctx, r, etcdpb.NewKVClient(r.Conn()).Range, q)
}

// readHeader makes a linearizable read.
func (e *etcd) readHeader(ctx context.Context, r *etcdimport.Reader) (*etcdpb.ResponseHeader, error) {
	res, err := readRange(ctx, r, &etcdpb.RangeRequest{Key: lowestKey, CountOnly: true})
	if err != nil {
		return nil, err
	}
	return res.Header, e.checkCluster(res.Header)
}

func (e *etcd) checkCluster(h *etcdpb.ResponseHeader) error {
	if err := e.CheckCluster(h); err != nil {
		return otherHistoryf("%v", err)
	}
	return nil
}

func (e *etcd) id(ctx context.Context) (string, error) {
	h, err := e.readHeader(ctx, e.Reader)
	if etcdimport.IsDenied(err) {
		err = fmt.Errorf("%w; set --from-user to a user with the root role", err)
	}
	return fmt.Sprintf("etcd cluster %x", h.GetClusterId()), err
}

func (e *etcd) describe(ctx context.Context, standby *pb.Status) (*pb.Source, error) {
	id, err := e.id(ctx)
	if err != nil {
		return nil, err
	}
	e.detectProxy(ctx)
	alarms, err := e.ownAlarms(ctx, &pb.Fence{Standby: standby.Id})
	if len(alarms) > 0 && standby.Record.Attempt == 0 {
		return nil, errFenceLeft
	}
	return &pb.Source{Id: id, Name: "the etcd at " + strings.Join(e.cfg.Endpoints, ",")}, err
}

func (e *etcd) revision(ctx context.Context) (shard.Revision, error) {
	h, err := e.readHeader(ctx, e.Reader)
	return shard.Revision(h.GetRevision()), err
}

func (e *etcd) count(ctx context.Context, at shard.Revision) (int64, error) {
	q := &etcdpb.RangeRequest{Key: lowestKey, RangeEnd: lowestKey, Revision: int64(at), CountOnly: true}
	r, err := readRange(ctx, e.Reader, q)
	return r.GetCount(), err
}

func rowOf(kv *mvccpb.KeyValue) (shard.Row, error) {
	meta := shard.KeyMeta{
		CreateRevision: shard.Revision(kv.CreateRevision), Version: uint64(kv.Version), Lease: shard.LeaseID(kv.Lease),
	}
	if err := etcdimport.CheckKey(kv); err != nil {
		return shard.Row{}, fmt.Errorf("%w; delete it in etcd, and compact etcd up to that delete", err)
	}
	return shard.Row{
		Key: shard.UserKey(kv.Key), Value: kv.Value, Revision: shard.Revision(kv.ModRevision), KeyMeta: meta,
	}, nil
}

func (e *etcd) first(ctx context.Context, start []byte, at shard.Revision) (shard.Row, error) {
	q := &etcdpb.RangeRequest{Key: shard.MaxKey(start, lowestKey), RangeEnd: lowestKey, Revision: int64(at), Limit: 1}
	r, err := readRange(ctx, e.Reader, q)
	if len(r.GetKvs()) == 0 {
		return shard.Row{}, err
	}
	return rowOf(r.Kvs[0])
}

func (e *etcd) scan(ctx context.Context) (pageReader, error) {
	for range e.cfg.Endpoints { // they answer in turn, so the pages will come from all
		if _, err := e.revision(ctx); err != nil {
			return nil, err
		}
	}
	pages := e.Pages()
	return func(start []byte, at shard.Revision) ([]shard.Row, []byte, error) {
		page, next, err := pages.Read(ctx, shard.MaxKey(start, lowestKey), int64(at))
		if err != nil {
			return nil, nil, err
		}
		rows := make([]shard.Row, len(page.Kvs))
		for i, kv := range page.Kvs {
			if rows[i], err = rowOf(kv); err != nil {
				return nil, nil, err
			}
		}
		return rows, next, e.checkCluster(page.Header)
	}, nil
}

// watch begins one revision early: older versions of etcd omit the deletes of the compacted revision. It needs no
// progress notifications, because each revision has an event.
func (e *etcd) watch(ctx context.Context, after shard.Revision, deliver func(events) error) error {
	return e.Watch(ctx, int64(after), func(r *etcdpb.WatchResponse) error {
		var rows []shard.Row
		var unfit error
		written := map[string]shard.Revision{}
		for _, event := range r.Events {
			if event.Kv.ModRevision <= int64(after) {
				continue
			}
			row, err := rowOf(event.Kv)
			if err != nil {
				return err
			}
			if written[string(row.Key)] == row.Revision { // a shard has one version for each key and revision
				unfit = fmt.Errorf("%w: revision %d writes a key twice", errNoEvents, row.Revision)
			}
			rows, written[string(row.Key)] = append(rows, row), row.Revision
		}
		if len(rows) == 0 {
			return nil
		}
		if err := e.checkCluster(r.Header); err != nil {
			return err
		}
		return deliver(events{rows: rows, complete: rows[len(rows)-1].Revision, unfit: unfit})
	})
}

// hold does nothing: etcd has no such request.
func (*etcd) hold(context.Context, string, shard.Revision) error { return nil }

func (e *etcd) listLeases(ctx context.Context) (leaseSet, error) {
	ids, err := e.LeaseIDs(ctx)
	all := leaseSet{}
	for _, id := range ids {
		if id < 0 {
			return nil, fmt.Errorf("a lease has the negative ID %d: %w; revoke it", id, etcdimport.ErrUnsupported)
		}
		all[uint64(id)] = &pb.Lease{Id: uint64(id)}
	}
	return all, err
}

func (e *etcd) findLeases(ctx context.Context, ids []uint64) (leaseSet, error) {
	seconds := make([]int64, len(ids))
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(leaseCallsMax)
	for i, id := range ids {
		calls.Go(func() (err error) {
			seconds[i], err = e.LeaseTTL(ctx, int64(id))
			return err
		})
	}
	err := calls.Wait()
	found := leaseSet{}
	for i, id := range ids {
		if seconds[i] > 0 {
			found[id] = &pb.Lease{Id: id, TtlNanos: seconds[i] * int64(time.Second)}
		}
	}
	return found, err
}

func (e *etcd) access(ctx context.Context, ageMax time.Duration) (*pb.Access, error) {
	policy, err := e.Users(ctx, ageMax)
	if err != nil {
		return nil, fmt.Errorf("users and roles: %w", err)
	}
	return &pb.Access{Policy: policy, KeepLimits: true}, nil
}

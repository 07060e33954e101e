package etcdapi

// The keys of a snapshot are scanned at one revision, unless that takes so long that the revision could be collected. Then the reader
// moves to the newest revision: it adds the events in between of the keys that it has read, and scans the rest there. The values that
// these events replace stay in the file as history, which etcd's next compaction removes.
//
// Invariant: the file has every key below the cursor as it is at the reader's revision.

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/rpc/await"
)

// A revision is scanned for one in retentionShare of the retention. The rest is left for reading its events.
const retentionShare = 3

// snapshotReader reads the cluster into a snapshot.
type snapshotReader struct {
	client    *client.Client
	policy    Policy
	retention func() time.Duration
	writer    *etcdsnapshot.Writer
	progress  *snapshotProgress

	cursor   []byte
	revision client.Revision
	chosenAt time.Time // the revision was the newest at or after this time
	row      mvccpb.KeyValue
}

func (r *snapshotReader) read(ctx context.Context) (err error) {
	r.chosenAt = time.Now()
	if r.revision, err = r.client.Revision(ctx); err != nil {
		return err
	}
	for {
		complete, err := r.scan(ctx)
		if err != nil {
			return err
		}
		if complete {
			return r.readLeasesAndUsers(ctx)
		}
		if err := r.moveToNewest(ctx); err != nil {
			return err
		}
	}
}

// readLocal reads the keys and leases of the node's own replicas.
func (r *snapshotReader) readLocal(ctx context.Context, local *localState) error {
	r.revision = local.revisions.Newest
	for kv, err := range local.keys(ctx, r.revision) {
		if err == nil {
			err = r.addKey(&kv)
		}
		if err != nil {
			return err
		}
		r.progress.add(snapshotKeyBytes + len(kv.Key) + len(kv.Value))
	}
	return local.eachLease(r.addLease)
}

// close discards what was read.
func (r *snapshotReader) close() {
	if r.writer != nil {
		r.writer.Close()
		r.writer = nil
	}
}

// readLeasesAndUsers is called after the last revision is chosen. So a lease that a key names is listed, unless it has ended.
func (r *snapshotReader) readLeasesAndUsers(ctx context.Context) error {
	if r.policy != nil {
		view, err := await.Result(ctx, r.policy.Read)
		if err != nil {
			return err
		}
		r.writer.SetAuth(toSnapshotAuth(view.Policy()))
	}
	for l, err := range r.client.Leases(ctx) {
		if err == nil && !l.Ending {
			err = r.addLease(l.ID, l.TTL)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// scan reads from the cursor on while the revision is young, and one key at least. It reports whether it has reached the end.
func (r *snapshotReader) scan(ctx context.Context) (complete bool, err error) {
	for kv, err := range r.client.Scan(ctx, client.ScanOptions{Start: r.cursor, Revision: r.revision}) {
		if named, ok := errors.AsType[*client.OpError](err); ok {
			return false, named.Err // it is logged, and the cursor is a stored key
		}
		if err == nil {
			err = r.addKey(&kv)
		}
		if err != nil {
			return false, err
		}
		r.progress.add(snapshotKeyBytes + len(kv.Key) + len(kv.Value))
		if time.Since(r.chosenAt) >= r.retention()/retentionShare {
			r.cursor = append(slices.Clip(kv.Key), 0)
			return false, nil
		}
	}
	return true, nil
}

func (r *snapshotReader) addKey(kv *client.KeyValue) error {
	setKeyValue(&r.row, kv)
	return r.writer.AddKey(&r.row)
}

func (r *snapshotReader) addLease(id client.LeaseID, ttl time.Duration) error {
	return r.writer.AddLease(int64(id), int64((ttl+time.Second-1)/time.Second))
}

func (r *snapshotReader) moveToNewest(ctx context.Context) error {
	watcher, err := r.client.Watch(ctx, client.WatchOptions{End: r.cursor, From: r.revision + 1, Fragments: true})
	if err != nil {
		return err
	}
	defer watcher.Close()
	r.chosenAt = time.Now()
	newest, err := watcher.RequestProgress(ctx)
	if err != nil {
		return err
	}
	for divided := false; r.revision < newest || divided; {
		response, err := watcher.Next()
		if err != nil {
			return err
		}
		for _, e := range response.Events {
			if e.Deleted {
				err = r.writer.AddDelete(e.Key, int64(e.Revision))
			} else {
				err = r.addKey(&e.KeyValue)
			}
			if err != nil {
				return err
			}
		}
		r.revision, divided = max(r.revision, response.Revision), response.Fragment
	}
	return nil
}

// toSnapshotAuth leaves out the token key, with which a reader of the file could act as any user of the running cluster.
func toSnapshotAuth(p *auth.Policy) etcdsnapshot.Auth {
	a := etcdsnapshot.Auth{Enabled: p.Enabled, Revision: p.Revision + 1} // etcd counts from 1
	for _, u := range p.Users {
		a.Users = append(a.Users, &authpb.User{Name: []byte(u.Name), Password: u.PasswordHash, Roles: u.Roles, Options: &authpb.UserAddOptions{NoPassword: u.NoPassword}})
	}
	for _, r := range p.Roles {
		role := &authpb.Role{Name: []byte(r.Name)}
		for _, permission := range r.Permissions {
			role.KeyPermission = append(role.KeyPermission, permission.Proto())
		}
		a.Roles = append(a.Roles, role)
	}
	return a
}

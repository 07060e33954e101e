package kubernetes

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

// Keys below the prefix, beside the collections.
const (
	compactKey  = "compact_rev_key"
	manifestKey = "kiloraft-bench-manifest"
)

// removeChunkKeys is about how many keys one request deletes.
const removeChunkKeys = 5000

// manifest marks a prefix as the benchmark's. It is written first and deleted last.
type manifest struct {
	Pods     uint64 `json:"pods"` // the standing pods that are completely loaded
	PodBytes int    `json:"pod_bytes"`
}

func (r *run) key(name string) []byte { return []byte(r.Prefix + name) }

func (r *run) keyAlone(name string) keyRange { return keyRange{r.key(name), r.key(name + "\x00")} }

// claimPrefix reads or writes the manifest. It fails if the prefix has keys that no run has written.
func (r *run) claimPrefix(ctx context.Context) error {
	answer, err := r.admin.read(ctx, r.forRead(), &pb.RangeRequest{Key: r.key(manifestKey)})
	if err != nil {
		return fmt.Errorf("no endpoint serves etcd's API: %w", err)
	}
	for _, a := range r.apiservers {
		a.compactor.revision = answer.Header.GetRevision()
	}
	mustBeEmpty := []keyRange{prefixRange(r.Prefix)}
	claimed := len(answer.Kvs) > 0 && json.Unmarshal(answer.Kvs[0].Value, &r.manifest) == nil && r.manifest.PodBytes > 0 && r.manifest.Pods <= maxStandingPods
	if claimed {
		mustBeEmpty = r.gaps()
	}
	switch foreign, err := r.admin.anyKey(ctx, mustBeEmpty...); {
	case err != nil:
		return fmt.Errorf("looking for keys in %s: %w", r.Prefix, err)
	case foreign != nil:
		return fmt.Errorf("the prefix %s has keys that the benchmark has not written, like %q; choose another --prefix", r.Prefix, foreign)
	case r.manifest.PodBytes == r.standingBytes():
		return nil
	}
	return r.writeManifest(ctx, 0)
}

// gaps returns the ranges of the prefix in which a run writes nothing.
func (r *run) gaps() (gaps []keyRange) {
	used := []keyRange{r.keyAlone(compactKey), r.keyAlone(manifestKey)}
	for _, c := range r.collections {
		used = append(used, c.keyRange)
	}
	slices.SortFunc(used, func(a, b keyRange) int { return bytes.Compare(a.start, b.start) })
	rest := prefixRange(r.Prefix)
	for _, keys := range used {
		gaps, rest.start = append(gaps, keyRange{rest.start, keys.start}), keys.end
	}
	return append(gaps, rest)
}

func (r *run) writeManifest(ctx context.Context, standingPods uint64) error {
	r.manifest = manifest{Pods: standingPods, PodBytes: r.standingBytes()}
	value, err := json.Marshal(r.manifest)
	if err == nil {
		_, err = r.admin.commit(ctx, r.forChore(), &pb.TxnRequest{Success: []*pb.RequestOp{putOp(r.key(manifestKey), value, 0)}})
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", r.key(manifestKey), err)
	}
	return nil
}

// removeKeys removes the keys of this run and of earlier ones, and the leases of this one's events.
func (r *run) removeKeys(ctx context.Context) error {
	// A read gives up sooner than the requests below if the store is gone.
	if _, err := r.admin.revision(ctx, r.collections[leases]); err != nil {
		return err
	}
	// If the removal does not end, the next run must not count on the standing pods.
	standing := r.manifest.Pods
	if err := r.writeManifest(ctx, 0); err != nil {
		return err
	}
	var chunks []keyRange
	for _, c := range r.collections {
		places := max(c.spread, standing)
		if c.isPerNode() {
			places = uint64(len(c.slots))
		}
		rest := c.keyRange
		for place := uint64(removeChunkKeys); place < places; place += removeChunkKeys {
			end := c.appendPlace(nil, place)
			chunks, rest.start = append(chunks, keyRange{rest.start, end}), end
		}
		chunks = append(chunks, rest)
	}
	var removed atomic.Uint64
	progress := func() Progress { return Progress{Phase: Removing, Done: removed.Load()} }
	err := r.inParallel(ctx, uint64(len(chunks)), choreRequests, progress, func(ctx context.Context, i uint64) error {
		deleted, err := r.deleteRange(ctx, chunks[i])
		removed.Add(uint64(deleted))
		return err
	})
	if err != nil {
		return err
	}
	if err := r.revokeLeases(ctx); err != nil {
		return err
	}
	if _, err := r.deleteRange(ctx, r.keyAlone(compactKey)); err != nil {
		return err
	}
	_, err = r.deleteRange(ctx, r.keyAlone(manifestKey))
	return err
}

func (r *run) deleteRange(ctx context.Context, keys keyRange) (deleted int64, err error) {
	answer, err := call(ctx, r.admin, r.forChore(), func(ctx context.Context, conn *grpc.ClientConn) (*pb.DeleteRangeResponse, error) {
		return pb.NewKVClient(conn).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: keys.start, RangeEnd: keys.end})
	})
	return answer.GetDeleted(), err
}

func (r *run) revokeLeases(ctx context.Context) error {
	for _, a := range r.apiservers {
		for _, g := range a.client(events).lease.mu.granted { // all writers have ended
			_, err := call(ctx, a, r.forChore(), func(ctx context.Context, conn *grpc.ClientConn) (*pb.LeaseRevokeResponse, error) {
				answer, err := pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: g.id})
				if errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) {
					err = nil
				}
				return answer, err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

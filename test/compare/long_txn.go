package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	longTxnKeys    = 10_000
	longTxnRepeats = 9 // three at each node
	// longTxnMargin is how long the other client goes on after a transaction's response. Replicas may write after it.
	longTxnMargin = 200 * time.Millisecond
)

// measureLongTxns measures the part long-txn for one system. etcd has no shards, and is measured twice.
func (c *config) measureLongTxns(ctx context.Context, r *report, s system) error {
	return withCluster(ctx, s, func(cluster *cluster) error {
		store, err := dialEtcdAPI(cluster)
		if err != nil {
			return err
		}
		defer store.close()
		other, err := dialEtcdAPI(cluster)
		if err != nil {
			return err
		}
		defer other.close()
		if err := store.fill(ctx, rangeFill{keys: longTxnKeys, stride: 1, valueBytes: smallValueBytes}); err != nil {
			return err
		}
		for _, shards := range []int{1, 100} {
			if s.name != etcdSystem {
				err := errors.Join(c.keepShards(ctx, cluster), c.splitRange(ctx, cluster, longTxnKeys, shards))
				if err != nil {
					return err
				}
				_ = cluster.waitUntil(ctx, balanceTimeout, func(ctx context.Context) bool {
					return shards == 1 || c.readStatus(ctx, cluster).balanced()
				})
			}
			for _, keys := range []int{longTxnKeys / 10, longTxnKeys} {
				name := words.Count(keys) + " keys in " + words.Plural(shards, "shard")
				for range longTxnRepeats {
					took, waited, err := timeBesidePuts(ctx, store, other, newLongTxn(keys))
					if err != nil {
						return fmt.Errorf("%s: %w", name, err)
					}
					r.LongTxn.note(s.name, name+", ms", took.Seconds()*1e3)
					r.LongTxn.note(s.name, name+": the longest other put, ms", waited.Seconds()*1e3)
				}
			}
		}
		return cluster.exitError()
	})
}

// newLongTxn returns a transaction that compares and puts some keys, which are spread over the range.
func newLongTxn(keys int) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for i := range keys {
		put := &pb.PutRequest{Key: rangeKey(i * longTxnKeys / keys), Value: make([]byte, smallValueBytes)}
		txn.Compare = append(txn.Compare, &pb.Compare{Key: put.Key, Target: pb.Compare_MOD, Result: pb.Compare_LESS,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: math.MaxInt64}})
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	return txn
}

// timeBesidePuts returns the time of a transaction, and the longest of the puts that another client makes one after the
// other. Their key lies in the transaction's last shard.
func timeBesidePuts(ctx context.Context, store, other *etcdAPI,
	txn *pb.TxnRequest) (took, waited time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		began := time.Now()
		response, err := store.kv().Txn(ctx, txn)
		took = time.Since(began)
		if err == nil && !response.Succeeded {
			err = errors.New("a compare has failed")
		}
		bench.Sleep(ctx, longTxnMargin)
		done <- err
	}()
	for len(done) == 0 && err == nil {
		began := time.Now()
		_, err = other.Put(ctx, []byte(otherPrefix), nil)
		waited = max(waited, time.Since(began))
		bench.Sleep(ctx, time.Millisecond)
	}
	err = errors.Join(err, <-done)
	return took, waited, err
}

package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	// growthRanges ranges of keys are filled at once, each by a client. Key i is in range i%growthRanges.
	growthRanges     = 32
	growthKeyBytes   = len(rangeStart) + 2 + 1 + 16
	growthBatchBytes = 64 << 10
	// growthChunkBytes are written between two saves of the progress. After a crash they are written again.
	growthChunkBytes = 32 << 20
)

// appendKey appends the i-th key in the order of the fill.
func (g *growthConfig) appendKey(b []byte, i int) []byte {
	position := uint64(i / growthRanges)
	if g.random {
		position *= 0x9e3779b97f4a7c15 // odd, so no two positions collide
	}
	b = hex.AppendEncode(append(b, rangeStart...), []byte{byte(i % growthRanges)})
	return hex.AppendEncode(append(b, '/'), binary.BigEndian.AppendUint64(make([]byte, 0, 8), position))
}

// appendValue appends a value that does not compress.
func (g *growthConfig) appendValue(b []byte) []byte {
	end := len(b) + g.valueBytes
	for len(b) < end {
		b = binary.LittleEndian.AppendUint64(b, rand.Uint64())
	}
	return b[:end]
}

// fillAndSettle writes the missing keys. Then the node finishes what the fill, or another binary, has left to do.
func (s *growthStore) fillAndSettle(ctx context.Context) error {
	filling := s.Filled < s.Keys
	if err := s.fill(ctx); err != nil {
		return err
	}
	cost, err := s.costOf("settle", func() error { return s.settle(ctx) })
	if err != nil {
		return err
	}
	keys := float64(s.Keys)
	if filling {
		s.FillCPU, s.FillWritten = s.FillCPU+cost.CPU, s.FillWritten+cost.Written
		// The next start replays the fill's WAL, and compacts. No measured one must do that.
		if err := s.startCold(ctx); err != nil {
			return err
		}
		if err := s.settle(ctx); err != nil {
			return err
		}
	}
	s.note(growthFillRate, keys/s.FillTime.Seconds())
	s.note(growthFillCPU, s.FillCPU.Seconds()*1e6/keys)
	s.note(growthAmplification, float64(s.FillWritten)/keys/float64(growthKeyBytes+s.growth.valueBytes))
	space := s.cluster.diskSpace()
	shards, tables, blobs := s.layout(ctx)
	s.note(growthDisk, float64(space.data+space.other)/mebibyte)
	s.note(growthShards, float64(shards))
	s.note(growthTables, float64(tables))
	s.note(growthBlobs, float64(blobs))
	return nil
}

// settle waits until the node has counted its keys, and is at rest.
func (s *growthStore) settle(ctx context.Context) error {
	if err := s.awaitFirstPage(ctx); err != nil {
		return err
	}
	return s.cluster.awaitRest(ctx, growthTimeout)
}

// batchWriter writes some pairs, and does not keep them.
type batchWriter func(context.Context, []client.KeyValue) error

func (s *growthStore) fill(ctx context.Context) error {
	write := s.writeTransactions
	if s.System != etcdSystem {
		native, err := client.Open(ctx, client.Options{Endpoints: s.cluster.endpoints()})
		if err != nil {
			return err
		}
		defer native.Close()
		write = func(ctx context.Context, pairs []client.KeyValue) error {
			_, errs := native.MultiPut(ctx, pairs)
			return cmp.Or(errs...)
		}
	}
	for tenth := 1; tenth <= 10; tenth++ {
		end := s.Keys * tenth / 10
		if s.Filled >= end {
			continue
		}
		keys, before := float64(end-s.Filled), s.FillTime
		cost, err := s.costOf("fill", func() (err error) {
			for s.Filled < end && err == nil {
				chunkEnd := min(end, s.Filled+growthChunkBytes/(growthKeyBytes+s.growth.valueBytes))
				err = errors.Join(s.fillChunk(ctx, write, chunkEnd), ctx.Err())
			}
			return err
		})
		if err != nil {
			return err
		}
		shards, tables, blobs := s.layout(ctx)
		logf("%s  %d/10: %s keys/s; %s µs of CPU and %s B written per key; %s MiB resident; "+
			"%d shards, %d tables, %d blob files, %d descriptors", s.heading(), tenth,
			numberText(keys/(s.FillTime-before).Seconds()), numberText(cost.CPU.Seconds()*1e6/keys),
			numberText(float64(cost.Written)/keys), words.Count(cost.Memory>>20),
			shards, tables, blobs, cost.Descriptors)
	}
	return nil
}

// fillChunk writes the keys up to end, and saves the progress. An interrupt lets it finish, so no key is written twice.
func (s *growthStore) fillChunk(ctx context.Context, write batchWriter, end int) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), largeReadTimeout)
	defer cancel()
	before, err := s.activity()
	if err != nil {
		return err
	}
	began := time.Now()
	group, ctx := errgroup.WithContext(ctx)
	for offset := range growthRanges {
		group.Go(func() error { return s.growth.fillRange(ctx, write, s.Filled+offset, end) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	after, err := s.activity()
	if err != nil {
		return err
	}
	s.Filled = end
	s.FillTime += time.Since(began)
	s.FillCPU += after.CPU - before.CPU
	s.FillWritten += after.Written - before.Written
	return s.save(s.dir)
}

// fillRange writes the keys from first to end that are in the range of first.
func (g *growthConfig) fillRange(ctx context.Context, write batchWriter, first, end int) error {
	var pairs []client.KeyValue
	var buffer []byte
	for i := first; i < end; {
		pairs, buffer = pairs[:0], buffer[:0]
		for ; i < end && len(buffer) < growthBatchBytes; i += growthRanges {
			start := len(buffer)
			buffer = g.appendValue(g.appendKey(buffer, i))
			pair := buffer[start:]
			pairs = append(pairs, client.KeyValue{Key: pair[:growthKeyBytes], Value: pair[growthKeyBytes:]})
		}
		if err := write(ctx, pairs); err != nil {
			return err
		}
	}
	return nil
}

func (s *growthStore) writeTransactions(ctx context.Context, pairs []client.KeyValue) error {
	puts := make([]*pb.RequestOp, len(pairs))
	for i, p := range pairs {
		puts[i] = putRequest(p.Key, p.Value)
	}
	for chunk := range slices.Chunk(puts, rangeBatchKeys) {
		if _, err := s.api.kv().Txn(ctx, &pb.TxnRequest{Success: chunk}); err != nil {
			return err
		}
	}
	return nil
}

func putRequest(key, value []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value}}}
}

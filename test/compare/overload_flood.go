package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
)

const (
	// floodCommand makes this program generate a flood. In the bystanders' process, the flood would starve them.
	floodCommand = "flood"

	floodDeadline = 2 * time.Second // of each attempt
	floodAttempts = 2
	// floodWarmup is not measured. Until the first deadline passes, a store cannot waste work on abandoned requests.
	floodWarmup      = floodDeadline
	floodPeakClients = 32
	floodClientsMax  = 50_000

	floodKeys, floodListKeys = 10_000, 500

	// A store has recovered at the first of recoveryProbes consecutive requests with a normal latency.
	recoveryProbes   = 5
	recoveryInterval = 100 * time.Millisecond
	recoveryTimeout  = 10 * time.Second
)

// floodTask is the input of floodCommand.
type floodTask struct {
	Endpoints []string // one for each connection
	Lists     bool     // instead of transactions
	Rate      float64  // 0: closed loop
	Duration  time.Duration
}

// floodResult is the output of floodCommand. A request and its retry count as one.
type floodResult struct {
	OfferedPerSec   float64  `json:"offered_per_sec"` // below the task's rate if the generator fell behind
	GoodPerSec      float64  `json:"good_per_sec"`
	Successes       uint64   `json:"successes"` // including those outside the measured time
	Errors          uint64   `json:"errors"`    // likewise
	FirstErrors     []string `json:"first_errors"`
	P99Millis       float64  `json:"p99_ms"`
	RecoverySeconds float64  `json:"recovery_seconds"` // -1: not within recoveryTimeout
}

func floodMain() int {
	if err := runFloodTask(context.Background()); err != nil {
		logf("flood: %v", err)
		return 1
	}
	return 0
}

func runFloodTask(ctx context.Context) error {
	var t floodTask
	if err := json.NewDecoder(os.Stdin).Decode(&t); err != nil {
		return err
	}
	method, requests, err := t.requests()
	if err != nil {
		return err
	}
	api, err := dialEndpoints(t.Endpoints)
	if err != nil {
		return err
	}
	defer api.close()
	for range api.conns {
		if _, err := api.kv().Range(ctx, &pb.RangeRequest{Key: rangeKey(0), Serializable: true}); err != nil {
			return fmt.Errorf("connecting: %w", err)
		}
	}
	f := &flood{send: func(ctx context.Context) error {
		return api.conn().Invoke(ctx, method, requests[rand.N(len(requests))], &emptypb.Empty{})
	}}
	result, err := f.run(ctx, t.Rate, t.Duration)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}

// requests returns requests that are already encoded, as the unknown fields of empty messages. Encoding each one
// anew would take much of the CPU that the servers share with the generator.
func (t floodTask) requests() (method string, requests []*emptypb.Empty, err error) {
	for batch := range (floodKeys - floodListKeys) / rangeBatchKeys {
		var request proto.Message
		if t.Lists {
			first := batch * rangeBatchKeys
			method = pb.KV_Range_FullMethodName
			request = &pb.RangeRequest{Key: rangeKey(first), RangeEnd: rangeKey(first + floodListKeys)}
		} else {
			method, request = pb.KV_Txn_FullMethodName, floodFill.txn(batch)
		}
		encoded, err := proto.Marshal(request)
		if err != nil {
			return "", nil, err
		}
		requests = append(requests, &emptypb.Empty{})
		requests[batch].ProtoReflect().SetUnknown(encoded)
	}
	return method, requests, nil
}

var floodFill = rangeFill{keys: floodKeys, stride: 1, valueBytes: smallValueBytes}

// flood sends a request for each put that package bench schedules. It counts requests when they really begin and
// end, because bench goes by their scheduled time, which an overloaded generator misses.
type flood struct {
	bench.Client // nil: the workload put needs only Put
	send         func(context.Context) error

	start, end time.Time       // of the measured time
	offered    atomic.Uint64   // requests that began within it
	good       bench.Histogram // requests that succeeded within it
	successes  atomic.Uint64
}

func (f *flood) run(ctx context.Context, rate float64, duration time.Duration) (*floodResult, error) {
	normal, err := f.normalLatency(ctx)
	if err != nil {
		return nil, fmt.Errorf("before the flood: %w", err)
	}
	clients := floodPeakClients
	if rate > 0 { // enough to keep the schedule even if every attempt times out
		clients = min(clients+int(rate*floodAttempts*floodDeadline.Seconds()), floodClientsMax)
	}
	f.start = time.Now().Add(floodWarmup)
	f.end = f.start.Add(duration)
	var recovery float64
	var probing sync.WaitGroup
	probing.Go(func() { recovery = f.awaitRecovery(ctx, normal) })
	r, err := bench.Run(ctx, f, bench.Config{Workload: bench.Put, Distribution: bench.Uniform, Keys: 1,
		Clients: clients, Rate: rate, Duration: floodWarmup + duration, Timeout: loadTimeout})
	probing.Wait()
	if err != nil {
		return nil, err
	}
	good, latency := f.good.Summary()
	return &floodResult{
		OfferedPerSec: float64(f.offered.Load()) / duration.Seconds(),
		GoodPerSec:    float64(good) / duration.Seconds(),
		Successes:     f.successes.Load(), Errors: r.Errors, FirstErrors: r.FirstErrors,
		P99Millis: latency.P99, RecoverySeconds: recovery,
	}, nil
}

func (f *flood) Put(ctx context.Context, _, _ []byte, _ ...client.CallOption) (_ client.Revision, err error) {
	began := time.Now()
	if f.measuring() {
		f.offered.Add(1)
	}
	for range floodAttempts {
		if _, err = f.attempt(ctx); err == nil {
			if f.measuring() {
				f.good.Record(time.Since(began))
			}
			f.successes.Add(1)
			break
		}
	}
	return 0, err
}

func (f *flood) measuring() bool {
	now := time.Now()
	return !now.Before(f.start) && now.Before(f.end)
}

func (f *flood) attempt(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, floodDeadline)
	defer cancel()
	began := time.Now()
	err := f.send(ctx)
	return time.Since(began), err
}

// normalLatency measures the idle store, and returns the highest latency that counts as normal.
func (f *flood) normalLatency(ctx context.Context) (time.Duration, error) {
	var latencies []float64
	for range recoveryProbes {
		took, err := f.attempt(ctx)
		if err != nil {
			return 0, err
		}
		latencies = append(latencies, float64(took))
	}
	return 3*time.Duration(median(latencies)) + 50*time.Millisecond, nil
}

// awaitRecovery returns the seconds from the end of the flood until latency is normal, or -1.
func (f *flood) awaitRecovery(ctx context.Context, normal time.Duration) float64 {
	bench.Sleep(ctx, time.Until(f.end))
	var recovery time.Duration
	for streak := 0; streak < recoveryProbes; {
		took, err := f.attempt(ctx)
		bench.Sleep(ctx, recoveryInterval)
		streak++
		if err != nil || took > normal {
			streak, recovery = 0, time.Since(f.end)
		}
		if recovery > recoveryTimeout || ctx.Err() != nil {
			return -1
		}
	}
	return recovery.Seconds()
}

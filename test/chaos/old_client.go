package main

// In a run with --upgrade, one client of each key range, one that transfers money and one watcher use the package client
// of the old commit. It runs in a process of its own: command oldclient.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// oldClient is a running command oldclient. It is safe for concurrent use.
type oldClient struct {
	process  *subprocess.Process
	rpc      *rpc.Client
	failures *failures

	operations, transfers atomic.Int64 // that were done
}

// oldRequest and oldAnswer have the fields of that command's Request and Answer.
type oldRequest struct {
	Timeout    time.Duration
	Key, Value []byte
	Compare    shard.Compare
	Accounts   [][]byte
}

type oldAnswer struct {
	Error, Class string
	KeyValue     client.KeyValue
	Swap         client.SwapResult
	Watch        client.WatchResponse
}

// oldErrors has today's error for each class of an answer.
var oldErrors = map[string]error{
	"undetermined": shard.ErrUndetermined,
	"not found":    client.ErrNotFound,
	"deadline":     context.DeadlineExceeded,
	"disk full":    &client.DiskFullError{},
	"":             errors.New("refused"),
}

func startOldClient(c *cluster, program string) (*oldClient, error) {
	cmd := exec.Command(program, "-endpoints", c.EndpointList(), "-certs-dir", c.certs, "-client", chaosClient)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	requests, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	answers, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p, err := subprocess.Start(cmd, "")
	if err != nil {
		return nil, fmt.Errorf("the old client: %w", err)
	}
	return &oldClient{process: p, failures: c.failures, rpc: rpc.NewClient(struct {
		io.Reader
		io.WriteCloser
	}{answers, requests})}, nil
}

func (o *oldClient) close() {
	o.process.Kill() // its watch may wait for ever
}

// call makes an operation with opTimeout. It waits for the answer, which alone has the outcome.
func (o *oldClient) call(method string, q oldRequest) (a oldAnswer, err error) {
	q.Timeout = opTimeout
	if err := o.rpc.Call("Service."+method, &q, &a); err != nil {
		o.failures.fail("the old client has ended: %v", err)
		return a, errors.Join(shard.ErrUndetermined, err)
	}
	if err = a.err(); err == nil {
		o.operations.Add(1)
	}
	return a, err
}

func (a *oldAnswer) err() error {
	if a.Error == "" {
		return nil
	}
	return fmt.Errorf("the old client: %s (%w)", a.Error, oldErrors[a.Class])
}

// Put, Delete and Get implement keyClient.

func (o *oldClient) Put(_ context.Context, key, value []byte, _ ...client.CallOption) (shard.Revision, error) {
	a, err := o.call("Put", oldRequest{Key: key, Value: value})
	return a.KeyValue.Revision, err
}

func (o *oldClient) Delete(_ context.Context, key []byte, _ ...client.CallOption) (shard.Revision, error) {
	a, err := o.call("Delete", oldRequest{Key: key})
	return a.KeyValue.Revision, err
}

func (o *oldClient) Get(_ context.Context, key []byte, _ ...client.CallOption) (client.KeyValue, error) {
	a, err := o.call("Get", oldRequest{Key: key})
	return a.KeyValue, err
}

// oldWorker implements registers with the old client.
type oldWorker struct{ *worker }

func newOldWorker(w *worker) oldWorker {
	w.keys = w.old
	return oldWorker{w}
}

func (w oldWorker) swap(_ context.Context, key string, compare shard.Compare, value string) (client.SwapResult, error) {
	a, err := w.old.call("Swap", oldRequest{Key: []byte(key), Value: []byte(value), Compare: compare})
	return a.Swap, err
}

func (o *oldClient) transfer(_ context.Context, accounts [][]byte) error {
	_, err := o.call("Transfer", oldRequest{Accounts: accounts})
	if err == nil {
		o.transfers.Add(1)
	}
	return err
}

// watch follows the cluster to its end with one watch.
func (o *oldClient) watch(ctx context.Context, m *mirror) error {
	for !m.ended {
		var a oldAnswer
		select {
		case call := <-o.rpc.Go("Service.Next", &oldRequest{}, &a, nil).Done:
			if err := errors.Join(call.Error, a.err()); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := m.apply(a.Watch); err != nil {
			return err
		}
	}
	return nil
}

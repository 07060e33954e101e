// Package contract checks what clients of etcd v3 rely on, from outside. etcd passes it. It needs
// nothing but servers that run:
//
//	ETCD_ENDPOINTS=127.0.0.1:2379,… go test ./contract
//
// Keys are under prefixes of their own. Tests named Quiet… count on nobody else writing meanwhile.
package contract

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/test/etcd/cli"
)

var split = flag.Bool("split", false, "divide the keys of each test between shards, with the binary KILORAFT")

func endpoints() []string {
	e := os.Getenv("ETCD_ENDPOINTS")
	if e == "" {
		fmt.Fprintln(os.Stderr, "ETCD_ENDPOINTS is not set")
		os.Exit(2)
	}
	return strings.Split(e, ",")
}

// env is what one test works with.
type env struct {
	*testing.T
	ctx    context.Context
	c      *clientv3.Client
	conn   *grpc.ClientConn // to the first endpoint, without clientv3's retries
	kv     pb.KVClient
	prefix string
}

func setup(t *testing.T) *env {
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	c, err := clientv3.New(clientv3.Config{Endpoints: endpoints(), DialTimeout: 10 * time.Second, Logger: zap.NewNop()})
	e := &env{T: t, ctx: ctx, c: c, prefix: fmt.Sprintf("contract/%s/%x/", t.Name(), rand.Uint32())}
	e.must(err)
	e.conn, err = grpc.NewClient(endpoints()[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	e.must(err)
	e.kv = pb.NewKVClient(e.conn)
	t.Cleanup(func() {
		c.Delete(ctx, e.prefix, clientv3.WithPrefix())
		c.Close()
		e.conn.Close()
		cancel()
	})
	if *split {
		e.splitShards()
	}
	return e
}

func (e *env) splitShards() {
	args := []any{"shard", "split"}
	for _, at := range []string{"1", "4", "b", "c", "l2"} {
		args = append(args, "--at", e.key(at))
	}
	e.must(cli.Run(e.ctx, endpoints()[0], nil, args...))
}

func (e *env) key(s string) string   { return e.prefix + s }
func (e *env) bytes(s string) []byte { return []byte(e.prefix + s) }

func (e *env) must(err error) {
	e.Helper()
	if err != nil {
		e.Fatal(err)
	}
}

// put returns the revision.
func (e *env) put(key, value string, opts ...clientv3.OpOption) int64 {
	e.Helper()
	r, err := e.c.Put(e.ctx, e.key(key), value, opts...)
	e.must(err)
	return r.Header.Revision
}

func (e *env) want(what string, got, want any) {
	e.Helper()
	if g, w := fmt.Sprint(got), fmt.Sprint(want); g != w {
		e.Errorf("%s: got %s, want %s", what, g, w)
	}
}

// refused checks a status down to its text: clientv3 knows errors by their text.
func (e *env) refused(what string, err, want error) {
	e.Helper()
	g, w := status.Convert(err), status.Convert(want)
	if err == nil || g.Code() != w.Code() || g.Message() != w.Message() {
		e.Errorf("%s: got %v, want %v", what, err, want)
	}
}

// keys gives the keys of a response without the prefix.
func (e *env) keys(r *clientv3.GetResponse) (s []string) {
	for _, kv := range r.Kvs {
		s = append(s, strings.TrimPrefix(string(kv.Key), e.prefix))
	}
	return s
}

package server

import (
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// startEtcd starts the only node of a new cluster with a number of shards, and returns etcd's client for it. Its ActiveConnection
// serves all other gRPC services too.
func startEtcd(t *testing.T, shards int) *clientv3.Client {
	return etcdClient(t, addressOf(startServerWith(t, shards, func(*Config) {})))
}

// addressOf returns the address of a connection from startServer.
func addressOf(conn *grpc.ClientConn) string {
	return strings.TrimPrefix(conn.Target(), "passthrough:///")
}

// etcdClient returns etcd's client, which is closed at the end of the test.
func etcdClient(t *testing.T, endpoints ...string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop(), MaxCallSendMsgSize: 128 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

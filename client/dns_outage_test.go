package client_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/dnstest"
)

var nameServer = dnstest.Install()

func TestNodesAreFirstUsedWhileDNSIsDown(t *testing.T) {
	cluster := routertest.NewCluster(1, 3, 13)
	stubs := serveCluster(t, cluster)
	host := func(n shard.NodeID) string { return fmt.Sprintf("n%d%s", n, dnstest.Domain) }
	cluster.Address = func(n shard.NodeID) string {
		return strings.Replace(stubs[n-1].listener.Addr().String(), "127.0.0.1", host(n), 1)
	}
	c := openGRPC(t, cluster)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for !nameServer.HasResolved(host(2)) || !nameServer.HasResolved(host(3)) {
		if err := retry.Sleep(ctx, time.Millisecond); err != nil {
			t.Fatal("the client has not resolved the other nodes")
		}
	}
	nameServer.Down.Store(true)
	defer nameServer.Down.Store(false)
	for key := range byte(255) {
		if _, err := c.Put(ctx, []byte{key}, nil); err != nil {
			t.Fatal(err)
		}
	}
}

func TestANewClientDoesNotDialADeletedName(t *testing.T) {
	const host = "deleted" + dnstest.Domain
	cluster := routertest.NewCluster(1, 1, 1)
	endpoint := strings.Replace(serveCluster(t, cluster)[0].listener.Addr().String(), "127.0.0.1", host, 1)
	open := func() error {
		c, err := client.Open(t.Context(), client.Options{Endpoints: []string{endpoint},
			Dialer: router.NewGRPCDialer(insecure.NewCredentials()), DialTimeout: time.Second})
		if err == nil {
			err = c.Close()
		}
		return err
	}
	if err := open(); err != nil {
		t.Fatal(err)
	}
	nameServer.Delete(t, host)
	if err := open(); err == nil || !strings.Contains(err.Error(), "no such host") {
		t.Errorf("got %v", err)
	}
}

package server_test

import (
	"context"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/dnstest"
)

// The members' URLs and certificates have only host names.
func TestFailoverWhileDNSIsDown(t *testing.T) {
	cputest.Long(t)
	nodes, ca := newEtcdNodes(t, 3, 3), certstest.NewAuthority(t, "etcd")
	for _, n := range nodes {
		host := n.cfg.Member.Name + dnstest.Domain
		n.cfg.Advertise = strings.Replace(n.cfg.Listen, "127.0.0.1", host, 1)
		n.cfg.Member.PeerURLs[0] = "https://" + n.cfg.Advertise
		n.trust(peerConfig(ca, ca.Issue(host, certstest.Options{Server: true, Host: host})))
	}
	startEtcdNodes(nodes...)
	config := ca.ClientConfig(ca.Issue("client", certstest.Options{Server: true}))
	config.ServerName = ""
	c := must(client.Open(t.Context(), client.Options{Endpoints: []string{nodes[0].cfg.Advertise}, TLS: config,
		Logger: nodes[0].cfg.Logger}))
	defer c.Close()

	server.NameServer.Down.Store(true)
	defer server.NameServer.Down.Store(false)
	nodes[0].stop()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := c.Put(ctx, []byte("k"), nil); err != nil {
		t.Errorf("the Go client: %v", err)
	}
	for _, n := range nodes[1:] {
		if _, err := n.Put(ctx, &etcdpb.PutRequest{Key: []byte("k")}); err != nil {
			t.Errorf("member %s: %v", n.cfg.Member.Name, err)
		}
	}
}

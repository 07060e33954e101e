package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// cluster is reached as its users reach it: by the command line, and by etcd's API as JSON.
type cluster struct {
	*localcluster.Cluster[*node]
	web   *http.Client
	token string // for etcd's API
	entry int    // the index of the node that gets the calls of etcd's API
}

type node struct {
	localcluster.Node
	etcd string // the address of its port for etcd's clients
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{Cluster: &localcluster.Cluster[*node]{Binary: *binary, Dir: t.TempDir(), Flags: []string{"--timeout", "1m"}},
		web: &http.Client{Timeout: patience, Transport: &http.Transport{MaxIdleConnsPerHost: 64}}}
	t.Cleanup(c.Close)
	t.Cleanup(c.web.CloseIdleConnections)
	return c
}

// startCluster starts three nodes, whose IDs are in the order of cluster.Nodes.
func startCluster(t *testing.T, shards int) *cluster {
	c := newCluster(t)
	for i := range 3 {
		etcd := porttest.Reserve(t)
		flags := []string{"--insecure", "--listen-client-urls", "http://" + etcd, "--allow-plaintext"}
		if i > 0 {
			flags = append(flags, "--join", c.Nodes[0].Address)
		}
		n := c.startNode(t, flags...)
		if n.etcd = etcd; i == 0 {
			c.run(t, "init", "--shards", strconv.Itoa(shards), "--timeout", "5m")
		}
		if _, err := n.Process().AwaitLog(patience, "serving requests", "console=http://"+n.Address+"/console/"); err != nil {
			t.Fatalf("%v:\n%s", err, n.Tail(20))
		}
	}
	c.awaitHealth(t)
	return c
}

func (c *cluster) startNode(t *testing.T, flags ...string) *node {
	n := &node{Node: localcluster.Node{HTTP: porttest.Reserve(t), Flags: flags}}
	if err := errors.Join(c.Add(n), n.Start(*binary)); err != nil {
		t.Fatalf("%v; `make console-test` builds the binary", err)
	}
	return n
}

// revive starts the nodes that were killed, and waits until the cluster is healthy.
func (c *cluster) revive(t *testing.T) {
	for _, n := range c.Nodes {
		if n.Running() {
			continue
		}
		if err := n.Start(*binary); err != nil {
			t.Fatal(err)
		}
	}
	c.awaitHealth(t)
}

func (c *cluster) awaitHealth(t *testing.T) { c.run(t, "status", "--wait", "--timeout", "10m") }

// console returns the address of the first node's console.
func (c *cluster) console() string { return "http://" + c.Nodes[0].Address + "/console/" }

// run runs a command, and returns what it has printed.
func (c *cluster) run(t *testing.T, args ...string) string {
	t.Helper()
	output := c.Output(context.Background(), args...)
	if output.Code != 0 {
		t.Fatalf("kiloraft %.200q: exit code %d: %s%s", args, output.Code, output.Stdout, output.Stderr)
	}
	return output.Stdout
}

// message is a request of etcd's API. A []byte becomes base64.
type message = map[string]any

// post calls etcd's API.
func (c *cluster) post(ctx context.Context, path string, request message) (response message, err error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+c.Nodes[c.entry].Address+"/v3/"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if c.token != "" {
		q.Header.Set("Authorization", c.token)
	}
	r, err := c.web.Do(q)
	if err != nil {
		return nil, err
	}
	defer r.Body.Close()
	if body, err = io.ReadAll(r.Body); err != nil || r.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s %s %v", path, r.Status, body, err)
	}
	return response, json.Unmarshal(body, &response)
}

// call is post for a request that must succeed.
func (c *cluster) call(t *testing.T, path string, request message) message {
	t.Helper()
	response, err := c.post(t.Context(), path, request)
	if err != nil {
		t.Fatal(err)
	}
	return response
}

// as returns the cluster for the calls of a user.
func (c *cluster) as(t *testing.T, user, password string) *cluster {
	return &cluster{Cluster: c.Cluster, web: c.web, token: c.call(t, "auth/authenticate", message{"name": user, "password": password})["token"].(string)}
}

// atLeaderOf returns the cluster for calls that reach a shard's leader. A follower may answer a read itself.
func (c *cluster) atLeaderOf(t *testing.T, shardID string) *cluster {
	t.Helper()
	var shard struct{ Leader int }
	if text := c.run(t, "shard", "show", shardID, "-o", "json"); json.Unmarshal([]byte(text), &shard) != nil || shard.Leader == 0 {
		t.Fatalf("no leader in %s", text)
	}
	return &cluster{Cluster: c.Cluster, web: c.web, token: c.token, entry: shard.Leader - 1}
}

// repeat makes a request again and again, with a pause, until the test ends or the result is called.
func (c *cluster) repeat(t *testing.T, pause time.Duration, path string, request message) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var client sync.WaitGroup
	client.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(pause) {
			if _, err := c.post(context.WithoutCancel(ctx), path, request); err != nil {
				t.Error(err)
				return
			}
		}
	})
	t.Cleanup(client.Wait)
	return func() { cancel(); client.Wait() }
}

func (c *cluster) put(t *testing.T, key, value string) {
	t.Helper()
	c.call(t, "kv/put", message{"key": []byte(key), "value": []byte(value)})
}

// shardOf returns the ID of the shard that has a key, which is written as the command line reads it.
func (c *cluster) shardOf(t *testing.T, key string) string {
	t.Helper()
	var shard struct{ ID json.Number }
	if text := c.run(t, "shard", "show", "--key", key, "-o", "json"); json.Unmarshal([]byte(text), &shard) != nil || shard.ID == "" {
		t.Fatalf("no ID in %s", text)
	}
	return shard.ID.String()
}

// escaped returns a key as the command line and the console's addresses read it.
func escaped(key string) string {
	var text strings.Builder
	for _, b := range []byte(key) {
		if b <= ' ' || b > '~' || b == '\\' {
			fmt.Fprintf(&text, `\x%02x`, b)
		} else {
			text.WriteByte(b)
		}
	}
	return text.String()
}

// patience bounds every wait. No test asserts a speed.
const patience = time.Minute

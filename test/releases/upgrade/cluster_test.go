//go:build releases

package upgrade

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// cluster is nodes on loopback addresses. Its methods use today's command line.
type cluster struct {
	t     *testing.T
	nodes []*node
}

// found returns a cluster of one node, which the command line of the same binary has initialized.
func found(t *testing.T, binary string, initFlags ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, nodes: []*node{newNode(t).start(binary)}}
	c.mustRunWith(binary, nil, append([]string{"init"}, initFlags...)...)
	c.nodes[0].awaitReady()
	return c
}

// startCluster returns a healthy cluster whose nodes run one binary. nodes[i] has the ID i+1.
func startCluster(t *testing.T, binary string, nodes int) *cluster {
	t.Helper()
	c := found(t, binary)
	for range nodes - 1 {
		c.join(binary)
	}
	c.awaitHealthy()
	return c
}

// join adds a node, and waits until it has its ID.
func (c *cluster) join(binary string) *node {
	c.t.Helper()
	n := newNode(c.t, "--join", c.endpoints()).start(binary)
	c.nodes = append(c.nodes, n)
	n.awaitReady()
	return n
}

func (c *cluster) endpoints() string {
	var all []string
	for _, n := range c.nodes {
		all = append(all, n.address)
	}
	return strings.Join(all, ",")
}

// through returns the cluster as a caller sees it who knows only some nodes.
func (c *cluster) through(nodes ...*node) *cluster { return &cluster{t: c.t, nodes: nodes} }

func (c *cluster) run(args ...string) output { return c.runWith(today, args...) }

func (c *cluster) runWith(binary string, args ...string) output {
	return run(c.t, binary, append([]string{"--endpoints", c.endpoints(), "--timeout", releasetest.Patience.String()}, args...)...)
}

// mustRun runs a command that must succeed, and decodes its JSON document into v unless that is nil.
func (c *cluster) mustRun(v any, args ...string) {
	c.t.Helper()
	c.mustRunWith(today, v, args...)
}

func (c *cluster) mustRunWith(binary string, v any, args ...string) {
	c.t.Helper()
	if err := c.runWith(binary, append(args, "-o", "json")...).decode(v); err != nil {
		c.t.Fatalf("%s %v: %v", binary, args, err)
	}
}

// decode decodes what a command has printed, even if it has failed.
func (o output) decode(v any) (err error) {
	if v != nil {
		err = json.Unmarshal([]byte(o.stdout), v)
	}
	if o.code != 0 {
		return fmt.Errorf("exit code %d: %s%s", o.code, o.stdout, o.stderr)
	}
	return err
}

// client returns today's client.
func (c *cluster) client() *client.Client {
	c.t.Helper()
	opened, err := client.Open(c.t.Context(), client.Options{Endpoints: strings.Split(c.endpoints(), ","), DialTimeout: releasetest.Patience, Timeout: releasetest.Patience})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = opened.Close() })
	return opened
}

// awaitHealthy waits until all nodes are live, and every shard has its voters.
func (c *cluster) awaitHealthy() {
	c.t.Helper()
	releasetest.Eventually(c.t, func() error {
		var s struct {
			Healthy bool
			Live    int `json:"nodes_live"`
		}
		o := c.run("status", "-o", "json")
		if err := o.decode(&s); err != nil || s.Healthy && s.Live == len(c.nodes) {
			return err
		}
		return fmt.Errorf("the cluster is not healthy: %s", o.stdout)
	})
}

// compareReplicas runs `debug check --all` until every shard was compared. The comparison of a shard is
// incomplete while its replicas or its leader move. A difference fails the test at once.
func (c *cluster) compareReplicas() {
	c.t.Helper()
	releasetest.Eventually(c.t, func() error {
		var checks []struct{ Verdict string }
		o := c.run("debug", "check", "--all", "-o", "json")
		err := o.decode(&checks)
		if slices.Contains(checks, struct{ Verdict string }{"differs"}) || err == nil && len(checks) == 0 {
			c.t.Fatalf("the replicas are not the same: %s", o.stdout)
		}
		return err
	})
}

// upgradeStatus is the JSON document of `upgrade status`.
type upgradeStatus struct {
	Phase           string
	Minimum, Active clusterversion.Version
	Nodes           []struct {
		Live                    bool
		Newest, Minimum, Active clusterversion.Version
	}
}

// awaitVersion waits until the upgrade is in a phase, and all nodes report a version as their minimum and as active.
func (c *cluster) awaitVersion(phase string, version clusterversion.Version) {
	c.t.Helper()
	releasetest.Eventually(c.t, func() error {
		var s upgradeStatus
		if err := c.run("upgrade", "status", "-o", "json").decode(&s); err != nil {
			return err
		}
		if s.Minimum > version {
			c.t.Fatalf("the cluster is beyond version %d: %+v", version, s)
		}
		reached := s.Phase == phase && len(s.Nodes) == len(c.nodes)
		for _, n := range s.Nodes {
			reached = reached && n.Live && n.Minimum == version && n.Active == version
		}
		if !reached {
			return fmt.Errorf("want %d nodes, %s at version %d, got %+v", len(c.nodes), phase, version, s)
		}
		return nil
	})
}

// finalize finalizes the upgrade of a cluster whose nodes all run today's binary.
func (c *cluster) finalize() {
	c.t.Helper()
	c.mustRun(nil, "upgrade", "finalize")
	c.awaitVersion("finalized", clusterversion.Newest)
}

// storeFormatOf returns the number in the format file of a store at a cluster version.
func storeFormatOf(v clusterversion.Version) int { return 3 + int(v) }

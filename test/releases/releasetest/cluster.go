package releasetest

import (
	"context"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// Cluster is nodes on loopback addresses. Its methods fail the test.
type Cluster struct {
	localcluster.Cluster[*Node]
	T *testing.T
}

// NewCluster returns a cluster whose methods use the command line of a binary.
func NewCluster(t *testing.T, binary string, nodes ...*Node) *Cluster {
	return &Cluster{localcluster.Cluster[*Node]{Binary: binary, Nodes: nodes}, t}
}

// AwaitHealthy waits until all nodes are live, and every shard has its voters.
func (c *Cluster) AwaitHealthy() {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), Patience)
	defer cancel()
	if err := c.Cluster.AwaitHealthy(ctx); err != nil {
		c.T.Fatal(err)
	}
}

// Run runs a command against the cluster.
func (c *Cluster) Run(args ...string) Output { return c.RunWith(c.Binary, args...) }

// RunWith is Run with the command line of another binary.
func (c *Cluster) RunWith(binary string, args ...string) Output {
	return Run(c.T, binary, append([]string{"--endpoints", c.EndpointList(), "--timeout", Patience.String()}, args...)...)
}

// MustRun runs a command that must succeed, and decodes its JSON document into v unless that is nil.
func (c *Cluster) MustRun(v any, args ...string) {
	c.T.Helper()
	c.MustRunWith(c.Binary, v, args...)
}

// MustRunWith is MustRun with the command line of another binary.
func (c *Cluster) MustRunWith(binary string, v any, args ...string) {
	c.T.Helper()
	if err := c.RunWith(binary, append(args, "-o", "json")...).Decode(v); err != nil {
		c.T.Fatalf("%s %v: %v", binary, args, err)
	}
}

// CompareReplicas runs `debug check --all` until every shard was compared. The comparison of a shard is
// incomplete while its replicas or its leader move. A difference fails the test at once.
func (c *Cluster) CompareReplicas() {
	c.T.Helper()
	Eventually(c.T, func() error {
		var checks []struct{ Verdict string }
		o := c.Run("debug", "check", "--all", "-o", "json")
		err := o.Decode(&checks)
		if slices.Contains(checks, struct{ Verdict string }{"differs"}) || err == nil && len(checks) == 0 {
			c.T.Fatalf("the replicas are not the same: %s", o.Stdout)
		}
		return err
	})
}

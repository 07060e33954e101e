package releasetest

import (
	"slices"
	"strings"
	"testing"
)

// Cluster is nodes on loopback addresses.
type Cluster struct {
	T      *testing.T
	Binary string // whose command line the methods use
	Nodes  []*Node
}

// Endpoints returns the addresses of all nodes, as --endpoints takes them.
func (c *Cluster) Endpoints() string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, n.Address)
	}
	return strings.Join(all, ",")
}

// Run runs a command against the cluster.
func (c *Cluster) Run(args ...string) Output { return c.RunWith(c.Binary, args...) }

// RunWith is Run with the command line of another binary.
func (c *Cluster) RunWith(binary string, args ...string) Output {
	return Run(c.T, binary, append([]string{"--endpoints", c.Endpoints(), "--timeout", Patience.String()}, args...)...)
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

package localcluster

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// Cluster is some nodes, and the command line that operates them. N is *Node, or points to a type that embeds Node.
type Cluster[N interface{ node() *Node }] struct {
	Binary   string   // of the command line
	Flags    []string // of every command
	Dir      string   // of the stores
	Detached bool     // Ctrl-C reaches neither the commands nor the nodes that Add adds
	Nodes    []N

	added    int
	releases []func()
}

// Reserve returns a loopback address that belongs to the cluster until Close, also while nothing listens there.
func (c *Cluster[N]) Reserve() (string, error) {
	address, release, err := porttest.Hold()
	if err == nil {
		c.releases = append(c.releases, release)
	}
	return address, err
}

// Add adds a node without starting it. It chooses the store, the log and the address, unless the node has them.
func (c *Cluster[N]) Add(added N) (err error) {
	n := added.node()
	c.added, c.Nodes = c.added+1, append(c.Nodes, added)
	n.Store = cmp.Or(n.Store, filepath.Join(c.Dir, fmt.Sprint("store", c.added)))
	n.LogFile, n.Detached = cmp.Or(n.LogFile, n.Store+".log"), c.Detached
	if n.Address == "" {
		n.Address, err = c.Reserve()
	}
	return err
}

// Endpoints returns the endpoints of all nodes.
func (c *Cluster[N]) Endpoints() (all []string) {
	for _, n := range c.Nodes {
		all = append(all, n.node().Endpoint())
	}
	return all
}

// EndpointList returns Endpoints as the flags --endpoints and --join take them.
func (c *Cluster[N]) EndpointList() string { return strings.Join(c.Endpoints(), ",") }

// Output runs a command against all nodes. Flags in args override those of the cluster, also --endpoints.
func (c *Cluster[N]) Output(ctx context.Context, args ...string) subprocess.Output {
	cmd := subprocess.Command(ctx, c.Binary, slices.Concat(c.Flags, args)...)
	cmd.Env = append(cmd.Env, "KILORAFT_ENDPOINTS="+c.EndpointList())
	cmd.SysProcAttr.Setpgid, cmd.WaitDelay = c.Detached, time.Second
	return subprocess.Run(cmd)
}

// Command runs a command that must succeed. It decodes the command's JSON document into v, unless that is nil.
func (c *Cluster[N]) Command(ctx context.Context, v any, args ...string) error {
	if err := c.Output(ctx, slices.Concat(args, []string{"-o", "json"})...).Decode(v); err != nil {
		return fmt.Errorf("kiloraft %.300s: %w", strings.Join(args, " "), err)
	}
	return nil
}

// AwaitHealthy waits until the cluster consists of the nodes, all are live, and every shard has its voters. The flags are
// for `kiloraft status`.
func (c *Cluster[N]) AwaitHealthy(ctx context.Context, flags ...string) error {
	for last := ctx.Err(); ; time.Sleep(50 * time.Millisecond) {
		var s struct {
			Healthy bool
			Nodes   int
		}
		o := c.Output(ctx, append([]string{"status", "--wait", "-o", "json"}, flags...)...)
		if o.Decode(&s) == nil && s.Healthy && s.Nodes == len(c.Nodes) {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the cluster of %d nodes is not healthy: %w", len(c.Nodes), cmp.Or(last, ctx.Err()))
		}
		last = fmt.Errorf("exit code %d: %s%s", o.Code, o.Stdout, o.Stderr)
	}
}

// Stop sends a signal to all nodes at once, and waits until they have ended. It kills those that take very long.
func (c *Cluster[N]) Stop(signal syscall.Signal) {
	var stopping sync.WaitGroup
	for _, n := range c.Nodes {
		stopping.Go(func() { _ = n.node().Stop(signal) })
	}
	stopping.Wait()
}

// Close kills all nodes, even paused ones, and releases the addresses. It leaves the files.
func (c *Cluster[N]) Close() {
	c.Stop(syscall.SIGKILL)
	for _, release := range c.releases {
		release()
	}
}

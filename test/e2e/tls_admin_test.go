package e2e

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

type operationJSON struct {
	ID    uint64
	Kind  string
	Node  uint64
	State string
	Ended int64 `json:"ended_unix"` // seconds
}

// mustRunAsAdmin runs a command that only admins may run. First it checks that a client is
// refused, and that the cluster has not changed then.
func (c *secureCluster) mustRunAsAdmin(args ...string) {
	c.t.Helper()
	c.mustNotChange(fmt.Sprintf("%v as a client", args), func() {
		expectFailure(c.t, c.as("app", args...), 1, "denied", "needs the role admin", `"app" (role client)`)
	})
	if o := c.as("ops", append(args, "--timeout", "60s")...); o.Code != 0 {
		c.t.Fatalf("%v: exit code %d: %s", args, o.Code, o.Stderr)
	}
}

// TestAdminCommandsOverTLS runs the commands for shards, nodes, operations and placement on a
// cluster with mutual TLS. Each command that needs the role admin is tried as a client first.
func TestAdminCommandsOverTLS(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startSecureCluster(t, 4, 1)
	stalled := stallTLSHandshake(t, c.Nodes[0].Address)
	c.mustRunAsAdmin("placement", "pause")
	c.mustRunAsAdmin("settings", "set", "shard.check_interval", "2h")

	user := c.shardList()[1]
	id := fmt.Sprint(user.ID)
	free := uint64(1 + 2 + 3 + 4) // becomes the ID of the node without a replica
	var follower uint64
	for _, n := range user.Nodes() {
		free -= n
		if n != user.Leader {
			follower = n
		}
	}
	replicas := func() []uint64 {
		nodes := c.shardList()[1].Nodes()
		slices.Sort(nodes)
		return nodes
	}
	c.mustRunAsAdmin("shard", "move", id, "--from", fmt.Sprint(follower), "--to", fmt.Sprint(free))
	if nodes := replicas(); len(nodes) != 3 || slices.Contains(nodes, follower) || !slices.Contains(nodes, free) {
		t.Errorf("after shard move the replicas are on nodes %v", nodes)
	}
	c.mustRunAsAdmin("shard", "add-replica", id, "--to", fmt.Sprint(follower))
	if nodes := replicas(); len(nodes) != 4 {
		t.Errorf("after shard add-replica the replicas are on nodes %v", nodes)
	}
	c.mustRunAsAdmin("shard", "remove-replica", id, "--from", fmt.Sprint(follower))
	if nodes := replicas(); len(nodes) != 3 || slices.Contains(nodes, follower) {
		t.Errorf("after shard remove-replica the replicas are on nodes %v", nodes)
	}
	c.mustRunAsAdmin("shard", "transfer-leader", id, "--to", fmt.Sprint(free))
	if leader := c.shardList()[1].Leader; leader != free {
		t.Errorf("after shard transfer-leader node %d leads", leader)
	}

	c.mustRunAsAdmin("node", "drain", fmt.Sprint(free))
	if shards := c.shardList(); shards[1].Leader == free || shards[0].Leader == free {
		t.Error("a drained node leads a shard")
	}
	c.mustRunAsAdmin("node", "drain", fmt.Sprint(free), "--undo")

	second := c.as("ops", "shard", "add-replica", id, "--to", fmt.Sprint(free))
	expectFailure(t, second, 1, fmt.Sprintf("--to node %d already has a replica of shard %s", free, id))

	for _, args := range [][]string{{"--shard", id}, {"--node", fmt.Sprint(free)}, nil} {
		if o := c.as("app", append([]string{"placement", "explain"}, args...)...); o.Code != 0 || o.Stdout == "" {
			t.Errorf("placement explain %v: exit code %d: %s", args, o.Code, o.Stderr)
		}
	}

	// A low snapshot.rate makes a decommissioning slow, so that it can be shown and cancelled.
	content := dataset{keys: 200, valueBytes: 60 << 10}
	content.write(t, c.clientAs("app"))
	c.mustRunAsAdmin("settings", "set", "snapshot.rate", "1MiB")
	for _, p := range c.Nodes {
		p.waitLog("name=snapshot.rate value=1MiB")
	}
	expectFailure(t, c.as("ops", "node", "decommission", fmt.Sprint(free), "--timeout", "2s"),
		1, "is still running", "ops show", "ops cancel")
	var ops []operationJSON
	c.mustRun(&ops, "ops", "list")
	i := slices.IndexFunc(ops, func(op operationJSON) bool { return op.Node == free && op.State == "running" })
	if i < 0 {
		t.Fatalf("operations: %+v", ops)
	}
	op := fmt.Sprint(ops[i].ID)
	if o := c.as("app", "ops", "show", op); o.Code != 0 || !strings.Contains(o.Stdout, " of them leaders") {
		t.Errorf("ops show of a running operation: exit code %d: %s%s", o.Code, o.Stdout, o.Stderr)
	}
	expectFailure(t, c.as("app", "ops", "cancel", op), 1, "denied", "needs the role admin")
	if o := c.as("ops", "ops", "cancel", op); o.Code != 0 {
		t.Fatalf("ops cancel: exit code %d: %s", o.Code, o.Stderr)
	}
	for _, n := range c.nodeList() {
		if n.State != "serving" {
			t.Errorf("after ops cancel: %+v", n)
		}
	}
	if o := c.as("app", "ops", "show", op); o.Code != 0 || !strings.Contains(o.Stdout, "decommission node "+fmt.Sprint(free)+": cancelled") {
		t.Errorf("ops show of a cancelled operation: exit code %d: %s%s", o.Code, o.Stdout, o.Stderr)
	}
	ops = nil
	c.mustRun(&ops, "ops", "list")
	for _, op := range ops {
		if op.Kind == "remove-replica" && time.Since(time.Unix(op.Ended, 0)) > time.Hour {
			t.Errorf("the end of %+v is not in the last hour", op)
		}
	}

	// The cancelled operation may have left a learner. Placement removes it after the pause.
	c.mustRunAsAdmin("placement", "resume")
	c.waitFor(time.Minute, "every shard has three voters and no other replica", func() bool {
		return !slices.ContainsFunc(c.shardList(), lacksThreeVoters)
	})
	c.mustRunAsAdmin("settings", "set", "snapshot.rate", "1GiB")

	c.mustRunAsAdmin("node", "decommission", fmt.Sprint(follower))
	nodes := c.nodeList()
	left := c.Nodes[:0:0]
	for _, p := range c.Nodes {
		if slices.ContainsFunc(nodes, func(n localcluster.Member) bool { return n.Address == p.Address }) {
			left = append(left, p)
		} else {
			p.waitExit()
		}
	}
	if c.Nodes = left; len(c.Nodes) != 3 {
		t.Fatalf("%d nodes are listed after node decommission", len(c.Nodes))
	}
	c.waitHealthy()
	c.mustRunAsAdmin("debug", "check", "--all")

	// debug recover refuses to treat nodes as lost that answer, also if it has no certificate to
	// ask them for their IDs.
	offline := c.Nodes[2]
	var others []string
	for _, n := range nodes {
		if n.Address != offline.Address {
			others = append(others, fmt.Sprint(n.ID))
		}
	}
	offline.signal(syscall.SIGTERM)
	debugRecover := []string{"debug", "recover", "--store", offline.Store, "--yes", "--lost", others[0], "--lost", others[1]}
	expectFailure(t, c.as("ops", debugRecover...), 1, "nothing was done", "node "+others[0]+" runs at")
	expectFailure(t, c.run(debugRecover...), 1, "nothing was done", "does not say who it is")
	// With one of three voters offline, neither of the others can be removed.
	for _, node := range others {
		o := c.as("ops", "shard", "remove-replica", id, "--from", node)
		expectFailure(t, o, 1, "without quorum: it would have 2 voters, with only 1 reachable")
	}
	if nodes := replicas(); len(nodes) != 3 {
		t.Errorf("after a refused removal the replicas are on nodes %v", nodes)
	}
	offline.start()
	c.waitHealthy()

	// By now the node has closed the connection whose handshake stalled.
	if err := stalled.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, stalled); isTimeout(err) {
		t.Error("a connection with a stalled handshake is still open")
	}
}

// stallTLSHandshake connects to a node and sends only the start of a TLS handshake.
func stallTLSHandshake(t *testing.T, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if _, err := conn.Write([]byte{0x16, 0x03, 0x01, 0x02, 0x00}); err != nil { // the header of a record of 512 bytes
		t.Fatal(err)
	}
	return conn
}

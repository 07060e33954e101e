package console

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestSixNodes shares a cluster in which two failures stop some shards, and not the others. The prefix eu/ is pinned to
// the nodes 4, 5 and 6, and mixed/ to 1, 2 and 5. The other user shards stay on the first three nodes.
func TestSixNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it waits for nodes to be declared dead")
	}
	s := &suite{browser: startBrowser(t), cluster: startCluster(t, 1)}
	s.run(t, "settings", "set", "placement.rebalance", "false")
	s.run(t, "settings", "set", "placement.dead_after", "1h")
	for range 3 {
		s.addNode(t)
	}
	s.putAll(t, []string{"app/a", "app/b", "eu/a", "eu/b", "mixed/a", "zone/a"})
	s.pin(t, "eu/", "4,5,6")
	s.pin(t, "mixed/", "1,2,5")
	t.Run("LostQuorum", s.lostQuorum)
	t.Run("Events", s.eventsOfNodesAndPins)
	t.Run("Commands", s.offeredCommandsWork) // it removes node 6
	s.addUsers(t)
	t.Run("Monitor", s.monitorSeesNoPrefix)
	t.Run("Login", s.loginFormRecovers)
}

func (c *cluster) addNode(t *testing.T) {
	n := c.startNode(t, "--insecure", "--join", c.Nodes[0].Address)
	if _, err := n.Process().AwaitLog(patience, "serving requests"); err != nil {
		t.Fatal(err)
	}
	c.awaitHealth(t)
}

func (c *cluster) pin(t *testing.T, prefix, nodes string) {
	c.run(t, "placement", "pin", "--prefix", prefix, "--nodes", nodes, "--timeout", "5m")
	c.awaitHealth(t)
}

const treeRows = ".keys-tree .keys-name .key"

// awaitRows waits until the tree of keys has exactly some rows.
func (b *tab) awaitRows(rows ...string) {
	b.t.Helper()
	b.await(`[...document.querySelectorAll(%s)].map((e) => e.textContent).join() === %s`, treeRows, strings.Join(rows, ","))
}

// lostQuorum kills two nodes of the shard of eu/.
func (s *suite) lostQuorum(t *testing.T) {
	defer s.revive(t)
	eu := s.shardOf(t, "eu/")
	s.run(t, "shard", "transfer-leader", "1", "--to", "1")
	s.Nodes[4].Kill()
	s.Nodes[5].Kill()
	open := func(t *testing.T, route string) *tab {
		b := s.openTab(t, desktop)
		b.tolerate(unanswered)
		b.open(s.console() + "#/" + route)
		return b
	}
	t.Run("Overview", func(t *testing.T) {
		b := open(t, "overview")
		stuck := "cannot be replaced until quorum is restored for shard " + eu
		b.awaitText("Outage", `keys cannot be read or written from "eu/" up to "eu0"`, "1 of its ")
		b.await(`document.body.innerText.split(%s).length === 3`, stuck) // for both nodes
		b.inspectBoth("lost-quorum")
		b.visit("node/6")
		b.awaitText(stuck)
		b.visit("pins")
		b.awaitText("not met by 1 of 1 shard: ")
		b.inspectBoth("pins-not-met")
	})
	t.Run("Fits", func(t *testing.T) {
		b := open(t, "none")
		for _, route := range []string{"overview", "shards", "shards?order=writes", "shards/" + eu, "events", "pins",
			"node/6", "operations", "limits", "callers", "heatmap", "keys"} {
			b.visit(route)
			b.expectFit(route)
		}
	})
	t.Run("Keys", func(t *testing.T) {
		b := open(t, "keys")
		b.awaitRows("app/", "mixed/", "zone/")
		b.awaitText("These keys are unavailable", "from eu/ up to eu0", "The size is unknown", "2 keys")
		b.click("zone/")
		b.awaitRows("app/", "mixed/", "zone/", "a")
		b.inspectBoth("keys-without-quorum")

		key := open(t, keysRoute("key", "eu/a"))
		key.awaitText("No keys are available", "a shard may have lost quorum")
		for _, raw := range []string{"rpc error", "context deadline", "request timed out"} {
			key.expectNoText(raw)
		}
		key.inspect("key-without-quorum")

		evaluate[bool](b, `!document.querySelector('a.keys-name').focus()`)
		s.revive(t)
		b.awaitRows("app/", "eu/", "mixed/", "zone/", "a")
		b.await(`document.activeElement.textContent === 'a'`)
		b.awaitText("Mean per key")
		b.expectNoText("unavailable")
		key.awaitRows("a", "b")
		key.await(isCurrent + ` && !document.querySelector('.problem:not(:empty)')`)
	})
}

// overflows has the page, if it scrolls sideways, and each table that does.
const overflows = `[document.documentElement, ...document.querySelectorAll('.table-scroll')]
	.filter((box) => box.scrollWidth > box.clientWidth + 1)
	.map((box) => (box.ariaLabel ?? 'the page') + ' by ' + (box.scrollWidth - box.clientWidth) + ' px')`

// expectFit tries the narrowest screens, and both sides of each width at which the layout changes.
func (b *tab) expectFit(route string) {
	b.t.Helper()
	name := "fit-" + regexp.MustCompile(`\W`).ReplaceAllString(route, "-")
	for _, width := range []int64{320, 360, 414, 640, 641, 760, 761, 900, 901, 961, 1100, 1241} {
		b.setLook(look{fmt.Sprint(width), "light", width, 700})
		b.awaitFrames()
		wide := evaluate[[]string](b, overflows)
		if len(wide) > 0 {
			b.t.Errorf("%s at %d px is too wide: %q", route, width, wide)
		}
		if len(wide) > 0 || width == 320 || width == 901 {
			b.inspect(name)
		}
	}
}

// declareDead kills a node, and has it declared dead soon.
func (s *suite) declareDead(t *testing.T, id int) {
	s.run(t, "settings", "set", "placement.dead_after", "15s")
	t.Cleanup(func() { s.run(t, "settings", "set", "placement.dead_after", "1h") })
	s.Nodes[id-1].Kill()
}

func (s *suite) eventsOfNodesAndPins(t *testing.T) {
	b := s.openTab(t, desktop)
	b.tolerate(unanswered)
	b.open(s.console() + "#/events")
	var want []string
	expect := func(text string) {
		want = append(want, text)
		b.awaitText(text)
	}
	expect("Node 6 has joined.")
	expect("The prefix eu/ was pinned to nodes 4, 5, 6.")
	s.run(t, "placement", "unpin", "--prefix", "mixed/")
	expect("The prefix mixed/ is no longer pinned to nodes 1, 2, 5.")
	s.run(t, "node", "drain", "3")
	expect("Node 3 began draining.")
	s.run(t, "node", "drain", "3", "--undo")
	expect("Node 3 is back in service.")
	s.declareDead(t, 6)
	expect("Node 6 was declared dead.")
	b.inspectBoth("events-of-nodes")

	s.run(t, "settings", "set", "placement.dead_after", "1h")
	for _, n := range s.Nodes {
		n.Kill() // no journal is left
	}
	s.revive(t)
	b.visit("events")
	b.awaitText(want...)
	for _, text := range want {
		if times := strings.Count(b.text(), text); times != 1 {
			t.Errorf("%q is listed %d times", text, times)
		}
	}
	b.click("Pins")
	b.await(`!document.body.innerText.includes('Node 6')`)
	b.awaitText(want[1:3]...)
	b.visit("node/6")
	b.awaitText(want[0], want[5])
}

// offered returns the commands that a page offers for copying, each once.
func (b *tab) offered() []string {
	return evaluate[[]string](b, `[...new Set([...document.querySelectorAll('.command code')].map((e) => e.textContent))]`)
}

// paste runs a line as a shell does.
func (c *cluster) paste(t *testing.T, line string) {
	t.Helper()
	program, err := filepath.Abs(*binary)
	if err != nil {
		t.Fatal(err)
	}
	shell := exec.CommandContext(t.Context(), "sh", "-c", `kiloraft() { "$PROGRAM" "$@" --timeout 5m; }; `+line)
	shell.Env = append(os.Environ(), "PROGRAM="+program, "KILORAFT_ENDPOINTS="+c.Nodes[0].Address)
	if output, err := shell.CombinedOutput(); err != nil {
		t.Errorf("%s: %v: %s", line, err, output)
	}
}

// offeredCommandsWork loses a pinned node for good, and follows the overview.
func (s *suite) offeredCommandsWork(t *testing.T) {
	s.pin(t, "eu/", "4,5,6")
	s.declareDead(t, 6)
	b := s.openTab(t, desktop)
	b.tolerate(unanswered)
	b.open(s.console())
	b.awaitText("Only if it is permanently lost", "choose other nodes")
	b.inspectBoth("dead-pinned-node")
	const wait = "kiloraft status --wait" // it follows a restart of the node, or here its removal
	offered := b.offered()
	t.Logf("the overview offers %q", offered)
	if !slices.Contains(offered, wait) || !slices.Contains(offered, "kiloraft node decommission 6") {
		t.Errorf("the overview offers %q", offered)
	}
	for _, line := range append(slices.DeleteFunc(offered, func(line string) bool { return line == wait }), wait) {
		s.paste(t, line)
	}
	s.Nodes = s.Nodes[:5]
	b.visit("events")
	b.awaitText("Node 6 began decommissioning.", "Node 6 has left the cluster.")
}

// addUsers turns authentication on. The user oncall may monitor the cluster and read app/, but not payroll/.
func (s *suite) addUsers(t *testing.T) {
	s.pin(t, "app/", "1,2,3")
	s.pin(t, "payroll/", "1,2,4")
	s.call(t, "auth/role/add", message{"name": "oncall"})
	s.call(t, "auth/role/grant", message{"name": "oncall",
		"perm": message{"permType": "READ", "key": []byte("app/"), "range_end": []byte("app0")}})
	s.run(t, "role", "grant-privilege", "oncall", "monitor")
	for _, name := range []string{"root", "oncall"} {
		s.call(t, "auth/user/add", message{"name": name, "password": "secret"})
		s.call(t, "auth/user/grant", message{"user": name, "role": name})
	}
	s.call(t, "auth/enable", message{})
}

func (s *suite) monitorSeesNoPrefix(t *testing.T) {
	b := s.openTab(t, desktop)
	b.open(s.console())
	b.logIn("oncall", "secret")
	b.awaitText("Log out")
	for route, shows := range map[string]string{"pins": "nodes 1, 2, 4", "shards": "pinned",
		"events?show=pins": ") was pinned to nodes 1, 2, 4."} {
		b.visit(route)
		b.awaitText("app/", "(hidden", shows)
		if evaluate[bool](b, `document.body.innerHTML.includes('payroll')`) {
			t.Errorf("%s names the prefix:\n%s", route, b.text())
		}
	}
	b.visit("pins")
	b.expectTexts("td a", "app/")
	b.inspectBoth("pins-of-a-monitor")
}

func (s *suite) loginFormRecovers(t *testing.T) {
	b := s.openTab(t, desktop)
	b.tolerate(unanswered)
	b.open(s.console())
	s.Nodes[0].Kill()
	b.logIn("root", "secret")
	b.expectProblem("#login-problem", "The node is unreachable.")
	if err := s.Nodes[0].Start(*binary); err != nil {
		t.Fatal(err)
	}
	b.expectProblem("#login-problem", "The node is available again. Log in once more.")
	b.logIn("root", "secret")
	b.awaitText("Log out")
}

func (b *tab) expectProblem(selector, text string) {
	b.t.Helper()
	b.await(`document.querySelector(%s)?.textContent.startsWith(%s)`, selector, text)
}

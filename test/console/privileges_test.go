package console

import "testing"

// TestMonitor visits the pages about the cluster as a user who may read no key.
func TestMonitor(t *testing.T) {
	c := newCluster(t)
	n := c.startNode(t, "--insecure")
	c.run(t, "init", "--shards", "1")
	c.awaitHealth(t)
	c.run(t, "limit", "set", "private/", "--keys", "1")
	c.run(t, "kv", "put", "private/key", "value")
	for _, name := range []string{"root", "oncall"} {
		c.run(t, "user", "add", name+":secret")
		c.run(t, "role", "add", name)
		c.run(t, "role", "grant-privilege", name, "monitor")
		c.run(t, "user", "grant-role", name, name)
	}
	c.run(t, "auth", "enable")

	b := c.observeTab(t, desktop, startBrowser(t), nil)
	b.open("http://" + n.Address)
	b.await(`document.querySelector('input[name=password]')`)
	b.logIn("oncall", "secret")
	b.awaitText("authentication on", "(hidden") // the finding about the full prefix
	b.expectNoText("private")
	for _, route := range []string{"shards", "limits", "callers", "heatmap", "operations", "events", "node/1"} {
		b.visit(route)
		b.await(isLoaded)
		b.expectNoText("private")
		b.expectNoText("Only users with")
	}
	b.visit("shards")
	b.awaitText("(hidden-1)", "(hidden-2)")

	b.tolerate(`status of 403|` + unanswered) // calls that are under way
	c.run(t, "role", "revoke-privilege", "oncall", "monitor", "--user", "root:secret")
	b.awaitText("Only users with the root role or the monitor privilege")
}

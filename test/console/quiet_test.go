package console

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"
)

// TestQuietCluster shares a cluster without load among its parts. Each leaves it healthy.
func TestQuietCluster(t *testing.T) {
	s := &suite{browser: startBrowser(t), cluster: startCluster(t, 1)}
	t.Run("Import", s.importIsNotHot) // first: no other key has been used
	t.Run("DeletedKeys", s.searchFindsDeletedKeys)
	t.Run("Links", s.linksRestoreTheView)
	t.Run("Spelling", s.valuesKeepTheirSpelling)
	t.Run("NarrowWindows", s.narrowWindowsAreReadable)
	t.Run("Proxy", s.worksBehindAProxy)
	t.Run("OutdatedFindings", s.outdatedFindingsAreHidden)
	t.Run("Failover", s.failoverIsOneStory)
	t.Run("NodeAway", s.pagesLoadWhenTheNodeIsBack)
	t.Run("ShardEvents", s.shardEventsOutlastRestarts) // last: it adds a node
}

func (s *suite) importIsNotHot(t *testing.T) {
	var lines strings.Builder
	for i := range 150 {
		fmt.Fprintf(&lines, `{"key":"orders/%d","value":"v"}`+"\n", i)
	}
	file := filepath.Join(t.TempDir(), "orders.jsonl")
	if err := os.WriteFile(file, []byte(lines.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	s.run(t, "kv", "import", file)
	for i := range 30 { // each has a prefix of its own
		s.put(t, fmt.Sprintf("carts/%d/items", i), "v")
	}
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/heatmap?seconds=60")
	const busiest = "[aria-label='Busiest keys'] td:first-child"
	b.await(`[...document.querySelectorAll(%s)].map((cell) => cell.textContent).join() === %s`,
		busiest, "under orders/,under carts/")
	if hot := b.texts(".heat-label.hot"); len(hot) > 0 {
		t.Errorf("keys that were written once are hot: %q", hot)
	}
	b.inspect("heatmap-of-an-import")
}

func (s *suite) searchFindsDeletedKeys(t *testing.T) {
	deleted := []string{"app/user", "app/dir/", "app/folder/", "app/alone"}
	s.putAll(t, append([]string{"app/user1", "app/folder/file"}, deleted...))
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/keys")
	for _, key := range deleted {
		s.call(t, "kv/deleterange", message{"key": []byte(key)})
		b.search(key)
		b.await(`document.querySelector('h2.keys-title[tabindex]')?.textContent === %s`, key)
		b.expectTexts(".keys-versions .badge", "deleted", "created")
	}
	for _, prefix := range []string{"app/use", "app/", "app/never/"} { // no key has had these names
		b.search(prefix)
		b.await(`location.hash === %s`, "#/keys?prefix="+prefix)
	}
}

func (s *suite) linksRestoreTheView(t *testing.T) {
	var keys []string
	for i := range 120 {
		keys = append(keys, fmt.Sprintf("links/k%03d", i), fmt.Sprintf("links/k070/%03d", i))
	}
	s.putAll(t, keys[:120])
	s.putAll(t, keys[120:])
	const view = `[...document.querySelectorAll('.keys-name .key, .keys-value, .keys-detail :checked + span')]
		.map((e) => e.textContent).join()`
	b, other := s.openTab(t, desktop), s.openTab(t, desktop)
	b.open(s.console() + "#/keys?prefix=links/")
	other.open(s.console() + "#/none")
	for _, step := range []struct{ click, shows string }{
		{"Next", "k050"}, {"k070/", "k070/,000"}, {"Next", "k070/,050"}, {"k060", ",Text,v"}, {"Hex", ",Hex,000000  76"},
		{"k061", "k070/,050"}, {"Close", "k070/,050"}, {"k070/", "k070/,k071"}, {"k062", ",Text,v"}, {"Next", "k099,"},
	} {
		b.click(step.click)
		b.await(view+`.includes(%s) && `+isLoaded, step.shows)
		other.visit(evaluate[string](b, `location.hash.slice(2)`))
		other.await(view+` === %s`, evaluate[string](b, view))
	}

	// The page of a list is no step in the history, and Back returns to it.
	b.visit("keys?prefix=links/")
	b.click("Next")
	b.await(`location.hash.includes('from=')`)
	b.click("All keys")
	b.awaitText("links/")
	b.await(`!location.hash.includes('from=')`)
	evaluate[bool](b, `(history.back(), true)`)
	b.await(view + `.startsWith('k050')`)
}

func (s *suite) valuesKeepTheirSpelling(t *testing.T) {
	spelled := strings.Join([]string{
		"می\u200cخواهم", "❤\ufe0f ☺\ufe0e", "👨\u200d👩\u200d👧", "🏳\ufe0f\u200d🌈", "1\ufe0f\u20e3", "👩🏽\u200d💻",
		"🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f", "क्\u200dष", "葛\U000e0100", "東京\u3000都",
		"שלום\u200f!", "ภาษา\u200bไทย",
	}, " ")
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/none")
	for i, c := range []struct{ value, shows string }{
		{spelled, spelled},
		{`{"a":"` + spelled + `"}`, "{\n  \"a\": \"" + spelled + "\"\n}"},
		{"ad\u200cmin a\ufe0f", `ad\xe2\x80\x8cmin a\xef\xb8\x8f`},
		{"ب\u202eب 😀\U000e0067", `ب\xe2\x80\xaeب 😀\xf3\xa0\x81\xa7`},
	} {
		key := fmt.Sprint("spelling/", i)
		s.put(t, key, c.value)
		b.visit(keysRoute("key", key))
		b.expectTexts(".keys-value", c.shows)
	}
}

// figuresInView is true if the figures of the first table have a title, and the table does not scroll.
const figuresInView = `(box => box.scrollWidth <= box.clientWidth + 1 &&
	[...box.querySelectorAll('th')].some((th) => th.textContent === %s && th.checkVisibility())
)(document.querySelector('.table-scroll'))`

func (s *suite) narrowWindowsAreReadable(t *testing.T) {
	const prefix = "customer-notifications/eu-central-1/"
	s.run(t, "shard", "split", "--at", prefix+"2027-01-08", "--at", prefix+"2027-02-08")
	defer s.run(t, "shard", "merge", "--at", prefix+"2027-02-08")
	b := s.openPrepared(t)
	b.prepare("Callers", message{"window_seconds": 20, "callers": []message{
		{"node": "1", "host": "10.132.114.207", "user": "kube-apiserver", "method": "Auth/RoleRevokePermission",
			"prefix": prefix, "calls": "1234567", "seconds": 12.5, "max_seconds": 0.25, "request_bytes": "123456789",
			"response_bytes": "123456789", "errors": "12345", "failed_compares": "12345"},
		{"node": "2", "host": "2001:db8:85a3::8a2e:370:7334", "method": "KV/Range", "prefix": "*", "seconds": 1},
	}})
	for _, page := range []struct{ name, route, sorted string }{
		{"callers", "callers", "Time"}, {"callers-sorted", "callers?sort=failed_compares", "Failed compares"},
		{"shards", "shards?order=bytes", "Size"}, {"shards-sorted", "shards?order=writes", "Writes/s"},
	} {
		b.visit(page.route)
		for _, width := range []int64{360, 480, 641, 860, 961, 1241} {
			b.setLook(look{fmt.Sprint(width), "light", width, 700})
			b.awaitFrames()
			if !evaluate[bool](b, figuresInView, page.sorted) {
				t.Errorf("%s at %d px: the column %q is out of view", page.name, width, page.sorted)
			}
			b.inspect("narrow-" + page.name)
		}
	}
}

func (s *suite) outdatedFindingsAreHidden(t *testing.T) {
	const noLeader = "No leader: keys cannot be read or written"
	b := s.openPrepared(t)
	b.prepare("Doctor", message{"problems": 1,
		"examined": message{"nodes_live": 2, "outage": true, "under_replicated": true},
		"findings": []message{{"severity": "critical", "about": "shard 2", "what": noLeader}}})
	for _, c := range []struct {
		live, leaderless, underReplicated uint64
		verdict                           string
	}{{2, 1, 4, "Outage"}, {2, 0, 4, "Degraded"}, {3, 0, 0, "Healthy"}} {
		status := healthyStatus(nil, nil, nil)
		status.NodesLive, status.Leaderless, status.UnderReplicated = c.live, c.leaderless, c.underReplicated
		status.Healthy = c.live == 3
		b.prepare("Status", status)
		evaluate[bool](b, `delete requests.Doctor`)
		b.visit("overview")
		b.await(`requests.Doctor && ` + isLoaded)
		b.expectTexts(".verdict h2", c.verdict)
		if shown := strings.Contains(b.text(), noLeader); shown != (c.leaderless > 0) {
			t.Errorf("beside %q, the finding is shown: %v", c.verdict, shown)
		}
	}
}

// failoverIsOneStory kills a leader's node, and reads all that the overview says until the doctor has found the node.
func (s *suite) failoverIsOneStory(t *testing.T) {
	defer s.revive(t)
	s.run(t, "shard", "transfer-leader", s.shardOf(t, "orders/"), "--to", "3")
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/limits")
	b.tolerate(unanswered)
	evaluate[bool](b, `(window.said = new Set(),
		new MutationObserver(() => said.add(document.querySelector('.health')?.innerText ?? ''))
		.observe(document.body, {childList: true, subtree: true, characterData: true}), true)`)
	// The page and the doctor look during the election, if the machine is fast enough.
	b.visit("overview")
	s.Nodes[2].Kill()
	b.visit("overview")
	b.awaitText("Degraded", "Unreachable at "+s.Nodes[2].Address)
	for _, text := range evaluate[[]string](b, `[...said]`) {
		contradicts := strings.Contains(text, "No leader") && !strings.Contains(text, "Outage")
		if contradicts || strings.Contains(text, "debug recover") {
			t.Errorf("the overview has said:\n%s", text)
		}
	}
}

func (s *suite) pagesLoadWhenTheNodeIsBack(t *testing.T) {
	defer s.revive(t)
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/limits")
	b.tolerate(unanswered)
	evaluate[bool](b, `window.sameDocument = true`) // a reload would end a login
	s.Nodes[0].Kill()
	for _, route := range []string{"shards", "keys"} {
		b.visit(route)
		b.awaitText("This page will load when the node is back", "The page retries automatically")
	}
	b.inspect("page-of-an-absent-node")
	s.revive(t)
	b.awaitText("Browse by prefix", "Count exactly")
	b.visit("shards")
	b.awaitText("(meta shard)")
	b.await(`window.sameDocument`)
}

func (s *suite) shardEventsOutlastRestarts(t *testing.T) {
	s.run(t, "settings", "set", "placement.rebalance", "false")
	s.startNode(t, "--insecure", "--join", s.Nodes[0].Address)
	if _, err := s.Nodes[3].Process().AwaitLog(patience, "serving requests"); err != nil {
		t.Fatal(err)
	}
	s.awaitHealth(t)
	boundary, left := "zone/"+markup, s.shardOf(t, "zone/")
	s.run(t, "shard", "split", "--at", escaped(boundary))
	right := s.shardOf(t, escaped(boundary))
	s.run(t, "shard", "move", right, "--from", "2", "--to", "4")
	s.run(t, "shard", "merge", "--at", escaped(boundary))
	want := []string{
		fmt.Sprintf("Shard %s split from shard %s at %s.", right, left, boundary),
		fmt.Sprintf("A replica of shard %s moved from node 2 to node 4.", right),
		fmt.Sprintf("Shard %s merged into shard %s at %s.", right, left, boundary),
	}
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/operations")
	b.tolerate(unanswered)
	b.click("Events")
	b.awaitText(want...)
	b.expectNoText("has joined")

	for _, n := range s.Nodes {
		if err := n.Stop(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		s.revive(t)
	}
	run(b, chromedp.Reload())
	b.awaitText(want...)
	listed := slices.DeleteFunc(b.texts("td:last-child"), func(text string) bool { return !slices.Contains(want, text) })
	if slices.Reverse(listed); !slices.Equal(listed, want) {
		t.Errorf("the events are %q, want %q", listed, want)
	}
	b.visit("heatmap")
	b.awaitText(fmt.Sprintf("Shard %s split from shard %s", right, left), fmt.Sprintf("Shard %s merged into", right),
		fmt.Sprintf("Shard %s moved from node 2 to node 4", right))
	b.inspectBoth("heatmap-after-restarts")
	b.visit("node/4")
	b.awaitText(want[1])

	burst := []string{"shard", "split"}
	for i := range 100 {
		burst = append(burst, "--at", fmt.Sprintf("zone/%03d", i))
	}
	s.run(t, burst...)
	b.visit("events")
	b.awaitText("Splits created", "Node 4 has restarted")
	b.inspectBoth("events-of-shards")
}

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// TestQuietCluster shares a cluster without load among its parts. Each leaves it healthy.
func TestQuietCluster(t *testing.T) {
	s := &suite{browser: startBrowser(t), cluster: startCluster(t, 1)}
	t.Run("Import", s.importIsNotHot) // first: no other key has been used
	t.Run("DeletedKeys", s.searchFindsDeletedKeys)
	t.Run("Links", s.linksRestoreTheView)
	t.Run("Spelling", s.valuesKeepTheirSpelling)
	t.Run("NarrowWindows", s.narrowWindowsAreReadable)
	t.Run("SecondClick", s.secondClickKeepsTheTree)
	t.Run("HotKeys", s.hotKeysAddUp)
	t.Run("LongLabel", s.labelOfALongKeyHasItsPrefix)
	t.Run("Pins", s.pinsAreListed)
	t.Run("Proxy", s.worksBehindAProxy)
	t.Run("OutdatedFindings", s.outdatedFindingsAreHidden)
	t.Run("Failover", s.failoverIsOneStory)
	t.Run("NodeAway", s.pagesLoadWhenTheNodeIsBack)
	t.Run("KeysAway", s.keysLoadWhenTheNodeIsBack)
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

// keysLoadWhenTheNodeIsBack has the page's modules already, so only its calls fail.
func (s *suite) keysLoadWhenTheNodeIsBack(t *testing.T) {
	defer s.revive(t)
	s.putAll(t, []string{"away/a", "away/dir/b"})
	s.put(t, "away/a", "second")
	var tabs [3]*tab
	for i, route := range []string{"keys", "keys?prefix=away/", "keys?key=away/a"} {
		tabs[i] = s.openTab(t, desktop)
		tabs[i].tolerate(unanswered)
		tabs[i].open(s.console() + "#/" + route)
	}
	tree, search, versions := tabs[0], tabs[1], tabs[2]
	tree.visit("overview")
	s.Nodes[0].Kill()
	tree.visit("keys?prefix=away/")
	tree.awaitText("The keys could not be read: the node is unreachable")
	search.search("away/a")
	search.expectProblem("#keys-search-problem", "The node is unreachable.")
	versions.click("dir/")
	versions.click("version 1")
	versions.expectProblem(".keys-version .problem", "The node is unreachable.")
	versions.expectProblem(".keys-level .problem", "The keys could not be read")

	s.revive(t)
	tree.awaitRows("a", "dir/")
	tree.awaitText("Mean per key")
	search.expectTexts(".keys-body .keys-value", "second")
	versions.awaitRows("a", "dir/", "b")
	versions.await(`document.querySelector('.keys-version .keys-value')`)
	for _, b := range tabs {
		b.await(isCurrent + ` && !document.body.innerText.includes('unreachable')`)
	}
}

func (s *suite) secondClickKeepsTheTree(t *testing.T) {
	s.putAll(t, []string{"twice/dir/a", "twice/other"})
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/keys?prefix=twice/")
	b.click("dir/")
	b.awaitRows("dir/", "a", "other")
	var steps [2]int
	for i := range steps {
		run(b, chromedp.Click(".keys-level .keys-level a.keys-name"))
		b.await(`location.hash.includes('open=') && document.querySelector('.keys-value') && ` + isLoaded)
		b.awaitFrames()
		b.expectTexts(treeRows, "dir/", "a", "other")
		b.await(`document.activeElement.matches('.keys-name[aria-current=true]')`)
		steps[i] = evaluate[int](b, `history.length`)
	}
	if steps[1] != steps[0] {
		t.Error("the second click is a step in the history")
	}
	evaluate[string](b, `location.hash = document.activeElement.hash`) // as any other link to the key does
	b.await(`location.hash.includes('open=')`)
	b.expectTexts(treeRows, "dir/", "a", "other")

	run(b, chromedp.Click(".keys-path [aria-current=location]")) // closes the key
	b.await(`!location.hash.includes('key=')`)
	run(b, chromedp.Click(".keys-path [aria-current=location]")) // closes the prefixes
	b.awaitRows("dir/", "other")
	b.await(`document.activeElement.closest('.keys-path')`)
}

// hotKeysAddUp ends a load. The shard's rate then falls faster than the samples forget the keys.
func (s *suite) hotKeysAddUp(t *testing.T) {
	b, id := s.openTab(t, desktop), s.shardOf(t, "hot/a")
	b.open(s.console() + "#/shards/" + id)
	var stops []func()
	for _, key := range []string{"hot/a", "hot/b"} {
		stops = append(stops, s.atLeaderOf(t, id).repeat(t, 5*time.Millisecond, "kv/range", message{"key": []byte(key)}))
	}
	// An answer of the node is drawn at once, so the figures are of one moment.
	const figures = `(() => {
		const sum = (cells) => [...cells].reduce((all, cell) => all + parseFloat(cell.textContent.replace('<', '')), 0);
		const hot = (column) => document.querySelectorAll("[aria-label='Hot keys'] td:nth-child(" + column + ')');
		const rates = [...document.querySelectorAll('dt')].filter((name) => /^(Reads|Writes)$/.test(name.textContent));
		return [hot(2).length, sum(hot(2)), sum(rates.map((name) => name.nextSibling)), sum(hot(3))];
	})()`
	b.awaitText("hot/a", "hot/b")
	for _, stop := range stops {
		stop()
	}
	for range 3 {
		f := evaluate[[]float64](b, figures)
		if keys, shard, percent := f[1], f[2], f[3]; keys > shard*1.02 || percent > 100 { // rates have three digits
			t.Errorf("%.0f keys have %.1f of %.1f requests per second, and %.0f %%", f[0], keys, shard, percent)
		}
		b.await(figures+`[2] !== %s`, f[2])
	}
}

func (s *suite) labelOfALongKeyHasItsPrefix(t *testing.T) {
	m := &pb.HeatMapResponse{Timeline: &pb.Timeline{StartUnix: 1e9, StepSeconds: 2, Steps: 1, MissingNodes: []uint32{0}}}
	for _, band := range []struct {
		prefix string
		rows   int
	}{{"carts/", 1}, {"sessions/eu/", 1}, {"users/", 40}} {
		for i := range band.rows {
			m.Rows = append(m.Rows, &pb.HeatRow{Start: fmt.Appendf(nil, "%s%02d", band.prefix, i),
				Prefix: []byte(band.prefix), Shard: 2, Shards: 1, WritesPerSecond: []float32{5}})
		}
	}
	for _, i := range []int{1, 2} { // the second has the prefix of nearly all rows
		m.Rows[i].HotKey = append(m.Rows[i].Start, strings.Repeat("-0123456789abcdef", 4)+"-end"...)
		m.Rows[i].WritesPerSecond[0] = 900
	}
	b := s.openPrepared(t)
	b.prepare("HeatMap", m)
	b.visit("heatmap")
	for _, l := range []look{phone, desktop} {
		b.setLook(l)
		b.awaitFrames()
		hot := b.texts(".heat-label.hot")
		if len(hot) != 2 || !strings.HasPrefix(hot[0], "sessions/eu/") || !strings.HasSuffix(hot[0], "-end") ||
			!strings.HasPrefix(hot[1], "users/") {
			t.Errorf("%s: the labels are %q", l.name, hot)
		}
		b.inspect("heatmap-long-key")
	}
}

func (s *suite) shardEventsOutlastRestarts(t *testing.T) {
	s.run(t, "settings", "set", "placement.rebalance", "false")
	s.addNode(t)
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

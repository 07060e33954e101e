package console

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kiloraft/kiloraft/internal/words"
)

// keyBrowser tests what the page of keys promises beyond showing a key.
func (s *suite) keyBrowser(t *testing.T) {
	t.Run("Tree", s.treeListsEachEntryOnce)
	t.Run("Search", s.searchMovesTheTree)
	t.Run("Arrows", s.arrowKeysWalkTheTree)
	t.Run("Versions", s.versionsSpanDeletes)
	t.Run("ManyVersions", s.thousandsOfVersions)
	t.Run("Kubernetes", s.kubernetesObjectsAreDecoded)
	t.Run("Changes", s.changesMissNothingSilently)
	t.Run("Flood", s.floodIsSaid)
	t.Run("Break", s.changesOutlastABreak)
	t.Run("Compaction", s.compactionIsSaid)
	t.Run("Commands", s.commandsNameTheKey)
}

func (s *suite) putAll(t *testing.T, keys []string) { s.call(t, "kv/txn", putsOf(keys)) }

// putsOf returns a transaction.
func putsOf(keys []string) message {
	var puts []message
	for _, key := range keys {
		puts = append(puts, message{"request_put": message{"key": []byte(key), "value": []byte("v")}})
	}
	return message{"success": puts}
}

// texts returns the texts of the elements that a selector finds.
func (b *tab) texts(selector string) []string {
	b.t.Helper()
	return evaluate[[]string](b, `[...document.querySelectorAll(%s)].map((e) => e.textContent)`, selector)
}

func (b *tab) expectTexts(selector string, want ...string) {
	b.t.Helper()
	b.await(`document.querySelectorAll(%s).length >= %s`, selector, len(want))
	if got := b.texts(selector); !slices.Equal(got, want) {
		b.t.Errorf("%s has %q, want %q", selector, got, want)
	}
}

func (s *suite) treeListsEachEntryOnce(t *testing.T) {
	var keys, names []string
	for i := range 70 {
		keys = append(keys, fmt.Sprintf("tree/k%02d", i), fmt.Sprintf("tree/k20/%d", i)) // the child is larger than a page
		if names = append(names, fmt.Sprintf("k%02d", i)); i == 20 {
			names = append(names, "k20/")
		}
	}
	s.putAll(t, append(keys, "tree/\xff/\xff"))
	names = append(names, `\xff/`)
	const rows = ".keys-tree .keys-name .key"
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("prefix", "tree/"))
	b.expectTexts(rows, names[:50]...)
	b.awaitText("70 keys", "141")
	b.click("Next")
	b.awaitText("First")
	b.expectTexts(rows, names[50:]...)

	b.visit(keysRoute("key", "tree/k68")) // beyond the first page
	b.await(`document.querySelector('.keys-name[aria-current=true]')`)
	b.expectTexts(rows, "k68", "k69", `\xff/`)
}

// search types into the search box.
func (b *tab) search(text string) {
	b.t.Helper()
	evaluate[bool](b, `(field => (field.value = %s, field.focus(), true))(document.querySelector('.keys-search input'))`, text)
	run(b, chromedp.KeyEvent(kb.Enter))
}

func (s *suite) searchMovesTheTree(t *testing.T) {
	var keys []string
	for i := range 120 {
		keys = append(keys, fmt.Sprintf("search/k%03d", i))
	}
	s.putAll(t, keys)
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("prefix", "search/"))
	for _, name := range []string{"k045", "k110", "k007"} { // far down this page, on a later one, on an earlier one
		b.search("search/" + name)
		b.await(`(row => row?.textContent === %s && row.getBoundingClientRect().bottom < innerHeight)(document.querySelector('.keys-name[aria-current=true]'))`, name)
	}
	for _, c := range []struct{ typed, firstRow, says string }{
		{"search/k11", "k110", "Mean per key"},
		{"search/k117x", "k118", "This key does not exist"},
	} {
		b.search(c.typed)
		b.await(`document.querySelector('.keys-name')?.textContent === %s`, c.firstRow)
		b.awaitText(c.says)
	}
	b.search(`search/\xz`)
	b.await(`document.querySelector('.keys-search input').ariaInvalid === 'true' && document.querySelector('.keys-search p').textContent`)
}

func (s *suite) arrowKeysWalkTheTree(t *testing.T) {
	s.putAll(t, []string{"arrows/a/1", "arrows/a/2", "arrows/b"})
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("prefix", "arrows/"))
	b.tabTo(".keys-name")
	for _, step := range []struct {
		key, focused string
		rows         int
	}{
		{kb.ArrowRight, "a/", 4}, {kb.ArrowDown, "1", 4}, {kb.ArrowDown, "2", 4}, {kb.ArrowDown, "b", 4}, {kb.ArrowUp, "2", 4},
		{kb.ArrowLeft, "a/", 4}, {kb.ArrowLeft, "a/", 2}, {kb.ArrowDown, "b", 2}, {kb.Enter, "b", 2},
	} {
		run(b, chromedp.KeyEvent(step.key))
		b.await(`document.activeElement.querySelector('.key')?.textContent === %s && document.querySelectorAll('.keys-name').length === %s`, step.focused, step.rows)
	}
	b.expectTexts("h2.keys-title[tabindex]", "arrows/b")
}

func (s *suite) versionsSpanDeletes(t *testing.T) {
	const key = "versions/key"
	s.put(t, key, "first life")
	s.call(t, "kv/deleterange", message{"key": []byte(key)})
	s.put(t, key, `{"id":12345678901234567890,"state":"old"}`)
	s.put(t, key, `{"id":12345678901234567890,"state":"new"}`)
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("key", key))
	b.expectTexts(".keys-versions .badge", "updated", "created", "deleted", "created")
	b.expectTexts(".keys-diff mark", "old", "new")
	b.awaitText(`"id": 12345678901234567890`)

	large := strings.Repeat("a", 1<<20)
	s.put(t, "versions/large", large+"x")
	s.put(t, "versions/large", large+"y")
	b.visit(keysRoute("key", "versions/large"))
	b.expectTexts(".keys-diff mark", "x", "y")
	b.awaitText("Showing the first 64.0 KiB")
}

func (s *suite) thousandsOfVersions(t *testing.T) {
	const key, writers, versions = "many/versions", 30, 3000
	var writing sync.WaitGroup
	for range writers {
		writing.Go(func() {
			for i := range versions / writers {
				if _, err := s.post(t.Context(), "kv/put", message{"key": []byte(key), "value": fmt.Append(nil, i)}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writing.Wait()
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("key", key))
	var want []string
	for v := versions; v > versions-200; v-- {
		if want = append(want, "version "+words.Count(uint64(v))); len(want)%10 == 0 && len(want) < 200 {
			b.click("Older versions")
		}
	}
	b.expectTexts(".keys-versions summary > .muted", want...)
	b.awaitText("The list is limited to 200 versions")
	line := strings.Fields(b.texts(".keys-versions + .keys-foot code")[0])
	before := s.call(t, "kv/range", message{"key": []byte(key), "revision": line[len(line)-1]})["kvs"].([]any)[0].(message)
	if before["version"] != "2800" {
		t.Errorf("%q reads version %v", line, before["version"])
	}
}

// pod returns an object as Kubernetes' API server stores it.
func pod(phase string) string {
	field := func(number protowire.Number, parts ...string) string {
		return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), strings.Join(parts, "")))
	}
	integer := func(number protowire.Number, n int64) string {
		return string(protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.VarintType), uint64(n)))
	}
	label := field(11, field(1, strings.Repeat("k", 40)), field(2, strings.Repeat("v", 40))) // all its bytes are text, too
	metadata := field(1, field(1, "web-0"), field(3, "default"), integer(7, 1<<53+1), label)
	return "k8s\x00" + field(1, field(1, "v1"), field(2, "Pod")) +
		field(2, metadata, field(2, integer(4, -1), field(5, markup, "\n\xff")), field(3, field(1, phase))) + field(3) + field(4)
}

func (s *suite) kubernetesObjectsAreDecoded(t *testing.T) {
	const key = "/registry/pods/default/web-0"
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("prefix", "/registry/"))
	b.click("Watch")
	b.awaitWatch("live")
	s.put(t, key, pod("Pending"))
	s.put(t, key, pod("Succeeded"))
	b.expectTexts(".keys-preview", "v1 Pod", "v1 Pod")
	b.click("web-0")
	b.awaitText(`kind: "Pod"`, `name: "web-0"`, "generation: 9007199254740993", `value: "vvvv`, "4: -1", `5: "`+markup+`\x0a\xff"`)
	b.expectTexts(".keys-diff mark", "Pending", "Succeeded")
	b.inspectBoth("kubernetes")

	// What is cut short is no object, and nothing that is nested deeply stops the page.
	deep := "x"
	for range 5000 {
		deep = string(protowire.AppendString([]byte{0x12}, deep))
	}
	for value, format := range map[string]string{pod("Pending")[:50]: "hex", "k8s\x00" + deep: "kubernetes"} {
		s.put(t, key, value)
		b.await(`document.querySelector('.keys-body .keys-value').classList.contains(%s)`, format)
	}

	// The lines of a long object end early, so its bytes are compared. The difference does not seem to end with the first change.
	long := func(first, last string) string {
		return "k8s\x00\x2a\x03" + first + strings.Repeat("\x30\x01", 5000) + "\x2a\x04" + last
	}
	s.put(t, key+"-long", long("one", "tail"))
	s.put(t, key+"-long", long("two", "TAIL"))
	b.visit(keysRoute("key", key+"-long"))
	b.await(`/^two.+…$/.test(document.querySelector('.keys-diff ins mark')?.textContent)`)
}

// changedKeys selects the keys in the list of changes.
const changedKeys = ".keys-tail td .key"

func (b *tab) awaitWatch(state string) {
	b.t.Helper()
	b.await(`document.querySelector('.keys-status').dataset.state === %s`, state)
}

func (b *tab) awaitGap(reason string) {
	b.t.Helper()
	b.await(`document.querySelector('.keys-gap')?.textContent.includes(%s)`, reason)
}

func (s *suite) changesMissNothingSilently(t *testing.T) {
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("prefix", "changes/"))
	b.click("Watch")
	b.awaitWatch("live")
	s.put(t, "changes/a", "1")
	b.expectTexts(changedKeys, "a")
	b.click("Pause")
	s.put(t, "changes/b", "1")
	b.click("Resume")
	b.expectTexts(changedKeys, "b", "a")

	var flood []string
	for i := range 900 {
		flood = append(flood, fmt.Sprint("changes/flood/", i))
	}
	s.putAll(t, flood)
	b.awaitGap("faster than this page reads them")
	s.put(t, "changes/c", "1")
	b.await(`document.querySelector(%s).textContent === 'c'`, changedKeys)
	if count := len(b.texts(".keys-tail tbody tr")); count != 200 {
		t.Errorf("the list has %d rows, want 200", count)
	}
}

// floodIsSaid writes more than the page reads. New rows then push out the row that names a gap, so the state has to say it.
func (s *suite) floodIsSaid(t *testing.T) {
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("prefix", "flood/"))
	b.click("Watch")
	b.awaitWatch("live")
	var keys []string
	for i := range 700 {
		keys = append(keys, fmt.Sprint("flood/", i))
	}
	stop := s.repeat(t, 100*time.Millisecond, "kv/txn", putsOf(keys))
	b.awaitWatch("skipping")
	b.inspect("flood")
	stop()
	s.repeat(t, 500*time.Millisecond, "kv/put", message{"key": []byte("flood/after")})
	b.await(`document.querySelector(%s).textContent === 'after'`, changedKeys)
	b.awaitGap("faster than this page reads them")
	b.awaitWatch("live")
}

// changesOutlastABreak reaches the node through a proxy, which cuts the watch and refuses it for a while.
func (s *suite) changesOutlastABreak(t *testing.T) {
	var broken atomic.Bool
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.Nodes[0].Address})
	forward.ErrorLog = log.New(io.Discard, "", 0)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex() // HTTP/1 supports it
		if broken.Load() && r.URL.Path == "/v3/watch" {
			panic(http.ErrAbortHandler)
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close) // after the tab, whose watch it would wait for
	b := s.openTab(t, desktop, proxy.Listener.Addr().String())
	b.tolerate(unanswered)
	b.open(proxy.URL + "/console/#/" + keysRoute("prefix", "break/"))
	b.click("Watch")
	b.awaitWatch("live")
	s.put(t, "break/a", "1")
	b.expectTexts(changedKeys, "a")

	broken.Store(true)
	proxy.CloseClientConnections()
	b.awaitWatch("interrupted")
	s.put(t, "break/b", "1")
	broken.Store(false)
	b.awaitWatch("live")
	s.put(t, "break/c", "1")
	b.expectTexts(changedKeys, "c", "b", "a")
}

func (s *suite) compactionIsSaid(t *testing.T) {
	const key = "compaction/key"
	b := s.openTab(t, desktop)
	b.tolerate(`status of 400.*/v3/kv/range`) // a read of a compacted revision
	b.open(s.console() + "#/" + keysRoute("prefix", "compaction/"))
	b.click("Watch")
	b.awaitWatch("live")
	b.click("Pause")
	s.put(t, key, "one")
	s.put(t, key, "two")
	s.put(t, key, "three")
	header := s.call(t, "kv/put", message{"key": []byte("compaction/other")})["header"].(map[string]any)
	s.call(t, "kv/compaction", message{"revision": header["revision"], "physical": true})
	b.click("Resume")
	b.awaitGap("they were compacted before the watch resumed")
	s.put(t, key, "four")
	b.expectTexts(changedKeys, "key")

	b.visit(keysRoute("key", key))
	b.awaitText("Older versions are gone")
	b.expectTexts(".keys-versions summary > .muted", "version 4", "version 3")
	b.expectTexts(".keys-diff > *", "three", "four")
	b.click("version 3")
	b.awaitText("The previous version was compacted")
	b.inspect("compacted")
}

// commandsNameTheKey gives the page's command for a key with every byte to a shell.
func (s *suite) commandsNameTheKey(t *testing.T) {
	key := []byte("-$(false) `false` 'é\u202e")
	for b := range 256 {
		key = append(key, byte(b))
	}
	s.put(t, string(key), "found")
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("key", string(key)))
	b.awaitText("Read the whole value")
	lines := b.texts(".keys-detail .card:last-child .command code")
	out, err := exec.Command("sh", "-c", `kiloraft() { printf '%s\n' "$@"; }; `+lines[0]).Output()
	if err != nil {
		t.Fatalf("%s: %v", lines[0], err)
	}
	if got := s.run(t, strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")...); got != "found" {
		t.Errorf("%s prints %q", lines[0], got)
	}
}

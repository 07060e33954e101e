package console

import (
	_ "embed"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

//go:embed testdata/inspect.js
var inspectScript string

// inspect checks what holds for every page, and saves its picture.
func (b *tab) inspect(name string) {
	b.t.Helper()
	for _, fault := range evaluate[[]string](b, inspectScript) {
		b.t.Errorf("%s, %s: %s", name, b.look.name, fault)
	}
	b.save(name)
}

// expectNames checks that a screen reader has a name for each control and picture.
func (b *tab) expectNames(page string) {
	b.t.Helper()
	tree, err := chromedp.Call(b.ctx, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
	if err != nil {
		b.t.Fatal(err)
	}
	named := []string{"button", "link", "textbox", "searchbox", "combobox", "checkbox", "radio", "slider", "image", "application"}
	for _, n := range tree.Nodes {
		if n.Ignored || n.Role == nil {
			continue
		}
		if role := strings.Trim(string(n.Role.Value), `"`); slices.Contains(named, role) && (n.Name == nil || string(n.Name.Value) == `""`) {
			b.t.Errorf("%s has a %s without a name", page, role)
		}
	}
}

// keysRoute returns the route of a key or a prefix.
func keysRoute(parameter, key string) string {
	return "keys?" + url.Values{parameter: {escaped(key)}}.Encode()
}

func (s *suite) pages(t *testing.T) {
	s.run(t, "limit", "set", "orders/", "--keys", "550", "--rate", "5000")
	s.run(t, "shard", "merge", "--at", "reports/")
	pages := []struct {
		name, route string
		shows       []string
	}{
		{"overview", "overview", []string{s.Nodes[2].Address, "orders/"}},
		{"heatmap", "heatmap", nil},
		{"callers", "callers", []string{"Calls in the last", "Open watches"}},
		{"shards", "shards", []string{"catalog/", "users/"}},
		{"shard", "shards/" + s.shardOf(t, "events/"), []string{"events/", "leader"}},
		{"pins", "pins", []string{"No prefix is pinned"}},
		{"keys", "keys", []string{"carts/", "users/"}},
		{"prefix", keysRoute("prefix", "users/"), []string{"00007"}},
		{"key", keysRoute("key", "catalog/00007"), []string{`"id": "catalog/00007"`, "kiloraft kv get catalog/00007"}},
		{"limits", "limits", []string{"orders/", "550"}},
		{"operations", "operations", []string{"merge"}},
		{"events", "events", []string{"Node 3 has joined"}},
		{"node", "node/2", []string{s.Nodes[1].Address, "Block cache", "Resident", "Node 2 has joined"}},
	}
	looks := []look{desktop, darkPhone, darkDesktop, phone}
	if testing.Short() {
		looks = looks[:2]
	}
	b := s.openTab(t, desktop)
	b.open("http://" + s.Nodes[0].HTTP) // the address that the demo prints beside each node
	unvisited := evaluate[[]string](b, `[...document.querySelectorAll('nav#navigation a')].map((link) => link.hash.slice(2))`)
	for _, p := range pages {
		unvisited = slices.DeleteFunc(unvisited, func(route string) bool { return route == p.route })
		b.setLook(desktop)
		b.visit(p.route)
		b.awaitText(p.shows...)
		b.expectNames(p.name)
		for _, l := range looks {
			b.setLook(l)
			b.awaitFrames()
			b.inspect(p.name)
		}
	}
	if len(unvisited) > 0 {
		t.Errorf("the test lacks the pages %q", unvisited)
	}
}

// awaitFrames waits until the page has followed a change of its size.
func (b *tab) awaitFrames() {
	evaluate[float64](b, `(async () => { const frame = () => new Promise(requestAnimationFrame); await frame(); await frame(); return frame(); })()`)
}

// tabTo presses Tab until an element has the focus. Each element on the way must show that it has it.
func (b *tab) tabTo(selector string, keys ...chromedp.KeyOption) {
	b.t.Helper()
	const pressesMax = 60
	const marked = `(e => e === document.body || [e, e.parentElement, e.nextElementSibling].some((shown) =>
		shown && (getComputedStyle(shown).outlineStyle !== 'none' || getComputedStyle(shown).boxShadow !== 'none')))(document.activeElement)`
	for range pressesMax {
		run(b, chromedp.KeyEvent(kb.Tab, keys...))
		if !evaluate[bool](b, marked) {
			b.t.Errorf("nothing shows that this has the focus: %.200s", evaluate[string](b, `document.activeElement.outerHTML`))
		}
		if evaluate[bool](b, `document.activeElement.matches(%s)`, selector) {
			return
		}
	}
	b.t.Fatalf("%d presses of Tab do not reach %s", pressesMax, selector)
}

// keyboard goes through the navigation, searches a shard, and changes the theme, without a mouse.
func (s *suite) keyboard(t *testing.T) {
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/operations")
	back := chromedp.KeyModifiers(kb.ModifierShift)
	b.tabTo("#theme")
	light := evaluate[string](b, `getComputedStyle(document.body).color`)
	run(b, chromedp.KeyEvent(kb.Enter))
	b.await(`getComputedStyle(document.body).color !== %s`, light)
	for _, name := range []string{"overview", "heatmap", "keys", "limits", "operations", "shards"} {
		b.tabTo(`#navigation a[href="#/`+name+`"]`, back)
		title := evaluate[string](b, `document.activeElement.textContent`)
		run(b, chromedp.KeyEvent(kb.Enter))
		b.await(`document.title.includes(%s) && document.activeElement.closest('main')`, title)
	}
	b.tabTo("main input")
	run(b, chromedp.KeyEvent("events/00001"+kb.Enter))
	link := `main a[href="#/shards/` + s.shardOf(t, "events/") + `"]`
	b.await(`document.querySelectorAll('main tbody tr').length === 1 && document.querySelector(%s)`, link)
	b.tabTo(link)
	run(b, chromedp.KeyEvent(kb.Enter))
	b.await(`document.querySelector('main h1')?.textContent.includes(%s)`, "Shard "+s.shardOf(t, "events/"))
}

package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
)

// look is a screen and a colour scheme.
type look struct {
	name, scheme  string
	width, height int64
}

var (
	desktop     = look{"light", "light", 1280, 800}
	darkDesktop = look{"dark", "dark", 1280, 800}
	phone       = look{"phone-light", "light", 375, 740}
	darkPhone   = look{"phone-dark", "dark", 375, 740}
)

// tab is a browser's tab with an empty cache and no storage. It fails its test for everything that the package's comment lists.
type tab struct {
	t    *testing.T
	ctx  context.Context
	look look

	mu        sync.Mutex
	hosts     []string // that it may reach
	tolerated []*regexp.Regexp
	requested []string
	bytes     int // received, with headers, after compression
}

// openTab opens a tab that may reach only the nodes' ports, and further hosts.
func (s *suite) openTab(t *testing.T, l look, further ...string) *tab {
	return s.observeTab(t, l, s.browser, further, chromedp.WithNewBrowserContext())
}

// observeTab is openTab for any browser. Without options the tab has the browser's profile.
func (c *cluster) observeTab(t *testing.T, l look, browser context.Context, further []string, options ...chromedp.ContextOption) *tab {
	ctx, closeTab := chromedp.NewContext(browser, options...)
	b := &tab{t: t, ctx: ctx, hosts: further}
	for _, n := range c.Nodes {
		b.hosts = append(b.hosts, n.Address, n.HTTP, n.etcd)
	}
	if err := chromedp.Listen(ctx, b.observe); err != nil {
		t.Fatal(err)
	}
	var listening sync.WaitGroup
	messages := chromedp.Console(ctx)
	listening.Go(func() {
		for m, err := range messages {
			if err == nil {
				b.judge(m)
			}
		}
	})
	t.Cleanup(func() {
		if t.Failed() {
			b.save("failed-" + strings.ReplaceAll(t.Name(), "/", "-"))
		}
		closeTab()
		listening.Wait()
	})
	b.setLook(l)
	return b
}

func (b *tab) observe(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		b.requested = append(b.requested, e.Request.URL)
		if u, err := url.Parse(e.Request.URL); err != nil || u.Host != "" && !slices.Contains(b.hosts, u.Host) {
			b.t.Errorf("the page requests %.200s", e.Request.URL)
		}
	case *network.EventLoadingFinished:
		b.bytes += int(e.EncodedDataLength)
	case *page.EventJavascriptDialogOpening:
		b.t.Errorf("the page opens a dialog: %.200s", e.Message)
	}
}

func (b *tab) judge(m chromedp.ConsoleMessage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	text := fmt.Sprintf("%s (%s:%d)", m, m.URL, m.Line+1)
	if m.Type != chromedp.ConsoleDebug && !slices.ContainsFunc(b.tolerated, func(r *regexp.Regexp) bool { return r.MatchString(text) }) {
		b.t.Errorf("in the browser's console: %.500s", text)
	}
}

// tolerate lets the browser report messages that match a pattern, from now on.
func (b *tab) tolerate(pattern string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tolerated = append(b.tolerated, regexp.MustCompile(pattern))
}

// unanswered matches the browser's own report of a request that a node in trouble has not served.
const unanswered = `^error: Failed to load resource: (net::ERR_|the server responded with a status of 50[34])`

func (b *tab) hasRequested(address string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Contains(b.requested, address)
}

func (b *tab) receivedBytes() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes
}

func run[T any](b *tab, action chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		b.t.Fatal(err)
	}
	return result
}

// evaluate returns the value of an expression, or that of its promise. Each %s in it is an argument as JSON.
func evaluate[T any](b *tab, expression string, args ...any) T {
	b.t.Helper()
	return run(b, chromedp.Evaluate[T](script(expression, args), chromedp.EvalAwaitPromise))
}

func script(expression string, args []any) string {
	if len(args) == 0 {
		return expression
	}
	texts := make([]any, len(args))
	for i, arg := range args {
		texts[i], _ = json.Marshal(arg) // they are strings and numbers
	}
	return fmt.Sprintf(expression, texts...)
}

func (b *tab) setLook(l look) {
	b.t.Helper()
	b.look = l
	run(b, chromedp.EmulateViewport(l.width, l.height))
	features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: l.scheme}, {Name: "prefers-reduced-motion", Value: "reduce"}}
	if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features}); err != nil {
		b.t.Fatal(err)
	}
}

// pageReloads matches the errors of an expression whose page has reloaded itself.
var pageReloads = regexp.MustCompile(`navigated or closed|context was destroyed|Cannot find context`)

// await waits until an expression is true.
func (b *tab) await(expression string, args ...any) {
	b.t.Helper()
	expression = script(expression, args)
	holds := func() bool {
		ctx, cancel := context.WithTimeout(b.ctx, patience)
		defer cancel()
		result, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("Boolean("+expression+")", chromedp.EvalAwaitPromise))
		if err != nil && !pageReloads.MatchString(err.Error()) {
			b.t.Fatal(err)
		}
		return result
	}
	for deadline := time.Now().Add(patience); !holds(); time.Sleep(25 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.t.Fatalf("this never holds: %.300s\nthe page at %.200s says:\n%.2000s", expression, evaluate[string](b, "location.href"), b.text())
		}
	}
}

// awaitText waits until the page shows some texts.
func (b *tab) awaitText(texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		b.await(`document.body?.innerText.includes(%s)`, text)
	}
}

func (b *tab) text() string { return evaluate[string](b, "document.body.innerText") }

// isLoaded is true once the page has all its data.
const isLoaded = `document.querySelector('main h1') && !document.querySelector('[aria-busy=true]')`

// open loads the console anew.
func (b *tab) open(address string) {
	b.t.Helper()
	run(b, chromedp.Navigate(address))
	b.await(isLoaded)
}

// visit goes to a page like a link, and waits for its data. It passes a page that does not exist, so nothing of the last one is left.
func (b *tab) visit(route string) {
	b.t.Helper()
	const none = `document.querySelector('main h1')?.textContent === 'No such page'`
	evaluate[string](b, `location.hash = '#/none'`)
	b.await(none)
	evaluate[string](b, `location.hash = %s`, "#/"+route)
	b.await(`!(` + none + `) && ` + isLoaded)
}

// click clicks the first link or button in the page's content whose text includes the given one.
func (b *tab) click(text string) {
	b.t.Helper()
	const find = `[...document.querySelectorAll('main a, main button, main summary, main label, header button')].find((e) => e.innerText.includes(%s))`
	b.await(find+`?.dispatchEvent(new MouseEvent('click', {bubbles: true, cancelable: true})) !== undefined`, text)
}

// save writes a picture of the whole page.
func (b *tab) save(name string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	png, err := chromedp.Run(ctx, chromedp.FullScreenshot(100))
	if err == nil {
		err = os.MkdirAll(*screenshots, 0o755)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(*screenshots, name+"-"+b.look.name+".png"), png, 0o644)
	}
	if err != nil {
		b.t.Errorf("no picture of %s: %v", name, err)
	}
}

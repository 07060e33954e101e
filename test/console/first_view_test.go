package console

import (
	"slices"
	"testing"
	"time"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
)

const firstViewBytesMax = 300 << 10

// measureFirstView opens the console with an empty cache. It returns the time until the page has the cluster's health and its nodes,
// and the bytes until it has everything, the charts and the findings of the doctor too.
func (s *suite) measureFirstView(t *testing.T) (shown time.Duration, bytes int) {
	b := s.openTab(t, desktop)
	watch := script(`new MutationObserver((_, observer) => {
		if (!document.querySelector('main')?.textContent.includes(%s)) return;
		observer.disconnect();
		requestAnimationFrame(() => setTimeout(() => (window.shownAt = performance.now())));
	}).observe(document, {childList: true, subtree: true})`, []any{s.Nodes[2].Address})
	if _, err := chromedp.Call(b.ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: watch}); err != nil {
		t.Fatal(err)
	}
	b.open(s.console())
	b.await(`window.shownAt && [%s, %s].every((call) => performance.getEntriesByName(call).length > 0)`, s.console()+"api/Doctor", s.console()+"api/History")
	if bytes = b.receivedBytes(); bytes > firstViewBytesMax || bytes == 0 {
		t.Errorf("the first view has %d bytes, and may have %d", bytes, firstViewBytesMax)
	}
	if n := evaluate[int](b, `performance.getEntriesByName(%s).filter((call) => call.startTime < shownAt).length`, s.console()+"api/Status"); n != 1 {
		t.Errorf("the first view has asked for the status %d times, want once", n)
	}
	return time.Duration(evaluate[float64](b, `window.shownAt`)) * time.Millisecond, bytes
}

func (s *suite) firstView(t *testing.T) {
	shown, bytes := s.measureFirstView(t)
	t.Logf("the first view: %d KiB, shown after %v", bytes>>10, shown)
}

// TestFirstViewOfManyShards prints the time to the first view, and to each other page.
func TestFirstViewOfManyShards(t *testing.T) {
	if *shardCount == 0 {
		t.Skip("a measurement: -shards 10000 runs it")
	}
	s := &suite{browser: startBrowser(t), cluster: startCluster(t, *shardCount)}
	var times []time.Duration
	for range 5 {
		t.Run("view", func(t *testing.T) {
			shown, bytes := s.measureFirstView(t)
			times = append(times, shown)
			t.Logf("%d KiB, shown after %v", bytes>>10, shown)
		})
	}
	if slices.Sort(times); len(times) > 0 {
		t.Logf("the first view with %d shards: median %v, at most %v", *shardCount, times[len(times)/2], times[len(times)-1])
	}
	b := s.openTab(t, desktop)
	b.open(s.console())
	b.inspect("many-shards-overview")
	for _, route := range []string{"heatmap", "shards", "keys", "limits", "operations"} {
		began, before := time.Now(), b.receivedBytes()
		b.visit(route)
		t.Logf("%s: %d KiB, complete after %v", route, (b.receivedBytes()-before)>>10, time.Since(began).Round(time.Millisecond))
		b.inspect("many-shards-" + route)
	}
}

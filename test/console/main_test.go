package console

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"testing"

	"github.com/chromedp/chromedp"
)

var (
	binary      = flag.String("kiloraft", "../../bin/kiloraft", "the binary to test")
	screenshots = flag.String("screenshots", "../../bin/console-screenshots", "the folder for the pictures of all pages")
	shardCount  = flag.Int("shards", 0, "measure the first view of a cluster with so many shards")
	picture     = flag.String("picture", "", "the file for the manual's picture")
)

// otherName is a name that leads to the nodes, but that none of them advertises.
const otherName = "other.localhost"

// findBrowser returns the path of Chromium.
func findBrowser(t *testing.T) string {
	names := []string{"chromium", "chromium-browser", "google-chrome"}
	if name := os.Getenv("CHROMIUM"); name != "" {
		names = []string{name}
	}
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Fatalf("found none of %q: install Chromium (on Debian: apt-get install chromium), or set CHROMIUM to its path", names)
	return ""
}

// startBrowser returns the context of a browser with a new profile. chromedp turns its sandbox off only for root, who cannot use it.
func startBrowser(t *testing.T, more ...chromedp.ExecAllocatorOption) context.Context {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(findBrowser(t)), chromedp.DisableGPU, chromedp.StartTimeout(patience),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP "+otherName+" 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))
	allocator, stop := chromedp.NewExecAllocator(context.Background(), append(options, more...)...)
	t.Cleanup(stop)
	browser, closeBrowser := chromedp.NewContext(allocator)
	t.Cleanup(closeBrowser)
	if err := chromedp.Do(browser); err != nil {
		t.Fatalf("the browser does not start: %v", err)
	}
	return browser
}

// suite is a loaded cluster of three nodes, and a browser.
type suite struct {
	*cluster
	browser context.Context
}

// TestConsole shares one cluster among its parts. Each leaves it healthy.
func TestConsole(t *testing.T) {
	s := &suite{browser: startBrowser(t), cluster: startCluster(t, 1)}
	s.fill(t)
	s.startLoad(t, 1)
	t.Run("FirstView", s.firstView)
	t.Run("Pages", s.pages)
	t.Run("Callers", s.callers)
	t.Run("Keyboard", s.keyboard)
	t.Run("HeatMap", s.heatMap)
	t.Run("Keys", s.keys)
	t.Run("KeyBrowser", s.keyBrowser)
	t.Run("HostilePage", s.hostilePage)
	t.Run("HostileTraffic", s.hostileTraffic)
	t.Run("OtherSites", s.otherSites)
	t.Run("Modules", s.modules)
	t.Run("PreparedAnswers", s.preparedAnswers)
	t.Run("PastOutlastsANode", s.pastOutlastsANode)
	t.Run("Faults", s.faults)
	t.Run("Users", s.users) // last: it turns authentication on
}

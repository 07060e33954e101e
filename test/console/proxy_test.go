package console

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
)

// proxy is a reverse proxy that serves the first node under a path, and nothing else.
type proxy struct {
	*httptest.Server
	changesHost atomic.Bool
	// broken is a file at whose GET the node becomes unreachable, until the test resets down.
	broken atomic.Value
	down   atomic.Bool
}

func (c *cluster) startProxy(t *testing.T, path string) *proxy {
	p := new(proxy)
	forward := &httputil.ReverseProxy{ErrorLog: log.New(io.Discard, "", 0), Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: c.Nodes[0].Address})
		if !p.changesHost.Load() {
			r.Out.Host = r.In.Host
		}
	}}
	p.Server = httptest.NewServer(http.StripPrefix(path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && p.broken.CompareAndSwap(r.URL.Path, "") {
			p.down.Store(true)
		}
		if p.down.Load() {
			http.Error(w, "<h1>Bad Gateway</h1>", http.StatusBadGateway)
			return
		}
		// Otherwise the response closes the request's body, and the proxy breaks a stream that it is still sending.
		if err := http.NewResponseController(w).EnableFullDuplex(); err != nil {
			t.Error(err)
		}
		forward.ServeHTTP(w, r)
	})))
	t.Cleanup(p.Close)
	return p
}

// worksBehindAProxy uses pages, calls and a stream through a proxy, at its root and under a path.
func (s *suite) worksBehindAProxy(t *testing.T) {
	for name, path := range map[string]string{"Root": "", "Path": "/tools/kiloraft"} {
		t.Run(name, func(t *testing.T) {
			p := s.startProxy(t, path)
			b := s.openTab(t, desktop, p.Listener.Addr().String())
			for _, entry := range []string{"/console", "/"} {
				b.open(p.URL + path + entry)
				b.await(`location.href === %s && document.querySelector('.plot')`, p.URL+path+"/console/")
			}
			b.visit(keysRoute("prefix", "proxied/"))
			b.click("Watch")
			b.awaitWatch("live")
			s.put(t, "proxied/"+name, "through the proxy")
			b.expectTexts(changedKeys, name)
			b.visit(keysRoute("key", "proxied/"+name))
			b.expectTexts(".keys-value", "through the proxy")

			// The node goes away between two files of a page.
			b.tolerate(`status of 502|dynamically imported module`)
			p.broken.Store("/console/shard-info.js")
			b.visit("shards")
			b.awaitText("This page will load when the node is back", "is unreachable")
			p.down.Store(false)
			b.awaitText("(meta shard)")

			b.tolerate(`status of 403`)
			p.changesHost.Store(true)
			b.awaitText("requests from pages of other sites are refused")
			run(b, chromedp.Reload())
			b.awaitText("it must forward the Host header unchanged")
		})
	}
}

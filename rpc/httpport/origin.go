package httpport

// Invariant: no page of another site changes or reads keys through its visitor's browser.
//
// A browser names the page's site in the header Origin of every POST and WebSocket. So a request with the Origin of
// another site is refused. That is not enough in plaintext: the other site can let its own name resolve to the node's
// address, and then Origin and Host agree. So there the Host of a browser's request must be one that no other site
// controls. With TLS the browser would refuse the node's certificate for such a name.
//
// Programs send no Origin. They may send any Host, such as the name of a load balancer or of a Kubernetes Service.

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// SameOrigin answers 403 to the requests that a page of another site has caused, and passes the others to h. hosts are the names
// that the port advertises. It protects no GET from DNS rebinding, because browsers send these without an Origin; see OwnHost.
func SameOrigin(hosts []string, h http.Handler) http.Handler {
	fromBrowsers := OwnHost(hosts, h)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		origins := r.Header["Origin"]
		switch {
		case len(origins) == 0:
			h.ServeHTTP(w, r)
		case len(origins) > 1 || !strings.EqualFold(origins[0], originOf(r)):
			http.Error(w, fmt.Sprintf("requests from pages of other sites are refused: the Origin is %+.200q", origins[0]), http.StatusForbidden)
		default:
			fromBrowsers.ServeHTTP(w, r)
		}
	})
}

// OwnHost answers 403 to a request in plaintext unless its Host is an IP address, localhost or one of hosts.
func OwnHost(hosts []string, h http.Handler) http.Handler {
	hosts = append(slices.Clone(hosts), "localhost")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		_, notIP := netip.ParseAddr(host)
		named := slices.ContainsFunc(hosts, func(own string) bool { return strings.EqualFold(own, host) })
		if r.TLS == nil && notIP != nil && !named {
			http.Error(w, fmt.Sprintf("the host %+.200q is not one that this node advertises: use its IP address, or https", host), http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// originOf returns the Origin of a page that the node itself has served.
func originOf(r *http.Request) string {
	if r.TLS != nil {
		return "https://" + r.Host
	}
	return "http://" + r.Host
}

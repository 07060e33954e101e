package etcdimport

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
)

// ErrV2Keys: nothing was changed. Delete or migrate these keys, or leave them behind with SkipV2Keys.
var ErrV2Keys = errors.New("etcd has keys that were written through the v2 API, which Kiloraft does not serve")

// v2BytesMax bounds the listing that is read. A longer one has keys.
const v2BytesMax = 1 << 20

// v2Node is a key or a directory of the API v2.
type v2Node struct {
	Dir   bool
	Nodes []v2Node
}

func (n v2Node) hasKeys() bool {
	return slices.ContainsFunc(n.Nodes, func(child v2Node) bool { return !child.Dir || child.hasKeys() })
}

// ServesV2Keys reports whether a member lists keys of the API v2. That is enabled for each member, so all are asked.
func ServesV2Keys(ctx context.Context, e Etcd) bool {
	c := &http.Client{Timeout: e.Timeout, Transport: &http.Transport{TLSClientConfig: e.TLS, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return slices.ContainsFunc(e.Endpoints, func(url string) bool {
		switch {
		case strings.Contains(url, "://"): // it names its scheme
		case e.TLS != nil:
			url = "https://" + url
		default:
			url = "http://" + url
		}
		q, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/v2/keys/?recursive=true", nil)
		if err != nil {
			return false
		}
		if e.User != "" {
			q.SetBasicAuth(e.User, e.Password)
		}
		r, err := c.Do(q)
		if err != nil {
			return false
		}
		defer r.Body.Close()
		var listing struct{ Node v2Node }
		body := &io.LimitedReader{R: r.Body, N: v2BytesMax}
		_ = json.NewDecoder(body).Decode(&listing) // any other answer leaves it empty
		return r.StatusCode == http.StatusOK && (listing.Node.hasKeys() || body.N == 0)
	})
}

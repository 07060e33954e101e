package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"net/url"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/internal/listing"
	"github.com/kiloraft/kiloraft/server/internal/gateway"
)

// What a list holds between its reads is outside the node's budget, so it is small.
const (
	listRequestBytesMax = 64 << 10 // three keys in base64
	listRows            = 51       // a page of the tree, and the start of the next
)

// child is a listing.Child as JSON.
type child struct {
	Key      []byte `json:"key"`
	IsPrefix bool   `json:"is_prefix"`
}

// list answers a listing.Query with its first listRows children.
func (c *console) list(r *http.Request) ([]child, error) {
	if _, err := c.Identify(gateway.IncomingContext(r), r.URL.Path); err != nil {
		return nil, err
	}
	var q listing.Query
	if json.NewDecoder(io.LimitReader(r.Body, listRequestBytesMax)).Decode(&q) != nil || len(q.Delimiter) == 0 {
		return nil, status.Error(codes.InvalidArgument,
			"the request must be JSON up to 64 KiB, with a delimiter and optionally prefix, start and end, in base64")
	}
	children := []child{}
	for found, err := range listing.Children(q, c.readerFor(r)) {
		if err != nil {
			return nil, err
		}
		children = append(children, child(found))
		if len(children) == listRows {
			break
		}
	}
	return children, nil
}

// rangeAnswer is what a list needs of the JSON of a Range, or of its error.
type rangeAnswer struct {
	Header  struct{ Revision json.Number }
	Kvs     []struct{ Key []byte }
	More    bool
	Code    codes.Code
	Message string
}

// readerFor reads by calls of etcd's Range that have the connection and the headers of r. So they have the viewer's
// rights, rates and budget, and the console needs no way of its own to the keys.
func (c *console) readerFor(r *http.Request) listing.Reader {
	var revision json.Number
	return func(start, end []byte, limit int) (keys [][]byte, more bool, err error) {
		if len(end) > 0 && bytes.Compare(etcdBound(start), end) >= 0 { // etcd would take an end of \x00 for none
			return nil, false, nil
		}
		body, _ := json.Marshal(map[string]any{"key": etcdBound(start), "range_end": etcdBound(end), // always encodes
			"limit": min(limit, listRows), "revision": revision, "keys_only": true})
		call, response := r.Clone(r.Context()), new(responseBuffer)
		call.URL = &url.URL{Path: "/v3/kv/range"}
		call.Body, call.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		c.Keys.ServeHTTP(response, call)
		var answer rangeAnswer
		if json.Unmarshal(response.Bytes(), &answer) != nil {
			return nil, false, status.Error(codes.Unimplemented, "this port does not serve etcd's API as JSON")
		}
		revision = cmp.Or(revision, answer.Header.Revision)
		for _, kv := range answer.Kvs {
			keys = append(keys, kv.Key)
		}
		return keys, answer.More, status.Error(answer.Code, answer.Message)
	}
}

// etcdBound writes an empty bound as etcd does.
func etcdBound(key []byte) []byte {
	if len(key) == 0 {
		return []byte{0}
	}
	return key
}

// responseBuffer is an http.ResponseWriter that keeps only the body.
type responseBuffer struct{ bytes.Buffer }

func (*responseBuffer) Header() http.Header { return http.Header{} }
func (*responseBuffer) WriteHeader(int)     {}

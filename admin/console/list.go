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

	"github.com/kiloraft/kiloraft/rpc/gateway"
	"github.com/kiloraft/kiloraft/shard/listing"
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

// rangeAnswer is what the console needs of the JSON of a Range, or of its error.
type rangeAnswer struct {
	Header  struct{ Revision json.Number }
	Kvs     []struct{ Key []byte }
	More    bool
	Code    codes.Code
	Message string
}

// message is a request of etcd's API as JSON.
type message map[string]any

// callRange makes a call that has the connection and the headers of r. So it has the viewer's rights, rates and budget.
func (c *console) callRange(r *http.Request, request message) (answer rangeAnswer, err error) {
	call, body, response := r.Clone(r.Context()), new(bytes.Buffer), new(responseBuffer)
	_ = json.NewEncoder(body).Encode(request) // always encodes
	call.URL, call.Body, call.ContentLength = &url.URL{Path: "/v3/kv/range"}, io.NopCloser(body), int64(body.Len())
	c.Keys.ServeHTTP(response, call)
	if json.Unmarshal(response.Bytes(), &answer) != nil {
		return answer, status.Error(codes.Unimplemented, "this port does not serve etcd's API as JSON")
	}
	return answer, status.Error(answer.Code, answer.Message)
}

// readerFor reads as the viewer of r, at the revision of its first page.
func (c *console) readerFor(r *http.Request) listing.Reader {
	var revision json.Number
	return func(start, end []byte, limit int) (keys [][]byte, more bool, err error) {
		if len(end) > 0 && bytes.Compare(etcdBound(start), end) >= 0 { // etcd would take an end of \x00 for none
			return nil, false, nil
		}
		answer, err := c.callRange(r, message{"key": etcdBound(start), "range_end": etcdBound(end),
			"limit": min(limit, listRows), "revision": revision, "keys_only": true})
		revision = cmp.Or(revision, answer.Header.Revision)
		for _, kv := range answer.Kvs {
			keys = append(keys, kv.Key)
		}
		return keys, answer.More, err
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

package load

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/client"
)

// jsonClient calls etcd's JSON gateway, at each endpoint in turn.
type jsonClient struct {
	http      http.Client
	endpoints []string
	calls     atomic.Uint64
}

type jsonPair struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`
}

type jsonResponse struct {
	Header struct {
		Revision client.Revision `json:"revision,string"`
	} `json:"header"`
	Pairs []jsonPair `json:"kvs"`
}

func openJSON(_ context.Context, t *Task) (Client, error) {
	return &jsonClient{http: http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: max(t.Clients, fillClients)}}, endpoints: t.Endpoints}, nil
}

func (c *jsonClient) post(ctx context.Context, path string, request any) (response jsonResponse, err error) {
	text, err := json.Marshal(request)
	if err != nil {
		return response, err
	}
	endpoint := c.endpoints[c.calls.Add(1)%uint64(len(c.endpoints))]
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+endpoint+path, bytes.NewReader(text))
	if err != nil {
		return response, err
	}
	r, err := c.http.Do(q)
	if err != nil {
		return response, err
	}
	defer r.Body.Close()
	if text, err = io.ReadAll(r.Body); err != nil {
		return response, err
	}
	if r.StatusCode != http.StatusOK {
		return response, fmt.Errorf("%s: %s", r.Status, text)
	}
	err = json.Unmarshal(text, &response)
	return response, err
}

func (c *jsonClient) Get(ctx context.Context, key []byte, _ ...client.CallOption) (kv client.KeyValue, err error) {
	r, err := c.post(ctx, "/v3/kv/range", jsonPair{Key: key})
	switch {
	case err != nil:
		return kv, err
	case len(r.Pairs) == 0:
		return kv, client.ErrNotFound
	}
	return client.KeyValue{Key: key, Value: r.Pairs[0].Value}, nil
}

func (c *jsonClient) Put(ctx context.Context, key, value []byte, _ ...client.CallOption) (client.Revision, error) {
	r, err := c.post(ctx, "/v3/kv/put", jsonPair{key, value})
	return r.Header.Revision, err
}

// MultiPut writes all pairs in one transaction.
func (c *jsonClient) MultiPut(ctx context.Context, pairs []client.KeyValue, _ ...client.CallOption) ([]client.Revision, []error) {
	puts := make([]map[string]jsonPair, len(pairs))
	for i, p := range pairs {
		puts[i] = map[string]jsonPair{"request_put": {p.Key, p.Value}}
	}
	r, err := c.post(ctx, "/v3/kv/txn", map[string]any{"success": puts})
	revisions, errs := make([]client.Revision, len(pairs)), make([]error, len(pairs))
	for i := range pairs {
		revisions[i], errs[i] = r.Header.Revision, err
	}
	return revisions, errs
}

// Scan fails: no part measures it.
func (c *jsonClient) Scan(context.Context, client.ScanOptions) iter.Seq2[client.KeyValue, error] {
	return func(yield func(client.KeyValue, error) bool) { yield(client.KeyValue{}, errors.ErrUnsupported) }
}

func (c *jsonClient) Close() error {
	c.http.CloseIdleConnections()
	return nil
}

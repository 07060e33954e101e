package apps

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestAPISIX sends the requests of APISIX's start, apisix/cli/etcd.lua, and of its client, lua-resty-etcd. APISIX itself does not run.
func TestAPISIX(t *testing.T) {
	c := startWithPasswords(t)
	secure, err := transport.TLSInfo{TrustedCAFile: c.path("ca.crt")}.ClientConfig()
	check(t, err)
	a := &apisix{shell: c.shell, client: http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}}
	prefix, end, route := encode("app/apisix/"), encode("app/apisix0"), encode("app/apisix/routes/1")

	if version := a.call("/version", ""); !strings.HasPrefix(version.EtcdCluster, "3.") {
		t.Fatalf("the version is %q", version.EtcdCluster)
	}
	a.token = a.call("/v3/auth/authenticate", `{"name":"app","password":"secret"}`).Token
	a.call("/v3/kv/put", `{"value":%q, "key":%q}`, encode("init_dir"), encode("app/apisix/routes/"))
	list := a.call("/v3/kv/range", `{"key":%q,"range_end":%q}`, prefix, end)
	revision, err := strconv.Atoi(list.Header.Revision)
	if err != nil || len(list.Kvs) != 1 {
		t.Fatalf("the list: %+v", list)
	}
	const createWatch = `{"create_request":{"key":%q,"range_end":%q,"start_revision":%d,"progress_notify":true}}`
	watch := a.open("/v3/watch", createWatch, prefix, end, revision+1)
	if r := a.next(watch).Result; !r.Created {
		t.Fatalf("the watch begins with %+v", r)
	}

	lease := a.call("/v3/lease/grant", `{"TTL":600,"ID":0}`).ID
	const create = `{"compare":[{"target":"CREATE","key":%[1]q,"createRevision":0}],"success":[{"requestPut":{"key":%[1]q,"value":%q,"lease":%q}}]}`
	if !a.call("/v3/kv/txn", create, route, encode("{}"), lease).Succeeded || a.call("/v3/kv/txn", create, route, encode("{}"), lease).Succeeded {
		t.Fatal("the route was not created exactly once")
	}
	if r := a.call("/v3/lease/keepalive", `{"ID":%q}`, lease).Result; r.TTL != "600" {
		t.Fatalf("the keep-alive: %+v", r)
	}
	if deleted := a.call("/v3/kv/deleterange", `{"key":%q,"prev_kv":true}`, route).Deleted; deleted != "1" {
		t.Fatalf("deleted is %q", deleted)
	}
	var events []string
	for len(events) < 2 {
		for _, e := range a.next(watch).Result.Events {
			events = append(events, e.Type+" "+e.Kv.Key)
		}
	}
	if events[0] != " "+route || events[1] != "DELETE "+route {
		t.Fatalf("the events are %q", events)
	}

	// A watch of what was compacted is canceled, and tells so.
	root := c.connect(clientv3.Config{Username: "root", Password: rootPassword}, transport.TLSInfo{TrustedCAFile: "ca.crt"})
	last, err := root.Put(c.ctx(), "other", "")
	check(t, err)
	c.must(root.Compact(c.ctx(), last.Header.Revision))
	a.call("/v3/kv/range", `{"key":%q}`, route) // the node has applied the compaction
	a.calls--
	for watch = a.open("/v3/watch", createWatch, prefix, end, revision); ; {
		if r := a.next(watch).Result; r.Canceled && r.CompactRevision != "" {
			break
		} else if !r.Created {
			t.Fatalf("the compacted watch gets %+v", r)
		}
	}
}

func encode(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

// apisix calls the nodes in turn with one token, and names no content type.
type apisix struct {
	shell
	client http.Client
	token  string
	calls  int
}

// answer has the fields of all answers that APISIX reads.
type answer struct {
	EtcdCluster, Token, ID, Deleted string
	Succeeded                       bool
	Header                          struct{ Revision string }
	Kvs                             []struct{ Key string }
	Result                          struct {
		TTL               string
		Created, Canceled bool
		CompactRevision   string `json:"compact_revision"`
		Events            []struct {
			Type string
			Kv   struct{ Key string }
		}
	}
}

func (a *apisix) call(path, format string, args ...any) answer {
	a.Helper()
	return a.next(a.open(path, format, args...))
}

// open sends a request, which is a GET if it has no body.
func (a *apisix) open(path, format string, args ...any) *bufio.Reader {
	a.Helper()
	method := http.MethodPost
	if format == "" {
		method = http.MethodGet
	}
	a.calls++
	url := "https://" + endpoints[a.calls%len(endpoints)] + path
	request, err := http.NewRequestWithContext(a.ctx(), method, url, strings.NewReader(fmt.Sprintf(format, args...)))
	check(a.T, err)
	if a.token != "" {
		request.Header.Set("Authorization", a.token)
	}
	response, err := a.client.Do(request)
	check(a.T, err)
	a.Cleanup(func() { _ = response.Body.Close() })
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(response.Body)
		a.Fatalf("%s: %s: %s", path, response.Status, body)
	}
	return bufio.NewReader(response.Body)
}

// next reads one line of a response. APISIX takes the word "error" anywhere in it for a failure.
func (a *apisix) next(body *bufio.Reader) (result answer) {
	a.Helper()
	line, readErr := body.ReadString('\n')
	if err := json.Unmarshal([]byte(line), &result); err != nil || strings.Contains(line, `"error"`) {
		a.Fatalf("%q: %v, %v", line, readErr, err)
	}
	return result
}

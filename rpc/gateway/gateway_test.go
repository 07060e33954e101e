package gateway

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/rpc/httpport"
)

const (
	plenty    = 256 << 20
	rangePath = "/v3/kv/range"
	txnPath   = "/v3/kv/txn"
	alivePath = "/v3/lease/keepalive"
	tooLarge  = `{"error":"etcdserver: request is too large","code":3,"message":"etcdserver: request is too large"}`
)

func TestBodiesAreBounded(t *testing.T) {
	nested := func(depth int) string {
		return strings.Repeat(`{"success":[{"request_txn":`, depth) + "{}" + strings.Repeat("}]}", depth)
	}
	padded := func(bytes int) string { return `{"a":"` + strings.Repeat("x", bytes-len(`{"a":""}`)) + `"}` }
	for name, c := range map[string]struct {
		body        string
		budgetBytes int64
		code        int
		says        string
	}{
		"the largest":                   {padded(requestBytesMax), plenty, 200, "{}"},
		"a file with a byte order mark": {"\uFEFF{\r\n}\r\n", plenty, 200, "{}"},
		"half of that mark":             {"\xef\xbb", plenty, 400, "invalid character"},
		"one byte more":                 {padded(requestBytesMax + 1), plenty, 400, tooLarge},
		"endless whitespace":            {strings.Repeat(" ", requestBytesMax+1), plenty, 400, tooLarge},
		"an endless rest":               {"{}" + strings.Repeat("x", requestBytesMax), plenty, 400, tooLarge},
		"as deep as etcd allows":        {nested(128), plenty, 200, "{}"},
		"deeper":                        {nested(10_000), plenty, 400, "too many operations"},
		"deep in an unknown field":      {`{"a":` + strings.Repeat("[", 1<<20), plenty, 400, "too many operations"},
		"a million compares":            {`{"compare":[{}` + strings.Repeat(",{}", 1_000_000) + "]}", plenty, 400, tooLarge},
		"above the budget":              {padded(2 << 20), 1 << 20, 429, "too many requests"},
		"above the budget once decoded": {`{"compare":[{}` + strings.Repeat(",{}", 10_000) + "]}", 1 << 20, 429, "too many requests"},
		"an error that quotes":          {`{"compare":"` + strings.Repeat("é", 1<<20) + `"}`, plenty, 400, `é..."}`},
	} {
		for framing, request := range map[string]string{"length": head(txnPath, len(c.body)) + c.body, "chunks": head(txnPath, -1) + chunk(c.body) + chunk("")} {
			t.Run(name+", "+framing, func(t *testing.T) {
				inRig(t, c.budgetBytes, func(r *rig) {
					r.write(request)
					r.expect(c.code, c.says)
				})
			})
		}
	}
}

func TestAnAnnouncedLengthIsRefusedWithoutItsBody(t *testing.T) {
	inRig(t, plenty, func(r *rig) {
		r.write(head(txnPath, 1<<30))
		r.expect(400, tooLarge)
		r.expectClosed()
	})
}

func TestOneConnectionServesManyCalls(t *testing.T) {
	inRig(t, plenty, func(r *rig) {
		for _, c := range []struct {
			path, body string
			code       int
		}{{rangePath, "", 200}, {alivePath, `{"ID":1}`, 200}, {"/v3/other", "{}", 404}, {rangePath, `{"limit":"x"}`, 400}, {"/v3alpha/kv/range", "{} ", 200}} {
			if r.write(head(c.path, len(c.body)) + c.body); r.expect(c.code, "{").Close {
				t.Fatalf("%s %s closes the connection", c.path, c.body)
			}
			time.Sleep(time.Minute)
		}
		r.expectClosed() // it is idle
	})
}

func TestSlowRequestsEnd(t *testing.T) {
	for name, start := range map[string]string{
		"half a head":                 "POST /v3/kv/txn HTTP/1.1\r\nHo",
		"no body":                     head(txnPath, 100),
		"half a body":                 head(txnPath, requestBytesMax) + `{"a":"`,
		"no last chunk":               head(txnPath, -1) + chunk("{}"),
		"half a request of a stream":  head(alivePath, -1) + chunk(`{"ID":`),
		"no body for an unknown path": head("/v3/other", 100),
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, plenty, func(r *rig) {
				began := time.Now()
				r.write(start)
				r.expectHeld(0, 100)
				if !strings.Contains(name, "head") && !strings.Contains(name, "unknown") {
					r.expect(504, "arrives too slowly")
				}
				if _, _ = io.Copy(io.Discard, r.reader); time.Since(began) > httpport.RequestTimeout+2*lingerTimeout {
					t.Errorf("the connection ends after %v", time.Since(began))
				}
			})
		})
	}
}

// A lock waits as long as its client does, and no longer.
func TestACallOutlastsTheTimeOfItsRequest(t *testing.T) {
	const body = `{"revision":3600}`
	for _, request := range []string{head(rangePath, len(body)) + body, head(rangePath, -1) + chunk(body) + chunk("")} {
		inRig(t, plenty, func(r *rig) {
			r.write(request)
			r.expect(200, "kvs")
			r.write(request)
			began := time.Now()
			r.Cleanup(func() {
				if waited := time.Since(began); waited > time.Minute {
					t.Errorf("the call ends %v after its connection", waited)
				}
			})
			time.Sleep(time.Second)
		})
	}
}

func TestABodyNeedsARate(t *testing.T) {
	for pieceBytes, code := range map[int]int{1: 504, 64 << 10: 200} {
		inRig(t, plenty, func(r *rig) {
			const seconds = 30
			r.writers.Go(func() {
				_, err := io.WriteString(r.conn, head(txnPath, len(`{"a":""}`)+seconds*pieceBytes)+`{"a":"`)
				for i := 0; i < seconds && err == nil; i++ {
					time.Sleep(time.Second)
					_, err = io.WriteString(r.conn, strings.Repeat("x", pieceBytes))
				}
				_, _ = io.WriteString(r.conn, `"}`)
			})
			r.expect(code, "{")
		})
	}
}

func TestAResponseCountsUntilItIsWritten(t *testing.T) {
	const body = `{"limit":3000000}`
	inRig(t, plenty, func(r *rig) {
		r.write(head(rangePath, len(body)) + body)
		r.expectHeld(4_000_000, 8_000_000)
		time.Sleep(httpport.StallTimeout - time.Second)
		response := r.response(200)
		for err := error(nil); err != io.EOF; time.Sleep(httpport.StallTimeout / 2) { // a slow reader gets it all
			if _, err = io.CopyN(io.Discard, response.Body, 256<<10); err != nil && err != io.EOF {
				t.Fatal(err)
			}
		}
		r.expectHeld(0, 0)

		r.write(head(rangePath, len(body)) + body)
		time.Sleep(httpport.StallTimeout + time.Second)
		r.expectHeld(0, 0)
		if _, err := io.ReadAll(r.response(200).Body); err == nil {
			t.Error("a reader that has stalled gets its response")
		}
	})
	inRig(t, 1<<20, func(r *rig) {
		r.write(head(rangePath, len(body)) + body)
		r.expect(503, "was executed")
	})
}

func TestAStreamIsFullDuplex(t *testing.T) {
	inRig(t, plenty, func(r *rig) {
		r.write(head(alivePath, -1) + chunk(`{"ID":1}{"I`))
		lines := bufio.NewReader(r.response(200).Body)
		expect := func(want string) {
			t.Helper()
			if line, _ := lines.ReadString('\n'); line != want {
				t.Fatalf("%q, want %q", line, want)
			}
		}
		expect(`{"result":{"ID":"1"}}` + "\n")
		r.write(chunk(`D":2}` + "\r\n"))
		expect(`{"result":{"ID":"2"}}` + "\n")
		time.Sleep(24 * time.Hour)
		r.expectHeld(0, 0)
		r.write(chunk(`{"ID":-1}`))
		expect(`{"error":{"code":7,"grpc_code":7,"http_code":403,"message":"etcdserver: permission denied","http_status":"Forbidden"}}` + "\n")
		expect("")
		r.expectClosed()
	})
}

func TestAStreamThatEndsDuringAWriteIsComplete(t *testing.T) {
	inRig(t, plenty, func(r *rig) {
		r.write(head("/v3/watch", -1))
		time.Sleep(time.Second)
		r.expect(200, `xxx"}}`+"\n"+`{"error":{"code":14,`)
	})
}

// What is left of a body must never be taken for a request.
func TestAnUnfinishedBodyEndsItsConnection(t *testing.T) {
	inRig(t, plenty, func(r *rig) {
		hidden := head(rangePath, 0)
		r.write(head(alivePath, len(`{"ID":-1}`+hidden)) + `{"ID":-1}`)
		r.expect(403, "permission denied")
		r.write(hidden)
		r.expectClosed()
	})
}

func TestEachResponseOfAStreamIsOneChunk(t *testing.T) {
	inRig(t, plenty, func(r *rig) {
		r.write(head(alivePath, 16) + `{"ID":1}{"ID":2}`)
		text, _ := io.ReadAll(r.reader)
		if want := chunk(`{"result":{"ID":"1"}}`+"\n") + chunk(`{"result":{"ID":"2"}}`+"\n") + chunk(""); !strings.HasSuffix(string(text), want) {
			t.Errorf("%q", text)
		}
	})
}

func TestOnlyEtcdsHeadersBecomeMetadata(t *testing.T) {
	r := httptest.NewRequest(http.MethodPost, rangePath, nil)
	for _, name := range []string{"Authorization", "Grpc-Metadata-hasleader", "Grpc-Metadata-kiloraft-role", "kiloraft-role", "Cookie"} {
		r.Header.Set(name, "v")
	}
	if md, _ := metadata.FromIncomingContext(IncomingContext(r)); !reflect.DeepEqual(md, metadata.Pairs("authorization", "v", "hasleader", "v")) {
		t.Error(md)
	}
}

func TestTimeoutOf(t *testing.T) {
	for text, want := range map[string]time.Duration{"": 0, "5S": 5 * time.Second, "250m": 250 * time.Millisecond, "-7H": -time.Hour, "99999999H": 2562047 * time.Hour} {
		if got, err := timeoutOf(text); got != want || err != nil {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"5", "S", "5s", "1.5S"} {
		if _, err := timeoutOf(text); err == nil {
			t.Errorf("%q is taken", text)
		}
	}
}

func TestRoutes(t *testing.T) {
	methods := map[string]string{}
	for _, r := range Routes() {
		if methods[r.Path] != "" || !slices.ContainsFunc(Prefixes, func(prefix string) bool { return strings.HasPrefix(r.Path, prefix) }) {
			t.Errorf("%+v", r)
		}
		methods[r.Path] = r.Method
	}
	for path, method := range map[string]string{
		"/v3/kv/compaction": "/etcdserverpb.KV/Compact", "/v3beta/kv/lease/revoke": "/etcdserverpb.Lease/LeaseRevoke", "/v3/kv/rangestream": "/etcdserverpb.KV/RangeStream",
		"/v3alpha/lock/lock": "/v3lockpb.Lock/Lock", "/v3/election/observe": "/v3electionpb.Election/Observe",
	} {
		if methods[path] != method {
			t.Errorf("%s is %q", path, methods[path])
		}
	}
	if want := (51 + 1) * len(Prefixes); len(methods) != want { // those of etcd's gateway, and RangeStream
		t.Errorf("%d routes, want %d", len(methods), want)
	}
}

package gateway

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// FuzzRequest checks that any body gets JSON for an answer and returns its memory, and that the scanner agrees with encoding/json.
func FuzzRequest(f *testing.F) {
	for _, seed := range []string{"", "{}", " {", "null", `{"ID":1} {"ID":"2"}x`, `{"a":"\\","b":"\"}"}`, `{"success":[{"request_put":{"key":"YQ=="}}]}`, `{"a":[}]`} {
		f.Add(seed)
	}
	b := &budget{bytesMax: plenty}
	g := newTestGateway(b)
	f.Fuzz(func(t *testing.T, body string) {
		for _, path := range []string{txnPath, alivePath} {
			var codes []int
			for _, reader := range []io.Reader{strings.NewReader(body), iotest.OneByteReader(strings.NewReader(body))} {
				w := httptest.NewRecorder()
				g.ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, reader))
				codes = append(codes, w.Code)
				for line := range bytes.Lines(w.Body.Bytes()) {
					if !json.Valid(line) || w.Code >= 500 {
						t.Errorf("%s: %d %q", path, w.Code, line)
					}
				}
			}
			if codes[0] != codes[1] || b.bytes.Load() != 0 {
				t.Errorf("%s: %d at once and %d in pieces; %d bytes are held", path, codes[0], codes[1], b.bytes.Load())
			}
		}
		var object json.RawMessage
		if !strings.HasPrefix(body, "{") || json.NewDecoder(strings.NewReader(body)).Decode(&object) != nil {
			return
		}
		if n, complete, err := new(scanner).scan([]byte(body)); err == nil && (!complete || n != len(object)) {
			t.Errorf("the object ends after %d bytes (%v), want %d", n, complete, len(object))
		}
	})
}

// FuzzResponse checks that the JSON of a response has no spaces between its tokens, decodes to the response, and is within its cost.
func FuzzResponse(f *testing.F) {
	f.Add("", []byte{}, int64(0))
	f.Add("a \"b\\\" \x01, c\\", []byte("value"), int64(-1<<63))
	f.Fuzz(func(t *testing.T, reason string, value []byte, number int64) {
		event := &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Value: value, ModRevision: number}, PrevKv: &mvccpb.KeyValue{}}
		response := &pb.WatchResponse{CancelReason: strings.ToValidUTF8(reason, ""), Canceled: true, Events: []*mvccpb.Event{event, {}, event}}
		encoded, _ := proto.Marshal(response)
		text, err := appendJSON(nil, encoded, response.ProtoReflect().Type())
		var compact bytes.Buffer
		var decoded pb.WatchResponse
		if err != nil || json.Compact(&compact, text) != nil || compact.String() != string(text) || protojson.Unmarshal(text, &decoded) != nil || !proto.Equal(&decoded, response) {
			t.Errorf("%s, %v", text, err)
		}
		var indented bytes.Buffer
		_ = json.Indent(&indented, text, "", " ")
		if got := removeSpaces(bytes.ReplaceAll(indented.Bytes(), []byte("\n"), nil)); !bytes.Equal(got, text) {
			t.Errorf("%s, want %s", got, text)
		}
		var c cost
		if c.add(encoded, response.ProtoReflect().Descriptor()); c.text < len(text) {
			t.Errorf("%s costs only %d", text, c.text)
		}
	})
}

package console

import (
	"context"
	"encoding/json"
	"io"
	"net/http"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client/keyhistory"
	"github.com/kiloraft/kiloraft/server/internal/gateway"
)

const versionRows = 10

// versionsPage is a keyhistory.Page as JSON. It has no values: the page reads one when somebody opens its version.
type versionsPage struct {
	Versions  []version `json:"versions"`
	Next      uint64    `json:"next,string"`
	Compacted uint64    `json:"compacted,string"`
}

type version struct {
	Revision uint64 `json:"revision,string"`
	Version  uint64 `json:"version,string"` // 0: a delete
}

// versions answers with the newest versionRows versions of a key up to a revision.
func (c *console) versions(r *http.Request) (*versionsPage, error) {
	if _, err := c.Identify(gateway.IncomingContext(r), r.URL.Path); err != nil {
		return nil, err
	}
	var q struct {
		Key      []byte
		Revision json.Number
	}
	err := json.NewDecoder(io.LimitReader(r.Body, listRequestBytesMax)).Decode(&q)
	revision, revisionErr := q.Revision.Int64()
	if err != nil || revisionErr != nil || revision <= 0 {
		return nil, status.Error(codes.InvalidArgument,
			"the request must be JSON up to 64 KiB, with a key in base64 and a revision")
	}
	found, err := keyhistory.ReadPage(versionSource{c, r, q.Key}, uint64(revision), versionRows)
	page := &versionsPage{Versions: []version{}, Next: found.Next, Compacted: found.Compacted}
	for _, v := range found.Versions {
		page.Versions = append(page.Versions, version{v.Revision, v.Put})
	}
	return page, err
}

// versionSource implements keyhistory.Source with the permissions of a viewer. Of a put it tells etcd's version.
type versionSource struct {
	console *console
	request *http.Request
	key     []byte
}

func (s versionSource) ReadAt(revision uint64) (v keyhistory.Version[uint64], err error) {
	answer, err := s.console.callRange(s.request, message{"key": s.key, "revision": revision, "keys_only": true})
	if rpctypes.Error(err) == rpctypes.ErrCompacted {
		return v, keyhistory.ErrCompacted
	}
	if len(answer.Kvs) > 0 {
		v.Revision, v.Put = answer.Kvs[0].ModRevision, answer.Kvs[0].Version
	}
	return v, err
}

// watchLine is what the console needs of a line of a Watch.
type watchLine struct {
	Result *struct {
		Created, Canceled bool
		CancelReason      string `json:"cancel_reason"`
		CompactRevision   uint64 `json:"compact_revision,string"`
		Events            []struct{ Kv keyValue }
	}
	Error struct {
		Code    codes.Code
		Message string
	}
}

func (s versionSource) WatchDeletes(first, _ uint64, found func(uint64)) (retained uint64, err error) {
	ctx, cancel := context.WithCancel(s.request.Context())
	defer cancel()
	err = status.Error(codes.Unavailable, "the node closed the watch")
	lines := lineWriter(func(text []byte) {
		var line watchLine
		if ctx.Err() != nil || json.Unmarshal(text, &line) != nil {
			cancel()
			return
		}
		switch res := line.Result; {
		case res == nil:
			err = status.Error(max(line.Error.Code, codes.Unknown), line.Error.Message)
		case res.Canceled && res.CompactRevision == 0:
			err = status.Error(codes.Unavailable, res.CancelReason)
		case !res.Canceled && (res.Created || len(res.Events) > 0):
			for _, e := range res.Events {
				found(e.Kv.ModRevision)
			}
			return
		default: // a compaction, or the progress that follows all events
			retained, err = res.CompactRevision, nil
		}
		cancel()
	})
	s.console.callEtcd(lines, s.request.WithContext(ctx), "/v3/watch",
		message{"create_request": message{"key": s.key, "start_revision": first, "filters": []string{"NOPUT"}}},
		message{"progress_request": message{}})
	return retained, err
}

// lineWriter is an http.ResponseWriter for a stream of package gateway, which writes one line at a time.
type lineWriter func(line []byte)

func (w lineWriter) Write(line []byte) (int, error) {
	w(line)
	return len(line), nil
}

func (lineWriter) Header() http.Header { return http.Header{} }
func (lineWriter) WriteHeader(int)     {}
func (lineWriter) Flush()              {}

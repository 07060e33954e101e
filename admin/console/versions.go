package console

import (
	"encoding/json"
	"io"
	"net/http"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/gateway"
)

const versionRows = 10

// versionsPage is a client.HistoryPage as JSON. It has no values: the page reads one when somebody opens its version.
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
	// This read decides whether the viewer may see the key at that revision, and counts against the viewer's rates.
	_, err = c.callRange(r, message{"key": q.Key, "revision": revision, "keys_only": true})
	if rpctypes.Error(err) == rpctypes.ErrCompacted {
		return &versionsPage{Versions: []version{}, Compacted: uint64(revision) + 1}, nil
	}
	if err != nil {
		return nil, err
	}
	options := client.HistoryOptions{Revision: client.Revision(revision), Limit: versionRows, KeysOnly: true}
	found, err := c.History(r.Context(), q.Key, options)
	if err != nil {
		return nil, err
	}
	return visibleVersions(found, c.Compacted()), nil
}

// visibleVersions ends a page at the compacted revision. The node's own client can read below it.
func visibleVersions(found client.HistoryPage, compacted client.Revision) *versionsPage {
	page := &versionsPage{Versions: []version{}, Next: uint64(found.Next), Compacted: uint64(found.Compacted)}
	for _, v := range found.Versions {
		if !v.Deleted || v.Revision >= compacted {
			page.Versions = append(page.Versions, version{uint64(v.Revision), v.Version})
		}
		if v.Revision <= compacted {
			page.Next, page.Compacted = 0, uint64(v.Revision)
			if v.Deleted {
				page.Compacted = uint64(compacted)
			}
			break
		}
	}
	return page
}

package takeover

// The keys of the API v2 are those below /1 in the v2 store (members.go). They are not loaded, so a takeover has to
// know whether any is left. A put in doubt counts as one that has created its key, and a delete in doubt as failed.

import (
	"bytes"
	"fmt"
	"maps"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// The fields of a request of the API v2.
const (
	v2Method     = 2
	v2Path       = 3
	v2Value      = 4
	v2IsDir      = 5
	v2IfValue    = 6
	v2IfIndex    = 7
	v2Expiration = 9 // Unix nanoseconds; 0: never
	v2Recursive  = 12
)

// v2WriteOf returns a client's write of the API v2 without its value, or nil for any other request.
func v2WriteOf(request []byte) (write []byte) {
	_, fields, ok := fieldsOf(request)
	method := string(fields[v2Method])
	if !ok || (method != "PUT" && method != "POST" && method != "DELETE") ||
		!bytes.HasPrefix(fields[v2Path], []byte("/1/")) {
		return nil
	}
	for len(request) > 0 {
		field, _, length := protowire.ConsumeField(request)
		if field != v2Value {
			write = append(write, request[:length]...)
		}
		request = request[length:]
	}
	return write
}

// addKeys adds the paths of the keys in a directory that have not expired.
func (n v2Node) addKeys(keys map[string]bool, path string) {
	for name, child := range n.Children {
		switch {
		case !child.ExpireTime.IsZero() && child.ExpireTime.Before(time.Now()): // etcd deletes it when it runs
		case child.Children == nil:
			keys[path+"/"+name] = true
		default:
			child.addKeys(keys, path+"/"+name)
		}
	}
}

// hasKeys reports whether a key is left after the writes of a log.
func (s *v2Store) hasKeys(w *wal) bool {
	keys := map[string]bool{}
	s.keys.addKeys(keys, "/1")
	for _, e := range w.v2Writes {
		numbers, fields, _ := fieldsOf(e.data)
		method, path, end := string(fields[v2Method]), string(fields[v2Path]), int64(numbers[v2Expiration])
		if method == "POST" {
			path += fmt.Sprint("/", e.index) // etcd chooses a new name
		}
		switch {
		case method != "DELETE":
			if numbers[v2IsDir] == 0 && (end == 0 || end > time.Now().UnixNano()) {
				keys[path] = true
			}
		case e.index > w.committed, len(fields[v2IfValue]) > 0, numbers[v2IfIndex] != 0: // it is in doubt
		case keys[path] || numbers[v2Recursive] == 0:
			delete(keys, path)
		default:
			maps.DeleteFunc(keys, func(key string, _ bool) bool { return strings.HasPrefix(key, path+"/") })
		}
	}
	return len(keys) > 0
}

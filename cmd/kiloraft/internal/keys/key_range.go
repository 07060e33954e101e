package keys

import (
	"bytes"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

// keyRange is the keys from start up to, but not including, end. An empty start or end is no
// bound.
type keyRange struct {
	start, end []byte
	text       string // follows "12 keys": ` with the prefix "user/"`, or nothing for all keys
}

// parsePrefix returns the range of the keys that begin with a prefix.
func parsePrefix(text string) (keyRange, error) {
	prefix, err := cli.ParseKey(text)
	return keyRange{prefix, client.PrefixEnd(prefix), " with the prefix " + quoted(prefix)}, err
}

// parseRange returns the range between two bounds.
func parseRange(startText, endText string) (r keyRange, err error) {
	if r.start, err = cli.ParseKey(startText); err != nil {
		return r, err
	}
	if r.end, err = cli.ParseKey(endText); err != nil {
		return r, err
	}
	start, end := quoted(r.start), quoted(r.end)
	switch {
	case len(r.end) > 0 && bytes.Compare(r.start, r.end) > 0:
		return r, cli.Usagef("END is before START: %s, %s", end, start)
	case len(r.end) > 0:
		r.text = " from " + start + " to " + end
	case len(r.start) > 0:
		r.text = " from " + start + " on"
	}
	return r, nil
}

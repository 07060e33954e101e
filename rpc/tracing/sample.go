package tracing

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"

	"google.golang.org/grpc/metadata"
)

// Header is the key of the metadata in which a client names its span; see W3C Trace Context.
const Header = "traceparent"

// Parent is the place of a span in its trace.
type Parent struct {
	Trace [16]byte
	span  [8]byte // zero: the span begins the trace
}

// Sample reports whether the call of ctx gets a span. As in etcd, the client's decision counts. e may be nil.
func (e *Exporter) Sample(ctx context.Context) (p Parent, sampled bool) {
	if e == nil {
		return Parent{}, false
	}
	if headers := metadata.ValueFromIncomingContext(ctx, Header); len(headers) > 0 {
		if p, sampled, ok := parseParent(headers[0]); ok {
			return p, sampled
		}
	}
	binary.BigEndian.PutUint64(p.Trace[:], newID())
	binary.BigEndian.PutUint64(p.Trace[8:], newID())
	return p, rand.IntN(million) < e.samplingRate
}

// Samples reports whether a client's header asks for a span, and e makes any. e may be nil.
func (e *Exporter) Samples(header string) bool {
	if e == nil || header == "" {
		return false
	}
	_, sampled, ok := parseParent(header)
	return sampled && ok
}

func newID() uint64 { return max(rand.Uint64(), 1) }

// parseParent reads VERSION-TRACE-SPAN-FLAGS. Versions after 0 may have more fields.
func parseParent(header string) (p Parent, sampled, ok bool) {
	var version, flags [1]byte
	for _, field := range [][]byte{version[:], p.Trace[:], p.span[:], flags[:]} {
		digits := hex.EncodedLen(len(field))
		if len(header) < digits || (len(header) > digits && header[digits] != '-') {
			return Parent{}, false, false
		}
		if _, err := hex.Decode(field, []byte(header[:digits])); err != nil {
			return Parent{}, false, false
		}
		header = header[min(digits+1, len(header)):]
	}
	ok = version[0] != 0xff && (version[0] > 0 || header == "") && p.Trace != [16]byte{} && p.span != [8]byte{}
	return p, flags[0]&1 != 0, ok
}

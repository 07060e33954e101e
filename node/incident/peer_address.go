package incident

import (
	"context"
	"log/slog"

	"github.com/kiloraft/kiloraft/shard"
)

// WithPeerAddresses returns a logger for a package that knows its peers only by their IDs. It adds the attribute
// "address" to each line whose attribute "peer" is the ID of a node with a known address.
func WithPeerAddresses(log *slog.Logger, lookUp func(shard.NodeID) string) *slog.Logger {
	return slog.New(peerAddresses{log.Handler(), lookUp})
}

type peerAddresses struct {
	slog.Handler
	lookUp func(shard.NodeID) string
}

func (h peerAddresses) Handle(ctx context.Context, r slog.Record) error {
	var address string
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "peer" && a.Value.Kind() == slog.KindUint64 {
			address = h.lookUp(shard.NodeID(a.Value.Uint64()))
		}
		return address == ""
	})
	if address != "" {
		r = r.Clone()
		r.AddAttrs(slog.String("address", address))
	}
	return h.Handler.Handle(ctx, r)
}

func (h peerAddresses) WithAttrs(attributes []slog.Attr) slog.Handler {
	return peerAddresses{h.Handler.WithAttrs(attributes), h.lookUp}
}

func (h peerAddresses) WithGroup(name string) slog.Handler {
	return peerAddresses{h.Handler.WithGroup(name), h.lookUp}
}

package shard

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// Bundles use fields that version 1 encodes, and that its watches ignore.
func TestFormatOfBundles(t *testing.T) {
	s := goldentest.NewSamples(t, "v4_watch_bundles", *update)
	watch := OpID{Sequence: 7}
	s.Bytes("subscription of watch 7", AppendCommand(nil, &Command{Kind: KindWatch, Op: watch, Start: []byte("\x02a"), End: []byte("\x02b")}))
	s.Bytes("response of a member that is closed up to 300, with exclusive events from 200 on", AppendResponse(nil, &Response{ID: 1, Result: Result{Revision: 300, Found: true, Count: 200}}))
	s.Bytes("question for the bundle of watch 7", AppendRequest(nil, &Request{Command: AppendCommand(nil, &Command{Kind: KindWatchControl, Op: watch, Revision: 400})}))
	s.Bytes("its answer", AppendResponse(nil, &Response{Result: Result{Revision: 400, Count: watch.Sequence}}))
	s.Check()
}

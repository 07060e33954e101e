//go:build releases

package stores

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

const writers = 12

// operation is a line of testdata/writer.
type operation struct {
	Writer   int
	Puts     []struct{ Key, Value []byte }
	Deletes  [][]byte
	Done     bool
	Revision shard.Revision
}

// model is what was sent and acknowledged. Nothing of it was read back from the cluster.
type model struct {
	done    [writers][]operation
	pending [writers]*operation // may or may not have taken effect
	newest  shard.Revision
	acks    atomic.Int64
	rounds  int
}

// write runs a round of the writers in the background. The model is whole when the channel yields the
// program's outcome.
func (m *model) write(ctx context.Context, c *cluster, program string, operations int) <-chan error {
	m.rounds++
	cmd := subprocess.Command(ctx, program, c.EndpointList(), fmt.Sprint(m.rounds), fmt.Sprint(writers), fmt.Sprint(operations))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		c.T.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		for lines := json.NewDecoder(out); ; {
			var o operation
			if lines.Decode(&o) != nil {
				break
			}
			m.add(o)
		}
		if err := cmd.Wait(); err != nil {
			ended <- fmt.Errorf("the writer: %w: %s", err, stderr.Bytes())
		}
		close(ended)
	}()
	return ended
}

func (m *model) add(o operation) {
	if !o.Done {
		m.pending[o.Writer] = &o
		return
	}
	m.pending[o.Writer].Revision = o.Revision
	m.done[o.Writer] = append(m.done[o.Writer], *m.pending[o.Writer])
	m.pending[o.Writer], m.newest = nil, max(m.newest, o.Revision)
	m.acks.Add(1)
}

type row struct {
	value    string
	revision shard.Revision
}

func (o *operation) applyTo(rows map[string]row, revision shard.Revision) {
	for _, p := range o.Puts {
		rows[string(p.Key)] = row{string(p.Value), revision}
	}
	for _, key := range o.Deletes {
		delete(rows, string(key))
	}
}

// compare compares the writers' keys at a revision, or with 0 the latest state.
func (m *model) compare(c *cluster, at shard.Revision) {
	t := c.T
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), releasetest.Patience)
	defer cancel()
	kv, err := client.Open(ctx, client.Options{Endpoints: strings.Split(c.EndpointList(), ",")})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	for w := range writers {
		got, want, newest := map[string]row{}, map[string]row{}, shard.Revision(0)
		for r, err := range kv.Scan(ctx, client.ScanOptions{Start: fmt.Appendf(nil, "w%02d/", w), End: fmt.Appendf(nil, "w%02d0", w), Revision: at}) {
			if err != nil {
				t.Fatalf("scan at revision %d: %v", at, err)
			}
			got[string(r.Key)], newest = row{string(r.Value), r.Revision}, max(newest, r.Revision)
		}
		for _, o := range m.done[w] {
			if o.Revision != 0 && (at == 0 || o.Revision <= at) { // without a revision it has written nothing
				o.applyTo(want, o.Revision)
			}
		}
		if m.pending[w] != nil && !maps.Equal(got, want) {
			m.pending[w].applyTo(want, newest)
		}
		for _, key := range slices.Concat(slices.Collect(maps.Keys(got)), slices.Collect(maps.Keys(want))) {
			if g, w := got[key], want[key]; g != w {
				t.Fatalf("at revision %d key %q is %.40q of revision %d, want %.40q of revision %d", at, key, g.value, g.revision, w.value, w.revision)
			}
		}
	}
}

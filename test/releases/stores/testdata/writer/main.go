// Writer writes to a cluster with the client of a release:
//
//	writer ENDPOINTS ROUND WRITERS OPERATIONS
//
// Each writer has keys of its own, and makes one operation at a time. It prints a line of JSON with what the
// operation is to write before it sends it, and one with the revision when it is acknowledged.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

type line struct {
	Writer   int
	Puts     []pair
	Deletes  [][]byte
	Done     bool
	Revision shard.Revision
}

type pair struct{ Key, Value []byte }

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

var printing sync.Mutex

func (l line) print() {
	printing.Lock()
	defer printing.Unlock()
	must(0, json.NewEncoder(os.Stdout).Encode(l))
}

func main() {
	round, writers, operations := must(strconv.Atoi(os.Args[2])), must(strconv.Atoi(os.Args[3])), must(strconv.Atoi(os.Args[4]))
	c := must(client.Open(context.Background(), client.Options{Endpoints: strings.Split(os.Args[1], ",")}))
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(uint64(round), uint64(w)))
			for i := range operations {
				write(c, random, w, fmt.Appendf(nil, "round %d, write %d \x00\xff", round, i))
			}
		})
	}
	wg.Wait()
}

func write(c *client.Client, random *rand.Rand, writer int, value []byte) {
	ctx, n := context.Background(), random.IntN(20)
	key := func(i int) []byte { return fmt.Appendf(nil, "w%02d/\x00\xfe%02d", writer, n+i) }
	l := line{Writer: writer}
	var send func() shard.Revision
	switch kind := random.IntN(20); {
	case kind < 10:
		if kind == 0 {
			value = []byte(strings.Repeat(string(value), random.IntN(2)*2000)) // empty or large
		}
		l.Puts = []pair{{key(0), value}}
		send = func() shard.Revision { return must(c.Put(ctx, key(0), value)) }
	case kind < 12:
		l.Deletes = [][]byte{key(0)}
		send = func() shard.Revision { return must(c.Delete(ctx, key(0))) }
	case kind < 13:
		l.Deletes = [][]byte{key(0), key(1), key(2)}
		send = func() shard.Revision { return must(c.DeleteRange(ctx, key(0), key(3))).Revision }
	case kind < 14: // a swap that is not made leaves a marker
		send = func() shard.Revision {
			must(c.CompareAndSwap(ctx, key(0), client.IfValue([]byte("never")), value, client.WithOperation(must(c.NewOperation(ctx)))))
			return 0
		}
	case kind < 15: // a read of several shards raises their revisions
		send = func() shard.Revision {
			for _, err := range c.Scan(ctx, client.ScanOptions{KeysOnly: true}) {
				must(0, err)
			}
			return 0
		}
	default:
		a, b := key(0), key(1)
		l.Puts, l.Deletes = []pair{{a, value}, {b, value}}, [][]byte{key(2)}
		send = func() shard.Revision {
			return must(c.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.PutOp(a, value), client.PutOp(b, value), client.DeleteOp(key(2))}})).Revision
		}
	}
	l.print()
	line{Writer: writer, Done: true, Revision: send()}.print()
}

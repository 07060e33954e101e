package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

// A cache scans a range, and then follows it from the scan's revision. It misses no write between the two.
func ExampleClient_Watch() {
	ctx := context.Background()
	c, stop := exampleClient()
	defer stop()
	if _, err := c.Put(ctx, []byte("config/color"), []byte("red")); err != nil {
		log.Fatal(err)
	}

	cache, prefix := map[string]string{}, []byte("config/")
	var at client.Revision
	for kv, err := range c.Scan(ctx, client.ScanOptions{Start: prefix, End: client.PrefixEnd(prefix), At: &at}) {
		if err != nil {
			log.Fatal(err)
		}
		cache[string(kv.Key)] = string(kv.Value)
	}

	written, err := c.Put(ctx, []byte("config/size"), []byte("7")) // somebody writes meanwhile
	if err != nil {
		log.Fatal(err)
	}

	w, err := c.Watch(ctx, client.WatchOptions{Start: prefix, End: client.PrefixEnd(prefix), From: at + 1})
	if err != nil {
		log.Fatal(err)
	}
	defer w.Close()
	for at < written {
		res, err := w.Next()
		if err != nil {
			log.Fatal(err) // after client.ErrCompacted, begin again with the scan
		}
		for _, e := range res.Events {
			if e.Deleted {
				delete(cache, string(e.Key))
			} else {
				cache[string(e.Key)] = string(e.Value)
			}
		}
		at = res.Revision
	}
	fmt.Println(cache)
	// Output: map[config/color:red config/size:7]
}

// A guarded write takes effect only while the lock is held, however long the process has paused.
func ExampleSession_Lock() {
	ctx := context.Background()
	c, stop := exampleClient()
	defer stop()
	session, err := c.NewSession(ctx, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close(ctx)

	lock, err := session.Lock(ctx, "locks/report")
	if err != nil {
		log.Fatal(err)
	}
	write := client.BatchRequest{Compares: []client.Compare{lock.Guard()}, Then: []client.BatchOp{client.PutOp([]byte("report"), []byte("done"))}}
	res, err := c.Batch(ctx, write)
	fmt.Println("with the lock:", res.Held, err)

	if err := lock.Unlock(ctx); err != nil {
		log.Fatal(err)
	}
	res, err = c.Batch(ctx, write)
	fmt.Println("without it:", res.Held, err)
	// Output:
	// with the lock: true <nil>
	// without it: false <nil>
}

// A scheduler becomes the leader and resigns. An observer sees both.
func ExampleSession_Campaign() {
	ctx := context.Background()
	c, stop := exampleClient()
	defer stop()
	session, err := c.NewSession(ctx, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close(ctx)

	term, err := session.Campaign(ctx, "scheduler", []byte("10.0.0.7:80")) // it leads until term.Done()
	if err != nil {
		log.Fatal(err)
	}
	for leader, err := range c.ObserveLeader(ctx, "scheduler") {
		if err != nil {
			log.Fatal(err)
		}
		if leader.Revision == 0 {
			fmt.Println("nobody leads")
			break
		}
		fmt.Printf("%s leads\n", leader.Value)
		if err := term.Unlock(ctx); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// 10.0.0.7:80 leads
	// nobody leads
}

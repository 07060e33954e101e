package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/server/embedded"
)

func main() {
	if err := run(log.New(os.Stdout, "", 0)); err != nil {
		log.Fatal(err)
	}
}

func run(out *log.Logger) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "jobqueue")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	store, err := embedded.Start(ctx, embedded.Config{Dir: dir})
	if err != nil {
		return err
	}
	defer store.Close()

	c := store.Client()
	for i, input := range []string{"every", "job", "is", "finished", "exactly", "once"} {
		if _, err := c.Put(ctx, fmt.Append(nil, jobs, i+1), []byte(input)); err != nil {
			return err
		}
	}
	for _, name := range []string{"worker 1", "worker 2"} {
		w := worker{name: name, out: out, dies: true}
		if err := w.run(ctx, store.Endpoints()); !errors.Is(err, errDied) {
			return err
		}
	}
	var workers errgroup.Group
	for _, name := range []string{"worker 3", "worker 4"} {
		w := worker{name: name, out: out}
		workers.Go(func() error { return w.run(ctx, store.Endpoints()) })
	}
	if err := workers.Wait(); err != nil {
		return err
	}
	for kv, err := range c.Scan(ctx, withPrefix(results)) {
		if err != nil {
			return err
		}
		out.Printf("%s is %s, in version %d", kv.Key, kv.Value, kv.Version)
	}
	return nil
}

func withPrefix(prefix string) client.ScanOptions {
	return client.ScanOptions{Start: []byte(prefix), End: client.PrefixEnd([]byte(prefix))}
}

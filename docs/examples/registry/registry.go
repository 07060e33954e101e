package main

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

// sessionTTL is how long a dead instance stays registered. A shorter one might not outlast an election.
const sessionTTL = 10 * time.Second

func prefixOf(service string) []byte { return []byte("services/" + service + "/") }

// register lists an instance until the session ends. An instance that sees the session's Done registers again.
func register(ctx context.Context, c *client.Client, service, instance, address string) (*client.Session, error) {
	session, err := c.NewSession(ctx, sessionTTL)
	if err != nil {
		return nil, err
	}
	key := append(prefixOf(service), instance...)
	if _, err := c.Put(ctx, key, []byte(address), client.WithLease(session.Lease())); err != nil {
		return nil, errors.Join(err, session.Close(ctx))
	}
	return session, nil
}

// follow yields the addresses of a service now, and after each change.
func follow(ctx context.Context, c *client.Client, service string) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		err := scanAndWatch(ctx, c, prefixOf(service), yield)
		for errors.Is(err, client.ErrCompacted) { // the consumer was away for longer than the retention
			err = scanAndWatch(ctx, c, prefixOf(service), yield)
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

func scanAndWatch(ctx context.Context, c *client.Client, prefix []byte, yield func([]string, error) bool) error {
	var at client.Revision
	addresses, end := map[string]string{}, client.PrefixEnd(prefix)
	for kv, err := range c.Scan(ctx, client.ScanOptions{Start: prefix, End: end, At: &at}) {
		if err != nil {
			return err
		}
		addresses[string(kv.Key)] = string(kv.Value)
	}
	watcher, err := c.Watch(ctx, client.WatchOptions{Start: prefix, End: end, From: at + 1})
	if err != nil {
		return err
	}
	defer watcher.Close()
	for yield(slices.Sorted(maps.Values(addresses)), nil) {
		response, err := watcher.Next()
		if err != nil {
			return err
		}
		for _, event := range response.Events {
			if event.Deleted {
				delete(addresses, string(event.Key))
			} else {
				addresses[string(event.Key)] = string(event.Value)
			}
		}
	}
	return nil
}

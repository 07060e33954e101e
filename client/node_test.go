package client_test

import (
	"context"
	"os"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// startNode starts a real cluster of one node in this process, because that of package routertest has no watches.
func startNode() (address string, stop func()) { return startNodeAt(clusterversion.Newest) }

func startNodeAt(version clusterversion.Version) (address string, stop func()) {
	address, release, err := porttest.Hold()
	check(err)
	dir := must(os.MkdirTemp("", "kiloraft-client-"))
	environment, done := prod.New(), make(chan struct{}, 1)
	signal := func(storage.Identity) { done <- struct{}{} }
	engine := must(storage.Open(storage.Config{Dir: dir, Env: environment, Logger: quiet(), Fatal: check,
		InitialVersion: version}))
	options := join.InitOptions{Shards: 2, Version: version}
	check(join.Bootstrap(engine, environment, address, options, signal))
	<-done
	environment.Close()
	check(engine.Close())
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		check(server.Run(ctx, server.Config{Store: dir, Listen: address, Insecure: true, MemoryBytes: 32 << 20, Logger: quiet(), Ready: signal}))
		close(done)
	}()
	<-done
	return address, func() {
		cancel()
		<-done
		release()
		check(os.RemoveAll(dir))
	}
}

// exampleClient returns a client of a new cluster. stop ends both.
func exampleClient() (c *client.Client, stop func()) {
	address, stopNode := startNode()
	c = must(client.Open(context.Background(), client.Options{Endpoints: []string{address}, Logger: quiet()}))
	return c, func() {
		check(c.Close())
		stopNode()
	}
}

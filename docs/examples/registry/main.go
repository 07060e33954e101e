package main

import (
	"context"
	"log"
	"os"
	"time"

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
	dir, err := os.MkdirTemp("", "registry")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	store, err := embedded.Start(ctx, embedded.Config{Dir: dir})
	if err != nil {
		return err
	}
	defer store.Close()
	return demonstrate(ctx, store, out)
}

// demonstrate lets instances come and go, and prints what a consumer sees after each step.
func demonstrate(ctx context.Context, store *embedded.Node, out *log.Logger) error {
	c := store.Client()
	first, err := register(ctx, c, "web", "a", "192.0.2.1:80")
	if err != nil {
		return err
	}
	other, err := client.Open(ctx, client.Options{Endpoints: store.Endpoints()}) // stands for another process
	if err != nil {
		return err
	}
	defer other.Close()
	steps := []struct {
		name string
		do   func() error
	}{
		{"b starts", func() error {
			_, err := register(ctx, other, "web", "b", "192.0.2.2:80")
			return err
		}},
		{"a leaves", func() error { return first.Close(ctx) }},
		{"b dies", other.Close},
	}
	for addresses, err := range follow(ctx, c, "web") {
		if err != nil {
			return err
		}
		out.Println("web is at", addresses)
		if len(steps) == 0 {
			break
		}
		out.Println(steps[0].name)
		if err := steps[0].do(); err != nil {
			return err
		}
		steps = steps[1:]
	}
	return nil
}

package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

// A worker registers itself. Its key goes when it closes its session, or 10 seconds after it has died.
func ExampleClient_NewSession() {
	ctx := context.Background()
	c, err := client.Open(ctx, exampleOptions())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	session, err := c.NewSession(ctx, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	key := []byte("workers/7")
	if _, err := c.Put(ctx, key, []byte("10.0.0.7:80"), client.WithLease(session.Lease())); err != nil {
		log.Fatal(err)
	}

	select {
	case <-session.Done(): // others may take this worker for dead from now on
		log.Fatal(session.Err())
	case <-time.After(time.Millisecond): // the work
	}

	if err := session.Close(ctx); err != nil {
		log.Fatal(err)
	}
	_, err = c.Get(ctx, key)
	fmt.Println("gone:", errors.Is(err, client.ErrNotFound))
	// Output: gone: true
}

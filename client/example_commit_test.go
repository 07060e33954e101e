package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

func ExampleTx_Guard() {
	ctx := context.Background()
	c, stop := exampleClient()
	defer stop()
	session := must(c.NewSession(ctx, 10*time.Second))

	lock, err := session.Lock(ctx, "locks/report")
	if err != nil {
		log.Fatal(err)
	}
	report := func(tx *client.Tx) error {
		tx.Guard(lock.Guard())
		return tx.Put([]byte("report"), []byte("done"))
	}
	_, err = c.Transact(ctx, report)
	fmt.Println("with the lock:", err)

	session.Close(ctx) // the lock is lost
	_, err = c.Transact(ctx, report)
	fmt.Println("refused without it:", errors.Is(err, client.ErrGuardFailed))
	// Output:
	// with the lock: <nil>
	// refused without it: true
}

func ExampleClient_Begin_withOperation() {
	ctx := context.Background()
	c, stop := exampleClient()
	defer stop()

	op, err := c.NewOperation(ctx) // store it before the first run
	if err != nil {
		log.Fatal(err)
	}
	for range 2 { // the second run stands for one after a restart
		tx, err := c.Begin(ctx, client.WithOperation(op))
		if err != nil {
			log.Fatal(err)
		}
		old, _ := tx.Get([]byte("stamps")) // Commit returns any error but ErrNotFound
		tx.Put([]byte("stamps"), append(old.Value, '*'))
		if _, err := tx.Commit(); err != nil {
			log.Fatal(err)
		}
	}
	kv, err := c.Get(ctx, []byte("stamps"))
	fmt.Println(string(kv.Value), err)
	// Output: * <nil>
}

package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/kiloraft/kiloraft/client"
)

func ExampleTx_Append() {
	ctx := context.Background()
	c, stop := exampleClient()
	defer stop()

	outbox := []byte("outbox/")

	// pay changes an order and announces the change, both or neither.
	pay := func(order string) error {
		_, err := c.Transact(ctx, func(tx *client.Tx) error {
			tx.Put([]byte("orders/"+order), []byte("paid"))
			return tx.Append(outbox, nil, []byte(order+" is paid"))
		})
		return err
	}

	// consume handles the events after its cursor, and then trims the outbox.
	cursor := outbox
	consume := func() error {
		next := client.ScanOptions{Start: cursor, End: client.PrefixEnd(outbox), Limit: 1000}
		for event, err := range c.Scan(ctx, next) {
			if err != nil {
				return err
			}
			fmt.Printf("%s\n", event.Value)
			cursor = append(event.Key, 0) // the first key after this one
		}
		_, err := c.DeleteRange(ctx, outbox, cursor)
		return err
	}

	for _, err := range []error{pay("17"), pay("5"), consume(), pay("9"), consume()} {
		if err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// 17 is paid
	// 5 is paid
	// 9 is paid
}

package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/kiloraft/kiloraft/client"
)

func ExampleClient_WithPrefix() {
	c, stop := exampleClient()
	defer stop()
	ctx := context.Background()

	shop := c.WithPrefix([]byte("shop/"))
	if _, err := shop.Put(ctx, []byte("orders/1"), []byte("open")); err != nil {
		log.Fatal(err)
	}
	for _, view := range []*client.Client{shop, c} {
		for kv, err := range view.Scan(ctx, client.ScanOptions{}) {
			if err != nil {
				log.Fatal(err)
			}
			fmt.Println(string(kv.Key))
		}
	}
	// Output:
	// orders/1
	// shop/orders/1
}

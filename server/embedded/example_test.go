package embedded_test

import (
	"context"
	"fmt"
	"log"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/server/embedded"
)

// Both clients work on the same keys.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	store, err := embedded.Start(ctx, embedded.Config{Dir: dir})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	if _, err := store.Client().Put(ctx, []byte("hello"), []byte("world")); err != nil {
		log.Fatal(err)
	}

	etcd, err := clientv3.New(clientv3.Config{Endpoints: store.Endpoints()})
	if err != nil {
		log.Fatal(err)
	}
	defer etcd.Close()
	answer, err := etcd.Get(ctx, "hello")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(answer.Kvs[0].Value))
	// Output: world
}

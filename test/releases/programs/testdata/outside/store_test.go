package app

import (
	"testing"

	"github.com/kiloraft/kiloraft/server/embedded"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func TestBothClients(t *testing.T) {
	store := embedded.ForTest(t)
	if _, err := store.Client().Put(t.Context(), []byte("hello"), []byte("world")); err != nil {
		t.Fatal(err)
	}
	etcd, _ := clientv3.NewFromURLs(store.Endpoints())
	defer etcd.Close()
	if got, err := etcd.Get(t.Context(), "hello"); err != nil || string(got.Kvs[0].Value) != "world" {
		t.Fatal(got, err)
	}
}

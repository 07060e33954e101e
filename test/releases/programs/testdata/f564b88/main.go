// Command f564b88 uses what that release offered, and prints the outcomes. The cluster is new, and has two user shards.
//
//	f564b88 (kv | client) ADDRESS
package main

import (
	"context"
	"os"
)

func main() {
	map[string]func(context.Context, string){"kv": useKV, "client": useClient}[os.Args[1]](context.Background(), os.Args[2])
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

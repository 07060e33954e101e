// Command format1client makes one call with the package client of commit f564b88, and prints its error.
//
//	format1client ADDRESS put|get|scan
//
// The call has no deadline that a test would live to see.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

func main() {
	if err := call(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func call(address, name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	c, err := client.Open(ctx, client.Options{Endpoints: []string{address}, DialTimeout: time.Hour})
	if err != nil {
		return err
	}
	defer c.Close()
	switch name {
	case "put":
		_, err = c.Put(ctx, []byte("key"), []byte("value"))
	case "get":
		_, err = c.Get(ctx, []byte("key"))
	case "scan":
		for _, err = range c.Scan(ctx, client.ScanOptions{}) {
		}
	}
	return err
}

package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/kiloraft/kiloraft/client"
)

// setCity inserts or updates a row, and keeps the index and the counter in step with it.
func setCity(ctx context.Context, db *client.Client, name, city string) error {
	_, err := db.Transact(ctx, func(tx *client.Tx) error {
		row := []byte("row/" + name)
		old, err := tx.Get(row)
		switch {
		case errors.Is(err, client.ErrNotFound):
			tx.Add([]byte("count"), 1) // reads nothing, so inserts do not conflict with each other
		case err != nil:
			return err
		default:
			tx.Delete([]byte("city/" + string(old.Value) + "/" + name))
		}
		tx.Put([]byte("city/"+city+"/"+name), row)
		tx.Put(row, []byte(city))
		return nil // Transact returns the error of any write
	})
	return err
}

// rowsIn looks up a city in the index, and reads its rows from the same snapshot.
func rowsIn(ctx context.Context, db *client.Client, city string) (rows []*client.KeyValue, err error) {
	_, err = db.Transact(ctx, func(tx *client.Tx) error {
		tx.ReadOnly()
		var keys [][]byte
		prefix := []byte("city/" + city + "/")
		for entry, err := range tx.Scan(client.ScanOptions{Start: prefix, End: client.PrefixEnd(prefix)}) {
			if err != nil {
				return err
			}
			keys = append(keys, entry.Value)
		}
		rows, err = tx.MultiGet(keys) // one round trip for all of them
		return err
	})
	return rows, err
}

// A table of users, with a secondary index by city and a counter of its rows.
func ExampleClient_Transact_table() {
	ctx := context.Background()
	c, err := client.Open(ctx, exampleOptions())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	users := c.WithPrefix([]byte("users/"))
	for _, x := range [][2]string{{"ann", "oslo"}, {"ben", "oslo"}, {"eva", "rome"}, {"ann", "rome"}} {
		if err := setCity(ctx, users, x[0], x[1]); err != nil {
			log.Fatal(err)
		}
	}
	rows, err := rowsIn(ctx, users, "rome")
	if err != nil {
		log.Fatal(err)
	}
	for _, row := range rows {
		fmt.Printf("%s = %s\n", row.Key, row.Value)
	}
	count, err := users.Get(ctx, []byte("count"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s users\n", count.Value)
	// Output:
	// row/ann = rome
	// row/eva = rome
	// 3 users
}

// Two transactions read and write one key, and the second to commit fails.
func ExampleClient_Begin() {
	ctx := context.Background()
	c, err := client.Open(ctx, exampleOptions())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	tx, err := c.Begin(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer tx.Rollback()
	if _, err := tx.Get([]byte("seat/7")); errors.Is(err, client.ErrNotFound) {
		tx.Put([]byte("seat/7"), []byte("ann"))
	}
	c.Put(ctx, []byte("seat/7"), []byte("ben")) // another writer is faster
	if _, err := tx.Commit(); errors.Is(err, client.ErrConflict) {
		fmt.Println(err)
	}
	// Output:
	// commit "seat/7": transaction conflict: the key has changed since it was read; retry the transaction
}

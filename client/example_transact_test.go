package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"

	"github.com/kiloraft/kiloraft/client"
)

// A transfer between two accounts.
func ExampleClient_Transact() {
	ctx := context.Background()
	c, err := client.Open(ctx, exampleOptions())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	errTooLittle := errors.New("too little money")
	transfer := func(from, to string, amount int) error {
		_, err := c.Transact(ctx, func(tx *client.Tx) error {
			source, err := tx.Get([]byte(from))
			if err != nil {
				return err
			}
			target, err := tx.Get([]byte(to))
			if err != nil {
				return err
			}
			sourceBalance, _ := strconv.Atoi(string(source.Value))
			targetBalance, _ := strconv.Atoi(string(target.Value))
			if sourceBalance < amount {
				return errTooLittle // nothing is written
			}
			tx.Put([]byte(from), []byte(strconv.Itoa(sourceBalance-amount)))
			tx.Put([]byte(to), []byte(strconv.Itoa(targetBalance+amount)))
			return nil // Transact returns errors of both puts
		})
		return err
	}

	if _, errs := c.MultiPut(ctx, []client.KeyValue{{Key: []byte("alice"), Value: []byte("10")}, {Key: []byte("bob"), Value: []byte("0")}}); errs != nil {
		log.Fatal(errs)
	}
	fmt.Println(transfer("alice", "bob", 7))
	fmt.Println(transfer("alice", "bob", 7))
	for kv := range c.Scan(ctx, client.ScanOptions{}) {
		fmt.Printf("%s has %s\n", kv.Key, kv.Value)
	}
	// Output:
	// <nil>
	// too little money
	// alice has 3
	// bob has 7
}

// A queue: each job is taken once, in order.
func ExampleClient_Transact_queue() {
	ctx := context.Background()
	c, err := client.Open(ctx, exampleOptions())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	take := func() (job string, err error) {
		_, err = c.Transact(ctx, func(tx *client.Tx) error {
			job = "" // of an attempt before
			for kv, err := range tx.Scan(client.ScanOptions{Start: []byte("queue/"), End: []byte("queue0"), Limit: 1}) {
				if err != nil {
					return err
				}
				job = string(kv.Value)
				return tx.Delete(kv.Key)
			}
			return nil
		})
		return job, err
	}

	for i, job := range []string{"wash", "dry"} {
		if _, err := c.Put(ctx, fmt.Appendf(nil, "queue/%08d", i), []byte(job)); err != nil {
			log.Fatal(err)
		}
	}
	for range 3 {
		job, err := take()
		fmt.Printf("%q %v\n", job, err)
	}
	// Output:
	// "wash" <nil>
	// "dry" <nil>
	// "" <nil>
}

// A unique name: only one account can have it.
func ExampleClient_Transact_uniqueName() {
	ctx := context.Background()
	c, err := client.Open(ctx, exampleOptions())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	errTaken := errors.New("the name is taken")
	register := func(id, name string) error {
		_, err := c.Transact(ctx, func(tx *client.Tx) error {
			if _, err := tx.Get([]byte("name/" + name)); err == nil {
				return errTaken
			} else if !errors.Is(err, client.ErrNotFound) {
				return err
			}
			tx.Put([]byte("name/"+name), []byte(id))
			return tx.Put([]byte("account/"+id), []byte(name))
		})
		return err
	}

	fmt.Println(register("1", "ada"))
	fmt.Println(register("2", "ada"))
	// Output:
	// <nil>
	// the name is taken
}

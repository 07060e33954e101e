package load

import (
	"context"
	"fmt"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// The keys of the workload Transactions are spread over buckets, between which a store may be split:
//
//	/bank/BUCKET/account/NUMBER   a balance
//	/bank/BUCKET/KIND/NAME        what the shapes write beside the accounts
const (
	// Buckets is below etcd's limit of 128 operations in a transaction, so that one can read all accounts.
	Buckets           = 96
	accountsPerBucket = 100
	accounts          = Buckets * accountsPerBucket
	openingBalance    = 1000
)

// BucketPrefix returns the prefix of all keys in a bucket, from 0.
func BucketPrefix(bucket int) string { return fmt.Sprintf("/bank/%02d/", bucket) }

// keyBeside returns a key in the bucket of an account.
func keyBeside(account int, kind string) string {
	return fmt.Sprintf("%s%s/%04d", BucketPrefix(account/accountsPerBucket), kind, account)
}

func accountKey(account int) string { return keyBeside(account, "account") }

// FillAccounts writes the keys that the workload Transactions needs.
func FillAccounts(ctx context.Context, store clientv3.KV) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(8)
	for bucket := range Buckets {
		group.Go(func() error {
			var puts []clientv3.Op
			for i := range accountsPerBucket {
				puts = append(puts, clientv3.OpPut(accountKey(bucket*accountsPerBucket+i), strconv.Itoa(openingBalance)))
			}
			_, err := store.Txn(ctx).Then(puts...).Commit()
			return err
		})
	}
	return group.Wait()
}

func parseBalance(value string) (int, error) {
	balance, err := strconv.Atoi(value)
	if err != nil {
		return 0, wrongResult("an account has the balance %q", value)
	}
	return balance, nil
}

// checkSum returns an error if transfers have made or lost money.
func checkSum(ctx context.Context, clients []*shapeClient) error {
	var ranges []clientv3.Op
	for bucket := range Buckets {
		ranges = append(ranges, clientv3.OpGet(BucketPrefix(bucket)+"account/", clientv3.WithPrefix()))
	}
	answer, err := clients[0].store.Txn(ctx).Then(ranges...).Commit()
	if err != nil {
		return fmt.Errorf("reading the accounts: %w", err)
	}
	count, sum := 0, 0
	for _, response := range answer.Responses {
		for _, kv := range response.GetResponseRange().GetKvs() {
			balance, err := parseBalance(string(kv.Value))
			if err != nil {
				return err
			}
			count, sum = count+1, sum+balance
		}
	}
	if count != accounts || sum != accounts*openingBalance {
		return wrongResult("%d accounts have %d, and %d had %d", count, sum, accounts, accounts*openingBalance)
	}
	return nil
}

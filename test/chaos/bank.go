package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// accounts is the number of accounts. They lie in bankShards shards at first.
	accounts   = 200
	bankShards = 25
	// transferClients is the number of clients that move money, and auditors of those that count it.
	transferClients = 6
	auditors        = 2
	openingBalance  = 1000
	accountsTotal   = accounts * openingBalance
	// auditPause is the time between two rounds of an auditor.
	auditPause = 100 * time.Millisecond
	// auditsKept is the number of earlier audits that an auditor repeats.
	auditsKept = 100
)

// bank counts what its clients do. Transfers between accounts keep the sum of all balances.
type bank struct {
	transfers, conflicts, undetermined, audits atomic.Int64
}

// bankPrefix lies in the first key range.
const bankPrefix = "\x10bank/"

func accountKey(i int) []byte { return fmt.Appendf(nil, "%s%03d", bankPrefix, i) }

// allAccounts returns the options of a scan of all accounts.
func allAccounts() client.ScanOptions {
	return client.ScanOptions{Start: []byte(bankPrefix), End: []byte(bankPrefix + "\xff")}
}

// openAccounts splits the accounts' range and those of large deletes, and writes all accounts at once.
func (wl *workload) openAccounts(ctx context.Context, c *cluster) error {
	command := []string{"shard", "split"}
	for i := range bankShards {
		command = append(command, "--at", shard.FormatUserKey(accountKey(i*accounts/bankShards)))
	}
	for _, key := range bulkSplitKeys() {
		command = append(command, "--at", shard.FormatUserKey(key))
	}
	if err := c.runCLI(ctx, startTimeout, nil, command...); err != nil {
		return err
	}
	var b client.BatchRequest
	for i := range accounts {
		b.Then = append(b.Then, client.PutOp(accountKey(i), []byte(strconv.Itoa(openingBalance))))
	}
	_, err := wl.clients[0].Batch(ctx, b)
	return err
}

// transferMoney moves money between random accounts.
func (w *worker) transferMoney(transfer func(ctx context.Context, keys [][]byte) error) {
	for !w.stopped.Load() {
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		switch err := transfer(ctx, w.chooseAccounts()); {
		case err == nil:
			w.bank.transfers.Add(1)
		case errors.Is(err, errMoved):
			w.bank.conflicts.Add(1)
		case errors.Is(err, shard.ErrUndetermined):
			w.bank.undetermined.Add(1)
		case !errors.Is(err, context.DeadlineExceeded) && !errors.As(err, new(*client.DiskFullError)):
			w.failures.fail("a transfer ended with an error that no caller may get: %v", err)
		}
		cancel()
		w.pause()
	}
}

var errMoved = errors.New("another transfer came first")

// chooseAccounts returns two to four accounts. A few of all accounts are chosen often.
func (w *worker) chooseAccounts() (keys [][]byte) {
	for _, i := range w.rnd.Perm(accounts)[:2+w.rnd.IntN(3)] {
		keys = append(keys, accountKey(i))
	}
	if popular := accountKey(w.rnd.IntN(10) * accounts / 10); w.rnd.IntN(2) == 0 && string(keys[1]) != string(popular) {
		keys[0] = popular
	}
	for i, key := range keys[1:] {
		if string(key) == string(keys[0]) {
			return keys[:i+1]
		}
	}
	return keys
}

// moveMoney takes a random amount from the first balance, and distributes it among the others.
func moveMoney(rnd *rand.Rand, balances []int) {
	for i := range balances[1:] {
		amount := rnd.IntN(balances[0] + 1)
		balances[0] -= amount
		balances[i+1] += amount
	}
}

func (w *worker) transferWithTransact(ctx context.Context, keys [][]byte) error {
	_, err := w.client.Transact(ctx, func(tx *client.Tx) error {
		if tx.Attempt() > 1 {
			w.bank.conflicts.Add(1)
		}
		balances := make([]int, len(keys))
		for i, key := range keys {
			kv, err := tx.Get(key)
			if err != nil {
				return err
			}
			if balances[i], err = strconv.Atoi(string(kv.Value)); err != nil {
				return err
			}
		}
		moveMoney(w.rnd, balances)
		for i, key := range keys {
			if err := tx.Put(key, []byte(strconv.Itoa(balances[i]))); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

// transferWithBatch reads the balances with one batch, and writes them with another, if they are the same.
func (w *worker) transferWithBatch(ctx context.Context, keys [][]byte) error {
	var read, write client.BatchRequest
	for _, key := range keys {
		read.Then = append(read.Then, client.GetOp(key))
	}
	found, err := w.client.Batch(ctx, read)
	if err != nil {
		return err
	}
	balances := make([]int, len(keys))
	for i := range keys {
		if balances[i], err = strconv.Atoi(string(found.Results[i].Value)); err != nil {
			return err
		}
	}
	moveMoney(w.rnd, balances)
	byValue := w.rnd.IntN(2) == 0
	for i, key := range keys {
		condition := client.IfRevision(found.Results[i].Revision)
		if byValue {
			condition = client.IfValue(found.Results[i].Value)
		}
		write.Compares = append(write.Compares, client.Compare{Key: key, If: condition})
		write.Then = append(write.Then, client.PutOp(key, []byte(strconv.Itoa(balances[i]))))
	}
	res, err := w.client.Batch(ctx, write)
	if err == nil && !res.Held {
		err = errMoved
	}
	return err
}

// audit is the state of all accounts at one revision.
type audit struct {
	revision shard.Revision
	read     time.Time
	balances string
}

// auditAccounts reads all accounts, of the latest state and at earlier revisions.
func (w *worker) auditAccounts() {
	var kept []audit
	for !w.stopped.Load() {
		if a, err := w.auditLatest(); err == nil {
			kept = append(kept, a)
			kept = kept[max(0, len(kept)-auditsKept):]
		}
		for _, anyReplica := range []bool{false, true, true} {
			if len(kept) > 0 {
				ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
				_ = w.repeatAudit(ctx, kept[w.rnd.IntN(len(kept))], anyReplica)
				cancel()
			}
		}
		time.Sleep(auditPause)
	}
}

// auditLatest reads the latest state: mostly with a scan, sometimes with a batch that also writes.
func (w *worker) auditLatest() (audit, error) {
	ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
	defer cancel()
	if w.rnd.IntN(10) > 0 {
		o := allAccounts()
		o.PageRows = 1 + w.rnd.IntN(accounts)
		return w.audit(ctx, o, "a scan")
	}
	all := allAccounts()
	res, err := w.client.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.ScanOp(all.Start, all.End), client.PutOp(fmt.Appendf(nil, "\x10audit/%d", w.id), nil)}})
	if err != nil {
		return audit{}, err
	}
	return w.checkTotal(res.Results[0].Rows, res.Revision, "a batch"), nil
}

// repeatAudit reads at the revision of an earlier audit.
func (wl *workload) repeatAudit(ctx context.Context, earlier audit, anyReplica bool) error {
	o := allAccounts()
	o.Revision, o.AnyReplica = earlier.revision, anyReplica
	again, err := wl.audit(ctx, o, fmt.Sprintf("a later scan (of any replica: %v)", anyReplica))
	switch {
	case err != nil:
		wl.checkRefusal(err, earlier.revision, earlier.read)
		return err
	case again.balances != earlier.balances:
		wl.failures.fail("the accounts at revision %d were read again (of any replica: %v) and differ: %s, then %s", earlier.revision, anyReplica, earlier.balances, again.balances)
	}
	return nil
}

// audit scans all accounts.
func (wl *workload) audit(ctx context.Context, o client.ScanOptions, how string) (audit, error) {
	var at shard.Revision
	o.At = &at
	var rows []client.KeyValue
	for kv, err := range wl.clients[wl.bank.audits.Load()%int64(len(wl.clients))].Scan(ctx, o) {
		if err != nil {
			return audit{}, err
		}
		rows = append(rows, kv)
	}
	return wl.checkTotal(rows, at, how), nil
}

// checkTotal fails the run if money was made or lost.
func (wl *workload) checkTotal(rows []client.KeyValue, at shard.Revision, how string) audit {
	total := 0
	var text strings.Builder
	for _, kv := range rows {
		balance, err := strconv.Atoi(string(kv.Value))
		if err != nil {
			wl.failures.fail("the account %q has the balance %q", kv.Key, kv.Value)
		}
		total += balance
		fmt.Fprintf(&text, "%s=%d@%d ", kv.Key[len(bankPrefix):], balance, kv.Revision)
	}
	wl.bank.audits.Add(1)
	if len(rows) != accounts || total != accountsTotal {
		wl.failures.fail("%s at revision %d found %d in %d accounts, and there are %d in %d: %s", how, at, total, len(rows), accountsTotal, accounts, text.String())
	}
	return audit{revision: at, read: time.Now(), balances: text.String()}
}

// finalAudits is the number of audits at the end that any replica serves. Replicas serve in turn.
const finalAudits = 12

// checkAccounts reads all accounts from all replicas.
func (wl *workload) checkAccounts(ctx context.Context) error {
	last, err := wl.audit(ctx, allAccounts(), "the last scan")
	for range finalAudits {
		if err == nil {
			err = wl.repeatAudit(ctx, last, true)
		}
	}
	return err
}

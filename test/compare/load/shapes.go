package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/kiloraft/kiloraft/client"
)

// shape is one operation of an application, with all its requests and retries.
type shape struct {
	name    string
	prepare func(*shapeClient, context.Context) error // may be nil
	operate func(*shapeClient, context.Context) error
	// check examines the store after the last operation. It is nil if operate checks everything itself.
	check func(context.Context, []*shapeClient) error
	// goClients is the number of clients of a shape in goShapes, and 0 for others.
	goClients int
}

var shapes = append([]shape{
	{name: "put", operate: (*shapeClient).put, check: checkLastWrites},
	{name: "commit-2", operate: commit(2, 2), check: checkLastWrites},
	{name: "commit-40", operate: commit(40, 10), check: checkLastWrites},
	{name: "transfer", operate: transfer(accounts), check: checkSum},
	{name: "hot-transfer", operate: transfer(hotAccounts), check: checkSum},
	{name: "reads-10", operate: readThenWrite(10), check: checkLastWrites},
	{name: "reads-100", operate: readThenWrite(100), check: checkLastWrites},
	{name: "read-only", operate: (*shapeClient).readSnapshot},
	{name: "mutex", prepare: (*shapeClient).openSession, operate: (*shapeClient).lockAndUnlock},
	{name: "create-file", operate: (*shapeClient).createFile},
}, goShapes...)

const (
	hotAccounts   = 8
	snapshotReads = 8
	// accountStride has no factor in common with accounts. So its multiples are different accounts, in many buckets.
	accountStride = 2477
)

// ShapeNames returns the values of Task.Shape.
func ShapeNames() (names []string) {
	for _, s := range shapes {
		names = append(names, s.name)
	}
	return names
}

// shapeClient makes one operation at a time.
type shapeClient struct {
	store     *clientv3.Client
	directory int    // the account that stands for the attributes of its directory
	retries   uint64 // commits that have lost against another client
	last      write  // the last one that was acknowledged

	session *concurrency.Session
	// lockedAt is the revision at which the mutex was last acquired. All clients share it.
	lockedAt *atomic.Int64

	// All clients share these.
	native *client.Client // nil without a Task.NativeEndpoint
	tally  *tally
}

// write is a value that some keys got at a revision.
type write struct {
	keys     []string
	value    string
	revision int64
}

func newShapeClients(count int, members []*clientv3.Client, native *client.Client) (clients []*shapeClient) {
	lockedAt, tally := new(atomic.Int64), newTally()
	for i := range count {
		clients = append(clients, &shapeClient{store: members[i%len(members)], directory: i * accountStride % accounts,
			lockedAt: lockedAt, native: native, tally: tally})
	}
	return clients
}

// newValue returns 72 bytes, which is about the size of an inode.
func newValue() string { return fmt.Sprintf("%072d", rand.Uint64()) }

func (c *shapeClient) put(ctx context.Context) error {
	key, value := keyBeside(rand.N(accounts), "value"), newValue()
	answer, err := c.store.Put(ctx, key, value)
	if err != nil {
		return err
	}
	return c.acknowledged(write{[]string{key}, value, answer.Header.Revision})
}

// commit returns the last request of an optimistic transaction whose compares hold. It writes beside the first of the
// compared keys.
func commit(compares, puts int) func(*shapeClient, context.Context) error {
	return func(c *shapeClient, ctx context.Context) error {
		var conditions []clientv3.Cmp
		var operations []clientv3.Op
		first, w := rand.N(accounts), write{value: newValue()}
		for i := range compares {
			account := (first + i*accountStride) % accounts
			conditions = append(conditions, clientv3.Compare(clientv3.ModRevision(accountKey(account)), ">", 0))
			if i < puts {
				key := keyBeside(account, "value")
				w.keys, operations = append(w.keys, key), append(operations, clientv3.OpPut(key, w.value))
			}
		}
		answer, err := c.store.Txn(ctx).If(conditions...).Then(operations...).Commit()
		if err != nil {
			return err
		}
		if !answer.Succeeded {
			return wrongResult("a compare has failed, although all accounts exist")
		}
		w.revision = answer.Header.Revision
		return c.acknowledged(w)
	}
}

// acknowledged notes a write, which must have a higher revision than the client's previous one.
func (c *shapeClient) acknowledged(w write) error {
	if w.revision <= c.last.revision {
		return wrongResult("a write got the revision %d after one with %d", w.revision, c.last.revision)
	}
	c.last = w
	return nil
}

func checkLastWrites(ctx context.Context, clients []*shapeClient) error {
	return forEachClient(ctx, clients, func(c *shapeClient, ctx context.Context) error {
		return c.expectWrite(ctx, c.last)
	})
}

// expectWrite returns an error unless each key has the value of a write, or a later one.
func (c *shapeClient) expectWrite(ctx context.Context, w write) error {
	for _, key := range w.keys {
		answer, err := c.store.Get(ctx, key)
		if err != nil {
			return err
		}
		if len(answer.Kvs) == 0 {
			return wrongResult("%s is missing after its write at revision %d", key, w.revision)
		}
		kv := answer.Kvs[0]
		if kv.ModRevision < w.revision || (kv.ModRevision == w.revision && string(kv.Value) != w.value) {
			return wrongResult("%s has %q of revision %d after the write of %q at %d",
				key, kv.Value, kv.ModRevision, w.value, w.revision)
		}
	}
	return nil
}

// runSTM runs a transaction of clientv3's software transactional memory until it commits.
func (c *shapeClient) runSTM(ctx context.Context, apply func(concurrency.STM) error) (*clientv3.TxnResponse, error) {
	attempted := false
	return concurrency.NewSTM(c.store, func(stm concurrency.STM) error {
		if attempted {
			c.retries++
		}
		attempted = true
		return apply(stm)
	}, concurrency.WithAbortContext(ctx))
}

// transfer returns an operation that moves money between two of some accounts, which are spread over the buckets.
func transfer(among int) func(*shapeClient, context.Context) error {
	return func(c *shapeClient, ctx context.Context) error {
		i := rand.N(among)
		j := (i + 1 + rand.N(among-1)) % among
		source, target := accountKey(i*accounts/among), accountKey(j*accounts/among)
		_, err := c.runSTM(ctx, func(stm concurrency.STM) error {
			sourceBalance, sourceErr := parseBalance(stm.Get(source))
			targetBalance, targetErr := parseBalance(stm.Get(target))
			stm.Put(source, strconv.Itoa(sourceBalance-1))
			stm.Put(target, strconv.Itoa(targetBalance+1))
			return errors.Join(sourceErr, targetErr)
		})
		return err
	}
}

// readSnapshot reads accounts one after the other. All reads but the first are serializable reads at a revision.
func (c *shapeClient) readSnapshot(ctx context.Context) error {
	_, err := c.runSTM(ctx, func(stm concurrency.STM) error { return readAccounts(stm, snapshotReads) })
	return err
}

// readThenWrite returns an operation that reads accounts as readSnapshot does, and writes a key beside another one.
func readThenWrite(reads int) func(*shapeClient, context.Context) error {
	return func(c *shapeClient, ctx context.Context) error {
		key, value := keyBeside(rand.N(accounts), "value"), newValue()
		answer, err := c.runSTM(ctx, func(stm concurrency.STM) error {
			stm.Put(key, value)
			return readAccounts(stm, reads)
		})
		if err != nil {
			return err
		}
		return c.acknowledged(write{[]string{key}, value, answer.Header.Revision})
	}
}

func readAccounts(stm concurrency.STM, count int) error {
	for range count {
		if _, err := parseBalance(stm.Get(accountKey(rand.N(accounts)))); err != nil {
			return err
		}
	}
	return nil
}

func (c *shapeClient) openSession(ctx context.Context) (err error) {
	c.session, err = concurrency.NewSession(c.store, concurrency.WithContext(ctx))
	return err
}

func (c *shapeClient) close(context.Context) error {
	if c.session == nil {
		return nil
	}
	return c.session.Close()
}

// lockAndUnlock takes the mutex that all clients share. Each release is a write, so the revisions at which the holders
// acquire it must rise.
func (c *shapeClient) lockAndUnlock(ctx context.Context) (err error) {
	mutex := concurrency.NewMutex(c.session, keyBeside(accounts/3, "mutex"))
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	revision := mutex.Header().Revision
	previous := c.lockedAt.Swap(revision)
	if revision <= previous {
		err = wrongResult("the mutex was acquired at revision %d after it was held at %d", revision, previous)
	}
	return errors.Join(err, mutex.Unlock(ctx))
}

// createFile makes the requests of JuiceFS. It reads the directory and the entry. If neither has changed, it writes
// the entry and an inode, which may be in any bucket. Then it reads the inode.
func (c *shapeClient) createFile(ctx context.Context) error {
	name, value := strconv.FormatUint(rand.Uint64(), 36), newValue()
	directory, entry := accountKey(c.directory), keyBeside(c.directory, "entry")+"/"+name
	inode := keyBeside(rand.N(accounts), "inode") + "/" + name
	read, err := c.store.Txn(ctx).Then(clientv3.OpGet(directory), clientv3.OpGet(entry)).Commit()
	if err != nil {
		return err
	}
	attributes := read.Responses[0].GetResponseRange().GetKvs()
	if len(attributes) == 0 {
		return wrongResult("the directory %s is missing", directory)
	}
	puts := []clientv3.Op{clientv3.OpPut(entry, name), clientv3.OpPut(inode, value)}
	rand.Shuffle(len(puts), func(i, j int) { puts[i], puts[j] = puts[j], puts[i] }) // JuiceFS keeps them in a map
	answer, err := c.store.Txn(ctx).If(
		clientv3.Compare(clientv3.ModRevision(directory), "=", attributes[0].ModRevision),
		clientv3.Compare(clientv3.ModRevision(entry), "=", 0),
	).Then(puts...).Commit()
	if err != nil {
		return err
	}
	if !answer.Succeeded {
		return wrongResult("a compare has failed, although nobody else writes %s or %s", directory, entry)
	}
	return c.expectWrite(ctx, write{[]string{inode}, value, answer.Header.Revision})
}

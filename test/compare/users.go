package main

// The part users measures differences of a few per cent, which separate clusters and rounds would hide. So one cluster takes all
// conditions in short slices, in an order that is reversed each time.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	usersPart = "users"

	usersSlice       = 200 * time.Millisecond
	usersKeys        = 1000
	usersPermissions = 100 // of the measured user
	usersClients     = 64
	// floodSlice is longer, because the node goes on with the logins that wait.
	floodSlice                  = 3 * time.Second
	floodClients, floodLogins   = 8, 256 // the clients that are measured, and the wrong logins that are open at a time
	usersName, usersPassword    = "app", "password"
	rootPassword, wrongPassword = "root's password", "guess"
)

// usersTime is about how long the part takes.
func (c *config) usersTime() time.Duration {
	return 20*time.Second + time.Duration(c.rounds)*(4*2*c.duration+4*2*floodSlice)
}

// usersTurn is the cluster of the part, and what it has measured.
type usersTurn struct {
	*config
	cluster *cluster
	root    *clientv3.Client
	figures *namedFigures
}

// operation reads or writes one key.
type operation func(ctx context.Context, key string) error

func (c *config) measureUsers(ctx context.Context, r *report) error {
	return withCluster(ctx, c.kiloraftSystem(c.shards[0]), func(cluster *cluster) (err error) {
		t := &usersTurn{config: c, cluster: cluster, figures: &r.Users}
		if t.root, err = t.connect("root", rootPassword); err != nil {
			return err
		}
		defer t.root.Close()
		err = errors.Join(c.keepShards(ctx, cluster), t.prepare(ctx))
		for round := 0; err == nil && round < c.rounds; round++ {
			for _, name := range []string{"etcd get", "etcd put", "native get", "native put"} {
				err = errors.Join(err, t.measureCost(ctx, name))
			}
		}
		for round := 0; err == nil && round < c.rounds; round++ {
			err = errors.Join(t.measureFlood(ctx, "etcd get"), t.measureFlood(ctx, "etcd put"))
		}
		return err
	})
}

func (t *usersTurn) connect(user, password string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: t.cluster.endpoints(), Username: user, Password: password, Logger: zap.NewNop()})
}

func usersKey(i int) string { return fmt.Sprintf("%03d/%d", i%usersPermissions, i) }

func errorOf[T any](_ T, err error) error { return err }

// prepare writes the keys, and adds a user with one permission for each of their prefixes.
func (t *usersTurn) prepare(ctx context.Context) error {
	c := t.root
	err := errors.Join(errorOf(c.UserAdd(ctx, "root", rootPassword)), errorOf(c.UserGrantRole(ctx, "root", "root")),
		errorOf(c.UserAdd(ctx, usersName, usersPassword)), errorOf(c.RoleAdd(ctx, usersName)), errorOf(c.UserGrantRole(ctx, usersName, usersName)))
	for i := 0; err == nil && i < usersPermissions; i++ {
		prefix := fmt.Sprintf("%03d/", i)
		_, err = c.RoleGrantPermission(ctx, usersName, prefix, clientv3.GetPrefixRangeEnd(prefix), clientv3.PermissionType(clientv3.PermReadWrite))
	}
	for i := 0; err == nil && i < usersKeys; i++ {
		_, err = c.Put(ctx, usersKey(i), string(make([]byte, valueBytes)))
	}
	return err
}

// open switches authentication on or off, and returns an operation of a new client that has logged in, if it is on.
func (t *usersTurn) open(ctx context.Context, name string, withUser bool) (_ operation, closeClient func() error, err error) {
	user, password, value := "", "", make([]byte, valueBytes)
	if withUser {
		user, password, err = usersName, usersPassword, errorOf(t.root.AuthEnable(ctx))
	} else {
		err = errorOf(t.root.AuthDisable(ctx))
	}
	if err != nil {
		return nil, nil, err
	}
	if name == "native get" || name == "native put" {
		c, err := client.Open(ctx, client.Options{Endpoints: t.cluster.endpoints(), User: user, Password: password})
		if name == "native get" {
			return func(ctx context.Context, key string) error { return errorOf(c.Get(ctx, []byte(key))) }, c.Close, err
		}
		return func(ctx context.Context, key string) error { return errorOf(c.Put(ctx, []byte(key), value)) }, c.Close, err
	}
	c, err := t.connect(user, password)
	if name == "etcd get" {
		return func(ctx context.Context, key string) error { return errorOf(c.Get(ctx, key)) }, c.Close, err
	}
	return func(ctx context.Context, key string) error { return errorOf(c.Put(ctx, key, string(value))) }, c.Close, err
}

// tally adds up the slices of one condition.
type tally struct {
	cpu       time.Duration // of the servers
	latencies *hdrhistogram.Histogram
}

func newTally() *tally { return &tally{latencies: hdrhistogram.New(1, time.Minute.Microseconds(), 3)} }

// runSlice lets each client repeat an operation for some time.
func (t *usersTurn) runSlice(ctx context.Context, op operation, clients int, d time.Duration, sum *tally) error {
	before, err := load.ReadUsage(t.cluster.processes())
	if err != nil {
		return err
	}
	var mu sync.Mutex
	var all errgroup.Group
	end := time.Now().Add(d)
	for range clients {
		all.Go(func() error {
			for began := time.Now(); began.Before(end); began = time.Now() {
				if err := op(ctx, usersKey(rand.IntN(usersKeys))); err != nil {
					return err
				}
				took := time.Since(began)
				mu.Lock()
				_ = sum.latencies.RecordValue(took.Microseconds()) // calls end within seconds
				mu.Unlock()
			}
			return nil
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	after, err := load.ReadUsage(t.cluster.processes())
	sum.cpu += after.Since(before).CPU
	return err
}

// The columns of the table.
var usersConditions = [2]string{"without", "with"}

// measureCost notes the servers' CPU per operation without and with a user.
func (t *usersTurn) measureCost(ctx context.Context, name string) error {
	sums := [2]*tally{newTally(), newTally()}
	for slice := range 2 * max(int(t.duration/usersSlice), 1) {
		with := (slice + 1) / 2 % 2 // 0 1 1 0 0 1 1 0
		op, closeClient, err := t.open(ctx, name, with == 1)
		if err != nil {
			return err
		}
		err = errors.Join(t.runSlice(ctx, op, usersClients, usersSlice/4, newTally()), t.runSlice(ctx, op, usersClients, usersSlice, sums[with]), closeClient())
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	for with, sum := range sums {
		t.figures.note(usersConditions[with], "a user: server CPU per "+name+", µs", float64(sum.cpu.Microseconds())/float64(sum.latencies.TotalCount()))
	}
	return nil
}

// measureFlood notes the p99 of a user's operations without and with wrong logins from the same address.
func (t *usersTurn) measureFlood(ctx context.Context, name string) error {
	op, closeClient, err := t.open(ctx, name, true)
	if err != nil {
		return err
	}
	defer closeClient()
	sums := [2]*tally{newTally(), newTally()}
	for _, with := range []int{0, 1, 1, 0} {
		floodCtx, endFlood := context.WithCancel(ctx)
		var flood errgroup.Group
		for i := range with * floodLogins {
			flood.Go(func() error { return t.guessPasswords(floodCtx, i) })
		}
		err := t.runSlice(ctx, op, floodClients, floodSlice, sums[with])
		endFlood()
		if err := errors.Join(err, flood.Wait()); err != nil {
			return fmt.Errorf("%s in a flood: %w", name, err)
		}
	}
	for with, sum := range sums {
		t.figures.note(usersConditions[with], "wrong passwords: p99 of an "+name+", ms", float64(sum.latencies.ValueAtQuantile(99))/1000)
	}
	return nil
}

// guessPasswords logs in with wrong passwords on a connection of its own until ctx ends. Every other guesser invents names, too.
func (t *usersTurn) guessPasswords(ctx context.Context, guesser int) error {
	c, err := clientv3.New(clientv3.Config{Endpoints: t.cluster.endpoints()[guesser%clusterNodes:][:1], Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer c.Close()
	for auth := pb.NewAuthClient(c.ActiveConnection()); ctx.Err() == nil; {
		guess := strconv.Itoa(rand.Int())
		if _, err := auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: []string{usersName, guess}[guesser%2], Password: wrongPassword + guess}); err == nil {
			return errors.New("a wrong password was accepted")
		}
	}
	return nil
}

// usersTable has the medians of the rounds, and the ratios of all.
func (r *report) usersTable() [][]string {
	rows := [][]string{{"users", usersConditions[0], usersConditions[1], "ratio", "of the rounds"}}
	for _, f := range r.Users {
		without, with := f.Values[usersConditions[0]], f.Values[usersConditions[1]]
		ratios := make([]float64, len(with))
		for i := range with {
			ratios[i] = with[i] / without[i]
		}
		rows = append(rows, []string{f.Name, numberText(median(without)), numberText(median(with)), fineRatioText(median(ratios)),
			fineRatioText(slices.Min(ratios)) + " to " + fineRatioText(slices.Max(ratios))})
	}
	return rows
}

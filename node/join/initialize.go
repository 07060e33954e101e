package join

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Initializer gives an empty store its identity. It waits until one of these happens:
//
//   - An address of --join leads to a cluster. The node joins that cluster.
//   - The --join list has at least three addresses, the node's own included. Each leads to a node of
//     its own, which answers that its store is empty and that it has the same list. Then the node
//     with the lowest address founds a cluster, and the others find it there. It serves once it is
//     replicated (node.Founding).
//   - Somebody runs `kiloraft init` against this node.
//   - With --init-alone, no cluster has called the node for a while (initialize_alone.go).
//
// Invariant: starts alone never found a second cluster. A supervisor repeats them after a disk was
// lost, and that node must find its old cluster again. A node of that cluster is on the list, or
// the list is too short to found anything. While such a node is silent the others wait for it,
// because it may have the data. While it answers, it is joined. Only if every node on the list has
// an empty store is there nothing to lose, and then only one of them may found.
type Initializer struct {
	cfg       InitializerConfig
	queue     env.Queue
	token     uint64
	addresses []string     // of --join and the node's own, sorted
	others    []string     // addresses without the node's own
	member    *memberStart // nil without etcd's flags
	lone      *loneStart   // nil without --init-alone

	// These belong to the queue.
	answers  map[string]introduced // of this round
	requests []initRequest         // of `kiloraft init`, which wait for the end of a round
	asked    int                   // requests that came before this round; later ones found nothing on its answers
	busy     bool                  // with a round or with its consequences
	next     env.Timer             // of the next round
	ended    bool

	mu       sync.Mutex
	waitsFor string
}

// InitializerConfig configures an Initializer.
type InitializerConfig struct {
	Env       env.Env
	Engine    *storage.Engine // with an empty store
	Peers     Introducer
	Advertise string   // address at which others reach this node
	Join      []string // addresses that may lead to the cluster; the node's own may be among them
	Standby   bool     // sets InitOptions.Standby, however the cluster is founded
	// Member, if it is not nil, replaces Join; see initialize_member.go. It has passed its Check.
	Member *etcdmember.Config
	// Alone, if it is not nil, replaces Join. The node founds such a cluster unless another one calls it.
	Alone  *InitOptions
	Logger *slog.Logger
	// Done is called once, from a step, when the identity is durable, or with the error that
	// makes waiting useless. It is not called after Close.
	Done func(storage.Identity, error)
}

// Introducer makes the calls to other nodes that work without an identity. Calls return at once.
// done is called exactly once, from any goroutine.
type Introducer interface {
	Introduce(address string, timeout time.Duration, done func(Introduction, error))
	// Join asks a member for an identity. advertise and token are the caller's.
	Join(member, advertise string, token uint64, timeout time.Duration, done func(Membership, error))
}

// Introduction is what a node says about itself to anybody who asks.
type Introduction struct {
	Cluster shard.ClusterID // zero: the node has an empty store
	Node    shard.NodeID
	Nodes   map[shard.NodeID]storage.NodeAddress // those that it knows, with its own
	Newest  clusterversion.Version               // that its binary supports

	// These are of a node with an empty store.
	Token          uint64   // random; it proves that an address leads to this process
	Addresses      []string // of --join and the node's own, sorted
	WaitsFor       string   // text for people
	InitialCluster InitialCluster
}

// Membership is the identity that a cluster gives to a joining node, the addresses of its
// nodes, and its versions.
type Membership struct {
	Cluster shard.ClusterID
	Node    shard.NodeID
	Nodes   map[shard.NodeID]storage.NodeAddress

	Minimum, Active clusterversion.Version
	// Founding says that the member does not serve clients yet, so the new node must not either.
	Founding bool
}

const (
	// IntroduceTimeout bounds a call of Introduce.
	IntroduceTimeout = 2 * time.Second
	joinTimeout      = 5 * time.Second
	// initializeInterval is the time between two rounds of questions.
	initializeInterval = 300 * time.Millisecond
	// foundingNodesMin is the least number of addresses that found a cluster by themselves. With
	// fewer, losing one disk could leave only empty stores that answer.
	foundingNodesMin = 3
)

type introduced struct {
	Introduction
	err error
}

type initRequest struct {
	InitOptions
	done func(storage.Identity, error)
}

// NewInitializer returns an Initializer that waits since now. Its methods are safe for concurrent
// use and do not block.
func NewInitializer(cfg InitializerConfig) *Initializer {
	i := &Initializer{cfg: cfg, queue: cfg.Env.NewQueue("initialize"), token: cfg.Env.Uint64() | 1, waitsFor: "the other nodes to respond"}
	i.addresses = append(slices.Clone(cfg.Join), cfg.Advertise)
	slices.Sort(i.addresses)
	i.addresses = slices.Compact(i.addresses)
	i.others = slices.DeleteFunc(slices.Clone(i.addresses), func(a string) bool { return a == cfg.Advertise })
	if cfg.Member != nil {
		i.member = newMemberStart(cfg.Member, cfg.Standby)
	}
	if cfg.Alone != nil {
		i.lone = new(loneStart)
	}
	i.queue.Submit(i.ask)
	return i
}

// Close ends the waiting.
func (i *Initializer) Close() { i.queue.Submit(func() { i.ended = true }) }

// Introduce returns what the node says about itself.
func (i *Initializer) Introduce() Introduction {
	i.mu.Lock()
	defer i.mu.Unlock()
	said := Introduction{Token: i.token, Addresses: i.addresses, WaitsFor: i.waitsFor, Newest: i.cfg.Engine.Gate().State().Newest}
	if i.member != nil {
		said.InitialCluster = i.member.said
	}
	return said
}

// Init founds a cluster whose keys are divided into shards. It returns a NotReadyError if the
// addresses of --join have or may have a cluster.
func (i *Initializer) Init(shards int, done func(storage.Identity, error)) { i.InitAt(shards, 0, done) }

// InitAt is Init at a cluster version. 0 is the newest one that all nodes of --join support.
func (i *Initializer) InitAt(shards int, version clusterversion.Version, done func(storage.Identity, error)) {
	i.InitWith(InitOptions{Shards: shards, Version: version}, done)
}

// InitWith is Init with all options. It returns an InvalidError if one is out of bounds.
func (i *Initializer) InitWith(o InitOptions, done func(storage.Identity, error)) {
	i.queue.Submit(func() {
		i.requests = append(i.requests, initRequest{o, done})
		if i.ended {
			i.refuseRequests(hasCluster)
		}
		i.ask()
	})
}

// ask starts a round, which asks all other addresses at once.
func (i *Initializer) ask() {
	if i.busy || i.ended {
		return
	}
	if i.next != nil {
		i.next.Stop()
	}
	if i.member != nil {
		i.others = i.member.addresses()
	}
	if i.lone != nil {
		i.others = i.lone.callers
	}
	i.asked = len(i.requests)
	i.busy, i.answers = true, make(map[string]introduced, len(i.others))
	for _, address := range i.others {
		i.cfg.Peers.Introduce(address, IntroduceTimeout, func(said Introduction, err error) {
			i.queue.Submit(func() {
				if i.answers[address] = (introduced{said, err}); len(i.answers) == len(i.others) {
					i.decide()
				}
			})
		})
	}
	if len(i.others) == 0 {
		i.decide()
	}
}

// decide ends a round.
func (i *Initializer) decide() {
	if i.ended {
		return
	}
	var d initialization
	switch {
	case i.member != nil:
		d = i.member.decide(i.token, i.answers)
	case i.lone != nil:
		d = i.lone.decide(i.cfg.Advertise, i.token, i.others, i.answers)
	default:
		d = decideInitialization(i.cfg.Advertise, i.token, i.addresses, i.answers)
	}
	if d.initRefusal != "" {
		i.refuseRequests(d.initRefusal)
	}
	switch {
	case i.asked > 0 && len(i.requests) > 0:
		r := i.requests[0]
		i.requests = i.requests[1:]
		i.bootstrap(r)
	case d.err != nil:
		i.end(storage.Identity{}, d.err)
	case d.found && i.member != nil:
		i.bootstrap(initRequest{i.member.options(i.cfg.Advertise, i.token), i.end})
	case d.found && i.lone != nil:
		i.bootstrap(initRequest{*i.cfg.Alone, i.end})
	case d.found:
		i.bootstrap(initRequest{optionsOfList(len(i.addresses)), i.end})
	case len(d.members) > 0:
		i.join(d.members)
	default:
		i.wait(d.waitsFor, errors.Join(d.silence...))
	}
}

const hasCluster = "the node has a cluster now"

func (i *Initializer) refuseRequests(reason string) {
	for _, r := range i.requests {
		r.done(storage.Identity{}, &shard.NotReadyError{Reason: reason})
	}
	i.requests = nil
}

func (i *Initializer) end(id storage.Identity, err error) {
	if !i.ended {
		i.ended = true
		i.refuseRequests(hasCluster)
		i.cfg.Done(id, err)
	}
}

// wait starts the next round later. err, which may be nil, is the reason in detail.
func (i *Initializer) wait(reason string, err error) {
	i.mu.Lock()
	i.waitsFor = reason
	i.mu.Unlock()
	log := i.cfg.Logger.With("for", reason)
	if err != nil {
		log = log.With("err", err)
	}
	log.Info("the store is empty; waiting to join or bootstrap a cluster")
	i.busy = false
	i.next = i.cfg.Env.AfterFunc(initializeInterval, i.queue, i.ask)
}

func (i *Initializer) bootstrap(r initRequest) {
	refuse := func(err error) { // the store stays empty
		r.done(storage.Identity{}, err)
		i.busy = false
		i.ask()
	}
	r.Standby = r.Standby || i.cfg.Standby
	var err error
	if r.Version, err = i.foundingVersion(r.Version); err != nil {
		refuse(err)
		return
	}
	write := func(done func(storage.Identity)) {
		if err := Bootstrap(i.cfg.Engine, i.cfg.Env, i.cfg.Advertise, r.InitOptions, done); err != nil {
			refuse(err) // an option is out of bounds
		}
	}
	i.identify(r.Version, r.Version, write, func(id storage.Identity, err error) {
		if err == nil {
			i.cfg.Logger.Info("bootstrapped a new cluster", "cluster", id.Cluster, "shards", r.Shards, "version", r.Version)
		}
		r.done(id, err)
		i.end(id, err)
	})
}

// foundingVersion returns the version of a new cluster: the requested one, or else the newest one that this
// node and all that have answered support.
func (i *Initializer) foundingVersion(requested clusterversion.Version) (clusterversion.Version, error) {
	supported, oldest := i.cfg.Engine.Gate().State().Newest, i.cfg.Advertise
	for _, address := range i.others {
		if a := i.answers[address]; a.err == nil && a.Newest < supported {
			supported, oldest = a.Newest, address
		}
	}
	switch {
	case supported < clusterversion.Oldest:
		return 0, &shard.InvalidError{Field: "the node at " + oldest, Reason: fmt.Sprintf("supports cluster versions up to %s, "+
			"and this one needs at least %s; start all nodes with the same binary", supported.Describe(), clusterversion.Oldest.Describe())}
	case requested == 0:
		return supported, nil
	case requested < clusterversion.Oldest:
		return 0, &shard.InvalidError{Field: "cluster version", Reason: fmt.Sprintf("%d is too old; this binary runs at versions %d to %d",
			requested, clusterversion.Oldest, clusterversion.Newest)}
	}
	if _, known := clusterversion.Lookup(requested); !known || requested > supported {
		return 0, &shard.InvalidError{Field: "cluster version", Reason: fmt.Sprintf("%d is not supported by the node at %s, whose newest is %s", requested, oldest, supported.Describe())}
	}
	return requested, nil
}

// identify gives the store the identity that write commits, and the versions of its cluster. Then done runs on the queue.
//
// The store is raised to the oldest version first, so that no crash leaves an identity in a store that has to be
// migrated. It is raised further only afterwards, because an empty store may still join any cluster. After a crash in
// between, a node that has joined raises its store when it reads the cluster's record, and one that has founded runs
// a cluster of the oldest version.
func (i *Initializer) identify(minimum, active clusterversion.Version, write func(done func(storage.Identity)),
	done func(storage.Identity, error)) {
	i.raise(clusterversion.Oldest, clusterversion.Oldest, func(err error) {
		if err != nil {
			done(storage.Identity{}, err)
			return
		}
		write(func(id storage.Identity) { i.raise(minimum, active, func(err error) { done(id, err) }) })
	})
}

// raise raises the store, and then runs done on the queue.
func (i *Initializer) raise(minimum, active clusterversion.Version, done func(error)) {
	i.queue.Submit(func() {
		err := i.cfg.Engine.RaiseMinimum(minimum)
		if err == nil {
			err = i.cfg.Engine.RaiseActive(active, func() { i.queue.Submit(func() { done(nil) }) })
		}
		if err != nil {
			done(err)
		}
	})
}

// join asks the members, one after the other, for an identity. If an answer is lost its node ID
// stays unused, which is harmless: a node exists for the cluster only after it has registered.
func (i *Initializer) join(members []string) {
	if said := i.answers[members[0]]; said.Newest < clusterversion.Oldest {
		if len(members) > 1 {
			i.join(members[1:])
		} else {
			i.end(storage.Identity{}, i.oldCluster(members[0], said.Newest))
		}
		return
	}
	i.cfg.Peers.Join(members[0], i.cfg.Advertise, i.token, joinTimeout, func(m Membership, err error) {
		i.queue.Submit(func() {
			var denied *shard.DeniedError
			switch {
			case i.ended:
			case errors.As(err, &denied):
				i.end(storage.Identity{}, fmt.Errorf("%s %s: %w", i.listFlag(), members[0], err))
			case err != nil && len(members) > 1:
				i.join(members[1:])
			case err != nil:
				i.wait("the cluster at "+members[0]+" to accept it", err)
			case m.Active < clusterversion.Oldest:
				i.end(storage.Identity{}, i.oldCluster(members[0], m.Active))
			default:
				i.adopt(members[0], &m)
			}
		})
	})
}

// oldCluster refuses to join a cluster that is at most at the given version.
func (i *Initializer) oldCluster(member string, version clusterversion.Version) error {
	return fmt.Errorf("%s %s: the cluster is not beyond version %s, and this binary runs only at version %s or later; "+
		"upgrade the cluster first, or start this node with the binary of the other nodes",
		i.listFlag(), member, version.Describe(), clusterversion.Oldest.Describe())
}

func (i *Initializer) adopt(member string, m *Membership) {
	write := func(done func(storage.Identity)) {
		if err := adopt(i.cfg.Engine, m, done); err != nil {
			i.end(storage.Identity{}, err)
		}
	}
	i.identify(m.Minimum, m.Active, write, func(id storage.Identity, err error) {
		if err == nil {
			i.cfg.Logger.Info("joined a cluster", "cluster", id.Cluster, "node", id.Node, "through", member)
		}
		i.end(id, err)
	})
}

// initialization is what follows from the answers of a round.
type initialization struct {
	members     []string // ask these to join their cluster
	found       bool     // found a cluster
	waitsFor    string   // neither: what has to happen
	silence     []error  // of the addresses that do not answer
	err         error    // waiting is useless
	initRefusal string   // why `kiloraft init` may not found a cluster; "": it may
}

const foundsItself = "the nodes of its --join list bootstrap a cluster automatically, without `kiloraft init`"

// decideInitialization decides what a node with an empty store does after a round. addresses are
// those of --join and self, sorted.
func decideInitialization(self string, token uint64, addresses []string, answers map[string]introduced) initialization {
	var d initialization
	var cluster shard.ClusterID
	var silent, different []string
	var refusal error
	var founder string                    // the lowest address, without other names of this node
	nodes := map[uint64]bool{token: true} // tokens of nodes with an empty store
	for _, address := range addresses {
		a := answers[address]
		if founder == "" && (address == self || a.Token != token) {
			founder = address
		}
		var denied *shard.DeniedError
		switch {
		case address == self || a.Token == token: // this node
		case errors.As(a.err, &denied):
			refusal = fmt.Errorf("--join %s: %w", address, a.err)
		case a.err != nil:
			silent = append(silent, address)
			d.silence = append(d.silence, fmt.Errorf("%s: %w", address, a.err))
		case a.Cluster.IsZero() && !slices.Equal(a.Addresses, addresses):
			different = append(different, fmt.Sprintf("%s has %s", address, strings.Join(a.Addresses, ",")))
		case a.Cluster.IsZero():
			nodes[a.Token] = true
		case len(d.members) > 0 && a.Cluster != cluster:
			d.err = &shard.InvalidError{Field: "--join", Reason: fmt.Sprintf("leads to two clusters: %s belongs to %v, %s to %v; name nodes of one cluster",
				d.members[0], cluster, address, a.Cluster)}
		default:
			cluster = a.Cluster
			d.members = append(d.members, address)
		}
	}
	if len(d.members) == 0 {
		d.err = refusal
	}
	switch {
	case d.err != nil:
		d.initRefusal = d.err.Error()
	case len(d.members) > 0:
		d.initRefusal = fmt.Sprintf("%s belongs to cluster %v, which this node joins", d.members[0], cluster)
	case len(silent) > 0:
		d.waitsFor = "a response from " + strings.Join(silent, ", ")
		d.initRefusal = "it waits for " + d.waitsFor + ", which may have a cluster; start this node without --join to bootstrap another one"
	case len(different) > 0 && len(addresses) < foundingNodesMin: // as usual, if a node joins one that waits for init
		d.waitsFor = "a cluster at an address of --join; if there is none yet, run `kiloraft init` against one of those addresses"
		d.initRefusal = "it waits for " + d.waitsFor
	case len(different) > 0:
		d.waitsFor = "a cluster at an address of --join. It cannot bootstrap one because the --join lists differ: this node has " +
			strings.Join(addresses, ",") + ", " + strings.Join(different, ", ")
		d.initRefusal = "it waits for " + d.waitsFor
	case len(addresses) < foundingNodesMin || len(nodes) < len(addresses):
		d.waitsFor = fmt.Sprintf("`kiloraft init --endpoints %s`, which bootstraps a cluster", founder)
		if len(addresses) >= foundingNodesMin { // the node that the other address is meant for may have a cluster
			d.waitsFor += "; automatic bootstrap is disabled because two --join addresses lead to the same node"
		}
		if founder != self { // two nodes that are asked at the same time would found two clusters
			d.initRefusal = "it waits for " + d.waitsFor
		}
	case founder == self:
		d.found = true
		d.initRefusal = foundsItself
	default:
		d.waitsFor = founder + " to bootstrap the cluster"
		d.initRefusal = foundsItself
	}
	return d
}

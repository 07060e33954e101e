package router

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// discovery finds the cluster, and asks it again where its nodes and its meta shard are. One
// round asks several addresses at once. Requests share a round, and rounds are limited in
// rate.
type discovery struct {
	endpoints []string
	rotation  int             // where the next round starts among the candidates
	asking    map[string]bool // addresses without an answer yet
	succeeded bool            // the current round got an answer
	asked     int             // addresses in the current round
	denied    int             // addresses that answered with a DeniedError
	failures  int             // rounds without an answer, since the last one with an answer
	notBefore time.Duration   // earliest start of the next round
	nextRound timer
	prefetch  timer // see prefetchLater

	choice   clusterChoice
	onOpened []func(error) // see Router.WhenOpened
}

const (
	infoTimeout = 2 * time.Second
	// roundMax is how many addresses one round asks. The first round asks all endpoints, up to
	// firstRoundMax; see clusterChoice.
	roundMax      = 3
	firstRoundMax = 16
	// failuresMax bounds the errors of addresses that are kept for EndpointAnswers.
	failuresMax = 64
)

var (
	errNotInCluster   = errors.New("the node does not serve a cluster yet")
	errAddressChanged = errors.New("the node has a new address")
	errNoHandshake    = errors.New("the node did not complete the handshake in time")
	errOtherNode      = errors.New("a different node is listening at this address")
)

func (d *discovery) init(r *Router) {
	for _, e := range r.cfg.Endpoints {
		if !slices.Contains(d.endpoints, e) {
			d.endpoints = append(d.endpoints, e)
		}
	}
	d.asking = map[string]bool{}
	d.nextRound.owner = timerFunc(func() { r.startRound(roundMax) })
	d.choice.timer.owner = timerFunc(func() { d.choice.expired = true; r.chooseCluster() })
	r.shared.failures = map[string]string{}
}

func (r *Router) firstContact() { r.startRound(firstRoundMax) }

// refresh asks the cluster where its nodes and its meta shard are, now or as soon as the rate
// allows.
func (r *Router) refresh() {
	d := &r.discovery
	if r.fatal != nil || len(d.asking) > 0 || d.nextRound.set {
		return
	}
	if r.now < d.notBefore {
		r.timers.set(&d.nextRound, d.notBefore)
		return
	}
	r.startRound(roundMax)
}

// startRound asks the next few candidates: endpoints first, then known nodes that are reached directly.
func (r *Router) startRound(count int) {
	d := &r.discovery
	if r.fatal != nil || len(d.asking) > 0 {
		return
	}
	candidates := slices.Clone(d.endpoints)
	for _, n := range r.sortedNodes() {
		if !r.isRelayed(n) && !slices.Contains(candidates, n.address) {
			candidates = append(candidates, n.address)
		}
	}
	if len(candidates) == 0 {
		r.endRound()
		return
	}
	d.succeeded = false
	var chosen []string
	for i := range min(count, len(candidates)) {
		chosen = append(chosen, candidates[(d.rotation+i)%len(candidates)])
	}
	d.rotation += len(chosen)
	d.asked, d.denied = len(chosen), 0
	for _, address := range chosen {
		d.asking[address] = true
	}
	ask := r.cfg.Dialer.Info
	if dialer, ok := r.cfg.Dialer.(resolver); ok && r.cluster.IsZero() {
		ask = dialer.firstInfo
	}
	for _, address := range chosen {
		r.stats.infos.Add(1)
		ask(address, infoTimeout, func(info Info, err error) {
			r.post(func() { r.infoReceived(address, info, err) })
		})
	}
}

// infoReceived handles one answer, of the current round or a late one of an earlier round.
func (r *Router) infoReceived(address string, info Info, err error) {
	d := &r.discovery
	if r.fatal != nil {
		return
	}
	if err == nil {
		if d.choice.answers != nil && !r.cluster.IsZero() {
			d.choice.count(address, info)
		}
		err = r.acceptInfo(address, info)
	}
	r.recordAnswer(address, err)
	d.succeeded = d.succeeded || err == nil
	delete(d.asking, address)
	r.chooseCluster()
	if r.fatal != nil {
		return
	}
	var denied *shard.DeniedError
	if errors.As(err, &denied) {
		d.denied++
	}
	if r.cfg.DeniedIsFinal && !r.ready && (d.denied == d.asked || errors.Is(err, ErrLoginFailed)) {
		r.fatal = err
		r.failUnready()
		return
	}
	if len(d.asking) == 0 {
		r.endRound()
	}
}

// endRound decides when the next round may start. Before the first contact, the round is also
// scheduled.
func (r *Router) endRound() {
	d := &r.discovery
	if d.succeeded {
		d.failures = 0
	}
	if !r.cluster.IsZero() {
		r.checkChoice()
		d.choice.answers = nil // the first round is over
	}
	d.notBefore = r.now + r.jitter(infoBackoff, d.failures)
	if !d.succeeded {
		d.failures++
	}
	if !r.ready && !d.nextRound.set {
		r.timers.set(&d.nextRound, d.notBefore)
	}
}

// acceptInfo learns what a node knows of the cluster. Until the cluster is chosen, it counts the
// answer.
func (r *Router) acceptInfo(address string, info Info) error {
	switch {
	case info.Cluster.IsZero() || info.Meta.ID != shard.MetaID || !info.Meta.Span.Valid():
		return errNotInCluster
	case r.cluster.IsZero():
		r.discovery.choice.answers = append(r.discovery.choice.answers, endpointInfo{address, info})
		return nil
	case info.Cluster != r.cluster:
		return fmt.Errorf("the node belongs to cluster %v, expected %v", info.Cluster, r.cluster)
	}
	r.learnInfo(address, info)
	return nil
}

func (r *Router) learnInfo(address string, info Info) {
	if info.Nodes[info.Node] == "" { // otherwise the address may be a load balancer's
		r.learnAddress(info.Node, address)
	}
	r.relaying.prefer(address)
	r.learnAddresses(info.Nodes)
	r.insert(info.Meta)
	if m, ok := info.Meta.ReplicaOn(info.MetaLeader); ok {
		r.setLeader(shard.MetaID, Leader{Replica: m.ID, Node: m.Node}, 0)
	}
	r.shared.Lock()
	r.shared.cluster, r.shared.active = r.cluster, max(r.shared.active, info.Active)
	r.shared.Unlock()
	if !r.ready {
		r.ready = true
		r.listenLater()
		for q := r.unready.pop(); q != nil; q = r.unready.pop() {
			q.state = stateRouting
			r.dispatch(q)
		}
		r.notifyOpened()
	}
}

// WhenOpened calls done, from a step, once the cluster is known, or with the error that rules this
// out. It does not call done if the router is closed already.
func (r *Router) WhenOpened(done func(error)) {
	r.post(func() {
		r.discovery.onOpened = append(r.discovery.onOpened, done)
		r.notifyOpened()
	})
}

func (r *Router) notifyOpened() {
	d := &r.discovery
	if r.fatal == nil && !r.ready {
		return
	}
	for _, done := range d.onOpened {
		r.queue.Submit(func() { done(r.fatal) })
	}
	d.onOpened = nil
}

// failUnready ends the requests that wait for the first contact: it will not be made.
func (r *Router) failUnready() {
	for r.unready.head != nil {
		r.giveUp(r.unready.head, r.fatal)
	}
	r.notifyOpened()
}

// end stops the timers.
func (d *discovery) end(r *Router) {
	r.timers.clear(&d.nextRound)
	r.timers.clear(&d.prefetch)
	r.timers.clear(&d.choice.timer)
	r.notifyOpened()
}

// recordAnswer records the last error of an address for EndpointAnswers; nil removes it.
func (r *Router) recordAnswer(address string, err error) {
	r.shared.Lock()
	defer r.shared.Unlock()
	if err == nil {
		delete(r.shared.failures, address)
	} else if len(r.shared.failures) < failuresMax {
		r.shared.failures[address] = err.Error()
	}
}

// EndpointAnswers returns a text for each endpoint: its last error, or that there was no answer.
func (r *Router) EndpointAnswers() []string {
	r.shared.Lock()
	defer r.shared.Unlock()
	var texts []string
	for _, e := range r.discovery.endpoints {
		text, ok := r.shared.failures[e]
		if !ok {
			text = "no answer"
		}
		texts = append(texts, e+": "+text)
	}
	return texts
}

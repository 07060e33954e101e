package join

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// With etcd's flags an Initializer asks the addresses of --initial-cluster, and joins a cluster at any of them. It
// founds one only if the state is "new" and every other member answers that its store is empty, with the same list and
// token. etcd needs only a majority, but two lost disks of three are one.
//
// A list of one proves nothing: kubeadm gives it to the first machine of many, for good. So members call those that
// are silent (member_call.go), and an empty node listens for a while before it founds alone. If a call is meant for
// it, the caller counts like an address of the list from then on.

const (
	// loneRounds is for how many rounds a node listens: 3 s, in which at least two calls begin. A clock would also
	// count the time for which the process stood still, and heard nothing.
	loneRounds = int(3 * time.Second / initializeInterval)
	// callersMax bounds the callers that an Initializer asks. One is enough to keep it from founding.
	callersMax = 8

	waitsForCalls = "a few seconds, in case an existing cluster with a member at this address makes contact"
	// standbySuffix ends InitialCluster.Members under --standby. A release without that flag would ignore a new field,
	// and found a cluster that serves. This way it sees another list, and waits.
	standbySuffix = " --standby"
)

// InitialCluster is what a node with etcd's flags and an empty store says of them.
type InitialCluster struct {
	Members     string // --initial-cluster in a canonical form; "": the node founds no cluster by that flag
	TokenDigest uint64
	Etcd        etcdmember.EtcdState
}

// memberStart is the part of an Initializer that etcd's flags configure. It belongs to the Initializer's queue, except
// for said, which never changes.
type memberStart struct {
	cfg     *etcdmember.Config
	said    InitialCluster
	peers   []string                        // the addresses of the list's other members
	states  map[string]etcdmember.EtcdState // by name, from the last round in which all agreed
	callers []string
	refusal error // from a call whose token it lacks
	listens int   // rounds that are left before it may found
}

func newMemberStart(cfg *etcdmember.Config, standby bool) *memberStart {
	m := &memberStart{cfg: cfg}
	var entries []string
	for _, p := range cfg.InitialCluster {
		for _, url := range p.URLs {
			entries = append(entries, p.Name+"="+url)
		}
		if p.Learner {
			entries = append(entries, p.Name+"=learner")
		}
		if address, err := etcdmember.Address(p.URLs[0]); err == nil && p.Name != cfg.ListedName() {
			m.peers = append(m.peers, address)
		}
	}
	if !cfg.Existing {
		m.said.Members = strings.Join(slices.Sorted(slices.Values(entries)), ",")
		m.said.TokenDigest = etcdmember.TokenDigest(cfg.Token)
		if standby {
			m.said.Members += standbySuffix
		}
	}
	if cfg.Etcd != nil {
		m.said.Etcd = cfg.Etcd.EtcdState
	}
	if len(m.peers) == 0 && cfg.Remote {
		m.listens = loneRounds
	}
	return m
}

// Called tells the Initializer that a cluster has a member at this node's address. A longer list
// knows its cluster, and follows no caller.
func (i *Initializer) Called(call MemberCall) {
	i.queue.Submit(func() {
		lacksToken := call.lacksToken(i.cfg.Member, i.cfg.Advertise)
		switch {
		case !lacksToken && !call.isFor(i.cfg.Member, i.cfg.Advertise): // it is for an earlier owner of the address
		case i.member != nil && i.member.cfg.Etcd != nil && !call.Majority: // a restore is the way out of a lost quorum
		case i.lone != nil:
			i.lone.callers = withCaller(i.lone.callers, call.Address)
		case i.member == nil || len(i.member.peers) > 0: // it has a list to follow
		case lacksToken:
			i.member.refusal = call.tokenError()
		default:
			i.member.callers = withCaller(i.member.callers, call.Address)
		}
	})
}

func withCaller(callers []string, address string) []string {
	if len(callers) < callersMax && !slices.Contains(callers, address) {
		return append(callers, address)
	}
	return callers
}

// addresses returns those to ask, sorted.
func (m *memberStart) addresses() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.peers, m.callers))))
}

// decide is decideInitialization for etcd's flags. A caller that has come during the round has no answer yet.
func (m *memberStart) decide(token uint64, answers map[string]introduced) initialization {
	d := initialization{initRefusal: "it bootstraps or joins a cluster according to its etcd flags"}
	var cluster shard.ClusterID
	var silent, obstacles []string
	tokens := map[uint64]bool{token: true}
	for _, address := range m.addresses() {
		a, asked := answers[address]
		switch {
		case !asked:
			silent = append(silent, address)
		case a.err != nil:
			silent, d.silence = append(silent, address), append(d.silence, fmt.Errorf("%s: %w", address, a.err))
		case !a.Cluster.IsZero() && m.cfg.Rejoins != "" && a.Cluster.String() != m.cfg.Rejoins:
			d.silence = append(d.silence, fmt.Errorf("%s belongs to another cluster, %v; to join that one, empty "+
				"the data directory", address, a.Cluster))
		case !a.Cluster.IsZero() && len(d.members) > 0 && a.Cluster != cluster:
			d.err = fmt.Errorf("the members belong to two clusters: %s to %v, and %s to %v; stop those of the wrong one",
				d.members[0], cluster, address, a.Cluster)
		case !a.Cluster.IsZero():
			cluster, d.members = a.Cluster, append(d.members, address)
		case !slices.Contains(m.peers, address): // a caller that has lost its store since
		case tokens[a.Token]:
			obstacles = append(obstacles, address+" leads to the same process as another member's URL")
		default:
			tokens[a.Token] = true
			if why := m.disagreement(a.InitialCluster); why != "" {
				obstacles = append(obstacles, address+" "+why)
			}
		}
	}
	founder, refusal := m.chooseFounder(answers)
	switch {
	case m.refusal != nil:
		d.err = m.refusal
	case d.err != nil || len(d.members) > 0:
	case m.cfg.Existing:
		d.waitsFor = "a cluster at a URL of --initial-cluster. It does not bootstrap one because " +
			"--initial-cluster-state is existing"
	case len(silent) > 0:
		d.waitsFor = "a response from " + strings.Join(silent, ", ") + ", which may have the cluster's data. Start " +
			"Kiloraft there: a new cluster needs all of its members, and none of them may run etcd itself"
	case len(obstacles) > 0:
		d.waitsFor = "the members to agree: " + strings.Join(obstacles, "; ") + ". Correct that, and restart"
	case refusal != nil && len(m.peers) == 0:
		d.err = refusal
	case refusal != nil: // the process stays, so that the others find the same
		d.waitsFor = "an operator: " + refusal.Error()
	case founder != m.cfg.ListedName():
		d.waitsFor = "member " + founder + " to bootstrap the cluster"
	case m.listens > 0:
		m.listens--
		d.waitsFor = waitsForCalls
	default:
		d.found = true
	}
	return d
}

// chooseFounder returns the name of the member that founds: the first voter with the most of etcd's data, if
// any has some. Its results count only if all members have answered, and agree.
func (m *memberStart) chooseFounder(answers map[string]introduced) (founder string, refusal error) {
	m.states = map[string]etcdmember.EtcdState{}
	firstVoter := slices.IndexFunc(m.cfg.InitialCluster, func(p etcdmember.Peer) bool { return !p.Learner })
	founder = m.cfg.InitialCluster[max(firstVoter, 0)].Name
	digests := map[uint64]uint64{} // by applied index
	for _, p := range m.cfg.InitialCluster {
		address, _ := etcdmember.Address(p.URLs[0])
		state := answers[address].InitialCluster.Etcd
		if p.Name == m.cfg.ListedName() {
			state = m.said.Etcd
		}
		if m.states[p.Name] = state; !p.Learner && state.Applied > m.states[founder].Applied {
			founder = p.Name
		}
		if digest, seen := digests[state.Applied]; seen && digest != state.Digest {
			refusal = errors.New("etcd's members have different keys at the same index; restore one snapshot on all")
		}
		digests[state.Applied] = state.Digest
	}
	ahead := 0
	for _, p := range m.cfg.InitialCluster {
		if m.states[p.Name].LastWrite > m.states[founder].Applied {
			ahead++
		}
	}
	if m.cfg.Etcd != nil && ahead > m.cfg.Etcd.Voters/2 {
		refusal = errors.New("etcd's log has writes that its database lacks, as after kill -9; " +
			etcdmember.FlushAdvice)
	}
	return founder, refusal
}

func (m *memberStart) disagreement(other InitialCluster) string {
	switch hasData := m.said.Etcd.Digest != 0; {
	case hasData != (other.Etcd.Digest != 0):
		return "has etcd's data directory and this member has none, or the reverse; restore or remove the data on all"
	case hasData && (other.Members != m.said.Members || other.TokenDigest != m.said.TokenDigest):
		return "has the data of another cluster of etcd, or another list of its members; " + etcdmember.FlushAdvice
	case other.Members == "":
		return "does not have --initial-cluster-state=new"
	case other.Members == m.said.Members+standbySuffix:
		return "has --standby, and this member does not"
	case other.Members+standbySuffix == m.said.Members:
		return "does not have --standby, and this member does"
	case other.Members != m.said.Members:
		return fmt.Sprintf("has --initial-cluster %s, and this member %s", other.Members, m.said.Members)
	case other.TokenDigest != m.said.TokenDigest:
		return "has another --initial-cluster-token"
	}
	return ""
}

// options returns those of the cluster that this node founds. The other voters are listed as such from the start,
// because nobody sees the list before they are (node.Founding).
func (m *memberStart) options(advertise string, token uint64) InitOptions {
	o, learners := InitOptions{Shards: 1}, 0
	list := m.cfg.InitialCluster
	own := slices.IndexFunc(list, func(p etcdmember.Peer) bool { return p.Name == m.cfg.ListedName() })
	for i, p := range slices.Concat(list[own:], list[:own]) {
		listed := catalog.Member{ID: FirstNode + shard.NodeID(i), Name: p.Name, PeerURLs: p.URLs}
		if listed.EtcdDigest = m.states[p.Name].Digest; listed.EtcdDigest != 0 {
			listed.Takeover = catalog.AwaitsLoad
		}
		if p.Learner {
			listed.Role = catalog.Learning
			learners++
		}
		o.roster = append(o.roster, listed)
	}
	self := &o.roster[0]
	if m.cfg.Etcd != nil {
		self.Takeover = catalog.Loads
	}
	self.Name, self.Token, self.Address, self.Started = m.cfg.Name, token, advertise, true
	self.PeerURLs, self.ClientURLs = m.cfg.PeerURLs, m.cfg.ClientURLs
	if len(o.roster) > 1 {
		o.voters = catalog.VotersOfMembers(len(o.roster) - learners)
	}
	return o
}

// listFlag returns the flag that has the addresses, for errors.
func (i *Initializer) listFlag() string {
	if i.member != nil {
		return "--initial-cluster"
	}
	return "--join"
}

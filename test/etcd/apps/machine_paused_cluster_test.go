package apps

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The node IDs of a member on the host and of the member in the guest. Member N has the address 198.51.100.N.
const hostMember, guestMember = 1, 3

// The shards of a pausedCluster. The low one has the keys below k/m.
const metaShard, lowShard, highShard = 1, 2, 3

const (
	// hostNetwork leads to the guest and nowhere else.
	hostNetwork = `ip tuntap add tap0 mode tap; ip link set tap0 up
		for n in 1 2; do ip address add 198.51.100.$n/24 dev tap0; done`
	guestNetwork = "ip link set lo up; ip link set eth0 up; ip address add 198.51.100.3/24 dev eth0"
	guestDevices = "-qmp unix:monitor,server,nowait -netdev tap,id=tap,ifname=tap0,script=no,downscript=no " +
		"-device virtio-net-pci,netdev=tap,mac=52:54:00:00:00:03,romfile="

	// The guest's network device discards the packets for any other hardware address.
	deliverPackets = "ip neighbor replace 198.51.100.3 dev tap0 lladdr 52:54:00:00:00:03"
	losePackets    = "ip neighbor replace 198.51.100.3 dev tap0 lladdr 52:54:00:00:00:ff"

	startMember = `kiloraft etcd --name n%[1]d --data-dir n%[1]d --memory 128MiB \
		--{listen,advertise}-client-urls=http://198.51.100.%[1]d:2379 \
		--{listen,initial-advertise}-peer-urls=http://198.51.100.%[1]d:2380 --initial-cluster \
		n1=http://198.51.100.1:2380,n2=http://198.51.100.2:2380,n3=http://198.51.100.3:2380 &>n%[1]d.log &`
	asOperator = "export KILORAFT_ENDPOINTS=198.51.100.1:2380 KILORAFT_CERTS_DIR=n1/member; "
)

// pausedCluster is three members, of which the third runs in a guest that QEMU can pause. The shell is the host's.
type pausedCluster struct {
	shell
	monitor net.Conn // speaks the QEMU Machine Protocol
	replies *json.Decoder
}

func startPausedCluster(t *testing.T) pausedCluster {
	g := newGuest(t)
	// With KVM, the TSC would count the pause.
	g.emulated, g.devices = true, guestDevices
	g.makeDisk(machineScript(t, "bare.sh") +
		"install " + shellQuote(os.Getenv("KILORAFT")) + " root/usr/local/bin/kiloraft")
	g.host.run(hostNetwork)
	g.boot()
	g.run(guestNetwork)

	monitor, err := net.Dial("unix", g.host.path("monitor"))
	check(t, err)
	t.Cleanup(func() { _ = monitor.Close() })
	c := pausedCluster{shell: g.host, monitor: monitor, replies: json.NewDecoder(monitor)}
	c.patience = g.patience
	c.tellQEMU("qmp_capabilities")
	c.expectStoppedClock(g)

	g.run(fmt.Sprintf(startMember, guestMember))
	c.run(fmt.Sprintf(startMember, 1) + fmt.Sprintf(startMember, 2))
	c.awaitOutput("the members", asOperator+"kiloraft status --wait --nodes 3")
	c.run(asOperator + "kiloraft placement pause; kiloraft shard split --at k/m")
	return c
}

func (c pausedCluster) tellQEMU(command string) {
	c.Helper()
	check(c.T, c.monitor.SetDeadline(time.Now().Add(patience)))
	c.must(fmt.Fprintf(c.monitor, `{"execute": %q}`, command))
	var reply struct{ Return, Error any } // the greeting and events have neither
	for reply.Return == nil {
		if check(c.T, c.replies.Decode(&reply)); reply.Error != nil {
			c.Fatalf("QEMU rejects %s: %v", command, reply.Error)
		}
	}
}

// expectStoppedClock fails if the guest's clock counts a pause. Leases would then expire, and hide every fault.
func (c pausedCluster) expectStoppedClock(g *guest) {
	const length = 5 * time.Second
	var before, after float64
	c.must(fmt.Sscan(g.run("cat /proc/uptime"), &before))
	c.whileStopped(func() { time.Sleep(length) })
	c.must(fmt.Sscan(g.run("cat /proc/uptime"), &after))
	if after-before >= length.Seconds() {
		c.Fatalf("the guest's clock has advanced by %.1f s in a pause of %v", after-before, length)
	}
}

// client returns a client of one member. It logs in unless name is empty.
func (c pausedCluster) client(member int, name string) *clientv3.Client {
	c.Helper()
	config := clientv3.Config{Endpoints: []string{fmt.Sprintf("198.51.100.%d:2379", member)}}
	if name != "" {
		config.Username, config.Password = name, "secret"
	}
	return c.connect(config, transport.TLSInfo{})
}

// lead makes a member the leader of shards. If the other members find the guest slow, the cluster refuses to give it
// a leader for over a minute.
func (c pausedCluster) lead(member int, shards ...int) {
	c.Helper()
	for _, id := range shards {
		var previous string
		c.await("a transfer", func() error {
			output, err := c.try(fmt.Sprintf(asOperator+"kiloraft shard transfer-leader %d --to %d", id, member))
			if err != nil && output != previous {
				c.Log(strings.TrimSpace(output))
			}
			previous = output
			return err
		})
	}
}

// leadership is the leader of a shard, and its term.
type leadership struct{ Leader, Term int }

func (c pausedCluster) leadership(shard int) (l leadership) {
	c.Helper()
	check(c.T, json.Unmarshal([]byte(c.run(fmt.Sprint(asOperator, "kiloraft shard show -o json ", shard))), &l))
	return l
}

// pause is one pause of the guest, during which the packets for it are lost.
type pause struct {
	shards  []int         // the guest leads them before the pause, and must lose them
	atLeast time.Duration // for which the guest is stopped
	cutOff  bool          // the packets after those of first are lost for another second
	before  func()        // runs when the guest leads the shards
	during  func()        // writes to the shards through the host, which needs their new leaders
	first   func()        // begins just before the guest continues, on a goroutine of its own
}

// pause returns when p.first has ended. Its requests usually overtake the news of the election, because TCP waits
// before it repeats a lost packet.
//
// The writes of p.during show that the leaders were replaced within the pause. Their terms confirm it afterwards: while
// a node is silent, `shard show` waits for it, which would make every pause long.
func (c pausedCluster) pause(p pause) {
	c.Helper()
	terms := map[int]int{}
	c.await("the guest's leadership", func() error {
		c.lead(guestMember, p.shards...)
		p.before()
		for _, id := range p.shards {
			l := c.leadership(id)
			if terms[id] = l.Term; l.Leader != guestMember {
				return fmt.Errorf("member %d leads shard %d", l.Leader, id)
			}
		}
		return nil
	})
	var first sync.WaitGroup
	c.whileStopped(func() {
		end := time.Now().Add(p.atLeast)
		c.run(losePackets)
		p.during()
		time.Sleep(time.Until(end))
		c.run(deliverPackets)
		first.Go(p.first)
		time.Sleep(50 * time.Millisecond) // for the requests to reach the guest's network device
		if p.cutOff {
			c.run(losePackets)
		}
	})
	if p.cutOff {
		time.Sleep(time.Second)
		c.run(deliverPackets)
	}
	first.Wait()
	for _, id := range p.shards {
		c.await("a successor", func() error {
			if l := c.leadership(id); l.Leader == 0 || l.Leader == guestMember || l.Term <= terms[id] {
				return fmt.Errorf("the guest led shard %d in term %d, and after the pause it has %+v", id, terms[id], l)
			}
			return nil
		})
	}
}

func (c pausedCluster) whileStopped(f func()) {
	c.Helper()
	began := time.Now()
	c.tellQEMU("stop")
	defer c.tellQEMU("cont") // also after a failure, so that the guest can show its log
	f()
	c.Logf("the guest was stopped for %.1f s", time.Since(began).Seconds())
}

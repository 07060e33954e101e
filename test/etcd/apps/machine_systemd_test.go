package apps

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

const (
	replacingPage = "../../../docs/etcd/replacing.md"
	migratingPage = "../../../docs/etcd/migrating.md"
)

// TestMachineSystemd takes the package through its life.
func TestMachineSystemd(t *testing.T) {
	const get, process = "kiloraft kv get hello --certs-dir ops", "systemctl show -p MainPID kiloraft"
	g := bootGuest(t, "cp "+shellQuote(os.Getenv("RELEASED_DEB"))+" root/root")
	g.follow(installingPage, "Packages", 0)
	g.follow(installingPage, "Packages", 1) // `systemctl enable --now` returns before `init`
	g.run("systemctl restart kiloraft; curl -fsS --cacert ops/ca.crt https://127.0.0.1:7401/readyz/non_learner")
	g.expect(get, "world")
	g.run("apt-get -y purge kiloraft; test -e /var/lib/kiloraft/store/LOCK; ! pgrep kiloraft")

	g.run("rm -r ca node ops /var/lib/kiloraft /etc/kiloraft; apt-get install ./released.deb")
	g.follow(installingPage, "Packages", 1)
	before := g.run(process)
	g.follow(installingPage, "Packages", 0, "one machine at a time")
	g.expect(process, before)
	g.run("systemctl restart kiloraft; kiloraft kv put hello again --certs-dir ops")
	g.expect("apt-get -y --allow-downgrades install ./released.deb; systemctl restart kiloraft; "+get, "again")
	g.follow(installingPage, "Packages", 0)
	g.run("systemctl restart kiloraft; kiloraft status --wait --certs-dir ops; kiloraft upgrade finalize --certs-dir ops")
	g.expect("kiloraft upgrade status -o json --certs-dir ops", `"finalized"`)

	g.run("sync") // of the certificates, and the other files that the test has made
	for round := range 3 {
		g.losePowerUnderWrites(round)
	}
	g.run("systemctl stop kiloraft; umask 077; kiloraft debug accept-loss --store /var/lib/kiloraft/store --yes")
	g.expect("systemctl start kiloraft; "+get, "again") // as the unit's user, after a repair by root
	g.awaitOutput("a clean doctor", "kiloraft doctor --certs-dir ops", "no problems")
}

// acknowledgedPut matches a line of the console. Any eight digits are a key in base64.
var acknowledgedPut = regexp.MustCompile(`put (\d{8}): 200`)

// losePowerUnderWrites checks the writes that were acknowledged in this round and in all before it.
func (g *guest) losePowerUnderWrites(round int) {
	const credentials = "--cacert ops/ca.crt --cert ops/client.ops.crt --key ops/client.ops.key"
	acknowledged := func() [][]string { return acknowledgedPut.FindAllStringSubmatch(g.qemu.Log(), -1) }
	enough := len(acknowledged()) + 1000
	g.run(fmt.Sprintf(`seq %[1]d0000001 %[1]d0010000 | awk 'NR > 1 { print "next" } {
			print "%[2]s\nurl https://127.0.0.1:7400/v3/kv/put\noutput /dev/null\ndata {\"key\":\"" $1 "\"}"
			print "write-out \"%%{stderr}put " $1 ": %%{http_code}\\n\"" }' >/run/puts
		curl --no-progress-meter --parallel --parallel-max 8 --config /run/puts &>/dev/console &`,
		round+1, strings.ReplaceAll(credentials, " --", `\n--`)))
	g.await("writes", func() error {
		if count := len(acknowledged()); count < enough {
			return fmt.Errorf("%d of %d are acknowledged", count, enough)
		}
		return nil
	})
	g.run("pgrep curl; echo lost >>unsynced")
	g.cutPower()

	g.boot()
	g.run("test ! -s unsynced") // or the test would pass without any sync
	g.awaitOutput("the unit, which nobody starts", "systemctl is-active kiloraft")
	stored := g.run("curl -fsS " + credentials +
		` https://127.0.0.1:7400/v3/kv/range -d '{"key": "AA==", "range_end": "AA==", "keys_only": true}'`)
	for _, put := range acknowledged() {
		if !strings.Contains(stored, `"`+put[1]+`"`) {
			g.Fatalf("the acknowledged key %s is missing", put[1])
		}
	}
	g.Logf("all %d acknowledged writes are there", len(acknowledged()))
}

// TestMachineDebianEtcd replaces Debian's etcd, and then tries what the recipe guards against.
func TestMachineDebianEtcd(t *testing.T) {
	const heading, get = "Debian's package", "etcdctl get colour -w fields | grep -E 'ModRevision|Value'"
	g := bootGuest(t, "truncate -s 4G root/root/volume; mkfs.ext4 -q root/root/volume")
	// The data directory is a file system of its own, so that it can stall alone.
	g.run(`mount --mkdir volume /var/lib/etcd/default; install -d -m 0700 -o etcd /var/lib/etcd/default
		systemctl enable --now etcd; etcdctl put colour green`)
	row := g.run(get)
	g.follow(installingPage, "Packages", 0)
	g.follow(replacingPage, heading, 0, "has 1 key")
	g.follow(replacingPage, heading, 1)
	g.follow(replacingPage, heading, 2, "is healthy")
	g.expect("test -e /var/lib/etcd/default/member/snap/db.etcd; "+get, row)

	g.run("fsfreeze --freeze /var/lib/etcd/default")
	g.expectFailure("etcdctl put during stall", "Error")
	g.run("sleep 40; fsfreeze --unfreeze /var/lib/etcd/default")
	g.awaitOutput("the member after the stall", "etcdctl put after stall")
	g.expect("systemctl show -p NRestarts etcd", "NRestarts=1")

	g.expectFailure("apt-get -y purge etcd-server", "Held packages")
	g.run("apt-get -y --allow-change-held-packages purge etcd-server; test ! -e /var/lib/etcd")
	g.run("dpkg -i /var/cache/apt/archives/etcd-server_*.deb; ! pgrep kiloraft") // it founds no empty cluster
	g.follow(replacingPage, "After a purge of Debian's package", 0)
	g.expect(get+"; etcdctl get after", row, "stall")

	g.follow(migratingPage, "Roll back a takeover", 0)
	g.run("systemctl stop etcd; rm /etc/systemd/system/etcd.service.d/kiloraft.conf; systemctl daemon-reload")
	oneMember := regexp.MustCompile(`,m2=\S+`).ReplaceAllString(blockOf(t, migratingPage, "Roll back a takeover", 1), "")
	g.run(strings.NewReplacer("etcdutl", "etcdctl", "m1", "guest", "https://10.0.0.1", "http://localhost").Replace(oneMember))
	g.expect("systemctl start etcd; pgrep -x etcd; "+get+"; etcdctl get after", row, "stall")
}

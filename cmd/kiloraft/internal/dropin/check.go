package dropin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/server/force"
)

// These estimate a takeover.
const (
	keyOverheadBytes = 64
	storeCopies      = 2 // the log and the tables
	// storeBaseBytes is for the files of the WAL and the ballast. On a small disk they take less than a quarter.
	storeBaseBytes = 512 << 20

	pauseBase          = 5 * time.Second
	loadBytesPerSecond = 20 << 20
)

var discard = slog.New(slog.DiscardHandler)

// report has the lines of --check.
type report struct {
	w       io.Writer
	refused bool
}

func (r *report) add(kind, format string, args ...any) {
	_, _ = fmt.Fprintf(r.w, "%-9s %s\n", kind, fmt.Sprintf(format, args...))
}

// refuse adds each line of an error, which may be nil.
func (r *report) refuse(err error) {
	if err == nil {
		return
	}
	r.refused = true
	for line := range strings.SplitSeq(err.Error(), "\n") {
		r.add("refused", "%s", line)
	}
}

// Check writes what a start would do, and returns an error if it would fail. etcd may be running. Check opens no port,
// and writes only temporary files.
func (f *Flags) Check(ctx context.Context, w io.Writer) error {
	r, n := &report{w: w}, &Node{dir: f.Dir()}
	defer n.Close()
	r.listFlags(f)
	_, err := f.loggerTo(io.Discard)
	r.refuse(errors.Join(f.refuse(refused), err))
	if err = f.translate(ctx, n, discard); err == nil {
		err = errors.Join(n.Config.Check(), n.checkCertificates())
	}
	r.refuse(err)
	for _, text := range n.Warnings {
		r.add("warning", "%s", text)
	}
	switch {
	case n.Config.Member == nil:
	case n.Config.Standby:
		r.checkStandby(n)
	case n.state == datadir.Etcd:
		if f.Text("metrics") != "extensive" {
			r.add("alerts", "etcdGRPCRequestsSlow can fire after the switch: etcd has not served its histogram so far")
		}
		r.checkProxies(ctx, f, n)
		r.refuse(r.checkTakeover(ctx, n))
	case n.state == datadir.Kiloraft:
		r.add("data", "%s already contains Kiloraft's data", n.dir)
	default:
		r.add("data", "%s has no data; if etcd does, rerun with its flags, variables and working directory", n.dir)
	}
	if m := n.Config.Member; m != nil && m.Alone {
		look := func(s *force.Survivor) { r.checkForce(n, s) }
		if err := force.Preview(n.dir.Store(), n.Config.StoreKeys, m, look); err != nil {
			r.refuse(fmt.Errorf("cannot inspect a copy of the store: %w. If the member is running, "+
				"stop it and retry", err))
		}
	}
	if r.refused {
		return errors.New("the member would fail to start; see the lines that begin with \"refused\"")
	}
	r.add("ok", "nothing is refused")
	return nil
}

// checkForce says what --force-new-cluster would do.
func (r *report) checkForce(n *Node, s *force.Survivor) {
	address, _ := member.Address(n.Config.Member.PeerURLs[0])
	switch note := force.NoteOf(n.dir.Store()); {
	case s.IsAlone() && n.state == datadir.Etcd:
		r.add("force", "this member will continue alone with etcd's data")
	case s.IsAlone():
		r.add("force", "--force-new-cluster has no effect: the data directory lists no other member")
	case note.Exists():
		r.add("force", "%s. The flag still takes effect on a copy of a running member", note.Advice())
	case s.Refusal() != nil:
		r.refuse(fmt.Errorf("--force-new-cluster: %w", s.Refusal()))
	case s.HasMoved(cmp.Or(n.Config.Advertise, address)):
		r.add("force", "this will become the only member of a new cluster")
	default:
		r.add("force", "this will become the only member of a new cluster, unless a quorum is still running; "+
			"stop the other members first")
	}
	if warning := s.Warning(); warning != "" && !s.IsAlone() && s.Refusal() == nil {
		r.add("warning", "if the flag takes effect: %s. To avoid that, start without it, then save and restore "+
			"a snapshot", warning)
	}
}

// listFlags leaves out the values of ignored flags, because some are passwords.
func (r *report) listFlags(f *Flags) {
	for _, name := range slices.Sorted(maps.Keys(f.given)) {
		switch d := f.known[name]; {
		case name == "locality":
			for _, value := range f.Localities {
				r.add("honoured", "--locality=%s", value)
			}
		case d.treatment == honoured, d.treatment == own && name != "check" && f.Given(name):
			r.add("honoured", "--%s=%s", name, f.given[name])
		case d.treatment == ignored:
			r.add("ignored", "--%s: %s", name, d.note)
		case d.treatment == leftOver:
			r.add("ignored", "--%s: if the member has data", name)
		}
	}
	for _, name := range f.unknown {
		r.add("unknown", "%s", name)
	}
}

// checkCertificates loads those that a start would not make itself.
func (n *Node) checkCertificates() error {
	var peerErr, clientErr error
	if n.Config.Peers.SecretFile == "" {
		_, peerErr = certs.OpenPeer(*n.Config.Peers, discard)
	}
	if p := n.Config.EtcdPort; p.CertFile != "" && n.selfSignedFor == nil {
		_, clientErr = certs.OpenForeignPort(certs.ForeignPortConfig{CertFile: p.CertFile, KeyFile: p.KeyFile,
			AuthoritiesFile: p.TrustedCAFile, RevocationsFile: p.ClientCRLFile}, discard)
	}
	return errors.Join(peerErr, clientErr)
}

func (r *report) checkTakeover(ctx context.Context, n *Node) error {
	files, began := n.etcd, time.Now()
	schemes := map[bool]bool{}
	for _, p := range n.Config.Member.InitialCluster {
		role := "voter"
		if p.Learner {
			role = "learner"
		}
		r.add("member", "%s at %s, a %s; the takeover waits for it", p.Name, p.URLs[0], role)
		schemes[needsTLS(p.URLs[0])] = true
	}
	if len(schemes) > 1 && n.Config.Peers.SecretFile == "" {
		r.refuse(errors.New("some peer URLs use http:// and others use TLS; finish that migration in etcd first"))
	}
	if err := files.Check(ctx); err != nil {
		return err
	}
	const unapplied = "etcd's log has writes that its database lacks"
	switch {
	case files.Running || files.LastWrite == 0:
	case files.Voters == 1:
		r.refuse(errors.New(unapplied + "; " + member.FlushAdvice))
	default:
		r.add("warning", "%s; if this is true of a majority of members, %s", unapplied, member.FlushAdvice)
	}
	bytes := uint64(files.Bytes + keyOverheadBytes*files.Keys)
	pause := pauseBase + 2*time.Since(began) + time.Duration(bytes/loadBytesPerSecond)*time.Second // two reads
	r.add("data", "%s has %s, totaling %s including values", n.dir, words.Plural(files.Keys, "key"),
		words.Size(uint64(files.Bytes)))
	r.add("pause", "about %v, from the start of the last member", pause.Round(time.Second))
	return r.checkSpace(string(n.dir), bytes, n.dir.ProbeFenceBytes())
}

// checkSpace compares what a load of some bytes needs with what is free, less the reserve that refuses writes.
func (r *report) checkSpace(dir string, bytes, fenceBytes uint64) error {
	disk, err := vfs.Default.GetDiskUsage(dir)
	temporary, tempErr := vfs.Default.GetDiskUsage(os.TempDir())
	if err := errors.Join(err, tempErr); err != nil {
		return fmt.Errorf("cannot determine the free disk space: %w", err)
	}
	needed := min(storeBaseBytes, disk.TotalBytes/4) + storeCopies*bytes + fenceBytes
	if fenceBytes > 0 {
		r.add("data", "%s does not support hard links, so the takeover will copy etcd's database (%s)", dir,
			words.Size(fenceBytes))
	}
	if onOneDisk(dir, os.TempDir()) {
		needed += bytes
	} else {
		r.needSpace(os.TempDir()+" (TMPDIR)", bytes, temporary.TotalBytes, temporary.AvailBytes)
	}
	r.needSpace(dir, needed, disk.TotalBytes, placement.DiskRoom(disk.TotalBytes, disk.AvailBytes, 0))
	return nil
}

func onOneDisk(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) == nil && syscall.Stat(b, &second) == nil && first.Dev == second.Dev
}

func (r *report) needSpace(dir string, needed, capacity, usable uint64) {
	if capacity == 0 {
		r.add("space", "%s needs about %s; its file system reports no size", dir, words.Size(needed))
		return
	}
	r.add("space", "%s needs about %s, and has room for %s", dir, words.Size(needed), words.Size(usable))
	if usable < needed {
		r.refuse(fmt.Errorf("%s does not have enough space; free up disk space first", dir))
	}
}

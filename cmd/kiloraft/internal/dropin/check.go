package dropin

import (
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

	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/internal/etcd/datadir"
	"github.com/kiloraft/kiloraft/internal/etcd/member"
	"github.com/kiloraft/kiloraft/internal/words"
)

// These estimate a takeover. docs/etcd/replacing.md has the measurements.
const (
	keyOverheadBytes = 64
	storeCopies      = 2 // the log and the tables
	storeBaseBytes   = 256 << 20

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
	case n.state == datadir.Etcd:
		r.refuse(r.checkTakeover(ctx, n))
	case n.state == datadir.Kiloraft:
		r.add("data", "%s is Kiloraft's already", n.dir)
	default:
		r.add("data", "%s has none; if etcd has some, give its flags and variables, in its working directory", n.dir)
	}
	if r.refused {
		return errors.New("a start would fail; see the lines that begin with \"refused\"")
	}
	r.add("ok", "nothing is refused")
	return nil
}

// listFlags leaves out the values of ignored flags, because some are passwords.
func (r *report) listFlags(f *Flags) {
	for _, name := range slices.Sorted(maps.Keys(f.given)) {
		switch d := f.known[name]; {
		case d.treatment == honoured:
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
		r.refuse(errors.New("some members have http:// and others certificates; finish that change with etcd first"))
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
		r.add("warning", "%s; if that is so on a majority, %s", unapplied, member.FlushAdvice)
	}
	bytes := uint64(files.Bytes + keyOverheadBytes*files.Keys)
	pause := pauseBase + 2*time.Since(began) + time.Duration(bytes/loadBytesPerSecond)*time.Second // two reads
	r.add("data", "%s has %s, of %s with their values", n.dir, words.Plural(files.Keys, "key"),
		words.Size(uint64(files.Bytes)))
	r.add("pause", "about %v, from the start of the last member", pause.Round(time.Second))
	store := storeBaseBytes + storeCopies*bytes
	if onOneDisk(string(n.dir), os.TempDir()) {
		return r.checkSpace(string(n.dir), "the store and TMPDIR", store+bytes)
	}
	return errors.Join(r.checkSpace(string(n.dir), "the store", store), r.checkSpace(os.TempDir(), "TMPDIR", bytes))
}

func onOneDisk(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) == nil && syscall.Stat(b, &second) == nil && first.Dev == second.Dev
}

func (r *report) checkSpace(dir, purpose string, needed uint64) error {
	usage, err := vfs.Default.GetDiskUsage(dir)
	if err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	r.add("space", "about %s for %s; %s has %s free", words.Size(needed), purpose, dir, words.Size(usage.AvailBytes))
	if usage.AvailBytes < needed {
		return fmt.Errorf("%s lacks the space for %s; make room first", dir, purpose)
	}
	return nil
}

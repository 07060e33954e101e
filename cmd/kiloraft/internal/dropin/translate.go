package dropin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/migrate/takeover"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
)

// electionTimeoutMax is etcd's limit for --election-timeout.
const electionTimeoutMax = 50 * time.Second

// Node is the node that the flags describe.
type Node struct {
	Config server.Config
	// Warnings say where the node differs from what the flags ask for.
	Warnings []string

	dir           datadir.Dir
	state         datadir.State
	etcd          *takeover.Files // nil unless the state is datadir.Etcd
	intent, saved datadir.Intent
	selfSignedFor []string // hosts of --auto-tls; nil: the flag has no effect
}

// Translate returns the node. It reads the data directory, and writes nothing. The caller closes the Node.
func (f *Flags) Translate(ctx context.Context, log *slog.Logger) (*Node, error) {
	n := &Node{dir: f.Dir()}
	if err := f.translate(ctx, n, log); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

func (f *Flags) translate(ctx context.Context, n *Node, log *slog.Logger) (err error) {
	if n.state, err = n.dir.Inspect(); err != nil {
		return err
	}
	if n.saved, err = n.dir.Intent(); err != nil {
		return err
	}
	if err := f.readStoreKeys(ctx, n); err != nil {
		return err
	}
	if err := f.standby(n); err != nil {
		return err
	}
	c := &n.Config
	if n.intent = f.intent(n.saved); n.state == datadir.Etcd {
		err = f.takeOver(ctx, n, log)
	} else {
		err = f.findMember(ctx, n)
	}
	if err != nil {
		return err
	}
	if wiped, err := f.member(f.intent(datadir.Intent{})); err == nil && !f.discovers() {
		c.Member.FoundsIfWiped = wiped.Remote && !wiped.Existing && len(wiped.InitialCluster) == 1
	}
	c.Member.DataDir, c.Member.WALDir = string(n.dir), f.Text("wal-dir")
	c.Store, c.AuditLog = n.dir.Store(), f.Text("audit-log")
	c.Member.Settings, err = f.settings()
	return errors.Join(err, f.diagnosis(n), f.keepalive(n), f.history(c.Member), f.electionTimeout(n), f.limits(n),
		f.peerPort(n), f.clientPort(n))
}

// electionTimeout accepts every number, because members have always started with any value of this flag.
func (f *Flags) electionTimeout(n *Node) error {
	milliseconds, err := f.number("election-timeout")
	asked := time.Duration(milliseconds) * time.Millisecond
	n.Config.Raft.ElectionTimeout = min(asked, electionTimeoutMax)
	if err == nil && asked > electionTimeoutMax {
		n.warnf("--election-timeout is %d, which exceeds the maximum; using %d",
			milliseconds, electionTimeoutMax.Milliseconds())
	}
	return err
}

func (n *Node) warnf(format string, args ...any) {
	n.Warnings = append(n.Warnings, fmt.Sprintf(format, args...))
}

// settings returns the cluster's settings that flags have given.
func (f *Flags) settings() (map[string]string, error) {
	kind, options, _ := strings.Cut(f.Text("auth-token"), ",")
	var tokenTTL string
	switch {
	case kind == "jwt" && strings.Contains(options, "priv-key="):
		for option := range strings.SplitSeq(options, ",") {
			if value, ok := strings.CutPrefix(option, "ttl="); ok {
				tokenTTL = value
			}
		}
	case kind != "simple":
		return nil, errors.New("--auth-token must be simple, or jwt with a priv-key: " +
			"Kiloraft accepts only its own tokens")
	case f.Given("auth-token-ttl"):
		tokenTTL = f.Text("auth-token-ttl") + "s"
	}
	settings := map[string]string{}
	for _, s := range []struct{ flag, name, value string }{
		{"the lifetime of tokens", catalog.AuthTokenTTL, tokenTTL},
	} {
		d, err := time.ParseDuration(cmp.Or(s.value, "0"))
		if err != nil || d < 0 {
			return nil, fmt.Errorf("%s must be a duration such as 10m, got %q", s.flag, s.value)
		}
		if bounds, _ := catalog.FindSetting(s.name); d > 0 {
			d = min(max(d, time.Duration(bounds.Min)), time.Duration(bounds.Max))
			settings[s.name] = fmt.Sprintf("%ds", d/time.Second)
		}
	}
	return settings, nil
}

// limits configures the limits that flags have given.
func (f *Flags) limits(n *Node) (err error) {
	limit := func(name string, most int) int {
		value, invalid := f.number(name)
		err = errors.Join(err, invalid)
		if f.Given(name) && value > most {
			n.warnf("--%s is above Kiloraft's limit of %d; requests that exceed this limit will fail", name, most)
		}
		return value
	}
	if f.Given("max-request-bytes") || f.Given("max-txn-ops") {
		n.Config.Member.Limits = &member.Limits{
			RequestBytes: limit("max-request-bytes", shard.ValueBytesMax),
			TxnOps:       limit("max-txn-ops", member.TxnOpsMax),
		}
	}
	return err
}

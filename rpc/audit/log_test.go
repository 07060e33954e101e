package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.uber.org/goleak"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// disk is an output that can fail and hang. It also takes the node's log.
type disk struct {
	hangs chan struct{} // appends wait until it is closed, unless it is nil

	mu            sync.Mutex
	full          bool
	file, nodeLog bytes.Buffer
}

func (d *disk) append(lines []byte) error {
	if d.hangs != nil {
		<-d.hangs
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full {
		return syscall.ENOSPC
	}
	d.file.Write(lines)
	return nil
}
func (*disk) sync() error { return nil }
func (*disk) close()      {}

func (d *disk) setFull(full bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.full = full
}

func (d *disk) open() *Log { return start(d, slog.New(slog.NewTextHandler(&d.nodeLog, nil))) }

func parse(t *testing.T, file []byte) (lines []line) {
	t.Helper()
	for text := range bytes.Lines(file) {
		var l line
		if err := json.Unmarshal(text, &l); err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		lines = append(lines, l)
	}
	return lines
}

// count returns the events that lines have, and those that they say are omitted.
func count(lines []line) (recorded, omitted tally) {
	for _, l := range lines {
		if omitted.add(l.tally); l.Kind != omission {
			recorded.count(l.Kind)
		}
	}
	return recorded, omitted
}

func host(n int) net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, byte(n>>8), byte(n)), Port: 5000} }

func change(role string) Event {
	return Event{Kind: Change, Action: etcdpb.Auth_RoleAdd_FullMethodName, Request: &etcdpb.AuthRoleAddRequest{Name: role}}
}

func TestLines(t *testing.T) {
	const secret = "hunter2"
	for _, c := range []struct {
		event Event
		want  string
	}{
		{Event{Kind: Change, Action: etcdpb.Auth_UserAdd_FullMethodName, User: "root", From: host(1), Certificate: certs.Identity{Role: certs.Client, Name: "app"},
			Request: &etcdpb.AuthUserAddRequest{Name: "alice", Password: secret, HashedPassword: secret}},
			`"change","node":3,"who":{"user":"root","certificate":"app","certificate_role":"client","address":"10.0.0.1:5000"},"action":"Auth.UserAdd","about":{"user":"alice"},"outcome":"ok"`},
		{Event{Kind: Change, Request: &etcdpb.AuthUserChangePasswordRequest{Name: "alice:" + secret, Password: secret}, Err: rpctypes.ErrGRPCUserNotFound},
			`"change","node":3,"outcome":"failed","error":"etcdserver: user name not found"`},
		{Event{Kind: Change, Request: &etcdpb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("a\xff"), RangeEnd: []byte{0}}}},
			`"change","node":3,"about":{"role":"r","access":"readwrite","key":"a\\xff","range_end":"\\x00"},"outcome":"ok"`},
		{Event{Kind: Change, Request: &pb.SetSettingRequest{Name: "kv.retention", Value: "30m"}}, `"change","node":3,"about":{"setting":"kv.retention","set_to":"30m"},"outcome":"ok"`},
		{Event{Kind: Change, Request: &pb.ChangeReplicasRequest{Shard: 7, SourceNode: 1, TargetNode: 2, DryRun: true}},
			`"change","node":3,"about":{"shard":7,"source_node":1,"target_node":2,"dry_run":true},"outcome":"ok"`},
		{Event{Kind: Refusal, Action: "native put", Request: &etcdpb.PutRequest{Key: []byte("k"), Value: []byte(secret)}, Err: errors.New("no")},
			`"refusal","node":3,"action":"native put","about":{"key":"k"},"outcome":"refused","error":"no"`},
		{Event{Kind: Refusal, Request: &etcdpb.AuthenticateRequest{Name: secret, Password: secret}}, `"refusal","node":3,"outcome":"refused"`},
		{Event{Kind: Refusal, Request: &etcdpb.AuthUserAddRequest{Name: "alice:" + secret}}, `"refusal","node":3,"outcome":"refused"`},
		{Event{Kind: Refusal, Action: "/debug/pprof/heap"}, `"refusal","node":3,"action":"/debug/pprof/heap","outcome":"refused"`},
		{Event{Kind: Refusal, Request: &etcdpb.WatchRequest{}}, `"refusal","node":3,"outcome":"refused"`},
	} {
		want := `{"time":"1970-01-01T00:00:01.000Z","kind":` + c.want + "}\n"
		if got := string(c.event.line().encode(3, time.Unix(1, 0))); got != want {
			t.Errorf("\n got %swant %s", got, want)
		}
	}
}

func TestCallersTextIsEscapedAndCut(t *testing.T) {
	hostile := strings.Repeat("\",\"kind\":\"change\"}\n\x1b[2J\u202e\xff", 1000)
	e := Event{Kind: Refusal, Action: hostile, User: hostile, Certificate: certs.Identity{Name: hostile}, Err: errors.New(hostile),
		About: About{User: hostile, Key: []byte(hostile), RangeEnd: []byte(hostile)}}
	encoded := e.line().encode(1, time.Now())
	lines := parse(t, encoded)
	if len(lines) != 1 || len(encoded) > 10<<10 || changeMark.Match(encoded) {
		t.Fatalf("%d bytes: %s", len(encoded), encoded)
	}
	if user := lines[0].Who.User; strings.ContainsFunc(user, func(r rune) bool { return !unicode.IsPrint(r) }) || !strings.HasSuffix(user, "…") {
		t.Errorf("%q", user)
	}
}

func TestFloodHidesNeitherChangesNorOtherCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d disk
		l := d.open()
		for range 10_000 {
			l.Record(t.Context(), Event{Kind: Refusal, From: host(1)})
		}
		l.Record(t.Context(), Event{Kind: Refusal, From: host(2)})
		for i := range 10_000 {
			l.Record(t.Context(), Event{Kind: Refusal, From: host(3 + i)})
		}
		l.Record(t.Context(), change("r"))
		time.Sleep(omissionsEvery)
		synctest.Wait()
		recorded, omitted := count(parse(t, d.file.Bytes()))
		if recorded != (tally{Refusals: refusalsBurst, Changes: 1}) || omitted != (tally{Refusals: 20_001 - refusalsBurst}) {
			t.Errorf("recorded %+v, omitted %+v", recorded, omitted)
		}
		if !strings.Contains(d.file.String(), host(2).String()) || l.metrics.omitted.Load() != uint64(omitted.Refusals) {
			t.Errorf("the second caller is missing, or the metric is %d", l.metrics.omitted.Load())
		}
		l.Close()
	})
}

func TestCompactionsOfKubernetesAreNoNoise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d disk
		l := d.open()
		const day = 24 * 12
		for range day {
			l.Record(t.Context(), Event{Kind: Compaction, From: host(1)})
			time.Sleep(5 * time.Minute)
		}
		l.Close()
		lines := parse(t, d.file.Bytes())
		recorded, omitted := count(lines)
		if recorded.Compactions+omitted.Compactions != day || recorded.Compactions < 24 || len(lines) > compactionsBurst+2*24 {
			t.Errorf("%d lines, recorded %+v, omitted %+v", len(lines), recorded, omitted)
		}
	})
}

func TestFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := disk{full: true}
		l := d.open()
		l.Record(t.Context(), change("while-full"))
		l.Record(t.Context(), Event{Kind: Refusal})
		time.Sleep(3 * omissionsEvery)
		d.setFull(false)
		l.Record(t.Context(), change("afterwards"))
		l.Close()
		recorded, omitted := count(parse(t, d.file.Bytes()))
		if recorded != (tally{Changes: 1}) || omitted != (tally{Changes: 1, Refusals: 1}) || l.metrics.lost.Load() != 2 {
			t.Errorf("recorded %+v, omitted %+v, the metric is %d", recorded, omitted, l.metrics.lost.Load())
		}
		for _, words := range []string{"cannot write", "no space left", "while-full", "resumed writing"} {
			if !strings.Contains(d.nodeLog.String(), words) {
				t.Errorf("the node's log lacks %q:\n%s", words, &d.nodeLog)
			}
		}
	})
}

func TestDiskThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := disk{hangs: make(chan struct{})}
		l, began := d.open(), time.Now()
		for i := range 100 {
			l.Record(t.Context(), Event{Kind: Refusal, From: host(i)})
		}
		l.Record(t.Context(), change("while-hanging"))
		if time.Since(began) != patience || !strings.Contains(d.nodeLog.String(), "while-hanging") {
			t.Errorf("after %v the node's log is:\n%s", time.Since(began), &d.nodeLog)
		}
		for i := range 2 * waitingMax {
			time.Sleep(time.Second)
			l.Record(t.Context(), Event{Kind: Refusal, From: host(i)})
		}
		close(d.hangs)
		l.Close()
		recorded, omitted := count(parse(t, d.file.Bytes()))
		if recorded.Changes != 1 || recorded.Refusals > waitingMax || recorded.Refusals+omitted.Refusals != 100+2*waitingMax {
			t.Errorf("recorded %+v, omitted %+v", recorded, omitted)
		}
	})
}

func TestNilLogRecordsNothing(t *testing.T) {
	var l *Log
	l.SetNode(1)
	l.Record(context.Background(), change("r"))
	l.Close()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// readPrivate returns the lines of a file, which must have the mode 0600.
func readPrivate(t *testing.T, path string) []line {
	t.Helper()
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("%v, %v", info, err)
	}
	content, err := os.ReadFile(path)
	must(t, err)
	return parse(t, content)
}

func TestLogrotate(t *testing.T) {
	for name, rotate := range map[string]func(path string) error{
		"nocreate": func(path string) error { return os.Rename(path, path+".1") },
		"create": func(path string) error {
			return errors.Join(os.Rename(path, path+".1"), os.WriteFile(path, nil, 0o644))
		},
		"copytruncate": func(path string) error { return os.Truncate(path, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "audit.log")
			f, err := openFile(path, fileBytesMax)
			must(t, err)
			defer f.close()
			must(t, f.append([]byte(`{"action":"before"}`+"\n")))
			must(t, rotate(path))
			must(t, f.append([]byte(`{"action":"after"}`+"\n")))
			if lines := readPrivate(t, path); len(lines) != 1 || lines[0].Action != "after" {
				t.Errorf("%+v", lines)
			}
		})
	}
}

func TestRotationDropsRefusalsFirst(t *testing.T) {
	const bytesMax = 2000
	dir := t.TempDir()
	link := filepath.Join(t.TempDir(), "link")
	must(t, os.Symlink(filepath.Join(dir, "audit.log"), link))
	f, err := openFile(link, bytesMax)
	must(t, err)
	defer f.close()
	write := func(e Event) { must(t, f.append(e.line().encode(1, time.Now()))) }
	changes := func() (roles []string) {
		files, _ := filepath.Glob(filepath.Join(dir, "*"))
		for _, path := range files {
			if info, _ := os.Stat(path); info.Size() > bytesMax || len(files) > 4 {
				t.Errorf("%s has %d bytes, among %v", path, info.Size(), files)
			}
			for _, l := range readPrivate(t, path) {
				if l.Kind == Change {
					roles = append(roles, l.About.Role)
				}
			}
		}
		return roles
	}
	for i := range 5 {
		write(change(fmt.Sprint("first", i)))
		for range 200 {
			write(Event{Kind: Refusal})
		}
	}
	if got := changes(); len(got) != 5 {
		t.Errorf("after floods the changes are %v", got)
	}
	for range 100 {
		write(change("later"))
	}
	if got := strings.Join(changes(), " "); strings.Contains(got, "first") {
		t.Errorf("later changes displace none: %s", got)
	}
}

// Under systemd the standard output of a process is a socket.
func TestStandardOutputMayBeASocket(t *testing.T) {
	t.Chdir(t.TempDir())
	defer func(stdout *os.File) { os.Stdout = stdout }(os.Stdout)
	for _, path := range []string{"/dev/stdout", "-"} {
		ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
		if err != nil {
			t.Fatal(err)
		}
		journal := os.NewFile(uintptr(ends[0]), "journal")
		defer journal.Close()
		os.Stdout = os.NewFile(uintptr(ends[1]), "stdout")
		l, err := Open(path, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		l.Record(t.Context(), change("r"))
		l.Close()
		if err := os.Stdout.Close(); err != nil {
			t.Errorf("%s: standard output did not stay open: %v", path, err)
		}
		if written, err := io.ReadAll(journal); err != nil || len(parse(t, written)) != 1 {
			t.Errorf("%s: %q, %v", path, written, err)
		}
	}
}

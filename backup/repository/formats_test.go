package repository

import (
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/backup/repository/internal/envelope"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func samplePolicy() Policy {
	var p auth.Policy
	check(p.AddRole("reader"))
	check(p.GrantPermission("reader", auth.Permission{Access: auth.Read, Key: []byte("a"), RangeEnd: []byte("b")}))
	check(p.AddUser(auth.Root, nil, true))
	check(p.GrantRole(auth.Root, auth.Root))
	check(p.Enable([]byte(strings.Repeat("T", auth.TokenKeyBytes))))
	return Policy{Policy: p}
}

var (
	sampleLeases = Leases{{7, time.Minute, "ann"}, {300, time.Hour, ""}}
	sampleShards = Shards{{Kept: true, ConfVersion: 3, Bytes: 1000}, {Start: []byte("m"), ConfVersion: 1}}
	sampleNames  = []fileName{
		eventsName{1, 200, instantOf(testStart), 0xabc}, overflowName{200, 0xabc}, rangeName{100, 0xabc},
		manifestName{100, false, 2, instantOf(testStart), 0xabc}, manifestName{100, true, 1, instantOf(testStart), 0xabc},
		stateName{sectionPolicy, 100, instantOf(testStart), 0xabc}, expiryName{100, instantOf(testStart), 0xabc},
	}
)

type samplePayload struct {
	name    string
	payload []byte
}

func samplePayloads() (samples []samplePayload) {
	add := func(name string, buffer []byte) {
		samples = append(samples, samplePayload{name, buffer[envelope.HeaderBytes:]})
	}
	h := header{cluster: testCluster, created: instantOf(testStart)}
	add("repository", h.appendTo(newPayload()))
	h.keyCheck = h.checkOf(testKey)
	add("repository with a key", h.appendTo(newPayload()))

	put := row{Key: []byte("key"), Value: []byte("value"), Revision: 150, KeyMeta: client.KeyMeta{CreateRevision: 20, Version: 3, Lease: 7}}
	var keys, events Builder
	keys.AddKey(put)
	add("range or overflow", keys.finish(sampleLeases))
	events.AddEvent(client.Event{KeyValue: put})
	events.AddEvent(client.Event{KeyValue: row{Key: []byte("gone"), Revision: 160}, Deleted: true})
	trailer := eventsFile{overflow: []overflowName{{150, 0xabc}}, timestamps: []Timestamp{{160, testStart}}, counter: 9, witnessed: sampleNames[5:6]}
	add("events", trailer.appendTrailer(events.finish(sampleLeases)))

	add("manifest", ranges{
		{Span{End: []byte("m"), Keys: 2, Bytes: 300}, 100, 0xabc, 400, true}, {Span{Start: []byte("m")}, 120, 0xdef, 56, false},
	}.appendTo(newPayload()))
	add("mark of expiry", newPayload())
	for _, s := range []Section{Settings{"b": "2", "a": "1"}, samplePolicy(), sampleShards, sampleLeases, Policy{Skipped: true}} {
		section, buffer, err := s.encode()
		add(section, must(buffer, err))
	}
	return samples
}

func TestPayloadsAndNames(t *testing.T) {
	s := goldentest.NewSamples(t, "v6_backup_payloads", *update)
	for _, sample := range samplePayloads() {
		s.Bytes(sample.name, sample.payload)
	}
	for _, name := range sampleNames {
		s.Text("a name", "%s", name.path())
	}
	s.Check()
}

func TestNameOfASetback(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_backup_setback", *update)
	name := setbackName{100, instantOf(at(1)), instantOf(testStart), 0xabc}
	s.Text("a name", "%s", name.path())
	s.Check()
	if got := parseName(name.path()); got != name {
		t.Errorf("it is read as %v", got)
	}
}

func TestTokenKeyIsNotWritten(t *testing.T) {
	_, buffer, err := samplePolicy().encode()
	if strings.Contains(string(must(buffer, err)), "TTTT") {
		t.Error("the policy has the key that signs tokens")
	}
}

// Each golden repository has files of every kind. IDs and salts are random, so they are written once and then only read.
func TestGoldenRepositories(t *testing.T) {
	for name, key := range map[string]*Key{
		"plain":     nil,
		"encrypted": must(ParseKey([]byte("000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n"))),
	} {
		t.Run(name, func(t *testing.T) {
			files := goldenRepository(t, "v6_backup_"+name, key)
			r := must(Open(t.Context(), files, key))
			report := must(r.Verify(t.Context(), VerifyOptions{Deep: true}))
			if len(report.Problems)+len(report.Notes) > 0 || len(report.Windows) != 1 || report.Compared != 1 {
				t.Fatalf("%+v", report)
			}
			var text strings.Builder
			window := report.Windows[0]
			fmt.Fprintf(&text, "cluster %v, created %s, %v\n", r.ClusterID(), formatTime(r.header.created.asTime()), window)
			for revision := window.First; revision <= window.Last; revision++ {
				describeRestored(&text, must(restore(t, files, key, Goal{Revision: revision})))
			}
			describeRestored(&text, must(restore(t, files, key, Goal{Time: at(6.5)})))
			goldentest.CheckFile(t, "v6_backup_restored", text.String(), *update)
		})
	}
}

func describeRestored(text *strings.Builder, r restored) {
	fmt.Fprintf(text, "\nrevision %d at %s\n%s", r.Revision, formatTime(r.Time), formatKeys(r.keys))
	fmt.Fprintf(text, "settings %v\n", map[string]string(r.Settings))
	fmt.Fprintf(text, "authentication %t, users and roles %x\n", r.Policy.Enabled, must(r.Policy.Encode()))
	for _, s := range r.Shards {
		fmt.Fprintf(text, "shard at %q, kept %t, configuration %d, %d bytes\n", s.Start, s.Kept, s.ConfVersion, s.Bytes)
	}
	for _, l := range r.leases {
		fmt.Fprintf(text, "lease %v for %v of %q\n", l.ID, l.TTL, l.Owner)
	}
}

func goldenRepository(t *testing.T, name string, key *Key) *locationtest.Memory {
	path := "testdata/" + name + ".golden"
	if _, err := os.Stat(path); err != nil && *update {
		files, s := writeSampleRepository(t, key), goldentest.NewSamples(t, name, true)
		for _, file := range files.Names("") {
			s.Bytes(file, must(files.Get(t.Context(), file)))
		}
		s.Check()
	}
	files := locationtest.NewMemory()
	joined := strings.ReplaceAll(string(must(os.ReadFile(path))), "\n  ", " ")
	for line := range strings.Lines(joined) {
		fields := strings.Fields(line)
		check(files.Put(t.Context(), fields[0], must(hex.DecodeString(strings.Join(fields[1:], "")))))
	}
	return files
}

func writeSampleRepository(t *testing.T, key *Key) *locationtest.Memory {
	w := newWorld(t, key)
	w.fullBackup()
	w.leases = sampleLeases
	w.step("a=1", "long="+strings.Repeat("compressible ", 50), "x=@7")
	w.writeState(samplePolicy())
	w.writeState(sampleShards)
	w.fullBackup("a=2")
	w.set("gc.retention", "10m")
	w.step("-a", "b=", "c=@12c", "d=@5", "\xff\x00=binary")
	w.writeState(sampleLeases)
	w.fullBackup("-x")
	w.expire(0)
	m := &Manifest{Start: w.revision, Time: w.now.Add(time.Second)}
	w.copyRange(m, "", "c")
	check(w.writer.WritePartialManifest(t.Context(), *m))
	w.step("b=2")
	return w.files
}

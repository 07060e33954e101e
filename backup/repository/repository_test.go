package repository

import (
	"bytes"
	"context"
	"sync"
	"testing"

	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestWrongKey(t *testing.T) {
	encrypted, plain := newWorld(t, testKey), newWorld(t, nil)
	other := &Key{bytes.ToUpper(testKey.secret)}
	for _, c := range []struct {
		world *world
		key   *Key
		want  error
	}{{encrypted, other, ErrWrongKey}, {encrypted, nil, ErrKeyMissing}, {plain, testKey, ErrNotEncrypted}} {
		_, err := Open(t.Context(), c.world.files, c.key)
		wantError(t, err, c.want)
		_, err = Create(t.Context(), c.world.files, c.key, testCluster, testStart)
		wantError(t, err, c.want)
	}

	encrypted.files.Flip(headerName, 70) // in the check of the key
	_, err := Open(t.Context(), encrypted.files, testKey)
	wantError(t, err, ErrDamaged, headerName)
}

func TestHeaderIsRepairedFromItsCopy(t *testing.T) {
	w := newWorld(t, testKey)
	w.fullBackup("a=1")
	if err := w.repository.CopyHeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, damage := range []func(){func() { w.files.Flip(headerName, 45) }, func() { w.files.Remove(headerName) }} {
		damage()
		_, err := Open(t.Context(), w.files, testKey)
		wantError(t, err, ErrDamaged, headerCopyName)
		if err := w.files.Put(t.Context(), headerName, must(w.files.Get(t.Context(), headerCopyName))); err != nil {
			t.Fatal(err)
		}
		if _, err := must(Open(t.Context(), w.files, testKey)).Plan(t.Context(), Goal{}, testCluster); err != nil {
			t.Error(err)
		}
	}
}

func TestEncryptedRepositoryShowsNothing(t *testing.T) {
	w := newWorld(t, testKey)
	w.write("confidential=confidential")
	w.set("confidential", "confidential")
	w.fullBackup("confidential=x")
	for _, name := range w.names("") {
		if bytes.Contains(must(w.files.Get(t.Context(), name)), []byte("confidential")) {
			t.Errorf("%s is readable", name)
		}
	}
}

func TestEncryptedRepositoryRefusesPlainFile(t *testing.T) {
	w := newWorld(t, testKey)
	w.fullBackup()
	w.writer.repository = &Repository{location: w.files, header: w.repository.header}
	w.step("a=forged")
	_, err := w.restore(Goal{})
	wantError(t, err, ErrDamaged, "not encrypted")
}

func TestForeignCluster(t *testing.T) {
	w := newWorld(t, nil)
	_, err := Create(t.Context(), w.files, nil, shard.ClusterID{9}, testStart)
	wantError(t, err, ErrForeign, testCluster.String())
}

func TestLocationWithoutRepository(t *testing.T) {
	files := locationtest.NewMemory()
	check(files.Put(t.Context(), "lost+found/#12", nil))
	check(files.Put(t.Context(), "Thumbs.db", nil))
	_, err := Open(t.Context(), files, nil)
	wantError(t, err, ErrNoRepository)
	must(Create(t.Context(), files.Clone(), nil, testCluster, testStart))

	check(files.Put(t.Context(), "photos/cat.jpg", nil))
	_, err = Create(t.Context(), files, nil, testCluster, testStart)
	wantError(t, err, ErrNotEmpty, "photos/cat.jpg")

	// Chains without the first file are not taken over by whoever comes.
	w := newWorld(t, nil)
	w.files.Remove(headerName)
	_, err = Create(t.Context(), w.files, nil, shard.ClusterID{9}, testStart)
	wantError(t, err, ErrDamaged, "repository: it is missing")
	wantError(t, w.repository.Check(t.Context()), ErrDamaged)
}

// The second process has found the location empty, and writes its first file after the first process has begun to back up.
func TestTwoProcessesCreate(t *testing.T) {
	for name, cluster := range map[string]shard.ClusterID{"one cluster": testCluster, "two clusters": {9}} {
		t.Run(name, func(t *testing.T) {
			first := &world{t: t, files: locationtest.NewMemory(), revision: 1, now: testStart}
			second := first.files.Share()
			overtake := sync.OnceFunc(func() {
				first.repository = must(Create(t.Context(), first.files, testKey, testCluster, testStart))
				first.newChain()
				first.fullBackup("a=1")
			})
			second.Intercept(func(_ context.Context, op locationtest.Operation) error {
				if op.Kind == locationtest.Put {
					overtake()
				}
				return nil
			})
			must(Create(t.Context(), second, testKey, cluster, at(5)))
			if cluster == testCluster {
				first.wantSound()
				return
			}
			_, err := first.repository.Survey(t.Context())
			wantError(t, err, ErrForeign)
		})
	}
}

func TestStrayFiles(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup("a=1")
	events := w.names("/events/")[0]
	strays := []string{"README.txt", "lost+found/#12", events + " (copy)", string(w.writer.Chain()) + "/events/1-2-3-4", "old/" + events}
	for _, name := range strays {
		check(w.files.Put(t.Context(), name, []byte("x")))
	}
	w.wantSound()
	if notes := w.verify().Notes; len(notes) != len(strays)-1 {
		t.Errorf("notes: %q", notes)
	}
	w.newChain()
	w.fullBackup()
	w.fullBackup()
	w.expire(0)
	for _, name := range strays {
		must(w.files.Get(t.Context(), name))
	}
}

func TestNewerFormat(t *testing.T) {
	t.Run("section", func(t *testing.T) {
		w := newWorld(t, nil)
		w.fullBackup()
		w.step("a=1")
		w.writer.mu.state["quotas"] = stateName{"quotas", w.revision, 1, 1}
		check(w.writer.write(t.Context(), w.writer.mu.state["quotas"], newPayload()))
		w.flush()
		_, err := w.restore(Goal{})
		wantError(t, err, ErrNewerFormat, "state/quotas")
		w.wantRestored(Goal{Revision: 1}, 1)
		if problems := w.verify().Problems; len(problems) == 0 {
			t.Error("no problems")
		}
	})
	t.Run("payload", func(t *testing.T) {
		w := newWorld(t, nil)
		w.fullBackup()
		payload := newPayload()
		payload[len(payload)-1]++
		check(w.writer.write(t.Context(), eventsName{after: 1, upTo: 2}, payload))
		_, err := w.restore(Goal{})
		wantError(t, err, ErrNewerFormat, "format 2")
	})
}

package etcdsnapshot

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"compress/lzw"
	"compress/zlib"
	"encoding/base64"
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/zstd"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

const foundKeys = 20

type files map[string][]byte

func pack(content []byte, open func(io.Writer) io.WriteCloser) []byte {
	var packed bytes.Buffer
	w := open(&packed)
	must(w.Write(content))
	must(0, w.Close())
	return packed.Bytes()
}

func gzipped(content []byte) []byte {
	return pack(content, func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) })
}

func (f files) tar() []byte {
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		must(0, w.WriteHeader(&tar.Header{Name: name, Size: int64(len(f[name]))}))
		must(w.Write(f[name]))
	}
	must(0, w.Close())
	return packed.Bytes()
}

func (f files) zip() []byte {
	var packed bytes.Buffer
	w := zip.NewWriter(&packed)
	for name, content := range f {
		must(must(w.Create(name)).Write(content))
	}
	must(0, w.Close())
	return packed.Bytes()
}

func (f files) folder(t *testing.T) string {
	root := t.TempDir()
	for name, content := range f {
		must(0, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o700))
		must(0, os.WriteFile(filepath.Join(root, name), content, 0o600))
	}
	return root
}

// find opens an input, reads its keys, and returns the warnings.
func find(t *testing.T, input string, o Options) (warnings string, _ error) {
	t.Helper()
	o.Warn = func(text string) { warnings += text + "\n" }
	r, err := Open(t.Context(), input, o)
	if err != nil {
		return warnings, err
	}
	defer r.Close()
	if r.Unchecked {
		warnings += "unchecked\n"
	}
	keys := 0
	if err = r.Keys(t.Context(), func(*mvccpb.KeyValue) error { keys++; return nil }); err == nil && keys != foundKeys {
		t.Errorf("%s has %d keys", input, keys)
	}
	return warnings, err
}

// findEverywhere is find for a file, for a pipe, and for a folder with the file.
func findEverywhere(t *testing.T, content []byte, o Options, check func(warnings string, err error)) {
	folder := files{"input": content}.folder(t)
	o.Stdin = bytes.NewReader(content)
	for _, input := range []string{filepath.Join(folder, "input"), "-", folder} {
		check(find(t, input, o))
	}
}

// samples returns a snapshot, and a member's file.
func samples(t *testing.T) (snapshot, member []byte) {
	database := must(build(t, foundKeys, anySpace))
	return withChecksum(database), slices.Concat(database, make([]byte, pageBytes))
}

func TestOpenFindsTheDatabase(t *testing.T) {
	snapshot, member := samples(t)
	other := gzipped(files{"ca.crt": []byte("text"), "empty": nil}.tar())
	defragmented := slices.Clone(member[:len(member)-pageBytes]) // it has no room to grow, and an earlier transaction
	earlier, _ := decodeMeta(defragmented[pageBytes+pageHeaderBytes:])
	earlier.root, earlier.transaction = firstTreePage, 0
	copy(defragmented[pageBytes+pageHeaderBytes:], earlier.append(nil))
	for name, content := range map[string][]byte{
		"member, defragmented": defragmented,
		"plain":                snapshot,
		"gzip":                 gzipped(snapshot),
		"zstd":                 pack(snapshot, func(w io.Writer) io.WriteCloser { return must(zstd.NewWriter(w)) }),
		"zlib":                 pack(snapshot, func(w io.Writer) io.WriteCloser { return zlib.NewWriter(w) }),
		"lzw":                  pack(snapshot, func(w io.Writer) io.WriteCloser { return lzw.NewWriter(w, lzw.LSB, 8) }),
		"zip":                  files{"/backup/x": snapshot, "/etc/kubernetes/x.rkestate": []byte("{}")}.zip(),
		"tar.gz":               gzipped(files{"a.tar.gz": other, "snapshot.db": snapshot, "z.tar.gz": other}.tar()),
		"nested":               gzipped(files{"a.zip": files{"b.gz": gzipped(snapshot)}.zip()}.tar()),
		"earlier deltas":       files{"Full-0-100-5": snapshot, "Incr-00000090-00000100-4.gz": nil}.tar(),
		"member":               member,
		"member, compressed":   gzipped(member),
		"member's directory":   files{"member/snap/db": member[:len(member)-pageBytes], "member/wal/0.wal": nil}.tar(),
	} {
		findEverywhere(t, content, Options{}, func(warnings string, err error) {
			if err != nil || strings.Contains(warnings, "unchecked") != strings.HasPrefix(name, "member") {
				t.Errorf("%s: %q, %v", name, warnings, err)
			}
		})
	}
}

// The standard library writes neither format. The samples hold the first line of a file of age, and 256 KiB of zeros.
func TestOpenUnpacksXZAndBzip2(t *testing.T) {
	t.Setenv("LC_ALL", "C")
	_, lacksXZ := exec.LookPath("xz")
	for format, sample := range map[string]string{
		"xz": "/Td6WFoAAATm1rRGAgAhARAAAACocI6G5AAVAIJdADCZyNYnAJlidDHq+Zj4k8iuTQSO3VfiIGZsUwdVTJnyuIbz+R" +
			"UzWmaToAylXJsd1DG2taphsFHkArgxqvm5WqmFFoKN7QDy4qPetSVCE0NkpdOemWrZPA26p5bb+JKqgdTPMhelYl/P" +
			"knKHdtqRNQhg/y7rmh26zrEnGFxPzRY2AAAAAACNgXjcip+2BAABngGWgBAA9z2F6rHEZ/sCAAAAAARZWg==",
		"bzip2": "QlpoOTFBWSZTWdKS5NMACA1ZgMAQAAOgACqh1SAACCAAQJKEMTBiFMmJkGRkSkkAAE5pJAAL6+cP7Slmy7XbcePEf7" +
			"BAAHRdyRThQkNKS5NM",
	} {
		packed := must(base64.StdEncoding.DecodeString(sample))
		for phrase, content := range map[string][]byte{
			"is encrypted; decrypt": packed,
			"several":               files{"a": packed, "b": packed}.tar(),
			"unexpected":            packed[:len(packed)-3],
		} {
			if format == "xz" && lacksXZ != nil {
				phrase = "needs the program xz"
			}
			_, err := find(t, "-", Options{Stdin: bytes.NewReader(content)})
			if err == nil || !strings.Contains(strings.ToLower(err.Error()), phrase) {
				t.Errorf("%s: %v; want %q", format, err, phrase)
			}
		}
	}
}

func TestOpenRefuses(t *testing.T) {
	snapshot, member := samples(t)
	flipped, wrongSum := slices.Clone(snapshot), gzipped(files{"db": member}.tar())
	flipped[len(flipped)/2] ^= 1
	wrongSum[len(wrongSum)-6] ^= 1
	nested, many := snapshot, files{}
	for i := range nestingMax + 1 {
		nested, many[string(rune('a'+i))] = gzipped(nested), snapshot
	}
	zipped, compressed := files{"a": snapshot}.zip(), gzipped(snapshot)
	for _, c := range []struct {
		content []byte
		phrase  string
	}{
		{nil, "no database"},
		{files{"a": []byte("text")}.zip(), "no database"},
		{files{"a": snapshot, "b": compressed}.zip(), "several"},
		{files{"a": snapshot, "b.age": []byte("age-encryption.org/v1\n")}.tar(), "several"},
		{many.tar(), "several"},
		{[]byte("age-encryption.org/v1\n"), "is encrypted; decrypt"},
		{files{"Full-0-100-5": snapshot, "Incr-101-107-6": nil}.tar(), "reach 107"},
		{nested, "too deeply"},
		{gzipped(flipped), "checksum does not match"},
		{wrongSum, "invalid checksum"},
		{zipped[:len(zipped)-30], "cut off"},
		{compressed[:len(compressed)-5], "cut off"},
		{snapshot[:len(snapshot)-1], "cut off"},
		{snapshot[:len(snapshot)-32-pageBytes], "cut off"},
		{member[:len(member)-2*pageBytes], "cut off"},
	} {
		findEverywhere(t, c.content, Options{SkipHashCheck: true}, func(_ string, err error) {
			if err == nil || !strings.Contains(err.Error(), c.phrase) {
				t.Errorf("%v; want %q", err, c.phrase)
			}
		})
	}
}

func TestASnapshotWithoutItsChecksumNeedsTheFlag(t *testing.T) {
	snapshot, _ := samples(t)
	for _, content := range [][]byte{snapshot[:len(snapshot)-32], slices.Concat(snapshot, make([]byte, 512-32))} {
		for _, skip := range []bool{false, true} {
			findEverywhere(t, content, Options{SkipHashCheck: skip}, func(warnings string, err error) {
				if errors.Is(err, ErrDamaged) == skip || strings.Contains(warnings, "unchecked") != skip {
					t.Errorf("with the flag: %v, %q, %v", skip, warnings, err)
				}
			})
		}
	}
}

func TestOpenFindsTheLogOfAMember(t *testing.T) {
	_, member := samples(t)
	data := files{"a/member/snap/db": member, "a/member/wal/0-0.wal": []byte("own"), "b/wal/0-0.wal": []byte("other")}
	folder, packed := data.folder(t), files{"x.tar.gz": gzipped(data.tar()), "x.zip": data.zip()}.folder(t)
	for _, input := range []string{folder, folder + "/a/member/snap", folder + "/a/member/snap/db",
		packed + "/x.tar.gz", packed + "/x.zip", "-"} {
		r := must(Open(t.Context(), input, Options{Stdin: bytes.NewReader(data.tar()), UnpackLogTo: t.TempDir()}))
		r.Close()
		if log, err := os.ReadFile(filepath.Join(r.MemberDir, "wal/0-0.wal")); string(log) != "own" {
			t.Errorf("%s: %q, %v", input, log, err)
		}
	}
}

func TestDeltasBesideASnapshot(t *testing.T) {
	snapshot, _ := samples(t)
	folder := files{"Full-0-100-5": snapshot, "Incr-101-107-6.gz": nil}.folder(t)
	if _, err := find(t, folder, Options{}); err == nil || !strings.Contains(err.Error(), `"Full-0-100-5" alone`) {
		t.Error(err)
	}
	warnings, err := find(t, filepath.Join(folder, "Full-0-100-5"), Options{})
	if err != nil || !strings.Contains(warnings, "reach 107") {
		t.Errorf("%q, %v", warnings, err)
	}
}

func TestTheFileOfARunningEtcdIsRefused(t *testing.T) {
	_, member := samples(t)
	folder := files{"member/snap/db": member}.folder(t)
	held := must(os.Open(filepath.Join(folder, "member/snap/db")))
	defer held.Close()
	must(0, syscall.Flock(int(held.Fd()), syscall.LOCK_EX))
	if _, err := find(t, folder, Options{}); err == nil || !strings.Contains(err.Error(), "is running") {
		t.Error(err)
	}
}

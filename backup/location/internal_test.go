package location

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func TestFileErrorsNameTheCause(t *testing.T) {
	for errno, phrase := range map[syscall.Errno]string{
		syscall.ENOSPC: "the disk is full",
		syscall.EDQUOT: "the disk is full",
		syscall.EROFS:  "read-only file system; mount it for writing",
		syscall.EACCES: "read-only or inaccessible to user",
		syscall.ESTALE: "that it is mounted",
	} {
		err := explainFileError(&fs.PathError{Op: "write", Path: temporaryPrefix + "1", Err: errno})
		if text := err.Error(); !strings.Contains(text, phrase) || strings.Contains(text, temporaryPrefix) || !errors.Is(err, errno) {
			t.Errorf("%v: %v", errno, err)
		}
	}
}

func TestLargeFolderIsListedInPasses(t *testing.T) {
	f := &folder{root: t.TempDir()}
	want := []string{"a-1", "a/1", "a/2", "a/3", "a/4", "a0", "b", "c", "d/e/1", "e", "f"}
	for _, name := range want {
		if err := errors.Join(os.MkdirAll(filepath.Dir(f.path(name)), 0o700), os.WriteFile(f.path(name), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for f.namesMax = 1; f.namesMax <= 4; f.namesMax++ {
		var got []string
		for file, err := range f.List(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, file.Name)
		}
		if held, _ := f.namesAfter(t.Context(), "", "", ""); !slices.Equal(got, want) || len(held) > f.namesMax {
			t.Errorf("with %d names a pass: %q; the first pass has %q", f.namesMax, got, held)
		}
	}
}

func TestUnmountedAtTheStart(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	tables := mountTables{configured: dir + "/fstab", mounted: dir + "/mounts"}
	const fstab = "server:/a DIR/not\\040mounted/ nfs defaults 0 0\n/dev/b DIR/mounted ext4\n#/dev/c DIR/retired ext4\n/dev/d DIR/used ext4\n"
	err = errors.Join(err,
		os.WriteFile(tables.configured, []byte(strings.ReplaceAll(fstab, "DIR", dir)), 0o600),
		os.WriteFile(tables.mounted, []byte("/dev/b "+dir+"/mounted ext4 rw 0 0\n"), 0o600),
		os.Symlink("not mounted", dir+"/link"))
	for _, name := range []string{"not mounted", "mounted", "retired", "used/other"} {
		err = errors.Join(err, os.MkdirAll(dir+"/"+name, 0o700))
	}
	if err != nil {
		t.Fatal(err)
	}
	for name, refused := range map[string]bool{"not mounted": true, "link": true, "mounted": false, "retired": false, "used": false} {
		for _, root := range []string{dir + "/" + name, dir + "/" + name + "/backup"} {
			if err := tables.checkMounted(root); (err != nil) != refused {
				t.Errorf("%s: %v", root, err)
			}
		}
	}
}

func FuzzS3Address(f *testing.F) {
	f.Add("//bucket/a/b?endpoint=http://127.0.0.1:9000&region=r&path-style=no")
	f.Add("//id:secret@bucket")
	f.Add("//bucket?sse=aws:kms&sse-kms-key-id=k")
	f.Fuzz(func(t *testing.T, text string) {
		address, err := parseS3Address(text)
		if err != nil {
			return
		}
		if address.endpoint, _ = parseEndpoint(address.endpoint); strings.Contains(address.endpoint, "@") {
			t.Fatalf("%q has a user", address.endpoint)
		}
		encryption, err := parseEncryption(address.encryptionMethod, address.keyID)
		if err == nil && (encryption == nil) != (address.encryptionMethod+address.keyID == "") {
			t.Fatalf("%+v asks for the encryption %v", address, encryption)
		}
		address.endpoint = ""
		again, err := parseS3Address(strings.TrimPrefix(address.url(""), "s3:"))
		if err != nil || again.bucket != address.bucket || again.prefix != address.prefix {
			t.Fatalf("%+v is read back as %+v, %v", address, again, err)
		}
	})
}

func FuzzCredentials(f *testing.F) {
	f.Add([]byte("[default]\naws_access_key_id = a\naws_secret_access_key = b\n"), "")
	f.Add([]byte("\xff\xfe[\x00"), "backup")
	f.Fuzz(func(t *testing.T, content []byte, profile string) {
		if value, err := parseCredentials(content, profile); err == nil && (value.AccessKeyID == "" || value.SecretAccessKey == "") {
			t.Fatal("the requests would be anonymous")
		}
	})
}

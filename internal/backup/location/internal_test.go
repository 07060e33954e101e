package location

import (
	"errors"
	"io/fs"
	"strings"
	"syscall"
	"testing"
)

func TestFileErrorsNameTheCause(t *testing.T) {
	for errno, phrase := range map[syscall.Errno]string{
		syscall.ENOSPC: "the disk is full",
		syscall.EDQUOT: "the disk is full",
		syscall.EROFS:  "read-only file system; mount it for writing",
		syscall.EACCES: "read-only or closed for user",
		syscall.ESTALE: "that it is mounted",
	} {
		err := explainFileError(&fs.PathError{Op: "write", Path: temporaryPrefix + "1", Err: errno})
		if text := err.Error(); !strings.Contains(text, phrase) || strings.Contains(text, temporaryPrefix) || !errors.Is(err, errno) {
			t.Errorf("%v: %v", errno, err)
		}
	}
}

func FuzzS3Address(f *testing.F) {
	f.Add("//bucket/a/b?endpoint=http://127.0.0.1:9000&region=r&path-style=no")
	f.Add("//id:secret@bucket")
	f.Fuzz(func(t *testing.T, text string) {
		address, err := parseS3Address(text)
		if err != nil {
			return
		}
		if address.endpoint, _ = parseEndpoint(address.endpoint); strings.Contains(address.endpoint, "@") {
			t.Fatalf("%q has a user", address.endpoint)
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

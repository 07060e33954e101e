package spool

import (
	"bytes"
	"errors"
	"testing"
)

func TestDiskShowsNothingOfATempFile(t *testing.T) {
	value := bytes.Repeat([]byte("a value "), 100)
	var onDisk [2][]byte
	for i := range onDisk {
		f, err := TempFile(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		_, firstErr := f.Write(value[:3])
		_, secondErr := f.Write(value[3:])
		read := make([]byte, len(value)-5)
		_, readErr := f.ReadAt(read, 5)
		onDisk[i] = make([]byte, len(value))
		_, diskErr := f.file.ReadAt(onDisk[i], 0)
		if err := errors.Join(firstErr, secondErr, readErr, diskErr, f.Close()); err != nil || !bytes.Equal(read, value[5:]) {
			t.Fatalf("read %.20q, %v", read, err)
		}
	}
	if bytes.Contains(onDisk[0], value[:8]) || bytes.Equal(onDisk[0], onDisk[1]) {
		t.Error("the disk shows the value, or two files have one key")
	}
}

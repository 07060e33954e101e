package input

import (
	"bytes"
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
)

func TestTextReaderJoinsWhatChunksCut(t *testing.T) {
	for padding := textChunkBytes/2 - 4; padding <= textChunkBytes/2; padding++ {
		text := strings.Repeat("a", padding) + "\r\n😀😀😀"
		for _, text := range []string{text, "\n" + strings.Replace(text, "\r\n", "", 1)} {
			file, _ := binary.Append(nil, binary.BigEndian, utf16.Encode([]rune(ByteOrderMark+text)))
			got, err := io.ReadAll(NewTextReader(iotest.HalfReader(bytes.NewReader(file))))
			if string(got) != text || err != nil {
				t.Errorf("after %d letters: %q, %v", padding, bytes.Trim(got, "a"), err)
			}
		}
	}
}

func FuzzTextReaderIsDecodeText(f *testing.F) {
	for _, text := range []string{"", "a\rb", "a\r", "\ufeffa\r\n", "\xff\xfea\x00", "\xfe\xff\xd8\x00", "a\x00b"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		file = file[:min(len(file), textChunkBytes-1)]
		want, wantErr := DecodeText(file)
		if got, err := io.ReadAll(NewTextReader(bytes.NewReader(file))); !bytes.Equal(got, want) || err != wantErr {
			t.Errorf("%q is %q, %v; want %q, %v", file, got, err, want, wantErr)
		}
	})
}

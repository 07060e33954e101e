package input

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

// marked are the encodings in which Notepad, Excel and PowerShell write a byte order mark.
var marked = []encoding.Encoding{
	unicode.UTF8BOM,
	unicode.UTF16(unicode.LittleEndian, unicode.UseBOM),
	unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
}

func encode(t *testing.T, e encoding.Encoding, text string) []byte {
	t.Helper()
	content, err := e.NewEncoder().Bytes([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestSupportedEncodings(t *testing.T) {
	for _, text := range []string{"", "a", "ab", "a\r", "a\r\r\nb", "\r\na", "put größe 😀\ufeff\ufffd\r\n", "上\n",
		"ab\x00c\n", "key,value\n\x00,\"a\rb\"\x00\n"} {
		for _, e := range append(marked, unicode.UTF8) {
			if got, err := DecodeText(encode(t, e, text)); string(got) != text || err != nil {
				t.Errorf("%q in %v is %q, %v", text, e, got, err)
			}
		}
	}
}

func TestOtherEncodingsAreNamed(t *testing.T) {
	for _, e := range []encoding.Encoding{
		unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM),
		utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM), utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM),
		utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), utf32.UTF32(utf32.BigEndian, utf32.UseBOM),
	} {
		for _, text := range []string{"a", "then\r\n", "\nthen", "пароль\r\n"} {
			if got, err := DecodeText(encode(t, e, text)); err != ErrWideEncoding {
				t.Errorf("%q in %v is %q, %v", text, e, got, err)
			}
		}
	}
	for _, text := range []string{"a\rb", "a\rb\r", "a\rb\n", "key,value\ra,\"1\n2\"\r"} {
		for _, e := range append(marked, unicode.UTF8) {
			if got, err := DecodeText(encode(t, e, text)); err != ErrEndsInCR {
				t.Errorf("%q in %v is %q, %v", text, e, got, err)
			}
		}
	}
	_, err := DecodeText(encode(t, charmap.Windows1252, "then\nput größe 1\n"))
	if err == nil || !strings.Contains(err.Error(), "line 2 is not UTF-8; save it as UTF-8") {
		t.Errorf("Windows-1252: %v", err)
	}
}

func TestDecodeReplacesOnlyDamagedUTF16(t *testing.T) {
	for content, want := range map[string]string{
		"\xff\xfea\x00b": "a\ufffd", "\xff\xfe\x3d\xd8a\x00": "\ufffda", "\xff\xfe": "",
		"gr\xf6\xdfe": "gr\xf6\xdfe", "\ufeff\xf6": "\xf6", "\xef\xbb": "\xef\xbb",
	} {
		if got := Decode([]byte(content)); string(got) != want {
			t.Errorf("%q is %q, want %q", content, got, want)
		}
	}
}

func TestMarkOverridesTheNamedEncodingInReadsOfAnySize(t *testing.T) {
	text := "a" + strings.Repeat("😀\r\n", 2000)
	for _, e := range marked {
		for _, unmarked := range []transform.Transformer{transform.Nop, charmap.Windows1252.NewDecoder()} {
			for _, cut := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.HalfReader} {
				file := cut(bytes.NewReader(encode(t, e, text)))
				if got, err := io.ReadAll(NewTextReader(file, unmarked)); string(got) != text || err != nil {
					t.Errorf("%v: %.40q, %v", e, got, err)
				}
			}
		}
	}
}

// A caller that peeks at the start may ignore an error there, because it comes again.
func TestTextReaderRepeatsAnError(t *testing.T) {
	r := NewTextReader(iotest.TimeoutReader(strings.NewReader("a")), transform.Nop)
	for range 2 {
		if _, err := io.ReadAll(r); !errors.Is(err, iotest.ErrTimeout) {
			t.Fatal(err)
		}
	}
}

// FuzzDecodeText checks that an accepted text is valid, and is the same in all supported encodings.
func FuzzDecodeText(f *testing.F) {
	for _, content := range []string{"", "then\r\n", "😀\r", "\xff\xfea\x00", "\xfe\xff\xd8\x3d", "a\x00b", "a\rb"} {
		f.Add([]byte(content))
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		text, err := DecodeText(content)
		if err != nil {
			return
		}
		if !utf8.Valid(text) || !bytes.Equal(text, Decode(content)) {
			t.Fatalf("%q is %q", content, text)
		}
		for _, e := range marked {
			if again, err := DecodeText(encode(t, e, string(text))); err != nil || !bytes.Equal(again, text) {
				t.Fatalf("%q is %q, and in %v %q, %v", content, text, e, again, err)
			}
		}
	})
}

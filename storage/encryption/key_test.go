package encryption

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"
)

var (
	firstLine, secondLine = strings.Repeat("ab01", 16), strings.Repeat("cd23", 16)
	firstKey, secondKey   = must(parseKey(firstLine)), must(parseKey(secondLine))
)

func inUTF16(text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

func TestKeyFileAsPeopleSaveIt(t *testing.T) {
	both := Keys{firstKey, secondKey}.String()
	for text, want := range map[string]string{
		firstLine:                            firstKey.String(),
		firstLine + "\n" + secondLine + "\n": both,
		"\ufeff" + firstLine + "\r\n\r\n" + secondLine + "\r\n":          both,
		"\ufeff" + firstLine + "\r\n\ufeff" + secondLine:                 both, // two files after cat
		"\n  " + strings.ToUpper(firstLine) + "\t\n\n" + secondLine:      both,
		"# since May\n\"" + firstLine + "\"\n" + secondLine + " # old\n": both,
		inUTF16("\ufeff" + firstLine + "\r\n" + secondLine + "\r\n"):     both,
		"Plain\r\n" + firstLine:                                          "plain, " + firstKey.String(),
	} {
		if keys, err := ParseKeys([]byte(text)); err != nil || keys.String() != want {
			t.Errorf("%q: %s, %v; want %s", text, keys, err, want)
		}
	}
}

func TestBadKeyFileNamesTheCauseAndNoKey(t *testing.T) {
	for text, want := range map[string]string{
		"":                                        "no key",
		"\ufeff\r\n# soon\n":                      "no key",
		firstLine[:63]:                            "line 1 has 63 hexadecimal digits",
		firstLine + "\n\n" + secondLine[:32]:      "line 3 has 32 hexadecimal digits",
		firstLine + "0":                           "has 65",
		firstLine + secondLine:                    "several keys",
		firstLine + "\r" + secondLine + "\r":      "LF or CRLF",
		"0x" + firstLine:                          "other than 0-9",
		firstLine + " " + secondLine:              "other than 0-9",
		firstLine + "\nplain":                     "only as the first line",
		inUTF16(firstLine):                        "UTF-8",
		string(must(hex.DecodeString(firstLine))): "64 hexadecimal digits",
		strings.Repeat(firstLine+"\n", keysMax+1): "more than 64 keys",
	} {
		_, err := ParseKeys([]byte(text))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "ab01") {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestNoVerbPrintsAKey(t *testing.T) {
	for _, verb := range []string{"%v", "%+v", "%#v", "%x", "%d"} {
		text := fmt.Sprintf(strings.Repeat(verb, 3), firstKey, *firstKey, Keys{firstKey})
		if strings.Contains(text, "ab01") || strings.Contains(text, "171 1 171") || strings.Contains(text, "0xab, 0x1,") {
			t.Errorf("%s prints %s", verb, text)
		}
	}
}

func FuzzParseKeys(f *testing.F) {
	f.Add([]byte("plain\r\n" + firstLine + " # old\n"))
	f.Fuzz(func(t *testing.T, content []byte) {
		keys, err := ParseKeys(content)
		if (err == nil) != (len(keys) > 0) || len(keys) > keysMax {
			t.Fatalf("%d keys, %v", len(keys), err)
		}
		if k, err := parseKey(string(content)); err == nil && !bytes.EqualFold(hex.AppendEncode(nil, k.secret[:]), content) {
			t.Fatalf("%q is read as another key", content)
		}
	})
}

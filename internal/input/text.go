package input

import (
	"bytes"
	"encoding/binary"
	"errors"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
)

// ByteOrderMark is what some editors put at the start of a file.
const ByteOrderMark = "\ufeff"

// isBlank also covers the invisible characters that come with text from a file or a web page.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' }

// Clean returns a value without the blanks and the pairs of quotes around it, and without any CR.
//
// A variable from a file with CRLF ends in CR, which lands in the middle of a value like $DIR/store.
// Quotes remain where no shell reads them: in Docker's --env-file, and in the args of a pod.
func Clean(text string) string {
	text = strings.ReplaceAll(text, "\r", "")
	for {
		text = strings.TrimFunc(text, isBlank)
		if len(text) < 2 || text[0] != '"' && text[0] != '\'' {
			return text
		}
		inner, closed := strings.CutSuffix(text[1:], text[:1])
		if !closed || strings.Contains(inner, text[:1]) {
			return text
		}
		text = inner
	}
}

// Split returns the clean elements of a list. Commas, semicolons, blanks and line ends separate them.
// Empty elements are left out.
func Split(text string) []string {
	var elements []string
	for field := range strings.FieldsFuncSeq(Clean(text), func(r rune) bool { return r == ',' || r == ';' || isBlank(r) }) {
		if element := Clean(field); element != "" {
			elements = append(elements, element)
		}
	}
	return elements
}

// DecodeText returns the text of a file without a byte order mark. UTF-16, which Windows PowerShell
// writes, becomes UTF-8. In a text without any LF, each CR becomes one. All other bytes stay as they
// are, also those that are not UTF-8. The result may share memory with content.
func DecodeText(content []byte) ([]byte, error) {
	if order := utf16Order(content); order != nil {
		var err error
		if content, err = fromUTF16(content, order); err != nil {
			return nil, err
		}
	}
	content = bytes.TrimLeft(content, ByteOrderMark)
	if !bytes.Contains(content, []byte("\n")) {
		content = bytes.ReplaceAll(content, []byte("\r"), []byte("\n"))
	}
	return content, nil
}

// utf16Order returns the byte order of UTF-16, or nil for another encoding. Without a byte order mark it
// relies on the first character being ASCII, as it is in every format that Kiloraft reads.
func utf16Order(content []byte) binary.ByteOrder {
	switch {
	case len(content) < 2:
		return nil
	case content[0] == 0xff && content[1] == 0xfe, content[1] == 0:
		return binary.LittleEndian
	case content[0] == 0xfe && content[1] == 0xff, content[0] == 0:
		return binary.BigEndian
	}
	return nil
}

var errEncoding = errors.New("must be text in UTF-8 or UTF-16; save it as UTF-8")

// fromUTF16 refuses what it cannot convert exactly: a replacement character would name another key.
// A NUL is the sign of UTF-32 or of a binary file.
func fromUTF16(content []byte, order binary.ByteOrder) ([]byte, error) {
	var text bytes.Buffer
	for ; len(content) >= 2; content = content[2:] {
		r := rune(order.Uint16(content))
		if utf16.IsSurrogate(r) {
			if content = content[2:]; len(content) < 2 {
				return nil, errEncoding
			}
			if r = utf16.DecodeRune(r, rune(order.Uint16(content))); r == unicode.ReplacementChar {
				return nil, errEncoding
			}
		}
		if r == 0 {
			return nil, errEncoding
		}
		text.WriteRune(r)
	}
	if len(content) > 0 {
		return nil, errEncoding
	}
	return text.Bytes(), nil
}

var groupedDigits = regexp.MustCompile(`^[1-9]\d{0,2}(,\d{3})+$`)

// Digits returns a whole number as package strconv reads it: clean, and without the commas with which
// Kiloraft prints 1,000,000.
func Digits(text string) string {
	if text = Clean(text); groupedDigits.MatchString(text) {
		return strings.ReplaceAll(text, ",", "")
	}
	return text
}

// ParseBool reads true, yes, on, 1, t or y, and their opposites, in any case.
func ParseBool(text string) (bool, error) {
	switch strings.ToLower(Clean(text)) {
	case "true", "yes", "on", "1", "t", "y":
		return true, nil
	case "false", "no", "off", "0", "f", "n":
		return false, nil
	}
	return false, errors.New("must be true or false")
}

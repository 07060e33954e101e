package shard

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// FormatKey returns a full key as text, without its keyspace prefix: visible UTF-8 as it is, a
// backslash as \\, every other byte as \xNN. The text is valid UTF-8.
func FormatKey(key []byte) string {
	if len(key) == 0 {
		return ""
	}
	return FormatUserKey(key[1:])
}

// FormatUserKey is FormatKey for a key without a keyspace prefix.
func FormatUserKey(key []byte) string { return formatKey(key, math.MaxInt) }

// AbbreviateUserKey is FormatUserKey for messages: after about charactersMax characters the text
// ends with "…".
func AbbreviateUserKey(key []byte, charactersMax int) string { return formatKey(key, charactersMax) }

// AbbreviateKey is FormatKey for messages. A long key ends with "…".
func AbbreviateKey(key []byte) string {
	const charactersMax = 64
	return formatKey(key[min(1, len(key)):], charactersMax)
}

// QuoteUserKey is AbbreviateUserKey in double quotes. The texts that a node sends to operators name keys only in this
// form, or as an argument of a command in backticks, so that package redact can find them.
func QuoteUserKey(key []byte, charactersMax int) string {
	return `"` + EscapeQuotes(formatKey(key, charactersMax)) + `"`
}

// QuoteKey is QuoteUserKey for a full key, which it cuts like AbbreviateKey.
func QuoteKey(key []byte) string { return `"` + EscapeQuotes(AbbreviateKey(key)) + `"` }

var quoteEscapes = strings.NewReplacer(`"`, `\x22`, "`", `\x60`)

// EscapeQuotes writes the double quotes and backticks of a formatted key as \xNN.
func EscapeQuotes(text string) string { return quoteEscapes.Replace(text) }

func formatKey(key []byte, charactersMax int) string {
	var s strings.Builder
	for characters := 0; len(key) > 0; {
		if characters >= charactersMax {
			s.WriteString("…")
			break
		}
		r, size := utf8.DecodeRune(key)
		switch {
		case r == '\\':
			s.WriteString(`\\`)
			characters += 2
		case isVisible(r) && (r != utf8.RuneError || size > 1): // else it is not UTF-8
			s.WriteRune(r)
			characters++
		default:
			for _, c := range key[:size] {
				fmt.Fprintf(&s, `\x%02x`, c)
			}
			characters += 4 * size
		}
		key = key[size:]
	}
	return s.String()
}

// isVisible reports whether a reader can see r, and copy it. Control characters, those that
// change the direction of text, and invisible ones are not visible, nor are spaces other than
// the usual one.
func isVisible(r rune) bool {
	const brailleBlank = '\u2800'
	return unicode.IsPrint(r) && r != brailleBlank && !unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector)
}

// ParseUserKey parses what FormatUserKey returns. All bytes but a backslash are accepted as they
// are.
func ParseUserKey(text string) ([]byte, error) {
	key := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		if text[i] != '\\' {
			key = append(key, text[i])
			continue
		}
		if strings.HasPrefix(text[i:], `\\`) {
			key = append(key, '\\')
			i++
			continue
		}
		if len(text)-i >= 4 && text[i+1] == 'x' {
			if v, err := strconv.ParseUint(text[i+2:i+4], 16, 8); err == nil {
				key = append(key, byte(v))
				i += 3
				continue
			}
		}
		return nil, &InvalidError{Field: "key", Reason: fmt.Sprintf(`%q: a backslash is written \\, a byte \xNN`, text)}
	}
	return key, nil
}

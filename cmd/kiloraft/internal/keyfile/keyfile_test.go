package keyfile

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/kiloraft/kiloraft/shard"
)

// readText returns the records of a file as line:key=value, and its error.
func readText(text string) (string, error) { return readWith(text, Options{}) }

func readWith(text string, options Options) (string, error) {
	var records []string
	err := Read(strings.NewReader(text), options, func(r Record) error {
		records = append(records, fmt.Sprintf("%d:%s=%s", r.Line, r.Key, r.Value))
		return nil
	})
	return strings.Join(records, " "), err
}

func TestReadsFilesAsTheyAreSaved(t *testing.T) {
	for text, want := range map[string]string{
		"":          "",
		"\n \n":     "",
		"key,value": "",
		"[]\n":      "",

		`{"key":"a\\x00","value":"1","revision":4}` + "\r\n\r\n" + `{"value_base64":"/w==","key":"b"}`: "1:a\x00=1 3:b=\xff",
		"\ufeff[\n {\"key\":\"a\",\n\"value\":\"\"},\n {\"key\":\"b\",\"value\":\"\\ufffd\"}\n]":       "2:a= 4:b=\ufffd",
		`{"key":"a","value":"1","value_base64":null,"header":{}}`:                                      "1:a=1",
		`{"header":{"revision":7},"kvs":[{"key":"YQ==","value":"MQ=="},{"key":"Yg=="}],"count":2}`:     "1:a=1 1:b=",
		`{"header":{"revision":7}}`: "",

		"key,value\r\na,1\r\nb,\"2\n\"\"3\"\"\"\r\nc,\r\n":                                 "2:a=1 3:b=2\n\"3\" 5:c=",
		"Key,Value,Value Base64\na,,MQ==":                                                  "2:a=1",
		"key,value\na\x00,\"1\r2\x00\"\n":                                                  "2:a\x00=1\r2\x00",
		"\ufeffsep=;\nUsers;;\n\nID;\"Value\"; KEY \n7;1,5;a;\n;;\n":                       "5:a=1,5",
		"key\tvalue\na\t 1\nb\t\n\x1a":                                                     "2:a= 1 3:b=",
		"key, value\na, \"1, 2\"\n":                                                        "2:a=1, 2",
		"key,value\n a, 1 \nkey,value\n":                                                   "2: a= 1  3:key=value",
		"key,value,value_base64\na,1,\nb,2,":                                               "2:a=1 3:b=2",
		exportedHeader + "b,2,,,last\na,1,,,\n" + exportedHeader + "c,,MzMz,,last\nd,4,,,": "2:b=2 3:a=1 5:c=333 6:d=4",
		"key,value,value_base64\na,1\nkey,value,value_base64\nb,,Mg==":                     "2:a=1 4:b=2",
		"key,value,value_base64\n'=a,''-1\n'b,-2":                                          "2:=a='-1 3:'b=-2",
		"\xff\xfek\x00e\x00y\x00\t\x00v\x00a\x00l\x00u\x00e\x00\n\x00a\x00\t\x00\xe4\x00":  "2:a=ä",
	} {
		if got, err := readText(text); got != want || err != nil {
			t.Errorf("%q has %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestNamesTheBadLine(t *testing.T) {
	const good = `{"key":"a","value":"1"}` + "\n"
	for _, c := range []struct{ text, before, want string }{
		{good + `{"key":"b","value":2}`, "1:a=1", "line 2: the value is not a string"},
		{good + `{"key":"b"}`, "1:a=1", "line 2: the value is missing"},
		{good + `{"name":"b","value":""}`, "1:a=1", "line 2: expected an object"},
		{good + `{"key":"","value":""}`, "1:a=1", "line 2: the key is missing or empty"},
		{good + `{"key":"b","key":"c","value":""}`, "1:a=1", `line 2: an object has "key" twice`},
		{good + `{"key":"b","value":"","value_base64":""}`, "1:a=1", "line 2: there is both"},
		{good + `{"key":"b","value_base64":"!"}`, "1:a=1", "line 2: value_base64: illegal base64"},
		{good + `{"key":"b\\n","value":"","revision":1}`, "1:a=1", "a backslash is written"},
		{good + `{"key":"b","value":"\udc80"}`, "1:a=1", "line 2: the value has half of a surrogate pair"},
		{good + "{\"key\":\"b\",\"value\":\"\xe4\"}", "1:a=1", "line 2: the text is not UTF-8"},
		{good + "\n{key: 1}\n" + good, "1:a=1", "line 3: invalid character 'k'"},
		{good + `{"key":"b","value":"2`, "1:a=1", "line 2: the file ends in the middle"},
		{"[\n" + good, "2:a=1", "line 2: the file ends in the middle"},
		{"[\n" + good + ",\n", "2:a=1", "line 3: the file ends in the middle"},
		{good + `{"key":"b"`, "1:a=1", "line 2: the file ends in the middle"},
		{"[\n" + good + good + "]", "2:a=1", "line 3: invalid character '{' after array element"},
		{good + `{"key":"b","value":"\ud83dx"}`, "1:a=1", "line 2: the value has half of a surrogate pair"},
		{good + "7\n", "1:a=1", "line 2: expected an object"},
		{"a,1\nb,2\n", "", "line 1: the file is neither JSON nor CSV with a header"},
		{"key,value,Value\n", "", "line 1: the header has the column value twice"},
		{"key,value\na,1\nb,2,3\n", "2:a=1", "line 3: the row has 3 cells, and the header 2"},
		{"key,value\na,1\nb;2\n", "2:a=1", "line 3: the row ends before its value"},
		{"title\nkey,value\na,1\nb,\"2\nc,3\n", "3:a=1", "line 4: extraneous or missing \""},
		{"key,value\na,1\nb,\xe4\n", "2:a=1", "line 3: the text is not UTF-8"},
		{"key,value\n" + strings.Repeat("k", shard.KeyBytesMax+1) + ",\n", "", "line 2: the key has 8,193 bytes"},
		{"key,value\na," + strings.Repeat("v", shard.ValueBytesMax+1), "", "line 2: the value has 4,194,305 bytes"},
		{exportedHeader + strings.Repeat(`\q`, 3*shard.KeyBytesMax) + ",\n", "", "line 2: the key has more than"},
		{shortHeader + "a,1,\nb,cu", "2:a=1", "line 3: the export is truncated"},
		{shortHeader + "a,1,\nb,,AAAA", "2:a=1", "line 3: the export may be truncated"},
		{shortHeader + "a,1,\nb,,", "2:a=1", "line 3: the export may be truncated"},
		{exportedHeader + "a,1,,,\n" + exportedHeader + "b,2,,,last\n", "2:a=1 4:b=2", "the export is truncated"},
		{"Key;Value;Value_base64;Lease;Export\r\na;1;;;\r\n", "2:a=1", "the export is truncated"},
		{"PK\x03\x04", "", "line 1: this is a workbook"},
		{"key,value\ra,1\rb,2", "", "line 1: the file must not have lines that end in CR alone"},
		{"key,value,note\ra,1,\"2\n3\"\r", "", "line 1: the file must not have lines that end in CR alone"},
		{"{\x00}\x00", "", "line 1: the file must not be UTF-32, or UTF-16 without a byte order mark"},
		{"\x1f\x8b\x08\x00\r\x01", "", "line 1: the file is compressed"},
	} {
		before, err := readText(c.text)
		if before != c.before || !errors.As(err, new(*LineError)) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.80q has %q, %v; want %q, %s", c.text, before, err, c.before, c.want)
		}
	}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { return copy(p, strings.Repeat("x", len(p))), nil }

func TestEndsWithAnEndlessOrBrokenFile(t *testing.T) {
	broken := errors.New("broken")
	for _, start := range []string{`{"key":"`, "key,value\na,cut"} {
		for rest, want := range map[io.Reader]error{endless{}: errTooLong, iotest.ErrReader(broken): broken} {
			err := Read(io.MultiReader(strings.NewReader(start), rest), Options{}, func(r Record) error {
				return fmt.Errorf("a record of %d bytes", len(r.Value))
			})
			if !errors.Is(err, want) || strings.Contains(err.Error(), "jsontext") {
				t.Errorf("%q: %v, want %v", start, err, want)
			}
		}
	}
}

func FuzzCSVKeepsEveryByte(f *testing.F) {
	for _, text := range []string{"a", "=1+1", "'=1", "''@", " -1", "\t+", "＝", "a\r\nb", "\"\n,", "\xfb\xff", "'", "\ufeff",
		"key", `\x00`, " ", "\x1a", "a;=1+1", "a\t\"@b", "a\n -1"} {
		f.Add([]byte(text), []byte(text))
		f.Add([]byte(text), []byte{})
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if (&Record{Key: key, Value: value}).check() != nil {
			return
		}
		var file bytes.Buffer
		w := NewCSVWriter(&file)
		if err := errors.Join(w.Write(key, value, "", true), w.Flush()); err != nil {
			t.Fatal(err)
		}
		rows, err := csv.NewReader(bytes.NewReader(file.Bytes())).ReadAll()
		if err != nil {
			t.Fatal(err)
		}
		cells := rows[1]
		isSeparator := func(r rune) bool { return strings.ContainsRune(";\t\n", r) } // of other spreadsheets
		for _, cell := range rows[1] {
			if i := strings.IndexFunc(cell, isSeparator); i >= 0 {
				cells = append(cells, strings.FieldsFunc(strings.ReplaceAll(cell[i:], `"`, ""), isSeparator)...)
			}
		}
		for _, cell := range cells {
			if cell = strings.TrimSpace(cell); cell != "" && strings.Contains("=+-@", cell[:1]) {
				t.Errorf("a spreadsheet would run %q", cell)
			}
		}
		if got, err := readText(file.String()); got != fmt.Sprintf("2:%s=%s", key, value) || err != nil {
			t.Errorf("%q is read as %q, %v", file.String(), got, err)
		}
	})
}

func FuzzRead(f *testing.F) {
	for _, text := range []string{"key;value\na;\"1\"", `[{"key":"a","value":"1"}]`, `{"kvs":[{"key":"YQ=="}]}`, "\xff\xfe{\x00"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		line := 1
		err := Read(strings.NewReader(text), Options{}, func(r Record) error {
			if r.Line < line || r.check() != nil {
				t.Errorf("after line %d comes %+v", line, r)
			}
			line = r.Line
			return nil
		})
		if bad, ok := errors.AsType[*LineError](err); err != nil && (!ok || bad.Line < line) {
			t.Errorf("after line %d: %v", line, err)
		}
	})
}

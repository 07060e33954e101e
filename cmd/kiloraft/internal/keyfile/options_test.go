package keyfile

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestAFlagDecidesBetweenTwoReadings(t *testing.T) {
	type readings map[Options]string
	text, values, all := Options{Base64: None}, Options{Base64: Values}, Options{Base64: All}
	literal, escaped, empty := Options{Escapes: None}, Options{Escapes: Kiloraft}, Options{EmptyValues: true}
	for _, c := range []struct {
		file, flag string
		want       readings
	}{
		{`[{"key":"a","flags":0,"value":"/w=="}]`, "--base64", readings{values: "1:a=\xff", text: "1:a=/w=="}},
		{`{"key":"a","value":"MTIz","base64":true}`, "--base64", readings{values: "1:a=123"}},
		{`{"key":"a","value":"Z3JlZW4=","ttl":1,"revision":1}`, "--base64", readings{values: "1:a=green"}},
		{`{"key":"Zm9v","mod_revision":2,"value":"YmFy"}`, "--base64", readings{all: "1:foo=bar"}},
		{`{"key":"YQ==","value":"/w=="}`, "--base64", readings{all: "1:a=\xff"}},
		{"key,flags,value\na,0,MQ==", "--base64", readings{values: "2:a=1"}},
		{"key,value\nYQ==,MQ==", "--base64", readings{all: "2:a=1", text: "2:YQ===MQ=="}},

		{`{"key":"\\\\a\\x41","value":""}`, "--escapes", readings{literal: `1:\\a\x41=`, escaped: `1:\aA=`}},
		{"key,value\nC:\\dir,1", "--escapes", readings{literal: `2:C:\dir=1`}},
		{"key,value\na,'-1'", "--escapes", readings{literal: "2:a='-1'", escaped: "2:a=-1'"}},
		{"key,value,value_base64\r\n'=a,1,", "--escapes", readings{literal: "2:'=a=1", escaped: "2:=a=1"}},
		{"key,value\r\na,\"1\r\n2\"\r\n", "--escapes", readings{literal: "2:a=1\r\n2", escaped: "2:a=1\n2"}},

		{`{"kvs":[{"key":"YQ=="},{"key":"Yg==","value":""}]}`, "--empty-values", readings{empty: "1:a= 1:b="}},
		{`{"key":"a","value":null}`, "--empty-values", readings{empty: "1:a="}},
		{`{"kvs":[` + strings.Repeat(`{"key":"YQ=="},`, heldMax+1), "--empty-values", nil},
	} {
		if got, err := readText(c.file); got != "" || err == nil || !strings.Contains(err.Error(), c.flag) {
			t.Errorf("%.80q has %.80q, %v; want an error with %s", c.file, got, err, c.flag)
		}
		for options, want := range c.want {
			if got, err := readWith(c.file, options); got != want || err != nil {
				t.Errorf("%q with %+v has %q, %v; want %q", c.file, options, got, err, want)
			}
		}
	}
}

func TestOneReadingNeedsNoFlag(t *testing.T) {
	for file, want := range map[string]string{
		`{"key":"YQ==","value":"MQ==","revision":2,"version":1}`: "1:YQ===MQ==",
		"key,value,value_base64\nYQ==,MQ==,\n":                   "2:YQ===MQ==",
		"key,value\ntoken,MQ==\nYQ==,MQ==":                       "2:token=MQ== 3:YQ===MQ==",
		"id,key,value\n1,user,password":                          "2:user=password",
		`{"key":"a","flags":0,"value":"green"}`:                  "1:a=green",
		`{"kvs":[{"key":"YQ=="},{"key":"Yg==","value":"MQ=="}]}`: "1:a= 1:b=1",
	} {
		if got, err := readText(file); got != want || err != nil {
			t.Errorf("%q has %q, %v; want %q", file, got, err, want)
		}
	}
}

func TestEachAnswerNeedsItsOwnValues(t *testing.T) {
	got, err := readText(`{"kvs":[{"key":"YQ==","value":"MQ=="}]} {"kvs":[{"key":"YQ=="}]}`)
	if got != "1:a=1" || !errors.Is(err, errNoValue) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestCellsOfARowAreBounded(t *testing.T) {
	commas := strings.Repeat(",", cellsMax-1)
	_, err := readText("key,value\na" + commas + "\nb,\"," + commas + "\"\nc," + commas + "\nd,\n")
	if !errors.Is(err, errTooWide) || !strings.HasPrefix(err.Error(), "line 4") {
		t.Errorf("a row: %v", err)
	}
	if _, err := readText("key,value" + commas); !errors.Is(err, errNoHeader) {
		t.Errorf("a header: %v", err)
	}
}

func FuzzForeignCSVIsKeptOrRefused(f *testing.F) {
	for _, text := range []string{"a\r\nb", "\r\r\n\r", "\"\r\n\"", "'-1", `\\`, " a", strings.Repeat("a\r\n", 2700)} {
		f.Add(text, text)
	}
	f.Fuzz(func(t *testing.T, key, value string) {
		record := Record{Key: []byte(key), Value: []byte(value)}
		if record.check() != nil || !utf8.ValidString(key) || !utf8.ValidString(value) {
			return
		}
		quote := strings.NewReplacer(`"`, `""`).Replace
		file, want := fmt.Sprintf("key,value\r\n\"%s\",\"%s\"\r\n", quote(key), quote(value)), "2:"+key+"="+value
		if got, err := readText(file); got != want && err == nil {
			t.Errorf("%q is read as %q", file, got)
		}
		if got, err := readWith(file, Options{Base64: None, Escapes: None}); got != want || err != nil {
			t.Errorf("with flags, %q is read as %q, %v", file, got, err)
		}
	})
}

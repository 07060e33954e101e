package keyfile

import (
	"strings"
	"testing"
)

func TestAlignedTablesAndJoinedFiles(t *testing.T) {
	for text, want := range map[string]string{
		"key | value\nab | c  d\n": "2:ab=c  d",
		"| key | value |\r\n|:----|------:|\r\n| a   |     1 |\r\n| b | |": "3:a=1 4:b=",
		"|key|value|\n|-|-|\n|a  |1    |\n":                                "3:a=1",
		"key  ,value\nabcde,1   \n\" b \" , \" 2, \"  \n":                  "2:abcde=1 3: b = 2, ",
		"key  \tvalue\na    \t1\n":                                         "2:a=1",
		"key,value\n---,-----\na  ,1\n":                                    "3:a=1",
		"key;value\n=========\na;1\n":                                      "3:a=1",
		" key | value \n-----+-------\n a   | 1\n(1 row)\n\n":              "3:a=1",
		"+---+\n| key | value |\n+---+\n| a   | 1     |\n+-----+---+\n":    "4:a=1",
		"key | value\na | 1\nkey | value\n--- | ---\nb | 2\n":              "2:a=1 5:b=2",

		"\ufeffkey,value\r\na,1\r\n\ufeffkey,value\r\nb,2\r\n": "2:a=1 4:b=2",
		"Key;Value\na;1\nKey;Value\nkey;value\n":               "2:a=1 4:key=value",

		// These are no tables.
		"key,value\n-,-\na ,1 \n":           "2:-=- 3:a =1 ",
		"key,value\n---,\na,---\n---,---\n": "2:---= 3:a=--- 4:---=---",
		"key, value\na, 1 \n":               "2:a=1 ",
		"key,value,\"a , b\"\na ,1 ,\n":     "2:a =1 ",
		"key | value\n- | -\n":              "2:-=-",

		`[{"Key":"a/1","Value":"x y","Size":3}]`: "1:a/1=x y",
		`{"key":"a","value":"1","Key":"b"}`:      "1:a=1",
	} {
		if got, err := readText(text); got != want || err != nil {
			t.Errorf("%q has %q, %v; want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"| key | value |\n| a | x \\| y\n": "line 2: the row has more cells than the header",
		`{"Key":"a/1","Value":"/wA="}`:     "pass --base64 values",
	} {
		if got, err := readText(text); got != "" || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q has %q, %v; want %q", text, got, err, want)
		}
	}
}

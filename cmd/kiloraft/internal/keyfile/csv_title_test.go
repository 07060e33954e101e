package keyfile

import (
	"errors"
	"strings"
	"testing"
)

func TestARecordAboveTheHeaderIsNoTitle(t *testing.T) {
	for above, header := range map[string]string{
		"a,1,,,\n":                   exportedHeader,
		"no value,,,,\n":             exportedHeader,
		"a b,\"one\n\ntwo\",,,\n":    exportedHeader,
		"a,\n":                       "key,value\n",
		"My keys\n\na b,one two\n\n": "key,value\n",
		"a,1\n":                      "key,value,note\n",
		"7;one two;a b\r\n":          "id;value;key\r\n",
		"a\t\"x\n":                   "key\tvalue\n",
		"| a | 1 |\n|---|---|\n":     "| key | value |\n",
	} {
		if got, err := readText(above + header); got != "" || !errors.Is(err, errAboveHeader) {
			t.Errorf("%q has %q, %v", above+header, got, err)
		}
	}
	for _, above := range []string{"sep=,\n", "Users\n", "Users \"new\n", "All users,\n", "Users,\n,\n", ",\n",
		"Users, 9 May, by Ada\n", "Date,9 May,2026\n\n", "-----,-----\n"} {
		if got, err := readText(above + "key,value\na,1\n"); !strings.HasSuffix(got, ":a=1") || err != nil {
			t.Errorf("below %q: %q, %v", above, got, err)
		}
	}
}

package keyfile

import (
	"strings"
	"testing"
)

func TestTheFirstQuoteDecidesWhereQuotingIsOptional(t *testing.T) {
	const tabs, markdown = "key\tvalue\n", "| key | value |\n|---|---|\n"
	for text, want := range map[string]string{
		tabs + "a\t{\"r\": 5}\nb\t27\" wide\nc\t\"dark\"\nd\t\"x\n": `2:a={"r": 5} 3:b=27" wide 4:c="dark" 5:d="x`,
		tabs + "a\t\"1,5\"\nb\t\"x\ty\nz\"\nc\t\"\"\"\"\n":          "2:a=1,5 3:b=x\ty\nz 5:c=\"",
		"\"key\"\t\"value\"\n\"a\"\t\"dark\"\n":                     "2:a=dark",
		"key\tvalue\tnote\na\t1\t\"old\"\n":                         "2:a=1",
		tabs + "a\t\"x\"\"\"\nb\t\"\"\n":                            `2:a=x" 3:b=`,
		"key|value\na|[\"x\"]\n":                                    `2:a=["x"]`,
		markdown + "| a | {\"b\": 1} |\n":                           `3:a={"b": 1}`,
		markdown + "| a | \" x|y \" |\n":                            "3:a= x|y ",
		"key,value\na,\"dark\"\n":                                   "2:a=dark",
	} {
		if got, err := readText(text); got != want || err != nil {
			t.Errorf("%q has %q, %v; want %q", text, got, err, want)
		}
	}
	for _, c := range []struct{ text, want, none, csv string }{
		{tabs + "a\t\"dark\"\n", "line 2: a key or value is in quotes", `2:a="dark"`, "2:a=dark"},
		{tabs + "a\t\"\"\n", "line 2: a key or value is in quotes", `2:a=""`, "2:a="},
		{markdown + "| \"a,b\" | 1 |\n", "line 3: a key or value is in quotes", `3:"a,b"=1`, "3:a,b=1"},
		{"key,value\n---,---\na,\"x\"\n", "line 3: a key or value is in quotes", `3:a="x"`, "3:a=x"},
		{tabs + "a\t\"x,y\"\nb\t[\"x\"]\n", "pass --quotes none", `2:a="x,y" 3:b=["x"]`, "2:a=x,y"},
		{tabs + "a\t\"x\" y\n", "pass --quotes none", `2:a="x" y`, ""},
		{"key,value,note\na,{\"x\":[1,2]}\n", "line 2: bare \"", `2:a={"x":[1`, ""},
		{"key|value|note\na|x|y|\n", "line 2: the row has 4 cells", "", ""},
		{"| key | value | note |\n| a | x|y | |\n", "line 2: the row has 6 cells", "", ""},
	} {
		if _, err := readText(c.text); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v; want %s", c.text, err, c.want)
		}
		for quotes, want := range map[string]string{None: c.none, CSV: c.csv} {
			if got, _ := readWith(c.text, Options{Quotes: quotes}); got != want {
				t.Errorf("%q with --quotes %s has %q; want %q", c.text, quotes, got, want)
			}
		}
	}
}

package keyfile

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rivo/uniseg"
)

const (
	psqlTwo   = " key  | value  \n------+--------\n"
	psqlThree = " key  | value  | note \n------+--------+------\n"
	mysqlRule = "+------+--------+\n"
	mysqlTwo  = mysqlRule + "| key  | value  |\n" + mysqlRule
)

func TestTablesOfDatabasesHaveNoQuoting(t *testing.T) {
	for text, want := range map[string]string{
		psqlThree + " a    | x|y    | \n b    | \"dark\" | x|y\n(2 rows)\n": `3:a=x|y 4:b="dark"`,
		psqlThree + " 日本 | x | y  | \n a|b  | |      |\n":                   "3:日本=x | y 4:a|b=|",
		psqlTwo + " a    | x|\n b    | \"x\n c    | c+++++\n d    | \n":     `3:a=x| 4:b="x 5:c=c+++++ 6:d=`,
		psqlTwo + "    1 |     -2\n 1000 |    1.5\n":                        "3:1=-2 4:1000=1.5",
		psqlTwo + " a    | 1\n\n key | value \n-----+-------\n b|c | 2\n":   "3:a=1 7:b|c=2",
		mysqlTwo + "| a    | \" x|\"  |\n|  b   |   x    |\n" + mysqlRule:   `4:a=" x|" 5:b=x`,

		"  key | value\n------+--------\n  a   | x\n  b   | y\n": "3:a=x 4:b=y",
		"| key | value |\n|-----+-------|\n| a   | x|y   |\n":    "3:a=x|y",
		"+---+-----+\n|key|value|\n+---+-----+\n|  a|  c++|\n":   "4:a=c++",
	} {
		if got, err := readText(text); got != want || err != nil {
			t.Errorf("%q has %q, %v; want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]error{
		psqlTwo + " a    | one   +\n      | two\n":           errContinued,
		psqlThree + " a   +| 1      | \n b    |        | \n": errContinued,
		psqlTwo + " a    |  x\n":                             errBlanks,
		psqlTwo + " a    |  1\n":                             errBlanks,
		psqlTwo + " a    | x \n":                             errBlanks,
		psqlTwo + "   a  | x\n":                              errBlanks,
		mysqlTwo + "| a    |  x     |\n":                     errBlanks,
		mysqlTwo + "| a    | one\ntwo |\n":                   errOffGrid,
		psqlThree + " a | x|y | \n":                          errOffGrid,
	} {
		if got, err := readText(text); got != "" || !errors.Is(err, want) {
			t.Errorf("%q has %q, %v; want %v", text, got, err, want)
		}
	}
	if got, err := readWith(psqlTwo+` a    | " x "`, Options{Quotes: CSV}); got != "3:a= x " || err != nil {
		t.Errorf("with --quotes csv: %q, %v", got, err)
	}
}

func FuzzTableOfPsqlIsKeptOrRefused(f *testing.F) {
	for _, text := range []string{"a|b", `"a"`, " | ", " a", "a+", "日|本", "|", "-+-"} {
		f.Add("k", text)
		f.Add(text, "v")
	}
	f.Fuzz(func(t *testing.T, key, value string) {
		isUnseen := func(r rune) bool { return uniseg.StringWidth(string(r)) == 0 }
		if strings.ContainsFunc(key+value, isUnseen) || strings.HasSuffix(key, " ") || strings.HasSuffix(value, " ") {
			return
		}
		pad := func(text string) string { return text + strings.Repeat(" ", max(20-uniseg.StringWidth(text), 0)) }
		if uniseg.StringWidth(key+value) >= 20 {
			return
		}
		rule := strings.Repeat("-", 22)
		file := fmt.Sprintf(" n | %s | %s | note\n---+%s+%[3]s+------\n 1 | %s | %s | \n",
			pad("key"), pad("value"), rule, pad(key), pad(value))
		if got, err := readText(file); got != "3:"+key+"="+value && err == nil {
			t.Errorf("%q is read as %q", file, got)
		}
	})
}

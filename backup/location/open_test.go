package location_test

import (
	"os"
	"testing"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
)

// keys are variables with which the tests' server of S3 answers.
var keys = []string{"AWS_ACCESS_KEY_ID", locationtest.AccessKey, "AWS_SECRET_ACCESS_KEY", locationtest.SecretKey}

func TestLocationsAsTyped(t *testing.T) {
	t.Parallel()
	here, err := os.Getwd()
	check(t, err)
	home := t.TempDir()
	options := variables(append([]string{"HOME", home}, keys...)...)
	for text, want := range map[string]string{
		home + "/b//":                     home + "/b",
		` "` + home + "/b\"\r":            home + "/b",
		"b":                               here + "/b",
		"./s3:/b":                         here + "/s3:/b",
		"12:00":                           here + "/12:00",
		"~":                               home,
		"~/b/":                            home + "/b",
		"file://" + home + "/my%20b":      home + "/my b",
		"file://" + home + "/100%":        home + "/100%",
		"FILE:" + home:                    home,
		"file://localhost" + home:         home,
		"file://./b":                      here + "/b",
		"file://~/b":                      home + "/b",
		"s3://bucket":                     "s3://bucket",
		"S3://bucket/":                    "s3://bucket",
		"s3:/bucket//a/b c/":              "s3://bucket/a/b c",
		"s3//bucket/a@b":                  "s3://bucket/a@b",
		"s3://bucket/a?endpoint=[::1]:90": "s3://bucket/a?endpoint=https://[::1]:90",
		"s3://bucket/?region=r&force-path-style=1&endpoint=HTTP%3A%2F%2F127.0.0.1:90/": "s3://bucket?endpoint=http://127.0.0.1:90",
	} {
		for _, text := range []string{text, want} {
			if l, err := location.Open(t.Context(), text, options); err != nil || l.String() != want {
				t.Errorf("%q opens %v, %v; want %s", text, l, err, want)
			}
		}
	}
}

func TestRefusedLocations(t *testing.T) {
	t.Parallel()
	const secret = locationtest.SecretKey
	for text, phrase := range map[string]string{
		" ":                               "is empty",
		"doc.go":                          "is a file",
		"~/b":                             "home directory ~ is not known",
		"file://":                         "no path",
		"file://var/b":                    "write file:///var/b",
		"gs://bucket":                     "cannot begin with gs://",
		"sftp://me:" + secret + "@host/b": "cannot begin with sftp://",
		"https://127.0.0.1/bucket":        "?endpoint=https://HOST:PORT",
		"me@host:/backup":                 "another machine",
		"s3://":                           "names no bucket",
		"s3://b":                          "not a valid bucket name",
		"s3://127.0.0.1:9000/bucket":      "the bucket comes first",
		"s3://bucket/a/../b":              `the element ".."`,
		"s3://bucket/\xff":                "UTF-8",
		"s3://id:" + secret + "/x@bucket": "must not hold credentials",
		"s3://bucket?secret-access-key=x": "must not hold credentials",
		"s3://bucket?endpoint=id:" + secret + "@127.0.0.1": "must not hold credentials",
		"s3://bucket?endpiont=x":                           `the parameter "endpiont"`,
		"s3://bucket?sse=yes":                              "use AES256 or aws:kms",
		"s3://bucket?sse=AES256&sse-kms-key-id=k":          "does not take a key",
		"s3://bucket?path-style=maybe":                     "must be",
		"s3://bucket?region=EU (Frankfurt)":                "not a valid region",
		"s3://bucket?endpoint=ftp://127.0.0.1":             "not a valid endpoint",
		"s3://bucket?endpoint=127.0.0.1/b":                 "has no path; write https://127.0.0.1,",
	} {
		_, err := location.Open(t.Context(), text, variables(keys...))
		expectError(t, err, phrase)
	}
}

func TestEndpointPrecedence(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ option, query, s3Variable, want string }{
		{want: "127.0.0.4"},
		{s3Variable: "127.0.0.3", want: "127.0.0.3"},
		{query: "127.0.0.2", s3Variable: "127.0.0.3", want: "127.0.0.2"},
		{option: "127.0.0.1", query: "127.0.0.2", s3Variable: "127.0.0.3", want: "127.0.0.1"},
	} {
		options := variables(append([]string{"AWS_ENDPOINT_URL_S3", c.s3Variable, "AWS_ENDPOINT_URL", "127.0.0.4\r"}, keys...)...)
		options.Endpoint = c.option
		l, err := location.Open(t.Context(), "s3://bucket?endpoint="+c.query, options)
		if err != nil || l.String() != "s3://bucket?endpoint=https://"+c.want {
			t.Errorf("%+v: %v, %v", c, l, err)
		}
	}
}

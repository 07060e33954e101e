package keys

import (
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestKVLs(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Put("a/", "a/b", "a/b c/", "a/b c/1", "a/\xff/\xff", "b")
	c.Run(t, "kv", "ls").Prints(t, "a/\nb\n")
	c.Run(t, "kv", "ls", "a/").Prints(t, "a/\na/b\na/b c/\na/\\xff/\n")
	c.Run(t, "kv", "ls", "--delimiter", `\xff`, "--start", "a/c").Prints(t, "a/\\xff\nb\n")
	c.Run(t, "kv", "ls", "a/", "--limit", "2", "--revision", "9").
		Is(t, cli.ExitDone, "a/\na/b\n", "for the next page add --revision 9 --start 'a/b c/'\n")
	c.Run(t, "kv", "ls", "--limit", "1", "--revision", "9", "-o", "json").
		IsJSON(t, cli.ExitDone, `{"children":[{"key":"a/","is_prefix":true}],"revision":9,"next":"b"}`)
	c.Run(t, "kv", "ls", "none/", "-o", "json").HasJSON(t, `{"children":[],"next":""}`)
	c.Run(t, "kv", "ls", "--delimiter=").Fails(t, cli.ExitUsage, "must not be empty")
	c.Run(t, "kv", "ls", "--limit=-1").Fails(t, cli.ExitUsage, "below 0")
}
